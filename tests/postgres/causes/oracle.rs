//! Checks the lab's status with `psql`: it writes a marker row into each table, and looks where that arrives. A node that
//! the lab shows without any finding must get what it is meant to. The oracle also reads the servers' logs itself.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use replab_control::diagnosis::status::NodeStatus;

use crate::support::harness::Harness;

pub(super) const NODES: [&str; 3] = ["p", "s1", "s2"];
/// The tables that get markers. They are in the schema `public` of all nodes.
pub(super) const TABLES: [&str; 2] = ["notes", "tags"];

/// The lab must have noticed within this time, also on a busy machine.
const NOTICE_WITHIN: Duration = Duration::from_secs(40);
const PSQL_WITHIN: Duration = Duration::from_secs(5);
const ARRIVAL_WITHIN: Duration = Duration::from_secs(2);

/// Waits until the oracle finds nothing untrue in the status.
pub(super) async fn check_status(harness: &mut Harness) {
    let end = Instant::now() + NOTICE_WITHIN;
    while let Some(untrue) = find_untrue(harness).await {
        assert!(
            Instant::now() < end,
            "{untrue}\n{:#?}\n{}",
            harness.session.lab.status(),
            harness.journal()
        );
    }
}

/// For each node that answers, whether it is in recovery.
pub(super) async fn recovery_states(harness: &mut Harness) -> BTreeMap<String, bool> {
    let nodes = NODES.map(str::to_owned);
    let answers = harness
        .psql_of_all(&nodes, "SELECT pg_is_in_recovery()", PSQL_WITHIN)
        .await;
    answers
        .into_iter()
        .map(|(node, text)| (node, text.trim() == "t"))
        .collect()
}

async fn find_untrue(harness: &mut Harness) -> Option<String> {
    let states = recovery_states(harness).await;
    let reported = harness.session.lab.status();
    for node in &reported.nodes {
        let log = harness.raw_log(node.name.as_str()).await;
        if let Some(untrue) = find_stale_evidence(&log, node) {
            return Some(untrue);
        }
    }

    let marker = fastrand::u32(..1 << 30);
    let mut marked_nodes = Vec::new();
    for (primary, _) in states.iter().filter(|(_, in_recovery)| !**in_recovery) {
        if write_marker(harness, primary, marker).await {
            marked_nodes.push(primary.as_str());
        }
    }

    let mut healthy_primaries = 0;
    for node in reported.nodes.iter().filter(|node| node.findings().next().is_none()) {
        let name = node.name.as_str();
        let works = match (node.role.as_deref(), states.get(name)) {
            _ if name == "x" => subscriber_gets(harness, marked_nodes.contains(&"p").then_some(marker)).await,
            (Some("restored copy"), Some(_)) => true,
            (Some("primary"), Some(false)) => {
                healthy_primaries += 1;
                healthy_primaries == 1 && marked_nodes.contains(&name)
            }
            (Some("standby"), Some(true)) => standby_follows(harness, node, &states, &marked_nodes, marker).await,
            _ => false,
        };
        if !works {
            return Some(format!("{name} is called healthy, and isn't"));
        }
    }
    None
}

/// Inserts a marker into each table, and returns whether that commit has returned.
async fn write_marker(harness: &mut Harness, primary: &str, marker: u32) -> bool {
    let inserts = TABLES.map(|table| format!("INSERT INTO public.{table} VALUES ({marker});"));
    let sql = format!("SET synchronous_commit = on; {}", inserts.concat());
    harness.psql_within(PSQL_WITHIN, primary, &sql).await.as_deref() == Some("")
}

fn has_marker(table: &str, marker: u32) -> String {
    format!("EXISTS (SELECT FROM public.{table} WHERE id = {marker})")
}

/// Whether x gets the marker, if there is one, in each table that p publishes.
async fn subscriber_gets(harness: &mut Harness, marker: Option<u32>) -> bool {
    let Some(marker) = marker else { return true };
    let Ok(published) = harness
        .try_psql("p", "SELECT tablename FROM pg_publication_tables WHERE pubname = 'pub'")
        .await
    else {
        return true;
    };

    for table in published.lines() {
        if !becomes_true(harness, "x", &has_marker(table, marker)).await {
            return false;
        }
    }
    true
}

/// Whether a standby gets what its upstream has. The primaries in `marked` have the marker.
async fn standby_follows(
    harness: &mut Harness,
    node: &NodeStatus,
    states: &BTreeMap<String, bool>,
    marked_nodes: &[&str],
    marker: u32,
) -> bool {
    let streams = "EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')";
    let upstream = node.upstream.as_ref().and_then(|up| states.get_key_value(up.as_str()));
    let has_arrived = match upstream {
        Some((upstream, _)) if marked_nodes.contains(&upstream.as_str()) => {
            TABLES.map(|table| has_marker(table, marker)).join(" AND ")
        }
        Some((upstream, _)) => {
            let position = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";
            let position = harness.try_psql(upstream, position).await.unwrap_or_default();
            format!("{streams} AND pg_last_wal_replay_lsn() >= '{position}'")
        }
        // Its upstream can't be asked, or it reads the archive.
        None => format!("{streams} OR current_setting('primary_conninfo') = ''"),
    };
    becomes_true(harness, node.name.as_str(), &has_arrived).await
}

async fn becomes_true(harness: &mut Harness, node: &str, condition: &str) -> bool {
    let end = Instant::now() + ARRIVAL_WITHIN;
    let query = format!("SET lock_timeout = '1s'; SELECT {condition}");
    while Instant::now() < end {
        if harness.try_psql(node, &query).await.as_deref() == Ok("t") {
            return true;
        }
    }
    false
}

/// Finds an error that the lab quotes, although the node hasn't logged it since its last start.
fn find_stale_evidence(log: &str, node: &NodeStatus) -> Option<String> {
    let with_single_blanks = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let this_run = with_single_blanks(log.rsplit("starting PostgreSQL").next()?);

    let mut evidence = node.problems.iter().flat_map(|problem| &problem.evidence);
    let is_from_log = |line: &str| {
        ["LOG: ", "ERROR: ", "FATAL: ", "PANIC: "]
            .iter()
            .any(|start| line.starts_with(start))
    };
    let stale = evidence.find(|line| is_from_log(line) && !this_run.contains(&with_single_blanks(line)))?;
    Some(format!(
        "{} is explained by a line of an earlier run: {stale}",
        node.name
    ))
}
