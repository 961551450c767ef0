//! Runs a program once in a node's stopped container: writes a job file into it and starts it.

use std::time::Duration;

use tokio::time::timeout;

use super::DockerRuntime;
use super::archive::{self, DATA, NEW_DATA, PRIVATE, STORE};
use super::attendant::Attendant;
use super::container::Container;
use super::failure::{error_with_hint, runtime_error};
use super::kept_container::{ENDED, KeptContainer};
use super::text::{sanitize_multiline, shell_quote};
use crate::model::NodeName;
use crate::runtime::{JobOutput, NodeJob, Result};

/// The job file that the container's first process looks for.
pub(super) const FILE: &str = "/replab/job";
/// Its name while it runs: see `node.sh`.
const RUNNING_FILE: &str = "/replab/job.taken";
pub(super) const OUTPUT: &str = "/replab/job.out";
/// Only the end of a longer output is kept.
const OUTPUT_CHARS: usize = 64 * 1024;
/// In a shell, exit codes above this mean a signal.
const SIGNAL_BASE: i64 = 128;
/// The last event of a job comes within this time after its end, unless the engine's event stream is broken.
const LAST_EVENT_TIMEOUT: Duration = Duration::from_secs(2);

impl DockerRuntime {
    pub(super) async fn run_job(&self, node: &NodeName, container: &Container, job: &NodeJob) -> Result<JobOutput> {
        let code = match (self.nodes.attendant(node), self.nodes.idle_kept_container(node)) {
            (Some(attendant), _) => self.run_job_beside_shells(node, container, &attendant, job).await?,
            (None, Some(kept)) => self.run_job_in_kept_container(node, container, &kept, job).await?,
            (None, None) => self.run_job_in_stopped_container(node, container, job).await?,
        };
        if code == 0 && job.silent {
            return Ok(JobOutput {
                code: Some(0),
                output: String::new(),
            });
        }
        let output = archive::read_container_file(container, OUTPUT)
            .await?
            .unwrap_or_default();
        Ok(JobOutput {
            code: (code <= SIGNAL_BASE).then_some(code),
            output: sanitize_multiline(output_tail(&output)),
        })
    }

    /// Returns the job's exit code. If the job is cut short, the container is killed with its shells.
    async fn run_job_beside_shells(
        &self,
        node: &NodeName,
        container: &Container,
        attendant: &Attendant,
        job: &NodeJob,
    ) -> Result<i64> {
        let what = &container.what;
        attendant.ask("mkdir -p /replab/data", what).await?;
        if attendant.is_server_up() {
            return Err(error_with_hint(
                what,
                "the server is running",
                format!("stop it first: stop {node}"),
            ));
        }
        if !job.before.is_empty() {
            self.new_server_owned_archive(what)?
                .add_node_files(&job.before)?
                .upload(container)
                .await?;
        }
        let ended = attendant
            .ask_within(&script_for_kept_container(job)?, job.limit, what)
            .await;
        if ended.is_err() {
            container.kill().await?;
        }
        let code = ended?.trim().strip_prefix(ENDED).and_then(|code| code.parse().ok());
        code.ok_or_else(|| runtime_error(what, "its exit code is unknown"))
    }

    /// Returns the job's exit code. If the job is cut short, the container is killed and no longer kept.
    async fn run_job_in_kept_container(
        &self,
        node: &NodeName,
        container: &Container,
        kept: &KeptContainer,
        job: &NodeJob,
    ) -> Result<i64> {
        let run = async {
            if !job.before.is_empty() {
                self.new_server_owned_archive(&container.what)?
                    .add_node_files(&job.before)?
                    .upload(container)
                    .await?;
            }
            kept.run_script_to_exit_code(&script_for_kept_container(job)?, job.limit, &container.what)
                .await
        };
        let code = run.await;
        if code.is_err() {
            self.nodes.with_entry(node, |entry| entry.kept = None);
            container.kill().await?;
        }
        code
    }

    /// Returns the job's exit code. The container's events meanwhile don't concern the server, so they are suppressed.
    async fn run_job_in_stopped_container(&self, node: &NodeName, container: &Container, job: &NodeJob) -> Result<i64> {
        let what = &container.what;
        self.clear_keep_container_flag(node, container).await?;
        if container.is_running().await? {
            return Err(error_with_hint(
                what,
                "the server is running",
                format!("stop it first: stop {node}"),
            ));
        }
        let pack = self
            .new_server_owned_archive(what)?
            .add_file(FILE, &job_shell_script(job)?)?
            .add_file(OUTPUT, "")?;
        pack.add_node_files(&job.before)?.upload(container).await?;
        // An empty file means that there is no job.
        let withdrawal = self.new_server_owned_archive(what)?.add_file(FILE, "")?;
        let end_reported = self.nodes.register_job(&container.id);
        if let Err(err) = container.start().await {
            self.nodes.forget_job(&container.id);
            withdrawal.upload(container).await?;
            return Err(err);
        }
        let code = container.wait_for_exit_code_within(job.limit).await;
        if code.is_err() {
            container.kill().await?;
            withdrawal.upload(container).await?;
        }
        // The job's end must not be taken for the server's. If the event stream is broken, the watch reports a fresh state later.
        let _ = timeout(LAST_EVENT_TIMEOUT, end_reported).await;
        code
    }
}

/// `exec` makes the program the container's first process. If files must be written after it, the shell
/// stays and writes them; the script may then hold passwords, so it is deleted first.
fn job_shell_script(job: &NodeJob) -> Result<String> {
    if job.after.is_empty() && !job.replaces_data {
        return Ok(format!("exec {}\n", job_command_line(job)));
    }
    Ok(format!(
        "rm -f {RUNNING_FILE}\numask 077\n{}{}",
        job_shell_commands(job),
        archive::file_writing_script(&job.after)?
    ))
}

/// The job's commands. One that fills a new data directory leaves the old one alone until it has succeeded. Then the
/// old one's entries are removed, but not the directory itself, which can't be renamed if it is part of the image.
/// `postgresql.conf` is moved among the last, and a server doesn't start without it.
fn job_shell_commands(job: &NodeJob) -> String {
    let call = job_command_line(job);
    if !job.replaces_data {
        return format!("{call} || exit $?\n");
    }
    format!(
        "rm -rf {NEW_DATA} && mkdir {NEW_DATA} || exit 125\n\
         {call} || {{ code=$?; rm -rf {NEW_DATA}; exit $code; }}\n\
         find {DATA} -mindepth 1 -delete && mv {NEW_DATA}/* {DATA}/ && rmdir {NEW_DATA} || exit 125\n"
    )
}

/// The script for a kept container, whose first process keeps running and reports the end.
fn script_for_kept_container(job: &NodeJob) -> Result<String> {
    let (work, after) = (job_shell_commands(job), archive::file_writing_script(&job.after)?);
    Ok(format!(
        "(\nrm -f {DATA}/postmaster.pid\n{work}{after}) >{OUTPUT} 2>&1 </dev/null\necho \"ended $?\"\n"
    ))
}

fn job_command_line(job: &NodeJob) -> String {
    let mut words = vec!["env".to_owned()];
    let data = if job.replaces_data { NEW_DATA } else { DATA };
    let filled_in = |text: &str| {
        text.replace("{data}", data)
            .replace("{private}", PRIVATE)
            .replace("{store}", STORE)
    };
    words.extend(
        job.env
            .iter()
            .map(|(name, value)| shell_quote(&format!("{name}={}", filled_in(value)))),
    );
    words.push(shell_quote(&job.program));
    words.extend(job.args.iter().map(|arg| shell_quote(&filled_in(arg))));
    words.join(" ")
}

fn output_tail(output_text: &str) -> &str {
    let from = output_text
        .char_indices()
        .rev()
        .nth(OUTPUT_CHARS - 1)
        .map_or(0, |(at, _)| at);
    &output_text[from..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{NodeFile, NodePath};

    #[test]
    fn placeholders_and_quotes_are_filled_in() {
        let job = NodeJob {
            program: "pg_rewind".into(),
            args: vec!["-D".into(), "{data}".into(), "it's".into()],
            env: vec![("PGPASSFILE".into(), "{private}/passfile".into())],
            limit: Duration::from_secs(1),
            ..NodeJob::default()
        };
        let want = r"exec env 'PGPASSFILE=/replab/private/passfile' 'pg_rewind' '-D' '/replab/data' 'it'\''s'";
        assert_eq!(job_shell_script(&job).unwrap().trim_end(), want);
    }

    #[test]
    fn after_files_are_written_only_on_success() {
        let file = NodeFile {
            path: NodePath::Data("standby.signal".into()),
            text: String::new(),
        };
        let job = NodeJob {
            program: "pg_rewind".into(),
            after: vec![file],
            ..NodeJob::default()
        };
        let script = job_shell_script(&job).unwrap();
        let at = |part: &str| script.find(part).unwrap_or_else(|| panic!("{part} is not in {script}"));
        assert!(at("rm -f /replab/job.taken") < at("env 'pg_rewind' || exit $?"));
        assert!(at("env 'pg_rewind' || exit $?") < at("/replab/data/standby.signal"));
        assert!(!script.contains("exec"), "the shell stays: {script}");
    }

    #[test]
    fn data_directory_is_replaced_only_on_success() {
        let job = NodeJob {
            program: "pg_basebackup".into(),
            args: vec!["-D{data}".into()],
            replaces_data: true,
            ..NodeJob::default()
        };
        for script in [
            job_shell_script(&job).unwrap(),
            script_for_kept_container(&job).unwrap(),
        ] {
            let at = |part: &str| script.find(part).unwrap_or_else(|| panic!("{part} is not in {script}"));
            let (call, gone) = (
                at("'pg_basebackup' '-D/replab/data.new'"),
                at("find /replab/data -mindepth 1 -delete"),
            );
            assert!(
                call < at("exit $code") && at("exit $code") < gone && gone < at("mv /replab/data.new/*"),
                "{script}"
            );
            assert!(!script.contains("exec"), "the shell stays: {script}");
        }
    }

    #[test]
    fn the_end_of_a_long_output_is_kept() {
        let output = "ä".repeat(OUTPUT_CHARS) + "end";
        assert!(output_tail(&output).ends_with("end"));
        assert_eq!(output_tail(&output).chars().count(), OUTPUT_CHARS);
        assert_eq!(output_tail("short"), "short");
    }
}
