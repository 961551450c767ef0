//! Which standby a WAL sender belongs to. PostgreSQL knows a receiver by its application_name alone: a second standby,
//! `pg_receivewal` or a subscription may have the same name, and the synchronous rule counts them all. A node's slot
//! distinguishes its WAL sender from the others; without a slot it may be any of those with its name.

use replab_data::nodes::sample::{Sample, SenderRow};
use replab_data::sync_rule::SyncRule;
use replab_data::terms::{Stream, SyncState};

use crate::command::ProcessEffect;
use crate::{Model, Node};

/// What is known of a node's own WAL sender on its upstream.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SenderMatch<'a> {
    /// The node's row in `pg_stat_replication`.
    Own(&'a SenderRow),
    /// The upstream has no WAL sender for it.
    None,
    /// Several WAL senders have the node's name, and none is surely its own.
    Ambiguous,
}

impl<'a> SenderMatch<'a> {
    /// The row, if it is known.
    pub fn row(self) -> Option<&'a SenderRow> {
        match self {
            Self::Own(row) => Some(row),
            Self::None | Self::Ambiguous => None,
        }
    }

    /// Whether this row of the upstream's sample is surely the node's own.
    fn is_certainly_row(self, row: &SenderRow) -> bool {
        self.row().is_some_and(|own| std::ptr::eq(own, row))
    }
}

impl<'a> Model<'a> {
    /// The WAL sender that `upstream` has for `node`.
    pub fn sender_of(self, upstream: &'a Node, node: &Node) -> SenderMatch<'a> {
        let Some(sample) = upstream.sample.as_ref() else {
            return SenderMatch::None;
        };

        // While a node is being created, the connection with its name is the base backup.
        let connected = node.is_responding() && node.receiver().is_some();
        if node.name == upstream.name || (self.is_being_created(node) && !connected) {
            return SenderMatch::None;
        }
        if self.streams_from_elsewhere(upstream, node) || self.is_mistaken_for_namesake(upstream, node) {
            return SenderMatch::None;
        }

        match_node_sender(sample, node)
    }

    /// Whether the rows with the node's name are those of another node, which streams from `upstream` while this one
    /// doesn't.
    fn is_mistaken_for_namesake(self, upstream: &Node, node: &Node) -> bool {
        let receives = |n: &Node| {
            n.follows(&upstream.name) && !n.is_down() && n.receiver().is_some_and(|r| r.status == Stream::Streaming)
        };
        let is_namesake = |n: &Node| n.name != node.name && n.connects_as(node.application_name());
        !receives(node) && self.nodes.iter().any(|n| is_namesake(n) && receives(n))
    }

    /// Whether the node surely streams from another server, as its slot there shows. False if `upstream` doesn't
    /// answer, because its rows are old; and false behind a cut, where the connection that the node has left stays
    /// open.
    fn streams_from_elsewhere(self, upstream: &Node, node: &Node) -> bool {
        if !upstream.is_responding() || self.is_link_cut(&upstream.name, &node.name) {
            return false;
        }

        let other = self
            .upstream_of(node)
            .filter(|other| other.name != upstream.name && other.is_responding());
        let slots = other.and_then(|o| o.sample.as_ref()).map_or(&[][..], |s| &s.slots);
        slots
            .iter()
            .any(|s| Some(s.name.as_str()) == node.slot_name() && s.pid.is_some())
    }

    fn is_being_created(self, node: &Node) -> bool {
        self.active_commands()
            .any(|command| command.facts().effect_on(&node.name) == Some(ProcessEffect::IsCopied))
    }

    /// The node that a row of the server's sample surely belongs to.
    pub fn node_of_sender(self, server: &Node, row: &SenderRow) -> Option<&'a Node> {
        let mut named = self.group.nodes.iter().filter(|node| node.connects_as(&row.name));
        named.find(|node| self.sender_of(server, node).is_certainly_row(row))
    }

    /// Other WAL senders with a node's name on its upstream.
    pub fn other_senders_with_same_name(self, node: &Node) -> Vec<&'a SenderRow> {
        let Some(upstream) = self.group.upstream_of(node) else {
            return Vec::new();
        };
        upstream
            .senders()
            .filter(|row| {
                has_name(row, node.application_name()) && !self.sender_of(upstream, node).is_certainly_row(row)
            })
            .collect()
    }

    /// WAL senders that the server's rule counts, but that no election can ask: those with a node's name
    /// that aren't its own, and for `*` those of no node. What they confirm need not be on any standby.
    pub(crate) fn foreign_senders(self, server: &'a Node) -> Vec<&'a SenderRow> {
        let Some(rule) = server.sync_rule_text().and_then(SyncRule::from_setting) else {
            return Vec::new();
        };

        let by_name = |r: &SenderRow| rule.names().iter().any(|n| n.eq_ignore_ascii_case(&r.name));
        let is_foreign = |r: &&SenderRow| match self.node_by_application_name(server, &r.name) {
            Some(_) => self.node_of_sender(server, r).is_none(),
            // If the rule lists the name itself, an election waits for its answer.
            None => !by_name(r),
        };

        // A connection that PostgreSQL passes over confirms nothing.
        server
            .senders()
            .filter(|r| rule.matches_standby(&r.name) && is_candidate(r))
            .filter(is_foreign)
            .collect()
    }

    /// The foreign senders that PostgreSQL counts now. Another may be next at any moment, so a durability
    /// guarantee requires that there are no foreign senders at all.
    pub fn counted_foreign_senders(self, server: &'a Node) -> Vec<&'a SenderRow> {
        self.foreign_senders(server)
            .into_iter()
            .filter(|r| may_count(r))
            .collect()
    }

    /// A sentence or two for each name among the foreign senders that count on the server that the clients write to;
    /// none while that server doesn't answer.
    pub fn describe_foreign_senders(self) -> Vec<String> {
        let Some(server) = self.write_target_node().filter(|n| n.is_responding()) else {
            return Vec::new();
        };

        let mut names: Vec<&str> = self
            .counted_foreign_senders(server)
            .iter()
            .map(|r| r.name.as_str())
            .collect();
        names.sort_unstable();
        names.dedup();
        let sentences = names
            .into_iter()
            .filter_map(|name| self.describe_foreign_sender(server, name));
        sentences
            .map(|text| format!("{text} The rule doesn't guarantee such commits."))
            .collect()
    }

    fn describe_foreign_sender(self, on: &Node, name: &str) -> Option<String> {
        let server = &on.name;
        let node = self
            .node_by_application_name(on, name)
            .filter(|node| node.name != *server);
        if node.is_none() && server.as_str().eq_ignore_ascii_case(name) {
            return Some(format!(
                "A connection to {server} is called {name}, and PostgreSQL counts it: a commit that it confirms may \
                 not be on any standby."
            ));
        }

        let Some(node) = node else {
            return Some(format!(
                "{name} is connected to {server} too, and * counts it: a commit that {name} confirms may not be on \
                 any standby."
            ));
        };

        if self.is_being_created(node) {
            return None;
        }

        let standby = &node.name;
        Some(match self.sender_of(on, node) {
            SenderMatch::Own(row) if may_count(row) => format!(
                "Another connection to {server} is called {name} too, and PostgreSQL counts both. The lab can't tell \
                 which of them confirmed a commit."
            ),
            SenderMatch::Ambiguous => format!(
                "Several connections to {server} are called {name}, and PostgreSQL counts them all. The lab can't \
                 tell which one belongs to {standby}, or which one confirmed a commit."
            ),
            SenderMatch::Own(_) | SenderMatch::None => format!(
                "A connection to {server} is called {name} and isn't the standby {standby}, but PostgreSQL counts \
                 it. What it confirms may not be on {standby}."
            ),
        })
    }
}

/// Whether a WAL sender has this application_name: PostgreSQL compares without case.
pub fn has_name(row: &SenderRow, name: &str) -> bool {
    row.name.eq_ignore_ascii_case(name)
}

/// PostgreSQL's rules count a WAL sender that streams or is stopping, not one that catches up
/// (`SyncRepGetCandidateStandbys` in syncrep.c).
pub fn streams(state: Stream) -> bool {
    matches!(state, Stream::Streaming | Stream::Stopping)
}

/// PostgreSQL also passes over a receiver that has flushed nothing, like `pg_receivewal` without `--synchronous`
/// (`SyncRepGetCandidateStandbys`).
pub(crate) fn is_candidate(row: &SenderRow) -> bool {
    streams(row.state) && row.flush.is_some()
}

/// Whether PostgreSQL may count it. A listed standby shows "async" if the sample is older than the rule, so that counts
/// too.
pub(crate) fn may_count(row: &SenderRow) -> bool {
    row.sync_state != SyncState::Potential && streams(row.state)
}

fn match_node_sender<'a>(sample: &'a Sample, node: &Node) -> SenderMatch<'a> {
    let name = node.application_name();
    let named = || sample.senders.iter().filter(move |r| has_name(r, name));
    let slot = sample
        .slots
        .iter()
        .find(|s| Some(s.name.as_str()) == node.slot_name() && !s.logical);
    if let Some(row) = slot.and_then(|s| s.pid).and_then(|pid| named().find(|r| r.pid == pid)) {
        return SenderMatch::Own(row);
    }

    // A standby that streams through its slot isn't connected while the slot is idle; one that reports that it uses no
    // slot may be.
    let by_slot = node.receiver().is_none_or(|r| r.slot.is_some());
    let idle = by_slot && slot.is_some_and(|s| !s.active);
    let sends = |r: &SenderRow| matches!(r.state, Stream::Catchup | Stream::Streaming | Stream::Stopping);
    let uses_other_slot = |r: &SenderRow| sample.slots.iter().any(|s| s.pid == Some(r.pid));
    let may_be_own = |r: &&SenderRow| !(uses_other_slot(r) || (idle && sends(r)));
    let mut possible = named().filter(may_be_own);
    match (possible.next(), possible.next()) {
        (None, _) => SenderMatch::None,
        (Some(row), None) => SenderMatch::Own(row),
        (Some(_), Some(_)) => SenderMatch::Ambiguous,
    }
}
