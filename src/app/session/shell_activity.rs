//! Informs the model of what the user is doing in the shells.

use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lesson::script::Script;

use super::LabSession;

impl LabSession {
    /// Reports the first typing of each turn, so that the lesson can tell the learner's work from the cluster's own.
    pub(super) fn report_typing_in_turn(&mut self, at: Stamp) {
        let inputs = self.context.shell_activity.input_count();
        let has_typed = std::mem::replace(&mut self.shell_inputs, inputs) != inputs;
        let is_first = |script: &Script| script.is_learners_turn() && !script.playback.goal.has_learner_input;
        if has_typed && self.lab.script().is_some_and(is_first) {
            self.record_and_apply_message(at, Msg::ShellTyping);
        }
    }

    /// A task's test waits for the learner's commands, and is repeated after them. A sandbox's predictions allow for writes
    /// from any open shell.
    pub(super) fn report_shell_activity(&mut self, at: Stamp) {
        if self.context.shell_activity.take_skipped_flush() {
            self.record_and_apply_message(at, Msg::ShellSkipsFlush);
        }

        let activity = &self.context.shell_activity;
        let has_changed = activity.take_change();
        let Some(script) = self.lab.lesson().filter(|script| !script.experiments().is_empty()) else {
            let open_node = activity.open_node();
            let is_news = has_changed || open_node.is_some() != self.lab.shared.other_writers.has_open_shell;
            if is_news && self.lab.script().is_none() {
                self.record_and_apply_message(at, Msg::ShellActivity(open_node));
            }
            return;
        };

        // What was typed before the task counts too, because it may have left a transaction open.
        let has_begun_typing = activity.take_typing() && !script.playback.goal.test.needs_request;
        let busy_node = activity.busy_node();
        if has_changed || busy_node != script.playback.goal.test.busy_shell {
            self.record_and_apply_message(at, Msg::ShellActivity(busy_node));
        }
        if has_begun_typing {
            self.record_and_apply_message(at, Msg::ShellTyping);
        }
    }
}
