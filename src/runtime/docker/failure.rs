//! Converts engine errors into user-facing messages, with a hint if one is known.

use std::fmt::Display;
use std::io;
use std::iter::successors;
use std::time::Duration;

use bollard::errors::Error;
use replab_data::escape_control_chars;
use tokio::sync::oneshot::error::RecvError;
use tokio::task::JoinError;

use super::system::System;
use crate::RuntimeError;

pub(super) const PORT_HINT: &str =
    "stop the program that is listening on that port, or destroy this node and add it again";

pub(super) fn runtime_error(operation: impl Into<String>, why: impl AsRef<str>) -> RuntimeError {
    RuntimeError::new(operation, escape_control_chars(why.as_ref()))
}

pub(super) fn error_with_hint(
    operation: impl Into<String>,
    why: impl AsRef<str>,
    hint: impl Into<String>,
) -> RuntimeError {
    runtime_error(operation, why).with_hint(hint)
}

pub(super) fn timeout_error(operation: impl Into<String>, limit: Duration) -> RuntimeError {
    runtime_error(operation, format!("not done after {} s", limit.as_secs_f32()))
}

/// An error that can be the cause of a runtime's error.
pub(super) trait Cause: Display {
    fn to_runtime_error(&self, operation: &str) -> RuntimeError {
        runtime_error(operation, self.to_string())
    }
}

impl Cause for io::Error {}

impl Cause for JoinError {}

impl Cause for RecvError {}

impl Cause for Error {
    fn to_runtime_error(&self, what: &str) -> RuntimeError {
        let why = engine_error_message(self);
        let hint = if let Self::SocketNotFoundError(_) = self {
            Some(System::current().how_to_get_socket())
        } else {
            hint_for_error(&why)
        };
        RuntimeError {
            hint,
            ..runtime_error(what, why)
        }
    }
}

pub(super) trait ErrorContext<T> {
    /// Names the operation that failed.
    fn failed(self, what: &str) -> Result<T, RuntimeError>;
}

impl<T, E: Cause> ErrorContext<T> for Result<T, E> {
    fn failed(self, what: &str) -> Result<T, RuntimeError> {
        self.map_err(|cause| cause.to_runtime_error(what))
    }
}

pub(super) fn engine_error_message(err: &Error) -> String {
    match err {
        Error::DockerResponseServerError { message, .. } => message.trim().to_owned(),
        Error::DockerStreamError { error } => error.trim().to_owned(),
        Error::RequestTimeoutError => "the engine didn't respond in time".to_owned(),
        Error::SocketNotFoundError(path) => format!("there is no socket {path}"),
        Error::IOError { .. } | Error::HyperResponseError { .. } | Error::HyperLegacyError { .. } => {
            connection_error(err)
        }
        other => other.to_string(),
    }
}

/// For a failed connection, the innermost cause says most.
fn connection_error(err: &Error) -> String {
    let causes = successors(Some(err as &dyn std::error::Error), |cause| cause.source());
    let innermost = causes.last().unwrap_or(err);
    format!("the connection to the engine failed: {innermost}")
}

/// The next step for the user, if the error's text is a known one. Only hints may depend on such texts, because each
/// engine has its own.
fn hint_for_error(error_text: &str) -> Option<String> {
    let system = System::current();
    // Docker 20.10 may lose count of a network's endpoints when containers come and go at the same moment. Then it
    // refuses to remove the network permanently, though `docker network inspect` shows no endpoints.
    let endpoints_hint = format!(
        "if no container is in that network (docker network inspect), only a restart of the engine helps; {}, then \
         run replab clean",
        system.how_to_restart()
    );
    let table = [
        ("Permission denied", system.how_to_get_access()),
        ("Connection refused", system.how_to_start()),
        ("address already in use", PORT_HINT),
        ("port is already allocated", PORT_HINT),
        (
            "no space left on device",
            "free some disk space: replab clean, or docker system prune",
        ),
        (
            "is already in use by container",
            "remove what an earlier lab left behind: replab clean",
        ),
        ("has active endpoints", &endpoints_hint),
    ];

    table
        .into_iter()
        .find(|(pattern, _)| error_text.contains(pattern))
        .map(|(_, hint)| hint.to_owned())
}

pub(super) fn http_status(err: &Error) -> Option<u16> {
    match err {
        Error::DockerResponseServerError { status_code, .. } => Some(*status_code),
        _ => None,
    }
}

/// Whether the engine answered with a refusal; else the connection failed.
pub(super) fn is_refusal(err: &Error) -> bool {
    http_status(err).is_some()
}

pub(super) fn is_not_found(err: &Error) -> bool {
    http_status(err) == Some(404)
}

/// The engine's answer; None if that is "not found".
pub(super) fn none_if_not_found<T>(answer: Result<T, Error>, operation: &str) -> Result<Option<T>, RuntimeError> {
    match answer {
        Err(err) if is_not_found(&err) => Ok(None),
        answer => answer.map(Some).failed(operation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_error_has_message_and_hint() {
        let message = "driver failed: listen tcp4 127.0.0.1:23999: bind: address already in use\n".to_owned();
        let err = Error::DockerResponseServerError {
            status_code: 500,
            message,
        }
        .to_runtime_error("start p");

        assert_eq!(
            err.why,
            "driver failed: listen tcp4 127.0.0.1:23999: bind: address already in use"
        );
        assert!(err.hint.is_some_and(|hint| hint.contains("port")));
    }

    #[test]
    fn stale_endpoints_error_hints_at_restart() {
        let message = "error while removing network: network replab-0011aabb id 5f has active endpoints\n".to_owned();
        let err = Error::DockerResponseServerError {
            status_code: 403,
            message,
        }
        .to_runtime_error("remove network 5f");
        let hint = err.hint.expect("a hint");
        assert!(
            hint.contains("only a restart of the engine helps") && hint.contains("replab clean"),
            "{hint}"
        );
    }

    #[test]
    fn the_innermost_cause_is_shown() {
        let err = Error::IOError {
            err: std::io::Error::from(std::io::ErrorKind::ConnectionRefused),
        };
        assert!(
            engine_error_message(&err).contains("connection refused"),
            "{}",
            engine_error_message(&err)
        );
    }
}
