//! What can be wrong with a node, and the possible causes.

use serde::{Deserialize, Serialize};

use crate::cluster::archive::archiver::ArchiverState;
use crate::cluster::command::Command;
use crate::cluster::log::logged_errors::{LoggedError, ShutdownRequest};
use crate::cluster::nodes::setup::SampledSubscription;
use crate::cluster::nodes::standby_settings::PauseReason;
use crate::vocabulary::terms::worded;
use crate::{Node, NodeName};

worded! {
    /// What is wrong with a node.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum ProblemState {
        /// No server has run there.
        Empty = "empty",
        Starting = "starting",
        Down = "down",
        Frozen = "frozen",
        NoAnswer = "no answer",
        SecondPrimary = "second primary",
        Diverged = "diverged",
        NotConnected = "not connected",
        NotReplaying = "not replaying",
        NotArchiving = "not archiving",
        CannotApply = "can't apply",
        CommitsWait = "commits wait",
        WritesFail = "writes fail",
        NoPatroni = "no patroni",
        NoApi = "no api",
        OtherScope = "other scope",
        NoEtcd = "no etcd",
        NoLeader = "no leader",
    }
}

/// Why a node has a problem.
#[derive(Clone, Debug, PartialEq)]
pub enum Cause<'a> {
    /// The node's log names it.
    Logged(&'a LoggedError),
    /// The lab or its clients have got this error.
    ClientError(&'a str),
    /// This command is in progress.
    Command(&'a Command),
    /// The link to the peer has a fault.
    LinkFault,
    /// The peer is down, frozen, or doesn't answer.
    PeerUnavailable,
    ShutDown(&'a ShutdownRequest),
    Killed,
    Frozen,
    /// It has been a primary, or has followed another one.
    OwnHistory,
    NoConninfo,
    Paused(PauseReason),
    /// `archive fail` has broken its `archive_command`.
    ArchiveFault,
    ArchiveFull,
    SubscriptionDisabled,
    /// The rule needs standbys that don't answer.
    Rule,
    /// etcd has no quorum, or the link to it has a fault.
    EtcdFault,
    /// What else the lab has observed of Patroni and etcd.
    Patroni,
    Unknown,
}

/// One thing that isn't healthy about a node.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem<'a> {
    pub node: &'a Node,
    pub state: ProblemState,
    /// Its upstream, or the publisher of `subscription`.
    pub peer: Option<&'a NodeName>,
    pub subscription: Option<&'a SampledSubscription>,
    pub cause: Cause<'a>,
}

impl Problem<'_> {
    /// What is wrong, in a few words and without the cause.
    pub fn summary(&self) -> String {
        let name = &self.node.name;
        let peer = self.peer.map_or("any node", NodeName::as_str);
        match self.state {
            ProblemState::Empty => format!("{name} has no server"),
            ProblemState::Starting => format!("{name} is starting"),
            ProblemState::Down => format!("{name} is down"),
            ProblemState::Frozen => format!("{name} is frozen"),
            ProblemState::NoAnswer => format!("{name} doesn't answer"),
            ProblemState::SecondPrimary => format!("{name} is a primary too"),
            ProblemState::Diverged => format!("{name} has diverged from {peer}"),
            ProblemState::NotConnected => match self.subscription {
                Some(subscription) => format!("{} on {name} receives nothing", subscription.name),
                None => format!("{name} doesn't stream from {peer}"),
            },
            ProblemState::NotReplaying => format!("{name} doesn't replay"),
            ProblemState::NotArchiving => format!("{name} doesn't archive"),
            ProblemState::CannotApply => match self.peer {
                Some(peer) => format!("{name} can't apply a change of {peer}"),
                None => format!("{name} can't apply a change"),
            },
            ProblemState::CommitsWait => format!("commits wait on {name}"),
            ProblemState::WritesFail => format!("writes fail on {name}"),
            ProblemState::NoPatroni => format!("Patroni doesn't run on {name}"),
            ProblemState::NoApi => format!("Patroni on {name} doesn't answer"),
            ProblemState::OtherScope => format!("Patroni on {name} is in another cluster"),
            ProblemState::NoEtcd => format!("Patroni on {name} can't use etcd"),
            ProblemState::NoLeader => format!("{name} sees no leader"),
        }
    }

    /// Whether the header needs a badge for it. The others show as a fault, as a warning about the archive or the leader
    /// key, or as a command in progress; or they aren't broken.
    pub(crate) fn needs_badge(&self) -> bool {
        let is_shown_as_fault = match self.cause {
            Cause::Command(_) | Cause::LinkFault | Cause::EtcdFault | Cause::PeerUnavailable => true,
            Cause::Paused(_) => !self.node.is_restored,
            Cause::Logged(_)
            | Cause::ClientError(_)
            | Cause::ShutDown(_)
            | Cause::Killed
            | Cause::Frozen
            | Cause::OwnHistory
            | Cause::NoConninfo
            | Cause::ArchiveFault
            | Cause::ArchiveFull
            | Cause::SubscriptionDisabled
            | Cause::Rule
            | Cause::Patroni
            | Cause::Unknown => false,
        };

        match self.state {
            ProblemState::Empty
            | ProblemState::Starting
            | ProblemState::Frozen
            | ProblemState::SecondPrimary
            | ProblemState::CommitsWait
            | ProblemState::NoPatroni
            | ProblemState::NoLeader => false,
            ProblemState::NotArchiving => !self.node.archiver_state().is_some_and(ArchiverState::is_warning),
            // A server that has never started is no fault.
            ProblemState::Down => !self.node.is_down(),
            ProblemState::NoAnswer
            | ProblemState::NoApi
            | ProblemState::OtherScope
            | ProblemState::NoEtcd
            | ProblemState::Diverged
            | ProblemState::NotConnected
            | ProblemState::NotReplaying
            | ProblemState::WritesFail
            | ProblemState::CannotApply => !is_shown_as_fault,
        }
    }
}
