//! A test oracle for the screen: its values at random moments of chaos are compared with each server's answers to plain
//! `psql` just before and after. Whatever both answers contradict is a finding, reported with the seed.

pub mod applications;
pub mod by_hand;
pub mod compare;
pub mod injected;
pub mod mesh;
pub mod play;
pub mod readers;
pub mod screen;
#[allow(dead_code, reason = "the flush positions only appear in debug output")]
pub mod servers;
