//! A repair as typed values: its steps, its lab commands, and what the user has to know about them.
//!
//! A plan begins as the usual fix of an `Analysis`, and is then adapted to the cluster. Those functions only see and
//! change values. The sentences (`wording`) and the shell lines (`recipe`) are derived from the finished plan, so a step
//! that is withdrawn takes its words with it. `why`, the key line and the Try line all read the same plan.
//!
//! # Example
//!
//! p was killed with rows of the user's, and s1 has replaced it. The usual fix rewinds p. The plan adds a dump of p's old
//! data to those steps, gets the command `rejoin p`, and notes that keeping p instead is the other choice.

pub mod recipe;
mod wording;

use replab_cluster::Node;
use replab_cluster::command::{Command, ShellLine};
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::Remedy;
use replab_data::log::known_errors::steps::{Action, ServerAction};

use crate::Diagnoser;
use crate::commands::by_hand::by_hand;
use crate::diagnosis::analysis::Analysis;
use crate::diagnosis::findings::Finding;
use crate::diagnosis::refused_backup::RefusedBackup;
use crate::diagnosis::repairs::Repairs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub node: NodeName,
    pub action: Action<String>,
}

impl Step {
    pub(super) fn server(node: &NodeName, action: ServerAction) -> Self {
        Self {
            node: node.clone(),
            action: Action::Server(action),
        }
    }

    pub(super) fn run(node: &NodeName, purpose: impl Into<String>, script: impl Into<String>) -> Self {
        Self {
            node: node.clone(),
            action: Action::Run {
                purpose: purpose.into(),
                script: script.into(),
            },
        }
    }

    /// The real commands with the same effect as a lab command.
    pub(super) fn all_for(command: &Command, model: Diagnoser) -> Vec<Self> {
        let Some(by_hand) = by_hand(command, *model) else {
            return Vec::new();
        };
        let purpose = format!("so that {}", by_hand.effect);
        let lines = by_hand.lines.into_iter();
        lines.map(|line| Self::run(&line.node, &purpose, line.script)).collect()
    }

    pub(super) fn is(&self, action: ServerAction) -> bool {
        self.action == Action::Server(action)
    }
}

/// A lab command, and what the user must know before running it.
#[derive(Clone, Debug)]
pub(super) struct PlannedCommand {
    pub(crate) command: Command,
    pub(crate) caveat: Option<Caveat>,
}

impl PlannedCommand {
    pub(super) fn new(command: impl Into<Command>) -> Self {
        Self {
            command: command.into(),
            caveat: None,
        }
    }

    pub(super) fn with_caveat(command: impl Into<Command>, caveat: Caveat) -> Self {
        Self {
            command: command.into(),
            caveat: Some(caveat),
        }
    }
}

/// What a lab command does besides the repair.
#[derive(Clone, Debug)]
pub(super) enum Caveat {
    /// It stops the `rival`, whose rows the `primary` won't have.
    MakesWay {
        primary: NodeName,
        rival: NodeName,
    },
    /// It is a failover, which loses asynchronous writes.
    ReplacesPrimary,
    RepairsLinkTo(NodeName),
    LastResort,
    /// It keeps this restored copy from writing to the primary's archive.
    StopsArchivingCopy(NodeName),
    /// It moves another primary's files out of the archive.
    SetsArchivedFilesAside,
    /// It replaces the names in the rule that match no standby.
    ReplacesUnknownNames,
    WeakensRule,
    /// It discards a whole transaction on a subscriber.
    SkipsTransaction,
    /// It goes ahead even if the rows that it discards can't be counted.
    SkipsCounting,
}

/// Something that the user has to know about a plan.
#[derive(Clone, Debug)]
pub(super) enum Note<'a> {
    RefusedBackup(RefusedBackup),
    StartAfterCorrection,
    /// This server is running as a primary.
    WouldBeSecondPrimary(NodeName),
    /// The reason why the automatic failover may lose writes.
    FailoverMayLose(String),
    /// It has commits that this primary lacks.
    MustBeRebuilt(&'a Node),
    Patroni(PatroniNote),
}

/// How Patroni changes the usual advice.
#[derive(Clone, Copy, Debug)]
pub(super) enum PatroniNote {
    /// The setting has to be changed in Patroni's configuration.
    ChangeSettingThere,
    OverwritesHba,
    /// `is_on` is the value of `use_pg_rewind`.
    Rewinds {
        is_on: bool,
    },
    DropsOldSlots,
    /// The server still has the leader key, so no standby is promoted yet.
    StillHoldsLease,
    /// Somebody else has set `synchronous_standby_names`.
    ForeignRule,
    /// Its REST API isn't responding.
    MayBeHung,
    RewindsOnReturn,
    IsPaused,
    IsStartingIt,
}

/// What a plan means for a history that can't be kept.
#[derive(Clone, Debug, Default)]
pub(super) enum Stakes<'a> {
    #[default]
    None,
    /// It replaces this node's data.
    Rebuilds(&'a Node),
    /// It is the first of these two repairs.
    Choice(Repairs<'a>),
    /// There is no plan until the user has chosen one of these.
    Undecided(Repairs<'a>),
}

/// The first steps of the repair that keeps the other history.
#[derive(Clone, Debug)]
pub(super) struct OtherPlan<'a> {
    pub(crate) keeps: &'a Node,
    pub(crate) steps: Vec<Step>,
    pub(crate) command: Option<Command>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Plan<'a> {
    pub(crate) remedy: Remedy,
    /// What to do by hand.
    pub(crate) steps: Vec<Step>,
    /// What to look at, if that isn't what the analysis says.
    pub(crate) inspect: Option<Vec<ShellLine>>,
    pub(crate) command: Option<PlannedCommand>,
    /// The command that replaces a failed primary instead of repairing it.
    pub(crate) alternative: Option<PlannedCommand>,
    pub(crate) other: Option<OtherPlan<'a>>,
    pub(crate) stakes: Stakes<'a>,
    pub(crate) notes: Vec<Note<'a>>,
}

impl Plan<'_> {
    pub(super) fn commands(&self) -> impl Iterator<Item = &Command> {
        self.alternative
            .iter()
            .chain(&self.command)
            .map(|planned| &planned.command)
    }
}

impl<'a> Diagnoser<'a> {
    pub(super) fn plan_for(self, finding: &Finding<'a>) -> Plan<'a> {
        self.plan_from(finding, &self.analyze(finding))
    }

    pub(super) fn plan_from(self, finding: &Finding<'a>, analysis: &Analysis) -> Plan<'a> {
        let mut plan = Plan {
            remedy: analysis.remedy,
            steps: analysis.fix.clone(),
            command: analysis.lab_command.clone().map(PlannedCommand::new),
            notes: Vec::from_iter(self.refused_backup(finding).map(Note::RefusedBackup)),
            ..Plan::default()
        };

        // First, who may start the server. Then the commands that the lab would accept now. Those decide which
        // history survives, and so what has to be saved.
        if self.patroni.is_some() {
            self.leave_to_patroni(finding, analysis.cause, &mut plan);
        } else {
            self.plan_start(finding, analysis.cause, &mut plan);
        }
        self.choose_lab_commands(finding, &mut plan);
        self.keep_one_history(finding, &mut plan);
        plan
    }

    /// The running primary beside which this node would start as a second one.
    pub(super) fn primary_besides(self, node: &Node) -> Option<NodeName> {
        if !node.is_primary() || node.is_restored || !self.has_own_system_identifier(node) || self.patroni.is_some() {
            return None;
        }
        let mut primaries = self.primary_node().into_iter().chain(self.rival_primaries());
        let other = primaries.find(|other| other.name != node.name && other.is_primary() && other.is_running())?;
        Some(other.name.clone())
    }

    /// Adapts a plan to the start of the server, which is its last step or the user's next one.
    fn plan_start(self, finding: &Finding, cause: CauseName, plan: &mut Plan) {
        match self.primary_besides(finding.node) {
            Some(other) => plan.avoid_second_primary(finding.node, other),
            None => plan.ask_for_start_after_correction(finding, cause),
        }
    }
}

impl Plan<'_> {
    /// Whoever has to correct a file by hand must start the server afterwards.
    fn ask_for_start_after_correction(&mut self, finding: &Finding, cause: CauseName) {
        let is_about_files =
            matches!(self.remedy, Remedy::ChangeSetting | Remedy::ChangeHba) || cause == CauseName::RecoveryConf;
        if finding.symptom == Symptom::Down && self.steps.is_empty() && is_about_files {
            self.notes.push(Note::StartAfterCorrection);
        }
    }

    /// Keeps the plan from starting `node` as a primary while `other` is one.
    fn avoid_second_primary(&mut self, node: &Node, other: NodeName) {
        let is_left_to_user =
            self.steps.is_empty() && node.is_down() && self.remedy != Remedy::Rebuild && node.has_sampled_data();
        let starts_it = self.steps.last().is_some_and(|step| step.is(ServerAction::Start));
        if starts_it && !node.data_directory().is_some_and(|files| files.has_standby_signal) {
            self.steps.pop();
        }
        if starts_it || is_left_to_user {
            self.notes.push(Note::WouldBeSecondPrimary(other));
        }
    }
}
