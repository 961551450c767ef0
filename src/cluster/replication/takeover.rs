//! What a failover would do now: the election, applied to the last samples, and the acknowledged writes that its winner
//! lacks.

use replab_data::failover::PollAnswer;
use replab_data::sync_rule::SyncRule;
use replab_data::{Lsn, NodeName};

use crate::failover::election::{Election, ElectionResult};
use crate::replication::status::LinkStatus;
use crate::{Model, Node};

/// The result of a failover that began now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Takeover {
    /// This standby would be promoted.
    By {
        node: NodeName,
        /// Acknowledged writes of the lab's clients that it or another primary would never get: an estimate, see
        /// `work::acked_wal`.
        missing_writes: u64,
        /// Whether it also lacks WAL with writes that weren't counted: those of an earlier primary, or of other
        /// programs.
        may_lack_more: bool,
        /// Whether other sessions may be writing, which could have chosen a level that doesn't wait for a standby.
        has_other_writers: bool,
        /// Bytes of WAL that it lacks, by the primary's last sample.
        missing_bytes: u64,
    },
    /// The election would wait for these standbys.
    WaitsFor(Vec<String>),
}

impl Model<'_> {
    /// Why promoting `node`, which has the WAL up to `position`, could lose synchronously acknowledged writes even with
    /// a quorum. None if it has all that earlier rules guaranteed.
    pub(crate) fn earlier_rule_risk(self, node: &NodeName, position: Lsn) -> Option<String> {
        if self.patroni.is_some() || !self.rule_coverage.may_miss_earlier_writes(position) {
            return None;
        }
        Some(match self.rule_coverage.removed_standby() {
            Some(removed) => format!("{node} may be missing writes that only {removed} confirmed before its removal"),
            None => format!("{node} is missing WAL that was written under an earlier synchronous rule"),
        })
    }

    /// Like `earlier_rule_risk`, for a standby's position in its last sample.
    pub fn sampled_earlier_rule_risk(self, name: &NodeName) -> Option<String> {
        let standby = self.node(name).filter(|node| node.is_standby())?;
        self.earlier_rule_risk(name, standby.sample.as_ref()?.wal)
    }

    /// Whether the primary has failed, and will be replaced as soon as enough standbys respond.
    pub fn is_automatic_failover_due(self) -> bool {
        self.detector.auto.is_some() && self.primary_node().is_some_and(Node::has_failed)
    }

    /// Why a failover that began now could lose synchronously acknowledged writes, although it would have a quorum.
    pub fn takeover_risk(self) -> Option<String> {
        // This runs on every tick, and usually no standby can be at risk.
        if !self.rule_coverage.may_miss_earlier_writes(Lsn(0)) {
            return None;
        }
        match self.takeover()? {
            Takeover::By { node, .. } => self.sampled_earlier_rule_risk(&node),
            // An automatic election goes ahead as soon as such a standby answers, so the warning can't wait for that.
            Takeover::WaitsFor(names) if self.is_automatic_failover_due() => names
                .iter()
                .find_map(|name| self.sampled_earlier_rule_risk(&name.parse().ok()?)),
            Takeover::WaitsFor(_) => None,
        }
    }

    /// The removed standbys that the rule still lists, if a failover would wait for any.
    pub fn removed_standbys_in_rule(self) -> Option<Vec<String>> {
        if self.removed_nodes.is_empty() || self.patroni.is_some() {
            return None;
        }
        let Takeover::WaitsFor(mut names) = self.takeover()? else {
            return None;
        };
        names.retain(|name| {
            name.parse()
                .is_ok_and(|name| self.removed_nodes.contains(&name) && self.node(&name).is_none())
        });
        (!names.is_empty()).then_some(names)
    }

    /// What a failover would do now; None without a primary or a standby.
    pub fn takeover(self) -> Option<Takeover> {
        let primary = self.primary_node()?;
        let end = primary.sample.as_ref()?.wal;
        let is_candidate = |n: &&Node| n.is_standby() && !self.has_other_history_than_primary(n);
        let candidates = || self.nodes.iter().filter(is_candidate);
        let answer = |node: &Node| {
            if !node.is_responding() {
                return None;
            }

            let sample = node.sample.as_ref()?;
            // The primary's sample has both positions of one moment.
            let lag = primary.is_responding().then(|| self.lag_of(node));
            let gap = lag
                .filter(|lag| matches!(lag.link, LinkStatus::Connected(_)))
                .and_then(|l| l.unreceived_bytes());
            let wal = gap.map_or(sample.wal, |bytes| Lsn(end.0.saturating_sub(bytes)));
            Some(PollAnswer {
                node: node.name.clone(),
                timeline: sample.timeline,
                wal: sample.promotion_limit().unwrap_or(wal),
            })
        };

        let answers: Vec<PollAnswer> = candidates().filter_map(answer).collect();
        let standbys: Vec<NodeName> = candidates().map(|n| n.name.clone()).collect();
        let rule = self.sync_rule_without_primary();
        let election = Election {
            rule: rule.as_ref(),
            standbys: &standbys,
            answers: &answers,
            delayed: &self.standbys_that_stay_behind(),
        };

        match election.elect(false) {
            ElectionResult::NoStandby => None,
            ElectionResult::Wait { missing_standbys, .. } => Some(Takeover::WaitsFor(missing_standbys)),
            ElectionResult::Elected { node, loss_risk } => {
                let reported_wal = answers.iter().find(|answer| answer.node == node)?.wal;
                let has_guaranteed = loss_risk.is_none() && rule.as_ref().is_some_and(SyncRule::is_on);
                let winner = self.node(&node)?;
                let position = reported_wal.max(own_position_before(winner, primary).unwrap_or_default());
                let position = unfollowed_fork(winner, primary).map_or(position, |fork| fork.min(position));
                Some(self.takeover_by(winner, position, end, has_guaranteed))
            }
        }
    }

    /// The loss if this standby were promoted with the WAL up to `position`, while the primary's ends at `end`.
    fn takeover_by(self, winner: &Node, position: Lsn, end: Lsn, has_guaranteed: bool) -> Takeover {
        let wal = &self.ledger.acked_wal;
        let is_counted = wal.covers(position) && !wal.has_uncounted_writes_after(position, has_guaranteed);
        let sent = self
            .oldest_position_without_slot(winner)
            .map_or(position, |sent| sent.min(position));
        let has_unsent_commits = sent < position && wal.has_local_uncounted_writes_after(sent);
        Takeover::By {
            node: winner.name.clone(),
            missing_writes: wal.writes_after(position, has_guaranteed) + wal.own_writes_between(sent, position),
            may_lack_more: (!is_counted && position < end) || has_unsent_commits,
            has_other_writers: self.may_have_other_writers() || wal.has_local_uncounted_writes_after(position),
            missing_bytes: end.bytes_ahead_of(sent),
        }
    }
}

/// Where the primary's timeline began, if the standby is still on an earlier one. Any WAL that it has beyond that point
/// is another primary's.
fn unfollowed_fork(standby: &Node, primary: &Node) -> Option<Lsn> {
    let is_on_earlier_timeline = standby.sample.as_ref()?.timeline < primary.sample.as_ref()?.timeline;
    primary
        .setup()?
        .fork
        .filter(|_| is_on_earlier_timeline && standby.history != primary.history)
}

/// None if a promotion wouldn't replay all the WAL that the standby has.
fn own_position_before(standby: &Node, primary: &Node) -> Option<Lsn> {
    if standby.sample.as_ref()?.promotion_limit().is_some() {
        return None;
    }
    standby.position_when_sampling(primary)
}
