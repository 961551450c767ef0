//! Links between servers and clients, their faults and timeouts, and the distances between regions.

mod direct;
pub mod timeouts;
