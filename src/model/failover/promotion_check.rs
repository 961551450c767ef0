//! Finds the servers that are provably ahead of a standby about to be promoted: what it lacks is lost, or stays on another primary.

use crate::model::basics::text::joined;
use crate::model::failover::election::{Election, PollAnswer};
use crate::model::lab::journal::Tone;
use crate::model::{Group, Lsn, Node, NodeName, Stamp};

impl Group {
    /// Standbys and running primaries that are surely ahead of this standby, and by how many bytes (the greatest
    /// of received and replayed counts). WAL grows all the time, so only a sample from before this standby's own
    /// sample began proves that: if the other server's last sample is later, the one before it counts.
    pub fn nodes_ahead_with_lead_bytes(&self, name: &NodeName) -> Vec<(NodeName, u64)> {
        let Some(own) = self.node(name).filter(|node| !node.is_restored) else {
            return Vec::new();
        };
        let Some((at, seen)) = sampled_timeline_and_lsn(own).zip(own.sample_started_at()) else {
            return Vec::new();
        };
        let others = self
            .members()
            .filter(|n| n.name != *name && is_standby_or_live_primary(n) && self.are_lsns_comparable(n, own));
        let ahead = others
            .filter_map(|n| Some((n, timeline_and_lsn_at(n, seen)?)))
            .filter(|(_, there)| *there > at);
        let ahead = ahead.map(|(n, there)| (n.name.clone(), there.1.bytes_ahead_of(at.1)));
        // On a later timeline but no further: its history has diverged from this one's.
        ahead.filter(|(_, bytes)| *bytes > 0).collect()
    }

    /// The same in sentences, with what it means for a promotion.
    pub fn promotion_warning(&self, chosen: &NodeName, format_lead: impl Fn(u64) -> String) -> Option<String> {
        if self.is_restored_copy(chosen) {
            return None;
        }
        let primary = |n: &NodeName| self.node(n).is_some_and(Node::is_primary);
        let (primaries, standbys): (Vec<_>, Vec<_>) = self
            .nodes_ahead_with_lead_bytes(chosen)
            .into_iter()
            .partition(|(n, _)| primary(n));
        let more = |(n, bytes): &(NodeName, u64)| format!("{n} has {} more WAL than {chosen}.", format_lead(*bytes));
        let mut sentences: Vec<String> = standbys.iter().map(more).collect();
        if !standbys.is_empty() {
            let names = joined(standbys.iter().map(|(n, _)| n), " and ");
            sentences.push(format!(
                "If {chosen} is promoted, {chosen} lacks these changes, and {names} can't follow {chosen} until a rewind discards them."
            ));
        }
        if let Some(target) = self.node(chosen).and_then(Node::recovery_target) {
            sentences.push(format!(
                "{chosen} replays no WAL after its recovery target ({target}), even if it has received it."
            ));
        }
        if self
            .node(chosen)
            .is_some_and(|node| node.apply_delay_ms().is_some() && node.recovery_target().is_none())
        {
            sentences.push(format!(
                "{chosen} is delayed, but a promotion first replays all WAL that it has received. Only a recovery target keeps the older state."
            ));
        }
        for (p, bytes) in primaries {
            let state = if self.node(&p).is_some_and(Node::is_frozen) {
                "is frozen"
            } else {
                "runs"
            };
            sentences.push(format!(
                "{p} is a primary that {state}, and ahead of {chosen} by {}. {chosen} will lack that, and {p} stays a second primary until it \
                 is fenced.",
                format_lead(bytes)
            ));
        }
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }

    /// Why the durability guarantee doesn't cover a promotion without an election, if so (see `election`). `had`: what the
    /// node had as a standby, if it is promoted already. A standby that has followed it to its new timeline had no more than that.
    pub(in crate::model) fn promotion_loss_risk(&self, chosen: &NodeName, had: Option<&PollAnswer>) -> Option<String> {
        let own = self.node(chosen)?;
        if let Some(primary) = self
            .primary
            .as_ref()
            .filter(|_| had.is_none() && self.has_diverged_from_primary(own))
        {
            return Some(format!("{chosen} is on another history than {primary}"));
        }
        if own.reached_target && own.setup().is_some_and(|setup| setup.recovery_target.is_some()) {
            return Some(format!("{chosen} ended recovery at its recovery target"));
        }
        let answer = |n: &Node| {
            let (node, sample) = (n.name.clone(), n.sample.as_ref().filter(|_| n.is_responding())?);
            let has_followed = |had: &PollAnswer| sample.timeline > had.timeline && !self.has_diverged_from(n, own);
            if let Some(had) = had.filter(|had| n.name == *chosen || has_followed(had)) {
                return Some(PollAnswer { node, ..*had });
            }
            let is_asked = n.is_standby() && self.has_own_system_identifier(n) && !self.has_diverged_from_primary(n);
            is_asked.then_some(PollAnswer {
                node,
                timeline: sample.timeline,
                wal: sample.wal,
            })
        };
        let answers: Vec<PollAnswer> = self.nodes.iter().filter_map(answer).collect();
        let standbys: Vec<NodeName> = answers.iter().map(|a| a.node.clone()).collect();
        let rule = self.sync_rule_without_primary();
        Election {
            rule: rule.as_ref(),
            standbys: &standbys,
            answers: &answers,
            delayed: &[],
        }
        .data_loss_risk_reason(chosen)
    }

    /// The journal's message about a promotion without an election.
    pub(in crate::model) fn describe_promotion(
        &self,
        node: &NodeName,
        timeline: u32,
        fork: Option<Lsn>,
        sync_standby_names: &str,
    ) -> (Tone, String) {
        let fork = fork.map_or(String::new(), |lsn| format!(", forked off at {lsn}"));
        let twin = self.node_with_same_timeline_id(node).map_or(String::new(), |other| {
            format!(" ({other} started another timeline {timeline}: two histories with one number)")
        });
        let rule = if sync_standby_names.is_empty() {
            "without a synchronous rule".to_owned()
        } else {
            format!("with its own rule {sync_standby_names}")
        };
        let text = format!(
            "{node} is a primary on timeline {timeline}{twin}{fork}; it now runs {rule} (rules are not replicated)"
        );
        (Tone::Warn, text)
    }

    /// Another node that began a timeline with the same number as this node's.
    fn node_with_same_timeline_id(&self, node: &NodeName) -> Option<&NodeName> {
        let own = self.node(node)?.history?;
        let others = self
            .timelines
            .iter()
            .enumerate()
            .filter(|(at, t)| *at != own && t.id == self.timelines[own].id);
        others.map(|(_, t)| &t.node).next_back()
    }
}

fn sampled_timeline_and_lsn(node: &Node) -> Option<(u32, Lsn)> {
    node.sample.as_ref().map(|s| (s.timeline, s.wal))
}

fn timeline_and_lsn_at(node: &Node, seen: Stamp) -> Option<(u32, Lsn)> {
    let before = node
        .before
        .filter(|(at, ..)| *at <= seen)
        .map(|(_, timeline, wal)| (timeline, wal));
    if node.seen > Some(seen) {
        before
    } else {
        sampled_timeline_and_lsn(node)
    }
}

/// Whether its WAL counts: a primary that is gone is what a promotion is for.
fn is_standby_or_live_primary(node: &Node) -> bool {
    node.is_standby() || node.is_running() || node.is_frozen()
}
