//! Links between servers and clients, their faults and timeouts, and the distances between regions.

pub mod links;
pub mod regions;
pub mod timeouts;
