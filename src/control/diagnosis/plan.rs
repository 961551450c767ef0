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

#[derive(Clone, Debug)]
pub(super) enum Caveat {
    MakesWay { primary: NodeName, rival: NodeName },
    ReplacesPrimary,
    RepairsLinkTo(NodeName),
    LastResort,
    StopsArchivingCopy(NodeName),
    SetsArchivedFilesAside,
    ReplacesUnknownNames,
    WeakensRule,
    SkipsTransaction,
    DoesNotCount,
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

#[derive(Clone, Copy, Debug)]
pub(super) enum PatroniNote {
    ChangeSettingThere,
    OverwritesHba,
    Rewinds { is_on: bool },
    DropsOldSlots,
    StillHoldsLease,
    ForeignRule,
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

    /// Keeps a plan from starting a second primary. Whoever has to correct a file by hand will start the server next.
    fn plan_start(self, finding: &Finding, cause: CauseName, plan: &mut Plan) {
        let node = finding.node;
        let Some(other) = self.primary_besides(node) else {
            let is_about_files =
                matches!(plan.remedy, Remedy::ChangeSetting | Remedy::ChangeHba) || cause == CauseName::RecoveryConf;
            if finding.symptom == Symptom::Down && plan.steps.is_empty() && is_about_files {
                plan.notes.push(Note::StartAfterCorrection);
            }
            return;
        };

        let is_left_to_user =
            plan.steps.is_empty() && node.is_down() && plan.remedy != Remedy::Rebuild && node.has_sampled_data();
        let starts_it = plan.steps.last().is_some_and(|step| step.is(ServerAction::Start));
        if starts_it && !node.data_directory().is_some_and(|files| files.has_standby_signal) {
            plan.steps.pop();
        }
        if starts_it || is_left_to_user {
            plan.notes.push(Note::WouldBeSecondPrimary(other));
        }
    }
}
