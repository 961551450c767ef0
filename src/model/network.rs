//! Links between servers and clients, their faults and timeouts, and the distances between regions.

pub mod links;
pub mod places;
pub mod timeouts;
