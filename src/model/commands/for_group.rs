//! A command that names its group, in a lab with several: `sync off in a`, `write 5 by b`.

use std::fmt;

use crate::model::Model;
use crate::model::commands::facts::{Facts, Reach};
use crate::model::commands::{Command, Spelling};
use crate::model::nodes::topology::GroupName;

/// A command for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct AimedCommand {
    group: GroupName,
    command: Box<Command>,
}

/// The verb is that of the command inside.
pub(super) const SPELLINGS: &[Spelling] = &[];

/// `in` for what a group does, `by` for what its clients do.
const WORDS: [(&str, &[&str]); 2] = [
    ("in", &["add", "auto-failover", "cancel", "compare", "failover", "reconnect", "sync", "terminate"]),
    ("by", &["clients", "commit", "mix", "pause", "rate", "readers", "resume", "target", "write"]),
];

impl AimedCommand {
    pub(super) fn facts(&self) -> Facts {
        self.command.facts()
    }

    /// The command without its group.
    pub fn command(&self) -> &Command {
        &self.command
    }
}

impl Command {
    /// The group that it names, and the command without it.
    pub fn aim(&self) -> (Option<&GroupName>, &Self) {
        if let Self::Aimed(aimed) = self { (Some(&aimed.group), &aimed.command) } else { (None, self) }
    }

    /// The same command for this group, if nothing in it says yet which group it is for.
    #[must_use]
    pub fn aimed_at(self, group: Option<&GroupName>) -> Self {
        let facts = self.facts();
        let open = facts.reach == Reach::Group && facts.names.is_empty() && self.aims_by().is_some();
        match group.filter(|_| open) {
            Some(group) => AimedCommand { group: group.clone(), command: Box::new(self) }.into(),
            None => self,
        }
    }

    /// Whether it is for another group than this one: it names that group, or a node of it.
    pub fn is_for_another(&self, model: Model) -> bool {
        let (group, command) = self.aim();
        let here = command.facts().names.iter().all(|name| model.node(name).is_some());
        model.called.is_some() && (group.is_some_and(|name| model.called.as_ref() != Some(name)) || !here)
    }

    /// The word before the group's name; None if the command can't name one.
    pub fn aims_by(&self) -> Option<&'static str> {
        let text = self.to_string();
        word(text.split_whitespace().next()?)
    }
}

impl fmt::Display for AimedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.command, self.command.aims_by().unwrap_or("in"), self.group)
    }
}

fn word(verb: &str) -> Option<&'static str> {
    WORDS.iter().find(|(_, verbs)| verbs.contains(&verb)).map(|(word, _)| *word)
}

/// Parses a command that ends with its group.
pub(super) fn read(text: &str) -> Option<Command> {
    let (rest, group) = text.trim().rsplit_once(char::is_whitespace)?;
    let (rest, said) = rest.trim().rsplit_once(char::is_whitespace).unwrap_or(("", rest.trim()));
    let verb = text.split_whitespace().next()?;
    let command = word(verb).filter(|word| *word == said).and_then(|_| rest.parse().ok())?;
    Some(AimedCommand { group: group.parse().ok()?, command: Box::new(command) }.into())
}
