//! The journal: what happened, in sentences, oldest first. It keeps a limited number of entries.

use std::collections::{BTreeMap, VecDeque};

use replab_data::sentences::{Sentences, Spoiler};
use replab_data::tone::Tone;
use replab_data::{ExactStep, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::Command;

mod kind;

pub use kind::EntryKind;

const MAX_ENTRIES: usize = 2_000;

/// Where an entry comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    User,
    /// The lesson.
    Script,
    Lab,
    /// `replab do`, from another program.
    External,
    /// What Patroni has logged, or has written to etcd.
    Patroni,
}

impl Actor {
    /// "you", "script", "lab", "do", "patroni".
    pub fn word(self) -> &'static str {
        match self {
            Self::User => "you",
            Self::Script => "script",
            Self::Lab => "lab",
            Self::External => "do",
            Self::Patroni => "patroni",
        }
    }
}

/// An entry of the journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JournalEntry {
    /// When it was written.
    pub at: Stamp,
    /// Where it comes from.
    pub actor: Actor,
    pub kind: EntryKind,
    pub tone: Tone,
    /// What happened, in words. It is only shown.
    pub text: String,
    /// Of a finding: the part of `text` that follows its summary.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub explanation: String,
    /// The sentences of `text` that a lesson may hide.
    pub spoilers: Vec<(Spoiler, String)>,
    /// The exact SQL, file lines or engine calls behind it.
    pub steps: Vec<ExactStep>,
    /// The command for a whole region, if this entry starts one of its parts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part_of: Option<Command>,
}

impl JournalEntry {
    /// An entry of the lab itself, without steps. It gets its time when it is written.
    pub fn new(kind: EntryKind, tone: Tone, text: impl Into<Sentences>) -> Self {
        let Sentences { text, spoilers } = text.into();
        Self {
            at: Stamp(0),
            actor: Actor::Lab,
            kind,
            tone,
            text,
            explanation: String::new(),
            spoilers,
            steps: Vec::new(),
            part_of: None,
        }
    }

    /// The command that it starts, as that was given.
    pub fn given_command(&self) -> Option<&Command> {
        let EntryKind::Command(command) = &self.kind else {
            return None;
        };
        Some(self.part_of.as_ref().unwrap_or(command))
    }

    /// Its text, with the sentences that a lesson may hide.
    pub fn sentences(&self) -> Sentences {
        Sentences {
            text: self.text.clone(),
            spoilers: self.spoilers.clone(),
        }
    }

    #[must_use]
    pub fn by(self, actor: Actor) -> Self {
        Self { actor, ..self }
    }

    #[must_use]
    pub fn with_steps(self, steps: Vec<ExactStep>) -> Self {
        Self { steps, ..self }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Journal {
    entries: VecDeque<JournalEntry>,
    /// How many old entries were dropped: readers refer to entries by number.
    dropped: usize,
    /// For the entry of a command, the number of the entry with its result.
    results: BTreeMap<usize, usize>,
}

impl Journal {
    /// Adds an entry; a full journal drops its oldest.
    pub fn add(&mut self, entry: JournalEntry) {
        if self.entries.len() == MAX_ENTRIES {
            self.entries.pop_front();
            self.dropped += 1;
        }
        self.entries.push_back(entry);
    }

    /// Records that the entries from this number on are the parts of one command.
    pub fn mark_as_parts(&mut self, first: usize, whole: &Command) {
        for entry in self.entries.iter_mut().skip(first.saturating_sub(self.dropped)) {
            entry.part_of = Some(whole.clone());
        }
    }

    /// Removes the entries from this number on.
    pub fn truncate(&mut self, entry: usize) {
        self.entries.truncate(entry.saturating_sub(self.dropped));
    }

    /// Redacts the text of each entry that `is_secret`, or whose command is. The entries keep their numbers.
    pub fn redact(&mut self, is_secret: impl Fn(&str) -> bool) {
        let has_secret = |entry: &&mut JournalEntry| {
            let mut commands = entry.kind.commands().iter();
            is_secret(&entry.text) || commands.any(|command| is_secret(&command.to_string()))
        };
        for entry in self.entries.iter_mut().filter(has_secret) {
            "(left out: this line may contain a password)".clone_into(&mut entry.text);
            entry.explanation.clear();
            entry.kind = EntryKind::Redacted;
        }
    }

    /// All entries kept, oldest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &JournalEntry> + ExactSizeIterator {
        self.entries.iter()
    }

    /// How many entries were ever written.
    pub fn total_entries_written(&self) -> usize {
        self.dropped + self.entries.len()
    }

    /// Entry `n`, or the nearest one that is still kept; None while the journal is empty.
    pub fn nearest_kept_entry(&self, n: usize) -> Option<(usize, &JournalEntry)> {
        let last = self.total_entries_written().checked_sub(1)?;
        let n = n.clamp(self.dropped, last);
        self.entries.get(n - self.dropped).map(|entry| (n, entry))
    }

    /// The number of the newest entry of this kind.
    pub fn last_of_kind(&self, kind: &EntryKind) -> Option<usize> {
        self.entries
            .iter()
            .rposition(|entry| entry.kind == *kind)
            .map(|i| self.dropped + i)
    }

    /// Records that the newest entry is the result of the command in the entry `command_entry`, and forgets such links
    /// of dropped entries.
    pub fn link_result(&mut self, command_entry: Option<usize>) {
        if let Some(command_entry) = command_entry {
            self.results
                .insert(command_entry, self.total_entries_written().saturating_sub(1));
        }
        self.results = self.results.split_off(&self.dropped);
    }

    /// The exact steps of an entry; for a command's entry, the steps taken for it.
    pub fn steps_of_entry(&self, n: usize) -> &[ExactStep] {
        let steps = |n: usize| {
            self.nearest_kept_entry(n)
                .map_or(&[][..], |(_, entry)| &entry.steps[..])
        };
        match (steps(n), self.results.get(&n)) {
            ([], Some(result)) => steps(*result),
            (steps, _) => steps,
        }
    }

    /// The number of the newest entry with exact steps; if none has any, of the newest entry.
    pub fn last_entry_number_with_steps(&self) -> usize {
        let index = self.entries.iter().rposition(|entry| !entry.steps.is_empty());
        index.map_or(self.total_entries_written().saturating_sub(1), |i| self.dropped + i)
    }

    /// The entries from number `n` on, as far as they are still kept.
    pub fn entries_since(&self, n: usize) -> impl Iterator<Item = &JournalEntry> {
        self.entries.iter().skip(n.saturating_sub(self.dropped))
    }
}
