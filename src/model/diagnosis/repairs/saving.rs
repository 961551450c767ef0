//! What a rewind or a rebuild discards, and how to save it first. The rows go into a dump, because a copy of the files
//! may never start again.

use crate::cluster::command::{Command, PowerAction, ShellLine};
use crate::cluster::failover::transactions::TransactionCount;
use crate::cluster::log::known_errors::Remedy;
use crate::cluster::log::known_errors::standby_fixes::{DUMP_RUNNING, DUMP_STOPPED, STOP_SERVER};
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::findings::{Finding, Subject};
use crate::{Model, ModelMut, Node, NodeName, Stamp};

/// What only one server has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discard {
    Counted(TransactionCount),
    /// It may have something, but its WAL hasn't been read.
    Uncounted,
}

impl Discard {
    /// The lab's clients only write throwaway rows, so the lab commands don't stop to save those.
    fn is_worth_saving(&self) -> bool {
        match self {
            Self::Counted(count) => count.transactions > 0 || count.may_have_uncounted_rows(),
            Self::Uncounted => true,
        }
    }
}

impl<'a> Model<'a> {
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

    /// The primary to rebuild a finding's standby from, if that has transactions of its own. Whatever else is wrong with
    /// it, starting or repointing it won't do, and could even drop those that it hasn't replayed.
    pub(super) fn source_to_rebuild_from(self, finding: &Finding, diagnosis: &Diagnosis) -> Option<&'a Node> {
        let node = finding.node;
        let is_about_standby = finding.is_problem() && finding.subject == Subject::Node && node.is_standby();
        let has_fix = diagnosis.remedy == Remedy::Rebuild && !diagnosis.fix.is_empty();
        if !is_about_standby || has_fix || !(node.is_down() || node.is_responding()) || self.patroni.is_some() {
            return None;
        }

        let primary = self.group.primary_node().filter(|primary| primary.accepts_writes())?;
        let own = self.transactions_only_on(node, primary)?;
        (own.transactions > 0 && self.server_ahead_of_restored_primary().is_none()).then_some(primary)
    }

    /// Whether a server shows all its rows as it runs. One that a restored primary is streaming to must not be stopped
    /// first, because it may never start again.
    fn can_dump_while_running(self, node: &Node) -> bool {
        let is_held_back = node.apply_delay_ms().is_some() || node.sample.as_ref().is_some_and(|s| s.replay_paused);
        let is_after_restore = self.server_ahead_of_restored_primary().is_some();
        node.is_standby() && node.is_responding() && (is_after_restore || !is_held_back)
    }

    /// Puts the commands that save a node's rows before those that rebuild it. A failed dump of a running server leaves
    /// that running, and the later commands then refuse to touch its data.
    pub(super) fn save_first(self, node: &Node, lines: &mut Vec<ShellLine>) {
        if lines.is_empty() {
            return;
        }

        let scripts = if self.can_dump_while_running(node) {
            vec![format!("{DUMP_RUNNING} && {STOP_SERVER}")]
        } else if node.is_down() {
            vec![DUMP_STOPPED.to_owned()]
        } else {
            vec![STOP_SERVER.to_owned(), DUMP_STOPPED.to_owned()]
        };
        lines.retain(|line| line.node != node.name || line.script != STOP_SERVER);
        lines.splice(
            ..0,
            scripts.into_iter().map(|script| ShellLine::new(&node.name, script)),
        );
    }

    fn save_command(self, node: &Node) -> Command {
        if self.can_dump_while_running(node) {
            ShellLine::new(&node.name, DUMP_RUNNING).into()
        } else if node.is_down() {
            ShellLine::new(&node.name, DUMP_STOPPED).into()
        } else {
            PowerAction::Stop.command_for(node.name.clone())
        }
    }

    /// The lab command that has to come before this node's rejoin, if there is one.
    pub(in crate::diagnosis) fn saving_before_rejoin(self, node: &Node) -> Option<Command> {
        // The only primary has nobody to rejoin.
        self.primary_to_follow().filter(|source| source.name != node.name)?;
        let is_worth_saving = self.discard_of_rejoin(&node.name)?.is_worth_saving();
        let is_due = is_worth_saving && self.patroni.is_none() && !is_saved(node) && !self.has_saving_failed(node);
        is_due.then(|| self.save_command(node))
    }

    pub(super) fn has_saving_failed(self, node: &Node) -> bool {
        self.has_just_failed(&self.save_command(node))
    }
}

/// Whether the lab command has dumped its rows since it last started, stopped or got more of them.
pub(super) fn is_saved(node: &Node) -> bool {
    node.saved_at >= Some(node.state_since) && node.saved_at >= node.own_rows_grew_at
}

/// The node whose rows this command saves, if it is one of the advice's dumps.
pub fn node_saved_by(command: &Command) -> Option<NodeName> {
    let line = command.shell_line()?;
    [DUMP_RUNNING, DUMP_STOPPED]
        .contains(&line.script.as_str())
        .then_some(line.node)
}

/// Call this when a `shell` command has succeeded. A dump has the rows of the moment when it started.
pub(crate) fn record_saving(model: &mut ModelMut, command: &Command, started_at: Stamp) {
    if let Some(node) = node_saved_by(command).and_then(|name| model.node_mut(&name)) {
        node.saved_at = Some(started_at);
    }
}
