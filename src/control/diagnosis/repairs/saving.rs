//! What a rewind or a rebuild discards, and when that is saved first. The rows go into a dump, because a copy of the
//! files may never start again.

use replab_cluster::work::other_writers::Authors;
use replab_cluster::{ModelMut, Node};
use replab_data::NodeName;
use replab_data::action::Action;
use replab_data::failover::transactions::TransactionCount;
use replab_data::failover::wal_reading::WalRequest;
use replab_data::log::known_errors::steps::ServerAction;
use replab_data::work::dumps::ServerDump;

use crate::Diagnoser;
use crate::diagnosis::plan::Step;

/// What only one server has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discard {
    Counted(TransactionCount),
    /// It may have something, but its WAL hasn't been read.
    Uncounted,
}

/// Whether a lab command has to dump a server.
enum Saving {
    No,
    Yes,
    /// This WAL has to be read first.
    IfRowsAreIn(WalRequest),
}

impl<'a> Diagnoser<'a> {
    /// What is lost if `node` becomes a copy of `source`; None if that is nothing.
    pub(super) fn discard(self, node: &Node, source: &Node) -> Option<Discard> {
        if !node.has_sampled_data() || node.sample.is_none() {
            return None;
        }
        match self.transactions_only_on(node, source) {
            Some(count) if count.is_nothing() => None,
            Some(count) => Some(Discard::Counted(count)),
            None => Some(Discard::Uncounted),
        }
    }

    /// The primary that a rejoining server will follow: the lab's primary. If that is down and exactly one other primary
    /// runs, the other one.
    pub(crate) fn primary_to_follow(self) -> Option<&'a Node> {
        let primary = self.group.primary_node();
        let is_down = |node: &Node| node.is_down() && self.pending_start_of(&node.name).is_none();
        let mut others = self.group.rival_primaries();
        match (others.next(), others.next()) {
            (Some(other), None) if primary.is_some_and(is_down) => Some(other),
            _ => primary,
        }
    }

    /// What `rejoin` would discard on this node; None if that is nothing.
    pub fn discard_of_rejoin(self, name: &NodeName) -> Option<Discard> {
        let node = self.node(name)?;
        let sources = self.primary_to_follow().into_iter().chain(self.primary_node());
        match sources.into_iter().find(|source| source.name != *name) {
            Some(source) => self.discard(node, source),
            None => Some(Discard::Uncounted),
        }
    }

    /// The lab's clients only write throwaway rows. A server that can't be counted at all, such as a separate cluster, is
    /// saved if anybody else has had the chance to write.
    fn is_worth_saving(self, discard: &Discard) -> bool {
        match discard {
            Discard::Counted(count) => count.may_have_users_rows(),
            Discard::Uncounted => self.shared.other_writers.authors > Authors::Lab,
        }
    }

    /// Whether a server shows all its rows as it runs. One that a restored primary is streaming to must not be stopped
    /// first, because it may never start again. Patroni would start a stopped one.
    fn can_dump_while_running(self, node: &Node) -> bool {
        let is_held_back = node.apply_delay_ms().is_some() || node.sample.as_ref().is_some_and(|s| s.replay_paused);
        let is_after_restore = self.server_ahead_of_restored_primary().is_some();
        let shows_all = node.is_standby() && (is_after_restore || !is_held_back);
        node.is_responding() && (shows_all || self.patroni.is_some())
    }

    /// Adds a dump to the steps that replace a node's data, if that discards rows of the user's.
    pub(super) fn add_dump(self, node: &Node, discard: Option<&Discard>, steps: &mut Vec<Step>) {
        if steps.is_empty() || !discard.is_some_and(|discard| self.is_worth_saving(discard)) {
            return;
        }

        let step = |action| Step::server(&node.name, action);
        let first_own = steps.iter().position(|step| step.node == node.name).unwrap_or(0);
        let keeps_old_data = |step: &Step| step.is(ServerAction::CopyData) || step.is(ServerAction::MoveData);
        if self.can_dump_while_running(node) {
            steps.insert(first_own, step(ServerAction::DumpRunningServer));
        } else if let Some(kept) = steps.iter().position(keeps_old_data) {
            steps.insert(kept + 1, step(ServerAction::DumpOldData));
        } else {
            steps.splice(..0, [ServerAction::CopyData, ServerAction::DumpOldData].map(step));
        }
    }

    /// Whether a command that replaces or removes this node's data would dump it, or may.
    pub(crate) fn would_dump(self, name: &NodeName) -> bool {
        match self.saving_of(name) {
            Saving::No => false,
            Saving::Yes => true,
            Saving::IfRowsAreIn(_) => self.shared.other_writers.authors > Authors::Lab,
        }
    }

    fn saving_of(self, name: &NodeName) -> Saving {
        let Some(node) = self.group.node(name) else {
            return Saving::No;
        };
        // A restored copy only has rows of its own once it has been promoted.
        let has_own_data = node.has_sampled_data() && node.sample.is_some() && (node.is_primary() || !node.is_restored);
        // Patroni only discards rows by rewinding a node that isn't the leader.
        let is_safe_with_patroni = self.patroni.as_ref().is_some_and(|patroni| {
            patroni.keys.config.uses_pg_rewind == Some(false) || self.primary.as_ref() == Some(name)
        });
        if !has_own_data || is_safe_with_patroni {
            return Saving::No;
        }

        let discard = self.discard_of_rejoin(name);
        let is_worth_saving = discard.as_ref().is_some_and(|discard| self.is_worth_saving(discard));
        if is_worth_saving && discard != Some(Discard::Uncounted) {
            return Saving::Yes;
        }

        // The WAL is only read beyond the history of the lab's primary.
        let source = self
            .primary_to_follow()
            .filter(|source| self.primary.as_ref() == Some(&source.name));
        let is_outdated = discard == Some(Discard::Uncounted) || !self.wal_work([node], source).requests.is_empty();
        match source.and_then(|source| self.request_for_whole_count(node, source)) {
            Some(request) if is_outdated => Saving::IfRowsAreIn(request),
            _ if is_worth_saving => Saving::Yes,
            _ => Saving::No,
        }
    }
}

/// Makes an action that discards a node's data save the user's rows first, if there may be any.
pub(crate) fn after_dump_of(model: &mut ModelMut, name: &NodeName, action: Action) -> Action {
    let view = model.view();
    let is_live = view
        .node(name)
        .is_some_and(|node| Diagnoser(view).can_dump_while_running(node));
    // Under Patroni, a server that is running mustn't be stopped.
    let is_out_of_reach = view.patroni.is_some() && !is_live && !view.node(name).is_some_and(Node::is_down);
    let saving = Diagnoser(view).saving_of(name);
    let request = model.shared.request_dump(name);

    let only_if_in = match saving {
        Saving::No => return action,
        _ if is_out_of_reach => return action,
        Saving::Yes => None,
        Saving::IfRowsAreIn(wal) => Some(wal),
    };
    let dump = ServerDump {
        request,
        is_live,
        only_if_in,
    };
    Action::AfterDump(Box::new(dump), Box::new(action))
}
