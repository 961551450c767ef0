//! Acts that the lesson leaves to the learner: it goes on when the learner has given the command, and `Space` lets the lab give it.
//! A learner may also do something else. Then the lesson stands by, until the cluster is again as it tells.

use crate::model::commands::Command;
use crate::model::lab::journal::Tone;
use crate::model::lessons::playing::Playing;
use crate::model::lessons::script::Progress;
use crate::model::{Group, Lab, OpId};

/// Hears a person's command, which has begun these operations. If the lesson has asked for it, it is the lesson's own act. Otherwise it may
/// lead the cluster away from what the lesson tells, and the journal says what was asked and which command undoes this one.
pub fn heard(lab: &mut Lab, command: &Command, ops: &[OpId], undo: Option<Command>) {
    let Some(mut playing) = Playing::of(lab).filter(|playing| !playing.script().over()) else { return };
    let names = playing.lab.groups.iter().flat_map(Group::names);
    if playing.script().wanted().is_some_and(|wanted| wanted.comes_to_the_same(command, names)) {
        playing.begin_act();
        playing.script_mut().note_sql(command, ops);
        playing.script_mut().progress = Progress::Doing { index: 0, ops: Some(ops.to_vec()), since: playing.now() };
    } else if !command.facts().only_looks && command.sql().is_none() {
        // A command that only looks doesn't disturb the lesson.
        playing.stray(command, undo);
    }
}

impl Playing<'_> {
    fn stray(&mut self, command: &Command, undo: Option<Command>) {
        let script = self.script_mut();
        if undo.as_ref().is_some_and(|undo| script.strayed == Some(undo.to_string())) {
            // The learner has taken back what led away.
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
                format!("the lesson asks for `{wanted}`, not for `{command}`: {back}`[` begins the chapter anew");
            self.say(Tone::Plain, text);
        }
    }

    /// Whether the learner gives the command of this step. With auto-play the lab gives it.
    fn is_learners_act(&self, at: usize) -> bool {
        let script = self.script();
        script.steps.get(at).is_some_and(|step| step.you) && script.auto.is_none() && script.is_read()
    }

    /// Whether the next step is the learner's act: the text before it stays on the screen meanwhile.
    pub(super) fn is_learner_next(&self) -> bool {
        self.is_learners_act(self.script().at + 1)
    }

    /// Whether the lesson waits for the learner's act. Auto-play gives the command itself after the reading time.
    pub(super) fn waits_for_learner(&mut self) -> bool {
        if self.script().progress == Progress::Fresh && self.is_learners_act(self.script().at) {
            self.script_mut().progress = Progress::Yours(self.now());
            return true;
        }
        matches!(self.script().progress, Progress::Yours(_)) && !self.is_reading_time_over()
    }

    /// A check or an act failed. If a learner reads along and has led the cluster another way, the lesson stands by instead of ending.
    /// Returns whether it does.
    pub(super) fn stand_by(&mut self) -> bool {
        let is_learners = self.script().is_read() && !self.shows_solution();
        let Some(command) = self.script().strayed.clone().filter(|_| is_learners) else { return false };
        if self.script().gone.is_none() {
            let text = "was not part of the lesson. The lesson stands by: Space brings the cluster back to it.";
            self.say(Tone::Plain, format!("`{command}` {text}"));
        }
        self.script_mut().gone = Some(self.now());
        self.script_mut().meddled = Some(command);
        true
    }
}
