//! Exit codes, as documented in docs/reference/commands.md.

pub(crate) const OK: u8 = 0;
/// An expectation failed or a guarantee was violated.
pub(crate) const FAILED: u8 = 1;
/// Usage: a wrong flag, an unknown lesson.
pub(crate) const USAGE: u8 = 2;
/// The scenario file is not valid.
pub(crate) const SCENARIO: u8 = 3;
/// Docker or PostgreSQL is missing, or failed.
pub const ENGINE: u8 = 4;
/// The terminal was closed (SIGHUP).
pub(crate) const HUNG_UP: u8 = 129;
/// Interrupted by Ctrl-C.
pub(crate) const INTERRUPTED: u8 = 130;
/// Standard output was closed (SIGPIPE).
pub(crate) const BROKEN_PIPE: u8 = 141;
/// Ended by SIGTERM.
pub(crate) const TERMINATED: u8 = 143;

pub(crate) fn is_from_signal(code: u8) -> bool {
    code >= HUNG_UP
}
