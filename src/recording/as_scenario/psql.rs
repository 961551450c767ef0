//! Turns the statements of psql into commands that a scenario can run.

use std::collections::BTreeMap;

use replab_cluster::command::{Command, ShellCommand};
use replab_cluster::nodes::psql::PsqlSession;
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_data::names::LAB_DATABASE;
use replab_data::nodes::psql::ConnectionId;
use replab_data::sql::on_one_line;
use replab_data::text::{shell_quote, shell_quote_if_needed};

/// The second words of the statements that need a superuser, which a lesson's SQL never is.
const ADMINISTERED_OBJECTS: [&str; 7] = [
    "system",
    "role",
    "user",
    "database",
    "extension",
    "publication",
    "subscription",
];

/// Parts of the names of the functions and views that need one.
const ADMINISTRATIVE_NAMES: [&str; 9] = [
    "pg_reload_conf",
    "pg_promote",
    "pg_wal_replay_",
    "pg_switch_wal",
    "_replication_slot(",
    "pg_cancel_backend",
    "pg_terminate_backend",
    "pg_file_settings",
    "pg_hba_file_rules",
];

/// What a statement becomes.
pub(super) enum Translation {
    New(Command),
    /// It continues a transaction in another database, so this command replaces the last one of its connection.
    Extended(Command),
}

#[derive(Debug, Default)]
pub(super) struct PsqlTranslator {
    /// The sessions of the connections to the lab's database.
    sessions: BTreeMap<ConnectionId, NodeName>,
    /// What shells run for each connection: the `SET` statements so far, and then those of the last transaction.
    statements: BTreeMap<ConnectionId, Vec<String>>,
}

impl PsqlTranslator {
    pub(super) fn translate(&mut self, id: ConnectionId, psql: &PsqlSession, text: &str) -> Translation {
        let node = psql.connection.node.clone();
        let is_in_transaction = psql.state.is_in_transaction();
        let needs_superuser = !is_in_transaction && is_administrative(text);
        if psql.connection.database == LAB_DATABASE && !needs_superuser {
            let session = self.session_of(id);
            let text = text.trim_end_matches(';').to_owned();
            return Translation::New(Sql { node, session, text }.into());
        }

        // The rest is beyond the `sql` command, so a shell runs it.
        let statements = self.statements.entry(id).or_default();
        if !is_in_transaction {
            statements.retain(|earlier| ["set", "reset"].contains(&word_of(earlier, 0).as_str()));
        }
        statements.push(on_one_line(text));

        let mut script = format!("psql -d {}", shell_quote_if_needed(&psql.connection.database));
        script.extend(statements.iter().map(|text| format!(" -c {}", shell_quote(text))));
        let command = Command::Shell(ShellCommand::Run { node, script });
        if is_in_transaction {
            Translation::Extended(command)
        } else {
            Translation::New(command)
        }
    }

    fn session_of(&mut self, id: ConnectionId) -> Option<NodeName> {
        let next = format!("psql{}", self.sessions.len() + 1).parse().ok()?;
        Some(self.sessions.entry(id).or_insert(next).clone())
    }
}

fn is_administrative(text: &str) -> bool {
    let lower_case = text.to_lowercase();
    ADMINISTERED_OBJECTS.contains(&word_of(text, 1).as_str())
        || ADMINISTRATIVE_NAMES.iter().any(|name| lower_case.contains(name))
}

/// Whether the statement reads rows from psql, which aren't recorded.
pub(super) fn copies_from_psql(text: &str) -> bool {
    word_of(text, 0) == "copy" && on_one_line(text).to_lowercase().contains("from stdin")
}

/// The word at this index, in lower case.
fn word_of(text: &str, index: usize) -> String {
    on_one_line(text)
        .split(' ')
        .nth(index)
        .unwrap_or_default()
        .to_lowercase()
}
