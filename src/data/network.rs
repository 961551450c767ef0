//! The links between servers: their faults, and the distances between regions.

pub mod links;
pub mod regions;
