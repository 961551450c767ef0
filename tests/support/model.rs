//! What tests without a server share.

#![allow(dead_code, reason = "each test program uses another part")]

pub mod claims;
pub mod hand_ins;
pub mod homework;
pub mod journal;
pub mod lesson_lab;
pub mod models;
pub mod mutate;
pub mod outcomes;
pub mod phrases;
pub mod recordings;
pub mod screen;
pub mod sentences;
pub mod simulated;
