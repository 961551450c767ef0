//! The errors that select an exit code.

/// An invalid request. The exit code is `exit::USAGE`.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// The program ends with this exit code, and without a message: it got a signal, or its terminal or standard output was
/// closed.
#[derive(Debug, thiserror::Error)]
#[error("ended with exit code {0}")]
pub struct EarlyExit(pub u8);
