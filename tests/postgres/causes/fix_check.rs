//! Types a fix that `why` shows, and checks that it repairs its node and breaks nothing else.

use replab_cluster::Node;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::log::known_errors::Remedy;

use super::contents::{CREATE_CUSTOMERS, Rows, assert_identical, assert_still_has, rows_of};
use super::steps::{assert_works, type_in};
use super::until_healthy;
use crate::after_check::{AFTER_CHECK_TIMEOUT, Baseline, Expected};
use crate::support::harness::{Harness, name};

pub(super) struct BeforeFault {
    rows: Rows,
    baseline: Baseline,
    members: Vec<String>,
}

impl BeforeFault {
    pub async fn record(harness: &mut Harness) -> Self {
        harness.psql("p", CREATE_CUSTOMERS).await;
        let mut rows = rows_of(harness, "p").await.unwrap();
        // Some faults lose the newest of the clients' writes.
        rows.retain(|row| !row.contains("replab.writes"));

        let is_member = |node: &&str| harness.model().node(&name(node)).is_some_and(Node::is_running);
        let members: Vec<String> = ["p", "s1", "s2"]
            .into_iter()
            .filter(is_member)
            .map(String::from)
            .collect();
        let expected = Expected {
            servers: members.iter().map(|member| (member.clone(), 0)).collect(),
            ..Expected::default()
        };
        harness.psql("p", "DROP TABLE IF EXISTS public.checked").await;
        let baseline = Baseline::record(harness, "public.checked", "p", &expected).await;
        Self {
            rows,
            baseline,
            members,
        }
    }
}

/// Runs the after-check. The fault may have stopped other nodes too, which the fix isn't meant to start.
async fn assert_nothing_else_is_broken(harness: &mut Harness, mut before: BeforeFault, sync_standbys: u32) {
    let primary = harness.model().primary_node().unwrap().clone();
    if primary.is_down() {
        harness.command(&format!("start {}", primary.name)).await;
    }

    let mut expected = Expected::default();
    for member in before.members {
        if harness.model().node(&name(&member)).is_some_and(Node::is_running) {
            // Each node has this setting in its own postgresql.auto.conf.
            assert_eq!(harness.psql(&member, "SHOW cluster_name").await, member);
            expected.servers.insert(member, sync_standbys);
        }
    }
    if harness.model().has_archive() {
        expected.archive = Some(format!("{}/wal", harness.session.context.runtime.store_path()));
    }
    let differences = before
        .baseline
        .check(harness, &expected, AFTER_CHECK_TIMEOUT, <[_]>::is_empty)
        .await;
    assert!(differences.is_empty(), "after-check: {differences:#?}");
}

/// Types a fix. The node must then work, also after a restart. No other node may get worse, and no primary may lose or change a row,
/// unless the diagnosis has announced its rebuild. Each standby and subscriber must have exactly the rows of its source.
pub(super) async fn check_fix(harness: &mut Harness, node: &str, diagnosis: &Diagnosis, mut before: BeforeFault) {
    // A second primary that the fault has left has a finding of its own. One that the fix starts must be noticed.
    for rival in harness.model().rival_primaries() {
        before.members.retain(|member| member != rival.name.as_str());
    }

    let rule = harness.model().write_target_rule();
    let sync_standbys = rule.map_or(0, |rule| rule.required_confirmations());
    let nodes = harness.session.lab.status().nodes;
    let mut rows_before = Vec::new();
    for status in &nodes {
        let name = status.name.as_str();
        let is_rebuilt = name == node && diagnosis.remedy == Remedy::Rebuild;
        let is_closed = name == node && diagnosis.state == "no login";
        if harness.model().node(&status.name).is_some_and(Node::accepts_writes) && !is_rebuilt && !is_closed {
            rows_before.push((name, rows_of(harness, name).await.unwrap()));
        }
    }

    type_in(harness, &diagnosis.fix).await;
    assert_works(harness, node, 98).await;
    harness.command(&format!("shell {node} pg_ctl restart")).await;
    assert_works(harness, node, 99).await;
    until_healthy(harness, node).await;

    for status in nodes.iter().filter(|status| status.healthy) {
        if let Some(upstream) = &status.upstream {
            assert_replays(harness, status.name.as_str(), upstream.as_str()).await;
        }
        until_healthy(harness, status.name.as_str()).await;
    }

    harness.quiesce_writer().await;
    for (node, rows) in &rows_before {
        assert_still_has(harness, node, rows).await;
    }
    if node == "x" {
        assert_identical(harness, node, "p").await;
    } else {
        assert_still_has(harness, node, &before.rows).await;
    }
    for status in nodes
        .iter()
        .filter(|status| status.healthy || status.name.as_str() == node)
    {
        if let Some(upstream) = harness
            .model()
            .node(&status.name)
            .and_then(|node| node.upstream.clone())
        {
            assert_identical(harness, status.name.as_str(), upstream.as_str()).await;
        }
    }
    assert_nothing_else_is_broken(harness, before, sync_standbys).await;
}

/// Checks with plain SQL that a standby replays all that its upstream has now.
async fn assert_replays(harness: &mut Harness, standby: &str, upstream: &str) {
    let position =
        "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";
    let position = harness.psql(upstream, position).await;
    let has_replayed = format!("SELECT pg_last_wal_replay_lsn() >= '{position}'");
    harness.until_psql(standby, &has_replayed, "t").await;
}
