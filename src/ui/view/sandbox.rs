//! How the view follows a running sandbox.

use replab_cluster::LabStage;
use replab_cluster::command::Command;
use replab_cluster::journal::EntryKind;
use replab_lab::Lab;

use crate::view::{Panel, View};

impl View {
    /// Advances the suggestions, and makes room for the results of new commands.
    pub fn sync_with_sandbox(&mut self, lab: &Lab) {
        let journal = &lab.shared.journal;
        let first_new = std::mem::replace(&mut self.seen_journal_entries, journal.total_entries_written());
        if lab.script().is_some() || lab.shared.stage != LabStage::Live {
            self.is_trace_dismissed = false;
            return;
        }

        let model = lab.group_at(self.group);
        // If the selection followed the primary, a key that was meant for the failed one would stop its successor.
        if let Some(node) = self.selected_node(model) {
            self.node = Some(node.name.clone());
        }
        self.drop_toast_for_news(model);
        self.loss_estimate.follow(lab.situation(self.group).0);
        if let Some(suggestions) = &mut self.suggestions {
            suggestions.follow(lab);
        }
        for entry in journal.entries_since(first_new) {
            if let EntryKind::Command(command) = &entry.kind {
                self.make_room_for(command.split_group().1);
            }
        }
    }

    fn make_room_for(&mut self, command: &Command) {
        if command.facts().traces {
            self.is_trace_dismissed = false;
        } else if !self.zoom {
            self.dismiss_trace();
        }

        if command.facts().traces {
            self.bring_to_front(Panel::Trace);
        } else if command.facts().changes_watch {
            self.bring_to_front(Panel::Rows);
        } else if command.is_comparison() {
            self.bring_to_front(Panel::Compared);
        }
    }

    /// Puts the trace behind the other panels. Tab still reaches it.
    pub(crate) fn dismiss_trace(&mut self) {
        self.is_trace_dismissed = true;
        self.recent.retain(|panel| *panel != Panel::Trace);
        if self.focus == Panel::Trace {
            self.focus_on(Panel::Cluster);
        }
    }
}
