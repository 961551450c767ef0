//! What several test programs share.

#[macro_use]
pub mod backends;
pub mod background;
pub mod bare;
pub mod browser;
pub mod built_in;
#[allow(dead_code, reason = "the tests without servers plant the bugs")]
pub mod claims;
pub mod empty_engine;
pub mod engine_proxy;
pub mod engines;
pub mod env;
pub mod firewall;
pub mod harness;
pub mod hosting;
pub mod images;
pub mod journal;
pub mod lessons;
pub mod models;
pub mod outcomes;
pub mod patroni;
pub mod pgserver;
pub mod phrases;
pub mod recordings;
pub mod screen;
pub mod sentences;
pub mod skip;
pub mod terminal;
pub mod vm_engine;
