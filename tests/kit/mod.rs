//! What several test programs share.

pub mod bare;
pub mod beside;
pub mod browser;
pub mod empty_engine;
pub mod engines;
pub mod firewall;
pub mod house;
pub mod images;
pub mod lessons;
pub mod models;
pub mod pgserver;
#[macro_use]
pub mod stage;
pub mod terminal;
pub mod way;
