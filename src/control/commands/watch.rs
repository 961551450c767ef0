//! `watch`: runs a query on every server again and again, for the panel Rows.

use std::collections::BTreeMap;

use replab_cluster::command::{CommandOrigin, WatchCommand};
use replab_cluster::effect::Effect;
use replab_cluster::nodes::watch::Watch;
use replab_cluster::{Model, ModelMut};
use replab_data::action::{Action, SqlRights};
use replab_data::nodes::watch::WatchedQuery;
use replab_data::outcome::OpOutput;
use replab_data::text::joined;
use replab_data::tone::Tone;

use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

/// The first words of statements that return rows. This check is for a clear message: the read-only transaction is what
/// prevents writes.
const QUERY_KEYWORDS: [&str; 6] = ["SELECT", "TABLE", "WITH", "VALUES", "SHOW", "EXPLAIN"];

impl CommandHandler for WatchCommand {
    fn validate(&self, _: Model) -> ValidationResult {
        let Self::Query(query) = self else { return Ok(()) };
        let text = WatchedQuery::parse(query).text;
        let word = text.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        // A query may also begin with a parenthesis or a comment.
        if word.is_empty() || QUERY_KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word)) {
            return Ok(());
        }
        Err("`watch` takes one query, such as SELECT or SHOW; `sql NODE TEXT` runs other statements".to_owned())
    }

    fn start(&self, model: &mut ModelMut, origin: CommandOrigin) -> Result<Started, String> {
        let is_superuser = model.shared.lesson.sql_rights(origin) == SqlRights::Superuser;
        Ok(match self {
            Self::Query(query) if WatchedQuery::parse(query).database.is_some() && !is_superuser => {
                return Err("only a superuser can watch another database than lab".to_owned());
            }
            Self::Query(query) => Started::Work(Action::Watch(query.clone())),
            Self::Off => {
                model.shared.watch = None;
                Started::Immediate(
                    "watch off: no query is being watched".to_owned(),
                    vec![Effect::Watch(None)],
                )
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
