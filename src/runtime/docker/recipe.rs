//! Builds the base image from Debian's packages, with the recipe in `assets/image` that is part of this program.

use std::io;
use std::path::Path;
use std::process::Stdio;

use replab_data::escape_control_chars;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::connection::Engine;
use super::failure::{ErrorContext as _, error_with_hint, runtime_error};
use super::image::{Image, ImageChoice, find_image};
use crate::{ProgressSender, Result};

const SCRIPTS: [(&str, &str); 2] = [
    ("build.sh", include_str!("../assets/image/build.sh")),
    (
        "docker-entrypoint.sh",
        include_str!("../assets/image/docker-entrypoint.sh"),
    ),
];
const LINE_PREFIX: &str = "replab-image: ";
/// The variable with the command that the recipe's messages suggest for a retry.
const RETRY_COMMAND_VAR: &str = "REPLAB_BUILD_COMMAND";
const EXIT_NEEDS_USER_ACTION: i32 = 4;

/// Why the image can't be built on this machine; None if it is worth a try.
pub fn why_image_cannot_be_built(choice: &ImageChoice) -> Option<String> {
    if choice.explicit.is_some() {
        Some("an explicitly named image isn't built".to_owned())
    } else if !Path::new("/etc/debian_version").exists() {
        Some("building an image needs a Debian-like system".to_owned())
    } else if !geteuid().is_root() {
        Some(format!(
            "building an image needs root: {}",
            build_command_with_sudo(choice)
        ))
    } else {
        None
    }
}

fn build_command_with_sudo(choice: &ImageChoice) -> String {
    let sudo = if geteuid().is_root() { "" } else { "sudo " };
    format!("{sudo}{}", image_build_command_line(choice))
}

/// With the program's full path, because `sudo` searches other directories than the user's shell.
fn image_build_command_line(choice: &ImageChoice) -> String {
    let program = std::env::current_exe().map_or("replab".to_owned(), |path| path.display().to_string());
    format!("{program} image build --postgres {}", choice.major)
}

/// The command that builds the image, if this machine can.
pub fn build_command_if_possible(choice: &ImageChoice) -> Option<String> {
    let is_possible = choice.explicit.is_none() && Path::new("/etc/debian_version").exists();
    is_possible.then(|| build_command_with_sudo(choice))
}

/// Builds the image. This takes a minute and needs a Debian mirror.
pub async fn build(engine: &Engine, choice: &ImageChoice, progress: &ProgressSender) -> Result<Image> {
    let name = choice.locally_built_image_name();
    let what = format!("build {name}");
    if let Some(why) = why_image_cannot_be_built(choice) {
        return Err(runtime_error(what, why));
    }

    let dir = tempfile::tempdir().failed(&what)?;
    let mut recipe = write_build_scripts(dir.path(), choice, &engine.docker_host_url()).failed(&what)?;
    let child = recipe
        .spawn()
        .map_err(|err| runtime_error(&what, format!("bash can't be run: {err}")))?;
    forward_build_progress(RunningBuild(child), &what, &name, progress).await?;

    let built = ImageChoice {
        explicit: Some(name),
        ..choice.clone()
    };
    let found = find_image(engine, &built).await?;
    found.ok_or_else(|| runtime_error(what, "the recipe succeeded, but the image isn't here"))
}

/// Writes the recipe into `dir`, and returns the command that runs it. The directory is gone when the user reads the
/// recipe's messages, so those suggest replab's own command for a retry.
fn write_build_scripts(dir: &Path, choice: &ImageChoice, docker_host: &str) -> io::Result<Command> {
    for (file, text) in SCRIPTS {
        std::fs::write(dir.join(file), text)?;
    }

    let mut command = Command::new("bash");
    command
        .arg(dir.join("build.sh"))
        .args([&choice.major.to_string(), &choice.locally_built_image_name()])
        .env(RETRY_COMMAND_VAR, self::image_build_command_line(choice))
        .env("DOCKER_HOST", docker_host)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    Ok(command)
}

/// A running build; dropping it asks the recipe to stop and clean up.
struct RunningBuild(Child);

impl Drop for RunningBuild {
    fn drop(&mut self) {
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            // Fails if the build has just ended.
            let _ = kill_process(pid, Signal::TERM);
        }
    }
}

/// Reports the build's phases until it ends. If it fails, its last message is the error, and what its tools have
/// printed is reported too, because that has the cause.
async fn forward_build_progress(
    mut building: RunningBuild,
    operation: &str,
    image_name: &str,
    progress: &ProgressSender,
) -> Result<()> {
    let report = |text: &str| {
        // The build continues even if the progress receiver is gone.
        let _ = progress.send(format!("building {image_name}: {}", escape_control_chars(text)));
    };

    let mut last_message = String::new();
    let mut tool_output = Vec::new();
    if let Some(stderr) = building.0.stderr.take() {
        let mut lines = BufReader::new(stderr).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let Some(message) = line.strip_prefix(LINE_PREFIX) else {
                tool_output.push(line);
                continue;
            };
            match message.strip_prefix("phase ") {
                Some(phase) => report(phase),
                None => message.clone_into(&mut last_message),
            }
        }
    }

    let status = building.0.wait().await.failed(operation)?;
    if status.success() {
        return Ok(());
    }

    for line in &tool_output {
        report(line);
    }

    let why = last_message.strip_prefix("error: ").unwrap_or(&last_message);
    if status.code() == Some(EXIT_NEEDS_USER_ACTION)
        && let Some((why, command)) = why.split_once(" Run: ")
    {
        return Err(error_with_hint(operation, why, escape_control_chars(command)));
    }
    if why.is_empty() {
        return Err(runtime_error(operation, format!("the recipe failed: {status}")));
    }

    Err(runtime_error(operation, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run_script(script: &str) -> (Result<()>, Vec<String>) {
        let child = Command::new("bash")
            .arg("-c")
            .arg(script)
            .stderr(Stdio::piped())
            .spawn()
            .expect("bash");
        let (progress, mut phases) = tokio::sync::mpsc::unbounded_channel();
        let result = forward_build_progress(RunningBuild(child), "build x", "x", &progress).await;
        drop(progress);
        let mut all = Vec::new();
        while let Some(phase) = phases.recv().await {
            all.push(phase);
        }
        (result, all)
    }

    #[tokio::test]
    async fn phases_are_passed_on() {
        let (result, phases) = run_script("echo 'replab-image: phase pack x' >&2; echo noise >&2").await;
        assert!(result.is_ok());
        assert_eq!(phases, ["building x: pack x"]);
    }

    #[tokio::test]
    async fn a_failed_build_reports_what_its_tools_printed() {
        let (result, reported) = run_script("echo 'dpkg: no space left' >&2; exit 1").await;
        assert!(result.is_err());
        assert_eq!(reported, ["building x: dpkg: no space left"]);
    }

    #[tokio::test]
    async fn a_missing_tool_comes_with_its_command() {
        let (result, _) =
            run_script("echo 'replab-image: error: no docker. Run: apt-get install -y docker.io' >&2; exit 4").await;
        let err = result.expect_err("exit 4");
        assert_eq!(
            (err.why.as_str(), err.hint.as_deref()),
            ("no docker.", Some("apt-get install -y docker.io"))
        );
        let (result, _) = run_script("exit 7").await;
        assert!(result.expect_err("exit 7").why.contains('7'));
    }

    #[tokio::test]
    async fn retry_hint_names_replab_command() {
        let dir = tempfile::tempdir().expect("a directory");
        let choice = ImageChoice {
            explicit: None,
            major: 17,
        };
        let mut command = write_build_scripts(dir.path(), &choice, "unix:///nowhere").expect("written");

        // Fakes a non-root user: the recipe reports that it needs root before doing anything.
        let child = command
            .env("BASH_FUNC_id%%", "() { echo 1000; }")
            .spawn()
            .expect("bash");
        let (progress, _phases) = tokio::sync::mpsc::unbounded_channel();
        let err = forward_build_progress(RunningBuild(child), "build x", "x", &progress)
            .await
            .expect_err("no root");
        let hint = err.hint.expect("a hint");
        assert!(
            hint.starts_with("sudo /") && hint.ends_with(" image build --postgres 17"),
            "{hint}"
        );
    }

    #[test]
    fn no_message_names_the_recipe_itself() {
        let named = SCRIPTS[0]
            .1
            .lines()
            .filter(|line| line.contains("$here/build.sh $major $tag"));
        assert_eq!(named.count(), 1, "where it is chosen what they name");
    }

    #[test]
    fn explicit_image_is_not_built() {
        let choice = ImageChoice {
            explicit: Some("my/pg".into()),
            major: 17,
        };
        assert!(why_image_cannot_be_built(&choice).is_some());
    }
}
