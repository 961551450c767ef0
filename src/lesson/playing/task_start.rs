//! The start of a task: a drill waits for its fault to show, and a test saves what it will compare with.

use replab_cluster::effect::Effect;
use replab_cluster::old_rules::OldRule;
use replab_cluster::{Model, Node};
use replab_control::commands::checks::is_streaming;
use replab_data::NodeName;
use replab_data::tone::Tone;

use crate::playing::LessonRunner;
use crate::script::debrief::CostSample;
use crate::script::{Step, StepKind, StepProgress};

/// A fault has shown when the goal has been unmet for this long. In a new cluster, values are missing for a moment.
const FAULT_SHOWN_MS: u64 = 1_500;
/// A standby that is further behind is not healthy.
const HEALTHY_LAG_BYTES: u64 = 1 << 20;

impl LessonRunner<'_> {
    pub(super) fn poll_task_step(&mut self) -> bool {
        if self.script.is_fast_forwarding() || self.cluster.shared.has_old_rule(OldRule::TaskBeginsAtOnce) {
            return self.pass_text(String::new(), String::new());
        }

        if self.script.playback.progress == StepProgress::NotStarted {
            self.keep_step_waiting(StepProgress::Watching {
                since: self.now(),
                held: None,
            });
        }

        if self.script.drill.is_some() && !self.script.playback.goal.was_missed {
            if !self.poll_fault() {
                return false;
            }
            self.script.playback.goal.was_missed = true;

            let observation = CostSample::of(self.cluster.first_group());
            self.script.playback.costs.begin_attempt(observation);
        }

        if !self.coming_goal().experiments.is_empty() && !self.poll_baseline() {
            return false;
        }
        self.pass_text(String::new(), String::new())
    }

    fn coming_goal(&self) -> &Step {
        let script = &*self.script;
        &script.steps[script.goal_step_of_task(script.playback.at)]
    }

    /// Whether the wait for the fault is over. It takes at most as long as the solution may.
    fn poll_fault(&mut self) -> bool {
        let StepKind::Goal { within_ms, .. } = self.coming_goal().kind else {
            return true;
        };
        self.poll_queries_of(self.script.goal_step_of_task(self.script.playback.at));

        let now = self.now();
        let since = self.step_started_at();
        if self.is_coming_goal_unmet() {
            let unmet_since = self.held_since().unwrap_or(now);
            self.keep_step_waiting(StepProgress::Watching {
                since,
                held: Some(unmet_since),
            });
            return now.ms_since(unmet_since) >= FAULT_SHOWN_MS;
        }

        if now.ms_since(since) < self.cluster.shared.extended_since(since, within_ms) {
            return self.keep_step_waiting(StepProgress::Watching { since, held: None });
        }
        self.log_to_journal(
            Tone::Warn,
            "warning: this variant's fault never broke the goal, so the goal holds without a repair",
        );
        true
    }

    fn is_coming_goal_unmet(&self) -> bool {
        let goal = self.coming_goal();
        let mut queries = goal.queries.iter().zip(&self.script.playback.goal.readings);
        let is_query_unmet = queries.any(|(query, reading)| reading.answer.is_some() && !query.is_met(Some(reading)));
        is_query_unmet
            || goal
                .conditions()
                .iter()
                .any(|condition| !condition.check(self.cluster).0)
    }

    /// Whether the primary's rows and the list of healthy nodes are saved.
    fn poll_baseline(&mut self) -> bool {
        if self.script.playback.goal.test.running.is_none() {
            let model = self.cluster.first_group();
            let primary = model.primary_node().filter(|node| node.is_responding());
            let primary = primary.map(|node| node.name.clone());
            let run = self.begin_run(0);
            self.effects.push(Effect::SaveBaseline(run, primary));
        }

        // A failure is reported by the experiment that needs the rows.
        if self.script.playback.goal.test.result.take().is_none() {
            return false;
        }

        self.script.playback.healthy_before_task = healthy_nodes(self.cluster.first_group());
        true
    }
}

fn healthy_nodes(model: Model) -> Vec<NodeName> {
    let keeps_up = |node: &Node| {
        let lag = model.standby_status(node).behind;
        let is_delayed = node.setup().is_some_and(|setup| setup.apply_delay_ms.is_some());
        let is_paused = node.sample.as_ref().is_some_and(|sample| sample.replay_paused);
        is_streaming(model, node) && !is_delayed && !is_paused && lag.is_some_and(|bytes| bytes < HEALTHY_LAG_BYTES)
    };
    let is_healthy = |node: &&Node| {
        let is_the_primary = model.primary.as_ref() == Some(&node.name);
        node.is_responding() && (is_the_primary || keeps_up(node))
    };
    model
        .nodes
        .iter()
        .filter(is_healthy)
        .map(|node| node.name.clone())
        .collect()
}
