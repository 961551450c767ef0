//! A detour: changes to the cluster that the lesson hasn't planned, made while nobody has a turn or a task to do. The
//! lesson keeps its text, and offers to rebuild the cluster before it continues.

use replab_cluster::command::Command;
use replab_data::{OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::script::{MistakeKind, Script, Step, StepKind, StepProgress};

/// A statement that is still running after this time is probably a blocked commit.
const SLOW_STATEMENT_MS: u64 = 1_000;

/// A command of a detour.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DetourCommand {
    pub(crate) at: Stamp,
    /// The command that takes it back, if there is one.
    pub(crate) undo: Option<Command>,
    /// Its operation, while it is SQL whose result may yet show that it has changed nothing.
    pub(crate) statement: Option<OpId>,
}

impl DetourCommand {
    fn has_changed_cluster(&self, now: Stamp) -> bool {
        self.statement.is_none() || now.ms_since(self.at) >= SLOW_STATEMENT_MS
    }
}

impl Script {
    /// Whether the user is working on a turn or a task.
    pub(crate) fn is_waiting_for_work(&self) -> bool {
        self.is_learners_turn() || self.has_open_task()
    }

    /// Whether an unplanned change would be a detour now, and not a learner's mistake. Homework has no detours, because a
    /// rebuild can't repeat the tasks that the student has solved.
    pub fn allows_detour(&self) -> bool {
        let is_learners_work = !self.has_presenter && (self.is_waiting_for_work() || self.is_over());
        self.interactive && !self.is_homework() && !is_learners_work
    }

    /// Whether the cluster is no longer as the lesson needs it, because of a detour.
    pub(crate) fn is_on_detour(&self, now: Stamp) -> bool {
        if !self.allows_detour() || self.playback.jump.is_some() {
            return false;
        }
        let has_changes = self
            .playback
            .detour
            .iter()
            .any(|command| command.has_changed_cluster(now));
        let needs_cluster = !self.only_texts_remain();
        (has_changes && needs_cluster) || self.lasting_mistake(now).is_some() || self.suspending_command(now).is_some()
    }

    /// Whether the next key rebuilds the cluster instead of continuing: after a detour, or because the file has changed.
    pub fn offers_rebuild(&self, now: Stamp) -> bool {
        self.playback.reread.is_none() && (self.playback.outdated.is_some() || self.is_on_detour(now))
    }

    /// Why the current step has failed, if it is waiting for a rebuild.
    pub fn failure_of_current_step(&self) -> Option<&str> {
        match &self.playback.mistake.as_ref()?.kind {
            MistakeKind::StepFailed(why) | MistakeKind::Forbidden(why) => Some(why),
            MistakeKind::Stopped(_) | MistakeKind::Promoted(_) => None,
        }
    }

    /// Whether the user may decline the rebuild, and continue on the cluster as it is.
    pub fn can_keep_cluster(&self, now: Stamp) -> bool {
        let is_stuck =
            self.playback.condition_broken_at.is_some() && !matches!(self.playback.progress, StepProgress::Reading(_));
        let has_failed = is_stuck || self.failure_of_current_step().is_some();
        self.offers_rebuild(now) && !has_failed && !self.needs_new_lab()
    }

    /// Declines the rebuild.
    pub(crate) fn keep_cluster(&mut self) {
        self.playback.detour.clear();
        self.playback.outdated = None;
        self.playback.mistake = None;
        self.playback.expected_roles = None;
        self.playback.interfering_command = None;
    }

    /// Whether only the lesson's closing texts remain, which say nothing about the cluster.
    pub(crate) fn only_texts_remain(&self) -> bool {
        let is_general =
            |step: &Step| matches!(step.kind, StepKind::Say(_)) && step.highlights.is_empty() && step.show.is_empty();
        self.steps.iter().skip(self.playback.at).all(is_general)
    }
}
