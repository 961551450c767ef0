//! Evaluates whether a program has recovered, from the events on its connections. All times are milliseconds since the
//! exam started.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use replab_data::NodeName;
use replab_data::durations::format_micros;
use replab_data::text::{count_with_noun, joined, singular_or_plural};
use replab_data::work::exam::{Grade, Trial};

use crate::activities::{Activities, Activity, Regularity};
use crate::commits::{Answer, History, SentTransaction};
use crate::stalled::{SESSION_STATE, Stalled};
use crate::{Problem, Transaction, TrialMetrics, TrialReport, WireEvent, WriteEffect};

/// A program has recovered when it has worked this long without a refused write.
const STEADY_MS: u64 = 1_000;
/// After a withheld commit the program must work this long, unless it has sent that commit again: one thread may back
/// off while the others work.
const RETRY_MS: u64 = 3_000;
/// A `LISTEN` that is younger at the fault may serve only one request.
const LASTING_LISTEN_MS: u64 = 1_000;
/// `read_only_sql_transaction`.
const READ_ONLY: &str = "25006";
/// `undefined_table`.
const UNDEFINED_TABLE: &str = "42P01";
/// The errors of a session that has lost its `search_path` or its prepared statements: a missing table, function, type,
/// schema or statement.
const MISSING_OBJECT: [&str; 5] = [UNDEFINED_TABLE, "42883", "42704", "3F000", "26000"];
/// So many transactions of the healthy cluster are kept at least.
const BASELINE_TRANSACTIONS: usize = 2_000;
/// With so many transactions in the history, no more acknowledged ones are added.
const MAX_TRANSACTIONS: usize = 50_000;

/// What one run of the program has done.
#[derive(Debug, Default)]
pub struct Evidence {
    /// How many connections it has opened.
    pub opened: u64,
    /// Whether it has opened one at the address of the standby.
    pub uses_standby: bool,
    /// Whether it abandoned connections for lack of encryption. False once it has connected without: some drivers
    /// reconnect for that.
    pub needs_encryption: Option<bool>,
    /// When it first committed, or last changed its schema.
    pub altered: Option<u64>,
    /// The greatest effect of its commits.
    pub effect: WriteEffect,
    /// Whether it writes in transactions of several statements.
    pub has_transactions: bool,
    /// The time and the node of its last commit.
    pub committed: Option<(u64, NodeName)>,
    /// When it last read from each node.
    pub reads: BTreeMap<NodeName, u64>,
    /// The nodes and databases that it has logged in to.
    pub logins: BTreeSet<(NodeName, String)>,
    /// How often each SQLSTATE occurred since the last fault started.
    pub errors: BTreeMap<String, u64>,
    /// Its transactions on the healthy cluster, and those of the current trial.
    pub history: History,
    connections: BTreeMap<u64, ObservedConnection>,
    activities: Activities,
    /// The errors that it had before the first fault: SQLSTATE and statement.
    usual_errors: HashSet<(String, u64)>,
    phase: Phase,
    fault: TrialFault,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Before the first fault.
    #[default]
    Start,
    /// From a fault until its verdict.
    Fault,
    /// From then until the next trial.
    Repair,
    /// Before a later fault.
    Healthy,
}

#[derive(Debug)]
struct ObservedConnection {
    node: NodeName,
    /// Since when it has waited for an answer.
    waits_since: Option<u64>,
    /// Since when its server has refused its writes.
    refused_since: Option<u64>,
    /// Since when it listens on each channel.
    channels: BTreeMap<String, u64>,
}

/// The fault of the current trial, and what the program has done since.
#[derive(Debug, Default)]
struct TrialFault {
    /// When the outage began.
    at: u64,
    /// The failed node; None if it is the primary again.
    node: Option<NodeName>,
    /// The length of the history when the fault started.
    baseline: usize,
    stalled: Stalled,
    /// The channels that the program listened on before the fault.
    channels: BTreeSet<String>,
    /// When the cluster accepted writes again.
    writable_at: Option<u64>,
    /// The primary from then on, and how it became that.
    primary: Option<(NodeName, Takeover)>,
    /// Whether that primary has answered the program.
    has_reached_primary: bool,
    /// When the program first committed after `writable_at`.
    recovered_at: Option<u64>,
    /// When a server last refused a write, and which server.
    refused: Option<(u64, NodeName)>,
    /// The SQLSTATEs that the new primary has answered with, other than the usual ones.
    new_errors: BTreeSet<String>,
    unanswered_commits: usize,
    /// The hash of the withheld transaction's first statement, until that is committed again.
    withheld: Option<u64>,
}

/// Which server is the primary after a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takeover {
    /// The same as before.
    None,
    /// One of its standbys.
    Standby,
    /// The primary of another group, which has tables of its own.
    OtherGroup,
}

impl TrialFault {
    fn is_new_primary(&self, node: &NodeName) -> bool {
        self.primary.as_ref().is_some_and(|(primary, _)| primary == node)
    }

    /// The new primary, if it took over in this way.
    fn primary_by(&self, takeover: Takeover) -> Option<&NodeName> {
        let (primary, how) = self.primary.as_ref()?;
        (*how == takeover).then_some(primary)
    }
}

fn format_ms(ms: u64) -> String {
    format_micros(ms * 1_000)
}

impl Evidence {
    /// Whether a connection of the program is open, as far as the taps have noticed.
    pub fn has_open_connections(&self) -> bool {
        !self.connections.is_empty()
    }

    /// Records an event on a connection to a node.
    pub fn record_wire_event(&mut self, now: u64, connection_id: u64, node: &NodeName, event: WireEvent) {
        let connection = self
            .connections
            .entry(connection_id)
            .or_insert_with(|| ObservedConnection {
                node: node.clone(),
                waits_since: None,
                refused_since: None,
                channels: BTreeMap::new(),
            });

        match event {
            WireEvent::Opened => self.opened += 1,
            WireEvent::Login(database) => {
                self.logins.insert((node.clone(), database));
            }
            WireEvent::RequestSent => {
                connection.waits_since.get_or_insert(now);
            }
            WireEvent::Answered => {
                connection.waits_since = None;
                self.needs_encryption = Some(false);
                self.fault.has_reached_primary |= self.fault.is_new_primary(node);
            }
            WireEvent::Read(shape, text) => {
                self.reads.insert(node.clone(), now);
                self.record_activity(now, Activity::Statement(shape), &text, node);
            }
            WireEvent::Altered => {
                self.altered = Some(now);
                self.activities.migrated_at = now;
            }
            WireEvent::Listen(channel) => {
                connection.channels.entry(channel).or_insert(now);
            }
            WireEvent::Unlisten(Some(channel)) => {
                connection.channels.remove(&channel);
            }
            WireEvent::Unlisten(None) => connection.channels.clear(),
            WireEvent::InTransaction => self.has_transactions = true,
            WireEvent::Committed(transaction) => {
                connection.refused_since = None;
                self.record_commit(now, node, &transaction);
                self.add_to_history(transaction, node, Answer::Acknowledged);
            }
            WireEvent::Withheld(transaction) => {
                self.fault.unanswered_commits += 1;
                self.fault.withheld = transaction.statements.first().map(|first| first.hash);
                self.add_to_history(transaction, node, Answer::Withheld);
            }
            WireEvent::Unanswered(transaction) => self.add_to_history(transaction, node, Answer::Missing),
            WireEvent::CommitUnanswered => self.fault.unanswered_commits += 1,
            WireEvent::Error(state, statement) => {
                self.needs_encryption = Some(false);
                *self.errors.entry(state.clone()).or_default() += 1;
                let error = (state, statement);
                if self.phase == Phase::Start {
                    self.usual_errors.insert(error);
                } else if !self.usual_errors.contains(&error) {
                    let (state, _) = error;
                    if self.fault.is_new_primary(node) {
                        self.fault.new_errors.insert(state.clone());
                    }
                    if state == READ_ONLY {
                        connection.refused_since.get_or_insert(now);
                        self.fault.refused = Some((now, node.clone()));
                    }
                }
            }
            WireEvent::NeedsEncryption => {
                self.needs_encryption.get_or_insert(true);
            }
            WireEvent::Closed => {
                self.connections.remove(&connection_id);
            }
        }
    }

    /// Keeps the latest acknowledged transactions of the healthy cluster, and those of all kinds during a fault.
    fn add_to_history(&mut self, transaction: Transaction, node: &NodeName, answer: Answer) {
        let history = &mut self.history.0;
        let is_kept = match (self.phase, answer) {
            (Phase::Fault, Answer::Acknowledged) => history.len() < MAX_TRANSACTIONS,
            (Phase::Fault, _) | (Phase::Start | Phase::Healthy, Answer::Acknowledged) => true,
            _ => false,
        };

        if is_kept {
            history.push(SentTransaction {
                transaction,
                node: node.clone(),
                answer,
            });
        }

        if matches!(self.phase, Phase::Start | Phase::Healthy) && history.len() > 2 * BASELINE_TRANSACTIONS {
            history.drain(..BASELINE_TRANSACTIONS);
        }
    }

    fn record_commit(&mut self, now: u64, node: &NodeName, transaction: &Transaction) {
        if self.committed.is_none() {
            self.altered = Some(now);
        }
        self.committed = Some((now, node.clone()));
        self.effect = self.effect.max(transaction.effect);

        let fault = &mut self.fault;
        if fault.writable_at.is_some() {
            fault.recovered_at.get_or_insert(now);
        }
        if let Some(withheld) = fault.withheld
            && transaction
                .statements
                .iter()
                .any(|statement| statement.hash == withheld)
        {
            fault.withheld = None;
        }

        // Each activity counts once, however often the transaction has it.
        let mut activities = BTreeMap::new();
        for statement in &transaction.statements {
            activities.insert(Activity::Statement(statement.shape), &statement.text);
            for table in &statement.tables {
                activities.insert(Activity::Table(table.clone()), &statement.text);
            }
            for table in &statement.changed_tables {
                activities.insert(Activity::Change(statement.shape, table.clone()), &statement.text);
            }
        }

        for (activity, text) in activities {
            self.record_activity(now, activity, text, node);
        }
    }

    fn record_activity(&mut self, now: u64, activity: Activity, text: &Arc<str>, node: &NodeName) {
        if self.phase == Phase::Fault && self.fault.writable_at.is_some() {
            self.fault.stalled.record(&activity);
        }
        self.activities.record(now, activity, text, node);
    }

    /// Whether the program has met no fault yet.
    pub fn is_before_first_fault(&self) -> bool {
        self.phase == Phase::Start
    }

    /// Begins the next trial, on a healthy cluster. The transactions since the last fault are dropped from the history,
    /// because retries are not the program's usual behaviour.
    pub fn start_trial(&mut self, now: u64) {
        if matches!(self.phase, Phase::Fault | Phase::Repair) {
            self.history.0.truncate(self.fault.baseline);
            self.activities.resume(now);
            self.phase = Phase::Healthy;
        }
    }

    /// Records what the program does before a fault on this node: all that must recover within `limit_ms`.
    pub fn start_fault(&mut self, now: u64, node: &NodeName, limit_ms: u64) {
        let channels = self.connections.values().flat_map(|connection| &connection.channels);
        let channels = channels.filter(|(_, since)| now >= **since + LASTING_LISTEN_MS);
        self.fault = TrialFault {
            at: now,
            node: Some(node.clone()),
            baseline: self.history.0.len(),
            stalled: Stalled::new(self.activities.interrupt(now, limit_ms)),
            channels: channels.map(|(channel, _)| channel.clone()).collect(),
            ..TrialFault::default()
        };
        self.errors.clear();
        self.phase = Phase::Fault;
    }

    /// The program has triggered the fault's trap. The outage counts from now.
    pub fn record_trap_triggered(&mut self, now: u64) {
        self.fault.at = now;
    }

    /// Ends the trial, and returns its transactions with those before it.
    pub fn finish_trial(&mut self) -> History {
        self.phase = Phase::Repair;
        self.history.clone()
    }

    /// Whether the program has tried to write since the fault: on this new primary, or on a server that refused it.
    pub fn has_tried_write_since_fault(&self, primary: &NodeName) -> bool {
        self.fault.refused.is_some() || self.committed.as_ref().is_some_and(|(_, node)| node == primary)
    }

    /// The cluster accepts writes again, at this node. The program's recovery time starts now.
    pub fn record_cluster_writable(&mut self, now: u64, primary: &NodeName, takeover: Takeover) {
        self.fault.writable_at = Some(now);
        self.fault.primary = Some((primary.clone(), takeover));
        if self.fault.node.as_ref() == Some(primary) {
            self.fault.node = None;
        }

        for connection in self.connections.values_mut() {
            if connection.node == *primary {
                connection.refused_since = None;
            }
        }
    }

    /// Whether the program has recovered, once that is decided. `limit_ms` is the time to recover; `program_exit` says
    /// how the program ended, if it has.
    pub fn verdict(&self, trial: Trial, now: u64, limit_ms: u64, program_exit: Option<&str>) -> Option<TrialReport> {
        let writable_at = self.fault.writable_at?;
        let metrics = self.trial_metrics(writable_at);
        let failure = match program_exit {
            Some(how) => Some(Problem::new(
                format!("The program {how}"),
                "Catch the error, reconnect, and keep retrying.",
            )),
            None => self.find_failure(trial, now, limit_ms, &metrics),
        };

        let steady_ms = if self.fault.withheld.is_some() {
            RETRY_MS
        } else {
            STEADY_MS
        };
        let is_steady = self.fault.recovered_at.is_some_and(|at| now >= at + steady_ms);
        let has_recovered = is_steady && failure.is_none() && !self.fault.stalled.has(Regularity::Probable);
        if !has_recovered && program_exit.is_none() && now < writable_at + limit_ms + STEADY_MS {
            return None;
        }

        let why = "Writes succeed again.".to_owned();
        let mut report = TrialReport {
            trial,
            grade: Grade::Passed,
            why,
            advice: String::new(),
            metrics,
        };

        if let Some(Problem { why, advice }) = failure {
            report.mark_failed(&why, &advice);
        } else if let Some(Problem { why, advice }) = self.fault.stalled.describe_doubt(&format_ms(limit_ms)) {
            report.mark_inconclusive(&why, &advice);
        }
        Some(report)
    }

    /// Names the statements that the last verdict says nothing about; None if there are none.
    pub fn describe_seldom_statements(&self) -> Option<String> {
        self.fault.stalled.describe_seldom_statements()
    }

    fn trial_metrics(&self, writable_at_ms: u64) -> TrialMetrics {
        let fault = &self.fault;
        let hangs = |connection: &&ObservedConnection| {
            fault.node.as_ref() == Some(&connection.node)
                && connection.waits_since.is_some_and(|since| since <= writable_at_ms)
        };
        let mut metrics = TrialMetrics {
            outage_ms: writable_at_ms - fault.at,
            recovered_ms: fault.recovered_at.map(|at| at - writable_at_ms),
            errors: self.errors.clone(),
            stale_connections: self.refused_connections().count(),
            hanging_connections: self.connections.values().filter(hangs).count(),
            unanswered_commits: fault.unanswered_commits,
            lost_channels: self.lost_channels(),
            ..TrialMetrics::default()
        };
        fault.stalled.add_to(&mut metrics);
        metrics
    }

    /// The channels that the program listened on before the fault, and doesn't now. None is lost if it listens on as
    /// many as before: some programs name a channel after their connection.
    fn lost_channels(&self) -> Vec<String> {
        let served = self
            .connections
            .values()
            .filter(|connection| self.fault.node.as_ref() != Some(&connection.node));
        let live: BTreeSet<&String> = served.flat_map(|connection| connection.channels.keys()).collect();
        let lost = self.fault.channels.iter().filter(|channel| !live.contains(channel));
        if live.len() < self.fault.channels.len() {
            lost.cloned().collect()
        } else {
            Vec::new()
        }
    }

    /// For each connection whose server has refused its last write: since when, and that server.
    fn refused_connections(&self) -> impl Iterator<Item = (u64, &NodeName)> {
        self.connections
            .values()
            .filter_map(|connection| Some((connection.refused_since?, &connection.node)))
    }

    /// Why the program hasn't recovered by now, and what helps.
    fn find_failure(&self, trial: Trial, now: u64, limit_ms: u64, metrics: &TrialMetrics) -> Option<Problem> {
        const ONLY_PRIMARIES: &str = "Set target_session_attrs=read-write (JDBC: targetServerType=primary), or close a connection \
                                      after SQLSTATE 25006. A ping doesn't help: a standby answers it.";
        let name = |node: &NodeName| {
            let is_old_primary = self.fault.node.as_ref() == Some(node);
            let role = if is_old_primary { "old primary" } else { "standby" };
            format!("the {role} {node}")
        };

        if let Some((since, node)) = self.refused_connections().min() {
            let kept = count_with_noun(metrics.stale_connections as u64, "connection");
            let server = name(node);
            let time = format_ms(now - since);
            let why = format!("The program kept {kept} to {server} for {time}. {node} refuses writes.");
            return Some(Problem::new(why, ONLY_PRIMARIES));
        }

        if let Some((_, node)) = self.fault.refused.as_ref().filter(|(at, _)| now < at + STEADY_MS) {
            let why = format!("The program still sends writes to {}, which refuses them.", name(node));
            return Some(Problem::new(why, ONLY_PRIMARIES));
        }

        let limit = format_ms(limit_ms);
        let is_late = metrics.recovered_ms.is_none_or(|ms| ms > limit_ms);
        if is_late || metrics.hanging_connections > 0 {
            let writes = if is_late { "No write" } else { "Only some writes" };
            let why = format!(
                "{writes} succeeded within {limit}.{}",
                describe_hanging_connections(metrics)
            );
            return Some(self.explain_missing_writes(trial, why, metrics));
        }

        let promoted = self.fault.primary_by(Takeover::Standby);
        if let Some(problem) = self.fault.stalled.describe_failure(&limit, promoted) {
            return Some(problem);
        }

        if !metrics.lost_channels.is_empty() {
            let channels = joined(&metrics.lost_channels, ", ");
            let why = format!(
                "Writes succeed, but the program did not LISTEN on {channels} again within {limit}. It misses all notifications."
            );
            return Some(Problem::new(
                why,
                "Check the listening connection regularly, and run LISTEN again after each reconnect.",
            ));
        }
        None
    }

    /// Adds what the connections show to `why`, and the advice that follows from it, if any.
    fn explain_missing_writes(&self, trial: Trial, why: String, metrics: &TrialMetrics) -> Problem {
        const RECONNECT: &str =
            "Reconnect after an error, to the address that follows the primary or to a list of all hosts.";
        let fault = &self.fault;
        if metrics.hanging_connections > 0 {
            let advice = match trial {
                Trial::Cut => "Set tcp_user_timeout and keepalives (JDBC: socketTimeout), and connect_timeout.",
                Trial::Frozen => {
                    "Set a client-side statement timeout (JDBC: socketTimeout), and set connect_timeout. \
                     The kernel of a frozen server still answers keepalives."
                }
                _ => RECONNECT,
            };
            return Problem::new(why, advice);
        }

        if !fault.has_reached_primary {
            // An attempt to connect to a server that is cut off never arrives, so it can't be seen.
            let timeout = if trial == Trial::Cut {
                " Set connect_timeout: the old primary doesn't answer."
            } else {
                ""
            };
            return Problem::new(
                format!("{why} The program did not reach the primary."),
                format!("{RECONNECT}{timeout}"),
            );
        }

        if fault.new_errors.is_empty() {
            return Problem::new(
                format!("{why} The program reached the primary, and got no error there."),
                "",
            );
        }

        let has_error = |state: &str| fault.new_errors.contains(state);
        let advice = if has_error(UNDEFINED_TABLE) && fault.primary_by(Takeover::OtherGroup).is_some() {
            "A table is missing on the new primary: --schema creates it on all of them."
        } else if MISSING_OBJECT.into_iter().any(has_error) {
            SESSION_STATE
        } else {
            ""
        };
        let errors = joined(&fault.new_errors, ", ");
        Problem::new(
            format!("{why} The program reached the primary, and got SQLSTATE {errors} there."),
            advice,
        )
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
