//! Tests that need no server: the model by messages alone, screens, lesson files, project conventions. Fast.
//! `cargo test --test model NAME`. Most modules are named after the crate that they test.

#![expect(unreachable_pub, reason = "a test program exports nothing")]

#[path = "../support/model.rs"]
mod support;

mod class;
mod cluster;
mod control;
mod course;
mod exam;
mod lab;
mod lesson;
mod pg;
mod project;
mod recording;
mod scenario;
mod ui;

/// The root of the repository.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
