//! Operations in progress. A command that waits for a new sample (`control/commands/requests.rs`) is registered too, so
//! that its caller can wait for its end. It has not started, and [`Model::active_commands`] leaves it out.

use replab_data::error_report::ErrorKind;
use replab_data::log::known_errors::is_lasting_refusal;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::{Command, CommandFacts, CommandOrigin, NodeScope, PrimaryEffect};
use crate::failover::handover::Handover;
use crate::journal::EntryKind;
use crate::work::ledger::Ledger;
use crate::{Group, Model, ModelMut, Node, Shared};

/// An operation that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Op {
    /// Its command; None for the lab's own bring-up.
    pub command: Option<Command>,
    /// Where the command came from.
    pub origin: CommandOrigin,
    /// When it started.
    pub since: Stamp,
    /// For `verify`: the ledger when it started.
    pub ledger: Option<Ledger>,
    /// For a promotion: why the election wasn't safe, if it wasn't.
    pub unsafe_election: Option<String>,
    /// Why it may lose acknowledged writes, for its result.
    pub loss_risk: Option<String>,
    /// For `follow all`: the standbys that it repoints.
    pub targets: Vec<NodeName>,
    /// Whether it is deferred: it waits for a sample newer than the last action, or for an earlier command.
    pub deferred: bool,
    /// The number of its group.
    pub group: usize,
    /// The journal entry that reports its start.
    pub entry: Option<usize>,
    /// Whether a lesson is retrying its statement, because the last answer was not the expected one.
    pub is_retry: bool,
}

/// A lab's small server answers within this time after its start, also where it recovers from a crash.
const STARTUP_TIMEOUT_MS: u64 = 10_000;

/// How many ended operations are remembered, for lessons that wait for them.
pub const MAX_FINISHED_OPS: usize = 64;

impl Shared {
    /// Takes the number of the next operation.
    pub(crate) fn next_op_id(&mut self) -> OpId {
        self.claim_op_id(OpId(self.next_op))
    }

    /// Takes the number that a decision has given to an operation.
    pub fn claim_op_id(&mut self, id: OpId) -> OpId {
        self.next_op = self.next_op.max(id.0.saturating_add(1));
        id
    }

    /// Reports, once, that a recording has something that its replay can't account for.
    pub fn report_drift(&mut self, what: &str) {
        if self.drifted_at.is_none() {
            self.drifted_at = Some(self.now);
            let text = format!("from here on, this replay may differ from what the lab did: {what}");
            self.log(EntryKind::Drift, Tone::Bad, text);
        }
    }

    /// Keeps how an operation ended, for callers that wait for it.
    pub fn record_result(&mut self, id: OpId, error: Option<String>) {
        self.finished_ops.insert(id, error);
        while self.finished_ops.len() > MAX_FINISHED_OPS {
            self.finished_ops.pop_first();
        }
    }

    /// Whether `reset` is in progress: samples show nodes that end and begin meanwhile.
    pub fn is_resetting(&self) -> bool {
        self.ops
            .values()
            .any(|op| !op.deferred && op.command == Some(Command::RESET))
    }
}

impl Group {
    /// The nodes that `scope` means for a command with these facts.
    pub fn nodes_in_scope(&self, facts: &CommandFacts, scope: NodeScope) -> Vec<NodeName> {
        let target = facts.process_effect.as_ref().map(|(_, node)| node);
        let upstream = || self.node(target?)?.upstream.as_ref();
        match scope {
            NodeScope::NoNodes => Vec::new(),
            NodeScope::Named => facts.names.clone(),
            NodeScope::TargetAndUpstream => target.into_iter().chain(upstream()).cloned().collect(),
            NodeScope::TargetAndPrimary => target.into_iter().chain(&self.primary).cloned().collect(),
            NodeScope::AllNodes => self.node_names().cloned().collect(),
        }
    }
}

impl<'a> Model<'a> {
    /// A new operation of this group, not registered yet.
    pub fn op(self, command: Option<Command>, origin: CommandOrigin) -> Op {
        Op {
            command,
            origin,
            since: self.shared.now,
            group: self.number,
            ..Op::default()
        }
    }

    /// The commands of operations that have started and not ended, oldest first.
    pub fn active_commands(self) -> impl Iterator<Item = &'a Command> {
        let is_active = move |op: &&Op| !op.deferred && (op.group == self.number || op.command == Some(Command::RESET));
        self.shared
            .ops
            .values()
            .filter(is_active)
            .filter_map(|op| op.command.as_ref())
    }

    /// Whether `compare rules` is in progress: it cuts standbys off for moments, and samples show that.
    pub fn is_comparing_rules(self) -> bool {
        self.active_commands().any(|command| command.facts().cuts_links)
    }

    /// The command in progress that creates, starts or rejoins this node.
    pub fn pending_start_of(self, name: &NodeName) -> Option<&'a Command> {
        self.active_commands().find(|command| command.facts().starts_node(name))
    }

    /// Whether a server that doesn't answer is only starting: it was started a moment ago, or a command in progress
    /// starts it.
    pub fn is_starting(self, node: &Node) -> bool {
        if !node.is_running() {
            return false;
        }
        let Some((_, why)) = &node.unreachable else {
            return false;
        };

        let has_just_started =
            node.sampled_at < Some(node.state_since) && self.shared.now.ms_since(node.state_since) < STARTUP_TIMEOUT_MS;
        // A server that was frozen gives no answer, whereas one that is starting refuses connections or closes them.
        let may_pass = why.kind != ErrorKind::Timeout && !is_lasting_refusal(&why.message);
        (has_just_started && may_pass) || self.pending_start_of(&node.name).is_some()
    }

    /// Whether the lab can't query a running server that it has seen before, and that isn't only starting.
    pub fn gives_no_answer(self, node: &Node) -> bool {
        node.is_running() && node.unreachable.is_some() && node.sample.is_some() && !self.is_starting(node)
    }

    /// Whether a command in progress may take the primary down, or bring up another one.
    pub fn primary_may_change(self) -> bool {
        self.active_commands()
            .any(|command| command.facts().primary_effect != PrimaryEffect::Unchanged)
    }

    /// The handover in progress.
    pub fn active_handover(self) -> Option<&'a Handover> {
        self.group
            .handovers
            .last()
            .filter(|h| self.shared.ops.contains_key(&h.op))
    }

    /// The handover whose election waits for more answers.
    pub fn waiting_election(self) -> Option<&'a Handover> {
        self.active_handover().filter(|h| !h.waits_for.is_empty())
    }
}

impl ModelMut<'_> {
    /// Registers an operation that the lab itself starts.
    pub fn register_op(&mut self, id: OpId, command: Option<Command>, origin: CommandOrigin) -> &mut Op {
        self.shared.claim_op_id(id);
        let op = self.view().op(command, origin);
        self.shared.ops.entry(id).insert_entry(op).into_mut()
    }
}

impl Model<'_> {
    /// Whether a standby is being promoted by hand.
    pub fn is_promoting(self) -> bool {
        self.active_commands()
            .any(|command| command.promoted_standby().is_some())
    }

    /// Whether a promotion, a failover or a switchover is in progress. Until it ends, it is unknown which history counts.
    pub fn is_changing_primary(self) -> bool {
        self.is_promoting() || self.active_handover().is_some()
    }
}
