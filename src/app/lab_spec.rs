//! What a lab is opened for: its cluster, what it needs of the machine, and the lesson, chaos or program that it serves.

use std::collections::BTreeMap;

use crate::app::setup::{Needs, RuntimeInfo};
use crate::app::{chaos, exam};
use crate::cli::Common;
use crate::model::lab::messages::{Opening, WriterPlan};
use crate::model::lessons::script::Script;
use crate::model::nodes::topology::Topology;
use crate::scenario::{self, Edition, LoadError, Scenario};

pub(super) struct LabSpec {
    pub topology: Topology,
    pub needs: Needs,
    /// For a lesson whose steps depend on the PostgreSQL version: the script from each of these major versions on.
    pub by_version: BTreeMap<u32, Script>,
    pub script: Option<Script>,
    pub writer: WriterPlan,
    pub purpose: Purpose,
}

pub(super) enum Purpose {
    /// A sandbox or a lesson.
    Learning,
    Chaos(chaos::Orders),
    /// The lab serves this program alone and ends with it.
    Program(Vec<String>),
    /// The same for an exam.
    Exam(exam::Exam),
}

impl LabSpec {
    pub(super) fn sandbox(topology: Topology) -> Self {
        Self {
            needs: Needs { least: topology.least(), links: topology.needs_relays(), ..Needs::default() },
            topology,
            by_version: BTreeMap::new(),
            script: None,
            writer: WriterPlan::default(),
            purpose: Purpose::Learning,
        }
    }

    /// A lab whose own clients don't write.
    pub(super) fn for_program(topology: Topology, purpose: Purpose) -> Self {
        Self { writer: WriterPlan { paused: true, ..WriterPlan::default() }, purpose, ..Self::sandbox(topology) }
    }

    pub(super) fn lesson(common: &Common, name: &str) -> Result<Self, LoadError> {
        Self::lesson_by(common, name, 1)
    }

    /// `way` is the number of the built-in solution that a lesson uses when it plays without a learner.
    pub(super) fn lesson_by(common: &Common, name: &str, way: u32) -> Result<Self, LoadError> {
        let edition = Edition { way, ..Edition::default() };
        let scenario = scenario::load_for(name, edition)?;
        if way > scenario.ways.max(1) {
            return Err(LoadError::NoWay { name: scenario.script.name, ways: scenario.ways });
        }
        if common.read_only {
            return Err(LoadError::ReadOnly(scenario.script.name));
        }
        Ok(Self { by_version: scenario.by_version.clone(), ..Self::played(scenario) })
    }

    fn played(scenario: Scenario) -> Self {
        let Scenario { topology, script, writer, requires, .. } = scenario;
        let links = script.faults_links(&topology);
        let (freezer, shares) = (script.freezes(), script.shares_processors());
        let needs = Needs { least: requires.max(topology.least()), freezer, links, shares };
        Self { needs, script: Some(script), writer, ..Self::sandbox(topology) }
    }

    /// A scenario that replab itself has written.
    pub(super) fn generated(name: &str, text: &str) -> color_eyre::Result<Self> {
        Ok(Self::played(scenario::parse(name, text)?))
    }

    /// The first message of the lab, with the lesson's edition for this major version of PostgreSQL. `by_hand`: a learner plays it.
    pub(super) fn opening(&self, common: &Common, info: &RuntimeInfo, major: u32, by_hand: bool) -> Opening {
        let edition = self.by_version.range(..=major).next_back().or(self.by_version.first_key_value());
        let mut script = edition.map(|(_, script)| script).or(self.script.as_ref()).cloned();
        if let Some(script) = &mut script {
            script.by_hand = by_hand;
        }
        Opening {
            lab: info.lab.clone(),
            runtime: info.kind.to_owned(),
            source: info.source.clone(),
            topology: self.topology.clone(),
            script,
            read_only: common.read_only,
            writer: self.writer.clone(),
            disk_floor: common.disk_floor,
        }
    }
}
