//! Tests that need no server: the model by messages alone, screens, lesson files, project conventions. Fast. `cargo test --test pure NAME`.

#[path = "../kit/pure.rs"]
mod kit;

mod class;
mod commands;
mod exam;
mod format_1;
mod groups;
mod handbook;
mod lesson;
mod masters;
mod mistakes;
mod page;
mod places;
mod pointed;
mod readable;
mod recorded;
mod reducer;
mod released;
mod screens;
mod spoilers;
mod tasks;
mod tidy;
mod waits;
