//! Which timeout ends a silent link, and when: `wal_sender_timeout` on the upstream's side, `wal_receiver_timeout` on
//! the standby's, each counted from the last message that this side received. Until then PostgreSQL calls the link
//! streaming on both sides (`docs/reference/facts.md`, "Cutting the network"). A closed connection is noticed at once and never
//! counted here.

use replab_data::NodeName;
use replab_data::network::links::{LinkFault, LinkFaultKind};
use replab_data::terms::Stream;

use crate::failover::detector::FailoverCause;
use crate::replication::silence::SILENT_US;
use crate::replication::status::LinkStatus;
use crate::{Fault, Group, Model, Node};

/// A server that will give up on another one unless a message comes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeoutCountdown {
    /// The server that gives up.
    pub by: NodeName,
    /// The server that is silent.
    pub on: NodeName,
    /// The timeout's setting.
    pub setting: &'static str,
    /// Its value in milliseconds; 0 turns it off, and then the silence is never noticed.
    pub timeout_ms: u64,
    /// Milliseconds since the last message.
    pub silent_ms: u64,
}

impl TimeoutCountdown {
    /// Milliseconds until the server gives up; None if it never does.
    pub fn left_ms(&self) -> Option<u64> {
        (self.timeout_ms > 0).then(|| self.timeout_ms.saturating_sub(self.silent_ms))
    }
}

impl Group {
    /// The standbys that can show whether this primary is cut off. With a forked history or a lost slot one gets
    /// nothing anyway.
    pub(crate) fn standbys_able_to_stream(&self, primary: &NodeName) -> Vec<NodeName> {
        let can_show = |n: &&Node| !self.has_diverged(n) && !self.slot_of(n).is_some_and(|s| s.is_lost());
        self.standbys_of(primary)
            .filter(can_show)
            .map(|n| n.name.clone())
            .collect()
    }
}

impl Model<'_> {
    /// All running timeouts of links, the soonest first. The failure detector has its own probes and timeout
    /// ([`Model::ms_until_failover`]).
    pub fn link_timeout_countdowns(self) -> Vec<TimeoutCountdown> {
        let both = |standby| [self.sender_countdown(standby), self.receiver_countdown(standby)];
        let mut all: Vec<TimeoutCountdown> = self.nodes.iter().flat_map(both).flatten().collect();
        all.sort_by_key(|c| c.left_ms().unwrap_or(u64::MAX));
        all
    }

    /// The countdown of an upstream that hears nothing from this standby. At its end the WAL sender ends, and only then
    /// does its row leave `pg_stat_replication`.
    pub fn sender_countdown(self, standby: &Node) -> Option<TimeoutCountdown> {
        let upstream = self.upstream_of(standby).filter(|u| u.is_responding())?;
        let sample = upstream.sample.as_ref()?;
        let age_us = self.sender_of(upstream, standby).row()?.reply_age_us?;
        let [down, back] = self.link_faults(upstream, standby);

        // Behind a cut toward it a standby confirms nothing, but its regular replies arrive, and each restarts the
        // upstream's timeout.
        let still_replies = down.cut && !back.cut && age_us <= self.reply_due_us(upstream, Some(standby));
        let silent = matches!(self.standby_status(standby).link, LinkStatus::LastKnown { .. }) && !still_replies;
        let is_known_cut = back.cut && age_us > self.silence_threshold_us(upstream, standby);
        (silent || is_known_cut).then(|| TimeoutCountdown {
            by: upstream.name.clone(),
            on: standby.name.clone(),
            setting: "wal_sender_timeout",
            timeout_ms: sample.settings.wal_sender_timeout_ms,
            silent_ms: self.current_age_ms(age_us, upstream),
        })
    }

    /// The countdown of this standby while it hears nothing from its upstream. At its end the WAL receiver ends, and a
    /// new one connects.
    pub fn receiver_countdown(self, standby: &Node) -> Option<TimeoutCountdown> {
        if !standby.is_responding() {
            return None;
        }

        let sample = standby.sample.as_ref()?;
        let age_us = sample
            .receiver
            .as_ref()
            .filter(|r| r.status == Stream::Streaming)?
            .last_msg_age_us?;
        let upstream = self.upstream_of(standby)?;
        let timeout_ms = sample.settings.wal_receiver_timeout_ms;
        let silent = self.silence_us(age_us, standby) > self.receiver_grace_us(standby, upstream, timeout_ms);
        silent.then(|| TimeoutCountdown {
            by: standby.name.clone(),
            on: upstream.name.clone(),
            setting: "wal_receiver_timeout",
            timeout_ms,
            silent_ms: self.current_age_ms(age_us, standby),
        })
    }

    /// How long a WAL receiver's silence means nothing: a moment where the heartbeat arrives or the lab knows of a
    /// fault; else half of its timeout, when the receiver itself asks for a reply (manual, "Standby Servers").
    fn receiver_grace_us(self, standby: &Node, upstream: &Node, timeout_ms: u64) -> i64 {
        let cut = self.faults_in_effect(&upstream.name, &standby.name).cut;
        if cut || upstream.is_frozen() || upstream.is_down() || self.has_heartbeat(upstream) {
            SILENT_US
        } else {
            i64::try_from(timeout_ms * 500)
                .unwrap_or(i64::MAX)
                .saturating_add(1_000_000)
        }
    }

    /// An age that a node's last sample reported, plus the time since that sample.
    fn current_age_ms(self, age_us: i64, reported_by: &Node) -> u64 {
        let sampled_at = reported_by.sampled_at.unwrap_or(self.shared.now);
        age_us.max(0).unsigned_abs() / 1_000 + self.shared.now.ms_since(sampled_at)
    }

    /// Milliseconds until a server notices this fault; None if it was noticed already or never will be.
    pub fn ms_until_fault_noticed(self, fault: &Fault) -> Option<u64> {
        let about = |c: &TimeoutCountdown| match fault {
            Fault::Link(LinkFault {
                from,
                to,
                kind: LinkFaultKind::Cut,
                ..
            }) => [[from.node(), to.node()], [to.node(), from.node()]].contains(&[Some(&c.by), Some(&c.on)]),
            Fault::Isolated(end) => end.node().is_some_and(|n| [&c.by, &c.on].contains(&n)),
            Fault::CutOff(regions) => {
                let is_in = |name| self.shared.regions.region(name) == regions.first();
                is_in(&c.by) != is_in(&c.on)
            }
            Fault::Frozen(n) => &c.on == n,
            // A server that dies is noticed at once, except behind another fault, which has a timeout of its own.
            Fault::Down(_)
            | Fault::Link(_)
            | Fault::ReplayPaused(_)
            | Fault::ReplayStopped(..)
            | Fault::AtRecoveryTarget(_)
            | Fault::ArchiveFails(_)
            | Fault::Service(..)
            | Fault::SegmentLost(_)
            | Fault::Rival(_) => false,
        };
        self.link_timeout_countdowns()
            .iter()
            .filter(|c| about(c))
            .find_map(TimeoutCountdown::left_ms)
    }

    /// Milliseconds until the failure detector declares the primary dead, and why it will.
    pub fn ms_until_failover(self) -> Option<(FailoverCause, u64)> {
        if self.active_handover().is_some() {
            return None;
        }

        let primary = self.primary.as_ref()?;
        self.detector
            .time_to_detection(self.shared.now, primary, &self.standbys_able_to_stream(primary))
    }

    /// The countdown of the server that the clients write to, for a silent standby that commits wait for.
    pub fn sync_standby_countdown(self) -> Option<TimeoutCountdown> {
        let needs = self.required_standbys();
        let standbys = self
            .nodes
            .iter()
            .filter(|n| n.upstream.as_ref() == self.write_target_name());
        let waited = standbys.filter(|n| needs.includes_standby(n.application_name()));
        waited
            .filter_map(|n| self.sender_countdown(n))
            .find(|c| c.timeout_ms > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cluster, LabStage};
    use replab_data::network::links::{LinkEnd, LinkSelector};
    use replab_data::nodes::sample::{NodeSettings, NodeState, ReceiverRow, Role, Sample, SenderRow};
    use replab_data::{Lsn, Stamp};

    fn sample(role: Role) -> Sample {
        Sample {
            role,
            timeline: 1,
            system_identifier: 7,
            lab_marker: None,
            wal: Lsn(1_000),
            flushed: None,
            replayed: None,
            replay_paused: false,
            replay_age_us: None,
            start_epoch_us: 0,
            checkpoint: None,
            senders: Vec::new(),
            receiver: None,
            slots: Vec::new(),
            waiting: Vec::new(),
            settings: NodeSettings {
                wal_sender_timeout_ms: 5_000,
                wal_receiver_timeout_ms: 4_000,
                wal_receiver_status_interval_ms: 10_000,
                ..NodeSettings::default()
            },
            limits: None,
            archiver: None,
            setup: None,
            took_us: 0,
        }
    }

    /// p and s1, sampled 100 ms ago, when s1's last reply and s1's last message were this old; the heartbeat beats.
    fn model(reply_age_ms: i64, message_age_ms: i64) -> Cluster {
        let lsn = Some(Lsn(900));
        let sender = SenderRow {
            name: "s1".into(),
            pid: 1,
            state: "streaming".into(),
            sync_state: "async".into(),
            sent: lsn,
            write: lsn,
            flush: lsn,
            replay: lsn,
            write_lag_us: None,
            flush_lag_us: None,
            replay_lag_us: None,
            reply_age_us: Some(reply_age_ms * 1_000),
        };

        let receiver = ReceiverRow {
            status: "streaming".into(),
            sender: String::new(),
            slot: None,
            received_tli: Some(1),
            last_msg_age_us: Some(message_age_ms * 1_000),
        };
        let mut p = Node::new("p".parse().unwrap(), None);
        let mut s1 = Node::new("s1".parse().unwrap(), Some("p".parse().unwrap()));
        p.sample = Some(Sample {
            senders: vec![sender],
            ..sample(Role::Primary)
        });
        s1.sample = Some(Sample {
            receiver: Some(receiver),
            ..sample(Role::Standby)
        });
        let mut nodes = vec![p, s1];
        for node in &mut nodes {
            node.state = NodeState::Running;
            node.sampled_at = Some(Stamp(9_900_000));
        }

        let primary = Some("p".parse().unwrap());
        let mut model = Cluster::from(Group {
            nodes,
            primary,
            heartbeat: true,
            ..Group::default()
        });
        (model.shared.now, model.shared.stage) = (Stamp(10_000_000), LabStage::Live);
        model
    }

    fn left(model: Model) -> Vec<String> {
        model
            .link_timeout_countdowns()
            .iter()
            .map(|c| format!("{}>{} {:?}", c.by, c.on, c.left_ms()))
            .collect()
    }

    #[test]
    fn each_side_counts_from_its_last_received_message() {
        assert_eq!(left(model(40, 40).first_group()), [""; 0]);
        assert_eq!(
            left(model(1_900, 1_500).first_group()),
            ["s1>p Some(2400)", "p>s1 Some(3000)"]
        );
        assert_eq!(
            left(model(9_000, 40).first_group()),
            ["p>s1 Some(0)"],
            "it is over, but not yet seen to be"
        );
    }

    /// With one direction cut, the side that still receives messages has no countdown.
    #[test]
    fn one_way_cut_starts_one_countdown() {
        let cut = |from: usize, to: usize, (reply_age_ms, message_age_ms)| {
            let mut model = model(reply_age_ms, message_age_ms);
            let ends = [from, to].map(|i| LinkEnd::Node(model.groups[0].nodes[i].name.clone()));
            model.shared.links.inject(vec![ends.into()], LinkFaultKind::Cut);
            left(model.first_group())
        };
        assert_eq!(cut(0, 1, (1_900, 1_900)), ["s1>p Some(2000)"]);
        assert_eq!(cut(1, 0, (1_900, 40)), ["p>s1 Some(3000)"]);
    }

    #[test]
    fn zero_timeout_never_expires() {
        let mut model = model(1_900, 40);
        model.groups[0].nodes[0]
            .sample
            .as_mut()
            .unwrap()
            .settings
            .wal_sender_timeout_ms = 0;
        assert_eq!(left(model.first_group()), ["p>s1 None"]);
        assert_eq!(model.first_group().sync_standby_countdown(), None);
    }

    #[test]
    fn frozen_nodes_have_no_countdown() {
        let mut model = model(1_900, 1_900);
        model.groups[0].nodes[1].state = NodeState::Frozen;
        assert_eq!(left(model.first_group()), ["p>s1 Some(3000)"]);
        assert_eq!(
            model
                .first_group()
                .ms_until_fault_noticed(&Fault::Frozen("s1".parse().unwrap())),
            Some(3_000)
        );
        model.groups[0].nodes[0].state = NodeState::Frozen;
        assert_eq!(left(model.first_group()), [""; 0]);
    }

    #[test]
    fn without_heartbeat_only_a_known_fault_starts_a_countdown() {
        let mut model = model(1_900, 1_900);
        model.groups[0].heartbeat = false;
        assert_eq!(left(model.first_group()), [""; 0]);
        let p = model.groups[0].nodes[0].name.clone();
        let s1 = model.groups[0].nodes[1].name.clone();
        let p = LinkEnd::Node(p);
        let s1 = LinkEnd::Node(s1);
        model.shared.links.inject(
            LinkSelector::Between(p.clone(), s1.clone()).directed_pairs([].iter()),
            LinkFaultKind::Cut,
        );
        assert_eq!(left(model.first_group()), ["s1>p Some(2000)", "p>s1 Some(3000)"]);
        let cut = LinkFault {
            from: p,
            to: s1,
            both: true,
            kind: LinkFaultKind::Cut,
        };

        assert_eq!(
            model.first_group().ms_until_fault_noticed(&Fault::Link(cut)),
            Some(2_000)
        );
    }
}
