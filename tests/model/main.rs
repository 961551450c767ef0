//! Tests that need no server: the model by messages alone, screens, lesson files, project conventions. Fast.
//! `cargo test --test model NAME`.

#![expect(unreachable_pub, reason = "a test program exports nothing")]

#[path = "../support/model.rs"]
mod support;

mod architecture;
mod class;
mod commands;
mod course;
mod course_file;
mod diagnostics;
mod drills;
mod evidence;
mod exam;
mod first_stage;
mod format_1;
mod groups;
mod handbook;
mod highlights;
mod incidents;
mod install_script;
mod labels;
mod lesson;
mod losses;
mod markdown;
mod marked_write;
mod marks;
mod masters;
mod patroni;
mod pinned;
mod psql_script;
mod read_along;
mod readable;
mod recorded;
mod recording;
mod reducer;
mod regions;
mod repairs;
mod scenario;
mod screens;
mod second_stage;
mod situation;
mod slow_reader;
mod spoilers;
mod tasks;
mod teaching;
mod timeline;
mod trace;
mod turn_keys;
mod waits;
mod watch;

/// The root of the repository.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
