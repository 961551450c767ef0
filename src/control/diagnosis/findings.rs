//! A finding: a node's symptom, what it is about, and its cause.

use replab_cluster::Node;
use replab_cluster::command::Command;
use replab_cluster::nodes::standby_settings::PauseReason;
use replab_cluster::symptom::{Level, Symptom};
use replab_data::NodeName;
use replab_data::archive::segment::Segment;
use replab_data::durations::format_elapsed;
use replab_data::log::known_errors::is_lasting_refusal;
use replab_data::log::logged_errors::{LoggedError, ShutdownRequest};
use replab_data::log::pattern;
use replab_data::nodes::inspection::{PublisherState, Tables, Wait, XminHolder};
use replab_data::nodes::sample::{LockWait, SenderRow, SlotRow};
use replab_data::nodes::setup::SampledSubscription;
use replab_data::text::format_bytes;

use crate::diagnosis::analysis::Analysis;

/// One thing that isn't healthy about a node.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding<'a> {
    pub node: &'a Node,
    pub symptom: Symptom,
    pub subject: Subject<'a>,
    /// Its upstream, or the publisher of the subscription.
    pub(crate) peer: Option<&'a NodeName>,
    pub cause: Cause<'a>,
}

/// The part of a node that has the symptom.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Subject<'a> {
    Node,
    Subscription(&'a SampledSubscription),
    /// A planned subscription to this publisher that doesn't exist.
    MissingSubscription(&'a NodeName),
    /// The rows that it shares with this primary of another group.
    SharedRows(&'a NodeName),
    Slot(&'a SlotRow),
    Xmin(&'a XminHolder),
    Segment(Segment),
}

/// Why a node has a symptom.
#[derive(Clone, Debug, PartialEq)]
pub enum Cause<'a> {
    /// The node's log names it.
    Logged(&'a LoggedError),
    /// The lab or its clients have got this error.
    ClientError(&'a str),
    /// One of the node's processes waits.
    Wait(&'a Wait),
    /// A WAL sender of the subscription waits on its publisher.
    PublisherWait(&'a Wait),
    Lock(&'a LockWait),
    /// This command is in progress.
    Command(&'a Command),
    /// The link to the peer has a fault.
    LinkFault,
    /// The peer is down, frozen, or doesn't answer.
    PeerUnavailable,
    /// This server, through which its WAL has to pass, gets none of the primary's.
    UpstreamCutOff(&'a Node),
    ShutDown(&'a ShutdownRequest),
    Killed,
    /// Another program has removed its container.
    Gone,
    Frozen,
    SlowShutdown(ShutdownCause),
    /// It has been a primary, or has followed another one.
    OwnHistory,
    NoConninfo,
    /// It streams from itself, or its upstreams stream from each other.
    Circle,
    Paused(PauseReason),
    /// `recovery_min_apply_delay` is set.
    ApplyDelay,
    /// The rule needs standbys that don't answer.
    Rule,
    /// A receiver that the rule names reports no flush position.
    NoFlushPosition(&'a SenderRow),
    /// This synchronous standby has the commits' WAL, and doesn't replay it.
    SlowReplay(&'a Node),
    Subscription(SubscriptionCause<'a>),
    Archive(ArchiveCause),
    Failover(FailoverObstacle<'a>),
    /// etcd has no quorum, or the link to it has a fault.
    EtcdFault,
    /// What else the lab has observed of Patroni and etcd.
    Patroni,
    /// The check that finds the symptom also explains it, as with a slot that nobody uses.
    Explained(Box<Analysis>),
    Unknown,
}

impl From<Analysis> for Cause<'_> {
    fn from(analysis: Analysis) -> Self {
        Self::Explained(Box::new(analysis))
    }
}

/// What a server that is shutting down waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShutdownCause {
    /// In smart mode, the end of all sessions.
    Clients,
    /// Standbys and subscribers that are slow to confirm its WAL.
    Receivers,
    Archiver,
}

impl Cause<'_> {
    /// Whether it keeps the lab's heartbeat from a subscriber, although other changes may arrive.
    fn lets_some_changes_arrive(&self) -> bool {
        matches!(
            self,
            Self::Subscription(SubscriptionCause::HeartbeatLeftOut | SubscriptionCause::NotPublished(_))
        )
    }
}

/// Why rows don't arrive, if no log and no wait says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionCause<'a> {
    Disabled,
    Dropped,
    /// The primaries send each other's changes on for ever.
    ForwardingLoop,
    PublicationMissing(&'a PublisherState),
    /// These tables were published after its last refresh.
    NotRefreshed(&'a Tables),
    /// These tables of the subscription have left its publications.
    NotPublished(&'a Tables),
    PublicationEmpty,
    /// Its worker keeps up with the publisher's WAL, and yet the lab's heartbeat doesn't arrive.
    HeartbeatLeftOut,
    /// Why the lab can't read its catalogs.
    Unreadable(&'a str),
}

/// Why archiving fails, or a restore wouldn't get all writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveCause {
    /// `archive fail` has broken its `archive_command`.
    BrokenCommand,
    /// `archive lose` has taken out a segment.
    LostSegment,
    Full,
    Hole,
    /// The history file of this timeline is missing.
    MissingHistory(u32),
    /// The archive's newest timeline, which isn't the primary's.
    ForeignTimeline(u32),
}

/// Why a failover wouldn't happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverObstacle<'a> {
    /// No standby may be promoted.
    NoCandidate,
    /// An election would wait for standbys that don't answer.
    Election,
    /// An election would wait for standbys that have been removed.
    RemovedStandby,
    /// Only an election with `allow-loss` would go ahead without them.
    NoQuorum,
    PatroniPaused,
    Watchdog,
    /// A member has published this address for its REST API.
    ApiAddress(&'a str),
    /// A member has published this address for its PostgreSQL.
    ServerAddress(&'a str),
}

impl<'a> Finding<'a> {
    /// A finding about a node itself.
    pub(crate) fn new(node: &'a Node, symptom: Symptom, cause: Cause<'a>) -> Self {
        Self {
            node,
            symptom,
            subject: Subject::Node,
            peer: node.upstream.as_ref(),
            cause,
        }
    }

    pub(crate) fn about(self, subject: Subject<'a>) -> Self {
        Self { subject, ..self }
    }

    pub fn is_problem(&self) -> bool {
        self.symptom.level() == Level::Problem
    }

    pub(crate) fn subscription(&self) -> Option<&'a SampledSubscription> {
        if let Subject::Subscription(row) = self.subject {
            Some(row)
        } else {
            None
        }
    }

    /// What distinguishes it from the node's other findings with the same symptom.
    pub(crate) fn subject_key(&self) -> String {
        match self.subject {
            Subject::Node => String::new(),
            Subject::Subscription(row) => row.key(),
            Subject::Segment(segment) => format!("segment {segment}"),
            Subject::MissingSubscription(publisher) => format!("publisher {publisher}"),
            Subject::SharedRows(other) => format!("rows of {other}"),
            Subject::Slot(row) => format!("slot {}", row.name),
            Subject::Xmin(holder) => format!("xmin {}", holder.name()),
        }
    }

    /// The name of its subscription, slot or WAL sender.
    fn subject_name(&self) -> &str {
        match self.subject {
            Subject::Node | Subject::Segment(_) | Subject::MissingSubscription(_) | Subject::SharedRows(_) => "",
            Subject::Subscription(row) => &row.name,
            Subject::Slot(row) => &row.name,
            Subject::Xmin(holder) => holder.name(),
        }
    }

    /// What is wrong, in a few words and without the cause.
    pub fn summary(&self) -> String {
        self.fill(match (self.symptom, self.subject) {
            (Symptom::NotConnected, _) if matches!(self.cause, Cause::Circle | Cause::UpstreamCutOff(_)) => {
                "{node} isn't getting WAL from a primary"
            }
            (Symptom::NoAnswer, _) if matches!(self.cause, Cause::ClientError(why) if is_lasting_refusal(why)) => {
                "{node} refuses the lab's connections"
            }
            (Symptom::NotConnected, Subject::Subscription(_)) => {
                if self.cause.lets_some_changes_arrive() {
                    "{subject} on {node} isn't receiving all changes"
                } else {
                    "{subject} on {node} is receiving nothing"
                }
            }
            (Symptom::NotConnected, Subject::MissingSubscription(_)) => "{node} is receiving nothing from {peer}",
            (Symptom::CannotApply, _) if self.peer.is_none() => "{node} can't apply a change",
            (Symptom::Behind, Subject::Subscription(_)) => "{subject} on {node} is behind",
            (Symptom::Unchecked, Subject::Subscription(_)) => {
                "the lab can't tell if {subject} on {node} is getting all rows"
            }
            (symptom, _) => symptom.spec().summary,
        })
    }

    /// The journal's sentence for when it is over; None where an event of its own says so, such as a start.
    pub(crate) fn describe_end(&self) -> Option<String> {
        let text = match (self.subject, self.symptom) {
            (Subject::Subscription(_), Symptom::NotConnected | Symptom::CannotApply | Symptom::NotApplying) => {
                "{subject} on {node} is receiving changes again"
            }
            (Subject::Subscription(_), _) => return None,
            (_, symptom) => symptom.spec().end?,
        };
        Some(self.fill(text))
    }

    /// Fills the holes in a sentence of the table of symptoms.
    fn fill(&self, sentence: &'static str) -> String {
        let lag = self
            .node
            .progress
            .lag
            .map(|lag| format!("{} and {}", format_bytes(lag.bytes), format_elapsed(lag.ms)));
        let unarchived = self.unarchived_size();
        let kept = self.kept_size();
        let value_of = |hole: &str| match hole {
            "node" => Some(self.node.name.as_str()),
            "peer" => Some(self.peer.map_or("any node", NodeName::as_str)),
            "subject" => Some(self.subject_name()),
            "lag" => Some(lag.as_deref().unwrap_or("far")),
            "unarchived" => Some(unarchived.as_str()),
            "kept" => Some(kept.as_str()),
            _ => None,
        };
        pattern::fill(sentence, value_of).unwrap_or_else(|| sentence.to_owned())
    }

    fn unarchived_size(&self) -> String {
        format_bytes(self.node.archiver().map_or(0, |archiver| archiver.waiting_bytes))
    }

    fn kept_size(&self) -> String {
        let kept = if let Subject::Slot(row) = self.subject {
            row.kept_bytes
        } else {
            None
        };
        format_bytes(kept.map_or(0, i64::unsigned_abs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_hole_in_the_table_of_symptoms_is_filled() {
        let node = Node::new("p".parse().unwrap(), None);
        for symptom in Symptom::ALL {
            let finding = Finding::new(&node, symptom, Cause::Unknown);
            let texts = finding.summary() + &finding.describe_end().unwrap_or_default();
            assert!(!texts.contains('{'), "{texts}");
        }
    }
}
