//! `replab`: a replication lab in a terminal. `docs/architecture.md` explains its structure.
//!
//! This library is not a public API. Its items are `pub` for the tests and benches, and change without notice. The stable interfaces are the
//! command line, the socket, lesson files, reports and recordings.
//!
//! # Layout (imports only run downward; `tests/model/architecture.rs` checks that)
//!
//! - `main`, [`cli`], [`app`]: read the arguments, connect the tasks, one event loop for the screen and for plain lines
//! - [`observe`], [`workload`], [`drive`]: sample the servers, write and read, execute effects
//! - [`runtime`], [`relay`], [`pg`]: containers or processes; TCP links with faults; SQL, config files, wire protocol
//! - [`ui`], [`scenario`], [`report`], [`recording`], [`chaos`], [`exam`], [`homework`]: pure; a model in, a picture, a text or commands out
//! - [`keys`]: key names, and the requests that keys send to the app
//! - [`model`]: the lab's state, and the only function that changes it

pub mod app;
pub mod chaos;
pub mod cli;
pub mod drive;
pub mod exam;
pub mod homework;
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
