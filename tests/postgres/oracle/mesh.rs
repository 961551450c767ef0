//! Compares the lab's reports on multi-primary groups with plain `psql`: copies, DDL, repaired rows, and whether writes
//! arrive. There are no writes during a check, so every difference is a mismatch.

use std::collections::BTreeMap;

use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};
use serde::Deserialize;

use super::compare::Finding;
use crate::support::harness::Harness;

/// What a server has. `TABLE` is the table that is compared.
const QUERY: &str = "
SELECT json_build_object(
  'columns', (SELECT json_object_agg(name, columns) FROM (
      SELECT c.relname AS name, json_agg(a.attname || ' ' || format_type(a.atttypid, a.atttypmod) ORDER BY a.attname) AS columns
      FROM pg_publication_tables p JOIN pg_class c ON c.oid = format('%I.%I', p.schemaname, p.tablename)::regclass
      JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped GROUP BY c.relname) each),
  'subscriptions', (SELECT json_object_agg(s.subname, json_build_object('enabled', s.subenabled,
      'runs', EXISTS (SELECT FROM pg_stat_subscription w WHERE w.subid = s.oid AND w.relid IS NULL AND w.pid IS NOT NULL),
      'conflicts', (SELECT sum(value::bigint) FROM pg_stat_subscription_stats t, json_each_text(row_to_json(t))
          WHERE t.subid = s.oid AND key LIKE 'confl_%'))) FROM pg_subscription s),
  'rows', (SELECT coalesce(json_object_agg(id, to_jsonb(t)::text), '{}') FROM TABLE t))";

#[derive(Clone, Debug, Deserialize)]
struct MeshSnapshot {
    /// Of each table that is published: names and types.
    columns: BTreeMap<String, Vec<String>>,
    subscriptions: BTreeMap<String, Subscription>,
    /// By their keys.
    rows: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Deserialize)]
struct Subscription {
    enabled: bool,
    runs: bool,
    conflicts: u64,
}

/// What the lab says that it has done.
#[derive(Clone, Debug, PartialEq)]
enum LastAction {
    Compared,
    /// `ddl`: every server has the change.
    Changed,
    /// `resolve`: both have these rows.
    Kept(BTreeMap<String, String>),
}

/// The lab's report, and the actual state of a and b.
#[derive(Clone, Debug)]
struct MeshCapture {
    done: LastAction,
    /// The last comparison: its verdict, identical rows, rows that differ.
    copies: (&'static str, u64, u64),
    /// Of each subscription: on which of the two, its state, its conflicts.
    subscriptions: BTreeMap<String, (usize, &'static str, u64)>,
    servers: [MeshSnapshot; 2],
}

impl MeshCapture {
    fn findings(&self) -> Vec<Finding> {
        let [a, b] = &self.servers;
        let keys = a
            .rows
            .keys()
            .chain(b.rows.keys().filter(|key| !a.rows.contains_key(*key)));
        let (identical, differ): (Vec<_>, Vec<_>) = keys.partition(|key| a.rows.get(*key) == b.rows.get(*key));
        let truth = (
            if differ.is_empty() { "converged" } else { "diverged" },
            identical.len() as u64,
            differ.len() as u64,
        );
        let mut all = Vec::new();
        let mut find = |kind, text| all.push(Finding { kind, text });
        if self.copies != truth {
            find("copies", format!("reported {:?}, and it is {truth:?}", self.copies));
        }

        match &self.done {
            LastAction::Compared => {}
            LastAction::Changed => {
                if a.columns != b.columns {
                    find("columns", format!("{:?} on a, {:?} on b", a.columns, b.columns));
                }
            }
            LastAction::Kept(rows) => {
                if self.servers.iter().any(|server| server.rows != *rows) {
                    find("kept", format!("{rows:?} was kept, and there is {:?}", self.servers));
                }
            }
        }

        for (name, (on, reported, conflicts)) in &self.subscriptions {
            let truth = self.servers[*on].subscriptions.get(name);
            let is_healthy = truth.is_some_and(|subscription| subscription.enabled && subscription.runs);
            if ["streaming", "connected"].contains(reported) != is_healthy {
                find("flow", format!("{name} is reported to be {reported}, and is {truth:?}"));
            }

            if truth.is_some_and(|subscription| *conflicts > subscription.conflicts) {
                find(
                    "conflicts",
                    format!("{name} is reported to have {conflicts}, and has {truth:?}"),
                );
            }
        }
        all
    }
}

/// A lab with a table of twenty rows on both servers.
struct Mesh {
    harness: Harness,
    rng: fastrand::Rng,
    table: &'static str,
    columns: u32,
}

impl Mesh {
    async fn new(seed: u64) -> Option<Self> {
        let writer = WriterPlan {
            rate: Rate::PerSecond(20),
            ..WriterPlan::default()
        };
        let harness = Harness::in_docker(18, Topology::with_primaries(2, 0), writer).await?;
        let mut mesh = Self {
            harness,
            rng: fastrand::Rng::with_seed(seed),
            table: "tea",
            columns: 0,
        };
        mesh.harness
            .command("ddl CREATE TABLE tea (id int PRIMARY KEY, v text)")
            .await;
        mesh.harness
            .psql("a", "INSERT INTO tea SELECT g, 'first' FROM generate_series(1, 20) g")
            .await;
        Some(mesh)
    }

    /// Runs a comparison and queries every server.
    async fn capture(&mut self, done: LastAction) -> MeshCapture {
        let well = |m: replab_lab::LabModel| m.shared.subscription_status.iter().all(|flow| flow.state.is_healthy());
        self.harness.until_true("both to get each other's writes", well).await;
        let word = |m: replab_lab::LabModel| {
            m.shared
                .copies
                .as_ref()
                .map_or("unknown", |(_, copies)| copies.convergence_label())
        };

        for _ in 0..5 {
            self.harness.command(&format!("diff a b {}", self.table)).await;
            // Subscriptions come back some seconds after a cut.
            if word(self.harness.model()) != "unknown" {
                break;
            }
        }

        // The servers are read after the lab: their conflict counters may grow in between.
        let model = self.harness.model();
        let copies = &model.shared.copies.as_ref().expect("a comparison").1;
        let flow = |flow: &replab_cluster::primaries::subscriptions::SubscriptionStatus| {
            (
                flow.name(),
                (
                    usize::from(flow.subscriber.as_str() == "b"),
                    flow.state.word(),
                    flow.conflicts.unwrap_or(0),
                ),
            )
        };
        let copies = (copies.convergence_label(), copies.identical, copies.differing);
        let subscriptions = model.shared.subscription_status.iter().map(flow).collect();
        let servers = [self.server("a").await, self.server("b").await];
        MeshCapture {
            done,
            copies,
            subscriptions,
            servers,
        }
    }

    async fn server(&mut self, node: &str) -> MeshSnapshot {
        let text = self.harness.psql(node, &QUERY.replace("TABLE", self.table)).await;
        serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e}: {text}"))
    }

    /// Everything is reported to arrive afterwards, so a row must.
    async fn ddl(&mut self, text: &str) -> MeshCapture {
        self.harness.command(&format!("ddl {text}")).await;
        let id = self.rng.u32(100..1_000_000);
        let table = self.table;
        self.harness
            .psql("b", &format!("INSERT INTO {table} (id, v) VALUES ({id}, 'after')"))
            .await;
        let there = format!("SELECT count(*) FROM {table} WHERE id = {id}");
        self.harness.until_psql("a", &there, "1").await;
        self.capture(LastAction::Changed).await
    }

    /// Changes the same rows on both servers during a cut.
    async fn diverge(&mut self) {
        self.harness.command("cut a b").await;
        for (node, last) in [("a", self.rng.u32(1..20)), ("b", self.rng.u32(1..20))] {
            self.harness
                .psql(
                    node,
                    &format!("UPDATE {} SET v = 'of {node}' WHERE id <= {last}", self.table),
                )
                .await;
        }

        self.harness.command("heal").await;
    }

    async fn resolve(&mut self) -> MeshCapture {
        let keep = ["a", "b"][self.rng.usize(0..2)];
        let rows = self.server(keep).await.rows;
        self.harness
            .command(&format!("resolve a b keep {keep} {}", self.table))
            .await;
        self.capture(LastAction::Kept(rows)).await
    }

    async fn random_action(&mut self) -> MeshCapture {
        match self.rng.u32(0..5) {
            0 => {
                self.columns += 1;
                self.ddl(&format!(
                    "ALTER TABLE {} ADD COLUMN c{} int DEFAULT 7",
                    self.table, self.columns
                ))
                .await
            }
            1 if self.columns > 0 => {
                self.columns -= 1;
                self.ddl(&format!("ALTER TABLE {} DROP COLUMN c{}", self.table, self.columns + 1))
                    .await
            }
            2 => {
                let new = if self.table == "tea" { "chai" } else { "tea" };
                let old = std::mem::replace(&mut self.table, new);
                self.ddl(&format!("ALTER TABLE {old} RENAME TO {}", self.table)).await
            }
            3 => match self.capture(LastAction::Compared).await {
                captured if captured.copies.2 > 0 => self.resolve().await,
                captured => captured,
            },
            _ => {
                self.diverge().await;
                self.capture(LastAction::Compared).await
            }
        }
    }
}

/// Runs random actions and checks for mismatches after each.
pub async fn assert_no_mismatch(seed: u64, actions: u32) {
    let Some(mut mesh) = Mesh::new(seed).await else { return };
    for action in 1..=actions {
        let found = mesh.random_action().await.findings();
        assert!(
            found.is_empty(),
            "seed {seed}, action {action}: {found:?}\n{}",
            mesh.harness.journal()
        );
    }

    mesh.harness.close().await;
}

fn assert_detected(captured: &MeshCapture, kind: &str, inject: impl FnOnce(&mut MeshCapture)) {
    assert!(captured.findings().is_empty(), "{:?}", captured.findings());
    let mut planted = captured.clone();
    inject(&mut planted);
    let found = planted.findings();
    assert!(found.iter().any(|f| f.kind == kind), "{kind} was not caught: {found:?}");
}

/// Checks that mismatches injected into the report or the server state are detected.
pub async fn injected_mismatches_are_detected() {
    let Some(mut mesh) = Mesh::new(1).await else { return };
    let subscription = "a_to_b";
    let captured = mesh.ddl("ALTER TABLE tea ADD COLUMN note text DEFAULT 'none'").await;
    assert_detected(&captured, "copies", |h| h.copies.0 = "diverged");
    assert_detected(&captured, "copies", |h| h.copies.1 += 1);
    assert_detected(&captured, "copies", |h| h.servers[1].rows.clear());
    assert_detected(&captured, "columns", |h| {
        drop(h.servers[1].columns.get_mut("tea").and_then(Vec::pop));
    });
    assert_detected(&captured, "flow", |h| {
        h.servers[1].subscriptions.get_mut(subscription).expect("it").runs = false;
    });
    assert_detected(&captured, "flow", |h| {
        h.subscriptions.get_mut(subscription).expect("it").1 = "disabled";
    });
    mesh.diverge().await;
    let captured = mesh.capture(LastAction::Compared).await;
    assert_detected(&captured, "copies", |h| h.copies.0 = "converged");
    assert_detected(&captured, "copies", |h| h.copies.2 -= 1);
    assert_detected(&captured, "conflicts", |h| {
        h.subscriptions.get_mut(subscription).expect("it").2 += 1_000;
    });
    let captured = mesh.resolve().await;

    // A column of the row that was kept is emptied.
    assert_detected(&captured, "kept", |h| {
        for server in &mut h.servers {
            let row = server.rows.get_mut("1").expect("a row");
            *row = row.replace("\"none\"", "null");
        }
    });
    mesh.harness.close().await;
}
