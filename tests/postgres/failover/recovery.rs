//! Delayed standbys, recovery targets and unlogged tables across `heal`, switchovers and failovers.

use replab_cluster::Fault;
use replab_report::Report;

use super::{
    Harness, ROWS, Rate, WriterPlan, assert_standby_of, count_ids, last_handover, last_rejoin, lost, name, quiesce,
    wait_for_writes,
};
use crate::support::journal::HasJournal as _;

everywhere! { WriterPlan { clients: 1, rate: Rate::PerSecond(50), ..WriterPlan::default() };
    delayed_standby_survives_handovers [as_processes: Quick];
    heal_leaves_a_standby_at_its_recovery_target;
    failover_keeps_wal_beyond_a_recovery_target;
    election_waits_until_a_restarted_standby_has_replayed_its_wal;
    rejoin_counts_the_unreplayed_rows_of_a_delayed_standby;
}

const IN_RECOVERY: &str = "SELECT pg_is_in_recovery()";
const STARTED: &str = "SELECT pg_postmaster_start_time()";

async fn delay(harness: &mut Harness, node: &str) {
    harness
        .command(&format!("set recovery_min_apply_delay 1h on {node}"))
        .await;
    let waits = "SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'startup'";
    harness.until_psql(node, waits, "RecoveryApplyDelay").await;
    harness
        .until_true("the delay", |m| {
            m.node(&name(node)).unwrap().apply_delay_ms() == Some(3_600_000)
        })
        .await;
}

async fn pause_at_target(harness: &mut Harness, node: &str) {
    harness
        .command(&format!("file {node} postgresql.conf recovery_target_name = 'here'"))
        .await;
    harness.command(&format!("restart {node}")).await;
    harness.psql("p", "SELECT pg_create_restore_point('here')").await;
    harness
        .until_true("the target", |m| m.faults() == [Fault::AtRecoveryTarget(name(node))])
        .await;
}

async fn assert_switchover_is_refused(harness: &mut Harness, node: &str, why: &str) {
    let started = harness.psql("p", STARTED).await;
    let refusal = harness.try_command(&format!("switchover {node}")).await.unwrap_err();
    assert!(refusal.contains(why), "{refusal}");
    assert_eq!(harness.psql("p", STARTED).await, started, "p was never stopped");
}

/// Stops all writes, so that both standbys receive the same WAL.
async fn equalize(harness: &mut Harness) {
    quiesce(harness).await;
    harness.command("stop p").await;
}

async fn delayed_standby_survives_handovers(mut harness: Harness) {
    harness
        .psql(
            "p",
            "CREATE UNLOGGED TABLE public.basket AS SELECT generate_series(1, 1000) AS id",
        )
        .await;

    harness
        .psql_in("postgres", "p", "CREATE UNLOGGED TABLE cache (id int)", |_| ())
        .await
        .unwrap();
    delay(&mut harness, "s1").await;
    assert_switchover_is_refused(&mut harness, "s1", "recovery_min_apply_delay").await;
    equalize(&mut harness).await;
    harness.command("failover").await;
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "t");
    assert_eq!(harness.psql("s2", "SELECT count(*) FROM basket").await, "0");
    let report = Report::from_lab(&harness.session.lab);
    assert_eq!(
        report.handovers[1].unlogged_tables,
        ["basket", "cache (database postgres)"]
    );
    let journal = harness.journal();
    assert!(
        harness.mentions("`set recovery_min_apply_delay 0 on s1`") && !harness.mentions("iptables"),
        "{journal}"
    );
    assert!(
        harness.model().node(&name("s1")).unwrap().follows(&name("s2")),
        "{journal}"
    );

    // The advice works.
    harness.command("set recovery_min_apply_delay 0 on s1").await;
    assert_standby_of(&mut harness, "s1", "s2").await;
    harness
        .until_true("s1 to stream", |m| {
            m.standby_status(m.node(&name("s1")).unwrap()).sync_state.is_some()
        })
        .await;
    harness.psql("s2", "INSERT INTO basket VALUES (1)").await;
    harness.command("switchover s1").await;
    assert_eq!(harness.psql("s1", "SELECT count(*) FROM basket").await, "0");
    assert_eq!(
        last_handover(harness.model()).unlogged_tables,
        ["basket", "cache (database postgres)"],
        "{}",
        harness.journal()
    );
    assert_eq!(lost(&mut harness).await, 0);
    harness.close().await;
}

async fn heal_leaves_a_standby_at_its_recovery_target(mut harness: Harness) {
    pause_at_target(&mut harness, "s1").await;
    harness.command("heal").await;
    assert_eq!(
        harness.psql("s1", "SELECT pg_get_wal_replay_pause_state()").await,
        "paused"
    );
    assert_switchover_is_refused(&mut harness, "s1", "recovery_target_name = 'here'").await;
    harness.command("replay pause s2").await;
    assert_switchover_is_refused(&mut harness, "s2", "replay on s2 is paused").await;
    harness.command("heal").await;
    assert_eq!(
        harness.psql("s2", "SELECT pg_get_wal_replay_pause_state()").await,
        "not paused"
    );
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "t");
    harness.close().await;
}

/// Only the standby at its target has confirmed the last commits.
async fn failover_keeps_wal_beyond_a_recovery_target(mut harness: Harness) {
    pause_at_target(&mut harness, "s1").await;
    harness.command("sync first 1 (s1)").await;
    harness.command("stop s2").await;
    wait_for_writes(&mut harness, 20).await;
    harness.command("kill p").await;
    harness.command("start s2").await;
    let refusal = harness.try_command("failover").await.unwrap_err();
    assert!(refusal.contains("only s1 has the last WAL"), "{refusal}");
    for command in ["file s1 postgresql.conf recovery_target_name = ''", "restart s1"] {
        assert!(refusal.contains(command), "{refusal}");
        harness.command(command).await;
    }

    harness.command("failover").await;
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "f");
    assert_eq!(lost(&mut harness).await, 0);
    harness.close().await;
}

/// Only s1 has the last commits. After its restart it first reports much less than s2.
async fn election_waits_until_a_restarted_standby_has_replayed_its_wal(mut harness: Harness) {
    harness.command("replay pause s1").await;
    harness.command("sync first 1 (s1)").await;
    let backlog = "CREATE TABLE backlog (id int PRIMARY KEY); INSERT INTO backlog SELECT generate_series(1, 500000)";
    harness.psql("p", backlog).await;
    let end = harness.psql("p", "SELECT pg_current_wal_lsn()").await;
    let has_backlog = format!("SELECT pg_last_wal_replay_lsn() >= '{end}'");
    harness.until_psql("s2", &has_backlog, "t").await;

    harness.command("cut p s2").await;
    harness.sync_ledger().await;
    wait_for_writes(&mut harness, 20).await;
    for command in ["kill p", "restart s1", "failover"] {
        harness.command(command).await;
    }

    assert_eq!(harness.model().primary, Some(name("s1")), "{}", harness.journal());
    assert_eq!(lost(&mut harness).await, 0);
    harness.close().await;
}

async fn rejoin_counts_the_unreplayed_rows_of_a_delayed_standby(mut harness: Harness) {
    delay(&mut harness, "s2").await;
    harness.command("stop s1").await;
    wait_for_writes(&mut harness, 20).await;
    quiesce(&mut harness).await;
    let had: u64 = harness.psql("p", ROWS).await.parse().unwrap();
    for command in ["stop p", "start s1", "promote s1", "rejoin s2"] {
        harness.command(command).await;
    }

    let has: u64 = harness.psql("s1", ROWS).await.parse().unwrap();
    assert_eq!(
        count_ids(last_rejoin(harness.model()).discarded_rows.as_ref().unwrap()),
        had - has
    );
    assert_eq!(harness.psql("s2", "SHOW recovery_min_apply_delay").await, "1h");
    harness.close().await;
}
