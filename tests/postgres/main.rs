//! Tests that need real PostgreSQL, as processes and in containers: the library here, the program in `e2e`. `cargo test --test postgres NAME`.

// Without libtest the compiler would drop the functions that have `#[test]` or `#[tokio::test]`. These lines make both names register them with
// `runner`. `tokio` is then this crate, which re-exports the real one, so no module below may be named like one of Tokio's.
#[macro_use]
extern crate replab_test_attribute;
extern crate self as tokio;
extern crate tokio as real_tokio;
#[allow(clippy::wildcard_imports, reason = "this crate stands in for Tokio")]
use real_tokio::*;
use replab_test_attribute::test;

#[macro_use]
#[path = "../support/mod.rs"]
mod support;
#[path = "../e2e/mod.rs"]
mod e2e;
#[path = "matrix/mod.rs"]
mod matrix;
#[path = "oracle/mod.rs"]
mod oracle;

mod archive;
mod by_hand;
mod data_loss;
mod detection;
mod docker_runtime;
mod facts;
mod failover;
mod lab;
mod links;
mod masters;
mod matrix_samples;
mod mismatches;
mod pg;
mod process_runtime;
mod reads;
mod recipes;
mod relay;
mod restore;
mod rule;
mod runner;
mod settings;
mod shortfall;
mod slots;
mod split_brain;
mod timeline;
mod trace;
mod watch;
mod writers;

fn main() -> std::process::ExitCode {
    runner::main()
}
