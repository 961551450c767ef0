//! A finding: a node's symptom, what it is about, and its cause.

use crate::cluster::command::Command;
use crate::cluster::log::logged_errors::{LoggedError, ShutdownRequest};
use crate::cluster::nodes::inspection::{PublisherState, Tables, Wait, XminHolder};
use crate::cluster::nodes::sample::{LockWait, SenderRow, SlotRow};
use crate::cluster::nodes::setup::SampledSubscription;
use crate::cluster::nodes::standby_settings::PauseReason;
use crate::cluster::symptom::{Level, Symptom};
use crate::vocabulary::durations::format_elapsed;
use crate::vocabulary::text::format_bytes;
use crate::{Node, NodeName};

/// One thing that isn't healthy about a node.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding<'a> {
    pub node: &'a Node,
    pub symptom: Symptom,
    pub subject: Subject<'a>,
    /// Its upstream, or the publisher of the subscription.
    pub peer: Option<&'a NodeName>,
    pub cause: Cause<'a>,
}

/// The part of a node that has the symptom.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Subject<'a> {
    Node,
    Subscription(&'a SampledSubscription),
    /// A planned subscription to this publisher that doesn't exist.
    MissingSubscription(&'a NodeName),
    Slot(&'a SlotRow),
    Xmin(&'a XminHolder),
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
    ShutDown(&'a ShutdownRequest),
    Killed,
    Frozen,
    Shutdown(ShutdownCause),
    /// It has been a primary, or has followed another one.
    OwnHistory,
    NoConninfo,
    /// Its upstreams stream from each other.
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
    /// The observation that shows the symptom also explains it, as with a slot that nobody uses.
    Evident,
    Unknown,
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
            Subject::Subscription(row) => subscription_key(row),
            Subject::MissingSubscription(publisher) => format!("publisher {publisher}"),
            Subject::Slot(row) => format!("slot {}", row.name),
            Subject::Xmin(holder) => format!("xmin {}", holder.name()),
        }
    }

    /// The name of its subscription, slot or WAL sender.
    fn subject_name(&self) -> &str {
        match self.subject {
            Subject::Node | Subject::MissingSubscription(_) => "",
            Subject::Subscription(row) => &row.name,
            Subject::Slot(row) => &row.name,
            Subject::Xmin(holder) => holder.name(),
        }
    }

    /// What is wrong, in a few words and without the cause.
    pub fn summary(&self) -> String {
        let name = &self.node.name;
        let peer = self.peer.map_or("any node", NodeName::as_str);
        let subject = self.subject_name();
        match self.symptom {
            Symptom::Empty => format!("{name} has no server"),
            Symptom::Starting => format!("{name} is starting"),
            Symptom::Stopping => format!("{name} is still shutting down"),
            Symptom::Down => format!("{name} is down"),
            Symptom::Frozen => format!("{name} is frozen"),
            Symptom::NoAnswer => format!("{name} doesn't answer"),
            Symptom::NoLogin => format!("{name} refuses new connections"),
            Symptom::SecondPrimary => format!("{name} is a primary too"),
            Symptom::Diverged => format!("{name} has diverged from {peer}"),
            Symptom::NotConnected if self.cause == Cause::Circle => format!("{name} gets no WAL from a primary"),
            Symptom::NotConnected => match self.subject {
                Subject::Subscription(_) => format!("{subject} on {name} receives nothing"),
                Subject::MissingSubscription(_) => format!("{name} receives nothing from {peer}"),
                Subject::Node | Subject::Slot(_) | Subject::Xmin(_) => format!("{name} doesn't stream from {peer}"),
            },
            Symptom::NotReplaying => format!("{name} doesn't replay"),
            Symptom::NotArchiving => format!("{name} doesn't archive: pg_wal +{}", self.unarchived_size()),
            Symptom::CannotApply => match self.peer {
                Some(peer) => format!("{name} can't apply a change of {peer}"),
                None => format!("{name} can't apply a change"),
            },
            Symptom::NotApplying => format!("{subject} on {name} makes no progress"),
            Symptom::NotCopying => format!("{subject} on {name} doesn't finish copying its tables"),
            Symptom::LacksTables => format!("{subject} on {name} doesn't get all tables"),
            Symptom::RowsDiffer => format!("the rows of {name} and {peer} differ"),
            Symptom::CommitsWait => format!("commits wait on {name}"),
            Symptom::WritesFail => format!("writes fail on {name}"),
            Symptom::CannotRestore => "a restore would miss writes".to_owned(),
            Symptom::NoPatroni => format!("Patroni doesn't run on {name}"),
            Symptom::NoApi => format!("Patroni on {name} doesn't answer"),
            Symptom::OtherScope => format!("Patroni on {name} is in another cluster"),
            Symptom::NoEtcd => format!("Patroni on {name} can't use etcd"),
            Symptom::NoLeader => format!("{name} sees no leader"),
            Symptom::Behind => match (self.subject, self.node.progress.lag) {
                (Subject::Node, Some(lag)) => {
                    format!(
                        "{name} is {} and {} behind",
                        format_bytes(lag.bytes),
                        format_elapsed(lag.ms)
                    )
                }
                _ => format!("{subject} on {name} is behind"),
            },
            Symptom::Unchecked => format!("it is unknown whether {subject} on {name} gets all rows"),
            Symptom::CommitsWouldWait => format!("a commit would wait on {name}"),
            Symptom::ForeignSender => format!("the rule on {name} may count a connection that is no standby"),
            Symptom::LockWait => format!("sessions wait for a lock on {name}"),
            Symptom::SlotKeepsWal => format!("the slot {subject} keeps {} of WAL on {name}", self.kept_size()),
            Symptom::SlotLost => format!("the slot {subject} on {name} is lost"),
            Symptom::HoldsVacuum => format!("{subject} holds back VACUUM on {name}"),
            Symptom::ArchiverBehind => format!("archiving on {name} is behind: pg_wal +{}", self.unarchived_size()),
            Symptom::ArchiveFull => "the archive is full".to_owned(),
            Symptom::NotStored => format!("the archive gets nothing from {name}"),
            Symptom::RestoreIncomplete => format!("{name} lacks acknowledged writes"),
            Symptom::CopyWaits => format!("a copy of {name} makes no progress"),
            Symptom::HasTarget => format!("{name} has a recovery target"),
            Symptom::NoFailover => format!("no standby would take over from {name}"),
            Symptom::CannotLead => format!("{name} can't become the leader"),
        }
    }

    /// The journal's sentence for when it is over; None where an event of its own says so, such as a start.
    pub(crate) fn describe_end(&self) -> Option<String> {
        let name = &self.node.name;
        let subject = self.subject_name();
        Some(match (self.subject, self.symptom) {
            (Subject::Subscription(_), Symptom::NotConnected | Symptom::CannotApply | Symptom::NotApplying) => {
                format!("{subject} on {name} receives changes again")
            }
            (Subject::Slot(_), Symptom::SlotKeepsWal) => {
                format!("the slot {subject} no longer makes {name} keep much WAL")
            }
            (Subject::Xmin(_), _) => format!("{subject} no longer holds back VACUUM on {name}"),
            (Subject::Node, Symptom::NotReplaying) => format!("{name} replays again"),
            (Subject::Node, Symptom::Behind) => format!("{name} is no longer far behind"),
            (_, Symptom::NotArchiving) => format!("{name} archives again"),
            (_, Symptom::ArchiveFull) => "the archive has space again".to_owned(),
            (_, Symptom::LockWait) => format!("no session on {name} waits for a lock any more"),
            (_, Symptom::ForeignSender) => format!("the rule on {name} counts no other connection any more"),
            _ => return None,
        })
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

/// The [`Finding::subject_key`] of a subscription.
pub(crate) fn subscription_key(row: &SampledSubscription) -> String {
    format!("subscription {} in {}", row.name, row.database)
}
