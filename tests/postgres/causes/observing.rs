//! What the lab can't see is neither healthy nor broken, and its own probes do no harm.

use std::time::Duration;

use replab_cluster::command::CommandOrigin;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};

use super::steps::{check, play, reload, run};
use super::{until_cause, until_healthy};
use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, finding};

everywhere! { WriterPlan::default();
    failing_inspection_is_a_warning;
    half_a_record_is_no_stall;
    hung_connection_is_replaced [as_processes: Short];
    rule_that_times_out_is_confirmed;
    probes_leave_few_errors_in_the_log;
}

const SAMPLER: &str =
    "SELECT pid FROM pg_stat_activity WHERE application_name = 'replab control' ORDER BY backend_start LIMIT 1";

/// Runs the lab for this long, and asserts something all the while.
async fn assert_throughout(harness: &mut Harness, ms: u64, holds: impl Fn(LabModel) -> bool) {
    let end = harness.model().shared.now.plus_ms(ms);
    harness
        .until_true("the end", |model| !holds(model) || model.shared.now >= end)
        .await;
    assert!(
        holds(harness.model()),
        "{:#?}\n{}",
        harness.session.lab.status(),
        harness.journal()
    );
}

async fn failing_inspection_is_a_warning(mut harness: Harness) {
    // A prepared statement doesn't notice that a built-in function was renamed. A new schema invalidates them all.
    let hide = run(&[
        "sql p ALTER FUNCTION pg_prepared_xact RENAME TO hidden",
        "sql p CREATE SCHEMA unused",
    ]);
    let diagnosis = check(&mut harness, "inspection-fails", "p", hide).await;
    assert!(diagnosis.evidence.concat().contains("42883"), "{diagnosis:?}");
    until_healthy(&mut harness, "p").await;

    harness
        .psql("p", "ALTER FUNCTION hidden RENAME TO pg_prepared_xact")
        .await;
    harness.until_entry(finding("p", Symptom::Unchecked), Tone::Good).await;
    harness.close().await;
}

/// The record spans many pages. The background writer is stopped, because its next record would flush the rest.
async fn half_a_record_is_no_stall(mut harness: Harness) {
    harness.quiesce_writer().await;
    let writer = harness
        .psql(
            "p",
            "SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'",
        )
        .await;
    let provoke = run(&[
        "heartbeat off",
        "set autovacuum off",
        &format!("shell p kill -STOP {writer}"),
        "sql p:open BEGIN; SELECT pg_logical_emit_message(true, 'test', repeat('x', 100000))",
    ]);
    play(&mut harness, provoke).await;

    let has_half = "SELECT pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn() > 50000";
    harness.until_psql("s1", has_half, "t").await;
    let is_about_replay = |symptom| [Symptom::NotReplaying, Symptom::Behind].contains(&symptom);
    assert_throughout(&mut harness, 14_000, |model| {
        !model.findings().iter().any(|found| is_about_replay(found.symptom))
    })
    .await;
    assert_eq!(harness.psql("s1", has_half).await, "t");
    harness.close().await;
}

/// Stops only the process that serves the lab's control connection.
async fn stop_sampler(harness: &mut Harness, node: &str) {
    let pid = harness.psql(node, SAMPLER).await;
    harness.listen();
    harness.try_shell(node, &format!("kill -STOP {pid}")).await.unwrap();
}

async fn hung_connection_is_replaced(mut harness: Harness) {
    stop_sampler(&mut harness, "s1").await;
    let stopped_at = harness.session.now();
    let is_sampled = |model: LabModel| model.node(&name("s1")).unwrap().sample_started_at() > Some(stopped_at);
    harness.until_true("a new sample", is_sampled).await;
    harness.close().await;
}

async fn rule_that_times_out_is_confirmed(mut harness: Harness) {
    stop_sampler(&mut harness, "p").await;
    let ops = harness
        .session
        .submit("sync first 1 (s1)".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    let result = |lab: &Lab| lab.shared.finished_ops.get(&ops[0]).cloned();
    assert_eq!(harness.until_lab("the result", result).await, None);
    let synchronous = "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'";
    harness.until_psql("p", synchronous, "s1").await;
    harness.close().await;
}

async fn probes_leave_few_errors_in_the_log(mut harness: Harness) {
    harness.quiesce_writer().await;
    let provoke = run(&[
        "add x fresh",
        "files x",
        "sql p ALTER TABLE replab.heartbeat RENAME TO pulse",
        "shell s1 sed -i.bak '/^host  all/d' $PGDATA/pg_hba.conf; pg_ctl restart",
        "shell s2 sed -i '/^host  all/d' $PGDATA/pg_hba.conf; pg_ctl reload",
    ]);
    play(&mut harness, provoke).await;
    play(&mut harness, reload("p", "default_transaction_read_only = on")).await;
    until_cause(&mut harness, "s1", "hba-no-entry-for-clients").await;
    let later = harness.model().shared.now.plus_ms(20_000);
    harness
        .until_true("many probes", |model| model.shared.now >= later)
        .await;

    for (node, sqlstate, most) in [
        ("x", "3D000", 0),
        ("p", "42P01", 1),
        ("p", "25006", 0),
        ("s1", "28000", 20),
        ("s2", "28000", 1),
    ] {
        let log = harness.raw_log(node).await;
        let is_error =
            |line: &&str| line.contains(&format!("{sqlstate} ERROR")) || line.contains(&format!("{sqlstate} FATAL"));
        assert!(log.lines().filter(is_error).count() <= most, "{node}: {log}");
    }

    harness
        .command("shell s1 mv $PGDATA/pg_hba.conf.bak $PGDATA/pg_hba.conf; pg_ctl reload")
        .await;
    until_healthy(&mut harness, "s1").await;
    harness.close().await;
}

/// At a logout, systemd removes a user's files in /dev/shm.
#[lab_test(ci, multi_thread)]
async fn servers_keep_nothing_in_dev_shm() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(0), WriterPlan::default()).await
    else {
        return;
    };
    let maps = harness.psql("p", "SELECT pg_read_file('/proc/self/maps')").await;
    assert!(
        maps.contains("pg_dynshmem") && !maps.contains("/dev/shm/PostgreSQL"),
        "{maps}"
    );
    harness.close().await;
}

/// A container's data directory may be on fuse-overlayfs.
#[lab_test(extended, multi_thread)]
async fn containers_keep_shared_memory_out_of_the_data_directory() {
    let Some(mut harness) = Harness::in_docker(18, Topology::primary_with_standbys(0), WriterPlan::default()).await
    else {
        return;
    };
    assert_eq!(harness.psql("p", "SHOW dynamic_shared_memory_type").await, "posix");
    harness.close().await;
}

/// The lab's only thread is blocked again and again, and the primary takes longer than a sample usually may.
#[lab_test(extended)]
async fn overloaded_lab_says_so_and_waits_longer() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(1), WriterPlan::default()).await
    else {
        return;
    };
    let load = tokio::spawn(async {
        loop {
            std::thread::sleep(Duration::from_millis(150));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    harness.until_entry(EntryKind::Overloaded, Tone::Warn).await;
    assert!(harness.session.lab.status().overloaded);

    let pid = harness.psql("p", SAMPLER).await;
    harness
        .command(&format!("shell p kill -STOP {pid}; sleep 2.5; kill -CONT {pid}"))
        .await;
    harness.command("sync first 1 (s1)").await;
    assert_eq!(
        harness.count(&EntryKind::Reachability(name("p"))),
        0,
        "{}",
        harness.journal()
    );

    harness.command("freeze p").await;
    until_cause(&mut harness, "p", "frozen").await;
    load.abort();
    harness.close().await;
}
