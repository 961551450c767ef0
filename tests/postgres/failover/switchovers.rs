//! Switchovers and manual promotions.

use std::time::Duration;

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::journal::EntryKind;
use replab_control::commands::admit::check_admission;
use replab_data::failover::histories::RejoinedBy;
use replab_data::tone::Tone;
use replab_data::work::write_ids::count_ids;
use replab_lab::LabModel;

use super::{
    ROWS, acked, assert_refused, assert_standby_of, check_timings, fork_in, last_handover, last_rejoin, lost, quiesce,
    steady, wait_for_writes,
};
use crate::support::harness::{Harness, name};

everywhere! { steady();
    switchover_loses_nothing [as_processes: Quick, in_docker_18: Short];
    switchover_waits_for_one_that_is_behind [as_processes: Short];
    lossy_switchover_is_aborted [as_processes: Short];
    a_laggard_is_promoted_with_a_warning;
}

async fn switchover_loses_nothing(mut harness: Harness) {
    harness.command("sync first 1 (s1, s2)").await;
    harness.command("set work_mem 7MB on p").await;
    wait_for_writes(&mut harness, 200).await;
    assert_refused(&mut harness, "switchover p", "is already a primary").await;
    assert_refused(&mut harness, "failover", "use `switchover s1`").await;
    harness.command("switchover s1").await;
    check_timings(&mut harness).await;
    assert_eq!(harness.model().primary, Some(name("s1")));
    assert_eq!(
        harness.psql("s1", "SHOW synchronous_standby_names").await,
        "FIRST 1 (s2)",
        "the rule was carried over"
    );
    for standby in ["p", "s2"] {
        assert_standby_of(&mut harness, standby, "s1").await;
    }

    assert_eq!(
        harness.psql("p", "SHOW work_mem").await,
        "7MB",
        "it keeps its own settings"
    );

    assert_eq!(
        harness.psql("p", "SELECT count(*) FROM pg_replication_slots").await,
        "0",
        "no slot holds back its WAL"
    );
    wait_for_writes(&mut harness, 200).await;
    assert_eq!(lost(&mut harness).await, 0);
    let timeline = harness.model().timelines.last().unwrap().clone();
    assert_eq!((timeline.id, timeline.parent), (2, Some(1)));
    let file = harness
        .psql("s1", "SELECT pg_read_file('pg_wal/00000002.history')")
        .await;
    assert_eq!(fork_in(&file), timeline.fork, "{file}");
    harness.command("switchover p").await;
    assert_standby_of(&mut harness, "s1", "p").await;
    assert_standby_of(&mut harness, "s2", "p").await;
    assert_eq!(lost(&mut harness).await, 0);
    harness.close().await;
}

/// Nothing is synchronous, and s1 comes to be some hundred kB behind on a link this narrow, up to the moment of its
/// switchover.
async fn falls_behind(harness: &mut Harness, rate: &str) {
    wait_for_writes(harness, 100).await;
    harness.command(&format!("throttle p -> s1 {rate}")).await;

    // In small commits: a standby confirms whole messages, and one that is long in flight makes it look silent.
    let message = "PERFORM pg_logical_emit_message(true, 'replab', repeat('x', 4000)); COMMIT";
    harness
        .psql(
            "p",
            &format!("DO $$ BEGIN FOR n IN 1..100 LOOP {message}; END LOOP; END $$"),
        )
        .await;
    let switchover: Command = "switchover s1".parse().unwrap();
    harness
        .until_true("s1 to be one to switch over to", |m| {
            check_admission(m.state(), &switchover).is_ok()
        })
        .await;
    let received = harness.psql("s1", "SELECT pg_last_wal_receive_lsn()").await;
    let behind = format!("SELECT pg_wal_lsn_diff(pg_current_wal_flush_lsn(), '{received}')::bigint");
    let behind: u64 = harness.psql("p", &behind).await.parse().unwrap();
    println!("s1 is {behind} bytes behind");
    assert!(behind > 200_000, "{behind}");
}

async fn switchover_waits_for_one_that_is_behind(mut harness: Harness) {
    falls_behind(&mut harness, "100kB/s").await;
    let took = harness.command("switchover s1").await;
    assert!(took > Duration::from_secs(2), "400 kB came within {took:?}");
    let acked_before = acked(harness.model());
    harness.command("heal").await;
    wait_for_writes(&mut harness, 100).await;
    assert_eq!(harness.model().primary, Some(name("s1")));
    assert_eq!(lost(&mut harness).await, 0);
    quiesce(&mut harness).await;
    let rows = harness.psql("s1", ROWS).await;
    assert!(
        rows.parse::<u64>().unwrap() >= acked_before + 100,
        "{rows} rows, {acked_before} were acknowledged before"
    );
    harness.until_psql("p", ROWS, &rows).await;
    harness.close().await;
}

/// s1 is lost while p stops, and lacks what p has: p is started again, and no node is promoted.
async fn lossy_switchover_is_aborted(mut harness: Harness) {
    falls_behind(&mut harness, "50kB/s").await;
    harness
        .session
        .submit("switchover s1".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    let stops = |m: LabModel| m.node(&name("p")).unwrap().phase.as_deref() == Some("stopping");
    harness.until_true("p to be stopping", stops).await;
    harness.command("refuse s1 -> p").await;
    harness
        .until_true("the end of it", |m| m.active_handover().is_none())
        .await;
    let why = last_handover(harness.model()).failed.clone().expect("it failed");
    let words = [
        "s1 has only replayed up to ",
        "; p's last record is at ",
        "p was started again and stays the primary",
    ];
    assert!(words.iter().all(|part| why.contains(part)), "{why}");
    harness.until_mentioned(&why).await;
    assert_eq!(harness.model().primary, Some(name("p")));

    for (node, standby) in [("p", "f"), ("s1", "t"), ("s2", "t")] {
        assert_eq!(
            harness.psql(node, "SELECT pg_is_in_recovery()").await,
            standby,
            "{node}"
        );
    }

    wait_for_writes(&mut harness, 100).await;
    harness.command("heal").await;
    for standby in ["s1", "s2"] {
        assert_standby_of(&mut harness, standby, "p").await;
    }

    assert_eq!(lost(&mut harness).await, 0);
    assert_eq!(
        harness
            .psql("p", "SELECT timeline_id FROM pg_control_checkpoint()")
            .await,
        "1"
    );
    harness.close().await;
}

async fn a_laggard_is_promoted_with_a_warning(mut harness: Harness) {
    wait_for_writes(&mut harness, 50).await;
    harness.command("cut p s1").await;
    wait_for_writes(&mut harness, 200).await;
    quiesce(&mut harness).await;
    let all = harness.psql("p", ROWS).await;
    harness.until_psql("s2", ROWS, &all).await;
    harness.command("kill p").await;
    harness
        .until_true("the lab to see it", |m| {
            !m.nodes_ahead_with_lead_bytes(&name("s1")).is_empty()
        })
        .await;
    harness.command("promote s1").await;
    harness.until_entry(EntryKind::StandbyAhead, Tone::Warn).await;
    harness.command("follow all s1").await;
    harness.until_entry(EntryKind::Diverged(name("s2")), Tone::Bad).await;
    let only = all.parse::<u64>().unwrap() - harness.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(
        only >= 100,
        "s1 was cut off while 200 writes were made, and lacks only {only}"
    );
    healthy_primary_is_not_replaced(&mut harness).await;

    // One that is ahead of the promoted one comes back by a rewind.
    harness.command("rejoin s2").await;
    assert_eq!(
        (
            last_rejoin(harness.model()).method,
            last_rejoin(harness.model()).discarded_rows.as_ref().map(count_ids)
        ),
        (RejoinedBy::Rewound, Ok(only))
    );
    assert_standby_of(&mut harness, "s2", "s1").await;
    assert_refused(&mut harness, "rejoin s2", "is a healthy standby").await;
    assert_refused(&mut harness, "rejoin s1", "is the only running primary").await;
    harness.close().await;
}

/// s1's only standby receives nothing for several detector timeouts, through its own fault rather than s1's.
async fn healthy_primary_is_not_replaced(harness: &mut Harness) {
    harness.command("auto-failover on timeout 1s no-fence").await;
    harness.command("resume").await;
    wait_for_writes(harness, 50).await;
    let from = harness.model().shared.now;
    let handovers = harness.model().handovers.len();
    harness
        .until_true("four timeouts", |m| m.shared.now.ms_since(from) > 4_000)
        .await;
    wait_for_writes(harness, 50).await;
    assert_eq!(harness.model().handovers.len(), handovers, "{}", harness.journal());
    harness.command("auto-failover off").await;
}
