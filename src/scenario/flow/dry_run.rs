//! Plays a lesson's commands on the real model, with ideal answers in place of servers. What depends on how a real run
//! turns out is erased from the model, so that `replab check` reports only what is certain.
//!
//! | if this is unknown | then |
//! |---|---|
//! | whether a node runs | its state is `NodeState::Unknown` |
//! | a node's role | it has no sample |
//! | whom a standby follows | it has no upstream |
//! | whether its replay is paused | it is in `unknown_replay` |
//! | which node is the primary | `knows_primary` is false, and the model has a guess |
//! | the faults of the links | `knows_links` is false |
//!
//! A later command with a certain result, or a condition that the lesson waits for, makes such a fact known again.

use std::collections::BTreeSet;

use replab_cluster::command::{Command, CommandFacts, NodeScope, PrimaryEffect, ProcessEffect};
use replab_cluster::effect::Effect;
use replab_cluster::failover::detector::AutoFailover;
use replab_cluster::journal::Journal;
use replab_cluster::{Fault, Group, Node};
use replab_control::commands::routing;
use replab_data::action::{Action, ArchiveAction, PowerAction, Sql};
use replab_data::failover::histories::{Rejoined, RejoinedBy};
use replab_data::nodes::sample::{NodeState, Role, Sample};
use replab_data::nodes::topology::Topology;
use replab_data::outcome::{HandoverResult, Milestone, OpOutcome, OpOutput, Platform};
use replab_data::restore::RestoreAction;
use replab_data::restore::target::Target;
use replab_data::work::write_ids::WriteIds;
use replab_data::{NodeName, OpId, Stamp};
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::{Lab, update};
use replab_lesson::condition::Condition;

/// A lab without servers, and what is unknown of it.
#[derive(Clone, Debug, Default)]
pub(super) struct DryRun {
    pub lab: Lab,
    /// Every node so far: a condition may name one that was removed.
    pub all_nodes: BTreeSet<NodeName>,
    /// Only these may be frozen while their state is unknown.
    pub ever_frozen: BTreeSet<NodeName>,
    /// The nodes of which it is unknown whether their replay is paused.
    pub unknown_replay: BTreeSet<NodeName>,
    /// Whether the model's primary is certain. If not, it is a guess that lets commands start.
    pub knows_primary: bool,
    /// Whether the model's links have exactly the faults that there are.
    pub knows_links: bool,
    /// Whether the lesson has waited for a condition: a learner may have acted meanwhile.
    pub has_waited: bool,
    /// Whether something that the model doesn't show may be broken since the last `heal`.
    may_be_broken: bool,
    /// Whether a node was started with a recovery target: it may reach that at any time.
    has_recovery_target: bool,
}

impl DryRun {
    /// The lab at the beginning of a lesson.
    pub(super) fn new(topology: &Topology) -> Self {
        let all_nodes = topology.nodes.iter().map(|plan| plan.name.clone()).collect();
        let mut run = Self {
            all_nodes,
            ..Self::default()
        };
        let config = LabConfig {
            topology: topology.clone(),
            ..LabConfig::default()
        };
        run.update_model(Msg::Open(Box::new(config)));

        for node in run.nodes_mut() {
            node.state = NodeState::Running;
        }
        run.fake_node_samples();
        run
    }

    /// The nodes that exist now.
    pub(super) fn node_names(&self) -> impl Iterator<Item = &NodeName> {
        self.lab.groups.iter().flat_map(Group::node_names)
    }

    /// The same lab after a learner had time to do anything: only its nodes' names are still known.
    #[must_use]
    pub(super) fn after_any_action(&self) -> Self {
        let mut run = self.clone();
        run.forget_servers();
        for group in &mut run.lab.groups {
            group.detector.auto = Some(AutoFailover::default());
        }
        run.knows_links = false;
        run.has_waited = true;
        run
    }

    pub(super) fn is_certainly_running(&self, name: &NodeName) -> bool {
        self.lab
            .groups
            .iter()
            .filter_map(|group| group.node(name))
            .any(Node::is_running)
    }

    pub(super) fn is_under_patroni(&self) -> bool {
        self.lab.first_group().patroni.is_some()
    }

    /// Whether `heal` certainly has nothing to do.
    pub(super) fn is_fault_free(&self) -> bool {
        self.knows_links && !self.may_be_broken && self.lab.iter().all(|model| model.faults().is_empty())
    }

    /// The command with the primary's name instead of `primary`. None if that isn't certain.
    pub(super) fn resolve_primary(&self, command: &Command) -> Option<Command> {
        if command.has_primary_alias() && !self.knows_primary {
            return None;
        }
        routing::resolve_primary(self.lab.first_group().state(), command).ok()
    }

    /// Plays a command, even one that the lab would refuse. If it `may_fail`, its effect is unknown afterwards.
    pub(super) fn simulate_command(&mut self, command: &Command, may_fail: bool) {
        if self.is_under_patroni() {
            return self.forget_servers();
        }
        if let Some(parts) = command.expand_region_to_nodes(&self.lab.shared.regions) {
            for part in &parts {
                self.simulate_command(part, may_fail);
            }
            return;
        }
        if let Some(sql) = command.sql() {
            self.simulate_sql(sql);
            return;
        }
        let Some(command) = &self.resolve_primary(command) else {
            // It may have hit any node.
            let guess = routing::resolve_primary(self.lab.first_group().state(), command).unwrap_or(command.clone());
            if !guess.has_primary_alias() {
                self.simulate_command(&guess, true);
            }
            return self.forget_servers();
        };

        let had_auto_failover = self.has_auto_failover();
        let links_before = self.lab.shared.links.clone();
        self.run_on_model(command, may_fail);

        let has_changed_links = links_before != self.lab.shared.links;
        let is_link_fault = has_changed_links && !self.lab.shared.links.is_healthy();
        let is_fault = is_link_fault || command.facts().node_taken_down().is_some();
        // Automatic failover kills and promotes nodes on its own.
        if self.has_auto_failover() && (is_fault || !had_auto_failover) {
            self.mark_primary_unknown();
        }
        self.knows_links &= !(may_fail && has_changed_links);
        self.forget_uncertain_effects(command, may_fail);
    }

    /// Runs a command as if it succeeded. Only a removal that may fail is left out, because its node may stay.
    fn run_on_model(&mut self, command: &Command, may_fail: bool) {
        let facts = command.facts();
        if *command == Command::HEAL {
            self.prepare_states_for_heal();
        }

        self.all_nodes.extend(facts.creates.clone());
        if facts.keeps_running_primary {
            self.update_primary_uncertainty(&facts);
        }

        let is_removal = matches!(facts.process_effect, Some((ProcessEffect::IsRemoved, _)));
        if !(may_fail && is_removal) {
            let effects = routing::start_unchecked(&mut self.lab, command);
            self.simulate_effects(effects);
        }

        self.fake_node_samples();
        if facts.observed_on == NodeScope::AllNodes
            && (facts.repoints || facts.primary_effect == PrimaryEffect::Changes)
        {
            // A standby that is unreachable keeps its upstream for a while.
            self.forget_upstreams();
        }
    }

    fn forget_uncertain_effects(&mut self, command: &Command, may_fail: bool) {
        let facts = command.facts();
        // A failover that names no node holds an election.
        let is_winner_unknown = facts.names.is_empty() || (may_fail && command.promoted_standby().is_none());
        if facts.primary_effect == PrimaryEffect::Changes && is_winner_unknown {
            self.mark_primary_unknown();
        }

        if may_fail {
            self.knows_primary &= facts.primary_effect != PrimaryEffect::Changes;
            for name in facts.names.iter().chain(&facts.creates) {
                self.mark_node_unknown(name);
            }
        }

        if self.has_recovery_target {
            self.forget_servers();
        }

        self.may_be_broken |= may_fail || self.lab.iter().any(|model| model.faults().iter().any(is_server_fault));
    }

    /// Forgets what the SQL may change: it can promote a standby, and pause or resume its replay.
    pub(super) fn simulate_sql(&mut self, sql: &Sql) {
        let text = sql.text.to_ascii_lowercase();
        if text.contains("pg_promote") {
            self.modify_node(&sql.node, forget_role);
        } else if !text.contains("pg_wal_replay_") {
            return;
        }

        self.unknown_replay.insert(sql.node.clone());
        self.may_be_broken = true;
    }

    /// A condition that a lesson waits for or expects holds from then on: the learner may have made it true.
    pub(super) fn assume_condition_holds(&mut self, condition: &Condition) {
        let word = condition.expected_word();
        self.has_waited = true;
        let mut node = condition.node().cloned();
        if node.as_ref().is_some_and(NodeName::is_primary_alias) {
            node = self.lab.groups[0].primary.clone();
            if !self.knows_primary {
                return;
            }
        }

        match (condition.quantity_name(), node.as_ref(), word) {
            ("state", Some(n), Some("frozen")) => self.modify_node(n, |node| node.state = NodeState::Frozen),
            ("state", Some(n), Some("down")) => self.modify_node(n, |node| node.state = NodeState::Exited(None)),
            ("state", Some(n), Some("running")) => self.modify_node(n, |node| node.state = NodeState::Running),
            ("state" | "link" | "reachable" | "idle", Some(n), _) => {
                self.mark_states_unknown(|node| node.name == *n && !node.is_running());
            }
            ("restore", Some(n), Some("recovering" | "paused" | "promoted")) => {
                self.modify_node(n, |node| node.is_restored = true);
            }
            ("role", Some(n), Some("primary")) => self.assume_role(n, Role::Primary),
            ("role", Some(n), Some(_)) => self.assume_role(n, Role::Standby),
            ("replay_paused", Some(n), Some(word)) => self.assume_replay_paused(n, word == "yes"),
            ("primary", ..) => {
                let named = self.node_names().find(|name| Some(name.as_str()) == word).cloned();
                if !self.knows_primary || named.is_none() || self.lab.groups[0].primary != named {
                    self.mark_primary_unknown();
                }
                if let Some(name) = named
                    && let Some(group) = self.lab.group_index_of_node(&name)
                {
                    self.lab.groups[group].primary = Some(name);
                    self.knows_primary = true;
                    self.fake_node_samples();
                }
            }
            ("primaries" | "handover" | "waits_for", ..) => self.mark_primary_unknown(),
            ("faults" | "streaming" | "lagging", ..) => {
                self.mark_states_unknown(|node| !node.is_running());
                self.unknown_replay = self.all_nodes.clone();
                self.knows_links = false;

                // A former primary may have rejoined. The lab's current primary gets its sample back.
                self.forget_samples_of_primaries();
                self.fake_node_samples();
            }
            _ => {}
        }
    }

    fn update_model(&mut self, msg: Msg) {
        let effects = update(&mut self.lab, Stamp(0), msg);
        self.simulate_effects(effects);
    }

    fn simulate_effects(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Run(id, action) = effect {
                let outcome = OpOutcome {
                    result: Ok(self.simulate_action_output(id, action)),
                    steps: Vec::new(),
                };
                self.update_model(Msg::Done(id, outcome));
            } else if let Effect::Exam(..) = effect {
                // A trial breaks the cluster, and may leave it with another primary.
                self.lab.shared.exam = None;
                self.mark_primary_unknown();
            }
        }
    }

    /// What ideal servers answer. They elect no node at a failover: who wins is unknown anyway.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the model itself knows what other actions change"
    )]
    fn simulate_action_output(&mut self, id: OpId, action: Action) -> OpOutput {
        match action {
            Action::BringUp(_) | Action::Reset(_) => {
                self.knows_primary = true;
                self.knows_links = true;
                self.may_be_broken = false;
                self.has_waited = false;
                self.has_recovery_target = false;
                self.unknown_replay.clear();
                self.lab.groups[0].archive.store.timelines.clear();

                return OpOutput::BroughtUp {
                    ms: 0,
                    postgres: String::new(),
                    system_identifier: 0,
                    others: Vec::new(),
                    samples: Vec::new(),
                    platform: Platform::default(),
                };
            }
            Action::Switchover { old, node, .. } => {
                let followed = if self.knows_primary {
                    vec![old]
                } else {
                    // Any of the primaries may be the one that steps down.
                    self.forget_samples_of_primaries();
                    Vec::new()
                };
                self.knows_primary = true;

                self.update_model(Msg::Reached(id, Milestone::Open(node)));
                return OpOutput::HandedOver(HandoverResult {
                    timeline: 1,
                    fork: None,
                    names: String::new(),
                    missed: Vec::new(),
                    followed,
                });
            }
            Action::AfterDump(_, action) => return self.simulate_action_output(id, *action),
            Action::Rejoin { node, source, .. } => {
                self.assume_replay_paused(&node, false);
                return OpOutput::Rejoined(Rejoined {
                    discarded_transactions: None,
                    source,
                    method: RejoinedBy::Straight,
                    discarded_rows: Ok(WriteIds::default()),
                    fallback_reason: None,
                    fork: None,
                    end: None,
                });
            }
            Action::Promote(node) => {
                self.knows_primary = true;
                self.assume_replay_paused(&node, false);
            }
            Action::Power(PowerAction::Start | PowerAction::Restart, node) | Action::Raise { node, .. } => {
                self.assume_replay_paused(&node, false);
                // At a recovery target it pauses, is promoted or shuts down.
                let has_target = |node: &Node| {
                    node.changed_settings
                        .keys()
                        .any(|name| name.starts_with("recovery_target"))
                };
                if self.nodes_mut().any(|one| one.name == node && has_target(one)) {
                    self.has_recovery_target = true;
                }
            }
            Action::File {
                node,
                file: "standby.signal",
                ..
            } => {
                self.knows_primary &= self
                    .lab
                    .groups
                    .iter()
                    .all(|group| group.primary.as_ref() != Some(&node));
                self.modify_node(&node, |node| node.sample = None);
            }
            Action::Restore(RestoreAction::Restore(plan)) => {
                let role = if plan.request.target == Target::Latest {
                    Role::Primary
                } else {
                    Role::Standby
                };
                self.modify_node(&plan.request.node, |node| set_role(node, role));
                self.assume_replay_paused(&plan.request.node, role == Role::Standby);
            }
            Action::Restore(RestoreAction::Promote { node, .. }) => {
                self.modify_node(&node, |node| set_role(node, Role::Primary));
                self.assume_replay_paused(&node, false);
            }
            // A script reaches the other nodes, too.
            Action::Shell { .. } => self.forget_servers(),
            Action::Archive(ArchiveAction::SetBroken(_, true) | ArchiveAction::Lose(_)) => self.may_be_broken = true,
            // Servers archive until they are restarted, and the archive keeps its segments.
            Action::Archive(ArchiveAction::Configure(..)) => self.assume_archive(),
            Action::Replay { node, pause } => self.assume_replay_paused(&node, pause),
            _ => {}
        }
        OpOutput::Plain
    }

    /// Gives a sample to each node whose role the model knows, and drops the records that only real samples would end.
    fn fake_node_samples(&mut self) {
        for group in &mut self.lab.groups {
            if group.primary_node().is_none() {
                group.primary = group.nodes.first().map(|node| node.name.clone());
            }

            for node in &mut group.nodes {
                if self.knows_primary && group.primary.as_ref() == Some(&node.name) {
                    set_role(node, Role::Primary);
                } else if node.upstream.is_some() {
                    set_role(node, Role::Standby);
                }

                // An upstream that is only the guessed primary is unknown.
                if !self.knows_primary && node.upstream == group.primary {
                    node.upstream = None;
                }

                // How far a standby has come on a new timeline is unknown.
                node.last_action_at = None;
                node.history = None;
            }

            group.fault_log.clear();
            group.handovers.clear();
        }
        self.lab.shared.journal = Journal::default();
    }

    /// `heal` starts every node that is down, except a former primary.
    fn prepare_states_for_heal(&mut self) {
        let knows_primary = self.knows_primary;
        let is_certain = |node: &Node| node.role().is_some_and(|role| role == Role::Standby || knows_primary);
        self.mark_states_unknown(|node| node.is_down() && !is_certain(node));

        for node in self.nodes_mut() {
            set_replay_paused(node, false);
        }
        self.knows_links = true;
        self.may_be_broken = false;
    }

    /// Prepares for `fence` or `rejoin`, which make the primary that still runs the lab's primary. If the lab's primary
    /// is down or is named by the command, and no other is known, the learner must have promoted a standby. The primary
    /// is also uncertain if any node's state or role is.
    fn update_primary_uncertainty(&mut self, facts: &CommandFacts) {
        let model = self.lab.first_group();
        let is_lost = |node: &Node| facts.names.contains(&node.name) || node.is_down();
        if self.knows_primary && model.primary_node().is_some_and(is_lost) && model.rival_primaries().next().is_none() {
            self.mark_primary_unknown();
            return;
        }

        self.knows_primary &= model
            .nodes
            .iter()
            .all(|node| node.state != NodeState::Unknown && node.role().is_some());
    }

    fn has_auto_failover(&self) -> bool {
        self.lab.groups.iter().any(|group| group.detector.auto.is_some())
    }

    fn assume_role(&mut self, name: &NodeName, role: Role) {
        if role == Role::Standby && self.nodes_mut().any(|node| node.name == *name && node.is_primary()) {
            self.mark_primary_unknown();
        }
        if self
            .nodes_mut()
            .any(|node| node.name == *name && node.role() != Some(role))
        {
            self.knows_primary = false;
            self.forget_upstreams();
            self.modify_node(name, |node| set_role(node, role));
        }
    }

    fn assume_replay_paused(&mut self, name: &NodeName, paused: bool) {
        self.unknown_replay.remove(name);
        self.modify_node(name, |node| set_replay_paused(node, paused));
    }

    /// The primary may have changed. The new one isn't known, nor whether the old one was killed so that there is only
    /// one.
    fn mark_primary_unknown(&mut self) {
        let may_be_fenced = |node: &Node| !node.is_standby() || node.is_frozen();
        self.mark_states_unknown(|node| !node.is_down() && may_be_fenced(node));

        for node in self.nodes_mut() {
            forget_role(node);
        }
        self.unknown_replay = self.all_nodes.clone();
        self.knows_primary = false;
        self.may_be_broken = true;
    }

    fn forget_upstreams(&mut self) {
        for node in self.nodes_mut() {
            node.upstream = None;
        }
    }

    fn forget_samples_of_primaries(&mut self) {
        for node in self.nodes_mut().filter(|node| node.is_primary()) {
            node.sample = None;
        }
    }

    /// Lets commands about the archive pass from now on.
    fn assume_archive(&mut self) {
        self.lab.groups[0].archive.store.timelines.entry(1).or_default();
    }

    fn forget_servers(&mut self) {
        self.assume_archive();
        self.mark_primary_unknown();
        let names: Vec<NodeName> = self.node_names().cloned().collect();
        for name in &names {
            self.mark_node_unknown(name);
        }
    }

    fn mark_node_unknown(&mut self, name: &NodeName) {
        self.unknown_replay.insert(name.clone());
        self.ever_frozen.insert(name.clone());
        self.modify_node(name, |node| {
            let is_restored = node.is_restored;
            *node = Node::new(name.clone(), None);
            node.state = NodeState::Unknown;
            node.is_restored = is_restored;
        });
    }

    fn mark_states_unknown(&mut self, is_unknown: impl Fn(&Node) -> bool) {
        let nodes = self.lab.groups.iter_mut().flat_map(|group| &mut group.nodes);
        for node in nodes.filter(|node| is_unknown(node)) {
            if node.is_frozen() {
                self.ever_frozen.insert(node.name.clone());
            }
            node.state = NodeState::Unknown;
            self.may_be_broken = true;
        }
    }

    fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.lab.groups.iter_mut().flat_map(|group| &mut group.nodes)
    }

    fn modify_node(&mut self, name: &NodeName, mut change: impl FnMut(&mut Node)) {
        for node in self.nodes_mut().filter(|node| node.name == *name) {
            change(node);
        }
    }
}

/// Makes the node's role unknown, and with it its upstream.
fn forget_role(node: &mut Node) {
    node.sample = None;
    node.upstream = None;
}

/// Gives the node a sample with this role.
pub(super) fn set_role(node: &mut Node, role: Role) {
    let replay_paused = node.paused_by_user;
    node.sample = Some(Sample {
        role,
        timeline: 1,
        replay_paused,
        ..Sample::default()
    });
    node.sampled_at = Some(Stamp(0));
    if role == Role::Primary {
        node.upstream = None;
    }
}

/// Pauses or resumes the node's replay, as a user does.
pub(super) fn set_replay_paused(node: &mut Node, paused: bool) {
    node.paused_by_user = paused;
    if let Some(sample) = &mut node.sample {
        sample.replay_paused = paused;
    }
}

/// Whether the fault may leave something broken that a dry run doesn't show.
fn is_server_fault(fault: &Fault) -> bool {
    match fault {
        Fault::Down(_) | Fault::ReplayPaused(_) | Fault::Rival(_) => true,
        Fault::Link(_)
        | Fault::Isolated(_)
        | Fault::CutOff(_)
        | Fault::Frozen(_)
        | Fault::ReplayStopped(..)
        | Fault::AtRecoveryTarget(_)
        | Fault::ArchiveFails(_)
        | Fault::SegmentLost(_)
        | Fault::Service(..) => false,
    }
}
