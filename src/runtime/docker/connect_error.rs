//! Explains a failed connection to the engine: whether waiting would help, and what the user can do.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::Path;

use bollard::errors::Error;

use super::failure::{Cause as _, engine_error_message, error_with_hint, is_refusal};
use super::host::{DEFAULT_SOCKET, EngineHost, HostSource};
use super::podman;
use super::system::System;
use crate::RuntimeError;

pub(super) const OPERATION: &str = "connect to the Docker engine";

/// What keeps a connection to the engine from working.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineState {
    /// Nothing listens on its socket, although it is installed or a setting names it.
    Stopped,
    /// Its socket accepts connections, but it doesn't answer yet. Docker Desktop does that while it starts or wakes.
    Starting,
    /// It answers with an error. Docker Desktop does that while it is paused, or if it can't start.
    Refusing,
    /// There is none, or waiting wouldn't help.
    Unusable,
}

/// A failed connection to the engine.
#[derive(Clone, Debug)]
pub struct ConnectError {
    pub state: EngineState,
    pub cause: RuntimeError,
}

impl ConnectError {
    /// A sentence with the engine's state, its socket and its answer, but without advice.
    pub fn summary(&self) -> String {
        let state = match self.state {
            EngineState::Stopped => "Docker isn't running",
            EngineState::Starting | EngineState::Refusing => "Docker isn't ready",
            EngineState::Unusable => "Docker isn't reachable",
        };
        format!("{state}: {}", self.cause.why)
    }
}

impl From<RuntimeError> for ConnectError {
    fn from(cause: RuntimeError) -> Self {
        Self {
            state: EngineState::Unusable,
            cause,
        }
    }
}

/// How the first request to an engine has failed.
pub(super) enum Failure {
    /// It couldn't be sent, for example because the socket is missing.
    NoClient(RuntimeError),
    Timeout,
    Request(Error),
}

impl Failure {
    pub(super) fn explain(self, host: &EngineHost, source: &HostSource) -> ConnectError {
        let EngineHost::Socket(socket) = host else {
            return self.into_runtime_error(host).into();
        };

        let location = source.describe(host);
        let system = System::of_engine_at(socket);
        let not_running = |why: String| (EngineState::Stopped, why, system.how_to_start().to_owned());
        let (state, why, hint) = match (UnixStream::connect(socket).map_err(|error| error.kind()), &self) {
            (Ok(_), Self::Request(error)) if is_refusal(error) => {
                let answer = engine_error_message(error);
                let why = format!("{location} answers \"{answer}\"");
                (EngineState::Refusing, why, advice_for_answer(&answer, system))
            }
            (Ok(_), _) => {
                let hint = format!("if that lasts, {}", system.how_to_restart());
                (EngineState::Starting, format!("{location} isn't responding"), hint)
            }
            (Err(ErrorKind::ConnectionRefused), _) => not_running(format!("nothing is listening on {location}")),
            (Err(ErrorKind::NotFound), _) if is_installed(socket) => {
                not_running(format!("there is no socket {location}"))
            }
            (Err(_), _) => return podman::improve_hint(self.into_runtime_error(host), socket).into(),
        };

        let mut cause = podman::improve_hint(error_with_hint(OPERATION, why, hint), socket);
        if state == EngineState::Stopped {
            cause.hint = cause.hint.map(|how_to_start| advice_for_setting(source, &how_to_start));
        }
        ConnectError { state, cause }
    }

    fn into_runtime_error(self, host: &EngineHost) -> RuntimeError {
        match self {
            Self::NoClient(error) => error,
            Self::Timeout => {
                let why = format!("{host} isn't responding");
                error_with_hint(OPERATION, why, "check that an engine is listening there")
            }
            Self::Request(error) => request_error(host, &error),
        }
    }
}

/// Whether this socket belongs to an engine, even if it doesn't exist now. A stopped Docker Desktop leaves a link to it.
pub(super) fn is_installed(socket: &Path) -> bool {
    socket != Path::new(DEFAULT_SOCKET) || socket.symlink_metadata().is_ok() || System::current().has_engine_program()
}

fn advice_for_answer(answer: &str, system: System) -> String {
    if answer.contains("paused") {
        "resume it in Docker Desktop's menu".to_owned()
    } else {
        format!("if that lasts, {}", system.how_to_restart())
    }
}

/// A stopped engine looks the same as a mistyped path, or as the context of an engine that was uninstalled.
fn advice_for_setting(source: &HostSource, how_to_start: &str) -> String {
    match source {
        HostSource::Default => how_to_start.to_owned(),
        HostSource::Variable(_) => {
            format!("correct or unset DOCKER_HOST if that path is wrong, or else {how_to_start}")
        }
        HostSource::Context(_) => format!("{how_to_start}, or choose another engine from `docker context ls`"),
    }
}

fn request_error(host: &EngineHost, err: &Error) -> RuntimeError {
    let engine_error = err.to_runtime_error(OPERATION);
    match host {
        EngineHost::Socket(_) => engine_error,
        EngineHost::Ssh(login) => {
            let why = format!(
                "ssh reached {}, but the engine's socket {} did not answer",
                login.to,
                login.socket.display()
            );
            let hint = "log in there and try `docker ps`; if that works, its ssh server must allow AllowStreamLocalForwarding. \
                        To use another socket: ssh://USER@HOST/run/user/1000/docker.sock";
            error_with_hint(OPERATION, why, hint)
        }
        EngineHost::Tcp(..) => {
            let hint = if engine_error.why.contains("certificate") || engine_error.why.contains("alert") {
                "check that the certificates in DOCKER_CERT_PATH belong to this engine, and that DOCKER_HOST uses the name in the engine's certificate"
            } else {
                "check that an engine is listening there; if it needs certificates, set DOCKER_TLS_VERIFY=1"
            };
            error_with_hint(OPERATION, format!("{host}: {}", engine_error.why), hint)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explain(failure: Failure, socket: &Path, source: &HostSource) -> ConnectError {
        failure.explain(&EngineHost::Socket(socket.to_owned()), source)
    }

    #[test]
    fn missing_socket_is_named_with_its_setting() {
        let socket = Path::new("/nowhere/dokcer.sock");
        for (source, setting, advice) in [
            (HostSource::Variable(String::new()), "DOCKER_HOST", "unset DOCKER_HOST"),
            (HostSource::Context("orbstack".into()), "orbstack", "docker context ls"),
        ] {
            let error = explain(Failure::Timeout, socket, &source);
            let summary = error.summary();
            let hint = error.cause.hint.expect("advice");

            assert_eq!(error.state, EngineState::Stopped);
            assert!(
                summary.contains("dokcer.sock") && summary.contains(setting),
                "{summary}"
            );
            assert!(hint.contains(advice) && !hint.contains("systemctl"), "{hint}");
        }
    }

    #[test]
    fn an_error_from_the_engine_is_quoted() {
        let dir = tempfile::tempdir().expect("a directory");
        let socket = dir.path().join("docker.sock");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).expect("a socket");

        for (answer, advice) in [("It is paused.", "resume"), ("It can't start.\x1b[2J", "restart")] {
            let refusal = Error::DockerResponseServerError {
                status_code: 503,
                message: answer.to_owned(),
            };
            let error = explain(Failure::Request(refusal), &socket, &HostSource::Default);
            let summary = error.summary();

            assert_eq!(error.state, EngineState::Refusing);
            assert!(
                summary.contains(&answer[..12]) && !summary.contains('\x1b'),
                "{summary}"
            );
            assert!(error.cause.hint.expect("advice").contains(advice));
        }
    }
}
