//! One module for each subcommand, except `up`, which `app` runs itself, and those of a side subject, which has its own
//! module in `app`. `send` has `do` and `share`, `doctor` also has `image`, `man` also has `completions`, and `run` also
//! has `env` and `psql`.

pub(super) mod check;
pub(super) mod checklist;
pub(super) mod clean;
pub(super) mod course;
pub(super) mod doctor;
pub(super) mod export;
pub(super) mod list;
pub(super) mod man;
pub(super) mod new;
pub(super) mod price;
pub(super) mod replay;
pub(super) mod run;
pub(super) mod send;
pub(super) mod shell;
pub(super) mod status;
