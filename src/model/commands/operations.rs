//! Operations in progress. A command that waits for a new sample (`model/commands/requests.rs`) is registered too, so that its caller can wait
//! for its end. It has not started, and [`Model::begun`] leaves it out.

use serde::{Deserialize, Serialize};

use crate::model::commands::{Command, Facts, NodeScope, Origin, Part};
use crate::model::failover::handover::Handover;
use crate::model::work::ledger::Ledger;
use crate::model::{Group, Model, ModelMut, Node, NodeName, OpId, Shared, Stamp};

/// An operation that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Op {
    /// Its command; None for the lab's own bring-up.
    pub command: Option<Command>,
    /// Where the command came from.
    pub origin: Origin,
    /// When it started.
    pub since: Stamp,
    /// For `verify`: the ledger when it started.
    pub ledger: Option<Ledger>,
    /// For a promotion: why the election wasn't safe, if it wasn't.
    pub unsafe_election: Option<String>,
    /// For `follow all`: the standbys that it repoints.
    pub targets: Vec<NodeName>,
    /// Whether it is deferred: it waits for a sample newer than the last action.
    pub put_off: bool,
    /// The number of its group.
    pub group: usize,
    /// Whether the journal has said why it takes long.
    pub explained: bool,
    /// The journal entry that reports its start.
    pub entry: Option<usize>,
    /// Whether a lesson is retrying its statement, because the last answer was not the expected one.
    pub again: bool,
}

/// A lab's small server answers within this time after its start, also where it recovers from a crash.
const STARTS_MS: u64 = 10_000;

/// How many ended operations are remembered, for lessons that wait for them.
pub(in crate::model) const ENDED: usize = 64;

impl Shared {
    /// Takes the number of the next operation.
    pub(in crate::model) fn number(&mut self) -> OpId {
        self.next_op += 1;
        OpId(self.next_op - 1)
    }

    /// Keeps how an operation ended, for callers that wait for it.
    pub(in crate::model) fn remember(&mut self, id: OpId, error: Option<String>) {
        self.ended.insert(id, error);
        while self.ended.len() > ENDED {
            self.ended.pop_first();
        }
    }

    /// Whether `reset` is in progress: samples show nodes that end and begin meanwhile.
    pub fn is_resetting(&self) -> bool {
        self.ops.values().any(|op| !op.put_off && op.command == Some(Command::RESET))
    }
}

impl Group {
    /// The nodes that `scope` means for a command with these facts.
    pub(in crate::model) fn nodes_in_scope(&self, facts: &Facts, scope: NodeScope) -> Vec<NodeName> {
        let its = facts.fate.as_ref().map(|(_, node)| node);
        let upstream = || self.node(its?)?.upstream.as_ref();
        match scope {
            NodeScope::Nobody => Vec::new(),
            NodeScope::Named => facts.names.clone(),
            NodeScope::ItsAndUpstreams => its.into_iter().chain(upstream()).cloned().collect(),
            NodeScope::ItsAndPrimarys => its.into_iter().chain(&self.primary).cloned().collect(),
            NodeScope::Everybody => self.names().cloned().collect(),
        }
    }
}

impl<'a> Model<'a> {
    /// A new operation of this group, not registered yet.
    pub(in crate::model) fn op(self, command: Option<Command>, origin: Origin) -> Op {
        Op { command, origin, since: self.shared.now, group: self.number, ..Op::default() }
    }

    /// The commands of operations that have started and not ended, oldest first.
    pub fn begun(self) -> impl Iterator<Item = &'a Command> {
        let here = move |op: &&Op| !op.put_off && (op.group == self.number || op.command == Some(Command::RESET));
        self.shared.ops.values().filter(here).filter_map(|op| op.command.as_ref())
    }

    /// Whether `compare rules` is in progress: it cuts standbys off for moments, and samples show that.
    pub fn is_trying_rules(self) -> bool {
        self.begun().any(|command| command.facts().severs)
    }

    /// The command in progress that creates, starts or rejoins this node.
    pub fn return_of(self, name: &NodeName) -> Option<&'a Command> {
        self.begun().find(|command| command.facts().brings(name))
    }

    /// Whether a server that doesn't answer is only starting: it was started a moment ago, or a command in progress starts it.
    pub fn is_starting(self, node: &Node) -> bool {
        let Some((_, why)) = node.unreachable.as_ref().filter(|_| node.runs()) else {
            return false;
        };
        let lately = node.seen < Some(node.state_since) && self.shared.now.ms_since(node.state_since) < STARTS_MS;
        // One that was frozen gives no answer; one that starts refuses connections or closes them.
        (lately && !why.contains("no answer")) || self.return_of(&node.name).is_some()
    }

    /// Whether a command in progress may take the primary down, or bring up another one.
    pub(in crate::model) fn is_unsettled(self) -> bool {
        self.begun().any(|command| command.facts().part != Part::Stays)
    }

    /// The handover in progress.
    pub fn handover(self) -> Option<&'a Handover> {
        self.group.handovers.last().filter(|h| self.shared.ops.contains_key(&h.op))
    }

    /// The handover whose election waits for more answers.
    pub fn waiting_election(self) -> Option<&'a Handover> {
        self.handover().filter(|h| !h.waits_for.is_empty())
    }
}

impl ModelMut<'_> {
    /// Registers an operation that the lab itself starts.
    pub(in crate::model) fn book(&mut self, command: Option<Command>, origin: Origin) -> OpId {
        let id = self.shared.number();
        let op = self.view().op(command, origin);
        self.shared.ops.insert(id, op);
        id
    }
}
