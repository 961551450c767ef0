//! Recognises a "Your turn" by its effect: it is done when the cluster reaches its target state, by whatever means.

use replab_cluster::Group;
use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::old_rules::OldRule;
use replab_control::commands::effects::is_in_effect;

use crate::playing::LessonRunner;
use crate::playing::checks::WatchResult;

/// The target state must show within this time after the step's commands, unless the step has its own limit.
const TARGET_TIMEOUT_MS: u64 = 30_000;

impl LessonRunner<'_> {
    /// Ends the step if the learner has reached its target state. A state that has held all along, or that the cluster
    /// has reached by itself, is left to `Space`: the learner may not have read the step's text yet.
    pub(super) fn finish_if_target_is_reached(&mut self) -> bool {
        let since = self.step_started_at();
        if !self.script.is_learners_turn() {
            return false;
        }

        self.refresh_goal();
        let Some(holds) = self.target_state_holds() else {
            return false;
        };
        if !self.all_sampled_since(since) {
            // It takes no sample to know that a server is still up, and a quick learner may stop it before the next one.
            if !holds && self.only_asks_for_a_stop() {
                self.script.playback.goal.was_missed = true;
            }
            return false;
        }

        let is_explicit = self.current_step().has_target_state();
        let is_clusters_work = self.may_be_clusters_work();
        let script = &mut *self.script;
        script.playback.goal.was_missed |= !holds;
        if holds && script.playback.goal.was_missed && is_clusters_work {
            script.playback.goal.is_already_reached = true;
            return false;
        }

        let is_learners_work =
            is_explicit || (script.playback.learner_acted && script.playback.interfering_command.is_none());
        script.playback.goal.is_already_reached = holds && !script.playback.goal.was_missed && is_learners_work;
        if !holds || !script.playback.goal.was_missed || self.is_learners_command_running() {
            return false;
        }

        let script = &mut *self.script;
        script.playback.action_started_at = since;
        script.playback.interfering_command = None;
        script.playback.learner_acted = true;
        script.playback.turn_ended_by_effect = script.current_step_id();
        self.finish_step(true, "done by the learner".to_owned())
    }

    /// Whether the step is done as soon as a certain server is out of service.
    fn only_asks_for_a_stop(&self) -> bool {
        let stops_node = |command: &Command| command.facts().node_taken_down().is_some();
        !self.cluster.shared.has_old_rule(OldRule::EarlyStopIsMissed)
            && !self.current_step().has_target_state()
            && self.script.expected_command().is_some_and(stops_node)
    }

    /// Whether the cluster can reach the target state by itself, and the lab has seen nothing of the learner in this turn.
    fn may_be_clusters_work(&self) -> bool {
        let shared = &self.cluster.shared;
        if shared.has_old_rule(OldRule::ClusterEndsTurn) {
            return false;
        }

        // Without a failover manager, only a person stops or promotes a server, perhaps from outside the lab.
        let is_managed = |group: &Group| group.patroni.is_some() || group.detector.auto.is_some();
        let can_happen = self.current_step().has_target_state() || self.cluster.groups.iter().any(is_managed);
        let has_other_client = shared.other_writers.last_active_at > Some(self.step_started_at());
        can_happen && !self.script.playback.goal.has_learner_input && !has_other_client
    }

    /// Whether the step's target state holds, or without one, whether its command is in effect. None if samples can't
    /// show that, or if a query has no answer yet.
    fn target_state_holds(&self) -> Option<bool> {
        let script = &*self.script;
        if !self.current_step().has_target_state() {
            let wanted = script.expected_command()?;
            return is_in_effect(
                wanted,
                self.cluster,
                self.step_started_at(),
                script.playback.interfering_command.as_deref(),
            );
        }

        let is_answered = script
            .playback
            .goal
            .readings
            .iter()
            .all(|reading| reading.answer.is_some());
        is_answered.then(|| script.is_goal_met())
    }

    /// Whether a command of the learner is in progress: it may only be passing through the target state. SQL doesn't
    /// count, because a commit may wait for ever.
    fn is_learners_command_running(&self) -> bool {
        self.cluster.shared.ops.values().any(|op| {
            matches!(op.origin, CommandOrigin::User | CommandOrigin::External(_))
                && op.command.as_ref().is_some_and(|command| command.sql().is_none())
        })
    }

    /// The step's commands have run: waits until they have had their effect.
    pub(super) fn poll_target_state(&mut self) -> bool {
        self.refresh_goal();
        let step = self.current_step();
        let conditions = step.done.clone();
        let within_ms = step.within_ms.unwrap_or(TARGET_TIMEOUT_MS);
        match self.poll_conditions(&conditions, within_ms, 0) {
            WatchResult::Pending => false,
            WatchResult::Held(evidence) => self.finish_step(true, evidence.detail),
            WatchResult::Missed(evidence) => self.on_action_failed(evidence.detail),
        }
    }
}
