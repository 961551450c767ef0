//! The arguments of `replab testdb`.

use std::path::PathBuf;

use clap::Args;
use replab_data::nodes::topology::MAX_STANDBYS;

/// The cluster of a test run, and its command.
#[derive(Args, Clone, Debug)]
pub struct TestdbArgs {
    /// Load this file first: SQL for psql, or a pg_dump archive.
    #[arg(long, value_name = "FILE")]
    pub schema: Option<PathBuf>,
    /// Number of standbys (0 to 16).
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=i64::from(MAX_STANDBYS)))]
    pub standbys: u32,
    /// The command and its arguments, e.g. -- npm test.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub argv: Vec<String>,
}
