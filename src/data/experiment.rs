//! The experiments with which the lab tests a repair, and how they can fail. They concern the first group's primary.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::restore::BackupName;
use crate::text::quote_input;
use crate::units::{SIZES, parse_quantity};
use crate::work::write_ids::WriteIds;

/// `wal-is-recycled` may write as much WAL as its limit allows, so the limit must be small.
const WAL_LIMITS: std::ops::RangeInclusive<u64> = (8 << 20)..=(256 << 20);

/// One entry of a task's `test`. They run in the order of these variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Experiment {
    /// The primary still has its rows, and the nodes that were healthy still are.
    NothingLost,
    /// New rows reach these nodes; without any, all running standbys.
    RowsArrive(Vec<NodeName>),
    /// A commit waits while these standbys are frozen; without any, all running ones.
    CommitsWait(Vec<NodeName>),
    /// The primary removes old WAL before it has written this many more bytes.
    WalIsRecycled(u64),
    /// This backup and the archive have every acknowledged write; without a name, the newest backup.
    CanRestore(Option<BackupName>),
    /// No slot on these nodes keeps WAL for nobody; without any, on all running ones.
    SlotsInUse(Vec<NodeName>),
    /// The lab's clients can't write to these nodes.
    NoWrites(Vec<NodeName>),
    /// The entry of the step's `fault_tests` with this index.
    Fault { index: usize, claim: String },
    /// These nodes start from their files alone; without any, all running ones. It comes last, because a restart
    /// repairs some faults.
    SurvivesRestart(Vec<NodeName>),
}

impl Experiment {
    /// The nodes that it names.
    pub fn nodes(&self) -> &[NodeName] {
        match self {
            Self::RowsArrive(nodes)
            | Self::CommitsWait(nodes)
            | Self::SlotsInUse(nodes)
            | Self::NoWrites(nodes)
            | Self::SurvivesRestart(nodes) => nodes,
            Self::NothingLost | Self::WalIsRecycled(_) | Self::CanRestore(_) | Self::Fault { .. } => &[],
        }
    }

    pub fn nodes_mut(&mut self) -> &mut [NodeName] {
        match self {
            Self::RowsArrive(nodes)
            | Self::CommitsWait(nodes)
            | Self::SlotsInUse(nodes)
            | Self::NoWrites(nodes)
            | Self::SurvivesRestart(nodes) => nodes,
            Self::NothingLost | Self::WalIsRecycled(_) | Self::CanRestore(_) | Self::Fault { .. } => &mut [],
        }
    }

    pub fn is_restart(&self) -> bool {
        matches!(self, Self::SurvivesRestart(_))
    }

    /// What it shows if it passes, for the list on the screen.
    pub fn claim(&self) -> &str {
        match self {
            Self::NothingLost => "nothing was lost",
            Self::RowsArrive(_) => "data is flowing",
            Self::CommitsWait(_) => "commits are protected",
            Self::WalIsRecycled(_) => "the disk is safe",
            Self::CanRestore(_) => "we can restore",
            Self::SlotsInUse(_) => "no slot is unused",
            Self::NoWrites(_) => "clients can't write there",
            Self::Fault { claim, .. } => claim,
            Self::SurvivesRestart(_) => "it survives a restart",
        }
    }
}

impl FromStr for Experiment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = |word: &&str| NodeName::parse_reference(word).map_err(|why| why.to_string());
        let names = |words: &[&str]| {
            let mut nodes: Vec<NodeName> = words.iter().map(name).collect::<Result<_, _>>()?;
            nodes.sort();
            nodes.dedup();
            Ok(nodes)
        };

        let text_without_commas = text.replace(',', " ");
        let words: Vec<&str> = text_without_commas.split_whitespace().collect();
        match &words[..] {
            ["nothing-lost"] => Ok(Self::NothingLost),
            ["rows-arrive", nodes @ ..] => names(nodes).map(Self::RowsArrive),
            ["commits-wait", nodes @ ..] => names(nodes).map(Self::CommitsWait),
            ["wal-is-recycled", size @ ..] => match parse_quantity(&size.concat(), SIZES) {
                Some(bytes) if WAL_LIMITS.contains(&bytes) => Ok(Self::WalIsRecycled(bytes)),
                _ => Err("wal-is-recycled needs a size from 8MB to 256MB, as in `wal-is-recycled 20MB`".to_owned()),
            },
            ["can-restore"] => Ok(Self::CanRestore(None)),
            ["can-restore", backup] => name(backup).map(Some).map(Self::CanRestore),
            ["slots-in-use", nodes @ ..] => names(nodes).map(Self::SlotsInUse),
            ["no-writes", nodes @ ..] if !nodes.is_empty() => names(nodes).map(Self::NoWrites),
            ["survives-restart", nodes @ ..] => names(nodes).map(Self::SurvivesRestart),
            _ => Err(format!(
                "{} is not an experiment; choose from nothing-lost, rows-arrive NODES, commits-wait NODES, \
                 wal-is-recycled SIZE, can-restore BACKUP, slots-in-use, no-writes NODES and survives-restart NODES",
                quote_input(text)
            )),
        }
    }
}

/// An experiment, with what only the model knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExperimentRequest {
    /// Its list of nodes is filled in, and so is its backup, if the lab has one.
    pub experiment: Experiment,
    pub primary: NodeName,
    pub acknowledged: WriteIds,
    /// The nodes that were healthy when the task began.
    pub healthy_before: Vec<NodeName>,
    /// The nodes that aren't running, and will need their slots again.
    pub stopped: Vec<NodeName>,
    /// Whether a learner can ask for another test, so that this one may give way to their typing.
    pub is_interactive: bool,
}

/// What an experiment has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestFailure {
    pub kind: FailureKind,
    /// What happened, as a sentence in lower case without a full stop.
    pub text: String,
    /// The node whose log may say why.
    pub node: Option<NodeName>,
}

impl TestFailure {
    pub fn new(kind: FailureKind, text: impl Into<String>) -> Self {
        Self {
            kind,
            text: text.into(),
            node: None,
        }
    }

    /// The lab couldn't carry out an experiment, for this reason.
    pub fn inconclusive(why: &str) -> Self {
        Self::new(
            FailureKind::Inconclusive,
            format!("one check couldn't be completed: {why}"),
        )
    }

    #[must_use]
    pub fn explained_by_log_of(self, node: &NodeName) -> Self {
        Self {
            node: Some(node.clone()),
            ..self
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The primary lacks this many acknowledged writes or earlier rows.
    DataLost(u64),
    /// A node doesn't run, start, stream or admit clients.
    NodeBroken,
    /// A subscriber lacks rows that its publisher had before the test.
    RowsMissing,
    ChangeNotReplicated,
    CommitUnprotected,
    WalKept,
    NotArchived,
    RestoreIncomplete,
    SlotAbandoned,
    /// A client could write to a node that should be fenced.
    NotFenced,
    /// The conditions of the lesson's own experiment didn't hold.
    ClaimUnmet,
    /// The task's goal no longer held after the experiments.
    GoalLost,
    /// The experiment couldn't be carried out, so its result is unknown.
    Inconclusive,
}

impl FailureKind {
    /// Whether only a copy of what is missing could undo it.
    pub fn may_be_permanent(self) -> bool {
        matches!(self, Self::DataLost(_) | Self::RestoreIncomplete)
    }
}
