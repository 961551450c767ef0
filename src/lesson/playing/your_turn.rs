//! Actions left to the learner: the lesson continues once the learner runs the command or reaches the step's target
//! state, or `Space` lets the lab run it. If the learner does something else, the lesson is suspended until the cluster
//! matches it again.

use replab_cluster::command::Command;
use replab_cluster::old_rules::OldRule;
use replab_cluster::{Cluster, Group};
use replab_control::commands::routing;
use replab_data::action::Sql;
use replab_data::tone::Tone;
use replab_data::{OpId, Stamp};

use crate::playing::{LessonRunner, detours};
use crate::script::{Script, Step, StepProgress};

/// Handles a user's command, which started these operations. If the lesson asked for it, it counts as the lesson's
/// action. Otherwise the cluster may no longer match the lesson, and the journal says what was expected and how to undo
/// the command.
pub fn on_user_command(
    script: &mut Script,
    cluster: &mut Cluster,
    command: &Command,
    ops: &[OpId],
    undo: Option<Command>,
) {
    if script.is_over() {
        return;
    }

    // The lesson's texts and conditions are about its own query.
    let is_watch = |command: &Command| command.facts().changes_watch;
    let mut earlier_commands = script.steps.iter().take(script.playback.at).flat_map(Step::commands);
    let changes_lab = !command.facts().read_only || (is_watch(command) && earlier_commands.any(is_watch));

    let Some(mut runner) = LessonRunner::if_playing(script, cluster) else {
        if changes_lab {
            detours::record_command(script, &cluster.shared, command, ops, undo.as_ref());
        }
        return;
    };
    let script = &*runner.script;
    let names = || runner.cluster.groups.iter().flat_map(Group::node_names);
    let is_wanted = |wanted: &Command| wanted.is_equivalent(command, names());
    let is_expected = script.expected_command().is_some_and(is_wanted);
    let is_late =
        !runner.cluster.shared.has_old_rule(OldRule::ClusterEndsTurn) && late_command(script).is_some_and(is_wanted);
    let wrong_node = script
        .expected_command()
        .and_then(|wanted| describe_wrong_node(wanted, command));
    runner.script.playback.last_error = wrong_node;
    runner.script.playback.goal.has_learner_input = true;

    if runner.script.is_learners_turn() {
        runner.script.record_learners_sql(command, ops);
    }

    if is_expected {
        runner.mark_action_start();
        runner.script.playback.goal.is_learners_attempt = true;
        runner.script.playback.progress = StepProgress::Running {
            index: 0,
            ops: Some(ops.to_vec()),
            since: runner.now(),
        };
    } else if changes_lab {
        runner.script.playback.learner_acted = true;
        if !is_late {
            detours::record_command(runner.script, &runner.cluster.shared, command, ops, undo.as_ref());
        }
        // SQL and shell commands are no deviation: their effect is unknown, and they may only read.
        if !command.is_by_hand() && !is_late {
            runner.record_deviation(command, undo);
        }
    }
}

/// Adds a command to the learner's record. Unless it was refused, it also asks for the test of their repair.
pub fn record_learners_command(script: &mut Script, now: Stamp, command: &Command, is_refused: bool) {
    script.record_command(now, command, is_refused);
    if !is_refused && !command.is_why() && !script.experiments().is_empty() {
        script.playback.goal.test.request(now);
    }
}

/// The command of a turn that its target state has ended, until the lesson has gone past the next text.
fn late_command(script: &Script) -> Option<&Command> {
    let turn = script.step_index(script.playback.turn_ended_by_effect?)?;
    let later_steps = script.steps.get(turn + 1..script.playback.at)?;
    let is_recent = later_steps.iter().filter(|step| step.is_text()).count() <= usize::from(script.is_learners_turn());
    match script.steps[turn].commands() {
        [command] if is_recent => Some(command),
        _ => None,
    }
}

/// The message for a learner who has run the step's statement on the wrong node; None for any other command.
fn describe_wrong_node(wanted: &Command, given: &Command) -> Option<String> {
    let wanted_node = &wanted.sql()?.node;
    let given = given.sql()?;
    let moved: Command = Sql {
        node: wanted_node.clone(),
        ..given.clone()
    }
    .into();
    let is_on_wrong_node = given.node != *wanted_node && wanted.is_equivalent(&moved, [].iter());
    is_on_wrong_node.then(|| {
        format!(
            "that statement went to {}, but this step is for {wanted_node}",
            given.node
        )
    })
}

/// Records that a shell was opened: from now on the learner may change the cluster unseen.
pub fn on_shell_opened(lesson: &mut Script) {
    lesson.playback.learner_acted = true;
    if lesson.interactive {
        lesson.learner.shells += 1;
    }
}

impl LessonRunner<'_> {
    fn record_deviation(&mut self, command: &Command, undo: Option<Command>) {
        let script = &mut *self.script;
        if let Some(undo) = &undo
            && script.playback.deviating_command == Some(undo.to_string())
        {
            // The learner undid the deviating command.
            script.playback.deviating_command = None;
            script.playback.interfering_command = None;
            return;
        }

        script.playback.deviating_command = Some(command.to_string());
        if script.playback.condition_broken_at.is_none() {
            script
                .playback
                .interfering_command
                .clone_from(&script.playback.deviating_command);
        }

        if !script.has_presenter
            && let Some(wanted) = script.expected_command().cloned()
        {
            let back = undo.map_or(String::new(), |undo| format!("`{undo}` undoes yours, and "));
            let text = format!("the lesson asks for `{wanted}`, not for `{command}`: {back}`[` restarts the chapter");
            self.script.playback.last_error = Some(format!("this step asks for {wanted}, not for {command}"));
            self.log_to_journal(Tone::Plain, text);
        }
    }

    /// Whether the learner runs this step's command. With autoplay the lab runs it.
    fn is_learner_action(&self, step_index: usize) -> bool {
        let script = &*self.script;
        script.steps.get(step_index).is_some_and(|step| step.by_learner)
            && script.playback.autoplay_since.is_none()
            && script.is_interactive()
    }

    /// Whether the next step is the learner's action: the text before it stays on the screen meanwhile.
    pub(super) fn is_next_step_learner_action(&self) -> bool {
        self.is_learner_action(self.script.playback.at + 1)
    }

    /// Whether the lesson waits for the learner's action. Autoplay runs the command itself after the reading time.
    pub(super) fn waits_for_learner(&mut self) -> bool {
        if self.script.playback.progress == StepProgress::NotStarted && self.is_learner_action(self.script.playback.at)
        {
            let resolve = |command: &Command| {
                routing::resolve_primary(self.cluster.first_group(), command).unwrap_or(command.clone())
            };
            self.script.playback.goal.turn_commands = self.current_step().commands().iter().map(resolve).collect();
            self.script.playback.progress = StepProgress::AwaitingLearner(self.now());
            return true;
        }
        matches!(self.script.playback.progress, StepProgress::AwaitingLearner(_)) && !self.is_reading_time_over()
    }

    /// Handles a failed check or action: if the learner has deviated from the lesson, the lesson is suspended instead
    /// of ending. Returns whether it is suspended.
    pub(super) fn suspend_if_learner_deviated(&mut self) -> bool {
        if !self.script.is_interactive() || self.is_step_in_shown_solution() || self.script.playback.has_given_up {
            return false;
        }
        let Some(command) = self.script.playback.deviating_command.clone() else {
            return false;
        };

        if self.script.playback.condition_broken_at.is_none() {
            let text = "was not part of the lesson. The lesson is paused: Space resets the cluster and resumes it.";
            self.log_to_journal(Tone::Plain, format!("`{command}` {text}"));
        }

        self.script.playback.condition_broken_at = Some(self.now());
        self.script.playback.interfering_command = Some(command);
        true
    }
}
