//! One commit as the relays saw it: its messages with their times, and which reply released it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::network::links::LinkEnd;
use crate::nodes::topology::RegionName;
use crate::sync_rule::SyncRule;
use crate::terms::{CommitLevel, SyncState};
use crate::{Lsn, NodeName, OpId, Stamp};

/// The commit to trace, and the servers that its WAL should reach.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TracePlan {
    pub primary: NodeName,
    /// `synchronous_commit` of the transaction.
    pub level: CommitLevel,
    /// Each standby comes after its upstream.
    pub standbys: Vec<TracedStandby>,
}

/// A standby that gets the primary's WAL, directly or through a cascade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TracedStandby {
    pub node: NodeName,
    pub upstream: NodeName,
    pub application_name: String,
    /// Its region, if that is not the primary's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<RegionName>,
}

/// A protocol message about the commit. The replies of a standby are in the order of their stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TraceMessage {
    /// The client's `COMMIT`.
    Commit,
    /// The WAL that ends the commit record.
    Wal,
    /// The first status update whose write position covers the commit record, but not its flush position.
    Written,
    /// The first status update whose flush position covers the commit record, but not its replay position.
    Flushed,
    /// The first status update whose replay position covers the commit record.
    Replayed,
    /// The primary's answer to `COMMIT`.
    Answer,
}

impl TraceMessage {
    /// Whether a standby sends it.
    pub fn is_reply(self) -> bool {
        matches!(self, Self::Written | Self::Flushed | Self::Replayed)
    }

    /// Its label on an arrow.
    pub fn label(self) -> &'static str {
        match self {
            Self::Commit => "COMMIT",
            Self::Wal => "WAL",
            Self::Written => "written",
            Self::Flushed => "flushed",
            Self::Replayed => "replayed",
            Self::Answer => "OK",
        }
    }
}

/// A message that passed a relay. Times are microseconds since the client's `COMMIT` entered its relay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceEvent {
    pub message: TraceMessage,
    pub from: LinkEnd,
    pub to: LinkEnd,
    /// When the relay read it from the sender.
    pub sent_us: u64,
    /// When the relay passed it on to the receiver.
    pub arrived_us: u64,
}

impl TraceEvent {
    /// The time that orders the diagram: when a reply arrived, and when any other message was sent.
    pub fn at_us(&self) -> u64 {
        if self.message.is_reply() {
            self.arrived_us
        } else {
            self.sent_us
        }
    }

    /// Microseconds that it spent on its link.
    pub fn travel_us(&self) -> u64 {
        self.arrived_us.saturating_sub(self.sent_us)
    }

    /// Whether it spent 5 ms or more on its link.
    pub fn is_slow(&self) -> bool {
        self.travel_us() >= 5_000
    }

    /// The standby that receives this WAL, or sends this reply.
    pub fn standby(&self) -> Option<&NodeName> {
        match self.message {
            TraceMessage::Commit | TraceMessage::Answer => None,
            TraceMessage::Wal => self.to.node(),
            TraceMessage::Written | TraceMessage::Flushed | TraceMessage::Replayed => self.from.node(),
        }
    }
}

/// Where the times were taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TraceClock {
    /// In the relays of this process.
    #[default]
    HostRelays,
    /// In the relays of the sidecar container.
    SidecarRelays,
    /// Only in the client's relay: the links between the nodes are direct.
    ClientRelay,
}

/// The primary's synchronous rule at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncSnapshot {
    /// `synchronous_standby_names`, verbatim.
    pub rule: String,
    /// `sync_state` of the standbys that are connected to the primary.
    pub states: BTreeMap<NodeName, SyncState>,
}

impl SyncSnapshot {
    /// Whether this standby's replies can release a commit.
    fn counts(&self, standby: &NodeName) -> bool {
        matches!(self.states.get(standby), Some(SyncState::Sync | SyncState::Quorum))
    }

    /// How many standbys must reply. A rule that the lab can't parse is taken to require one.
    fn required_replies(&self) -> usize {
        SyncRule::from_setting(&self.rule).map_or(1, |rule| rule.required_confirmations() as usize)
    }
}

/// What the client knows of its commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TraceOutcome {
    /// It has no answer yet.
    #[default]
    Waiting,
    Acknowledged,
    /// It was acknowledged with a warning: the wait for the standbys was cancelled.
    Cancelled,
    /// It got an error, or no answer, for this reason.
    Unknown(String),
}

/// Why the primary acknowledged a commit when it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release<'a> {
    /// The rule and the level require no reply.
    NoReplyRequired,
    /// This was the last of the required replies.
    Reply(&'a TraceEvent),
    /// This reply counted only after its standby had taken over from another.
    Takeover(&'a TraceEvent),
    /// `synchronous_standby_names` changed while the commit waited.
    RuleChanged,
    /// The relays did not see the required replies.
    Unobserved,
}

/// A traced commit, as far as it has been observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitTrace {
    /// The operation that started it. The trace of a blocked commit outlasts the operation.
    pub op: OpId,
    pub plan: TracePlan,
    pub clock: TraceClock,
    /// The rule just before `COMMIT`.
    pub at_commit: SyncSnapshot,
    /// The rule just after the answer; until then, the latest.
    pub at_answer: SyncSnapshot,
    /// The end of the commit record, once a relay has seen it.
    pub commit_lsn: Option<Lsn>,
    /// In the order of [`TraceEvent::at_us`].
    pub events: Vec<TraceEvent>,
    pub outcome: TraceOutcome,
    /// Microseconds from `COMMIT` until this state was reported.
    pub elapsed_us: u64,
    /// When the model received this state.
    #[serde(default)]
    pub reported_at: Stamp,
}

impl CommitTrace {
    /// A commit that is about to be sent.
    pub fn new(op: OpId, plan: TracePlan, clock: TraceClock, rule: SyncSnapshot) -> Self {
        Self {
            op,
            plan,
            clock,
            at_commit: rule.clone(),
            at_answer: rule,
            commit_lsn: None,
            events: Vec::new(),
            outcome: TraceOutcome::Waiting,
            elapsed_us: 0,
            reported_at: Stamp::default(),
        }
    }

    /// The primary's answer to the client.
    pub fn answer(&self) -> Option<&TraceEvent> {
        self.events.iter().find(|event| event.message == TraceMessage::Answer)
    }

    /// Microseconds that the client waited, or has waited by `now`.
    pub fn wait_us(&self, now: Stamp) -> u64 {
        let since_report = if self.outcome == TraceOutcome::Waiting {
            now.us_since(self.reported_at)
        } else {
            0
        };
        self.answer()
            .map_or(self.elapsed_us + since_report, |answer| answer.arrived_us)
    }

    /// The stage that the synchronous standbys must report; None if the commit waits for no standby.
    pub fn required_stage(&self) -> Option<TraceMessage> {
        if self.at_commit.required_replies() == 0 {
            return None;
        }

        match self.plan.level {
            CommitLevel::Off | CommitLevel::Local => None,
            CommitLevel::RemoteWrite => Some(TraceMessage::Written),
            CommitLevel::On => Some(TraceMessage::Flushed),
            CommitLevel::RemoteApply => Some(TraceMessage::Replayed),
        }
    }

    /// The first reply in which a standby reports this stage or a later one.
    pub fn first_reply(&self, standby: &NodeName, stage: TraceMessage) -> Option<&TraceEvent> {
        self.events
            .iter()
            .find(|e| e.message.is_reply() && e.message >= stage && e.standby() == Some(standby))
    }

    /// The replies that count under a rule, in the order of their arrival.
    fn confirmations(&self, rule: &SyncSnapshot) -> Vec<&TraceEvent> {
        let counted = self.plan.standbys.iter().filter(|standby| rule.counts(&standby.node));
        let mut replies: Vec<_> = counted
            .filter_map(|s| self.first_reply(&s.node, self.required_stage()?))
            .collect();
        replies.sort_by_key(|reply| reply.arrived_us);
        replies
    }

    /// Why the commit was acknowledged; None if it wasn't, or only with a warning.
    pub fn release(&self) -> Option<Release<'_>> {
        if self.outcome != TraceOutcome::Acknowledged {
            return None;
        }

        let answer = self.answer()?;
        if self.required_stage().is_none() {
            return Some(Release::NoReplyRequired);
        }

        let last_required = |rule: &SyncSnapshot| {
            let index = rule.required_replies().checked_sub(1)?;
            let reply = *self.confirmations(rule).get(index)?;
            (reply.arrived_us <= answer.sent_us).then_some(reply)
        };
        let was_potential = |reply: &&TraceEvent| {
            reply.standby().and_then(|node| self.at_commit.states.get(node)) == Some(&SyncState::Potential)
        };

        Some(if let Some(reply) = last_required(&self.at_commit) {
            Release::Reply(reply)
        } else if self.at_answer.rule != self.at_commit.rule {
            Release::RuleChanged
        } else if let Some(reply) = last_required(&self.at_answer) {
            let successor = self.confirmations(&self.at_answer).into_iter().find(was_potential);
            successor.map_or(Release::Reply(reply), Release::Takeover)
        } else {
            Release::Unobserved
        })
    }

    /// The reply that released the commit, if one did.
    pub fn releasing_reply(&self) -> Option<&TraceEvent> {
        match self.release()? {
            Release::Reply(reply) | Release::Takeover(reply) => Some(reply),
            Release::NoReplyRequired | Release::RuleChanged | Release::Unobserved => None,
        }
    }

    /// How many more replies a waiting commit needs, and the standbys that could send them. None if that can't be
    /// observed.
    pub fn missing_replies(&self) -> Option<(usize, Vec<&NodeName>)> {
        let is_observable = self.clock != TraceClock::ClientRelay && self.answer().is_none();
        if !is_observable || self.outcome != TraceOutcome::Waiting {
            return None;
        }

        let stage = self.required_stage()?;
        let latest = &self.at_answer;
        let rule = SyncRule::from_setting(&latest.rule)?;
        let count = latest
            .required_replies()
            .saturating_sub(self.confirmations(latest).len());
        if count == 0 {
            return None;
        }

        // Under FIRST no other standby counts while enough synchronous ones are connected.
        let synchronous = latest
            .states
            .values()
            .filter(|state| **state == SyncState::Sync)
            .count();
        let has_enough_standbys = synchronous >= latest.required_replies();
        let could_reply = |standby: &&TracedStandby| {
            standby.upstream == self.plan.primary
                && rule.matches_standby(&standby.application_name)
                && (latest.counts(&standby.node) || !has_enough_standbys)
                && self.first_reply(&standby.node, stage).is_none()
        };

        let candidates = self.plan.standbys.iter().filter(could_reply);
        Some((count, candidates.map(|standby| &standby.node).collect()))
    }
}

impl TraceClock {
    /// Where the times were taken, and what is missing.
    pub fn description(self) -> &'static str {
        match self {
            Self::HostRelays => "All times were measured by the relays on this host, using one clock.",
            Self::SidecarRelays => "All times were measured by the relays in the sidecar, using one clock.",
            Self::ClientRelay => "The links between the nodes are direct, so WAL and replies can't be observed.",
        }
    }
}
