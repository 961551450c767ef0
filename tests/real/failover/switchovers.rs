//! Switchovers and manual promotions.

use std::time::Duration;

use super::{
    ROWS, acked, figures, fork_in, how, is_standby_of, last, lost, refused, rests, steady, told, writes_go_on,
};
use crate::kit::stage::{Stage, name};
use replab::model::Model;
use replab::model::commands::admit::admit;
use replab::model::commands::{Command, Origin};
use replab::model::failover::lineage::Road;
use replab::model::work::ledger::count;
use replab::runtime::Runtime;

everywhere! { steady();
    switchover_loses_nothing
    ;
    switchover_waits_for_one_that_is_behind
    a_switchover_that_would_lose_comes_to_nothing
    a_laggard_is_promoted_with_a_warning
}

async fn switchover_loses_nothing<R: Runtime>(mut stage: Stage<R>) {
    stage.command("sync first 1 (s1, s2)").await;
    stage.command("set work_mem 7MB on p").await;
    writes_go_on(&mut stage, 200).await;
    refused(&mut stage, "switchover p", "is a primary already").await;
    refused(&mut stage, "failover", "`switchover s1` is the planned way").await;
    stage.command("switchover s1").await;
    figures(&mut stage).await;
    assert_eq!(stage.model().primary, Some(name("s1")));
    assert_eq!(stage.psql("s1", "SHOW synchronous_standby_names").await, "FIRST 1 (s2)", "the rule came along");
    for standby in ["p", "s2"] {
        is_standby_of(&mut stage, standby, "s1").await;
    }
    assert_eq!(stage.psql("p", "SHOW work_mem").await, "7MB", "it keeps its own settings");
    assert_eq!(stage.psql("p", "SELECT count(*) FROM pg_replication_slots").await, "0", "no slot holds back its WAL");
    writes_go_on(&mut stage, 200).await;
    assert_eq!(lost(&mut stage).await, 0);
    let timeline = stage.model().timelines.last().unwrap().clone();
    assert_eq!((timeline.id, timeline.parent), (2, Some(1)));
    let file = stage.psql("s1", "SELECT pg_read_file('pg_wal/00000002.history')").await;
    assert_eq!(fork_in(&file), timeline.fork, "{file}");
    stage.command("switchover p").await;
    is_standby_of(&mut stage, "s1", "p").await;
    is_standby_of(&mut stage, "s2", "p").await;
    assert_eq!(lost(&mut stage).await, 0);
    stage.close().await;
}

/// Nothing is synchronous, and s1 comes to be some hundred kB behind on a link this narrow, up to the moment of its switchover.
async fn falls_behind<R: Runtime>(stage: &mut Stage<R>, rate: &str) {
    writes_go_on(stage, 100).await;
    stage.command(&format!("throttle p -> s1 {rate}")).await;
    // In small commits: a standby confirms whole messages, and one that is long in flight makes it look silent.
    let message = "PERFORM pg_logical_emit_message(true, 'replab', repeat('x', 4000)); COMMIT";
    stage.psql("p", &format!("DO $$ BEGIN FOR n IN 1..100 LOOP {message}; END LOOP; END $$")).await;
    let switchover: Command = "switchover s1".parse().unwrap();
    stage.until_so("s1 to be one to switch over to", |m| admit(m, &switchover).is_ok()).await;
    let received = stage.psql("s1", "SELECT pg_last_wal_receive_lsn()").await;
    let behind = format!("SELECT pg_wal_lsn_diff(pg_current_wal_flush_lsn(), '{received}')::bigint");
    let behind: u64 = stage.psql("p", &behind).await.parse().unwrap();
    println!("s1 is {behind} bytes behind");
    assert!(behind > 200_000, "{behind}");
}

async fn switchover_waits_for_one_that_is_behind<R: Runtime>(mut stage: Stage<R>) {
    falls_behind(&mut stage, "100kB/s").await;
    let took = stage.command("switchover s1").await;
    assert!(took > Duration::from_secs(2), "400 kB came within {took:?}");
    let booked = acked(stage.model());
    stage.command("heal").await;
    writes_go_on(&mut stage, 100).await;
    assert_eq!(stage.model().primary, Some(name("s1")));
    assert_eq!(lost(&mut stage).await, 0);
    rests(&mut stage).await;
    let rows = stage.psql("s1", ROWS).await;
    assert!(rows.parse::<u64>().unwrap() >= booked + 100, "{rows} rows, {booked} were acknowledged before");
    stage.until_psql("p", ROWS, &rows).await;
    stage.close().await;
}

/// s1 is lost while p stops, and lacks what p has: p is started again, and nobody is promoted.
async fn a_switchover_that_would_lose_comes_to_nothing<R: Runtime>(mut stage: Stage<R>) {
    falls_behind(&mut stage, "50kB/s").await;
    stage.session.ask("switchover s1".parse().unwrap(), Origin::You);
    let stops = |m: Model| m.node(&name("p")).unwrap().phase.as_deref() == Some("stopping");
    stage.until_so("p to be stopping", stops).await;
    stage.command("refuse s1 -> p").await;
    stage.until_so("the end of it", |m| m.handover().is_none()).await;
    let why = last(stage.model()).failed.clone().expect("it failed");
    let words = ["s1 has replayed up to ", " only; p's last record is at ", "p is started again and stays the primary"];
    assert!(words.iter().all(|part| why.contains(part)), "{why}");
    told(&mut stage, &why).await;
    assert_eq!(stage.model().primary, Some(name("p")));
    for (node, standby) in [("p", "f"), ("s1", "t"), ("s2", "t")] {
        assert_eq!(stage.psql(node, "SELECT pg_is_in_recovery()").await, standby, "{node}");
    }
    writes_go_on(&mut stage, 100).await;
    stage.command("heal").await;
    for standby in ["s1", "s2"] {
        is_standby_of(&mut stage, standby, "p").await;
    }
    assert_eq!(lost(&mut stage).await, 0);
    assert_eq!(stage.psql("p", "SELECT timeline_id FROM pg_control_checkpoint()").await, "1");
    stage.close().await;
}

async fn a_laggard_is_promoted_with_a_warning<R: Runtime>(mut stage: Stage<R>) {
    writes_go_on(&mut stage, 50).await;
    stage.command("cut p s1").await;
    writes_go_on(&mut stage, 200).await;
    rests(&mut stage).await;
    let all = stage.psql("p", ROWS).await;
    stage.until_psql("s2", ROWS, &all).await;
    stage.command("kill p").await;
    stage.until_so("the lab to see it", |m| !m.ahead_of(&name("s1")).is_empty()).await;
    stage.command("promote s1").await;
    told(&mut stage, "more WAL than s1. If s1 is promoted, s1 lacks these changes, and s2 can't follow s1").await;
    stage.command("follow all s1").await;
    told(&mut stage, "s2 can't follow s1").await;
    let only = all.parse::<u64>().unwrap() - stage.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(only >= 100, "s1 was cut off while 200 writes were made, and lacks only {only}");
    nobody_takes_over_from_one_that_is_well(&mut stage).await;
    // One that is ahead of the promoted one comes back by a rewind.
    stage.command("rejoin s2").await;
    assert_eq!((how(stage.model()).road, how(stage.model()).only.as_ref().map(count)), (Road::Rewound, Ok(only)));
    is_standby_of(&mut stage, "s2", "s1").await;
    refused(&mut stage, "rejoin s2", "is a healthy standby").await;
    refused(&mut stage, "rejoin s1", "is the only primary that runs").await;
    stage.close().await;
}

/// s1's only standby receives nothing for several detector timeouts, through its own fault rather than s1's.
async fn nobody_takes_over_from_one_that_is_well<R: Runtime>(stage: &mut Stage<R>) {
    stage.command("auto-failover on timeout 1s no-fence").await;
    stage.command("resume").await;
    writes_go_on(stage, 50).await;
    let (from, handovers) = (stage.model().shared.now, stage.model().handovers.len());
    stage.until_so("four timeouts", |m| m.shared.now.ms_since(from) > 4_000).await;
    writes_go_on(stage, 50).await;
    assert_eq!(stage.model().handovers.len(), handovers, "{}", stage.journal());
    stage.command("auto-failover off").await;
}
