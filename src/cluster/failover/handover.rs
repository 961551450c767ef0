//! Handovers (failovers and switchovers): the duration of each phase, and the resulting timelines.

use std::collections::BTreeSet;

use replab_data::text::joined;
use replab_data::{Lsn, NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::failover::detector::FailoverCause;

/// One timeline of the cluster's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    pub id: u32,
    /// The number of the timeline it forked off; None for the first.
    pub parent: Option<u32>,
    /// Where it forked.
    pub fork: Option<Lsn>,
    /// The node that was promoted.
    pub node: NodeName,
    /// When the lab learned of it.
    pub at: Stamp,
    /// Index in `Group::timelines` of the one it forked off, as two may have one number; None if unknown.
    pub parent_index: Option<usize>,
}

/// Why another node became the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoverKind {
    /// The primary was gone.
    Failover(FailoverCause),
    /// The primary was asked to step down.
    #[default]
    Switchover,
}

/// What the current poll is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PollPurpose {
    /// To see whether enough standbys answer: the old primary may still run and write, and is fenced before one is
    /// elected.
    Quorum,
    /// To elect: the old primary has ended, or isn't to be fenced.
    #[default]
    Elect,
    /// To fence the old primary, which may still run, and then to elect.
    FenceAndElect,
}

/// One failover or switchover, in progress or finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The operation that does it.
    pub op: OpId,
    pub kind: HandoverKind,
    pub old: Option<NodeName>,
    pub new: Option<NodeName>,
    /// When it began: the fault, or the moment the primary was asked to stop.
    pub started_at: Stamp,
    /// Since when the clients' commits had been blocked by then, if they were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked_since: Option<Stamp>,
    /// Whether `started_at` is the moment of the fault; else the primary was last seen healthy then.
    pub exact: bool,
    /// When the fault was detected; for a switchover, when the old primary was down.
    pub detected: Option<Stamp>,
    /// When the old primary was fenced and the new one chosen; for a switchover, when the new one was known to have
    /// everything.
    pub elected: Option<Stamp>,
    /// When the new primary accepted writes.
    pub promoted: Option<Stamp>,
    /// When every standby that answers followed it.
    pub repointed: Option<Stamp>,
    /// When a write was first acknowledged there.
    pub acked: Option<Stamp>,
    /// Whether the writer was idle for a part of the time until then, so that this time says nothing of the cluster.
    pub idle: bool,
    /// Whether the journal has reported the timings.
    pub reported: bool,
    /// The standbys that the election waits for.
    pub waits_for: Vec<String>,
    /// What the current poll is for.
    pub purpose: PollPurpose,
    /// Whether no standby has followed the new primary.
    pub alone: bool,
    /// The standbys that didn't stream from the new primary when it ended.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub not_following: BTreeSet<NodeName>,
    /// Why it ended without a new primary, if so.
    pub failed: Option<String>,
    /// Whether that was because the old primary recovered, or another was promoted manually.
    pub cancelled: bool,
    /// Why the new primary may lack writes under a durability guarantee, if so.
    pub loss_risk: Option<String>,
    /// Why it may lack writes that an earlier rule guaranteed, if so. That doesn't make the election unsafe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_rule_risk: Option<String>,
    /// The old primary's `synchronous_standby_names`, once the new one has been promoted.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub old_rule: String,
    /// The end of the elected standby's WAL, where its timeline is going to begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub elected_at_lsn: Option<Lsn>,
    /// The unlogged tables, which are empty on the new primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlogged_tables: Vec<String>,
    /// Whether Patroni has made it, and the lab has only observed it. Detection then lasts until the lease ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_patroni: bool,
}

/// The phases in milliseconds, each from the end of the one before; None if not reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PhaseTimes {
    /// For how long commits had been blocked before the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    blocked_ms: Option<f64>,
    /// Until the fault was detected; for a switchover, until the old primary was down.
    pub detection_ms: Option<f64>,
    /// Until the new primary was chosen, fencing included.
    pub election_ms: Option<f64>,
    /// Until it accepted writes.
    pub promotion_ms: Option<f64>,
    /// From then until the first acknowledged write.
    pub first_ack_ms: Option<f64>,
    /// From the promotion until all other standbys followed, in parallel with the first write.
    pub repoint_ms: Option<f64>,
    /// From the fault, or from the start of that block, to the first acknowledged write.
    pub rto_ms: Option<f64>,
}

impl Handover {
    /// When the fault was detected; until then, when the handover began.
    pub(crate) fn detected_or_started_at(&self) -> Stamp {
        self.detected.unwrap_or(self.started_at)
    }

    /// When the time without writes began.
    pub(crate) fn writes_stopped_at(&self) -> Stamp {
        self.blocked_since.unwrap_or(self.started_at)
    }

    /// How long each phase took.
    pub fn phase_times(&self) -> PhaseTimes {
        let ms = |from: Option<Stamp>, to: Option<Stamp>| Some(to?.us_since(from?) as f64 / 1e3);
        let acked = if self.idle { None } else { self.acked };
        PhaseTimes {
            blocked_ms: ms(self.blocked_since, Some(self.started_at)),
            detection_ms: ms(Some(self.started_at), self.detected),
            election_ms: ms(self.detected, self.elected),
            promotion_ms: ms(self.elected, self.promoted),
            first_ack_ms: ms(self.promoted, acked),
            repoint_ms: ms(self.promoted, self.repointed),
            rto_ms: ms(Some(self.writes_stopped_at()), acked),
        }
    }

    /// The names of the first three phases.
    pub(crate) fn phase_names(&self) -> [&'static str; 3] {
        match self.kind {
            HandoverKind::Failover(_) if self.by_patroni => ["lease", "election", "promotion"],
            HandoverKind::Switchover if self.by_patroni => ["stop", "election", "promotion"],
            HandoverKind::Failover(_) => ["detection", "election", "promotion"],
            HandoverKind::Switchover => ["stop", "catch-up", "promotion"],
        }
    }

    /// The timings as a sentence, once there is a first write and all standbys follow.
    pub fn timing_summary(&self) -> Option<String> {
        if self.by_patroni {
            return self.patroni_timing_summary();
        }

        let times = self.phase_times();
        let old = self.old.as_ref().map_or("no node", NodeName::as_str);
        let new = self.new.as_ref()?;
        let parts = [times.detection_ms, times.election_ms, times.promotion_ms];
        let parts = self
            .phase_names()
            .into_iter()
            .zip(parts)
            .filter_map(|(name, ms)| Some(format!("{name} {:.0}", ms?)));

        let from = match self.kind {
            HandoverKind::Switchover => "from the request",
            HandoverKind::Failover(_) if self.exact => "from the fault",
            HandoverKind::Failover(_) => "from the last good probe",
        };

        let followers = if self.not_following.is_empty() {
            "the others".to_owned()
        } else {
            format!("all but {}", joined(&self.not_following, ", "))
        };
        let others = if self.alone {
            String::new()
        } else {
            format!("; {followers} followed {:.0} ms after the promotion", times.repoint_ms?)
        };
        let parts = joined(parts, ", ");
        if self.idle {
            let why = "client downtime is unknown, because the writer was paused";
            return Some(format!("{old} to {new}: {parts} ms {from}; {why}{others}"));
        }

        let total = times.rto_ms?;
        let first = times.first_ack_ms?;
        let (from, parts) = match times.blocked_ms {
            Some(blocked) => (
                "from the first blocked commit",
                format!("blocked {blocked:.0}, {parts}"),
            ),
            None => (from, parts),
        };
        Some(format!(
            "{old} to {new}: {total:.0} ms {from} to the first acknowledged write ({parts}, first write {first:.0}){others}"
        ))
    }
}
