//! Tests that need no server: the model by messages alone, screens, lesson files, project conventions. Fast. `cargo test --test model NAME`.

#[path = "../support/model.rs"]
mod support;

mod class;
mod commands;
mod exam;
mod format_1;
mod groups;
mod handbook;
mod lesson;
mod masters;
mod diagnostics;
mod page;
mod regions;
mod highlights;
mod readable;
mod recorded;
mod reducer;
mod released;
mod screens;
mod spoilers;
mod tasks;
mod architecture;
mod waits;
