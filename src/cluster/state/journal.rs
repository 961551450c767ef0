//! Writes entries into the journal.

use replab_data::sentences::Sentences;
use replab_data::tone::Tone;

use crate::command::{Command, CommandScope};
use crate::journal::{EntryKind, JournalEntry};
use crate::{ModelMut, Shared};

impl Shared {
    /// Writes a message of the lab that is about no particular group.
    pub fn log(&mut self, kind: EntryKind, tone: Tone, text: impl Into<Sentences>) {
        self.add_entry(JournalEntry::new(kind, tone, text));
    }

    /// Writes an entry that is about no particular group.
    pub fn add_entry(&mut self, entry: JournalEntry) {
        self.journal.add(JournalEntry { at: self.now, ..entry });
    }
}

impl ModelMut<'_> {
    /// Writes a message of the lab about this group.
    pub fn log(&mut self, kind: EntryKind, tone: Tone, text: impl Into<Sentences>) {
        self.add_entry(JournalEntry::new(kind, tone, text));
    }

    /// Writes an entry about this group, after the group's name.
    pub fn add_entry(&mut self, mut entry: JournalEntry) {
        // A finding and the result of SQL already have the node's name, which can also be the group's.
        let named_node = if let EntryKind::CommandDone(command) = &entry.kind {
            command.sql().map(|sql| sql.node.as_str())
        } else if let EntryKind::Finding(node, _) = &entry.kind {
            Some(node.as_str())
        } else {
            None
        };

        if let Some(name) = &self.group_name
            && named_node != Some(name.as_str())
        {
            entry.text = format!("{name}: {}", entry.text);
        }
        self.shared.add_entry(entry);
    }

    /// Writes an entry about a command. It leaves out the group's name where the command concerns several groups.
    pub fn add_command_entry(&mut self, entry: JournalEntry) {
        let facts = entry.kind.commands().first().map_or_default(Command::facts);
        if facts.scope == CommandScope::Lab || facts.names.iter().any(|name| self.node(name).is_none()) {
            self.shared.add_entry(entry);
        } else {
            self.add_entry(entry);
        }
    }
}
