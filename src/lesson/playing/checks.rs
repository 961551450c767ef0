//! Steps that wait for conditions, and the evidence that they report.

use replab_cluster::Node;
use replab_cluster::old_rules::OldRule;
use replab_cluster::work::verdict::Verification;
use replab_data::{NodeName, Stamp};

use crate::condition::{Condition, QuantityValue, format_log_line};
use crate::playing::LessonRunner;
use crate::script::{StepKind, StepProgress};

/// How many log lines of a node are shown when a wait times out.
const LAST_LINES: usize = 3;

/// A value that is unknown for longer than this counts as unmet, so that a step can't wait for ever.
const LONGEST_PAUSE_MS: u64 = 10_000;

/// The result of polling a step's conditions.
pub(super) enum WatchResult {
    /// They have held for long enough.
    Held(CheckEvidence),
    /// The time is up, and they don't hold.
    Missed(CheckEvidence),
    Pending,
}

/// What was observed: `detail` for reports, `wording` for the user.
pub(super) struct CheckEvidence {
    pub(crate) detail: String,
    pub(crate) wording: String,
    /// The line that a condition on a server's log has found.
    pub(crate) log_line: Option<String>,
}

impl LessonRunner<'_> {
    pub(super) fn poll_check_step(&mut self, condition: Condition, within_ms: u64, hold_for_ms: u64) -> bool {
        match self.poll_conditions(&[condition], within_ms, hold_for_ms) {
            WatchResult::Pending => false,
            WatchResult::Held(evidence) => {
                let step = self.script.playback.at;
                let continues = self.finish_with_summary(true, evidence.detail, evidence.wording);
                if let Some(result) = self.script.playback.results.get_mut(step) {
                    result.log_line = evidence.log_line;
                }
                continues
            }
            WatchResult::Missed(evidence) => self.on_check_failed(evidence),
        }
    }

    /// Handles a failed check. An interactive lesson stops, as its next texts would be wrong. A headless one stops only
    /// at a failed `wait`: other checks are still useful.
    pub(super) fn on_check_failed(&mut self, evidence: CheckEvidence) -> bool {
        if self.suspend_if_learner_deviated() || self.offer_rebuild_if_learner_acted(&evidence.wording) {
            return false;
        }

        let stops = self.script.interactive || matches!(self.current_step().kind, StepKind::Wait { .. });
        let continues = self.is_step_in_shown_solution() || !stops;
        let interference = self.script.playback.interfering_command.as_ref();
        let cause = interference.map_or(String::new(), |command| {
            format!("; `{command}` was not part of the lesson")
        });
        self.finish_with_summary(false, evidence.detail + &cause, evidence.wording + &cause);

        if continues {
            return true;
        }
        self.end_lesson_early()
    }

    /// Waits until all conditions hold at once, `within_ms` at most, and then until they have held for `hold_for_ms`.
    pub(super) fn poll_conditions(
        &mut self,
        conditions: &[Condition],
        within_ms: u64,
        hold_for_ms: u64,
    ) -> WatchResult {
        let now = self.now();
        let since = self.step_started_at();
        if !self.all_sampled_since(since) {
            self.keep_step_waiting(StepProgress::Watching { since, held: None });
            return WatchResult::Pending;
        }

        let checked: Vec<_> = conditions
            .iter()
            .map(|condition| (condition, self.check(condition)))
            .collect();
        let are_queries_met = self
            .script
            .current_goal_queries()
            .all(|(query, reading)| query.is_met(reading));
        let holds = are_queries_met && checked.iter().all(|(_, (holds, _))| *holds);
        let may_hold = are_queries_met
            && checked
                .iter()
                .all(|(_, (holds, value))| *holds || *value == QuantityValue::Unknown);
        if may_hold && !holds && self.pause_for_unknown_value(since) {
            return WatchResult::Pending;
        }

        // If some don't hold, only these are shown.
        let shown: Vec<_> = checked
            .into_iter()
            .filter(|(_, (met, _))| *met == holds)
            .map(|(c, (_, value))| (c, value))
            .collect();

        let paused_at = self.script.playback.goal.paused_at.take();
        let paused_ms = paused_at.map_or(0, |at| now.ms_since(at));
        let held_since = self.held_since().map_or(now, |held| held.plus_ms(paused_ms));
        let waited = now.ms_since(since);
        if holds && now.ms_since(held_since) >= hold_for_ms {
            return WatchResult::Held(self.collect_evidence(&shown, true, waited, ""));
        }

        if !holds && waited >= self.cluster.shared.extended_since(since, within_ms) {
            // A check without a time limit says enough by its value. After a timeout the log may have the reason.
            let node = shown.first().and_then(|(condition, _)| condition.node());
            let logged = if within_ms > 0 {
                self.recent_log_excerpt(node)
            } else {
                String::new()
            };
            return WatchResult::Missed(self.collect_evidence(&shown, false, waited, &logged));
        }

        self.keep_step_waiting(StepProgress::Watching {
            since,
            held: holds.then_some(held_since),
        });
        WatchResult::Pending
    }

    pub(super) fn held_since(&self) -> Option<Stamp> {
        if let StepProgress::Watching { held, .. } = self.script.playback.progress {
            held
        } else {
            None
        }
    }

    /// Keeps the step waiting if its conditions have held so far, or if the value may only be late because of an
    /// overload. False if the unknown value counts as unmet instead.
    fn pause_for_unknown_value(&mut self, since: Stamp) -> bool {
        let held = self.held_since();
        let may_pause = held.is_some() || self.cluster.shared.is_overloaded;
        if !may_pause || self.cluster.shared.has_old_rule(OldRule::UnknownValueIsUnmet) {
            return false;
        }

        let now = self.now();
        let paused_at = *self.script.playback.goal.paused_at.get_or_insert(now);
        self.keep_step_waiting(StepProgress::Watching { since, held });
        now.ms_since(paused_at) < LONGEST_PAUSE_MS
    }

    /// Whether a condition holds, and its value. A goal doesn't count a reading that is out of date.
    pub(super) fn check(&self, condition: &Condition) -> (bool, QuantityValue) {
        let is_goal = !self.script.current_goal_conditions().is_empty();
        let is_outdated = |group| condition.metric().needs_new_reading(self.cluster.group_at(group));
        if is_goal && condition.group_in(self.cluster).is_some_and(is_outdated) {
            return (false, QuantityValue::Unknown);
        }
        condition.check(self.cluster)
    }

    /// Describes these values, and the step's queries that are met (with `met`) or those that are not.
    fn collect_evidence(
        &self,
        values: &[(&Condition, QuantityValue)],
        met: bool,
        waited_ms: u64,
        recent_log_text: &str,
    ) -> CheckEvidence {
        let mut details = Vec::new();
        let mut wording = Vec::new();
        for (condition, value) in values {
            if let Some(evidence) = self.describe_sql_or_verdict(condition, value) {
                details.push(evidence.clone());
                wording.push(evidence);
            } else {
                details.push(format!("{condition}: it is {}", condition.format_value(value)));
                wording.push(condition.metric().describe(value));
            }
        }

        for (query, reading) in self.script.current_goal_queries() {
            if query.is_met(reading) == met {
                let answer = query.describe(reading);
                details.push(answer.clone());
                wording.push(answer);
            }
        }

        let waited = if waited_ms < 10_000 {
            format!("{waited_ms} ms")
        } else {
            format!("{} s", waited_ms / 1_000)
        };

        let log_line = values.iter().find_map(|(condition, value)| match value {
            QuantityValue::Lines(lines) if condition.looks_for_log_line() => lines.last().cloned(),
            QuantityValue::Lines(_) | QuantityValue::Number(_) | QuantityValue::Text(_) | QuantityValue::Unknown => {
                None
            }
        });

        CheckEvidence {
            log_line,
            detail: format!("{} (after {waited_ms} ms){recent_log_text}", details.join("; ")),
            wording: format!("{}, after {waited}", wording.join("; ")),
        }
    }

    /// For SQL, the node that answered and the value; for a verdict, its words; None for other conditions.
    fn describe_sql_or_verdict(&self, condition: &Condition, value: &QuantityValue) -> Option<String> {
        match condition.quantity_name() {
            "sql_value" => {
                let (node, _) = self.cluster.shared.sql.as_ref()?;
                Some(format!("{node} shows {}", condition.format_value(value)))
            }
            "verdict" => self
                .cluster
                .first_group()
                .verification
                .as_ref()
                .map(Verification::headline),
            _ => None,
        }
    }

    /// The last lines that this node has logged since the lesson's last action; without a node, the last line of each.
    pub(super) fn recent_log_excerpt(&self, name: Option<&NodeName>) -> String {
        let max_lines = if name.is_some() { LAST_LINES } else { 1 };
        let excerpt_of = |node: &Node| {
            let last = node.logs.iter().skip(node.logs.len().saturating_sub(max_lines));
            let lines: Vec<String> = last
                .filter(|logged| logged.at >= self.script.playback.action_started_at)
                .map(format_log_line)
                .collect();
            (!lines.is_empty()).then(|| format!("; {} logged last: {}", node.name, lines.join(" | ")))
        };

        self.nodes()
            .filter(|node| name.is_none_or(|name| node.name == *self.cluster.groups[0].resolve_name(name)))
            .filter_map(excerpt_of)
            .collect()
    }

    /// Whether every node that answers was sampled after `since`: what was seen before an action must not meet an
    /// expectation after it. A node that stops answering is waited for two seconds, or longer in an overload.
    pub(super) fn all_sampled_since(&self, since: Stamp) -> bool {
        let is_sampled = |node: &Node| node.sample_started_at().is_some_and(|began| began >= since);
        self.now().ms_since(since) > self.cluster.shared.extended(2_000)
            || self.nodes().filter(|node| node.is_responding()).all(is_sampled)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.cluster.groups.iter().flat_map(|group| &group.nodes)
    }
}
