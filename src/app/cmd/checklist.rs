//! `replab checklist`: the order of checks that the lesson on diagnosis teaches, to take to other servers.

use color_eyre::eyre::Result;
use replab_runtime::CHECKS_SQL;

use crate::app::print::print;
use crate::cli::exit;

const CHECKLIST: &str = include_str!("../../../docs/learning/checklist.md");

/// Prints the checklist as Markdown, or its SQL file.
pub(crate) fn run(wants_sql: bool) -> Result<u8> {
    print(if wants_sql { CHECKS_SQL } else { CHECKLIST })?;
    Ok(exit::OK)
}
