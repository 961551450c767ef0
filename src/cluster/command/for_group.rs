//! A command that names its group, in a lab with several: `sync off in a`, `write 5 by b`.

use std::fmt;

use replab_data::nodes::topology::GroupName;

use crate::Model;
use crate::command::facts::{CommandFacts, CommandScope};
use crate::command::{Command, CommandSpec, ParseCommandError};

/// A command for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupCommand {
    group: GroupName,
    command: Box<Command>,
}

/// This family has no verb of its own: the verb is that of the command inside.
pub(crate) const SPELLINGS: &[CommandSpec] = &[];

/// `in` for what a group does, `by` for what its clients do.
const PREPOSITIONS: [(&str, &[&str]); 2] = [
    (
        "in",
        &[
            "add",
            "auto-failover",
            "cancel",
            "compare",
            "failover",
            "reconnect",
            "sync",
            "terminate",
        ],
    ),
    (
        "by",
        &[
            "clients", "commit", "mix", "pause", "rate", "readers", "resume", "target", "trace", "write",
        ],
    ),
];

impl GroupCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        self.command.facts()
    }

    /// The command without its group.
    pub fn command(&self) -> &Command {
        &self.command
    }
}

impl Command {
    /// The group that it names, and the command without it.
    pub fn split_group(&self) -> (Option<&GroupName>, &Self) {
        if let Self::Aimed(aimed) = self {
            (Some(&aimed.group), &aimed.command)
        } else {
            (None, self)
        }
    }

    /// The same command for this group, if nothing in it says yet which group it is for.
    #[must_use]
    pub fn for_group(self, group: Option<&GroupName>) -> Self {
        let facts = self.facts();
        let needs_group =
            facts.scope == CommandScope::Group && facts.names.is_empty() && self.group_preposition().is_some();
        match group {
            Some(group) if needs_group => Self::Aimed(GroupCommand {
                group: group.clone(),
                command: Box::new(self),
            }),
            _ => self,
        }
    }

    /// Whether it is for another group than that of `model`: it names that group, or a node of it.
    pub fn targets_other_group(&self, model: Model) -> bool {
        let (group, command) = self.split_group();
        let names_other_group = group.is_some_and(|name| model.group_name.as_ref() != Some(name));
        let names_other_node = command.facts().names.iter().any(|name| model.node(name).is_none());
        model.group_name.is_some() && (names_other_group || names_other_node)
    }

    /// The word before the group's name; None if the command can't name one.
    pub fn group_preposition(&self) -> Option<&'static str> {
        let text = self.to_string();
        group_preposition_for_verb(text.split_whitespace().next()?)
    }
}

impl fmt::Display for GroupCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} {}",
            self.command,
            self.command.group_preposition().unwrap_or("in"),
            self.group
        )
    }
}

fn group_preposition_for_verb(verb: &str) -> Option<&'static str> {
    PREPOSITIONS
        .iter()
        .find(|(_, verbs)| verbs.contains(&verb))
        .map(|(word, _)| *word)
}

/// Parses a command that ends with its group; None if the text doesn't end so.
pub(crate) fn parse_with_group_suffix(text: &str) -> Option<Result<Command, ParseCommandError>> {
    let (rest, group) = text.trim().rsplit_once(char::is_whitespace)?;
    let (rest, preposition) = rest.trim().rsplit_once(char::is_whitespace)?;
    let verb = text.split_whitespace().next()?;
    if group_preposition_for_verb(verb) != Some(preposition) {
        return None;
    }

    let group = group.parse().ok()?;
    Some(rest.parse().map(|command| {
        GroupCommand {
            group,
            command: Box::new(command),
        }
        .into()
    }))
}
