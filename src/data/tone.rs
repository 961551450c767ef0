//! How good or bad a piece of news is.

use serde::{Deserialize, Serialize};

/// The severity of an entry, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tone {
    /// Neither good nor bad.
    Plain,
    Good,
    Warn,
    /// A failure or a refusal.
    Bad,
}
