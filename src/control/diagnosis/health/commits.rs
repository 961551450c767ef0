//! Are commits finishing?

use replab_cluster::Node;
use replab_cluster::command::{ShellLine, WorkloadCommand};
use replab_cluster::replication::wal_senders::streams;
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::durations::{format_delay, format_elapsed};
use replab_data::log::cause_name::CauseName;
use replab_data::names::WRITES_TABLE;
use replab_data::network::links::{DirectionFaults, LinkEnd};
use replab_data::nodes::sample::{LockWait, SenderRow};
use replab_data::sync_rule::SyncRule;
use replab_data::terms::SyncState;
use replab_data::text::{count_with_noun, format_bytes, singular_or_plural};

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, Finding};

/// A commit that has waited this long for a standby, besides the round trip, is stuck.
const STUCK_COMMIT_MS: u64 = 3_000;
/// The same for a write that waits for a lock.
const HELD_COMMIT_MS: u64 = 1_000;
/// The same for a write that waits for something else. On a busy machine a flush may take seconds.
const STUCK_WRITE_MS: u64 = 5_000;

/// Clients get errors for a moment whenever their server changes.
const FAILING_WRITES_MS: u64 = 500;

impl<'a> Diagnoser<'a> {
    pub(super) fn check_commits(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let mut symptoms = Vec::from_iter(self.waiting_commits(node));
        let is_lock_named = matches!(symptoms[..], [(_, Cause::Lock(_))]);
        if !is_lock_named {
            symptoms.extend(self.write_problem(node));
        }

        symptoms.extend(
            self.why_clients_cannot_write(node)
                .map(|cause| (Symptom::NoWrites, cause)),
        );
        if let Some(lock) = node.lock_wait()
            && !is_lock_named
            && !holds_up_replication(node, lock)
        {
            symptoms.push((Symptom::LockWait, Cause::Lock(lock)));
        }
        if self.write_target_name() == Some(&node.name) && !self.describe_foreign_senders().is_empty() {
            let analysis = explained(CauseName::ForeignSender, self.describe_foreign_senders().join(" "));
            symptoms.push((Symptom::ForeignSender, analysis.into()));
        }
        found.extend(
            symptoms
                .into_iter()
                .map(|(symptom, cause)| Finding::new(node, symptom, cause)),
        );
    }

    /// Finds clients whose writes don't even reach a primary.
    fn why_clients_cannot_write(self, node: &Node) -> Option<Cause<'a>> {
        if !self.writer.writes_to(&node.name) {
            return None;
        }

        let faults = self
            .shared
            .links
            .faults_in_both_directions(&LinkEnd::Client, &node.name.clone().into());
        if faults.iter().any(DirectionFaults::blocks) {
            return Some(Cause::LinkFault);
        }
        if node.is_standby() && !self.writer.follows {
            let text = "`target` keeps the clients on this node, but a standby is read-only.";
            let analysis =
                explained(CauseName::TargetIsStandby, text).with_lab_command(Some(WorkloadCommand::Target(None)));
            return Some(analysis.into());
        }
        None
    }

    /// Finds commits that don't return, or a rule under which none would.
    fn waiting_commits(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        if node.is_standby() {
            return None;
        }

        let is_rule_unmet = self.write_target_name() == Some(&node.name) && self.required_standbys().blocked;
        let round_trip_ms = self.shared.regions.longest_round_trip_us(&node.name) / 1_000;
        let is_stuck = node
            .commit_wait_ms()
            .is_some_and(|ms| ms >= self.shared.extended(STUCK_COMMIT_MS) + round_trip_ms);
        let is_waiting = node.longest_waiting_commit().is_some();
        if is_stuck || (is_rule_unmet && is_waiting) {
            return Some((Symptom::CommitsWait, self.why_commits_wait(node, is_rule_unmet)));
        }

        if !is_waiting {
            let write_ms = self.longest_write_ms(node);
            // A client that prepares its statements waits for that lock before it has sent any write.
            let writer = &self.writer;
            let is_starved = writer.writes_to(&node.name) && !writer.plan.paused && writer.pulse.commits == 0;
            let holds_up_clients =
                |lock: &LockWait| write_ms >= Some(HELD_COMMIT_MS) || (lock.table == WRITES_TABLE && is_starved);
            match node.lock_wait() {
                Some(lock) if holds_up_clients(lock) => return Some((Symptom::CommitsWait, Cause::Lock(lock))),
                None if write_ms >= Some(self.shared.extended(STUCK_WRITE_MS) + round_trip_ms) => {
                    return Some((Symptom::CommitsWait, Cause::Unknown));
                }
                _ => {}
            }
        }

        let level = &node.sample.as_ref()?.settings.synchronous_commit;
        let would_wait = is_rule_unmet && !["local", "off"].contains(&level.as_str());
        would_wait.then(|| (Symptom::CommitsWouldWait, self.why_commits_wait(node, true)))
    }

    /// For how long the oldest write of the lab's clients has waited for this node's answer, over a healthy link.
    fn longest_write_ms(self, node: &Node) -> Option<u64> {
        let longest_us = self.writer.pulse.waiting.iter().map(|write| write.age_us).max()?;
        let is_direct = self.writer.writes_to(&node.name)
            && self.writer.arrived.as_ref() == Some(&node.name)
            && !self.shared.links.has_fault(&LinkEnd::Client, &node.name.clone().into());
        (is_direct && !self.replab_recently_stalled()).then_some(longest_us / 1_000)
    }

    fn why_commits_wait(self, node: &'a Node, is_rule_unmet: bool) -> Cause<'a> {
        let rule = node.sync_rule_text().and_then(SyncRule::from_setting);
        let is_listed = |row: &&SenderRow| rule.as_ref().is_some_and(|rule| rule.matches_standby(&row.name));
        let mut listed = node.senders().filter(is_listed).filter(|row| streams(row.state));
        if let Some(row) = listed.find(|row| row.flush.is_none()) {
            return Cause::NoFlushPosition(row);
        }
        if is_rule_unmet {
            return Cause::Rule;
        }

        let counts = |row: &&SenderRow| matches!(row.sync_state, SyncState::Sync | SyncState::Quorum);
        let mut standbys = node
            .senders()
            .filter(counts)
            .filter(|row| row.flush >= node.progress.waiting_commit_lsn)
            .filter_map(|row| self.node_of_sender(node, row));
        let slow = standbys.find(|standby| standby.progress.replay_stalled_since.is_some());
        slow.map_or(Cause::Rule, Cause::SlowReplay)
    }

    /// The problem of a primary that answers the lab, and refuses its clients' writes.
    fn write_problem(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        let writer = &self.group.writer;
        let failure = writer.failure.as_ref()?;

        // Errors from before the node's start or promotion say nothing about now.
        let since = failure
            .first_at
            .max(node.state_since)
            .max(node.commanded_at.unwrap_or_default());
        let has_lasted = failure.last_at.ms_since(since) >= FAILING_WRITES_MS;
        let has_link_fault = self.shared.links.has_fault(&LinkEnd::Client, &node.name.clone().into());
        let is_refusing = writer.writes_to(&node.name) && node.accepts_writes() && has_lasted && !has_link_fault;
        let cause = self
            .command_changing(node)
            .map_or(Cause::ClientError(&failure.text), Cause::Command);
        is_refusing.then_some((Symptom::WritesFail, cause))
    }

    pub(in crate::diagnosis) fn explain_waiting_commits(self, finding: &Finding) -> Analysis {
        let node = finding.node;
        let is_unmet = self.write_target_name() == Some(&node.name) && self.required_standbys().blocked;
        let mut analysis = if let Cause::NoFlushPosition(row) = finding.cause {
            let text = format!(
                "{} is connected but isn't reporting a flush position, so PostgreSQL doesn't count it. pg_receivewal \
                 reports one only with --synchronous, so start it again with that option.",
                row.name
            );
            explained(CauseName::NoFlushPosition, text)
        } else if let Cause::SlowReplay(standby) = finding.cause {
            explain_slow_replay(standby)
        } else if is_unmet && self.writer.level().waits_for_standbys() {
            explained(CauseName::SynchronousRule, self.describe_rule().text)
        } else {
            let text = "A commit returns only when enough of the standbys in synchronous_standby_names have confirmed \
                        it. One of them is missing, or is slow to respond.";
            explained(CauseName::SynchronousRule, text)
        };

        let rule = node.sync_rule_text().unwrap_or_default();
        analysis.evidence.push(format!("synchronous_standby_names = '{rule}'"));
        if let Some(commit) = node.longest_waiting_commit() {
            let age = format_elapsed(commit.age_us.unsigned_abs() / 1_000);
            analysis
                .evidence
                .push(format!("process {} has waited in SyncRep for {age}", commit.pid));
        }
        analysis.with_evidence(node.senders().map(|row| describe_sender(node, row)))
    }
}

/// What distinguishes a standby that doesn't count from one that is silent, slow to flush or slow to replay.
fn describe_sender(primary: &Node, row: &SenderRow) -> String {
    let mut text = format!("pg_stat_replication: {} is {}", row.name, row.sync_state);
    let end = primary.sample.as_ref().map(|sample| sample.wal);
    for (column, position) in [("flush_lsn", row.flush), ("replay_lsn", row.replay)] {
        if let Some((end, position)) = end.zip(position) {
            text += &format!(", {column} {} behind", format_bytes(end.bytes_ahead_of(position)));
        }
    }
    if let Some(age_us) = row.reply_age_us {
        text += &format!(", last reply {} ago", format_elapsed(age_us.unsigned_abs() / 1_000));
    }
    text
}

fn explain_slow_replay(standby: &Node) -> Analysis {
    let name = &standby.name;
    let why = match standby.apply_delay_ms() {
        Some(ms) => format!(
            "{name} has recovery_min_apply_delay = {}, so each such commit takes that long.",
            format_delay(ms)
        ),
        None => format!("`why {name}` shows the reason."),
    };
    let text = format!(
        "With synchronous_commit = remote_apply, a commit waits until the standby has replayed it. {name} has received \
         WAL but isn't replaying it. {why}"
    );
    explained(CauseName::WaitsForReplay, text)
}

/// Whether a process of replication waits for this lock's holder, so that another finding names it.
fn holds_up_replication(node: &Node, lock: &LockWait) -> bool {
    let waits = node.inspections().into_iter().flat_map(|known| &known.last.waits);
    let mut blockers = waits.filter_map(|wait| wait.blocker.as_ref());
    blockers.any(|blocker| blocker.pid == lock.pid)
}

pub(in crate::diagnosis) fn explain_lock(node: &NodeName, lock: &LockWait) -> Analysis {
    let LockWait {
        waiting,
        table,
        pid,
        holder,
        query,
        open_s,
    } = lock;
    let sessions = count_with_noun(*waiting, "session");
    let wait = singular_or_plural(*waiting, "is waiting", "are waiting");
    if *pid == 0 {
        let text = format!(
            "{sessions} {wait} for a lock on {table}. A prepared transaction holds the lock, and will still hold it \
             after a restart. Ask its owner whether it needs COMMIT PREPARED or ROLLBACK PREPARED, which discards its \
             changes."
        );
        return Analysis {
            inspect: vec![ShellLine::new(node, r#"psql -c "SELECT * FROM pg_prepared_xacts""#)],
            ..explained(CauseName::PreparedTransaction, text)
        };
    }

    let holder = if holder.is_empty() {
        String::new()
    } else {
        format!(" ({holder})")
    };

    let text = format!(
        "{sessions} {wait} for a lock on {table}. Process {pid}{holder} holds it, in a transaction that has been open for \
         {open_s} s; its last statement is `{query}`. Commit that transaction, or roll it back with \
         `SELECT pg_terminate_backend({pid})`, which discards its changes."
    );
    explained(CauseName::Lock, text)
}
