//! Messages (everything that can happen) and effects (work for the adapters). The stream of messages is the lab's whole
//! history.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::cluster::archive::segment::Segment;
use crate::cluster::command::action::Action;
use crate::cluster::command::{Command, CommandOrigin, Rate};
use crate::cluster::failover::detector::Probe;
use crate::cluster::failover::election::PollAnswer;
use crate::cluster::failover::lineage::Rejoined;
use crate::cluster::failover::wal_counts::WalRequest;
use crate::cluster::nodes::psql::{ConnectionId, PsqlEvent};
use crate::cluster::nodes::sample::{NodeObservation, Observation, OtherSlots, Sample};
use crate::cluster::nodes::sql_result::SqlResult;
use crate::cluster::nodes::statements::Execution;
use crate::cluster::nodes::topology::{GroupName, Topology};
use crate::cluster::nodes::watch::WatchAnswer;
use crate::cluster::old_rules::OldRule;
use crate::cluster::primaries::row_changes::{ContentionResult, WriteMix};
use crate::cluster::primaries::row_checks::CheckProgress;
use crate::cluster::primaries::schema_change::SchemaChange;
use crate::cluster::primaries::shared_rows::{
    ConflictKind, ConflictOutcome, ConflictPolicy, DiffResult, ReplicationPair,
};
use crate::cluster::primaries::subscriptions::ResolvedSubscription;
use crate::cluster::restore::RestoreOutput;
use crate::cluster::work::burst::Burst;
use crate::cluster::work::comparison::ComparisonTable;
use crate::cluster::work::dumps::{DumpDirectory, DumpFile};
use crate::cluster::work::exam::{Grade, Trial};
use crate::cluster::work::ledger::{Ack, IdRange, WriteIds};
use crate::cluster::work::node_rows::ClusterReading;
use crate::cluster::work::readers::{ReadPulse, ReadTargets, ReaderPlan};
use crate::cluster::work::shop::ShopActivity;
use crate::cluster::work::trace::CommitTrace;
use crate::lessons::script::{Bookmark, ExperimentRequest, GoalQuery, QueryRun, Revision, Script, TestFailure};
use crate::vocabulary::error_report::ErrorReport;
use crate::vocabulary::terms::CommitLevel;
use crate::{ExactStep, Lsn, NodeName, OpId, Stamp, WriteId};

/// What the first message says about the lab.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LabConfig {
    /// The lab's id.
    pub lab: String,
    /// "docker" or "process".
    pub runtime: String,
    /// The image, or the directory with PostgreSQL's programs; only shown.
    pub source: String,
    /// The cluster to create.
    pub topology: Topology,
    /// The lesson to play, if any.
    pub script: Option<Script>,
    /// Whether actions are refused (`--read-only`).
    pub read_only: bool,
    /// The writer's first plan.
    pub writer: WriterPlan,
    /// The readers that the lab starts with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readers: Option<ReaderPlan>,
    /// The writer stops when the disk of the nodes' data has fewer free bytes; 0 turns that off.
    pub disk_floor: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dump_directory: Option<DumpDirectory>,
    /// Set only by the migration of a recording that holds no decisions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_rules: Option<BTreeSet<OldRule>>,
}

/// What the writer should do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WriterPlan {
    /// The node that clients write to, if there is one.
    pub target: Option<NodeName>,
    /// Number of clients, 0 to 64.
    pub clients: u32,
    /// How fast they write.
    pub rate: Rate,
    /// The `synchronous_commit` that their sessions set; None leaves it to PostgreSQL.
    pub level: Option<CommitLevel>,
    /// The level of their role or their database. A session only gets it at its login, so they reconnect when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_level: Option<CommitLevel>,
    /// Updates and deletes of shared rows; None for inserts only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mix: Option<WriteMix>,
    /// Whether it pauses; single writes still run on request.
    pub paused: bool,
    /// Whether it writes nothing at all, because the disk is nearly full.
    #[serde(default)]
    pub held: bool,
}

impl Default for WriterPlan {
    fn default() -> Self {
        Self {
            target: None,
            clients: 4,
            rate: Rate::PerSecond(20),
            level: None,
            login_level: None,
            mix: None,
            paused: false,
            held: false,
        }
    }
}

/// A write that has been in flight for more than 50 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InFlight {
    /// The client's number.
    pub client: u32,
    /// The write's number, counted by the client.
    pub seq: u64,
    /// Microseconds since it was sent.
    pub age_us: u64,
}

/// What the writer measured since its last pulse (about every 250 ms).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WriterPulse {
    /// Length of the interval in microseconds.
    pub interval_us: u64,
    /// Commits that returned in the interval.
    pub commits: u64,
    /// Median commit latency in microseconds; None when no commit returned.
    pub p50_us: Option<u64>,
    /// The 99th percentile, likewise.
    pub p99_us: Option<u64>,
    /// The maximum, likewise.
    pub max_us: Option<u64>,
    /// Writes in flight for more than 50 ms.
    pub waiting: Vec<InFlight>,
    /// Clients connected now.
    pub connected: u32,
    /// The last reason why a client could not connect or write.
    pub last_error: Option<String>,
    /// The progress of a `write`, if it has made any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<Burst>,
}

/// What can be done to nodes and links where the lab runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// Why links are direct and can't be cut; None where they pass relays.
    pub direct_links: Option<String>,
    /// Why the relays run in a container on the nodes' network; None where they run in this program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sidecar_reason: Option<String>,
    /// Why nodes couldn't be frozen. Only older recordings have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_freezer: Option<String>,
}

/// The result of an operation that succeeded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum OpOutput {
    /// Success, and nothing more to report.
    Plain,
    /// The lab is up.
    BroughtUp {
        /// Milliseconds from the first request until all standbys streamed.
        ms: u64,
        postgres: String,
        /// The system identifier of the cluster; with several groups, of the first group's.
        system_identifier: u64,
        /// The system identifiers of the other groups, in their order.
        #[serde(default)]
        others: Vec<u64>,
        /// The first sample of each node, so that a command can follow at once.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        samples: Vec<(NodeName, Sample)>,
        /// What can be done to nodes and links here.
        #[serde(flatten)]
        platform: Platform,
    },
    /// A synchronous rule is in force on a node, as PostgreSQL reports it.
    Rule {
        /// `synchronous_standby_names`, verbatim.
        names: String,
    },
    Promoted {
        /// Its new timeline.
        timeline: u32,
        /// Where that timeline forked off.
        fork: Option<Lsn>,
        /// `synchronous_standby_names` in the node's own files.
        names: String,
    },
    /// The standbys reported their positions; the old primary is fenced now if the poll asked for that.
    StandbysPolled(Vec<PollAnswer>),
    /// Another node is the primary now, and the upstream of the others.
    HandedOver(HandoverResult),
    /// Standbys got a new upstream.
    Followed {
        /// Standbys that did not get it, and why.
        missed: Vec<(NodeName, String)>,
        /// Standbys that got it, and don't stream yet.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        waiting: Vec<NodeName>,
    },
    /// A standby was restarted or repointed, and doesn't stream yet.
    NotStreaming,
    /// A standby was removed, but its slot on this upstream could not be dropped.
    SlotLeft(NodeName),
    /// A later command killed the node before its shutdown had finished.
    KilledMeanwhile,
    /// The change was made, but the command fails, because it has left standbys that can't stream.
    Incomplete {
        output: Box<Self>,
        /// Those standbys, and what is wrong with each.
        broken: Vec<(NodeName, String)>,
    },
    /// A node is a standby again.
    Rejoined(Rejoined),
    /// A backup was taken or restored, or a restored copy was read.
    Restore(Box<RestoreOutput>),
    /// This many sessions were cancelled or terminated.
    Sessions(u64),
    /// The rows of the nodes were read.
    Verified(ClusterReading),
    Sql(SqlResult),
    /// The lines of a server's files that differ from the defaults.
    Files(SqlResult),
    /// The first answer of each node to a watched query.
    Watched(Vec<(NodeName, WatchAnswer)>),
    /// A script succeeded: the end of its output, as one line.
    Printed(String),
    /// The segment that was completed or lost, and why a completed one isn't archived.
    Segment(Segment, Option<String>),
    /// Subscriptions connect to another server now.
    Reconnected {
        /// These subscriptions, with the servers that they connect.
        moved: Vec<ResolvedSubscription>,
        /// Subscribing groups that had no slot on that server, so that a new one was created.
        new_slots: Vec<GroupName>,
        /// Subscriptions that could not be moved, and why.
        missed: Vec<(String, String)>,
    },
    /// Two groups wrote the same row.
    ConflictMade(Box<ConflictOutcome>),
    /// Every kind of conflict was provoked under every conflict policy.
    Rehearsed {
        /// The outcome of each conflict.
        conflicts: Vec<(ConflictPolicy, ConflictKind, ConflictOutcome)>,
        /// For each conflict policy: both groups also changed the same rows for a while.
        contests: Vec<(ConflictPolicy, ContentionResult)>,
    },
    /// Two groups changed the same rows for a while.
    Contended(ContentionResult),
    /// The copies of two groups were compared.
    Diffed(DiffResult),
    /// All primaries have committed a schema change.
    SchemaChanged(SchemaChange),
    /// A conflict policy is set, but a publication leaves these columns or rows out of its table.
    Unpublished(Vec<String>),
    /// Several alternatives were measured side by side.
    Measured(ComparisonTable),
}

/// What is known of a node that was just promoted, and of its standbys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverResult {
    /// Its new timeline.
    pub timeline: u32,
    /// Where that timeline forked off.
    pub fork: Option<Lsn>,
    /// `synchronous_standby_names`, now in its files.
    pub names: String,
    /// Standbys that did not follow in time or could not be changed, and why.
    pub missed: Vec<(NodeName, String)>,
    /// Standbys that follow it.
    pub followed: Vec<NodeName>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpOutcome {
    /// The result, or why it failed.
    pub result: Result<OpOutput, ErrorReport>,
    /// The exact steps (SQL, file lines, engine calls), in order.
    pub steps: Vec<ExactStep>,
}

/// A key or command that moves the lesson.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Playback {
    /// Continue.
    Next,
    /// Go back to the text before.
    Back,
    /// Return from an earlier text to the current one.
    Present,
    /// Continue on the cluster as it is, although the lesson has offered to rebuild it.
    KeepCluster,
    /// Answer the question; choices count from 0.
    Answer(usize),
    Hint,
    /// Continue after a task that has no solution to show, without its points.
    GiveUp,
    /// Continue without the learner: leave the question unanswered, or let the lab solve the task.
    Pass,
    /// Test the repair as soon as the goal holds.
    Test,
    /// Go to this chapter, counted from 0: the cluster is rebuilt and brought to that state.
    Jump(usize),
    /// Go to this step, counted from 0, likewise.
    Step(usize),
    /// The same, but without the rebuild if the lesson hasn't begun.
    StartAt(usize),
    Restart,
    /// Toggle autoplay.
    Auto,
    /// Change how long texts stay.
    Pace {
        /// Whether they stay for less time.
        faster: bool,
    },
    /// Leave the lesson; the lab stays, and [`Playback::Return`] resumes the lesson.
    Leave,
    /// Resume the lesson where it was left.
    Return,
}

impl FromStr for Playback {
    type Err = String;

    /// Reads the words of `replab do`; chapters, steps and answers count from 1 there.
    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let number = |word: &str| word.parse::<usize>().ok().and_then(|n| n.checked_sub(1));
        let none =
            || format!("{text} is not a lesson command: next, back, hint, test, answer N, chapter N, step N, again");
        match words[..] {
            ["next"] => Ok(Self::Next),
            ["back"] => Ok(Self::Back),
            ["hint"] => Ok(Self::Hint),
            ["test"] => Ok(Self::Test),
            ["again"] => Ok(Self::Restart),
            ["answer" | "choose", n] => number(n).map(Self::Answer).ok_or_else(none),
            ["chapter", n] => number(n).map(Self::Jump).ok_or_else(none),
            ["step", n] => number(n).map(Self::Step).ok_or_else(none),
            _ => Err(none()),
        }
    }
}

/// Progress of a long operation. It is sent at once: the writer and the screen must not wait for the operation's end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Milestone {
    /// The old primary has stopped, as requested.
    Stopped,
    /// This standby has all WAL of the old primary.
    Chosen(NodeName),
    /// This node accepts writes.
    Open(NodeName),
    /// All other nodes that answer follow it.
    Followed,
    /// These unlogged tables are empty on the node that was promoted; or why they could not be listed.
    UnloggedTables(NodeName, Result<Vec<String>, String>),
    /// The rows that only the rejoining node has were counted; nothing is deleted yet.
    Counted(WriteIds),
    /// Rows of this node that the operation is about to discard were saved in this file, or couldn't be.
    Dumped(NodeName, Result<DumpFile, String>),
    /// A statement is about to be sent to the backend with this process id.
    Sending(i32),
    /// A statement has ended, with or without an answer.
    Executed(Execution),
    /// Some of the cases to compare are measured.
    Measured(ComparisonTable),
    /// More of a traced commit was observed. For a commit that is blocked, this also comes after the operation's end.
    Traced(Box<CommitTrace>),
}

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

/// Something that happened. Recordings store it, so its names are part of their format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Msg {
    /// The lab starts.
    Open(Box<LabConfig>),
    /// A command, and where it came from.
    Command(Command, CommandOrigin),
    /// A key or command for the lesson.
    Play(Playback),
    /// The learner resumes the lesson where they left it in an earlier lab.
    Resume(Box<Bookmark>),
    /// The lesson's file has been saved.
    Revise(Box<Revision>),
    /// The user has opened a shell on a node. What is done there shows only in the samples.
    ShellOpened,
    /// During a task with a test, a command in a shell has begun or ended. The node is one where a command is running now.
    /// Outside a lesson, any open shell counts as a command.
    ShellActivity(Option<NodeName>),
    /// During a task with a test, someone has typed in an interactive shell. Released versions sent `ShellActivity` instead.
    ShellTyping,
    /// A shell's command or input has turned `synchronous_commit` off.
    ShellSkipsFlush,
    /// Time passes.
    Tick,
    /// replab itself was stalled for this many milliseconds: stopped by a signal, or without CPU time.
    Stalled(u64),
    /// The machine was asleep for so many milliseconds, which the lab's clock doesn't count. Due dates do.
    Slept(u64),

    // `Event` describes the rest.
    Observed(Observation),
    Tried(Vec<IdRange>),
    CommitLevel(CommitLevel),
    Wrote(Vec<(IdRange, Ack)>),
    Marked(WriteId),
    Found(WriteId, NodeName, Option<bool>),
    Pulse(WriterPulse),
    Reads(ReadPulse),
    Phase(Option<NodeName>, String),
    Reached(OpId, Milestone),
    Probed(NodeName, Probe),
    FirstAck(NodeName),
    SessionEnded(NodeName, String),
    OtherSlots(NodeName, OtherSlots),
    Watched(OpId, Vec<(NodeName, WatchAnswer)>),
    WatchRead(Stamp, Vec<NodeName>),
    RowsChecked([GroupName; 2], CheckProgress),
    Graded(Trial, Grade, String),
    Queried(QueryRun, Result<String, String>),
    Shop(ShopActivity),
    Psql(ConnectionId, PsqlEvent),
    Tested(QueryRun, Result<(), TestFailure>),
    Done(OpId, OpOutcome),
    Of(usize, Box<Msg>),
}

impl From<Event> for Msg {
    fn from(event: Event) -> Self {
        match event {
            Event::Observed(observation) => Self::Observed(observation),
            Event::Tried(ids) => Self::Tried(ids),
            Event::CommitLevel(level) => Self::CommitLevel(level),
            Event::Wrote(answers) => Self::Wrote(answers),
            Event::Marked(id) => Self::Marked(id),
            Event::Found(id, node, is_found) => Self::Found(id, node, is_found),
            Event::Pulse(pulse) => Self::Pulse(pulse),
            Event::Reads(pulse) => Self::Reads(pulse),
            Event::Phase(node, text) => Self::Phase(node, text),
            Event::Reached(op, milestone) => Self::Reached(op, milestone),
            Event::Probed(node, probe) => Self::Probed(node, probe),
            Event::FirstAck(node) => Self::FirstAck(node),
            Event::SessionEnded(session, why) => Self::SessionEnded(session, why),
            Event::OtherSlots(node, slots) => Self::OtherSlots(node, slots),
            Event::Watched(op, answers) => Self::Watched(op, answers),
            Event::WatchRead(asked_at, nodes) => Self::WatchRead(asked_at, nodes),
            Event::RowsChecked(sides, progress) => Self::RowsChecked(sides, progress),
            Event::Graded(trial, grade, why) => Self::Graded(trial, grade, why),
            Event::Queried(run, answer) => Self::Queried(run, answer),
            Event::Shop(activity) => Self::Shop(activity),
            Event::Psql(connection, event) => Self::Psql(connection, event),
            Event::Tested(run, result) => Self::Tested(run, result),
            Event::VerifyDue => Self::Command(Command::VERIFY, CommandOrigin::Lab),
            Event::Done(op, outcome) => Self::Done(op, outcome),
            Event::Of(group, event) => Self::Of(group, Box::new((*event).into())),
        }
    }
}

impl Msg {
    /// Whether it is one of many such messages, so that the screen may show it a moment later.
    pub fn can_delay_redraw(&self) -> bool {
        if let Self::Of(_, msg) = self {
            return msg.can_delay_redraw();
        }
        matches!(
            self,
            Self::Tick | Self::Pulse(_) | Self::Reads(_) | Self::Tried(_) | Self::Wrote(_) | Self::Probed(..)
        ) || matches!(
            self,
            Self::Observed(
                Observation::Node(
                    _,
                    NodeObservation::Sample(_)
                        | NodeObservation::Log(_)
                        | NodeObservation::Subscriptions(_)
                        | NodeObservation::Locked(_)
                ) | Observation::Traffic(_)
                    | Observation::Disk(_)
                    | Observation::Store(_)
                    | Observation::Patroni(_)
            )
        )
    }
}

/// What a subject wants done after an observation: first its effects, then a command of the lab's own.
#[derive(Debug, Default)]
pub(crate) struct FollowUp {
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
