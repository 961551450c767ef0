//! Evaluates a trial from the events on the program's connections. All times are milliseconds since the exam started.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use crate::exam::{TransactionWrites, TrialMetrics, TrialReport, WireEvent};
use crate::model::NodeName;
use crate::model::basics::text::{count_with_noun, format_micros, singular_or_plural};
use crate::model::work::exam::{Grade, Trial};

/// A program has recovered when it has worked this long without a refused write.
const STEADY_MS: u64 = 1_000;
/// `read_only_sql_transaction`.
const READ_ONLY: &str = "25006";
/// `undefined_table`.
const UNDEFINED_TABLE: &str = "42P01";
/// How many commits are remembered, to detect whether the program's writes are distinguishable.
const MAX_REMEMBERED_COMMITS: usize = 100_000;

/// What one run of the program has done.
#[derive(Debug, Default)]
pub struct Evidence {
    /// How many connections it has opened.
    pub opened: u64,
    /// Whether it has opened one at the address of the standby.
    pub uses_standby: bool,
    /// Whether it abandoned connections for lack of encryption. False once it has connected without: some drivers reconnect for that.
    pub needs_encryption: Option<bool>,
    /// When it last changed its schema.
    pub altered: Option<u64>,
    /// Whether it commits new rows.
    pub inserts: bool,
    /// Whether it writes in transactions of several statements.
    pub has_transactions: bool,
    /// The time and the node of its last commit.
    pub committed: Option<(u64, NodeName)>,
    /// When it last read from each node, and which queries it has run there.
    pub reads: BTreeMap<NodeName, (u64, BTreeSet<u64>)>,
    /// How often each SQLSTATE occurred since the last fault started.
    pub errors: BTreeMap<String, u64>,
    connections: BTreeMap<u64, ObservedConnection>,
    commits: HashSet<u64>,
    /// Whether it has inserted the same rows twice without a reason.
    repeats: bool,
    fault: TrialFault,
}

#[derive(Debug)]
struct ObservedConnection {
    node: NodeName,
    waits_since: Option<u64>,
    refused_since: Option<u64>,
}

#[derive(Debug, Default)]
struct TrialFault {
    at: u64,
    node: Option<NodeName>,
    /// The queries that ran on a standby, until one of them has succeeded again on any node.
    reads: BTreeSet<u64>,
    /// Whether a commit without an answer is one that the program makes anyway from time to time.
    is_routine: bool,
    ready: Option<u64>,
    recovered: Option<u64>,
    refused: Option<(u64, NodeName)>,
    withheld: Option<TransactionWrites>,
    unknown: Vec<u64>,
    again: BTreeSet<u64>,
    is_duplicated: bool,
}

fn format_ms(ms: u64) -> String {
    format_micros(ms * 1_000)
}

impl Evidence {
    /// Records an event on a connection to a node.
    pub fn record_wire_event(&mut self, now: u64, connection_id: u64, node: &NodeName, event: WireEvent) {
        let new = || ObservedConnection { node: node.clone(), waits_since: None, refused_since: None };
        let connection = self.connections.entry(connection_id).or_insert_with(new);
        match event {
            WireEvent::Opened => self.opened += 1,
            WireEvent::RequestSent => connection.waits_since = connection.waits_since.or(Some(now)),
            WireEvent::Answered => (connection.waits_since, self.needs_encryption) = (None, Some(false)),
            WireEvent::Read(query) => {
                let (at, queries) = self.reads.entry(node.clone()).or_default();
                *at = now;
                queries.insert(query);
                if self.fault.ready.is_some() && self.fault.reads.contains(&query) {
                    self.fault.reads.clear();
                }
            }
            WireEvent::Altered => self.altered = Some(now),
            WireEvent::InTransaction => self.has_transactions = true,
            WireEvent::Committed(writes) => {
                connection.refused_since = None;
                self.record_commit(now, node, writes);
            }
            WireEvent::Withheld(writes) => {
                self.fault.withheld = Some(writes);
                self.record_unanswered_commit(writes);
            }
            WireEvent::Unknown(writes) => self.record_unanswered_commit(writes),
            WireEvent::Error(state) => {
                if state == READ_ONLY {
                    connection.refused_since.get_or_insert(now);
                    self.fault.refused = Some((now, node.clone()));
                }
                self.needs_encryption = Some(false);
                *self.errors.entry(state).or_default() += 1;
            }
            WireEvent::NeedsEncryption => self.needs_encryption = self.needs_encryption.or(Some(true)),
            WireEvent::Closed => drop(self.connections.remove(&connection_id)),
        }
    }

    fn record_unanswered_commit(&mut self, writes: TransactionWrites) {
        self.fault.is_routine |= self.commits.contains(&writes.fingerprint);
        self.fault.unknown.push(writes.fingerprint);
    }

    fn record_commit(&mut self, now: u64, node: &NodeName, writes: TransactionWrites) {
        let fault = &mut self.fault;
        self.committed = Some((now, node.clone()));
        fault.recovered = fault.recovered.or(fault.ready.map(|_| now));
        self.inserts |= writes.inserts;
        self.repeats |= writes.inserts && self.commits.contains(&writes.fingerprint);
        if self.commits.len() < MAX_REMEMBERED_COMMITS {
            self.commits.insert(writes.fingerprint);
        }
        if fault.unknown.contains(&writes.fingerprint) {
            fault.again.insert(writes.fingerprint);
            fault.is_duplicated |= writes.inserts && fault.withheld == Some(writes);
        }
    }

    /// Records the start of a fault on this node. `read` is a standby that the program reads from; those reads must recover too.
    pub fn start_fault(&mut self, now: u64, node: &NodeName, read_standby: Option<&NodeName>) {
        let reads = read_standby
            .and_then(|standby| self.reads.get(standby))
            .map(|(_, queries)| queries.clone())
            .unwrap_or_default();
        self.errors.clear();
        self.fault = TrialFault { at: now, node: Some(node.clone()), reads, ..TrialFault::default() };
    }

    /// Whether the program has tried to write since the fault: on this new primary, or on a server that refused it.
    pub fn has_tried_write_since_fault(&self, primary: &NodeName) -> bool {
        self.fault.refused.is_some() || self.committed.as_ref().is_some_and(|(_, node)| node == primary)
    }

    /// The cluster accepts writes again, at this node. The program's recovery time starts now.
    pub fn record_cluster_writable(&mut self, now: u64, primary: &NodeName) {
        self.fault.ready = Some(now);
        self.fault.node.take_if(|failed| failed == primary);
        self.connections.values_mut().filter(|one| one.node == *primary).for_each(|one| one.refused_since = None);
    }

    /// The result, once there is one. `limit_ms` is the time to recover; `ended` says how the program ended, if it has.
    pub fn verdict(&self, trial: Trial, now: u64, limit_ms: u64, program_exit: Option<&str>) -> Option<TrialReport> {
        let ready = self.fault.ready?;
        let metrics = self.trial_metrics(ready);
        let failure = match program_exit {
            Some(how) => Some((format!("The program {how}"), "Catch the error, reconnect, and keep retrying.")),
            None => self.failure_reason_and_advice(trial, now, limit_ms, &metrics),
        };
        let is_steady = failure.is_none() && self.fault.recovered.is_some_and(|at| now >= at + STEADY_MS);
        if !is_steady && program_exit.is_none() && now < ready + limit_ms + STEADY_MS {
            return None;
        }
        let (grade, why, advice) = match failure.or_else(|| self.duplicate_write_and_advice()) {
            Some((why, advice)) => (Grade::Failed, why, advice.to_owned()),
            None => (Grade::Passed, pass_summary(&metrics), String::new()),
        };
        Some(TrialReport { trial, grade, why, advice, metrics })
    }

    fn trial_metrics(&self, writable_at_ms: u64) -> TrialMetrics {
        let fault = &self.fault;
        let hangs = |one: &&ObservedConnection| {
            fault.node.as_ref() == Some(&one.node) && one.waits_since.is_some_and(|since| since <= writable_at_ms)
        };
        TrialMetrics {
            outage_ms: writable_at_ms - fault.at,
            recovered_ms: fault.recovered.map(|at| at - writable_at_ms),
            errors: self.errors.clone(),
            stale_connections: self.refused_connections().count(),
            hanging_connections: self.connections.values().filter(hangs).count(),
            unknown_commits: fault.unknown.len(),
            sent_again: (!self.repeats && !fault.is_routine).then_some(fault.again.len()),
        }
    }

    fn refused_connections(&self) -> impl Iterator<Item = (u64, &NodeName)> {
        self.connections.values().filter_map(|one| Some((one.refused_since?, &one.node)))
    }

    /// Why the program hasn't recovered by now, and what helps.
    fn failure_reason_and_advice(
        &self,
        trial: Trial,
        now: u64,
        limit_ms: u64,
        metrics: &TrialMetrics,
    ) -> Option<(String, &'static str)> {
        const ONLY_PRIMARIES: &str = "Set target_session_attrs=read-write (JDBC: targetServerType=primary), or close a connection \
                                      after SQLSTATE 25006. A ping doesn't help: a standby answers it.";
        let name = |node: &NodeName| {
            format!("the {} {node}", if self.fault.node.as_ref() == Some(node) { "old primary" } else { "standby" })
        };
        if let Some((since, node)) = self.refused_connections().min() {
            let kept = count_with_noun(metrics.stale_connections as u64, "connection");
            let (server, time) = (name(node), format_ms(now - since));
            let why = format!("The program kept {kept} to {server} for {time}. {node} refuses writes.");
            return Some((why, ONLY_PRIMARIES));
        }
        if let Some((_, node)) = self.fault.refused.as_ref().filter(|(at, _)| now < at + STEADY_MS) {
            let why = format!("The program still sends writes to {}, which refuses them.", name(node));
            return Some((why, ONLY_PRIMARIES));
        }
        let limit = format_ms(limit_ms);
        let is_late = metrics.recovered_ms.is_none_or(|ms| ms > limit_ms);
        if is_late || metrics.hanging_connections > 0 {
            let advice = match trial {
                _ if self.errors.contains_key(UNDEFINED_TABLE) => {
                    "A table is missing on the new primary: --schema creates it on all of them."
                }
                Trial::Cut => "Set tcp_user_timeout and keepalives (JDBC: socketTimeout), and connect_timeout.",
                Trial::Frozen => {
                    "Set a client-side statement timeout (JDBC: socketTimeout), and set connect_timeout. \
                     The kernel of a frozen server still answers keepalives."
                }
                _ => "Reconnect after an error, to the address that follows the primary or to a list of all hosts.",
            };
            let writes = if is_late { "No write" } else { "Only some writes" };
            return Some((
                format!("{writes} succeeded within {limit}.{}", describe_hanging_connections(metrics)),
                advice,
            ));
        }
        (!self.fault.reads.is_empty()).then(|| {
            let advice = "Let readers reconnect and accept any server: target_session_attrs=prefer-standby.";
            (format!("Writes succeed, but no read did within {limit}."), advice)
        })
    }

    fn duplicate_write_and_advice(&self) -> Option<(String, &'static str)> {
        (self.fault.is_duplicated && !self.repeats).then(|| {
            let why = "A commit got no answer, and the program sent it again. Both were committed: the same row was inserted twice.";
            (why.to_owned(), "Give the row a key that the client chooses, and retry with ON CONFLICT DO NOTHING.")
        })
    }
}

fn describe_hanging_connections(metrics: &TrialMetrics) -> String {
    match metrics.hanging_connections as u64 {
        0 => String::new(),
        n => format!(
            " {} still {} for the old primary.",
            count_with_noun(n, "connection"),
            singular_or_plural(n, "waits", "wait")
        ),
    }
}

/// The summary of a passed trial.
fn pass_summary(metrics: &TrialMetrics) -> String {
    let unknown = format!(" {} got no answer", count_with_noun(metrics.unknown_commits as u64, "commit"));
    let commits = match metrics.sent_again {
        _ if metrics.unknown_commits == 0 => String::new(),
        Some(0) => format!("{unknown}."),
        Some(again) => format!("{unknown}, and the program sent {again} again."),
        None => format!("{unknown}. The program's writes are identical, so a retry can't be detected."),
    };
    format!("Writes succeed again.{commits}")
}
