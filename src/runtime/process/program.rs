//! Runs a PostgreSQL program outside any node, to build a template. [`crate::job`] runs programs on nodes.

use std::collections::VecDeque;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use replab_data::text::escape_each_line;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{Machine, ProcessErrorContext, run_blocking, runtime_error, tree};
use crate::{JobOutput, Result};

/// Only the end of a longer output is kept.
const OUTPUT_BYTES: usize = 64 * 1024;
/// Time for the rest of the output after the program's end: a child of it may hold the pipe open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a program as the servers' user, and kills it after `limit`. An exit code other than 0 is not an error here. It
/// runs in the data directory `dir`, by which `tree` finds it.
pub(super) async fn run(
    machine: &Machine,
    program: &str,
    args: &[&str],
    dir: &Path,
    limit: Duration,
) -> Result<JobOutput> {
    let what = format!("run {program}");
    let mut command = machine.account.command(&machine.programs.path(program), dir);
    command.args(args);
    let (reader, writer) = io::pipe().failed(&what)?;
    command.stdout(writer.try_clone().failed(&what)?).stderr(writer);
    let mut group = ChildGroup(Command::from(command).kill_on_drop(true).spawn().failed(&what)?);
    let mut pipe = pipe::Receiver::from_owned_fd(reader.into()).failed(&what)?;

    let mut kept = VecDeque::new();
    let end = tokio::select! {
        end = timeout(limit, group.0.wait()) => end,
        () = read_output_tail(&mut pipe, &mut kept) => timeout(limit, group.0.wait()).await,
    };

    let Ok(end) = end else {
        group.kill();
        let dir = dir.to_owned();

        // It may have started a server itself (initdb does): no process may be left in the directory when this returns.
        run_blocking(&what, move || tree::try_kill_all(&dir, KILL_TIMEOUT)).await?;
        let output = output_to_safe_text(&kept);
        return Err(runtime_error(
            what,
            format!(
                "did not finish within {} s, and was killed. {output}",
                limit.as_secs_f32()
            ),
        ));
    };

    let status = end.failed(&what)?;
    // An empty pipe doesn't mean the end of the output, so this waits for the end, but not for long.
    let rest = timeout(DRAIN_TIMEOUT, read_output_tail(&mut pipe, &mut kept)).await;
    tracing::debug!(program, ?status, complete = rest.is_ok(), "program ended");
    Ok(JobOutput {
        code: status.code().map(i64::from),
        output: output_to_safe_text(&kept),
    })
}

/// Reads until the end of the stream. `output_tail` has the end of what was read, even if this is cancelled.
async fn read_output_tail(pipe: &mut pipe::Receiver, output_tail: &mut VecDeque<u8>) {
    let mut chunk = vec![0; 8 * 1024];
    while let Ok(count @ 1..) = pipe.read(&mut chunk).await {
        output_tail.extend(&chunk[..count]);
        let surplus = output_tail.len().saturating_sub(OUTPUT_BYTES);
        output_tail.drain(..surplus);
    }
}

fn output_to_safe_text(output_tail: &VecDeque<u8>) -> String {
    let bytes: Vec<u8> = output_tail.iter().copied().collect();
    escape_each_line(&String::from_utf8_lossy(&bytes)).join("\n")
}

/// The exit code as a shell reports it: 128 plus the signal's number if a signal ended the process.
pub(super) fn exit_code(status: ExitStatus) -> Option<i64> {
    status
        .code()
        .or_else(|| status.signal().map(|signal| 128 + signal))
        .map(i64::from)
}

/// A child and its process group; dropping this before the child's end kills both.
struct ChildGroup(Child);

impl ChildGroup {
    /// Kills the process group. Its id can't be reused before the child was waited for.
    fn kill(&self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed()))
            && let Err(error) = kill_process_group(group, Signal::KILL)
        {
            tracing::debug!(%error, "a program exited before it was killed");
        }
    }
}

impl Drop for ChildGroup {
    fn drop(&mut self) {
        self.kill();
    }
}
