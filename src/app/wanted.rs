//! What a lab is opened for: its cluster, what it needs of the machine, and the lesson, chaos or program that it serves.

use std::collections::BTreeMap;

use crate::app::setup::Needs;
use crate::app::{chaos, exam};
use crate::cli::Common;
use crate::model::lab::messages::WriterPlan;
use crate::model::lessons::script::Script;
use crate::model::nodes::topology::Topology;
use crate::scenario::{self, Edition, LoadError, Scenario};

pub(super) struct Wanted {
    pub topology: Topology,
    pub needs: Needs,
    /// For a lesson whose steps depend on the PostgreSQL version: the script from each of these major versions on.
    pub by_version: BTreeMap<u32, Script>,
    pub script: Option<Script>,
    pub writer: WriterPlan,
    pub chaos: Option<chaos::Orders>,
    /// The lab serves this program alone and ends with it.
    pub program: Option<Vec<String>>,
    /// The same for an exam.
    pub exam: Option<exam::Exam>,
}

impl Wanted {
    pub(super) fn sandbox(topology: Topology) -> Self {
        Self {
            needs: Needs { least: topology.least(), links: topology.needs_relays(), ..Needs::default() },
            topology,
            by_version: BTreeMap::new(),
            script: None,
            writer: WriterPlan::default(),
            chaos: None,
            program: None,
            exam: None,
        }
    }

    /// A lab whose own clients don't write.
    pub(super) fn for_program(topology: Topology) -> Self {
        Self { writer: WriterPlan { paused: true, ..WriterPlan::default() }, ..Self::sandbox(topology) }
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

    pub(super) fn played(scenario: Scenario) -> Self {
        let Scenario { topology, script, writer, requires, .. } = scenario;
        let links = script.faults_links(&topology);
        let (freezer, shares) = (script.freezes(), script.shares_processors());
        let needs = Needs { least: requires.max(topology.least()), freezer, links, shares };
        Self { needs, script: Some(script), writer, ..Self::sandbox(topology) }
    }
}
