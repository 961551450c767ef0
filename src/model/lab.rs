//! The lab as a whole: messages, how they change the model, the groups, the journal and the faults.

pub mod fault_log;
pub(crate) mod faults;
pub mod groups;
pub(crate) mod initial_state;
pub mod journal;
pub mod messages;
pub(crate) mod observations;
pub mod routing;
pub mod shared;
pub(crate) mod update;
pub(crate) mod wording;
