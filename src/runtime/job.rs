//! Runs the lab's own programs on a node. Each runs in a shell, as a user's would, so it works the same in every
//! runtime.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::text::{escape_each_line, shell_quote};
use replab_pg::conf::PASSFILE;
use tokio::time::timeout;

use crate::{NodeFile, NodeJob, NodePath, Provision, Result, RuntimeError, ShellInput, ShellSpec};

/// Only the end of a longer output is kept.
const OUTPUT_BYTES: usize = 64 * 1024;
/// In a shell, exit codes above this mean a signal.
const SIGNAL_BASE: u8 = 128;

/// The result of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobOutput {
    /// Exit code; None when a signal ended it.
    pub code: Option<i64>,
    /// The end of standard output and error together, made safe for a terminal.
    pub output: String,
}

/// See [`Provision::run_script`].
pub(crate) async fn run_script(
    runtime: &(impl Provision + ?Sized),
    node: &NodeName,
    script: &str,
    limit: Duration,
) -> Result<JobOutput> {
    let output = run_until_timeout(runtime, node, script, limit).await?;
    output.ok_or_else(|| {
        let why = format!("not done after {} s", limit.as_secs_f32());
        RuntimeError::new(format!("run a program on {node}"), why)
    })
}

/// See [`Provision::run`].
pub(crate) async fn run_job(runtime: &(impl Provision + ?Sized), node: &NodeName, job: &NodeJob) -> Result<JobOutput> {
    let what = format!("run {} on {node}", job.program);
    if runtime.is_up(node).await? {
        return Err(RuntimeError::new(what, "the server is running").with_hint(format!("stop {node}")));
    }

    let output = run_until_timeout(runtime, node, &job_script(job)?, job.limit).await;
    match output {
        Ok(Some(output)) => Ok(output),
        Ok(None) => {
            // It may have started a server, as pg_rewind does. Nothing may be left in the data directory.
            runtime.kill(node).await?;
            let why = format!("did not finish within {} s, and was killed", job.limit.as_secs_f32());
            Err(RuntimeError::new(what, why))
        }
        Err(error) => Err(RuntimeError { what, ..error }),
    }
}

/// Runs a script to its end. After `limit` its shell is hung up, and the result is None.
async fn run_until_timeout(
    runtime: &(impl Provision + ?Sized),
    node: &NodeName,
    script: &str,
    limit: Duration,
) -> Result<Option<JobOutput>> {
    // The script may contain passwords, so it is input and no argument. The shell reads the whole group before it runs
    // any of it. The user may have changed ~/.pgpass, so the lab's programs have a password file of their own.
    let input = format!("export LC_ALL=C PGPASSFILE=\"$HOME/{PASSFILE}\"\n{{\n{script}\n}} </dev/null 2>&1\nexit\n");
    let mut shell = runtime.open_shell(node, &ShellSpec::default()).await?;
    // If this fails, the output says why the shell has ended.
    let _ = shell.input.send(ShellInput::Stdin(input.into_bytes())).await;

    let mut tail = Vec::new();
    let Ok(ended) = timeout(limit, shell.read_until_exit(&mut tail, OUTPUT_BYTES)).await else {
        return Ok(None);
    };
    let code = ended.map_err(|why| RuntimeError::new(format!("run a program on {node}"), why))?;
    Ok(Some(JobOutput {
        code: (code <= SIGNAL_BASE).then_some(code.into()),
        output: escape_each_line(&String::from_utf8_lossy(&tail)).join("\n"),
    }))
}

/// The script of a job. It runs in the data directory, so that a kill of the node finds it.
///
/// A job that fills a new data directory leaves the old one alone until it has succeeded. Then the old one's entries
/// are replaced, but not the directory itself, which can't be renamed if it is part of an image. `postgresql.conf` is
/// moved among the last, and a server doesn't start without it. What can't be deleted is moved aside: fuse-overlayfs
/// may take a file for a directory.
fn job_script(job: &NodeJob) -> Result<String> {
    let paths = ["$PGDATA", "$HOME"].map(|variable| format!("\"{variable}\""));
    let write = |files| file_writing_script(files, &paths[0], &paths[1]);
    let call = command_line(job);
    let work = if job.replaces_data {
        format!(
            "data=$HOME/.data.new\n\
             rm -rf \"$data\" && mkdir \"$data\" || exit 125\n\
             {call} || {{ code=$?; rm -rf \"$data\"; exit $code; }}\n\
             trap '' HUP\n\
             find . -mindepth 1 -delete || mv ./* \"$(mktemp -d \"$HOME/.data.old.XXXXXX\")\" || exit 125\n\
             mv \"$data\"/* . && rmdir \"$data\" || exit 125\n"
        )
    } else {
        format!("data=$PGDATA\n{call} || exit\n")
    };

    let before = write(&job.before)?;
    let after = write(&job.after)?;
    Ok(format!(
        "mkdir -p \"$PGDATA\" && cd \"$PGDATA\" || exit 125\n{before}{work}{after}"
    ))
}

/// The job's program with its arguments. The placeholders become variables of the shell.
fn command_line(job: &NodeJob) -> String {
    let mut words = vec![shell_quote(&job.program)];
    for arg in &job.args {
        let word = shell_quote(arg)
            .replace("{data}", "'\"$data\"'")
            .replace("{private}", "'\"$HOME\"'");
        words.push(word);
    }
    words.join(" ")
}

/// A script that writes these files. `data` and `private` are the node's directories, as words of the shell.
///
/// Fails if a file's name leaves its directory, or if the file has a zero byte.
pub(crate) fn file_writing_script(files: &[NodeFile], data: &str, private: &str) -> Result<String> {
    let mut script = String::new();
    for NodeFile { path, text } in files {
        let name = checked_name(path)?;
        if text.contains('\0') {
            return Err(RuntimeError::new("write a file", "its text has a zero byte"));
        }

        let dir = match path {
            NodePath::Data(_) => data,
            NodePath::Private(_) => private,
        };
        if let Some((parent, _)) = name.rsplit_once('/') {
            script += &format!("mkdir -p {dir}/{} || exit 125\n", shell_quote(parent));
        }
        script += &format!(
            "printf %s {} >{dir}/{} || exit 125\n",
            shell_quote(text),
            shell_quote(name)
        );
    }
    Ok(script)
}

/// The file's name below its directory. Fails if it leaves that directory.
pub(crate) fn checked_name(path: &NodePath) -> Result<&str> {
    let name = path.name();
    if !path.stays_inside_its_dir() || name.contains('\0') {
        return Err(RuntimeError::new(
            "write a file",
            format!("`{name}` is outside the node's directory"),
        ));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::process::Command;

    use super::*;

    /// Runs a job's script in a node's directories, whose names need quoting. Returns its exit code.
    fn run_in(node: &Path, job: &NodeJob) -> Option<i32> {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(job_script(job).unwrap());
        shell.env("PGDATA", node.join("it's data")).env("HOME", node);
        shell.status().unwrap().code()
    }

    fn sh_job(script: &str) -> NodeJob {
        NodeJob {
            program: "sh".into(),
            args: ["-c", script, "sh", "{data}"].map(String::from).to_vec(),
            ..NodeJob::default()
        }
    }

    fn data_file(name: &str, text: &str) -> NodeFile {
        NodeFile {
            path: NodePath::Data(name.into()),
            text: text.into(),
        }
    }

    #[test]
    fn files_are_written_before_the_program_and_after_its_success() {
        let node = tempfile::tempdir().unwrap();
        let after = node.path().join("it's data/conf.d/after");
        let text = "it's $HOME\nand `more` {data}\n";
        let job = |script| NodeJob {
            before: vec![data_file("before", "1")],
            after: vec![data_file("conf.d/after", text)],
            ..sh_job(script)
        };

        assert_eq!(run_in(node.path(), &job("exit 3")), Some(3));
        assert!(!after.exists());
        assert_eq!(run_in(node.path(), &job(r#"test -s "$1/before""#)), Some(0));
        assert_eq!(fs::read_to_string(after).unwrap(), text);
    }

    #[test]
    fn the_data_directory_is_replaced_only_on_success() {
        let node = tempfile::tempdir().unwrap();
        let data = node.path().join("it's data");
        fs::create_dir(&data).unwrap();
        fs::write(data.join("old"), "").unwrap();
        let job = |script| NodeJob {
            replaces_data: true,
            ..sh_job(script)
        };
        let names = |dir: &Path| -> Vec<_> {
            fs::read_dir(dir)
                .unwrap()
                .map(|entry| entry.unwrap().file_name())
                .collect()
        };

        assert_eq!(run_in(node.path(), &job(r#"touch "$1/new"; exit 1"#)), Some(1));
        assert_eq!(names(&data), ["old"]);
        assert_eq!(names(node.path()), ["it's data"]);
        assert_eq!(run_in(node.path(), &job(r#"touch "$1/new""#)), Some(0));
        assert_eq!(names(&data), ["new"]);
        assert_eq!(names(node.path()), ["it's data"]);
    }

    #[test]
    fn old_files_that_cannot_be_deleted_are_moved_aside() {
        let node = tempfile::tempdir().unwrap();
        let data = node.path().join("data");
        fs::create_dir_all(data.join("base")).unwrap();
        fs::write(data.join("base/old"), "").unwrap();
        let job = NodeJob {
            replaces_data: true,
            ..sh_job(r#"mkdir "$1/base" && touch "$1/base/new""#)
        };

        let script = format!("find() {{ return 1; }}\n{}", job_script(&job).unwrap());
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &script])
            .env("PGDATA", &data)
            .env("HOME", node.path());
        assert!(shell.status().unwrap().success());
        assert!(data.join("base/new").exists());
        assert!(!data.join("base/old").exists());
    }

    #[test]
    fn names_that_leave_their_directory_are_refused() {
        for name in ["", "../x", "/etc/passwd", "a/../../b", "a//b", "."] {
            assert!(checked_name(&NodePath::Data(name.into())).is_err(), "{name}");
        }
    }
}
