//! A lesson before it is played.

use replab_cluster::command::{Command, CompareCommand};
use replab_data::nodes::topology::Topology;
use replab_data::text::toml_file_stem;
use replab_data::work::comparison::ComparisonSubject;
use serde::{Deserialize, Serialize};

use crate::script::{Drill, HandIn, ScreenWait, Step};

/// What a lesson's file says, and the options with which it was opened. The first message of a recording stores it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScriptFile {
    /// The name of a shipped lesson, or the path of a file.
    pub name: String,
    pub title: String,
    /// A one-line description.
    pub summary: String,
    pub steps: Vec<Step>,
    /// The variant that was drawn, if the lesson is a drill.
    pub drill: Option<Drill>,
    /// Whether it is a student's copy, which has no solutions.
    pub is_student_copy: bool,

    /// Whether texts wait for the user.
    pub interactive: bool,
    /// Whether the user is presenting it to a class. Their detours are never mistakes.
    #[serde(skip_serializing_if = "is_default")]
    pub has_presenter: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub screen_wait: ScreenWait,
    /// Whether the learner's SQL has only the lesson's rights: an untrusted file could have left a function or trigger
    /// for a superuser to run.
    pub limits_learner_sql: bool,
    /// Whether the user has passed `--allow-shell`. The limit then stays only where the student's copy has it.
    pub has_consent: bool,
    /// Whose homework it is, if its recording is to be handed in.
    pub hand_in: Option<HandIn>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl ScriptFile {
    pub fn new(name: &str, title: &str, summary: &str, steps: Vec<Step>) -> Self {
        Self {
            name: name.to_owned(),
            title: title.to_owned(),
            summary: summary.to_owned(),
            steps,
            ..Self::default()
        }
    }

    /// Its name without directory and extension, safe to share.
    pub fn file_stem(&self) -> &str {
        toml_file_stem(&self.name)
    }

    /// Whether links between nodes need relays: the lesson adds faults to them, regions have latency between them, or
    /// groups subscribe to each other.
    pub fn needs_link_relays(&self, topology: &Topology) -> bool {
        let nodes = || topology.nodes.iter().map(|plan| &plan.name);
        let faults_link_between_nodes = |command: &Command| {
            command.facts().cuts_links
                || command
                    .link_fault()
                    .is_some_and(|(_, which)| which.includes_node_to_node_link(nodes()))
        };
        topology.needs_relays() || self.required_commands().any(faults_link_between_nodes)
    }

    /// Whether each server gets its share of the processors, as `compare reads` needs it.
    pub fn needs_cpu_shares(&self) -> bool {
        self.required_commands()
            .any(|command| *command.split_group().1 == CompareCommand(ComparisonSubject::Reads).into())
    }

    /// The commands that must succeed for the lesson to work.
    fn required_commands(&self) -> impl Iterator<Item = &Command> {
        let actions = self
            .steps
            .iter()
            .filter(|step| step.refused.is_none() && !step.may_fail);
        actions.flat_map(Step::commands)
    }

    /// The chapters: the first step of each, and its name.
    pub fn chapters(&self) -> impl Iterator<Item = (usize, &str)> {
        self.steps
            .iter()
            .enumerate()
            .filter_map(|(at, step)| Some((at, step.chapter.as_deref()?)))
    }

    /// The chapter that a step belongs to: its number from 1, and its name.
    pub fn chapter_of(&self, step: usize) -> Option<(usize, &str)> {
        self.chapters()
            .enumerate()
            .take_while(|(_, (at, _))| *at <= step)
            .last()
            .map(|(n, (_, name))| (n + 1, name))
    }
}
