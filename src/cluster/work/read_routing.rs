//! Where the readers read: updated after each message that may have changed it, like a driver with a multi-host
//! connection string.

use replab_data::NodeName;
use replab_data::nodes::topology::RegionName;
use replab_data::work::reads::ReadTargets;

use crate::effect::Effect;
use crate::work::reader_plan::{ReadRoute, ReaderPlan};
use crate::{LabStage, Model, ModelMut, Node};

/// The readers change to a fresher standby only if it is ahead by more than this. Otherwise they would change at each
/// sample.
const FRESHNESS_MARGIN_BYTES: u64 = 64 * 1024;

/// Sends the readers their targets, if those have changed.
pub fn route_reads(model: &mut ModelMut) -> Vec<Effect> {
    let targets = match &model.readers.plan {
        Some(plan) if model.shared.stage == LabStage::Live && !model.shared.is_resetting() => {
            read_targets(model.view(), plan)
        }
        _ => ReadTargets::default(),
    };
    if targets == model.readers.targets {
        return Vec::new();
    }

    model.readers.targets.clone_from(&targets);
    vec![Effect::Readers(targets)]
}

fn read_targets(model: Model, plan: &ReaderPlan) -> ReadTargets {
    // Set even if the primary doesn't answer: only the primary knows the WAL position of a client's last write.
    let written_at = if plan.route == ReadRoute::Token {
        model.primary.clone()
    } else {
        None
    };

    ReadTargets {
        generation: model.readers.generation,
        clients: plan.clients,
        per_second: plan.per_second,
        nodes: servers_to_read_from(model, plan),
        sticky: plan.route == ReadRoute::Sticky,
        written_at,
        region: plan.region.clone(),
    }
}

fn writable_primary(model: Model<'_>) -> Option<&NodeName> {
    model
        .group
        .primary_node()
        .filter(|node| node.accepts_writes())
        .map(|node| &node.name)
}

fn servers_to_read_from(model: Model, plan: &ReaderPlan) -> Vec<NodeName> {
    let standbys: Vec<&Node> = model
        .nodes
        .iter()
        .filter(|node| node.is_responding() && node.is_standby())
        .collect();

    let found = match &plan.route {
        ReadRoute::Primary => Vec::new(),
        ReadRoute::Node(name) if model.node(name).is_some_and(Node::is_responding) => return vec![name.clone()],
        ReadRoute::Node(_) => return Vec::new(),
        ReadRoute::Standbys | ReadRoute::Sticky | ReadRoute::Token => {
            standbys.iter().map(|node| node.name.clone()).collect()
        }
        ReadRoute::Nearest => nearest_standbys(model, &standbys, plan.region.as_ref()),
        ReadRoute::Freshest => least_lagging_standby(model, &standbys).into_iter().collect(),
    };

    // Without a standby the primary serves the reads, as with `target_session_attrs=prefer-standby` (manual, libpq,
    // "Parameter Key Words").
    if found.is_empty()
        && let Some(primary) = writable_primary(model)
    {
        return vec![primary.clone()];
    }
    found
}

/// All standbys that are as near as the nearest server; none if the primary is nearer. Distances are measured from the
/// region `from`, or else from the writers' region.
fn nearest_standbys(model: Model, standbys: &[&Node], from: Option<&RegionName>) -> Vec<NodeName> {
    let distance_us = |name: &NodeName| match from.zip(model.shared.regions.region(name)) {
        Some((from, to)) => model.shared.regions.region_round_trip_us(from, to),
        None => model.shared.regions.client_round_trip_us(name),
    };
    let names = standbys.iter().map(|node| &node.name);
    let least = names.clone().chain(writable_primary(model)).map(distance_us).min();
    names.filter(|name| Some(distance_us(name)) == least).cloned().collect()
}

/// The standby that is least behind, or the one that the readers use now if it is nearly as fresh.
fn least_lagging_standby(model: Model, standbys: &[&Node]) -> Option<NodeName> {
    let behind = |node: &Node| model.standby_status(node).behind.unwrap_or(u64::MAX);
    let best = standbys.iter().min_by_key(|node| behind(node))?;
    let current = standbys
        .iter()
        .find(|node| model.readers.targets.nodes == [node.name.clone()]);

    match current {
        Some(current) if behind(current) <= behind(best).saturating_add(FRESHNESS_MARGIN_BYTES) => {
            Some(current.name.clone())
        }
        _ => Some(best.name.clone()),
    }
}
