//! Asks a running container how much disk space is free, for engines whose data directory this machine can't see.

use bollard::Docker;
use bollard::exec::{CreateExecOptions, StartExecOptions, StartExecResults};
use futures_util::StreamExt;

use super::archive::DATA;

pub(super) async fn query_free_bytes(docker: &Docker, container_id: &str) -> Option<u64> {
    let options = CreateExecOptions {
        attach_stdout: Some(true),
        cmd: Some(vec!["df", "-P", "-k", DATA]),
        ..CreateExecOptions::default()
    };
    let exec = docker.create_exec(container_id, options).await.ok()?;
    let started = docker.start_exec(&exec.id, None::<StartExecOptions>).await.ok()?;
    let StartExecResults::Attached { mut output, .. } = started else {
        return None;
    };

    let mut text = String::new();
    while let Some(Ok(part)) = output.next().await {
        text.push_str(&part.to_string());
    }

    parse_df_available(&text)
}

/// The fourth column of the last line (POSIX, df).
fn parse_df_available(df_output: &str) -> Option<u64> {
    let blocks: u64 = df_output.lines().last()?.split_whitespace().nth(3)?.parse().ok()?;
    blocks.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_df_output() {
        let text = "Filesystem 1024-blocks Used Available Capacity Mounted on\noverlay 100 40 60 40% /\n";
        assert_eq!(parse_df_available(text), Some(60 * 1024));
        assert_eq!(parse_df_available("df: /x: No such file"), None);
        assert_eq!(parse_df_available(""), None);
    }
}
