//! `watch`: runs a query on every server again and again, for the panel Rows.

use std::collections::BTreeMap;

use crate::basics::text::joined;
use crate::commands::CommandOrigin;
use crate::commands::action::Action;
use crate::commands::facts::{CommandFacts, CommandScope};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::commands::syntax::spellings;
use crate::lab::journal::Tone;
use crate::lab::messages::{Effect, OpOutput};
use crate::nodes::watch::Watch;
use crate::{Model, ModelMut};

/// A query that works in every lab: the newest write of each client.
pub const WATCH_EXAMPLE: &str = "SELECT client, max(seq) FROM replab.writes GROUP BY 1 ORDER BY 1";

/// The first words of statements that return rows. This check is for a clear message: the read-only transaction is what
/// prevents writes.
const QUERY_KEYWORDS: [&str; 6] = ["SELECT", "TABLE", "WITH", "VALUES", "SHOW", "EXPLAIN"];

/// Starts or ends the watch. A lab has one watched query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchCommand {
    Off,
    Query(String),
}

spellings! {
    WatchCommand;
    "watch" "SQL | off" "show a query's rows on every server side by side, live, with differences marked; it runs read-only":
        ["off"] => Off;
        [(query..)] => Query(query);
}

impl WatchCommand {
    #[expect(clippy::unused_self, reason = "every family has this method")]
    pub(super) fn facts(&self) -> CommandFacts {
        CommandFacts {
            changes_watch: true,
            read_only: true,
            scope: CommandScope::Lab,
            ..CommandFacts::default()
        }
    }
}

impl CommandHandler for WatchCommand {
    fn validate(&self, _: Model) -> ValidationResult {
        let Self::Query(query) = self else { return Ok(()) };
        let word = query.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        // A query may also begin with a parenthesis or a comment.
        if word.is_empty() || QUERY_KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word)) {
            return Ok(());
        }
        Err("`watch` takes one query, such as SELECT or SHOW; `sql NODE TEXT` runs other statements".to_owned())
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        Ok(match self {
            Self::Query(query) => Started::Work(Action::Watch(query.clone())),
            Self::Off => {
                model.shared.watch = None;
                Started::Immediate("watch off: no query is watched".to_owned(), vec![Effect::Watch(None)])
            }
        })
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        let Self::Query(query) = self else {
            return Vec::new();
        };
        let OpOutput::Watched(answers) = ended.outcome else {
            return Vec::new();
        };

        // A later `watch` has finished first.
        if model.shared.watch.as_ref().is_some_and(|watch| watch.id > ended.id) {
            return Vec::new();
        }

        let mut watch = Watch {
            id: ended.id,
            query: query.clone(),
            servers: BTreeMap::new(),
        };
        watch.record(model.shared.now, answers.clone());
        model.shared.watch = Some(watch);
        vec![Effect::Watch(Some((ended.id, query.clone())))]
    }

    fn describe_completion(&self, model: Model, _: &Completed<'_>) -> (Tone, String) {
        let servers = model.shared.watch.iter().flat_map(|watch| &watch.servers);
        let unread: Vec<_> = servers
            .filter(|(_, read)| read.results.is_empty())
            .map(|(name, _)| name)
            .collect();
        if unread.is_empty() {
            (Tone::Plain, "watching the query on every server".to_owned())
        } else {
            (
                Tone::Warn,
                format!("watching the query; no result from {} so far", joined(unread, ", ")),
            )
        }
    }
}
