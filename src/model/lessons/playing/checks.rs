//! Steps that wait for conditions, and the evidence that they report.

use crate::model::lessons::condition::{Condition, Value, log_line};
use crate::model::lessons::playing::Playing;
use crate::model::lessons::script::{Progress, StepKind};
use crate::model::work::verdict::Verification;
use crate::model::{Node, NodeName, Stamp};

/// How many log lines of a node are shown when a wait times out.
const LAST_LINES: usize = 3;

pub(super) enum Watched {
    Held(Seen),
    Missed(Seen),
    Waits,
}

/// What was observed: `detail` for reports, `wording` for the user.
pub(super) struct Seen {
    pub detail: String,
    pub wording: String,
}

impl Playing<'_> {
    pub(super) fn check(&mut self, condition: Condition, within_ms: u64, during_ms: u64) -> bool {
        match self.watch(&[condition], within_ms, during_ms) {
            Watched::Waits => false,
            Watched::Held(seen) => self.finish_in_words(true, seen.detail, seen.wording),
            Watched::Missed(seen) => self.check_failed(seen),
        }
    }

    /// An interactive lesson stops, as its next texts would be wrong. A headless one stops only at a failed `wait`: other checks are still useful.
    pub(super) fn check_failed(&mut self, seen: Seen) -> bool {
        if self.stand_by() {
            return false;
        }
        let stops = self.script().by_hand || matches!(self.step().kind, StepKind::Wait { .. });
        let goes_on = self.shows_solution() || !stops;
        let meddled = self.script().meddled.as_ref();
        let cause = meddled.map_or(String::new(), |command| format!("; `{command}` was not part of the lesson"));
        self.finish_in_words(false, seen.detail + &cause, seen.wording + &cause);
        goes_on || self.end_early()
    }

    /// Waits until all conditions hold at once, `within_ms` at most, and then until they have held for `during_ms`.
    pub(super) fn watch(&mut self, conditions: &[Condition], within_ms: u64, during_ms: u64) -> Watched {
        let (now, since) = (self.now(), self.step_began());
        if !self.all_sampled_since(since) {
            self.wait(Progress::Watching { since, held: None });
            return Watched::Waits;
        }
        let checked: Vec<_> = conditions.iter().map(|condition| (condition, self.lab.check(condition))).collect();
        let holds = checked.iter().all(|(_, (holds, _))| *holds);
        // If some don't hold, only these are shown.
        let shown: Vec<_> =
            checked.into_iter().filter(|(_, (met, _))| *met == holds).map(|(c, (_, value))| (c, value)).collect();
        let held = if let Progress::Watching { held: Some(held), .. } = self.script().progress { held } else { now };
        let waited = now.ms_since(since);
        if holds && now.ms_since(held) >= during_ms {
            return Watched::Held(self.seen(&shown, waited, ""));
        }
        if !holds && waited >= within_ms {
            // A check without a time limit says enough by its value. After a timeout the log may have the reason.
            let node = shown.first().and_then(|(condition, _)| condition.node());
            let logged = if within_ms > 0 { self.last_logged(node) } else { String::new() };
            return Watched::Missed(self.seen(&shown, waited, &logged));
        }
        self.wait(Progress::Watching { since, held: holds.then_some(held) });
        Watched::Waits
    }

    fn seen(&self, values: &[(&Condition, Value)], waited_ms: u64, logged: &str) -> Seen {
        let both = |(condition, value): &(&Condition, Value)| match self.evidence(condition, value) {
            Some(evidence) => (evidence.clone(), evidence),
            None => (format!("{condition}: it is {}", condition.shown(value)), condition.figure().in_words(value)),
        };
        let (details, wording): (Vec<_>, Vec<_>) = values.iter().map(both).unzip();
        let waited = if waited_ms < 10_000 { format!("{waited_ms} ms") } else { format!("{} s", waited_ms / 1_000) };
        Seen {
            detail: format!("{} (after {waited_ms} ms){logged}", details.join("; ")),
            wording: format!("{}, after {waited}", wording.join("; ")),
        }
    }

    /// For SQL, the node that answered and the value; for a verdict, its words; None for other conditions.
    fn evidence(&self, condition: &Condition, value: &Value) -> Option<String> {
        match condition.quantity() {
            "sql_value" => Some(format!("{} shows {}", self.lab.shared.sql.as_ref()?.0, condition.shown(value))),
            "verdict" => self.lab.first().verification.as_ref().map(Verification::promises_in_words),
            _ => None,
        }
    }

    /// The last lines that this node has logged since the lesson's last action; without a node, the last line of each.
    pub(super) fn last_logged(&self, name: Option<&NodeName>) -> String {
        let most = if name.is_some() { LAST_LINES } else { 1 };
        let of_node = |node: &Node| {
            let last = node.logs.iter().skip(node.logs.len().saturating_sub(most));
            let lines: Vec<String> = last.filter(|logged| logged.at >= self.script().acted).map(log_line).collect();
            (!lines.is_empty()).then(|| format!("; {} logged last: {}", node.name, lines.join(" | ")))
        };
        self.nodes().filter(|node| name.is_none_or(|name| node.name == *name)).filter_map(of_node).collect()
    }

    /// Whether every node that answers was sampled after `since`: what was seen before an action must not meet an expectation after it.
    /// A node that stops answering is waited for two seconds at most.
    fn all_sampled_since(&self, since: Stamp) -> bool {
        let is_sampled = |node: &Node| node.look_began().is_some_and(|began| began >= since);
        self.now().ms_since(since) > 2_000 || self.nodes().filter(|node| node.answers()).all(is_sampled)
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.lab.groups.iter().flat_map(|group| &group.nodes)
    }
}
