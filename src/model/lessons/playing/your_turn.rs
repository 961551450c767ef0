//! Actions left to the learner: the lesson continues once the learner runs the command or reaches its `target_state`, or `Space` lets the lab run it.
//! If the learner does something else, the lesson is suspended until the cluster matches it again.

use crate::model::commands::{Command, Sql};
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::Effect;
use crate::model::lessons::playing::LessonRunner;
use crate::model::lessons::script::{Step, StepProgress};
use crate::model::{Group, Lab, OpId};

/// Handles a user's command, which started these operations. If the lesson asked for it, it counts as the lesson's action. Otherwise
/// the cluster may no longer match the lesson, and the journal says what was expected and how to undo the command.
pub fn on_user_command(lab: &mut Lab, command: &Command, ops: &[OpId], undo: Option<Command>) {
    let Some(mut playing) = LessonRunner::for_active_lesson(lab).filter(|playing| !playing.script().is_over()) else {
        return;
    };
    let names = playing.lab.groups.iter().flat_map(Group::node_names);
    let script = playing.script();
    // Older recordings compared SQL word by word.
    let words = |command: &Command| {
        command.sql().map(|sql| {
            sql.text
                .trim()
                .trim_end_matches(';')
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
        })
    };
    let is_wanted = |wanted: &Command| {
        wanted.is_equivalent(command, names) && (script.by_effect || words(wanted) == words(command))
    };
    let is_watch = |command: &Command| command.facts().changes_watch;
    // The lesson's texts and conditions are about its own query.
    let replaces_watch = is_watch(command)
        && script
            .steps
            .iter()
            .take(script.at)
            .flat_map(Step::commands)
            .any(is_watch);
    let is_expected = script.expected_command().is_some_and(is_wanted);
    let wrong_node = script
        .expected_command()
        .and_then(|wanted| describe_wrong_node(wanted, command));
    playing.script_mut().last_error = wrong_node;
    if is_expected {
        playing.mark_action_start();
        playing.script_mut().goal.is_learners_attempt = true;
        playing.script_mut().record_sql(command, ops);
        playing.script_mut().progress = StepProgress::Running {
            index: 0,
            ops: Some(ops.to_vec()),
            since: playing.now(),
        };
    } else if replaces_watch || !command.facts().read_only {
        playing.script_mut().learner_acted = true;
        // What the others do is unknown: they may only look.
        if !command.is_by_hand() {
            playing.record_deviation(command, undo);
        }
    }
}

/// For the lesson's statement on another node than the lesson's.
fn describe_wrong_node(wanted: &Command, given: &Command) -> Option<String> {
    let wanted_node = &wanted.sql()?.node;
    let given = given.sql()?;
    let moved: Command = Sql {
        node: wanted_node.clone(),
        ..given.clone()
    }
    .into();
    let is_misplaced = given.node != *wanted_node && wanted.is_equivalent(&moved, [].iter());
    is_misplaced.then(|| {
        format!(
            "that statement went to {}, but this step is for {wanted_node}",
            given.node
        )
    })
}

/// From now on the learner may change the cluster unseen.
pub fn on_shell_opened(lab: &mut Lab) -> Vec<Effect> {
    if let Some(script) = &mut lab.shared.script {
        script.learner_acted = true;
    }
    if let Some(script) = lab.shared.lesson_mut().filter(|script| script.interactive) {
        script.learner.shells += 1;
    }
    Vec::new()
}

impl LessonRunner<'_> {
    fn record_deviation(&mut self, command: &Command, undo: Option<Command>) {
        let script = self.script_mut();
        if undo
            .as_ref()
            .is_some_and(|undo| script.deviating_command == Some(undo.to_string()))
        {
            // The learner undid the deviating command.
            (script.deviating_command, script.interfering_command) = (None, None);
            return;
        }
        script.deviating_command = Some(command.to_string());
        if script.condition_broken_at.is_none() {
            script.interfering_command.clone_from(&script.deviating_command);
        }
        if let Some(wanted) = script.expected_command() {
            let back = undo.map_or(String::new(), |undo| format!("`{undo}` undoes yours, and "));
            let text = format!("the lesson asks for `{wanted}`, not for `{command}`: {back}`[` restarts the chapter");
            self.log_to_journal(Tone::Plain, text);
        }
    }

    /// Whether the learner runs this step's command. With autoplay the lab runs it.
    fn is_learner_action(&self, step_index: usize) -> bool {
        let script = self.script();
        script.steps.get(step_index).is_some_and(|step| step.by_learner)
            && script.autoplay_since.is_none()
            && script.is_interactive()
    }

    /// Whether the next step is the learner's action: the text before it stays on the screen meanwhile.
    pub(super) fn is_next_step_learner_action(&self) -> bool {
        self.is_learner_action(self.script().at + 1)
    }

    /// Whether the lesson waits for the learner's action. Autoplay runs the command itself after the reading time.
    pub(super) fn waits_for_learner(&mut self) -> bool {
        if self.script().progress == StepProgress::NotStarted && self.is_learner_action(self.script().at) {
            self.script_mut().progress = StepProgress::AwaitingLearner(self.now());
            return true;
        }
        matches!(self.script().progress, StepProgress::AwaitingLearner(_)) && !self.is_reading_time_over()
    }

    /// A check or an action failed. If the learner has deviated from the lesson, it is suspended instead of ending.
    /// Returns whether it does.
    pub(super) fn suspend_if_learner_deviated(&mut self) -> bool {
        let is_learners =
            self.script().is_interactive() && !self.is_step_in_shown_solution() && !self.script().has_given_up;
        let Some(command) = self.script().deviating_command.clone().filter(|_| is_learners) else {
            return false;
        };
        if self.script().condition_broken_at.is_none() {
            let text = "was not part of the lesson. The lesson is paused: Space resets the cluster and resumes it.";
            self.log_to_journal(Tone::Plain, format!("`{command}` {text}"));
        }
        self.script_mut().condition_broken_at = Some(self.now());
        self.script_mut().interfering_command = Some(command);
        true
    }
}
