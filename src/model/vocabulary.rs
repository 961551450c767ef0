//! Names, numbers, units, texts and errors. All other modules use them, and they use no other.

pub mod durations;
pub mod error_report;
pub mod ids;
pub(crate) mod lsn;
pub(crate) mod mutex;
pub mod passwords;
pub mod ranges;
pub mod rng;
pub mod sentences;
pub mod sql;
pub mod steps;
pub mod terms;
pub mod text;
pub mod time_axis;
pub mod units;
