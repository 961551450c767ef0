//! Runs another process in a running container, with its streams.

use std::pin::Pin;

use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::exec::{CreateExecOptions, StartExecOptions, StartExecResults};
use futures_util::Stream;
use tokio::io::AsyncWrite;

use super::container::Container;
use super::failure::{ErrorContext as _, runtime_error};
use crate::Result;

/// The engine holds back the first of the keys that detach from a terminal. By default that is Ctrl-P, which shells
/// use.
const DETACH_KEYS: &str = "ctrl-^,ctrl-],ctrl-^,ctrl-]";

pub(super) struct Exec {
    pub(super) id: String,
    pub(super) input: Pin<Box<dyn AsyncWrite + Send>>,
    pub(super) output: Pin<Box<dyn Stream<Item = std::result::Result<LogOutput, Error>> + Send>>,
}

impl Exec {
    /// Starts a command as the container's user. `env` has items like `NAME=VALUE`.
    pub(super) async fn start(
        container: &Container,
        command: Vec<String>,
        env: Vec<String>,
        tty: bool,
    ) -> Result<Self> {
        let Container { docker, id, what } = container;
        let options = CreateExecOptions {
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            tty: Some(tty),
            detach_keys: Some(DETACH_KEYS.to_owned()),
            env: Some(env),
            cmd: Some(command),
            ..CreateExecOptions::default()
        };
        let id = docker.create_exec(id, options).await.failed(what)?.id;

        // Without `tty` here Docker frames a terminal's output too. Unframed output may look like a frame's header to
        // bollard.
        match docker.start_exec(&id, None::<StartExecOptions>).await.failed(what)? {
            StartExecResults::Attached { input, output } => Ok(Self { id, input, output }),
            StartExecResults::Detached => Err(runtime_error(what, "the engine gave no streams")),
        }
    }
}
