//! The command `watch`.

use replab_data::nodes::watch::WatchedQuery;

use crate::command::Command;
use crate::command::facts::{CommandFacts, CommandScope};
use crate::command::syntax::spellings;

/// A query that works in every lab: the newest write of each client.
pub const WATCH_EXAMPLE: &str = "SELECT client, max(seq) FROM replab.writes GROUP BY 1 ORDER BY 1";

/// Starts or ends the watch. A lab has one watched query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchCommand {
    Off,
    Query(String),
}

spellings! {
    WatchCommand;
    "watch" "SQL | off" "show a query's rows on every server side by side, live, with differences marked; it runs read-only. dbname=NAME before the query chooses another database"
        with { only_sets_drawn_state: true, free_text_from: Some(0) }:
        ["off"] => Off;
        [(query..)] => Query(query);
}

impl WatchCommand {
    #[expect(clippy::unused_self, reason = "every family has this method")]
    pub(crate) fn facts(&self) -> CommandFacts {
        CommandFacts {
            changes_watch: true,
            read_only: true,
            scope: CommandScope::Lab,
            ..CommandFacts::default()
        }
    }
}

impl Command {
    /// Whether it is a `watch` with `dbname=`, which needs a superuser.
    pub fn watches_other_database(&self) -> bool {
        matches!(self, Self::Watch(WatchCommand::Query(query)) if WatchedQuery::parse(query).database.is_some())
    }
}
