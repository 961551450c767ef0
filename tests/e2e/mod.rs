//! End-to-end tests of the binary: output, exit codes, the screen in a pseudo-terminal, and leftovers.

/// Like insta's macro, but the file's name lacks the program's, because `quick` and `postgres` share the snapshots.
macro_rules! assert_snapshot {
    ($name:literal, $text:expr) => {
        insta::with_settings!({ prepend_module_to_snapshot => false }, { insta::assert_snapshot!($name, $text) })
    };
}

mod applications;
mod browser;
mod chaos;
mod class;
mod cli;
mod control_socket;
mod eject;
mod engines;
mod exam;
mod exam_data;
mod exam_programs;
mod exam_recovery;
mod exam_triggers;
mod export;
mod fetch;
mod goals;
pub mod hosting;
mod lesson_sql;
mod masters;
mod options_and_limits;
mod own_course;
mod passwords;
mod patroni;
mod phrases;
pub mod pty;
mod reachability;
mod readme;
mod released;
mod replay;
mod reports;
mod scenarios;
mod screenshots;
mod share;
mod shared_account;
mod shell;
mod shipped;
mod summaries;
mod talks;
mod testdb;
mod virtual_machines;
mod workflows;
