//! `replab`: a replication lab in a terminal. `docs/architecture.md` explains its structure.
//!
//! # Layout (imports only run downward; `tests/pure/tidy.rs` checks that)
//!
//! - F5 `main`, [`cli`], [`app`]: read the arguments, connect the tasks, one event loop for the screen and for plain lines
//! - F4 [`observe`], [`workload`], [`drive`]: sample the servers, write and read, carry out effects
//! - F3 [`runtime`], [`relay`], [`pg`]: containers or processes; TCP links with faults; SQL, config files, wire protocol
//! - F2 [`ui`], [`scenario`], [`report`], [`recording`], [`chaos`], [`exam`]: pure; a model in, a picture, a text or commands out
//! - F1 [`keys`]: keys by name, and what they may ask of the app
//! - F0 [`model`]: the lab's state, and the only function that changes it

pub mod app;
pub mod chaos;
pub mod cli;
pub mod drive;
pub mod exam;
pub mod keys;
pub mod model;
pub mod observe;
pub mod pg;
pub mod recording;
pub mod relay;
pub mod report;
pub mod runtime;
pub mod scenario;
pub mod ui;
pub mod workload;
