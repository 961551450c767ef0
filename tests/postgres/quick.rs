//! The part of `main.rs` that `cargo test` builds and runs: the modules with quick tests, and those that they use. No code
//! is generated for their slow tests. `cargo test --test quick NAME`.

#![expect(unreachable_pub, reason = "a test program exports nothing")]
#![allow(dead_code, reason = "the other modules of main.rs use the rest")]

#[macro_use]
extern crate replab_test_attribute;

#[macro_use]
#[path = "../support/mod.rs"]
mod support;
#[path = "../e2e/mod.rs"]
mod e2e;

mod after_check;
mod archive;
mod by_hand;
mod data_loss;
mod detection;
mod facts;
mod failover;
mod lab;
mod links;
mod marked_write;
mod masters;
mod oracle;
mod pg;
mod process_runtime;
mod reads;
mod relay;
mod runner;
mod settings;
mod shortfall;
mod slots;
mod split_brain;
mod timeline;
mod trace;
mod watch;
mod writers;

/// No generated test is quick.
mod generated {
    pub fn generate(_is_wanted: impl Fn(&str) -> bool) -> Vec<crate::runner::Test> {
        Vec::new()
    }
}

const HAS_SLOW_TESTS: bool = false;

fn main() -> std::process::ExitCode {
    runner::main()
}
