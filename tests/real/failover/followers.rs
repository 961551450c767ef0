//! Standbys that were away, are ahead, or lack WAL.

use std::fs;

use super::{ROWS, back_as_a_copy, how, is_standby_of, level, lost, rests, steady, told, writes_go_on};
use crate::kit::stage::{Stage, name};
use replab::model::Model;
use replab::model::basics::ids::OpId;
use replab::model::commands::Origin;
use replab::model::failover::lineage::Road;
use replab::model::nodes::topology::Topology;
use replab::model::work::ledger::count;
use replab::runtime::{NodePath, Nodes as _, Runtime};

everywhere! { steady();
    promotion_overrides_what_holds_replay_back
    ;
    what_no_wal_leads_back_to_is_rebuilt
    a_standby_that_was_away_is_called_in
    a_standby_that_is_ahead_cannot_follow
}

/// p's WAL before the fork is gone, so pg_rewind fails and p is rebuilt. Its own rows are counted first.
async fn what_no_wal_leads_back_to_is_rebuilt<R: Runtime>(mut stage: Stage<R>) {
    // A sender that is stuck on a cut link holds its slot, and the checkpoint waits for it until its timeout.
    let settings = [
        "wal_keep_size 0",
        "max_slot_wal_keep_size 1MB",
        "max_wal_size 2MB",
        "min_wal_size 2MB",
        "wal_sender_timeout 1s",
    ];
    for setting in settings {
        stage.command(&format!("set {setting} on p")).await;
    }
    writes_go_on(&mut stage, 100).await;
    stage.command("cut p s2").await;
    stage.command("cut p s1").await;
    writes_go_on(&mut stage, 200).await;
    rests(&mut stage).await;
    for _ in 0..3 {
        let wal =
            "SELECT count(pg_logical_emit_message(false, 'replab', repeat('x', 1000000))) FROM generate_series(1, 8)";
        stage.psql("p", wal).await;
        stage.psql("p", "CHECKPOINT").await;
    }
    let all: u64 = stage.psql("p", ROWS).await.parse().unwrap();
    for command in ["kill p", "promote s1", "follow all s1", "heal"] {
        stage.command(command).await;
    }
    let only = all - stage.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(only >= 150, "{only}");
    stage.command("rejoin p").await;
    let found = how(stage.model()).clone();
    println!("{:?}", found.detour);
    assert_eq!((found.road, found.only.as_ref().map(count)), (Road::Rebuilt, Ok(only)));
    assert!(found.detour.unwrap().contains("could not"), "pg_rewind's own words");
    stage.command("resume").await;
    back_as_a_copy(&mut stage, "p").await;
    assert_eq!(lost(&mut stage).await, only);
    stage.close().await;
}

/// A node killed while its rows are being counted keeps them: nothing is concluded or discarded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn a_node_that_is_killed_while_it_is_counted_keeps_its_rows() {
    let Some(mut stage) = Stage::of_processes(Topology::primary_with(2), steady()).await else { return };
    let path = |file: &str| stage.session.lab.runtime.path(&name("p"), &NodePath::Data(file.to_owned()));
    let (lock, conf) = (path("postmaster.pid"), path("postgresql.auto.conf"));
    writes_go_on(&mut stage, 100).await;
    stage.command("cut p | s1 s2").await;
    writes_go_on(&mut stage, 100).await;
    rests(&mut stage).await;
    let all: u64 = stage.psql("p", ROWS).await.parse().unwrap();
    // From its next start, logins are delayed, which leaves a window for the kill.
    stage.psql("p", "ALTER SYSTEM SET pre_auth_delay = 10").await;
    let first = fs::read_to_string(&lock).unwrap();
    for command in ["kill p", "promote s1", "follow all s1", "heal"] {
        stage.command(command).await;
    }
    let only = all - stage.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(only > 0);
    let op = OpId(stage.model().shared.next_op);
    stage.session.ask("rejoin p".parse().unwrap(), Origin::You);
    let pid = |m: Model| {
        let said = fs::read_to_string(&lock).ok().filter(|said| *said != first)?;
        let listens = said.lines().nth(5).is_some_and(|at| !at.is_empty());
        let counts = m.node(&name("p"))?.phase.as_ref()?.starts_with("counting");
        said.lines().next()?.parse().ok().filter(|_| listens && counts)
    };
    let pid: i32 = stage.until("a server that is counted", pid).await;
    stage.kill_process_of("p", pid).await;
    stage.until_so("its end", |m| !m.shared.ops.contains_key(&op)).await;
    let why = stage.model().shared.ended.get(&op).cloned().flatten().expect("it came to nothing");
    assert!(why.contains("could not be counted") && why.contains("p stays down with all that it has"), "{why}");
    assert!(stage.model().rejoins.is_empty(), "{:?}", stage.model().rejoins);
    let own = fs::read_to_string(&conf).unwrap();
    fs::write(
        &conf,
        own.lines().filter(|l| !l.contains("pre_auth_delay")).fold(String::new(), |text, l| text + l + "\n"),
    )
    .unwrap();
    stage.command("rejoin p").await;
    let found = how(stage.model());
    assert_eq!((found.road, found.only.as_ref().map(count)), (Road::Rewound, Ok(only)));
    stage.close().await;
}

/// A standby that was frozen or down during a failover is repointed automatically afterwards.
async fn a_standby_that_was_away_is_called_in<R: Runtime>(mut stage: Stage<R>) {
    // A heartbeat between catching up and the kill could reach the absent standby but not the elected one.
    stage.command("heartbeat off").await;
    for (old, new, fault, cure, back) in
        [("p", "s1", "freeze s2", "thaw s2", true), ("s1", "p", "stop s2", "start s2", false)]
    {
        writes_go_on(&mut stage, 100).await;
        stage.command(fault).await;
        // The elected one must have all that the one away has, also what lies in a frozen one's socket: else that one is ahead,
        // and can't follow (the next test).
        rests(&mut stage).await;
        level(&mut stage, old, new).await;
        stage.command(&format!("kill {old}")).await;
        stage.command("failover").await;
        stage.command("resume").await;
        assert_eq!(stage.model().primary, Some(name(new)), "the only one that answers");
        told(&mut stage, &format!("s2 still follows {old}")).await;
        stage.command(cure).await;
        is_standby_of(&mut stage, "s2", new).await;
        told(&mut stage, &format!("s2 is back and still follows {old}")).await;
        stage.until_so("the model to know", |m| m.node(&name("s2")).unwrap().upstream == Some(name(new))).await;
        if back {
            stage.command(&format!("rejoin {old}")).await;
            is_standby_of(&mut stage, old, new).await;
        }
    }
    stage.close().await;
}

/// A standby that has replayed more than the new primary had: its log says so again and again and it continues answering reads;
/// started a second time it doesn't come up any more (facts, "Rejoining the old primary"). `rejoin` fixes either.
async fn a_standby_that_is_ahead_cannot_follow<R: Runtime>(mut stage: Stage<R>) {
    stage.command("cut p s1").await;
    writes_go_on(&mut stage, 100).await;
    rests(&mut stage).await;
    level(&mut stage, "p", "s2").await;
    for command in ["kill p", "promote s1", "follow s2 s1"] {
        stage.command(command).await;
    }
    told(&mut stage, "s2 can't follow s1").await;
    let (ahead, new) = (stage.psql("s2", ROWS).await, stage.psql("s1", ROWS).await);
    assert!(ahead.parse::<u64>().unwrap() >= new.parse::<u64>().unwrap() + 100, "{ahead} on s2, {new} on s1");
    stage.command("stop s2").await;
    stage.try_command("start s2").await.expect_err("its history is no part of its upstream's");
    told(&mut stage, "s2: requested timeline").await;
    told(&mut stage, "`rejoin s2` mends it").await;
    stage.command("rejoin s2").await;
    is_standby_of(&mut stage, "s2", "s1").await;
    stage.until_psql("s2", ROWS, &new).await;
    stage.close().await;
}

/// What was received counts, whatever held its replay back: paused on one, delayed on the other.
async fn promotion_overrides_what_holds_replay_back<R: Runtime>(mut stage: Stage<R>) {
    stage.command("set recovery_min_apply_delay 10min on s2").await;
    stage.command("replay pause s1").await;
    writes_go_on(&mut stage, 200).await;
    rests(&mut stage).await;
    let (all, end) = (stage.psql("p", ROWS).await, stage.psql("p", "SELECT pg_current_wal_flush_lsn()").await);
    for standby in ["s1", "s2"] {
        stage.until_psql(standby, &format!("SELECT pg_last_wal_receive_lsn() >= '{end}'"), "t").await;
        assert_ne!(stage.psql(standby, ROWS).await, all, "{standby} is behind in what it shows");
    }
    stage.command("kill p").await;
    // Promoting both creates two primaries, which doesn't matter here.
    for standby in ["s1", "s2"] {
        stage.command(&format!("promote {standby}")).await;
        assert_eq!(stage.psql(standby, ROWS).await, all, "all that was received is there");
    }
    stage.close().await;
}

/// If the old primary can't be fenced, no standby is promoted: it may still acknowledge writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn nobody_follows_whom_nobody_can_fence() {
    let topology = replab::model::nodes::topology::Topology::primary_with(2);
    let Some((mut stage, mut way)) = Stage::in_docker_by_a_way(18, topology, steady()).await else { return };
    stage.command("auto-failover on timeout 1s").await;
    way.cut();
    stage.until_so("the engine to be gone", |m| m.shared.engine_down.is_some()).await;
    stage.session.ask("cut p | s1 s2".parse().unwrap(), replab::model::commands::Origin::You);
    told(&mut stage, "p could not be fenced, so nobody is promoted").await;
    for standby in ["s1", "s2"] {
        assert_eq!(stage.psql(standby, "SELECT pg_is_in_recovery()").await, "t");
    }
    assert_eq!(stage.psql("p", "SELECT pg_is_in_recovery()").await, "f", "it was left alone");
    way.open(true);
    stage.until_so("the engine to be back", |m| m.shared.engine_down.is_none()).await;
    stage.command("auto-failover off").await;
    stage.command("heal").await;
    stage.close().await;
}
