//! Commits that wait for standbys: on which server, for which standbys, and which of them are shown.
//!
//! A rule, the commits that wait under it and the standbys that they wait for belong to one server: the one that
//! the clients write to ([`Group::write_target_name`]). That is the primary, unless `target` keeps the clients elsewhere.

use crate::model::basics::text::{count_with_noun, singular_or_plural};
use crate::model::lab::journal::{Actor, Tone};
use crate::model::network::links::LinkEnd;
use crate::model::nodes::sample::WaitingCommit;
use crate::model::replication::sync_rule::{CandidateState, SyncCandidate, SyncRule};
use crate::model::{Group, Model, ModelMut, Node, NodeName};

/// Every synchronous commit waits for a moment. One is shown if it has waited for longer than this, or if a fault holds it.
const BLOCKED_AFTER_US: u64 = 500_000;

/// The standbys that must confirm a commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequiredStandbys {
    /// All of these must confirm it,
    pub each: Vec<String>,
    /// and so many of these; of any others, if the list is empty.
    pub any: Option<(usize, Vec<String>)>,
    /// Whether one of them can't answer now, so that commits wait until that changes.
    pub blocked: bool,
}

impl RequiredStandbys {
    /// "s1 and s2", "1 of s1, s2", "s1 and 1 of s2, s3"; empty if no standby is needed.
    pub fn describe(&self) -> String {
        let any = self.any.iter().map(|(k, names)| match names.as_slice() {
            [] if *k == 1 => "another standby".to_owned(),
            [] => format!("{k} more standbys"),
            names => format!("{k} of {}", names.join(", ")),
        });
        self.each.iter().cloned().chain(any).collect::<Vec<_>>().join(" and ")
    }

    /// Whether this standby's confirmation is needed, or may be.
    pub fn includes_standby(&self, standby: &str) -> bool {
        let any = self.any.iter().flat_map(|(_, names)| names);
        self.each.iter().chain(any).any(|n| n.eq_ignore_ascii_case(standby))
    }

    fn of(mut all_of: Vec<String>, missing: usize, any_of: Vec<String>, held: bool) -> Self {
        // If there are no more than are needed, each of them is, and others would have to connect.
        if missing > 0 && missing >= any_of.len() {
            let more = missing - any_of.len();
            all_of.extend(any_of);
            return Self {
                each: all_of,
                any: (more > 0).then(|| (more, Vec::new())),
                blocked: held,
            };
        }
        Self {
            each: all_of,
            any: (missing > 0).then_some((missing, any_of)),
            blocked: held,
        }
    }
}

/// A commit that hasn't returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedCommit {
    /// Its client: "client 3", "pid 4711".
    pub client: String,
    /// Microseconds that it has waited by now.
    pub age_us: u64,
    /// Whether the server lists it as waiting for a standby, which it does only after the local flush.
    pub listed: bool,
    /// The writer's number of the write, if known.
    pub seq: Option<u64>,
    /// Its statement, if the server lists it.
    pub query: String,
}

impl Group {
    /// The server that the clients write to: the primary, or another server that accepts writes, if `target` keeps them there.
    pub fn write_target_name(&self) -> Option<&NodeName> {
        let takes_writes = |n: &&NodeName| self.node(n).is_some_and(|n| !n.is_standby());
        self.writer
            .plan
            .target
            .as_ref()
            .filter(takes_writes)
            .or(self.primary.as_ref())
    }

    /// The same, as a node.
    pub fn write_target_node(&self) -> Option<&Node> {
        self.write_target_name().and_then(|name| self.node(name))
    }

    /// Whether texts must name that server, because there is another primary.
    pub fn has_other_primary(&self) -> bool {
        self.write_target_name() != self.primary.as_ref() || self.rival_primaries().next().is_some()
    }

    /// synchronous_standby_names of that server, as it last reported it.
    pub fn write_target_rule_text(&self) -> Option<&str> {
        self.write_target_node()?.sync_rule_text()
    }

    /// The active rule there; None if the lab doesn't understand it.
    pub fn write_target_rule(&self) -> Option<SyncRule> {
        SyncRule::from_setting(self.write_target_rule_text()?)
    }

    /// Commits that wait for a synchronous standby there, as the server last listed them: also those that wait only for a moment.
    pub fn commits_awaiting_standby(&self) -> &[WaitingCommit] {
        self.write_target_node()
            .and_then(|n| n.sample.as_ref())
            .map_or(&[], |s| &s.waiting)
    }
}

impl Model<'_> {
    /// The standbys that must confirm a commit there now: of those that count, the ones that hold it
    /// up (if none does, all that are needed); and if too few count, those that would have to connect.
    pub fn required_standbys(self) -> RequiredStandbys {
        let Some(rule) = self.write_target_rule().filter(SyncRule::is_on) else {
            return RequiredStandbys::default();
        };
        let (k, asked) = (rule.required_confirmations() as usize, self.sync_candidates(&rule));
        let answers = |c: &&SyncCandidate| c.state == Some(CandidateState::Healthy);
        let names = |all: Vec<&SyncCandidate>| all.into_iter().map(|c| c.name.clone()).collect();
        if let SyncRule::Any(..) = rule {
            let (healthy, others): (Vec<_>, Vec<_>) = asked.iter().partition(answers);
            return match k.saturating_sub(healthy.len()) {
                0 => RequiredStandbys::of(Vec::new(), k, names(healthy), false),
                missing => RequiredStandbys::of(Vec::new(), missing, names(others), true),
            };
        }
        let (mut counting, others): (Vec<_>, Vec<_>) = asked.iter().partition(|c| c.counts);
        counting.truncate(k);
        let missing = k - counting.len();
        let silent: Vec<_> = counting.iter().copied().filter(|c| !answers(c)).collect();
        let held = missing > 0 || !silent.is_empty();
        RequiredStandbys::of(
            names(if held { silent } else { counting }),
            missing,
            names(others),
            held,
        )
    }

    /// The commits that have waited for long or that a fault holds, the longest wait first: those that the server lists, and those that
    /// the writer has no answer to. Whether a wait is long goes by its last known age: what has become of the commit since isn't known.
    pub fn blocked_commits(self) -> Vec<BlockedCommit> {
        let Some(server) = self.write_target_node() else {
            return Vec::new();
        };
        let held = self.required_standbys().blocked || !server.is_responding();
        // The round trips to the standbys and to the client take time, too.
        let long_us = BLOCKED_AFTER_US + self.shared.regions.longest_round_trip_us(&server.name);
        let since_us = server.seen.map_or(0, |seen| self.shared.now.us_since(seen));
        let mut all: Vec<(BlockedCommit, bool)> = Vec::new();
        for commit in commits_still_waiting(server) {
            let who = match commit.application.strip_prefix("replab writer ") {
                Some(n) => format!("client {n}"),
                None => format!("pid {}", commit.pid),
            };
            let age_us = commit.age_us.unsigned_abs();
            let wait = BlockedCommit {
                client: who,
                age_us: age_us + since_us,
                listed: true,
                seq: None,
                query: commit.query.clone(),
            };
            all.push((wait, held || age_us > long_us));
        }
        let (blocked, since_us) = (
            self.clients_are_blocked(server),
            self.shared.now.us_since(self.writer.pulse_at),
        );
        for flight in &self.writer.pulse.waiting {
            let who = format!("client {}", flight.client);
            let is_shown = blocked || flight.age_us > long_us;
            if let Some((known, known_is_shown)) = all.iter_mut().find(|(wait, _)| wait.client == who) {
                known.seq = Some(flight.seq);
                *known_is_shown |= is_shown;
            } else {
                let (age_us, seq) = (flight.age_us + since_us, Some(flight.seq));
                all.push((
                    BlockedCommit {
                        client: who,
                        age_us,
                        listed: false,
                        seq,
                        query: String::new(),
                    },
                    is_shown,
                ));
            }
        }
        let mut waits: Vec<BlockedCommit> = all
            .into_iter()
            .filter(|(_, is_shown)| *is_shown)
            .map(|(wait, _)| wait)
            .collect();
        waits.sort_by_key(|w| std::cmp::Reverse(w.age_us));
        waits
    }

    /// Whether `waits` finds any, at less cost for callers that ask often.
    pub fn has_blocked_commits(self) -> bool {
        let Some(server) = self.write_target_node() else {
            return false;
        };
        let listed = commits_still_waiting(server);
        let (flights, long_us) = (
            &self.writer.pulse.waiting,
            BLOCKED_AFTER_US + self.shared.regions.longest_round_trip_us(&server.name),
        );
        listed.iter().any(|commit| commit.age_us.unsigned_abs() > long_us)
            || flights.iter().any(|flight| flight.age_us > long_us)
            || (!flights.is_empty() && self.clients_are_blocked(server))
            || (!listed.is_empty() && (!server.is_responding() || self.required_standbys().blocked))
    }

    fn clients_are_blocked(self, server: &Node) -> bool {
        !server.is_running() || self.shared.links.is_cut(&LinkEnd::Client, &server.name.clone().into())
    }
}

/// The commits that a server lists as waiting. One that is down has lost its sessions: no commit waits there any more.
fn commits_still_waiting(server: &Node) -> &[WaitingCommit] {
    server
        .sample
        .as_ref()
        .filter(|_| !server.is_down())
        .map_or(&[], |sample| &sample.waiting)
}

impl ModelMut<'_> {
    /// The clients may have left the server `before`. Commits that wait there keep waiting: the journal must not say that they returned.
    pub(in crate::model) fn leave_waiting_behind(&mut self, before: Option<&NodeName>) {
        if self.write_target_name() == before {
            return;
        }
        let reported = std::mem::take(&mut self.reported_waiting);
        let Some(old) = before.and_then(|n| self.node(n)).filter(|n| n.is_responding()) else {
            return;
        };
        let (name, waiting) = (&old.name, commits_still_waiting(old).len() as u64);
        if reported > 0 && waiting > 0 {
            let (commits, wait) = (
                count_with_noun(waiting, "commit"),
                singular_or_plural(waiting, "waits", "wait"),
            );
            let them = singular_or_plural(waiting, "it", "them");
            let text =
                format!("{commits} still {wait} on {name}; the writer moved on and won't learn what becomes of {them}");
            self.log(Actor::Lab, Tone::Warn, text);
        }
    }
}
