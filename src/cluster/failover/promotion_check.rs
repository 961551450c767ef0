//! Finds the servers that are provably ahead of a standby about to be promoted: what it lacks is lost, or stays on
//! another primary.

use replab_data::failover::PollAnswer;
use replab_data::sentences::{Sentences, Spoiler};
use replab_data::text::joined;
use replab_data::tone::Tone;
use replab_data::{Lsn, NodeName, Stamp};

use crate::failover::election::Election;
use crate::old_rules::OldRule;
use crate::{Group, Node, Shared};

impl Group {
    /// Standbys and running primaries that are surely ahead of this standby, and by how many bytes (the greatest
    /// of received and replayed counts). WAL grows all the time, so only a sample from before this standby's own
    /// sample began proves that: if the other server's last sample is later, the one before it counts.
    pub fn nodes_ahead_with_lead_bytes(&self, name: &NodeName) -> Vec<(NodeName, u64)> {
        let Some(standby) = self.node(name).filter(|node| !node.is_restored) else {
            return Vec::new();
        };
        let Some(((timeline, wal), sampled_at)) = sampled_timeline_and_lsn(standby).zip(standby.sample_started_at())
        else {
            return Vec::new();
        };

        let others = self
            .members()
            .filter(|n| n.name != *name && is_standby_or_live_primary(n) && self.are_lsns_comparable(n, standby));
        let mut ahead = Vec::new();
        for other in others {
            let Some((other_timeline, other_wal)) = timeline_and_lsn_at(other, sampled_at) else {
                continue;
            };

            // A node on a later timeline that has no more WAL isn't ahead: its history has diverged from this one's.
            if other_timeline >= timeline && other_wal > wal {
                ahead.push((other.name.clone(), other_wal.bytes_ahead_of(wal)));
            }
        }
        ahead
    }

    /// What promoting `chosen` would mean, in sentences: which nodes are ahead of it, and what its delay or recovery
    /// target does. None if there is nothing to warn about.
    pub fn promotion_warning(&self, chosen: &NodeName, format_lead: impl Fn(u64) -> String) -> Option<Sentences> {
        if self.is_restored_copy(chosen) {
            return None;
        }

        let primary = |n: &NodeName| self.node(n).is_some_and(Node::is_primary);
        let (primaries, standbys): (Vec<_>, Vec<_>) = self
            .nodes_ahead_with_lead_bytes(chosen)
            .into_iter()
            .partition(|(n, _)| primary(n));
        let describe_lead =
            |(n, bytes): &(NodeName, u64)| format!("{n} has {} more WAL than {chosen}.", format_lead(*bytes));
        let mut warning = Sentences::from(joined(standbys.iter().map(describe_lead), " "));

        if !standbys.is_empty() {
            let names = joined(standbys.iter().map(|(n, _)| n), " and ");
            let prediction = format!(
                "If {chosen} is promoted, it will be missing these changes, and {names} can't follow {chosen} until \
                 a rewind discards them."
            );
            warning = warning.then(Sentences::spoiler(Spoiler::Prediction, prediction));
        }

        if let Some(target) = self.node(chosen).and_then(Node::recovery_target) {
            warning = warning.then(format!(
                "{chosen} won't replay WAL past its recovery target ({target}), even if it has received it."
            ));
        }

        if self
            .node(chosen)
            .is_some_and(|node| node.apply_delay_ms().is_some() && node.recovery_target().is_none())
        {
            warning = warning.then(format!(
                "{chosen} is delayed, but a promotion first replays all WAL that it has received. Only a recovery target keeps the older state."
            ));
        }

        for (p, bytes) in primaries {
            let state = if self.node(&p).is_some_and(Node::is_frozen) {
                "is frozen"
            } else {
                "runs"
            };
            warning = warning.then(format!(
                "{p} is a primary that {state}, and ahead of {chosen} by {}. {chosen} will be missing that WAL, and \
                 {p} will remain a second primary until it is fenced.",
                format_lead(bytes)
            ));
        }

        (!warning.text.is_empty()).then_some(warning)
    }

    /// Why the durability guarantee doesn't cover a promotion without an election, if so (see `election`). If the node
    /// is promoted already, `standby_position` is what it had as a standby. A standby that has followed it to its new
    /// timeline had no more than that.
    pub fn promotion_loss_risk(
        &self,
        chosen: &NodeName,
        standby_position: Option<&PollAnswer>,
        shared: &Shared,
    ) -> Option<String> {
        let promoted = self.node(chosen)?;
        if let Some(primary) = &self.primary
            && standby_position.is_none()
            && self.has_other_history_than_primary(promoted)
        {
            return Some(format!("{chosen} has diverged from {primary}"));
        }

        if promoted.reached_target && promoted.setup().is_some_and(|setup| setup.recovery_target.is_some()) {
            return Some(format!("{chosen} ended recovery at its recovery target"));
        }

        let answer = |n: &Node| {
            if !n.is_responding() {
                return None;
            }

            let node = n.name.clone();
            let sample = n.sample.as_ref()?;
            if let Some(position) = standby_position {
                let has_followed = || sample.timeline > position.timeline && !self.has_other_history_than(n, promoted);
                if n.name == *chosen || has_followed() {
                    return Some(PollAnswer { node, ..*position });
                }
            }

            let is_asked =
                n.is_standby() && self.has_own_system_identifier(n) && !self.has_other_history_than_primary(n);
            is_asked.then_some(PollAnswer {
                node,
                timeline: sample.timeline,
                wal: sample.wal,
            })
        };

        let answers: Vec<PollAnswer> = self.nodes.iter().filter_map(answer).collect();
        let counts = |n: &&Node| {
            let has_answered = answers.iter().any(|a| a.node == n.name);
            let is_candidate = n.is_standby() && !self.has_other_history_than_primary(n);
            has_answered || (is_candidate && !shared.has_old_rule(OldRule::WildcardOmitsAbsentStandbys))
        };
        let standbys: Vec<NodeName> = self.nodes.iter().filter(counts).map(|n| n.name.clone()).collect();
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
    pub fn describe_promotion(
        &self,
        node: &NodeName,
        timeline: u32,
        fork: Option<Lsn>,
        sync_standby_names: &str,
    ) -> (Tone, String) {
        let fork = fork.map_or(String::new(), |lsn| format!(", forked off at {lsn}"));
        let twin = self.node_with_same_timeline_id(node).map_or(String::new(), |other| {
            format!(" ({other} started another timeline {timeline}: two histories with the same number)")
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

/// A node's position by the newer of its last two samples that had arrived by `moment`; None if neither had.
fn timeline_and_lsn_at(node: &Node, moment: Stamp) -> Option<(u32, Lsn)> {
    if node.sampled_at <= Some(moment) {
        return sampled_timeline_and_lsn(node);
    }

    let previous = node.previous_position?;
    (previous.sampled_at <= moment).then_some((previous.timeline, previous.wal))
}

/// Whether its WAL counts. That of a primary that is down doesn't: the promotion is meant to replace it.
fn is_standby_or_live_primary(node: &Node) -> bool {
    node.is_standby() || node.is_running() || node.is_frozen()
}
