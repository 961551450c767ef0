//! The initial state of a lab, also after `reset`.

use replab_data::action::Action;
use replab_data::network::links::Links;
use replab_data::network::regions::Regions;
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::topology::NodePlan;
use replab_data::outcome::OpOutput;
use replab_data::primaries::shared_rows::ConflictPolicy;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;

use crate::command::CommandOrigin;
use crate::effect::Effect;
use crate::failover::detector::Detector;
use crate::failover::handover::Timeline;
use crate::failover::wal_counts::WalCounts;
use crate::journal::EntryKind;
use crate::patroni::Patroni;
use crate::restore::RecoveryLog;
use crate::work::client_log::ClientLog;
use crate::work::durability_guarantee::RuleCoverage;
use crate::work::ledger::Ledger;
use crate::work::other_writers::Authors;
use crate::work::reader_plan::ReaderPlan;
use crate::{Cluster, LabStage, ModelMut, Node, Writer};

/// Sets up the groups of `Shared::topology` with these clients, and starts bring-up.
pub fn start_bring_up(cluster: &mut Cluster, writer: WriterPlan, readers: Option<&ReaderPlan>) -> Vec<Effect> {
    cluster.init_groups(cluster.shared.topology.groups());
    let writer = Writer {
        first: writer.clone(),
        plan: writer,
        follows: true,
        ..Writer::default()
    };

    cluster.for_each_group(|model| {
        model.heartbeat = true;
        model.writer = writer.clone();
        model.readers.first = readers.cloned();
        model.readers.plan = readers.cloned();
        model.reset_to_topology();
        model.reset_patroni();
        Vec::new()
    });
    let id = cluster.shared.next_op_id();
    cluster.nth_mut(0).register_op(id, None, CommandOrigin::Lab);
    vec![Effect::Run(id, Action::BringUp(cluster.shared.topology.clone()))]
}

impl ModelMut<'_> {
    /// Forgets what was observed of Patroni. A bring-up observes it again before it ends.
    pub fn reset_patroni(&mut self) {
        let topology = &self.shared.topology;
        let nodes = topology.nodes.iter().map(|plan| &plan.name);
        self.group.patroni = topology.patroni.map(|plan| Patroni::new(plan, nodes));
    }

    fn reset_to_topology(&mut self) {
        let topology = self.shared.topology.clone();
        let is_in_group = |plan: &&NodePlan| self.group_name.is_none() || plan.group == self.group_name;
        let plans: Vec<&NodePlan> = topology.nodes.iter().filter(is_in_group).collect();
        self.nodes = plans
            .iter()
            .map(|n| Node::new(n.name.clone(), n.upstream.clone()))
            .collect();
        self.primary = plans.iter().find(|n| n.upstream.is_none()).map(|n| n.name.clone());

        self.shared.links = Links::default();
        self.archive.reset(topology.archive);
        self.shared.regions = Regions::from_topology(&topology);
        self.shared.subscriptions = topology.subscriptions;
    }

    /// Forgets everything that happened before a `reset`.
    pub fn reset_state(&mut self, output: &OpOutput) -> Vec<Effect> {
        self.reset_to_topology();
        self.group.writer.plan.clone_from(&self.group.writer.first);
        let first_readers = self.readers.first.clone();
        self.readers.set_plan(first_readers);
        self.heartbeat = true;
        self.reported_waiting = 0;
        self.seen_promotion = None;
        self.handovers.clear();
        self.primary_changes.clear();
        self.crashes.clear();
        self.wal_counts = WalCounts::default();
        self.writer.unfinished_burst = None;
        self.late_standbys.clear();
        self.rule_before_promotion = None;
        self.removed_nodes.clear();
        self.timelines.clear();
        self.rejoins.clear();
        self.recovery = RecoveryLog::default();
        self.shared.copies = None;
        self.shared.differences.clear();
        self.shared.conflict_row = None;
        self.shared.deliveries.clear();
        self.shared.row_gaps.clear();
        self.shared.row_checks.clear();
        self.shared.other_writers.last_active_at = None;
        self.shared.other_writers.authors = Authors::Lab;
        self.shared.other_writers.has_shell_skipped_flush = false;
        self.shared.dumps.forget_failures();
        self.shared.exam = None;
        self.shared.shop = None;
        self.shared.comparisons.clear();
        self.shared.traces.clear();
        self.writer.away = None;
        self.writer.guests = None;
        self.shared.subscription_status.clear();
        self.shared.conflict_policy = ConflictPolicy::Off;
        for node in &mut self.nodes {
            node.state = NodeState::Running;
        }

        let mut effects = start_writer_and_heartbeat(self, output);
        if self.shared.watch.take().is_some() {
            effects.push(Effect::Watch(None));
        }
        effects
    }
}

/// Makes the lab live after bring-up or `reset`: the writer and the heartbeat start.
pub fn start_writer_and_heartbeat(model: &mut ModelMut, output: &OpOutput) -> Vec<Effect> {
    let OpOutput::BroughtUp {
        ms,
        postgres,
        system_identifier,
        others,
        samples,
        platform,
    } = output
    else {
        return Vec::new();
    };

    model.shared.stage = LabStage::Live;
    model.shared.bring_up_ms = Some(*ms);
    let now = model.shared.now;
    for subscription in &mut model.shared.subscription_status {
        subscription.since = now;
    }

    model.shared.postgres.clone_from(postgres);
    let identifiers: Vec<u64> = std::iter::once(*system_identifier)
        .chain(others.iter().copied())
        .collect();
    model.system_identifier = identifiers.get(model.number).copied();
    model.foreign_node = None;
    model.shared.platform.clone_from(platform);
    model.shared.phase.clear();

    if model.number == 0 {
        if let Some(why) = &platform.no_freezer {
            let text = format!("nodes can't be frozen here: {why}");
            model.shared.log(EntryKind::Platform, Tone::Warn, text);
        }

        if let Some(why) = &platform.direct_links {
            let text = format!("links between nodes are direct and can't be faulted: {why}");
            model.shared.log(EntryKind::Platform, Tone::Warn, text);
        }

        if let Some(why) = &platform.sidecar_reason {
            model.log(
                EntryKind::Platform,
                Tone::Plain,
                format!("a sidecar container relays the links between the nodes, because {why}"),
            );
        }
    }

    model.ledger = Ledger::default();
    model.writer.log = ClientLog::default();
    model.verification = None;
    model.unsafe_election = None;
    model.rule_coverage = RuleCoverage::default();
    model.sampled_rule = None;
    model.shared.sql = None;
    model.shared.statements.clear();
    model.shared.sql_results.clear();
    model.shared.sessions.clear();
    model.writer.follows = true;
    model.group.writer.plan.target.clone_from(&model.group.primary);

    // No earlier target has writes left to answer.
    model.group.writer.arrived.clone_from(&model.group.primary);

    for node in &mut model.nodes {
        node.phase = None;
        node.history = Some(0);
        if node.sample.is_none()
            && let Some((_, sample)) = samples.iter().find(|(name, _)| *name == node.name)
        {
            node.sample = Some(sample.clone());
            node.sampled_at = Some(now);
            if node.state == NodeState::Created {
                node.state = NodeState::Running;
                node.state_since = now;
            }
        }
    }

    if let Some(node) = model.primary.clone() {
        model.timelines = vec![Timeline {
            id: 1,
            parent: None,
            fork: None,
            node,
            at: model.shared.now,
            parent_index: None,
        }];
    }

    model.detector = Detector::default();
    let heartbeat_target = if model.heartbeat { model.primary.clone() } else { None };
    model.heartbeat_since = model.shared.now;
    vec![
        Effect::Writer(model.writer.plan.clone()),
        Effect::Heartbeat(heartbeat_target),
        Effect::Probe(None),
    ]
}
