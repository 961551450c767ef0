//! Commits that wait for standbys: on which server, for which standbys, and which of them are shown.
//!
//! A rule, the commits that wait under it and the standbys that they wait for belong to one server: the one that the
//! clients write to ([`Group::write_target_name`]). That is the primary, unless `target` keeps the clients elsewhere.

use replab_data::network::links::LinkEnd;
use replab_data::nodes::sample::{Sample, WaitingCommit};
use replab_data::sync_rule::SyncRule;
use replab_data::text::{count_with_noun, singular_or_plural};
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};

use crate::journal::EntryKind;
use crate::replication::rule_wording::{CandidateState, SyncCandidate};
use crate::replication::wal_senders::has_name;
use crate::{Group, Model, ModelMut, Node};

/// Every synchronous commit waits for a moment. A wait is long if it exceeds this, or if a fault holds the commit.
const LONG_WAIT_US: u64 = 500_000;

/// The standbys that must confirm a commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequiredStandbys {
    /// Each of these must confirm it.
    pub each: Vec<String>,
    /// This many of these must confirm it too; if the list is empty, this many of any other standbys.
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

    /// Requires each of `all_of`, and `missing` more standbys out of `any_of`.
    fn new(mut all_of: Vec<String>, missing: usize, any_of: Vec<String>, blocked: bool) -> Self {
        // If `any_of` has none to spare, each of them is needed, and further standbys may have to connect.
        if missing > 0 && missing >= any_of.len() {
            let unlisted = missing - any_of.len();
            all_of.extend(any_of);
            return Self {
                each: all_of,
                any: (unlisted > 0).then(|| (unlisted, Vec::new())),
                blocked,
            };
        }

        Self {
            each: all_of,
            any: (missing > 0).then_some((missing, any_of)),
            blocked,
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

impl BlockedCommit {
    pub fn is_from_lab_client(&self) -> bool {
        self.client.starts_with("client ")
    }
}

impl Node {
    /// Updates [`Node::waiting_wal_end`] for a sample that is about to replace the last one.
    pub fn note_waiting_commits(&mut self, now: Stamp, next: &Sample) {
        let interval_us = self
            .sample_started_at()
            .map_or(u64::MAX, |started| now.us_since(started));
        let earlier = commits_still_waiting(self);
        let was_waiting = |commit: &WaitingCommit| {
            let was_listed = earlier.iter().any(|old| (old.pid, old.xid) == (commit.pid, commit.xid));
            was_listed && commit.age_us.unsigned_abs() >= interval_us
        };

        if next.waiting.is_empty() {
            self.waiting_wal_end = None;
        } else if !next.waiting.iter().all(was_waiting) {
            self.waiting_wal_end = Some(next.wal);
        }
    }

    /// Whether the standby with this name has replayed all the commits that are waiting here.
    fn is_confirmed_by(&self, standby: &str) -> bool {
        let namesakes = self.senders().filter(|row| has_name(row, standby));
        let replayed = namesakes.map(|row| row.replay).min().flatten();
        self.waiting_wal_end.is_some_and(|end| replayed >= Some(end))
    }
}

impl Group {
    /// The server that the clients write to: the primary, or another server that accepts writes, if `target` keeps them
    /// there.
    pub fn write_target_name(&self) -> Option<&NodeName> {
        let takes_writes = |n: &&NodeName| self.node(n).is_some_and(|n| !n.is_standby());
        self.writer
            .plan
            .target
            .as_ref()
            .filter(takes_writes)
            .or(self.primary.as_ref())
    }

    /// The node of [`Self::write_target_name`].
    pub fn write_target_node(&self) -> Option<&Node> {
        self.write_target_name().and_then(|name| self.node(name))
    }

    /// Whether there is a primary besides the server that the clients write to, so that texts must name the server.
    pub fn has_other_primary(&self) -> bool {
        self.write_target_name() != self.primary.as_ref() || self.rival_primaries().next().is_some()
    }

    /// `synchronous_standby_names` of the server that the clients write to, by its last sample.
    pub fn write_target_rule_text(&self) -> Option<&str> {
        self.write_target_node()?.sync_rule_text()
    }

    /// The rule of the server that the clients write to; None if it is unknown or the lab doesn't understand it.
    pub fn write_target_rule(&self) -> Option<SyncRule> {
        SyncRule::from_setting(self.write_target_rule_text()?)
    }

    /// Commits that wait for a synchronous standby on the server that the clients write to, by its last sample. They
    /// include those that wait only for a moment.
    pub fn commits_awaiting_standby(&self) -> &[WaitingCommit] {
        self.write_target_node()
            .and_then(|n| n.sample.as_ref())
            .map_or(&[], |s| &s.waiting)
    }
}

impl Model<'_> {
    /// The standbys that must confirm a commit now, on the server that the clients write to. If some that count hold
    /// commits up, only those are named. If too few count, those that would have to connect are added. A standby that
    /// confirmed the waiting commits before it fell silent doesn't hold them up.
    pub fn required_standbys(self) -> RequiredStandbys {
        let is_healthy = |candidate: &SyncCandidate| candidate.state == Some(CandidateState::Healthy);
        let by_next_commit = self.required_standbys_if(is_healthy);
        let server = self.write_target_node();
        let Some(server) = server.filter(|server| by_next_commit.blocked && server.waiting_wal_end.is_some()) else {
            return by_next_commit;
        };

        let has_confirmed = |candidate: &SyncCandidate| candidate.counts && server.is_confirmed_by(&candidate.name);
        let by_waiting = self.required_standbys_if(|candidate| is_healthy(candidate) || has_confirmed(candidate));
        if by_waiting.blocked { by_waiting } else { by_next_commit }
    }

    fn required_standbys_if(self, can_confirm: impl Fn(&SyncCandidate) -> bool) -> RequiredStandbys {
        let Some(rule) = self.write_target_rule().filter(SyncRule::is_on) else {
            return RequiredStandbys::default();
        };

        let k = rule.required_confirmations() as usize;
        let candidates = self.sync_candidates(&rule);
        let answers = |c: &&SyncCandidate| can_confirm(c);
        let names = |all: Vec<&SyncCandidate>| all.into_iter().map(|c| c.name.clone()).collect();
        if let SyncRule::Any(..) = rule {
            let (healthy, others): (Vec<_>, Vec<_>) = candidates.iter().partition(answers);
            return match k.saturating_sub(healthy.len()) {
                0 => RequiredStandbys::new(Vec::new(), k, names(healthy), false),
                missing => RequiredStandbys::new(Vec::new(), missing, names(others), true),
            };
        }

        let (mut counting, others): (Vec<_>, Vec<_>) = candidates.iter().partition(|c| c.counts);
        counting.truncate(k);
        let missing = k - counting.len();
        let silent: Vec<_> = counting.iter().copied().filter(|c| !answers(c)).collect();
        let blocked = missing > 0 || !silent.is_empty();
        let awaited = if blocked { silent } else { counting };
        RequiredStandbys::new(names(awaited), missing, names(others), blocked)
    }

    /// The commits with a long wait, the longest first, unless they are only slow. Over a slow link, a commit waits for
    /// long too, but not much longer than the round trip takes, or than the previous commits did.
    pub fn blocked_commits(self) -> Vec<BlockedCommit> {
        if !self.has_long_waits() {
            return Vec::new();
        }

        let usual_us = self.last_median_us().unwrap_or(0).max(self.slow_round_trip_us());
        let is_overdue = self.longest_known_wait_us() / 2 >= usual_us;
        if is_overdue || self.required_standbys().blocked {
            self.long_waits()
        } else {
            Vec::new()
        }
    }

    pub fn has_blocked_commits(self) -> bool {
        !self.blocked_commits().is_empty()
    }

    /// The greatest age at which a commit was seen waiting. It may have returned since, as an unused lab samples rarely.
    fn longest_known_wait_us(self) -> u64 {
        let listed = self.write_target_node().into_iter().flat_map(commits_still_waiting);
        let flights = self.writer.pulse.waiting.iter().map(|flight| flight.age_us);
        let ages = listed.map(|commit| commit.age_us.unsigned_abs()).chain(flights);
        ages.max().unwrap_or(0)
    }

    /// The longest that slow links may delay a commit, in microseconds: the client's, and that of a required standby.
    fn slow_round_trip_us(self) -> u64 {
        let Some(server) = self.write_target_name() else {
            return 0;
        };

        let server = LinkEnd::from(server.clone());
        let round_trip_us = |other: LinkEnd| -> u64 {
            let directions = self.shared.links.faults_in_both_directions(&server, &other);
            let delays = directions.iter().filter_map(|faults| faults.slow);
            delays.map(|slow| slow.delay_us + slow.jitter_us).sum()
        };

        let required = self.required_standbys();
        let is_required = |node: &&Node| required.includes_standby(node.application_name());
        let standbys = self.nodes.iter().filter(is_required);
        let slowest = standbys.map(|node| round_trip_us(node.name.clone().into())).max();
        round_trip_us(LinkEnd::Client) + slowest.unwrap_or(0)
    }

    /// The commits that have waited for long or that a fault holds, the longest wait first: those that the server
    /// lists, and those that the writer has no answer to. Whether a wait is long goes by its last known age: what has
    /// become of the commit since isn't known.
    fn long_waits(self) -> Vec<BlockedCommit> {
        let Some(server) = self.write_target_node() else {
            return Vec::new();
        };

        let held = self.required_standbys().blocked || !server.is_responding();
        // The round trips to the standbys and to the client take time, too.
        let long_us = LONG_WAIT_US + self.shared.regions.longest_round_trip_us(&server.name);
        let since_us = server.sampled_at.map_or(0, |seen| self.shared.now.us_since(seen));

        // Each commit comes with whether it is shown.
        let mut all: Vec<(BlockedCommit, bool)> = Vec::new();
        for commit in commits_still_waiting(server) {
            let who = match commit.writer_client() {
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

        let blocked = self.clients_are_blocked(server);
        let since_us = self.shared.now.us_since(self.writer.pulse_at);
        for flight in &self.writer.pulse.waiting {
            let who = format!("client {}", flight.client);
            let is_shown = blocked || flight.age_us > long_us;
            if let Some((known, known_is_shown)) = all.iter_mut().find(|(wait, _)| wait.client == who) {
                known.seq = Some(flight.seq);
                *known_is_shown |= is_shown;
            } else {
                let wait = BlockedCommit {
                    client: who,
                    age_us: flight.age_us + since_us,
                    listed: false,
                    seq: Some(flight.seq),
                    query: String::new(),
                };
                all.push((wait, is_shown));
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

    /// Whether `long_waits` finds any, at less cost for callers that ask often.
    pub fn has_long_waits(self) -> bool {
        let Some(server) = self.write_target_node() else {
            return false;
        };

        let listed = commits_still_waiting(server);
        let flights = &self.writer.pulse.waiting;
        let long_us = LONG_WAIT_US + self.shared.regions.longest_round_trip_us(&server.name);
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
    match &server.sample {
        Some(sample) if !server.is_down() => &sample.waiting,
        _ => &[],
    }
}

impl ModelMut<'_> {
    /// Reports the commits that still wait on `previous_target`, if the clients have left that server. The journal must
    /// not say that they returned. If that server is down, the writer's commits no longer count as waiting.
    pub fn leave_waiting_behind(&mut self, previous_target: Option<&NodeName>) {
        if self.write_target_name() == previous_target {
            return;
        }

        // A failover can end before the writer's next report. The commits in its last one don't wait on the new server.
        let has_left_dead_server = previous_target.and_then(|n| self.node(n)).is_some_and(Node::is_down);
        if has_left_dead_server {
            self.writer.pulse.waiting.clear();
        }

        let reported = std::mem::take(&mut self.reported_waiting);
        let Some(old) = previous_target.and_then(|n| self.node(n)).filter(|n| n.is_responding()) else {
            return;
        };

        let name = &old.name;
        let waiting = commits_still_waiting(old).len() as u64;
        if reported > 0 && waiting > 0 {
            let commits = count_with_noun(waiting, "commit");
            let are = singular_or_plural(waiting, "is", "are");
            let them = singular_or_plural(waiting, "it", "them");
            let text = format!(
                "{commits} {are} still waiting on {name}; the writer moved on and won't learn what becomes \
                     of {them}"
            );
            self.log(EntryKind::CommitsLeftBehind, Tone::Warn, text);
        }
    }
}
