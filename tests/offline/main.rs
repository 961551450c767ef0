//! Tests of the program that need no server: grading, pages, released names and refusals.
//! `cargo test --test offline NAME`.

#![expect(unreachable_pub, reason = "a test program exports nothing")]

#[path = "../support/model.rs"]
mod support;

mod claims;
mod glance;
mod grading;
mod old_passwords;
mod output_files;
mod page;
mod portability;
mod released;
mod setup_cases;
