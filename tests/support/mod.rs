//! What several test programs share.

pub mod background;
pub mod bare;
pub mod browser;
pub mod empty_engine;
pub mod engines;
pub mod env;
pub mod firewall;
pub mod hosting;
pub mod images;
pub mod journal;
pub mod lessons;
pub mod models;
pub mod patroni;
pub mod pgserver;
pub mod screen;
pub mod skip;
#[macro_use]
pub mod harness;
pub mod built_in;
pub mod engine_proxy;
pub mod terminal;
