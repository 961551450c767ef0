//! What is broken, why, and since when. `health` finds the `problems` of a node, each with its cause. `explanation` puts
//! that into words for `why` and `replab status`, and `reports` into the journal. `incident` has the timeline.

pub mod explanation;
mod health;
pub mod incident;
mod patroni;
mod patroni_advice;
pub(crate) mod problems;
pub(crate) mod reports;
