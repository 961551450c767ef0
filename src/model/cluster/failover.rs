//! Failover and switchover: failure detection, election, promotion, and repointing of standbys and clients.

pub(crate) mod client_failover;
pub mod detector;
pub(crate) mod downtime;
pub mod election;
pub mod handover;
pub(crate) mod late_standbys;
pub mod lineage;
pub(crate) mod poll_standbys;
pub(crate) mod promotion;
pub(crate) mod promotion_check;
