//! Sync candidates: what may confirm a commit on the server that the clients write to. That is the lab's standbys, and
//! anything else that connects under a listed name (`pg_receivewal`, a subscription, a second standby). PostgreSQL
//! counts connections, not standbys: two of one name are two.

use replab_data::NodeName;
use replab_data::nodes::sample::SenderRow;
use replab_data::sync_rule::SyncRule;
use replab_data::terms::{CommitLevel, SyncState};

use crate::replication::rule_wording::{CandidateState, SyncCandidate};
use crate::replication::status::LinkStatus;
use crate::replication::wal_senders::{SenderMatch, has_name, is_candidate, may_count, streams};
use crate::{Group, Model, Node};

impl Group {
    /// The rule as it works on the server that the clients write to. That server's own name matches nothing, unless
    /// another connection has it.
    pub fn effective_rule(&self, rule: &SyncRule) -> SyncRule {
        let Some(server) = self.write_target_node() else {
            return rule.clone();
        };

        let server_name = server.name.as_str();
        let is_taken = self
            .nodes
            .iter()
            .any(|node| node.name != server.name && node.connects_as(server_name));
        if is_taken || server.senders().any(|row| has_name(row, server_name)) {
            rule.clone()
        } else {
            rule.effective_on(server_name)
        }
    }
}

impl Model<'_> {
    /// The rule's sync candidates on the server that the clients write to, in the rule's order. Among connections with
    /// one name the lab's node comes first; under FIRST, those that PostgreSQL counts as sync do.
    pub fn sync_candidates(self, rule: &SyncRule) -> Vec<SyncCandidate> {
        let Some(server) = self.write_target_node() else {
            return Vec::new();
        };

        let rule = self.effective_rule(rule);
        let mut listed: Vec<&str> = rule.names().iter().map(String::as_str).collect();
        if listed.contains(&"*") {
            let standbys = self.nodes.iter().filter(|n| n.follows(&server.name));
            let others = server
                .senders()
                .filter(|row| streams(row.state))
                .map(|row| row.name.as_str());
            listed.extend(standbys.map(Node::application_name).chain(others));
        }

        let names = unique_names(listed.into_iter().filter(|n| *n != "*"));
        let first = matches!(rule, SyncRule::First(..));
        names
            .into_iter()
            .flat_map(|name| self.candidates_named(server, name, first))
            .collect()
    }

    /// All connections with one name. A FIRST rule takes some of them and leaves the others, as `sync_state` says.
    fn candidates_named(self, server: &Node, name: &str, is_first_rule: bool) -> Vec<SyncCandidate> {
        let node = self
            .node_by_application_name(server, name)
            .filter(|n| n.name != server.name);
        let state = node.map(|node| self.candidate_state_for_commits(server, node));
        let namesakes = || server.senders().filter(|row| has_name(row, name));
        let node_row = node.and_then(|node| match self.sender_of(server, node) {
            SenderMatch::Own(row) => Some(row),
            SenderMatch::None => None,
            // A node that answers has one of the rows that do; a silent node has the most silent one.
            SenderMatch::Ambiguous => match state {
                None | Some(CandidateState::Disconnected) => None,
                Some(CandidateState::Healthy | CandidateState::Paused) => {
                    namesakes().min_by_key(|row| row.reply_age_us)
                }
                Some(_) => namesakes().max_by_key(|row| row.reply_age_us),
            },
        });
        let others = namesakes().filter(|row| node_row.is_none_or(|own| !std::ptr::eq(own, *row)) && is_candidate(row));

        let mut found: Vec<(Option<&SenderRow>, SyncCandidate)> = Vec::new();
        if let Some(node) = node {
            let follows = if state == Some(CandidateState::Disconnected) {
                upstream_other_than(server, node).map(ToString::to_string)
            } else {
                None
            };
            let candidate = SyncCandidate {
                name: name.to_owned(),
                state,
                counts: node_row.is_some_and(may_count),
                follows,
            };
            found.push((node_row, candidate));
        }

        for row in others {
            let is_first_of_name = found.is_empty() && !server.name.as_str().eq_ignore_ascii_case(name);
            let name = if is_first_of_name {
                name.to_owned()
            } else {
                format!("another {name}")
            };
            let candidate = SyncCandidate {
                name,
                state: Some(self.sender_state(server, row)),
                counts: may_count(row),
                follows: None,
            };
            found.push((Some(row), candidate));
        }

        if found.is_empty() {
            let has_receiver = namesakes().any(|row| streams(row.state));
            return vec![SyncCandidate {
                name: name.to_owned(),
                state: has_receiver.then_some(CandidateState::NoFlush),
                counts: false,
                follows: None,
            }];
        }

        if is_first_rule {
            found.sort_by_key(|(row, _)| row.is_none_or(|row| row.sync_state != SyncState::Sync));
        }

        found.into_iter().map(|(_, candidate)| candidate).collect()
    }

    /// The replication status of a node on the server that the clients write to.
    fn candidate_state(self, server: &Node, node: &Node) -> CandidateState {
        if !node.follows(&server.name) {
            // It may stream from there all the same: repointed outside the lab, or not disconnected yet.
            return match self.sender_of(server, node).row() {
                None => CandidateState::Disconnected,
                Some(_) if self.is_link_cut(&server.name, &node.name) => CandidateState::Silent,
                Some(row) => self.sender_state(server, row),
            };
        }

        match self.standby_status(node).link {
            LinkStatus::Connected(state) if !streams(state) => CandidateState::CatchingUp,
            // No sample shows it yet, but the lab knows that nothing gets through.
            LinkStatus::Connected(_) if self.is_link_cut(&server.name, &node.name) => CandidateState::Silent,
            LinkStatus::Connected(_) => CandidateState::Healthy,
            LinkStatus::LastKnown { .. } => CandidateState::Silent,
            LinkStatus::Disconnected | LinkStatus::Forked | LinkStatus::Unseen => CandidateState::Disconnected,
        }
    }

    /// Whether any standby is connected to the server that the clients write to.
    pub fn has_connected_standby(self) -> bool {
        let Some(server) = self.write_target_node() else {
            return false;
        };
        let mut others = self.nodes.iter().filter(|n| n.name != server.name);
        others.any(|n| self.candidate_state(server, n) != CandidateState::Disconnected)
    }

    /// Like [`Self::candidate_state`], but paused replay matters if the writer's commits wait for replay.
    fn candidate_state_for_commits(self, server: &Node, node: &Node) -> CandidateState {
        let paused = node.sample.as_ref().is_some_and(|s| s.replay_paused);
        let state = self.candidate_state(server, node);
        if state == CandidateState::Healthy && paused && self.waits_for_replay() {
            CandidateState::Paused
        } else {
            state
        }
    }

    /// The replication status of any connection, by its WAL sender's row alone.
    fn sender_state(self, server: &Node, row: &SenderRow) -> CandidateState {
        if !streams(row.state) {
            CandidateState::CatchingUp
        } else if !server.is_responding() || self.is_silent(server, row) {
            CandidateState::Silent
        } else if self.waits_for_replay() && row.replay.is_none() {
            CandidateState::NoReplay
        } else {
            CandidateState::Healthy
        }
    }

    fn waits_for_replay(self) -> bool {
        self.writer.level() == CommitLevel::RemoteApply
    }
}

/// Each name once, at its first position: PostgreSQL compares names without case, and counts no standby twice.
pub(crate) fn unique_names<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut once: Vec<&str> = Vec::new();
    for name in names {
        if !once.iter().any(|n| n.eq_ignore_ascii_case(name)) {
            once.push(name);
        }
    }
    once
}

/// The upstream of a running standby that follows another server, so that this one never sees it.
fn upstream_other_than<'a>(server: &Node, node: &'a Node) -> Option<&'a NodeName> {
    node.upstream
        .as_ref()
        .filter(|up| node.is_standby() && node.is_running() && **up != server.name)
}
