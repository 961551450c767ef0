//! Standbys that were away, are ahead, or lack WAL.

use std::fs;

use replab_cluster::command::CommandOrigin;
use replab_cluster::journal::EntryKind;
use replab_data::OpId;
use replab_data::failover::histories::RejoinedBy;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::write_ids::count_ids;
use replab_lab::LabModel;
use replab_runtime::NodePath;

use super::{ROWS, assert_rejoined, assert_standby_of, catch_up, last_rejoin, lost, quiesce, steady, wait_for_writes};
use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, failure_of};

everywhere! { steady();
    promotion_overrides_what_holds_replay_back [as_processes: Quick];
    node_without_wal_for_rewind_is_rebuilt;
    absent_standby_is_repointed [as_processes: Short];
    a_standby_that_is_ahead_cannot_follow;
}

/// p's WAL before the fork is gone, so pg_rewind fails and p is rebuilt. Its own rows are counted first.
async fn node_without_wal_for_rewind_is_rebuilt(mut harness: Harness) {
    // A sender that is stuck on a cut link holds its slot, and the checkpoint waits for it until its timeout.
    let settings = [
        "wal_keep_size 0",
        "max_slot_wal_keep_size 1MB",
        "max_wal_size 2MB",
        "min_wal_size 2MB",
        "wal_sender_timeout 1s",
    ];
    for setting in settings {
        harness.command(&format!("set {setting} on p")).await;
    }

    wait_for_writes(&mut harness, 100).await;
    harness.command("cut p s2").await;
    harness.command("cut p s1").await;
    wait_for_writes(&mut harness, 200).await;
    quiesce(&mut harness).await;
    for _ in 0..3 {
        let wal =
            "SELECT count(pg_logical_emit_message(false, 'replab', repeat('x', 1000000))) FROM generate_series(1, 8)";
        harness.psql("p", wal).await;
        harness.psql("p", "CHECKPOINT").await;
    }

    let all: u64 = harness.psql("p", ROWS).await.parse().unwrap();
    for command in ["kill p", "promote s1", "follow all s1", "heal"] {
        harness.command(command).await;
    }

    let only = all - harness.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(only >= 150, "{only}");
    harness.command("rejoin p").await;
    let found = last_rejoin(harness.model()).clone();
    println!("{:?}", found.fallback_reason);
    assert_eq!(
        (found.method, found.discarded_rows.as_ref().map(count_ids)),
        (RejoinedBy::Rebuilt, Ok(only))
    );
    assert!(
        found.fallback_reason.unwrap().contains("could not"),
        "pg_rewind's own words"
    );
    harness.command("resume").await;
    assert_rejoined(&mut harness, "p").await;
    assert_eq!(lost(&mut harness).await, only);
    harness.close().await;
}

/// A node killed while its rows are being counted keeps them: nothing is concluded or discarded.
#[lab_test(extended, multi_thread)]
async fn node_killed_during_counting_keeps_its_rows() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(2), steady()).await else {
        return;
    };

    let path = |file: &str| {
        harness
            .session
            .context
            .runtime
            .server_side_path(&name("p"), &NodePath::Data(file.to_owned()))
    };
    let lock = path("postmaster.pid");
    let conf = path("postgresql.auto.conf");
    wait_for_writes(&mut harness, 100).await;
    harness.command("cut p | s1 s2").await;
    wait_for_writes(&mut harness, 100).await;
    quiesce(&mut harness).await;
    let all: u64 = harness.psql("p", ROWS).await.parse().unwrap();

    // From its next start, logins are delayed, which leaves a window for the kill.
    harness.psql("p", "ALTER SYSTEM SET pre_auth_delay = 10").await;
    let first = fs::read_to_string(&lock).unwrap();
    for command in ["kill p", "promote s1", "follow all s1", "heal"] {
        harness.command(command).await;
    }

    let only = all - harness.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(only > 0);
    let op = OpId(harness.model().shared.next_op);
    harness
        .session
        .submit("rejoin p".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    let pid = |m: LabModel| {
        let reported = fs::read_to_string(&lock).ok().filter(|reported| *reported != first)?;
        let listens = reported.lines().nth(5).is_some_and(|at| !at.is_empty());
        let counts = m.node(&name("p"))?.phase.as_ref()?.starts_with("counting");
        reported.lines().next()?.parse().ok().filter(|_| listens && counts)
    };
    let pid: i32 = harness.until("a server that is counted", pid).await;
    harness.kill_process_of("p", pid).await;
    harness.until_true("its end", |m| !m.shared.ops.contains_key(&op)).await;
    let why = harness
        .model()
        .shared
        .finished_ops
        .get(&op)
        .cloned()
        .flatten()
        .expect("it came to nothing");

    assert!(
        why.contains("could not be counted") && why.contains("p stays down with its data intact"),
        "{why}"
    );
    assert!(harness.model().rejoins.is_empty(), "{:?}", harness.model().rejoins);
    let own = fs::read_to_string(&conf).unwrap();
    fs::write(
        &conf,
        own.lines()
            .filter(|l| !l.contains("pre_auth_delay"))
            .fold(String::new(), |text, l| text + l + "\n"),
    )
    .unwrap();
    harness.command("rejoin p").await;
    let found = last_rejoin(harness.model());
    assert_eq!(
        (found.method, found.discarded_rows.as_ref().map(count_ids)),
        (RejoinedBy::Rewound, Ok(only))
    );
    harness.close().await;
}

/// A standby that was frozen or down during a failover is repointed automatically afterwards.
async fn absent_standby_is_repointed(mut harness: Harness) {
    // A heartbeat between catching up and the kill could reach the absent standby but not the elected one.
    harness.command("heartbeat off").await;
    for (old, new, fault, cure, back) in [
        ("p", "s1", "freeze s2", "thaw s2", true),
        ("s1", "p", "stop s2", "start s2", false),
    ] {
        let [late, returned] =
            [EntryKind::LateStandby, EntryKind::LateStandbyReturned].map(|kind| harness.count(&kind));
        wait_for_writes(&mut harness, 100).await;
        harness.command(fault).await;

        // The elected one must have all that the one away has, also what lies in a frozen one's socket: else that one
        // is ahead, and can't follow (the next test).
        quiesce(&mut harness).await;
        catch_up(&mut harness, old, new).await;
        harness.command(&format!("kill {old}")).await;
        harness.command("failover").await;
        harness.command("resume").await;
        assert_eq!(harness.model().primary, Some(name(new)), "the only one that answers");
        harness
            .until_true("its absence", |m| m.count(&EntryKind::LateStandby) > late)
            .await;
        harness.command(cure).await;
        assert_standby_of(&mut harness, "s2", new).await;
        harness
            .until_true("its return", |m| m.count(&EntryKind::LateStandbyReturned) > returned)
            .await;
        harness
            .until_true("the model to know", |m| {
                m.node(&name("s2")).unwrap().upstream == Some(name(new))
            })
            .await;

        if back {
            harness.command(&format!("rejoin {old}")).await;
            assert_standby_of(&mut harness, old, new).await;
        }
    }

    harness.close().await;
}

/// A standby that has replayed more than the new primary had: its log says so again and again and it continues
/// answering reads; started a second time it doesn't come up any more (facts, "Rejoining the old primary"). `rejoin`
/// fixes either.
async fn a_standby_that_is_ahead_cannot_follow(mut harness: Harness) {
    harness.command("cut p s1").await;
    // Writes from before the cut may not be in the ledger yet.
    harness.sync_ledger().await;
    wait_for_writes(&mut harness, 100).await;
    quiesce(&mut harness).await;
    catch_up(&mut harness, "p", "s2").await;
    for command in ["kill p", "promote s1", "follow s2 s1"] {
        harness.command(command).await;
    }

    harness.until_entry(EntryKind::Diverged(name("s2")), Tone::Bad).await;
    let ahead = harness.psql("s2", ROWS).await;
    let new = harness.psql("s1", ROWS).await;
    assert!(
        ahead.parse::<u64>().unwrap() >= new.parse::<u64>().unwrap() + 100,
        "{ahead} on s2, {new} on s1"
    );
    harness.command("stop s2").await;
    harness
        .try_command("start s2")
        .await
        .expect_err("its history is no part of its upstream's");
    harness.until_mentioned("requested timeline").await;
    harness.assert_mentions_in(&failure_of("start s2"), "`rejoin s2`");
    harness.command("rejoin s2").await;
    assert_standby_of(&mut harness, "s2", "s1").await;
    harness.until_psql("s2", ROWS, &new).await;
    harness.close().await;
}

/// What was received counts, whatever held its replay back: paused on one, delayed on the other.
async fn promotion_overrides_what_holds_replay_back(mut harness: Harness) {
    harness.command("set recovery_min_apply_delay 10min on s2").await;
    harness.command("replay pause s1").await;
    wait_for_writes(&mut harness, 200).await;
    quiesce(&mut harness).await;
    let all = harness.psql("p", ROWS).await;
    let end = harness.psql("p", "SELECT pg_current_wal_flush_lsn()").await;

    for standby in ["s1", "s2"] {
        harness
            .until_psql(standby, &format!("SELECT pg_last_wal_receive_lsn() >= '{end}'"), "t")
            .await;
        assert_ne!(
            harness.psql(standby, ROWS).await,
            all,
            "{standby} is behind in what it shows"
        );
    }

    harness.command("kill p").await;
    // Promoting both creates two primaries, which doesn't matter here.
    for standby in ["s1", "s2"] {
        harness.command(&format!("promote {standby}")).await;
        assert_eq!(harness.psql(standby, ROWS).await, all, "all that was received is there");
    }

    harness.close().await;
}

/// If the old primary can't be fenced, no standby is promoted: it may still acknowledge writes.
#[lab_test(short, multi_thread)]
async fn no_promotion_without_fencing() {
    let topology = replab_data::nodes::topology::Topology::primary_with_standbys(2);
    let Some((mut harness, mut proxy)) = Harness::in_docker_via_proxy(18, topology, steady()).await else {
        return;
    };

    harness.command("auto-failover on timeout 1s").await;
    proxy.cut();
    harness
        .until_true("the engine to be gone", |m| m.shared.engine_down.is_some())
        .await;
    harness
        .session
        .submit(
            "cut p | s1 s2".parse().unwrap(),
            replab_cluster::command::CommandOrigin::User,
        )
        .unwrap();
    harness.until_entry(failure_of("failover"), Tone::Bad).await;
    harness.assert_mentions_in(&failure_of("failover"), "fenced");
    for standby in ["s1", "s2"] {
        assert_eq!(harness.psql(standby, "SELECT pg_is_in_recovery()").await, "t");
    }

    assert_eq!(
        harness.psql("p", "SELECT pg_is_in_recovery()").await,
        "f",
        "it was left alone"
    );
    proxy.open(true);
    harness
        .until_true("the engine to be back", |m| m.shared.engine_down.is_none())
        .await;
    harness.command("auto-failover off").await;
    harness.command("heal").await;
    harness.close().await;
}
