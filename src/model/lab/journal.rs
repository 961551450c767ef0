//! The journal: what happened, in sentences, oldest first. It keeps a limited number of entries.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::model::commands::{Command, Reach};
use crate::model::{ExactStep, Model, ModelMut, Stamp};

const ENTRIES: usize = 2_000;

/// Where an entry comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Who {
    /// The user.
    You,
    /// The lesson.
    Script,
    /// The lab.
    Lab,
    /// `replab do`, from another program.
    Outside,
}

impl Who {
    /// "you", "script", "lab", "do".
    pub fn word(self) -> &'static str {
        match self {
            Self::You => "you",
            Self::Script => "script",
            Self::Lab => "lab",
            Self::Outside => "do",
        }
    }
}

/// Whether an entry is good or bad news.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tone {
    /// Neither good nor bad.
    Plain,
    /// Good news.
    Good,
    /// A warning.
    Warn,
    /// A failure or a refusal.
    Bad,
}

/// An entry of the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// When it was written.
    pub at: Stamp,
    /// Where it comes from.
    pub who: Who,
    /// Whether it is good or bad news.
    pub tone: Tone,
    /// One sentence.
    pub text: String,
    /// The exact SQL, file lines or engine calls behind it.
    pub steps: Vec<ExactStep>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Journal {
    entries: VecDeque<Entry>,
    /// How many old entries were dropped: readers refer to entries by number.
    gone: usize,
    /// For the entry of a command, the number of the entry with its result.
    results: BTreeMap<usize, usize>,
}

impl Journal {
    /// Adds an entry; a full journal drops its oldest.
    pub fn add(&mut self, entry: Entry) {
        if self.entries.len() == ENTRIES {
            self.entries.pop_front();
            self.gone += 1;
        }
        self.entries.push_back(entry);
    }

    /// Redacts the text of each entry that `is_secret`. The entries keep their numbers.
    pub fn leave_out(&mut self, is_secret: impl Fn(&str) -> bool) {
        for entry in self.entries.iter_mut().filter(|entry| is_secret(&entry.text)) {
            "(left out: this line may have a password)".clone_into(&mut entry.text);
        }
    }

    /// All entries kept, oldest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> + ExactSizeIterator {
        self.entries.iter()
    }

    /// How many entries were ever written.
    pub fn written(&self) -> usize {
        self.gone + self.entries.len()
    }

    /// Entry `n`, or the nearest one that is still kept; None while the journal is empty.
    pub fn numbered(&self, n: usize) -> Option<(usize, &Entry)> {
        let last = self.written().checked_sub(1)?;
        let n = n.clamp(self.gone, last);
        self.entries.get(n - self.gone).map(|entry| (n, entry))
    }

    /// The number of the newest entry that ends with this text.
    pub(in crate::model) fn last_with(&self, text: &str) -> Option<usize> {
        self.entries.iter().rposition(|entry| entry.text.ends_with(text)).map(|i| self.gone + i)
    }

    /// The newest entry is the result of the command whose entry is `asked`.
    pub(in crate::model) fn came_of(&mut self, asked: Option<usize>) {
        if let Some(asked) = asked {
            self.results.insert(asked, self.written().saturating_sub(1));
        }
        self.results = self.results.split_off(&self.gone);
    }

    /// The exact steps of an entry; for a command's entry, the steps taken for it.
    pub fn steps_behind(&self, n: usize) -> &[ExactStep] {
        let steps = |n: usize| self.numbered(n).map_or(&[][..], |(_, entry)| &entry.steps[..]);
        match (steps(n), self.results.get(&n)) {
            ([], Some(result)) => steps(*result),
            (steps, _) => steps,
        }
    }

    /// The number of the newest entry with exact steps; if none has any, of the newest entry.
    pub fn last_act(&self) -> usize {
        let act = self.entries.iter().rposition(|entry| !entry.steps.is_empty());
        act.map_or(self.written().saturating_sub(1), |i| self.gone + i)
    }

    /// The entries from number `n` on, as far as they are still kept.
    pub fn since(&self, n: usize) -> impl Iterator<Item = &Entry> {
        self.entries.iter().skip(n.saturating_sub(self.gone))
    }
}

impl<'a> Model<'a> {
    /// Entry `n`, or the nearest one that may be seen: a lesson's task or question may hide what was done for it.
    pub fn entry(self, n: usize) -> Option<(usize, &'a Entry)> {
        let Some(script) = &self.shared.script else { return self.shared.journal.numbered(n) };
        let hidden = script.hidden_entries();
        let (n, _) = self.shared.journal.numbered(n)?;
        self.shared.journal.numbered(hidden.nearest(n)).filter(|(n, _)| !hidden.has(*n))
    }
}

impl ModelMut<'_> {
    /// Writes a message about this group into the journal.
    pub(in crate::model) fn say(&mut self, who: Who, tone: Tone, text: impl Into<String>) {
        self.note(who, tone, text, Vec::new());
    }

    /// The same, with the exact steps.
    pub(in crate::model) fn note(&mut self, who: Who, tone: Tone, text: impl Into<String>, steps: Vec<ExactStep>) {
        let text = text.into();
        let text = self.called.as_ref().map_or_else(|| text.clone(), |name| format!("{name}: {text}"));
        self.shared.announce(who, tone, text, steps);
    }

    /// The same about a command. It leaves out the group's name where the command concerns several groups.
    pub(in crate::model) fn note_of(
        &mut self,
        command: &Command,
        who: Who,
        tone: Tone,
        text: String,
        steps: Vec<ExactStep>,
    ) {
        let facts = command.facts();
        if facts.reach == Reach::Lab || facts.names.iter().any(|name| self.node(name).is_none()) {
            self.shared.announce(who, tone, text, steps);
        } else {
            self.note(who, tone, text, steps);
        }
    }
}
