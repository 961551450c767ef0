//! What a drill's repair has cost, as far as the samples show it, beside what the shortest safe repair costs.

use std::collections::BTreeMap;

use replab_cluster::{Model, Node};
use replab_data::nodes::setup::DataCopy;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

/// A write that has had no answer for this long is hanging.
const HANGING_US: u64 = 1_000_000;

/// What a variant's shortest safe repair needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShortestRepair {
    pub restarts: u32,
    pub rebuilds: u32,
}

/// The costs of all the learner's attempts. What the lab's tests and solutions do is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairCosts {
    /// How often a server was started.
    pub restarts: u32,
    /// How often a server's data was replaced.
    pub rebuilds: u32,
    pub failed_tests: u32,
    /// For how long the clients' writes were failing or hanging.
    pub downtime_us: u64,
    /// The most writes or rows that a test has missed.
    pub lost_writes: u64,
    /// Whether the fault itself had stopped the writes.
    pub began_with_outage: bool,
    last_observation: Option<CostSample>,
}

/// The part of a group's state from which the costs are derived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CostSample {
    at: Stamp,
    is_outage: bool,
    servers: BTreeMap<NodeName, ServerRun>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ServerRun {
    start_epoch_us: i64,
    system_identifier: u64,
    copy: Option<DataCopy>,
}

impl CostSample {
    pub(crate) fn of(model: Model) -> Self {
        let run_of = |node: &Node| {
            let sample = node.sample.as_ref()?;
            let run = ServerRun {
                start_epoch_us: sample.start_epoch_us,
                system_identifier: sample.system_identifier,
                copy: node.setup().and_then(|setup| setup.copy.clone()),
            };
            Some((node.name.clone(), run))
        };

        let is_failing = model.incidents.lanes.iter().any(|lane| lane.state().is_outage());
        let is_hanging = model
            .writer
            .pulse
            .waiting
            .iter()
            .any(|write| write.age_us >= HANGING_US);
        Self {
            at: model.shared.now,
            is_outage: is_failing || is_hanging,
            servers: model.nodes.iter().filter_map(run_of).collect(),
        }
    }
}

impl RepairCosts {
    pub(crate) fn begin_attempt(&mut self, now: CostSample) {
        self.began_with_outage = now.is_outage;
        self.last_observation = Some(now);
    }

    /// Passes over what has happened since the last observation, because the lab did it.
    pub(crate) fn skip_to(&mut self, now: CostSample) {
        self.last_observation = Some(now);
    }

    /// Adds what has happened since the last observation.
    pub(crate) fn count_until(&mut self, now: CostSample) {
        let Some(before) = &mut self.last_observation else {
            return;
        };

        if now.is_outage {
            self.downtime_us += now.at.us_since(before.at);
        }
        before.at = now.at;

        for (name, run) in now.servers {
            let Some(earlier) = before.servers.insert(name, run.clone()) else {
                continue;
            };
            if run.start_epoch_us != earlier.start_epoch_us {
                self.restarts += 1;
            }
            if run.copy != earlier.copy || run.system_identifier != earlier.system_identifier {
                self.rebuilds += 1;
            }
        }
    }
}
