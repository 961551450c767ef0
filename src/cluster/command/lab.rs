//! The commands for the lab as a whole: heartbeat, `verify`, `reset`, `discard` and SQL.

use replab_data::NodeName;
use replab_data::action::Sql;

use crate::command::Command;
use crate::command::arguments::{ArgCursor, Argument as _, ArgumentError};
use crate::command::facts::{CommandFacts, CommandScope, NodeScope, PrimaryEffect};
use crate::command::syntax::spellings;
use crate::nodes::sql_sessions::SESSION_NAME_RULE;

impl From<Sql> for Command {
    fn from(sql: Sql) -> Self {
        LabCommand::Sql(sql).into()
    }
}

/// A command for the lab as a whole.
#[derive(Clone, Debug, PartialEq)]
pub enum LabCommand {
    Heartbeat(bool),
    Verify,
    Reset,
    Discard(NodeName),
    Sql(Sql),
}

spellings! {
    LabCommand;
    "heartbeat" "on | off" "the lab's small write every 100 ms that keeps standbys answering"
        with { keywords: &[(0..1, &["on", "off"])] }:
        ["on"] => Heartbeat(true);
        ["off"] => Heartbeat(false);
    "verify" "" "read every node: which acknowledged writes are lost or stranded":
        [] => Verify;
    "reset" "" "restore the lab's initial state"
        with { is_destructive: true }:
        [] => Reset;
    "discard" "NODE" "let the next repair of a node go ahead even if its rows can't be saved first"
        with { is_destructive: true }:
        [node] => Discard(node);
    "sql" "NODE TEXT | NODE:SESSION TEXT" "run SQL on a node; with SESSION, in a persistent session of that name"
        with { free_text_from: Some(1) } by parse_sql_command:
    display {
        Self::Sql(sql) => ("{sql}"),
    }
}

impl LabCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        match self {
            Self::Heartbeat(_) => CommandFacts {
                scope: CommandScope::EachGroup,
                ..CommandFacts::default()
            },
            Self::Verify => CommandFacts {
                read_only: true,
                scope: CommandScope::EachGroup,
                ..CommandFacts::default()
            },
            Self::Reset => CommandFacts {
                scope: CommandScope::Lab,
                primary_effect: PrimaryEffect::Uncertain,
                needs_engine: true,
                needs_confirmation: true,
                ..CommandFacts::default()
            },
            Self::Discard(node) => CommandFacts {
                needs_confirmation: true,
                ..CommandFacts::naming_nodes(&[node])
            },
            Self::Sql(sql) => CommandFacts {
                observed_on: NodeScope::Named,
                ..CommandFacts::naming_nodes(&[&sql.node])
            },
        }
    }
}

impl Command {
    /// The SQL that it runs.
    pub fn sql(&self) -> Option<&Sql> {
        if let Self::Lab(LabCommand::Sql(sql)) = self {
            Some(sql)
        } else {
            None
        }
    }

    pub fn sql_mut(&mut self) -> Option<&mut Sql> {
        if let Self::Lab(LabCommand::Sql(sql)) = self {
            Some(sql)
        } else {
            None
        }
    }
}

fn parse_sql_command(args: &str) -> Result<LabCommand, ArgumentError> {
    let (target, rest): (String, _) = ArgCursor(args).parse_next_word()?;
    let (node, session) = match target.split_once(':') {
        Some((node, session)) => {
            let session = session.parse().map_err(|_| SESSION_NAME_RULE.to_owned())?;
            (node, Some(session))
        }
        None => (target.as_str(), None),
    };
    let node = NodeName::parse_argument(node)?;
    let (text, _) = rest.parse_remainder()?;
    Ok(LabCommand::Sql(Sql { node, session, text }))
}
