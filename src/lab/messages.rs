//! Everything that can happen to a lab. The stream of messages is its whole history.

use std::collections::BTreeSet;

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::old_rules::OldRule;
use replab_cluster::work::dumps::DumpDirectory;
use replab_cluster::work::reader_plan::ReaderPlan;
use replab_data::event::Event;
use replab_data::experiment::TestFailure;
use replab_data::failover::Probe;
use replab_data::goal_query::QueryRun;
use replab_data::nodes::psql::{ConnectionId, PsqlEvent};
use replab_data::nodes::sample::{NodeObservation, Observation, OtherSlots};
use replab_data::nodes::topology::{GroupName, Topology};
use replab_data::nodes::watch::WatchAnswer;
use replab_data::outcome::{Milestone, OpOutcome};
use replab_data::primaries::shared_rows::CheckProgress;
use replab_data::terms::CommitLevel;
use replab_data::work::exam::{Grade, Trial};
use replab_data::work::reads::ReadPulse;
use replab_data::work::shop::ShopActivity;
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::work::writer::{WriterPlan, WriterPulse};
use replab_data::{NodeName, OpId, Stamp, WriteId};
use replab_lesson::playback::Playback;
use replab_lesson::script::{Bookmark, Revision, ScriptFile};
use serde::{Deserialize, Serialize};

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
    pub script: Option<ScriptFile>,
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
    /// During a task with a test, someone has typed in an interactive shell.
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
