//! Tests that need real PostgreSQL, as processes and in containers: the library here, the program in `program`. `cargo test --test postgres NAME`.

#[macro_use]
#[path = "../support/mod.rs"]
mod support;
#[path = "matrix/mod.rs"]
mod matrix;
#[path = "oracle/mod.rs"]
mod oracle;
#[path = "../e2e/mod.rs"]
mod e2e;

mod matrix_samples;
mod detection;
mod docker_runtime;
mod facts;
mod failover;
mod lab;
mod links;
mod masters;
mod pg;
mod process_runtime;
mod reads;
mod relay;
mod rule;
mod settings;
mod shortfall;
mod slots;
mod data_loss;
mod split_brain;
mod mismatches;
mod writers;
