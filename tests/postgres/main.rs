//! Tests that need real PostgreSQL, as processes and in containers: the library here, the program in `program`. `cargo test --test postgres NAME`.

#[macro_use]
#[path = "../support/mod.rs"]
mod support;
#[path = "../e2e/mod.rs"]
mod e2e;
#[path = "matrix/mod.rs"]
mod matrix;
#[path = "oracle/mod.rs"]
mod oracle;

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
mod relay;
mod rule;
mod settings;
mod shortfall;
mod slots;
mod split_brain;
mod writers;
