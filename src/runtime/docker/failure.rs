//! Converts engine errors into user-facing messages, with a hint if one is known.

use std::fmt::Display;
use std::io;
use std::iter::successors;
use std::time::Duration;

use bollard::errors::Error;
use tokio::sync::oneshot::error::RecvError;
use tokio::task::JoinError;

use super::text::safe_text;
use crate::runtime::{RuntimeError, install};

pub(super) const START_HINT: &str = if cfg!(target_os = "macos") {
    "start your Docker application"
} else {
    "start it: sudo systemctl start docker (or your Docker application)"
};

pub(super) const RESTART_HINT: &str = if cfg!(target_os = "macos") {
    "restart your Docker application"
} else {
    "restart it: sudo systemctl restart docker"
};

/// Docker 20.10 may lose count of a network's endpoints when containers come and go at the same moment. Then it
/// refuses to remove the network permanently, though `docker network inspect` shows no endpoints.
const ENDPOINTS_HINT: &str = if cfg!(target_os = "macos") {
    "if no container is in that network (docker network inspect), restart your Docker application, then run replab clean"
} else {
    "if no container is in that network (docker network inspect), the engine has lost count, as 20.10 \
    sometimes does: only a restart of the engine helps (sudo systemctl restart docker), then run replab clean"
};

pub(super) const PORT_HINT: &str = "stop what listens on that port, or destroy this node and add it again";

pub(super) fn plain(what: impl Into<String>, why: impl AsRef<str>) -> RuntimeError {
    RuntimeError::new(what, safe_text(why.as_ref()))
}

pub(super) fn hinted(what: impl Into<String>, why: impl AsRef<str>, hint: impl Into<String>) -> RuntimeError {
    plain(what, why).with_hint(hint)
}

pub(super) fn timed_out(what: impl Into<String>, limit: Duration) -> RuntimeError {
    plain(what, format!("not done after {} s", limit.as_secs_f32()))
}

/// An error that can be the cause of a runtime's error.
pub(super) trait Cause: Display {
    fn of(&self, what: &str) -> RuntimeError {
        plain(what, self.to_string())
    }
}

impl Cause for io::Error {}

impl Cause for JoinError {}

impl Cause for RecvError {}

impl Cause for Error {
    fn of(&self, what: &str) -> RuntimeError {
        let why = reason(self);
        RuntimeError { hint: hint_for(&why), ..plain(what, why) }
    }
}

pub(super) trait ErrorContext<T> {
    /// Names the operation that failed.
    fn failed(self, what: &str) -> Result<T, RuntimeError>;
}

impl<T, E: Cause> ErrorContext<T> for Result<T, E> {
    fn failed(self, what: &str) -> Result<T, RuntimeError> {
        self.map_err(|cause| cause.of(what))
    }
}

pub(super) fn reason(err: &Error) -> String {
    match err {
        Error::DockerResponseServerError { message, .. } => message.trim().to_owned(),
        Error::DockerStreamError { error } => error.trim().to_owned(),
        Error::RequestTimeoutError => "the engine doesn't answer in time".to_owned(),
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

/// Known error texts and their next steps. Only hints may depend on texts: each engine has its own.
fn hint_for(why: &str) -> Option<String> {
    if why.contains("no socket") {
        let install = install::docker().map(|command| format!("install it: {command}"));
        return install.or_else(|| Some(START_HINT.to_owned()));
    }
    let table = [
        ("Permission denied", "let your user use the engine: sudo usermod -aG docker $USER, then log in again"),
        ("Connection refused", START_HINT),
        ("address already in use", PORT_HINT),
        ("port is already allocated", PORT_HINT),
        ("no space left on device", "free some disk space: replab clean, or docker system prune"),
        ("is already in use by container", "remove what an earlier lab left: replab clean"),
        ("has active endpoints", ENDPOINTS_HINT),
    ];
    table.into_iter().find(|(pattern, _)| why.contains(pattern)).map(|(_, hint)| hint.to_owned())
}

pub(super) fn status(err: &Error) -> Option<u16> {
    match err {
        Error::DockerResponseServerError { status_code, .. } => Some(*status_code),
        _ => None,
    }
}

/// Whether the engine answered with a refusal; else the connection failed.
pub(super) fn is_refusal(err: &Error) -> bool {
    status(err).is_some()
}

pub(super) fn is_missing(err: &Error) -> bool {
    status(err) == Some(404)
}

/// The engine's answer; None if that is "not found".
pub(super) fn unless_missing<T>(answer: Result<T, Error>, what: &str) -> Result<Option<T>, RuntimeError> {
    match answer {
        Err(err) if is_missing(&err) => Ok(None),
        answer => answer.map(Some).failed(what),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_error_has_message_and_hint() {
        let message = "driver failed: listen tcp4 127.0.0.1:23999: bind: address already in use\n".to_owned();
        let err = Error::DockerResponseServerError { status_code: 500, message }.of("start p");
        assert_eq!(err.why, "driver failed: listen tcp4 127.0.0.1:23999: bind: address already in use");
        assert!(err.hint.is_some_and(|hint| hint.contains("port")));
    }

    #[test]
    fn stale_endpoints_error_hints_at_restart() {
        let message = "error while removing network: network replab-0011aabb id 5f has active endpoints\n".to_owned();
        let err = Error::DockerResponseServerError { status_code: 403, message }.of("remove network 5f");
        let hint = err.hint.expect("a hint");
        assert!(hint.contains("only a restart of the engine helps") && hint.contains("replab clean"), "{hint}");
    }

    #[test]
    fn the_innermost_cause_is_shown() {
        let err = Error::IOError { err: std::io::Error::from(std::io::ErrorKind::ConnectionRefused) };
        assert!(reason(&err).contains("connection refused"), "{}", reason(&err));
    }
}
