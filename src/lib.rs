//! `replab`: a replication lab in a terminal. This crate is the program: [`cli`] reads the arguments, and [`app`]
//! connects the tasks and runs the event loop. `docs/development/architecture.md` explains the crates that it is made of.
//!
//! None of the libraries is a public API: their items change without notice. The stable interfaces are the command
//! line, the socket, lesson files, reports and recordings.

pub mod app;
pub mod cli;
