//! The error of an action.

use replab_data::error_report::ErrorReport;
use replab_data::text::summarize_output;
use replab_pg::conf::InvalidSetting;
use replab_pg::control::ControlError;
use replab_runtime::RuntimeError;

/// Why an action failed, as a message for the user, with the next step if known.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A session's statement didn't get a lock. It may succeed later.
    #[error("{0}")]
    Lock(String),
    /// A node was to become a standby, and won't stream until somebody repairs it or its upstream.
    #[error("{0}")]
    BrokenStandby(String),
    /// A program has failed for this reason, after it has printed these last lines.
    #[error("{why}: {}", summarize_output(printed))]
    Program { why: String, printed: String },
    /// A call to a server failed.
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("{0}")]
    Other(String),
}

impl From<Failure> for ErrorReport {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Control(error) => error.into(),
            Failure::Program { ref why, ref printed } => Self {
                output: Some(format!("{why}: {printed}")),
                ..failure.to_string().into()
            },
            Failure::Lock(message) | Failure::BrokenStandby(message) | Failure::Other(message) => message.into(),
        }
    }
}

impl From<RuntimeError> for Failure {
    fn from(error: RuntimeError) -> Self {
        let hint = error.hint.as_ref().map_or(String::new(), |hint| format!(" ({hint})"));
        Self::Other(format!("{error}{hint}"))
    }
}

impl From<InvalidSetting> for Failure {
    fn from(error: InvalidSetting) -> Self {
        Self::Other(error.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Other(error.to_string())
    }
}
