//! Questions about the journal that don't depend on its wording.

#![allow(dead_code, reason = "each test program uses another part")]

use replab_cluster::journal::{EntryKind, Journal, JournalEntry};
use replab_cluster::symptom::Symptom;
use replab_data::tone::Tone;
use replab_lab::LabModel;

pub fn accepted(command: &str) -> EntryKind {
    EntryKind::Command(command.parse().unwrap())
}

pub fn refusal_of(command: &str) -> EntryKind {
    EntryKind::CommandRefused(command.parse().unwrap())
}

pub fn result_of(command: &str) -> EntryKind {
    EntryKind::CommandDone(command.parse().unwrap())
}

pub fn finding(node: &str, symptom: Symptom) -> EntryKind {
    EntryKind::Finding(node.parse().unwrap(), symptom)
}

/// It stands for a failure with any error.
pub fn failure_of(command: &str) -> EntryKind {
    EntryKind::CommandFailed(command.parse().unwrap(), "".into())
}

fn kind_of(entry: &JournalEntry) -> EntryKind {
    if let EntryKind::CommandFailed(command, _) = &entry.kind {
        EntryKind::CommandFailed(command.clone(), "".into())
    } else {
        entry.kind.clone()
    }
}

/// Something that has a journal.
pub trait HasJournal {
    fn journal_entries(&self) -> &Journal;

    /// The tones of the entries of this kind, oldest first.
    fn tones(&self, kind: &EntryKind) -> Vec<Tone> {
        let entries = self.journal_entries().entries();
        let of_kind = entries.filter(|entry| kind_of(entry) == *kind);
        of_kind.map(|entry| entry.tone).collect()
    }

    fn count(&self, kind: &EntryKind) -> usize {
        self.tones(kind).len()
    }

    fn has(&self, kind: EntryKind, tone: Tone) -> bool {
        self.tones(&kind).contains(&tone)
    }

    /// How many entries report a finding of this node, whatever its symptom.
    fn count_findings(&self, node: &str) -> usize {
        let entries = self.journal_entries().entries();
        let is_about =
            |entry: &&JournalEntry| matches!(&entry.kind, EntryKind::Finding(name, _) if name.as_str() == node);
        entries
            .filter(is_about)
            .filter(|entry| entry.tone != Tone::Good)
            .count()
    }

    fn last_kind(&self) -> EntryKind {
        kind_of(self.journal_entries().entries().next_back().expect("an entry"))
    }

    /// Whether an entry has this value: a name, a number, a command, or a quotation from another program. Never pass
    /// replab's own words.
    fn mentions(&self, value: &str) -> bool {
        self.journal_entries().entries().any(|entry| entry.text.contains(value))
    }

    /// The same for the entries of one kind.
    fn mentions_in(&self, kind: &EntryKind, value: &str) -> bool {
        let mut entries = self.journal_entries().entries();
        entries.any(|entry| kind_of(entry) == *kind && entry.text.contains(value))
    }

    /// Whether any node went down although nobody had asked for it.
    fn has_unexpected_exit(&self) -> bool {
        let mut entries = self.journal_entries().entries();
        entries.any(|entry| matches!(entry.kind, EntryKind::Exited(_)) && entry.tone == Tone::Bad)
    }
}

impl HasJournal for LabModel<'_> {
    fn journal_entries(&self) -> &Journal {
        &self.shared.journal
    }
}

impl HasJournal for replab_lab::Lab {
    fn journal_entries(&self) -> &Journal {
        &self.shared.journal
    }
}
