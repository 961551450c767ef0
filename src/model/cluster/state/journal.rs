//! Writes entries into the journal.

use crate::cluster::command::{Command, CommandScope};
use crate::vocabulary::journal::{Actor, JournalEntry, Tone};
use crate::{ExactStep, Lab, ModelMut, Shared};

impl ModelMut<'_> {
    /// Writes a message about this group into the journal.
    pub(crate) fn log(&mut self, actor: Actor, tone: Tone, text: impl Into<String>) {
        self.log_with_steps(actor, tone, text, Vec::new());
    }

    /// Writes a message about this group into the journal, with the exact steps behind it.
    pub(crate) fn log_with_steps(&mut self, actor: Actor, tone: Tone, text: impl Into<String>, steps: Vec<ExactStep>) {
        let text = text.into();
        // SQL results start with the node's name, which can also be the group's: don't repeat it.
        let is_named = |name: &str| {
            ["answers", "refused"]
                .iter()
                .any(|verb| text.starts_with(&format!("{name} {verb}: ")))
        };

        let text = match &self.group_name {
            Some(name) if !is_named(&name.to_string()) => format!("{name}: {text}"),
            _ => text,
        };
        self.shared.announce(actor, tone, text, steps);
    }

    /// Writes a message about a command into the journal. It leaves out the group's name where the command concerns
    /// several groups.
    pub(crate) fn log_command(
        &mut self,
        command: &Command,
        actor: Actor,
        tone: Tone,
        text: String,
        steps: Vec<ExactStep>,
    ) {
        let facts = command.facts();
        if facts.scope == CommandScope::Lab || facts.names.iter().any(|name| self.node(name).is_none()) {
            self.shared.announce(actor, tone, text, steps);
        } else {
            self.log_with_steps(actor, tone, text, steps);
        }
    }
}

impl Shared {
    /// Writes a message about the whole lab into the journal.
    pub(crate) fn announce(&mut self, actor: Actor, tone: Tone, text: impl Into<String>, steps: Vec<ExactStep>) {
        let at = self.now;
        self.journal.add(JournalEntry {
            at,
            actor,
            tone,
            text: text.into(),
            steps,
        });
    }
}

impl Lab {
    /// Writes a message about no particular group into the journal.
    pub(crate) fn log(&mut self, who: Actor, tone: Tone, text: impl Into<String>) {
        self.shared.announce(who, tone, text, Vec::new());
    }
}
