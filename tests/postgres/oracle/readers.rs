//! Compares the lab's read metrics with the rows that plain `psql` sees before the first read and after the last: which
//! servers answer, in which role, and what their reads miss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use replab_cluster::command::CommandOrigin;
use replab_data::nodes::topology::Topology;
use replab_data::terms::CommitLevel;
use replab_data::work::reads::ReadStats;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use serde::Deserialize;

use super::compare::Finding;
use super::servers::{snapshot_with, snapshot_within};
use crate::support::harness::Harness;

/// All routes but that to one node.
pub const ROUTES: [&str; 6] = ["primary", "standbys", "nearest", "freshest", "sticky", "token"];
/// This many reads are waited for, and no longer than this: under some faults no server answers.
const ENOUGH: u64 = 100;
const READ_WITHIN: Duration = Duration::from_secs(2);
/// On a busy machine, starting `psql` can take longer than a snapshot usually waits.
const SLOW_SERVER_WITHIN: Duration = Duration::from_secs(30);
/// A few rows may exist without an acknowledgement. Among more than this many, at least one was acknowledged.
const MAX_UNACKED: u64 = 10;

/// The second is that of PostgreSQL's clock for files.
const QUERY: &str = "
SELECT json_build_object(
  'recovery', r,
  'started', extract(epoch FROM pg_postmaster_start_time()),
  'promoted', (SELECT coalesce(extract(epoch FROM max(modification)) + 1, 0) FROM pg_ls_waldir() WHERE name LIKE '%.history'),
  'clock', extract(epoch FROM clock_timestamp()),
  'wal', (CASE WHEN r THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END) - '0/0'::pg_lsn,
  'sync_states', coalesce((SELECT json_object_agg(application_name, sync_state) FROM pg_stat_replication), '{}'),
  'readers', (SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'replab reader %'),
  'writers', coalesce((SELECT json_object_agg(client, json_build_object('count', count, 'newest', newest, 'at', at)) FROM (
      SELECT client, count(*) AS count, max(seq) AS newest, extract(epoch FROM max(at)) AS at FROM replab.writes GROUP BY client) each), '{}'))
FROM (SELECT pg_is_in_recovery() AS r) here";

#[derive(Clone, Debug, Deserialize)]
struct ReadSnapshot {
    recovery: bool,
    started: f64,
    /// When its history began a new timeline; 0: never.
    promoted: f64,
    clock: f64,
    /// The end of what is written (primary) or replayed (standby).
    wal: Option<u64>,
    sync_states: BTreeMap<String, String>,
    /// Sessions of the lab's readers.
    readers: u64,
    writers: BTreeMap<u32, Rows>,
}

/// The rows of a client that writes.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct Rows {
    count: u64,
    /// The number of its newest one, and when that was written.
    newest: u64,
    at: f64,
}

/// What the screen says.
#[derive(Clone, Debug)]
struct ReadClaims {
    route: String,
    /// Nodes that answer, when the first read began and when the last one ended.
    answering: BTreeSet<String>,
    /// The servers that are read from now.
    from: Vec<String>,
    remote_apply: bool,
    /// What the reads of each server lacked.
    nodes: BTreeMap<String, ReadStats>,
}

impl ReadClaims {
    fn of(&mut self, node: &str) -> &mut ReadStats {
        self.nodes.entry(node.to_owned()).or_default()
    }
}

/// The answers before, what the screen showed for reads that were made in between, the answers after.
#[derive(Clone, Debug)]
pub struct ReadCapture {
    before: BTreeMap<String, ReadSnapshot>,
    claims: ReadClaims,
    after: BTreeMap<String, ReadSnapshot>,
}

/// Both answers of a server that lived on between them, in the same role.
#[derive(Clone, Copy)]
struct ReadSnapshotPair<'a> {
    before: &'a ReadSnapshot,
    after: &'a ReadSnapshot,
}

fn answering(model: LabModel) -> BTreeSet<String> {
    model
        .nodes
        .iter()
        .filter(|node| node.is_responding())
        .map(|node| node.name.to_string())
        .collect()
}

/// Asks the servers, lets clients read by this route, and asks the servers again.
pub async fn capture(harness: &mut Harness, route: &str) -> ReadCapture {
    let before = snapshot_with(harness, QUERY).await;
    let answered = answering(harness.model());

    // Earlier counts belong to another check.
    let readers = format!("readers 4 at 400/s from {route}").parse().expect("a command");
    harness.session.submit(readers, CommandOrigin::User).unwrap();
    let end = Instant::now() + READ_WITHIN;
    harness
        .until_true("reads", |m| {
            m.readers.total_stats().reads >= ENOUGH || Instant::now() > end
        })
        .await;
    let model = harness.model();
    let claims = ReadClaims {
        route: route.to_owned(),
        answering: &answered & &answering(model),
        from: model.readers.targets.nodes.iter().map(ToString::to_string).collect(),
        remote_apply: model.writer.level() == CommitLevel::RemoteApply,
        nodes: model
            .readers
            .totals_by_node
            .iter()
            .map(|(node, tally)| (node.to_string(), tally.clone()))
            .collect(),
    };
    let mut after = snapshot_with(harness, QUERY).await;
    let mut with_reads = claims.nodes.iter().filter(|(_, tally)| tally.reads > 0);
    if with_reads.any(|(node, _)| !before.contains_key(node) && !after.contains_key(node)) {
        after = snapshot_within(harness, QUERY, SLOW_SERVER_WITHIN).await;
    }
    harness
        .session
        .submit("readers off".parse().expect("a command"), CommandOrigin::User)
        .unwrap();
    ReadCapture { before, claims, after }
}

impl ReadCapture {
    /// Everything that both answers contradict.
    pub fn findings(&self) -> Vec<Finding> {
        let read = self.claims.nodes.iter().filter(|(_, tally)| tally.reads > 0);
        let of_node = |(name, tally): (&String, &ReadStats)| {
            let mut wrong = self.server(name);
            if let Some(pair) = self.pair(name) {
                wrong.extend(self.check_metrics(name, tally, pair));
            }
            let text = |what| format!("readers from {}, {name}: {what}; reported {tally:?}", self.claims.route);
            wrong
                .into_iter()
                .map(|(kind, what)| Finding { kind, text: text(what) })
                .collect::<Vec<_>>()
        };
        read.flat_map(of_node).collect()
    }

    /// Of how many servers all metrics were compared.
    pub fn evaluated(&self) -> usize {
        let read = self
            .claims
            .nodes
            .iter()
            .filter(|(name, tally)| tally.reads > 0 && self.pair(name).is_some());
        if self.primary().is_some() { read.count() } else { 0 }
    }

    fn pair(&self, name: &str) -> Option<ReadSnapshotPair<'_>> {
        let before = self.before.get(name)?;
        let after = self.after.get(name)?;
        #[expect(clippy::float_cmp, reason = "the same server says the same number")]
        let same = before.started == after.started && before.recovery == after.recovery;
        same.then_some(ReadSnapshotPair { before, after })
    }

    /// Whether it can have answered reads, in the role that the route asks for.
    fn server(&self, name: &str) -> Vec<(&'static str, String)> {
        if !self.before.contains_key(name) && !self.after.contains_key(name) {
            return vec![("server", "it doesn't respond".to_owned())];
        }

        let Some(pair) = self.pair(name) else { return Vec::new() };
        let is_standby = |other: &String| self.pair(other).is_some_and(|p| p.before.recovery);
        let fits = match self.claims.route.as_str() {
            "primary" => !pair.before.recovery,
            // Where there is no standby the primary serves them.
            route if ROUTES.contains(&route) => pair.before.recovery || !self.claims.answering.iter().any(is_standby),
            node => node == name,
        };
        let is_connected = pair.after.readers > 0 || !self.claims.from.iter().any(|from| from == name);
        let role = (!fits).then(|| ("role", format!("pg_is_in_recovery is {}", pair.before.recovery)));
        let session = (!is_connected).then(|| ("server", "no reader is connected to it".to_owned()));
        role.into_iter().chain(session).collect()
    }

    /// The only server that takes writes. Every client has written there since it was promoted: before that, reads lack
    /// what was lost with the old primary.
    fn primary(&self) -> Option<(&String, ReadSnapshotPair<'_>)> {
        let mut all = self
            .before
            .iter()
            .chain(&self.after)
            .filter(|(_, server)| !server.recovery);
        let (name, _) = all.next()?;
        let pair = self.pair(name).filter(|_| all.all(|(other, _)| other == name))?;
        let mut writers = pair.after.writers.keys().map(|client| pair.before.writers.get(client));
        writers
            .all(|rows| rows.is_some_and(|rows| rows.at > pair.before.promoted))
            .then_some((name, pair))
    }

    /// What reads lacked. A read shows at least what was there before, and at most what was there after.
    fn check_metrics(&self, name: &str, reported: &ReadStats, server: ReadSnapshotPair) -> Vec<(&'static str, String)> {
        let mut wrong = Vec::new();
        let mut find = |untrue: bool, kind, what: &str| {
            if untrue {
                wrong.push((kind, what.to_owned()));
            }
        };

        find(
            reported.went_back_in_time > 0 && self.claims.nodes.len() == 1,
            "back",
            "the only server shows nothing less than before",
        );
        let Some((serving, primary)) = self.primary() else {
            return wrong;
        };

        let had = |client: &u32| server.before.writers.get(client).copied().unwrap_or_default();
        let has = |client: &u32| server.after.writers.get(client).copied().unwrap_or_default();

        let mut lacks = 0;
        let mut age = 0.0_f64;
        for (client, rows) in &primary.after.writers {
            lacks = lacks.max(rows.newest.saturating_sub(had(client).newest));
            age = age.max(primary.after.clock - had(client).at);
        }

        find(
            reported.max_missing_writes > lacks,
            "lacks",
            &format!("at most {lacks} rows were newer"),
        );

        find(
            reported.oldest_us as f64 > age * 1e6,
            "age",
            &format!("what it had was {age:.3} s old"),
        );

        let is_sync = |at: &ReadSnapshot| at.sync_states.get(name).is_some_and(|state| state == "sync");
        let is_waited_for = self.claims.remote_apply && is_sync(primary.before) && is_sync(primary.after);
        let has_all = name == serving || (is_waited_for && server.before.wal >= primary.before.wal);
        find(
            reported.stale > 0 && has_all,
            "stale",
            "it had every acknowledged write",
        );

        find(
            reported.missing_own_write > 0 && self.claims.route == "token",
            "own",
            "its clients waited for their own writes",
        );

        let mut writers = primary.before.writers.iter();
        if reported.reads >= ENOUGH && writers.all(|(client, rows)| rows.count > has(client).count + MAX_UNACKED) {
            find(
                reported.stale < reported.reads,
                "stale",
                "it lacked writes of every client all the time",
            );
            // Half of the reads ask for the client's own write.
            find(
                reported.missing_own_write * 4 < reported.reads,
                "own",
                "it lacked writes of every client all the time",
            );
        }
        wrong
    }
}

/// A mismatch to inject, and the kind of finding it must cause.
type MismatchCase = (&'static str, fn(&mut ReadClaims));

/// Takes clean captures until all these injected mismatches are detected.
async fn assert_detected(harness: &mut Harness, route: &str, cases: &[MismatchCase]) {
    let mut missed = Vec::new();
    for _ in 0..20 {
        let captured = capture(harness, route).await;
        assert!(
            captured.findings().is_empty(),
            "{:?}\n{captured:?}\n{}",
            captured.findings(),
            harness.journal()
        );

        let is_caught = |(kind, plant): &MismatchCase| {
            let mut planted = captured.clone();
            plant(&mut planted.claims);
            planted.findings().iter().any(|finding| finding.kind == *kind)
        };

        missed = cases
            .iter()
            .filter(|plant| !is_caught(plant))
            .map(|(kind, _)| *kind)
            .collect();
        if missed.is_empty() {
            return;
        }
    }

    panic!("from {route}: {missed:?} was not caught\n{}", harness.journal());
}

/// Checks that mismatches injected into the read metrics are detected.
pub async fn injected_mismatches_are_detected() {
    let writer = WriterPlan {
        clients: 2,
        rate: Rate::PerSecond(100),
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(2), writer).await else {
        return;
    };

    harness.command("sync first 1 (s1, s2)").await;
    harness.command("commit remote_apply").await;
    harness.until_true("writes", |m| m.ledger.counts().acked >= 50).await;
    assert_detected(
        &mut harness,
        "s1",
        &[
            ("stale", |s| s.of("s1").stale = 1),
            ("back", |s| s.of("s1").went_back_in_time = 1),
        ],
    )
    .await;

    assert_detected(
        &mut harness,
        "primary",
        &[
            ("stale", |s| s.of("p").stale = 1),
            ("role", |s| *s.of("s2") = s.of("p").clone()),
        ],
    )
    .await;

    // Such a commit is acknowledged before its WAL is written, and its client waits for it all the same.
    harness.command("commit off").await;
    assert_detected(
        &mut harness,
        "token",
        &[
            ("own", |s| s.of("s1").missing_own_write = 1),
            ("role", |s| s.of("p").reads = 1),
        ],
    )
    .await;

    // A commit that still waits for replay would never return.
    harness.quiesce_writer().await;
    harness.command("commit on").await;
    harness.command("replay pause s1").await;
    harness.command("resume").await;
    let late: [MismatchCase; 4] = [
        ("stale", |s| s.of("s1").stale = 0),
        ("own", |s| s.of("s1").missing_own_write = 0),
        ("lacks", |s| s.of("s1").max_missing_writes += 1_000),
        ("age", |s| s.of("s1").oldest_us += 60_000_000),
    ];
    assert_detected(&mut harness, "s1", &late).await;
    harness.command("stop s2").await;
    assert_detected(
        &mut harness,
        "standbys",
        &[("server", |s| *s.of("s2") = s.of("s1").clone())],
    )
    .await;
    harness.close().await;
}
