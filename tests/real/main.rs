//! Tests that need real PostgreSQL, as processes and in containers: the library here, the program in `program`. `cargo test --test real NAME`.

#[macro_use]
#[path = "../kit/mod.rs"]
mod kit;
#[path = "matrix/mod.rs"]
mod matrix;
#[path = "net/mod.rs"]
mod net;
#[path = "../program/mod.rs"]
mod program;

mod cells;
mod detection;
mod docker_runtime;
mod facts;
mod failover;
mod lab;
mod links;
mod masters;
mod postgres_pg;
mod process_runtime;
mod reads;
mod relay;
mod rule;
mod settings;
mod shortfall;
mod slots;
mod truth;
mod two_sides;
mod untruths;
mod writers;
