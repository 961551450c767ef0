//! What the learner has broken while they worked on a guided step. The step's own advice doesn't foresee that.

use replab_cluster::Model;
use replab_cluster::symptom::Symptom;
use replab_control::Diagnoser;
use replab_control::diagnosis::findings::{Cause, Finding};

use crate::script::Script;

/// A problem must have lasted this long: a correct series of commands passes through some.
const LASTING_MS: u64 = 2_000;

/// A problem that has begun during the current step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SideEffect {
    /// What is wrong, without its cause.
    pub summary: String,
    /// Whether a node has got a history of its own, which the step's commands can't undo.
    pub has_changed_history: bool,
}

impl Script {
    /// The first such problem that isn't a part of ordinary work, as a stopped server is.
    pub fn side_effect(&self, model: Model) -> Option<SideEffect> {
        if !self.playback.learner_acted || !(self.is_learners_turn() || self.has_open_task()) {
            return None;
        }

        let step_ms = model.shared.now.ms_since(self.playback.progress.started_at()?);
        let has_changed_history =
            |finding: &Finding| matches!(finding.symptom, Symptom::Diverged | Symptom::SecondPrimary);
        let is_side_effect = |finding: &Finding| {
            let is_error = matches!(finding.cause, Cause::Logged(_) | Cause::ClientError(_));
            let is_new = !Diagnoser(model).has_lasted(finding, step_ms.saturating_sub(LASTING_MS).max(1));
            (is_error || has_changed_history(finding)) && is_new && Diagnoser(model).has_lasted(finding, LASTING_MS)
        };

        let finding = Diagnoser(model).problems().into_iter().find(is_side_effect)?;
        Some(SideEffect {
            summary: finding.summary(),
            has_changed_history: has_changed_history(&finding),
        })
    }
}
