//! Every command of the lab on real PostgreSQL, its effect confirmed by plain SQL.

mod locks;
mod memory;
mod writers;

use std::time::Instant;

use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::LinkStatus;
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::sql_result::SessionState;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::write_ids::WriteIds;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;

use crate::support::harness::{DEADLINE, Harness, name};
use crate::support::journal::{HasJournal as _, result_of};

const IDENTIFIER: &str = "SELECT system_identifier FROM pg_control_system()";

const ROWS: &str = "SELECT count(*) FROM replab.writes";

const WAITING: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

fn steady() -> WriterPlan {
    WriterPlan {
        clients: 4,
        rate: Rate::PerSecond(200),
        ..WriterPlan::default()
    }
}

everywhere! { steady();
    rules_and_commits_that_wait [as_processes: Quick, in_docker_18: Short];
    nodes_come_and_go [as_processes: Quick, in_docker_18: Short];
    links_and_faults [as_processes: Quick, in_docker_18: Short];
    lag_matches_a_row_probe [as_processes: Quick];
    reset_restores_the_initial_state [as_processes: Short, in_docker_18: Short];
}

fn acked(m: LabModel) -> u64 {
    m.ledger.counts().acked
}

fn link(m: LabModel, standby: &str) -> LinkStatus {
    m.standby_status(m.node(&name(standby)).unwrap()).link
}

fn silent(m: LabModel, standby: &str) -> bool {
    matches!(link(m, standby), LinkStatus::LastKnown { .. })
}

fn sender(standby: &str, column: &str) -> String {
    format!("SELECT {column} FROM pg_stat_replication WHERE application_name = '{standby}'")
}

/// How old the newest visible row is when it becomes visible here, in microseconds: the middle one of what a loop in
/// the server sees.
const ROW_PROBE: &str = "\
DO $$ DECLARE seen timestamptz; now_seen timestamptz; ages float8[] := '{}';
BEGIN
    SELECT coalesce(max(at), '-infinity') INTO seen FROM replab.writes;
    FOR turn IN 1..600 LOOP
        SELECT max(at) INTO now_seen FROM replab.writes;
        IF now_seen > seen THEN
            ages := ages || date_part('epoch', clock_timestamp() - now_seen);
            seen := now_seen;
        END IF;
        PERFORM pg_sleep(0.002);
    END LOOP;
    PERFORM set_config('probe.age',
        (SELECT (1e6 * percentile_cont(0.5) WITHIN GROUP (ORDER BY age))::bigint FROM unnest(ages) age)::text, false);
END $$;
SELECT current_setting('probe.age')";

/// Behind by a known time, shown lag and a row probe agree within 10 % (or 2 ms); level, it is 0.
async fn lag_matches_a_row_probe(mut harness: Harness) {
    let lag = |m: LabModel| m.standby_status(m.node(&name("s1")).unwrap()).lag_us;
    // The heartbeat alone makes a lag too: the probe needs rows.
    harness.until_true("writes", |m| acked(m) > 100).await;
    harness.command("set recovery_min_apply_delay 400ms on s1").await;
    harness
        .until_true("s1 to be behind", |m| lag(m).is_some_and(|us| us > 350_000))
        .await;
    let mut shown = Vec::new();
    let probed = harness
        .psql_while("s1", ROW_PROBE, |m| shown.extend(lag(m)))
        .await
        .unwrap();
    shown.sort_unstable();
    let shown = shown[shown.len() / 2] as f64;
    let probed = probed.parse::<f64>().unwrap();
    println!(
        "lag shown {:.1} ms, a row probe sees {:.1} ms",
        shown / 1e3,
        probed / 1e3
    );

    assert!(
        (shown - probed).abs() <= (0.1 * probed).max(2_000.0),
        "shown {shown} us, probed {probed} us"
    );
    harness.command("set recovery_min_apply_delay default on s1").await;
    harness.command("pause").await;
    harness.until_true("nothing to be behind", |m| lag(m) == Some(0)).await;
    let level = "SELECT pg_wal_lsn_diff(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) < 1000";
    harness.until_psql("s1", level, "t").await;
    harness.close().await;
}

async fn all_clients_wait(harness: &mut Harness) {
    harness
        .until_true("all clients to wait", |m| m.commits_awaiting_standby().len() == 4)
        .await;
    harness.until_psql("p", WAITING, "4").await;
}

async fn no_commit_waits(harness: &mut Harness) {
    let before = acked(harness.model());
    harness
        .until_true("acknowledged writes", |m| acked(m) > before + 20)
        .await;
}

/// Pauses the writer and checks the table against the ledger. Returns the number of acknowledged writes.
async fn quiesce(harness: &mut Harness) -> u64 {
    harness.quiesce_writer().await;
    let end = Instant::now() + DEADLINE;
    loop {
        let there = harness.psql("p", ROWS).await;
        let counts = harness.model().ledger.counts();
        // What was cancelled or terminated while it waited is on the primary, too.
        let written = counts.acked + counts.acked_with_warning + counts.unknown;
        if (counts.pending, written.to_string()) == (0, there.clone()) {
            return counts.acked;
        }
        assert!(Instant::now() < end, "{there} rows, and the ledger has {counts:?}");
    }
}

/// How many of these rows a node has.
async fn rows_of(harness: &mut Harness, node: &str, ids: &WriteIds) -> String {
    let ranges = ids.iter().flat_map(|(client, set)| {
        set.as_slice()
            .iter()
            .map(move |(first, last)| format!("client = {client} AND seq BETWEEN {first} AND {last}"))
    });
    let these = ranges.collect::<Vec<_>>().join(" OR ");
    harness
        .psql(node, &format!("SELECT count(*) FROM replab.writes WHERE {these}"))
        .await
}

/// Changes the rule, and waits until the waiting commits have returned.
async fn release_commits(harness: &mut Harness, command: &str) {
    let waited = acked(harness.model());
    harness.command(command).await;
    harness.until_true(command, |m| acked(m) >= waited + 4).await;
}

async fn rules_and_commits_that_wait(mut harness: Harness) {
    harness.command("sync first 1 (s1)").await;
    assert_eq!(
        harness.psql("p", "SHOW synchronous_standby_names").await,
        "FIRST 1 (s1)"
    );
    harness.until_psql("p", &sender("s1", "sync_state"), "sync").await;
    harness.command("freeze s1").await;
    all_clients_wait(&mut harness).await;
    release_commits(&mut harness, "sync first 1 (s2)").await;
    harness.command("sync first 1 (s1)").await;
    all_clients_wait(&mut harness).await;
    release_commits(&mut harness, "sync off").await;
    assert_eq!(harness.psql("p", "SHOW synchronous_standby_names").await, "");
    harness.command("thaw s1").await;
    harness.until_psql("s1", "SELECT 1", "1").await;

    cancelled_and_terminated(&mut harness).await;
    rules_that_hang(&mut harness).await;
    harness.command("sync any 1 (s1, s2)").await;
    assert_eq!(
        harness.psql("p", "SHOW synchronous_standby_names").await,
        "ANY 1 (s1, s2)"
    );
    harness.until_psql("p", &sender("s2", "sync_state"), "quorum").await;
    harness.command("freeze s1").await;
    no_commit_waits(&mut harness).await;
    harness.close().await;
}

async fn cancelled_and_terminated(harness: &mut Harness) {
    harness.command("sync first 1 (s1)").await;
    harness.command("freeze s1").await;
    all_clients_wait(harness).await;
    harness.command("cancel").await;
    harness
        .until_true("acks with a warning", |m| m.ledger.counts().acked_with_warning >= 4)
        .await;
    let warned = harness.model().ledger.warned.clone();
    assert_eq!(
        rows_of(harness, "p", &warned).await,
        harness.model().ledger.counts().acked_with_warning.to_string()
    );
    all_clients_wait(harness).await;
    harness.command("terminate").await;
    harness
        .until_true("unknown outcomes", |m| m.ledger.counts().unknown >= 4)
        .await;
    let unknown = harness.model().ledger.unknown.clone();
    assert_eq!(
        rows_of(harness, "p", &unknown).await,
        harness.model().ledger.counts().unknown.to_string()
    );
    harness.command("thaw s1").await;
    no_commit_waits(harness).await;
}

async fn rules_that_hang(harness: &mut Harness) {
    harness.command("sync first 1 (nobody)").await;
    harness.assert_entry(EntryKind::UnknownNameInRule, Tone::Warn);
    all_clients_wait(harness).await;
    harness.command("sync first 1 (s1)").await;
    harness.command("commit remote_apply").await;
    no_commit_waits(harness).await;
    harness.command("replay pause s1").await;
    assert_eq!(harness.psql("s1", "SELECT pg_is_wal_replay_paused()").await, "t");
    all_clients_wait(harness).await;
    harness.command("replay resume s1").await;
    assert_eq!(harness.psql("s1", "SELECT pg_is_wal_replay_paused()").await, "f");
    no_commit_waits(harness).await;

    // Under `on` a standby that doesn't replay blocks no commit, under `local` not even a frozen one. The writer rests
    // meanwhile: a commit that began at the old level would wait for ever, as it should.
    for (level, fault) in [("commit on", "replay pause s1"), ("commit local", "freeze s1")] {
        harness.command(level).await;
        quiesce(harness).await;
        harness.command(fault).await;
        harness.command("resume").await;
        no_commit_waits(harness).await;
        harness.command("heal").await;
    }

    harness.command("commit on").await;
}

async fn nodes_come_and_go(mut harness: Harness) {
    let slots = |node: &str| format!("SELECT count(*) FROM pg_replication_slots WHERE slot_name = '{node}'");
    let ours = harness.psql("p", IDENTIFIER).await;
    harness.command("add s3").await;
    assert_eq!(harness.psql("p", &sender("s3", "state")).await, "streaming");
    assert_eq!(
        (
            harness.psql("s3", IDENTIFIER).await,
            harness.psql("p", &slots("s3")).await
        ),
        (ours.clone(), "1".to_owned())
    );

    // A base backup brings a label, which the server sets aside when it has begun; a copy of the template has none.
    for (node, labels) in [("s1", "0"), ("s2", "0"), ("s3", "1")] {
        let label = "SELECT count(*) FROM pg_ls_dir('.') AS file WHERE file = 'backup_label.old'";
        assert_eq!(harness.psql(node, label).await, labels, "{node}");
    }

    harness.command("add x fresh").await;
    assert_ne!(harness.psql("x", IDENTIFIER).await, ours);
    assert_eq!(harness.psql("x", "SELECT pg_is_in_recovery()").await, "f");
    harness.command("remove x").await;
    harness.command("remove s3").await;
    assert!(harness.model().node(&name("s3")).is_none());
    harness.until_psql("p", &slots("s3"), "0").await;
    harness.until_psql("p", &sender("s3", "count(*)"), "0").await;
    harness.command("follow s2 s1").await;
    harness.until_psql("s1", &sender("s2", "state"), "streaming").await;
    harness.until_psql("p", &sender("s2", "count(*)"), "0").await;
    assert_eq!(
        harness.psql("p", &slots("s2")).await,
        "0",
        "the old upstream keeps no WAL for it"
    );
    harness.command("stop s2").await;
    assert!(matches!(
        harness.model().node(&name("s2")).unwrap().state,
        NodeState::Exited(_)
    ));
    assert!(harness.try_psql("s2", "SELECT 1").await.is_err());
    harness.command("start s2").await;
    harness.until_psql("s1", &sender("s2", "state"), "streaming").await;
    passwords_stay_secret(&mut harness).await;
    killed_and_promoted(&mut harness).await;
    harness.close().await;
}

/// The words of every process of this machine, those in containers too.
fn command_lines() -> Vec<(String, String)> {
    let processes = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .map(|entry| entry.path().join("cmdline"));
    let words = |file: std::path::PathBuf| Some((file.display().to_string(), std::fs::read(file).ok()?));
    processes
        .filter_map(words)
        .map(|(what, bytes)| (what, String::from_utf8_lossy(&bytes).into_owned()))
        .collect()
}

/// No password appears in engine metadata, command lines or a standby's connection string.
async fn passwords_stay_secret(harness: &mut Harness) {
    let passwords = harness.session.context.passwords.clone();
    let mut summary = command_lines();
    assert!(
        summary.iter().any(|(_, words)| words.contains("postgres")),
        "the servers' words are among them"
    );

    for node in ["p", "s1", "s2"] {
        let conninfo = harness.psql(node, "SHOW primary_conninfo").await;
        assert_eq!(conninfo.contains("passfile="), node != "p", "{node}: {conninfo}");
        summary.push((format!("primary_conninfo of {node}"), conninfo));
        if let Some(inspected) = harness.inspected(node).await {
            assert!(inspected.contains(&harness.model().shared.lab), "{inspected}");
            summary.push((format!("inspect {node}"), inspected));
        }
    }

    summary.push(("the journal".to_owned(), harness.journal()));
    for secret in [
        &passwords.control,
        &passwords.writer,
        &passwords.lesson,
        &passwords.replication,
    ] {
        assert!(secret.reveal().len() > 10);
        let tellers = summary.iter().filter(|(_, text)| text.contains(secret.reveal()));
        let tellers: Vec<&String> = tellers.map(|(what, _)| what).collect();
        assert!(tellers.is_empty(), "a password is in {tellers:?}");
    }
}

async fn killed_and_promoted(harness: &mut Harness) {
    let down = |m: LabModel| matches!(m.node(&name("s1")).unwrap().state, NodeState::Exited(_));
    harness.command("kill s1").await;
    harness.until_true("s1 to be shown as down", down).await;
    assert!(harness.try_psql("s1", "SELECT 1").await.is_err());
    harness.command("start s1").await;
    harness.until_psql("p", &sender("s1", "state"), "streaming").await;

    harness.command("kill p").await;
    harness.command("promote s1").await;
    assert_eq!(harness.psql("s1", "SELECT pg_is_in_recovery()").await, "f");
    assert_eq!(
        harness
            .psql("s1", "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 8, 1)")
            .await,
        "2"
    );
    no_commit_waits(harness).await;
    harness.until_psql("s1", &sender("s2", "state"), "streaming").await;
    harness
        .until_psql("s2", "SELECT received_tli FROM pg_stat_wal_receiver", "2")
        .await;
}

/// The lab marks the standby's metrics as stale before PostgreSQL notices the fault.
async fn marked_stale(harness: &mut Harness, fault: &str, fix: &str, standby: &str) {
    harness.command(fault).await;
    harness.until_true("stale metrics", |m| silent(m, standby)).await;
    assert_eq!(
        harness.psql("p", &sender(standby, "state")).await,
        "streaming",
        "PostgreSQL knows nothing yet"
    );
    harness.command(fix).await;
    harness
        .until_true("fresh metrics", |m| {
            matches!(link(m, standby), LinkStatus::Connected(_))
        })
        .await;
}

async fn links_and_faults(mut harness: Harness) {
    let rows = "SELECT count(*) FROM probe";
    harness.command("sql p CREATE TABLE probe (id int PRIMARY KEY)").await;
    harness.psql("p", "INSERT INTO probe VALUES (1)").await;
    harness.until_psql("s1", rows, "1").await;
    harness.command("cut p s1").await;
    harness.psql("p", "INSERT INTO probe VALUES (2)").await;
    harness.until_psql("s2", rows, "2").await;
    harness.until_true("s1 to be silent", |m| silent(m, "s1")).await;
    assert_eq!(
        harness.psql("s1", rows).await,
        "1",
        "the row must not get through a cut"
    );
    harness.command("heal p s1").await;
    let took = harness.until_psql("s1", rows, "2").await;
    println!("the row arrived {} ms after the heal", took.as_millis());

    // Faults belong to pairs, whether there is a link now or not.
    harness.command("cut s1 s2").await;
    harness.command("heal s1 s2").await;
    harness
        .until_true("s1 to stream", |m| matches!(link(m, "s1"), LinkStatus::Connected(_)))
        .await;
    marked_stale(&mut harness, "cut p s1", "heal", "s1").await;
    marked_stale(&mut harness, "freeze s2", "thaw s2", "s2").await;
    harness.command("freeze p").await;
    assert!(harness.try_command("sync off").await.unwrap_err().contains("frozen"));
    harness.command("thaw p").await;
    no_commit_waits(&mut harness).await;
    many_faults_at_once(&mut harness).await;
    harness.close().await;
}

/// `heal` undoes all of them.
async fn many_faults_at_once(harness: &mut Harness) {
    harness.command("replay pause s1").await;
    harness.command("cut p s1").await;
    harness.command("kill s2").await;
    harness.command("heal").await;
    assert!(harness.model().faults().is_empty(), "{:?}", harness.model().faults());
    assert_eq!(harness.psql("s1", "SELECT pg_is_wal_replay_paused()").await, "f");
    harness.psql("p", "INSERT INTO probe VALUES (3)").await;
    for standby in ["s1", "s2"] {
        harness.until_psql(standby, "SELECT count(*) FROM probe", "3").await;
    }
}

async fn reset_restores_the_initial_state(mut harness: Harness) {
    harness.command("shell p touch $ARCHIVE/old $BACKUPS/old").await;
    let old = harness.psql("p", "SELECT pg_postmaster_start_time()").await;
    for command in [
        "add s3",
        "sync first 1 (s1)",
        "sql p CREATE TABLE junk ()",
        "cut p s2",
        "kill s3",
        "kill p",
    ] {
        harness.command(command).await;
    }

    for command in ["clients 1", "commit local", "pause", "heartbeat off"] {
        harness.command(command).await;
    }

    harness.command("promote s1").await;
    harness.command("reset").await;
    assert_eq!(harness.count(&result_of("reset")), 1);
    assert!(!harness.has_unexpected_exit(), "{}", harness.journal());
    let names: Vec<String> = harness.model().nodes.iter().map(|n| n.name.to_string()).collect();
    assert_eq!(
        (names.join(" "), harness.model().primary.clone()),
        ("p s1 s2".to_owned(), Some(name("p")))
    );
    assert!(harness.model().faults().is_empty());
    assert!(harness.model().heartbeat);
    let plan = WriterPlan {
        target: Some(name("p")),
        ..steady()
    };
    assert_eq!(harness.model().writer.plan, plan, "the writer restarts");
    assert_ne!(harness.psql("p", "SELECT pg_postmaster_start_time()").await, old);
    assert_eq!(harness.psql("p", "SHOW synchronous_standby_names").await, "");
    assert_eq!(harness.psql("p", "SELECT to_regclass('junk') IS NULL").await, "t");
    let streaming = "SELECT string_agg(application_name, ' ' ORDER BY application_name) FROM pg_stat_replication WHERE state = 'streaming'";
    harness.until_psql("p", streaming, "s1 s2").await;
    no_commit_waits(&mut harness).await;
    quiesce(&mut harness).await;
    let tried: Vec<u32> = harness.model().ledger.tried.keys().copied().collect();
    assert!(
        !tried.is_empty() && tried.iter().all(|c| *c <= steady().clients),
        "clients count from 1: {tried:?}"
    );
    harness.command("verify").await;
    assert_eq!(harness.model().verification.clone().unwrap().verdict.word(), "sound");

    harness.command("reset").await;
    harness
        .command("shell p test ! -e $ARCHIVE/old && test ! -e $BACKUPS/old")
        .await;
    harness.close().await;
}

/// A killed backend sends no message, the server's other backends get the reason if there is time, and a killed server
/// isn't reported to have terminated anything.
#[lab_test(multi_thread)]
async fn session_end_reason_comes_from_the_server() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(1), steady()).await else {
        return;
    };

    for session in ["a", "b"] {
        harness
            .command(&format!("sql p:{session} SELECT pg_backend_pid()"))
            .await;
    }

    let closed = |m: LabModel, session: &str| m.shared.sessions[&name(session)].state == SessionState::Closed;
    let pid = harness.model().shared.sessions[&name("a")]
        .result
        .as_ref()
        .unwrap()
        .rows[0][0]
        .clone()
        .unwrap();
    harness.kill_process_of("p", pid.parse().unwrap()).await;
    harness
        .until_true("both to be over", |m| closed(m, "a") && closed(m, "b"))
        .await;

    // A server that is exiting this fast may not send its reason to b.
    let with_reason = |harness: &Harness| -> Vec<bool> {
        let entries = harness.model().shared.journal.entries();
        let ends = entries.filter(|entry| entry.kind == EntryKind::SessionEnded);
        ends.map(|entry| entry.text.contains("57P0")).collect()
    };
    let before = with_reason(&harness);
    assert!(before.len() == 2 && before.contains(&false), "{}", harness.journal());

    harness.until_psql("p", "SELECT 1", "1").await;
    harness.command("sql p:c SELECT 1").await;
    harness.command("kill p").await;
    harness.until_true("the third to be over", |m| closed(m, "c")).await;
    // The end of c is reported only if it is noticed before that of its server.
    assert!(!with_reason(&harness)[2..].contains(&true), "{}", harness.journal());
    harness.close().await;
}
