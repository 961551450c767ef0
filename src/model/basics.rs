//! Names, numbers, ranges, texts and units that all other modules use.

pub mod aliases;
pub mod ids;
pub mod lsn;
pub mod mutex;
pub mod ranges;
pub mod rng;
pub mod terms;
pub mod text;
pub mod time_axis;
pub mod units;
