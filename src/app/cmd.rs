//! One module for each subcommand. `up` only opens a lab, which `app` does itself. `homework` has `play` and
//! `student-copy`, `send` has `do` and `share`, `doctor` also has `image`, `man` also has `completions`, and `run` also
//! has `env` and `psql`.

pub mod chaos;
pub(super) mod check;
pub(super) mod checklist;
pub(super) mod class;
pub(super) mod clean;
pub(super) mod course;
pub(super) mod doctor;
pub(super) mod eject;
pub(super) mod exam;
pub(super) mod export;
pub(super) mod grade;
pub(super) mod homework;
pub(super) mod list;
pub(super) mod man;
pub(super) mod new;
pub(super) mod notes;
pub(super) mod price;
pub(super) mod replay;
pub(super) mod run;
pub(super) mod send;
pub(super) mod shell;
pub(super) mod status;
pub(super) mod testdb;
