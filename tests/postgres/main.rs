//! Tests that need real PostgreSQL, as processes and in containers: the library here, the program in `e2e`.
//! `cargo test --test postgres NAME`. A plain `cargo test` builds `quick.rs` instead.

#![expect(unreachable_pub, reason = "a test program exports nothing")]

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
mod causes;
mod checks;
mod commit_level;
mod data_loss;
mod detection;
mod docker_runtime;
mod dumps;
mod facts;
mod failover;
mod generated;
mod history;
mod lab;
mod links;
mod loss_evidence;
mod marked_write;
mod marks;
mod masters;
mod matrix;
mod mismatches;
mod oracle;
mod patroni;
mod pg;
mod predictions;
mod process_runtime;
mod reads;
mod recipes;
mod relay;
mod repairs;
mod reset;
mod restore;
mod rule;
mod runner;
mod sandbox;
mod settings;
mod shortfall;
mod slots;
mod slow_reader;
mod split_brain;
mod summaries;
mod timeline;
mod trace;
mod transactions;
mod transcript;
mod walk;
mod watch;
mod why_card;
mod writers;

const HAS_SLOW_TESTS: bool = true;

fn main() -> std::process::ExitCode {
    runner::main()
}
