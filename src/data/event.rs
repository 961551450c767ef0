//! What the tasks that talk to the servers report to the lab.

use crate::experiment::TestFailure;
use crate::failover::Probe;
use crate::goal_query::QueryRun;
use crate::nodes::psql::{ConnectionId, PsqlEvent};
use crate::nodes::sample::{Observation, OtherSlots};
use crate::nodes::topology::GroupName;
use crate::nodes::watch::WatchAnswer;
use crate::outcome::{Milestone, OpOutcome};
use crate::primaries::shared_rows::CheckProgress;
use crate::terms::CommitLevel;
use crate::work::exam::{Grade, Trial};
use crate::work::reads::ReadPulse;
use crate::work::shop::ShopActivity;
use crate::work::write_ids::{Ack, IdRange};
use crate::work::writer::WriterPulse;
use crate::{NodeName, OpId, Stamp, WriteId};

/// What the tasks that talk to the servers report to the lab. Each event becomes a message.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// An observation of a node, the engine, the relays or the disk.
    Observed(Observation),
    /// These writes are about to be sent.
    Tried(Vec<IdRange>),
    /// The weakest `synchronous_commit` that the commits of each [`Self::Wrote`] have had, from now on.
    CommitLevel(CommitLevel),
    /// These writes were answered.
    Wrote(Vec<(IdRange, Ack)>),
    /// This is the write that `Effect::MarkedWrite` has asked for.
    Marked(WriteId),
    /// Whether a read on this node finds the marked write; None if the node has stopped answering.
    Found(WriteId, NodeName, Option<bool>),
    Pulse(WriterPulse),
    Reads(ReadPulse),
    /// A slow operation reached this phase, on one node or as a whole. An empty text ends the phase.
    Phase(Option<NodeName>, String),
    /// Progress of a long operation.
    Reached(OpId, Milestone),
    /// The result of a probe by the failure detector.
    Probed(NodeName, Probe),
    /// The first write that this node acknowledged since it became the writer's target.
    FirstAck(NodeName),
    /// A session ended while it was idle, and the server's message; empty if the connection broke without one.
    SessionEnded(NodeName, String),
    /// A node is a standby again: what happened to those of its slots that the lab did not create.
    OtherSlots(NodeName, OtherSlots),
    /// These answers to the query that this operation began to watch have changed.
    Watched(OpId, Vec<(NodeName, WatchAnswer)>),
    /// These nodes have answered the watched query since the `Effect::ReadWatch` with this time.
    WatchRead(Stamp, Vec<NodeName>),
    /// The lab's own comparison of these two groups has started or ended.
    RowsChecked([GroupName; 2], CheckProgress),
    /// The grade of an exam trial, and why.
    Graded(Trial, Grade, String),
    /// The answer to a goal's query: its one value, or why it has none.
    Queried(QueryRun, Result<String, String>),
    /// What the shop has done so far in its trial.
    Shop(ShopActivity),
    /// What has happened on a connection of the psql that `i` has opened.
    Psql(ConnectionId, PsqlEvent),
    /// The result of an experiment, or of saving its baseline.
    Tested(QueryRun, Result<(), TestFailure>),
    /// The `verify` of `Effect::Verify` may start. Its message is that command.
    VerifyDue,
    /// An operation ended.
    Done(OpId, OpOutcome),
    /// An event from the clients of the group with this number; without this wrapper it is from the first group's.
    Of(usize, Box<Self>),
}
