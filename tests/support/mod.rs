//! What several test programs share.

pub mod bare;
pub mod background;
pub mod browser;
pub mod empty_engine;
pub mod engines;
pub mod firewall;
pub mod env;
pub mod images;
pub mod lessons;
pub mod models;
pub mod pgserver;
#[macro_use]
pub mod harness;
pub mod terminal;
pub mod engine_proxy;
