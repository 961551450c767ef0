//! Actions left to the learner: the lesson continues once the learner runs the command, or `Space` lets the lab run it.
//! If the learner does something else, the lesson is suspended until the cluster matches it again.

use crate::model::commands::Command;
use crate::model::lab::journal::Tone;
use crate::model::lessons::playing::Playing;
use crate::model::lessons::script::Progress;
use crate::model::{Group, Lab, OpId};

/// Handles a user's command, which started these operations. If the lesson asked for it, it counts as the lesson's action. Otherwise
/// the cluster may no longer match the lesson, and the journal says what was expected and how to undo the command.
pub fn heard(lab: &mut Lab, command: &Command, ops: &[OpId], undo: Option<Command>) {
    let Some(mut playing) = Playing::of(lab).filter(|playing| !playing.script().over()) else { return };
    let names = playing.lab.groups.iter().flat_map(Group::names);
    if playing.script().wanted().is_some_and(|wanted| wanted.comes_to_the_same(command, names)) {
        playing.begin_act();
        playing.script_mut().note_sql(command, ops);
        playing.script_mut().progress = Progress::Doing { index: 0, ops: Some(ops.to_vec()), since: playing.now() };
    } else if !command.facts().only_looks && command.sql().is_none() {
        // A read-only command doesn't disturb the lesson.
        playing.stray(command, undo);
    }
}

impl Playing<'_> {
    fn stray(&mut self, command: &Command, undo: Option<Command>) {
        let script = self.script_mut();
        if undo.as_ref().is_some_and(|undo| script.strayed == Some(undo.to_string())) {
            // The learner undid the deviating command.
            (script.strayed, script.meddled) = (None, None);
            return;
        }
        script.strayed = Some(command.to_string());
        if script.gone.is_none() {
            script.meddled.clone_from(&script.strayed);
        }
        if let Some(wanted) = script.wanted() {
            let back = undo.map_or(String::new(), |undo| format!("`{undo}` undoes yours, and "));
            let text =
                format!("the lesson asks for `{wanted}`, not for `{command}`: {back}`[` restarts the chapter");
            self.say(Tone::Plain, text);
        }
    }

    /// Whether the learner runs this step's command. With autoplay the lab runs it.
    fn is_learners_act(&self, at: usize) -> bool {
        let script = self.script();
        script.steps.get(at).is_some_and(|step| step.you) && script.auto.is_none() && script.is_read()
    }

    /// Whether the next step is the learner's action: the text before it stays on the screen meanwhile.
    pub(super) fn is_learner_next(&self) -> bool {
        self.is_learners_act(self.script().at + 1)
    }

    /// Whether the lesson waits for the learner's action. Autoplay runs the command itself after the reading time.
    pub(super) fn waits_for_learner(&mut self) -> bool {
        if self.script().progress == Progress::Fresh && self.is_learners_act(self.script().at) {
            self.script_mut().progress = Progress::Yours(self.now());
            return true;
        }
        matches!(self.script().progress, Progress::Yours(_)) && !self.is_reading_time_over()
    }

    /// A check or an action failed. If the learner has deviated from the lesson, it is suspended instead of ending.
    /// Returns whether it does.
    pub(super) fn stand_by(&mut self) -> bool {
        let is_learners = self.script().is_read() && !self.shows_solution();
        let Some(command) = self.script().strayed.clone().filter(|_| is_learners) else { return false };
        if self.script().gone.is_none() {
            let text = "was not part of the lesson. The lesson is paused: Space resets the cluster and resumes it.";
            self.say(Tone::Plain, format!("`{command}` {text}"));
        }
        self.script_mut().gone = Some(self.now());
        self.script_mut().meddled = Some(command);
        true
    }
}
