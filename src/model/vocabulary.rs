//! Names, numbers, units, texts and journal entries. All other modules use them, and they use no other.

pub mod aliases;
pub mod ids;
pub mod journal;
pub mod lsn;
pub mod mutex;
pub mod ranges;
pub mod rng;
pub mod steps;
pub mod terms;
pub mod text;
pub mod time_axis;
pub mod units;
