//! Effects: the work that follows from a message, for the tasks that talk to the servers.

use replab_data::action::Action;
use replab_data::experiment::ExperimentRequest;
use replab_data::failover::wal_reading::WalRequest;
use replab_data::goal_query::{GoalQuery, QueryRun};
use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::ReplicationPair;
use replab_data::work::exam::Trial;
use replab_data::work::reads::ReadTargets;
use replab_data::work::writer::WriterPlan;
use replab_data::{NodeName, OpId, Stamp, WriteId};

use crate::command::Command;

/// What a subject wants done after an observation: first its effects, then a command of the lab's own.
#[derive(Debug, Default)]
pub struct FollowUp {
    pub effects: Vec<Effect>,
    pub command: Option<Command>,
}

/// Work for the adapters. Each `Run` is answered by one `Msg::Done` with its number; an operation may need several in
/// turn.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Execute this action.
    Run(OpId, Action),
    Writer(WriterPlan),
    Readers(ReadTargets),
    /// Send this many single writes now.
    Burst(u32),
    /// Send one write now, even if all clients are waiting for their commits; `Msg::Marked` answers it.
    MarkedWrite,
    /// Keep asking every node for this write, and send `Msg::Found` when an answer changes; None stops that.
    FindWrite(Option<WriteId>),
    /// Send the heartbeat to this node; None stops it.
    Heartbeat(Option<NodeName>),
    /// Samples show that this node follows another one now, or none.
    Upstream(NodeName, Option<NodeName>),
    /// Probe all nodes at this interval in milliseconds; None stops the probes.
    Probe(Option<u64>),
    /// Answer a command from outside: the operations to wait for, or why it is refused.
    Answer(u64, Result<Vec<OpId>, String>),
    /// Keep reading the query that this operation began to watch, and send `Msg::Watched` when an answer changes; None
    /// stops that.
    Watch(Option<(OpId, String)>),
    /// Read the watched query at once; `Msg::WatchRead` follows the changed answers.
    ReadWatch(Stamp),
    /// Read a server's WAL beyond a fork; `NodeObservation::Wal` answers it.
    CountTransactions(WalRequest),
    /// List a server's unlogged tables; `NodeObservation::EmptiedTables` answers it.
    ListUnloggedTables(NodeName),
    /// Compare the user's tables on two groups' primaries; `Msg::RowsChecked` answers it.
    CheckRows {
        sides: [GroupName; 2],
        pair: ReplicationPair,
        includes_clients_rows: bool,
    },
    /// Run a goal's query; `Msg::Queried` answers it.
    Query(QueryRun, GoalQuery),
    /// Ask a node why its configuration files aren't in force; `Msg::Queried` answers it.
    CheckConfigFiles(QueryRun, NodeName),
    /// Save this primary's rows for the task's test; `Msg::Tested` answers it.
    SaveBaseline(QueryRun, Option<NodeName>),
    /// Run an experiment of the task's test; `Msg::Tested` answers it.
    Experiment(QueryRun, Box<ExperimentRequest>),
    /// Submit `verify` as the lab's own command. It returns as a message, so a replay never starts one that its
    /// recording lacks.
    Verify,
    /// Close the lesson's sessions, even if a statement runs in them.
    CloseSql,
    /// Let the lab's `archive_command` refuse new files, or accept them again.
    StoreFull(bool),
    /// Run a trial against the shop, with these keywords and values as its connection string.
    Exam(Trial, Vec<(String, String)>),
    /// An effect for the group with this number; without this wrapper it is for the first group.
    Of(usize, Box<Effect>),
}
