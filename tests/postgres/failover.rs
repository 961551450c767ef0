//! Switchover, failover, rejoin and split brain on real PostgreSQL. The lab's reports are confirmed by plain SQL.

mod connection_limit;
mod histories;
mod recovery;
mod rejoin;
mod standbys;
mod switchovers;

use std::time::Duration;

use replab_cluster::failover::detector::FailoverCause;
use replab_cluster::failover::handover::{Handover, HandoverKind};
use replab_cluster::journal::EntryKind;
use replab_data::Lsn;
use replab_data::failover::histories::{Rejoined, RejoinedBy};
use replab_data::nodes::sample::{NodeState, Role};
use replab_data::tone::Tone;
use replab_data::work::write_ids::count_ids;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;

use crate::support::harness::{Harness, name};
use crate::support::journal::result_of;

fn steady() -> WriterPlan {
    WriterPlan {
        clients: 4,
        rate: Rate::PerSecond(200),
        ..WriterPlan::default()
    }
}

everywhere! { steady();
    manual_and_automatic_failover [as_processes: Quick, in_docker_17: Extended, in_docker_18: Short, in_docker_19: Extended];
    an_election_waits_for_enough_answers [as_processes: Short];
    silent_and_cut_off_primaries [as_processes: Short];
    a_timeline_is_known_when_the_stream_has_ended;
    without_fencing_two_primaries_remain [as_processes: Short];
    allowed_loss_lets_the_election_proceed [as_processes: Short];
}

const ROWS: &str = "SELECT count(*) FROM replab.writes";
/// For a primary that is killed. A refused connection needs no timeout, and a busy machine never reaches this one.
const DETECT_ONLY_REFUSAL: &str = "auto-failover on timeout 600s";

fn sender(standby: &str) -> String {
    format!("SELECT state FROM pg_stat_replication WHERE application_name = '{standby}'")
}

fn acked(m: LabModel) -> u64 {
    m.ledger.counts().acked
}

async fn wait_for_writes(harness: &mut Harness, more: u64) {
    let before = acked(harness.model());
    harness
        .until_true("acknowledged writes", |m| acked(m) >= before + more)
        .await;
}

async fn quiesce(harness: &mut Harness) {
    harness.quiesce_writer().await;
}

/// Waits until a standby has received all that its upstream has.
async fn catch_up(harness: &mut Harness, upstream: &str, standby: &str) {
    let end = harness.psql(upstream, "SELECT pg_current_wal_flush_lsn()").await;
    harness
        .until_psql(standby, &format!("SELECT pg_last_wal_receive_lsn() >= '{end}'"), "t")
        .await;
}

/// The rows are read and evaluated: how many acknowledged writes are lost.
async fn lost(harness: &mut Harness) -> u64 {
    quiesce(harness).await;
    harness.command("verify").await;
    let verification = harness.model().verification.clone().unwrap();
    assert_eq!(
        verification.verdict.word(),
        "sound",
        "{:?}\n{}",
        verification.verdict,
        harness.journal()
    );
    harness.command("resume").await;
    verification.lost
}

async fn assert_refused(harness: &mut Harness, command: &str, part: &str) {
    let why = harness.try_command(command).await.expect_err(command);
    assert!(why.contains(part), "{command}: {why}");
}

async fn assert_standby_of(harness: &mut Harness, standby: &str, upstream: &str) {
    assert_eq!(harness.psql(standby, "SELECT pg_is_in_recovery()").await, "t");
    harness.until_psql(upstream, &sender(standby), "streaming").await;
    assert_eq!(harness.psql(standby, "SHOW cluster_name").await, standby);
    assert_eq!(harness.psql(standby, "SHOW primary_slot_name").await, standby);
}

fn last_handover(m: LabModel<'_>) -> &Handover {
    m.group.handovers.last().unwrap()
}

fn last_rejoin(m: LabModel<'_>) -> &Rejoined {
    &m.group.rejoins.last().unwrap().2
}

/// Asserts that all phases of the last handover are timed and add up.
async fn check_timings(harness: &mut Harness) -> f64 {
    harness
        .until_true("the handover report", |m| last_handover(m).reported)
        .await;
    let split = last_handover(harness.model()).phase_times();
    let parts = [
        split.detection_ms,
        split.election_ms,
        split.promotion_ms,
        split.first_ack_ms,
    ];
    let sum: f64 = parts.iter().map(|p| p.expect("every part is known")).sum();
    let rto = split.rto_ms.unwrap();
    println!("{}", last_handover(harness.model()).timing_summary().unwrap());
    assert!((sum - rto).abs() < 0.01, "{split:?}");
    rto
}

async fn assert_rejoined(harness: &mut Harness, standby: &str) {
    assert_standby_of(harness, standby, "s1").await;
    quiesce(harness).await;
    let rows = harness.psql("s1", ROWS).await;
    harness.until_psql(standby, ROWS, &rows).await;
    harness.command("resume").await;
}

/// Where the last line of a history file says that its timeline forked off: 19 fills a position with zeros, 18 doesn't.
fn fork_in(history: &str) -> Option<Lsn> {
    history.trim().lines().last()?.split('\t').nth(1)?.parse().ok()
}

async fn manual_and_automatic_failover(mut harness: Harness) {
    wait_for_writes(&mut harness, 100).await;
    harness.command("kill p").await;
    harness.command("failover").await;
    check_timings(&mut harness).await;
    let first = harness.model().primary.clone().unwrap();
    assert_ne!(first, name("p"));
    harness.command("rejoin p").await;
    harness.command(DETECT_ONLY_REFUSAL).await;
    let fresh = |m: LabModel| first_probe(m, first.as_str());
    harness.until_true("the first probes", fresh).await;
    wait_for_writes(&mut harness, 100).await;
    harness.command(&format!("kill {first}")).await;
    let next = |m: LabModel| m.handovers.len() == 2 && last_handover(m).reported;
    harness.until_true("another primary", next).await;
    check_timings(&mut harness).await;
    let handover = last_handover(harness.model());
    assert!(handover.exact);
    assert_eq!(handover.kind, HandoverKind::Failover(FailoverCause::Refused));
    wait_for_writes(&mut harness, 100).await;
    let primary = harness.model().primary.clone().unwrap();
    assert_eq!(harness.psql(primary.as_str(), "SELECT pg_is_in_recovery()").await, "f");
    harness.command("auto-failover off").await;
    assert_refused(&mut harness, "auto-failover off", "already off").await;
    harness.command(&format!("rejoin {first}")).await;
    assert_standby_of(&mut harness, first.as_str(), primary.as_str()).await;
    harness.close().await;
}

fn first_probe(m: LabModel, node: &str) -> bool {
    m.detector.last_answered_at(&name(node)).is_some()
}

async fn an_election_waits_for_enough_answers(mut harness: Harness) {
    harness.command("sync any 1 (s1, s2)").await;
    wait_for_writes(&mut harness, 100).await;
    harness.command("stop s1").await;
    wait_for_writes(&mut harness, 100).await;

    // A primary that may still be running isn't fenced for an election that fails.
    harness.command("freeze p").await;
    assert_refused(&mut harness, "failover", "s1 may have the newest writes").await;
    assert_eq!(harness.model().node(&name("p")).unwrap().state, NodeState::Frozen);
    harness.command("thaw p").await;
    wait_for_writes(&mut harness, 100).await;
    assert_eq!(harness.psql("p", "SELECT pg_is_in_recovery()").await, "f");
    harness.command("kill p").await;
    assert_refused(&mut harness, "failover", "s1 may have the newest writes").await;
    harness.command(DETECT_ONLY_REFUSAL).await;
    harness.command("start p").await;
    harness.until_true("the first probe", |m| first_probe(m, "p")).await;
    wait_for_writes(&mut harness, 100).await;
    harness.command("kill p").await;
    harness
        .until_true("a waiting election", |m| {
            m.active_handover().is_some_and(|h| h.waits_for == ["s1"])
        })
        .await;

    assert_eq!(
        harness.psql("s2", "SELECT pg_is_in_recovery()").await,
        "t",
        "no node is promoted meanwhile"
    );

    // A primary that returns meanwhile isn't killed, and remains the primary.
    harness.command("start p").await;
    harness
        .until_true("a cancelled election", |m| last_handover(m).cancelled)
        .await;
    assert_eq!(harness.model().primary, Some(name("p")));
    harness.until_true("the first probe", |m| first_probe(m, "p")).await;
    wait_for_writes(&mut harness, 100).await;
    harness.command("kill p").await;
    harness
        .until_true("another waiting election", |m| {
            m.active_handover().is_some_and(|h| h.waits_for == ["s1"])
        })
        .await;
    harness.command("start s1").await;
    harness
        .until_true("another primary", |m| m.primary == Some(name("s2")))
        .await;
    check_timings(&mut harness).await;
    harness.command("auto-failover off").await;
    assert_eq!(harness.psql("s2", "SHOW synchronous_standby_names").await, "ANY 1 (s1)");
    wait_for_writes(&mut harness, 100).await;
    assert_eq!(lost(&mut harness).await, 0);
    harness.command("stop s1").await;
    harness.command("kill s2").await;
    assert_refused(
        &mut harness,
        "failover",
        "no standby is responding, so failover is impossible",
    )
    .await;
    harness.close().await;
}

async fn silent_and_cut_off_primaries(mut harness: Harness) {
    harness.command("auto-failover on timeout 1s").await;
    harness
        .until_true("the first probes", |m| {
            ["p", "s1", "s2"].iter().all(|n| first_probe(m, n))
        })
        .await;
    wait_for_writes(&mut harness, 100).await;
    harness.command("freeze p").await;
    harness
        .until_true("another primary", |m| {
            m.handovers.len() == 1 && last_handover(m).reported
        })
        .await;
    let rto = check_timings(&mut harness).await;

    // Silence is counted from the last good answer, up to a probe (100 ms) before the fault.
    assert!(rto >= 850.0, "{rto}");
    let down = |m: LabModel| matches!(m.node(&name("p")).unwrap().state, NodeState::Exited(_));
    harness.until_true("p to be fenced", down).await;
    let now = harness.model().primary.clone().unwrap();
    let other = if now == name("s1") { "s2" } else { "s1" };
    harness.command("rejoin p").await;
    harness
        .until_true("its probe", |m| first_probe(m, now.as_str()) && first_probe(m, "p"))
        .await;
    harness.command(&format!("cut {now} p")).await;
    harness.command(&format!("cut {now} {other}")).await;
    harness
        .until_true("a third primary", |m| {
            m.handovers.len() == 2 && last_handover(m).reported
        })
        .await;
    check_timings(&mut harness).await;
    let is_primary = |m: LabModel| {
        m.primary_node()
            .is_some_and(|n| n.role() == Some(Role::Primary) && n.is_responding())
    };
    harness.until_true("it to answer", is_primary).await;
    wait_for_writes(&mut harness, 100).await;
    let lost = lost(&mut harness).await;
    harness.command("heal").await;
    harness.command(&format!("rejoin {now}")).await;
    let only = harness
        .model()
        .rejoins
        .iter()
        .map(|(_, _, how)| count_ids(how.discarded_rows.as_ref().unwrap()))
        .sum::<u64>();

    assert!(
        only >= lost,
        "{lost} lost, and only {only} were stranded where the primaries had been"
    );
    tokio::time::timeout(Duration::from_mins(1), harness.close())
        .await
        .unwrap();
}

/// The control file of a standby that followed a new primary still names the old timeline, and no node streams to it
/// any more: an election must not take it for one that stayed behind.
async fn a_timeline_is_known_when_the_stream_has_ended(mut harness: Harness) {
    wait_for_writes(&mut harness, 50).await;
    harness.command("switchover s1").await;
    wait_for_writes(&mut harness, 50).await;
    let control = "SELECT timeline_id FROM pg_control_checkpoint()";
    let behind = harness.psql("s2", control).await;
    assert_eq!(behind, "1", "the fact that this test stands on");
    let timeline = |m: LabModel| m.node(&name("s2")).unwrap().sample.as_ref().unwrap().timeline;
    harness.until_true("timeline 2", |m| timeline(m) == 2).await;
    harness.command("kill s1").await;
    harness
        .until_psql("s2", "SELECT count(*) FROM pg_stat_wal_receiver", "0")
        .await;
    let seen = |m: LabModel| {
        m.node(&name("s2"))
            .unwrap()
            .sample
            .as_ref()
            .is_some_and(|s| s.receiver.is_none())
    };
    harness.until_true("a sample without a stream", seen).await;
    assert_eq!(timeline(harness.model()), 2, "{}", harness.journal());

    // After a restart only its files identify the timeline.
    harness.command("stop s2").await;
    harness.command("start s2").await;
    harness.until_true("a sample", seen).await;
    assert_eq!(timeline(harness.model()), 2, "{}", harness.journal());
    harness.close().await;
}

/// p is cut off from both standbys and its clients stay with it: replaced and not fenced, it continues acknowledging.
async fn without_fencing_two_primaries_remain(mut harness: Harness) {
    harness.command("target p").await;
    harness.command("auto-failover on timeout 1s no-fence").await;
    harness
        .until_true("the first probes", |m| {
            ["p", "s1", "s2"].iter().all(|n| first_probe(m, n))
        })
        .await;
    wait_for_writes(&mut harness, 100).await;
    harness.command("cut p | s1 s2").await;
    harness
        .until_true("another primary", |m| {
            m.handovers.len() == 1 && m.active_handover().is_none()
        })
        .await;
    assert_eq!(last_handover(harness.model()).failed, None, "{}", harness.journal());
    let now = harness.model().primary.clone().unwrap();
    assert_ne!(now, name("p"));
    harness
        .until_true("p as a second primary", |m| {
            m.split_brain_primaries().is_some_and(|all| all.contains(&&name("p")))
        })
        .await;
    assert_eq!(harness.model().primary, Some(now.clone()));
    for node in ["p", now.as_str()] {
        assert_eq!(harness.psql(node, "SELECT pg_is_in_recovery()").await, "f");
    }

    wait_for_writes(&mut harness, 200).await;
    harness.command("auto-failover off").await;
    harness.command("target primary").await;
    wait_for_writes(&mut harness, 200).await;
    let lost = lost(&mut harness).await;
    quiesce(&mut harness).await;
    harness.command("verify").await;
    let evaluated = harness.model().verification.clone().unwrap();
    let theirs = &evaluated.sides[&name("p")];
    let ours = &evaluated.sides[&now];

    // A few of those counted above were in flight to p when the writer moved.
    assert!(
        theirs.acked_only >= 150 && ours.acked_only >= 150,
        "{theirs:?} {ours:?}"
    );
    assert_eq!((lost, evaluated.lost), (theirs.acked_only, theirs.acked_only));
    harness.until_mentioned(&format!("{lost} on p")).await;
    let p: u64 = harness.psql("p", ROWS).await.parse().unwrap();
    let new: u64 = harness.psql(now.as_str(), ROWS).await.parse().unwrap();
    assert_eq!(
        p - count_ids(&theirs.only),
        new - count_ids(&ours.only),
        "the rest both have"
    );
    for command in ["fence p", "heal", "rejoin p", "resume"] {
        harness.command(command).await;
    }

    assert_eq!(
        last_rejoin(harness.model()).discarded_rows.as_ref().map(count_ids),
        Ok(count_ids(&theirs.only))
    );
    harness.close().await;
}

/// ANY 1: all was acknowledged by s1 alone, and s1 is away. s2 takes over only when data loss is allowed.
async fn allowed_loss_lets_the_election_proceed(mut harness: Harness) {
    harness.command("sync any 1 (s1, s2)").await;
    wait_for_writes(&mut harness, 100).await;
    harness.command("cut p s2").await;
    wait_for_writes(&mut harness, 200).await;
    quiesce(&mut harness).await;
    let all: u64 = harness.psql("p", ROWS).await.parse().unwrap();
    harness.command("stop s1").await;
    harness.command("kill p").await;
    assert_refused(&mut harness, "failover", "s1 may have the newest writes").await;
    harness.command("start p").await;

    // Automatic failover also waits until loss is allowed.
    harness.command(DETECT_ONLY_REFUSAL).await;
    harness.until_true("the first probe", |m| first_probe(m, "p")).await;
    harness.command("kill p").await;
    harness.until_entry(EntryKind::ElectionWaits, Tone::Warn).await;
    harness.command("failover allow-loss").await;
    harness
        .until_true("s2 to take over", |m| {
            m.primary == Some(name("s2")) && m.active_handover().is_none()
        })
        .await;
    harness.command("auto-failover off").await;
    harness.until_entry(EntryKind::Elected, Tone::Warn).await;
    let kept: u64 = harness.psql("s2", ROWS).await.parse().unwrap();
    let lost = lost(&mut harness).await;
    assert!(
        lost >= 150 && lost == all - kept,
        "{lost} lost, {all} there were, {kept} are left"
    );
    harness.assert_entry(result_of("verify"), Tone::Warn);

    // s1 returns with all of them: it is repointed, and can't follow.
    harness.until_entry(EntryKind::LateStandby, Tone::Warn).await;
    harness.command("start s1").await;
    harness.until_entry(EntryKind::LateStandbyReturned, Tone::Plain).await;
    harness.until_entry(EntryKind::Diverged(name("s1")), Tone::Bad).await;
    harness.command("rejoin s1").await;
    assert_eq!(last_rejoin(harness.model()).method, RejoinedBy::Rewound);
    assert_standby_of(&mut harness, "s1", "s2").await;
    later_guarantee_is_enforced(&mut harness, "s2").await;
    harness.close().await;
}

/// Deleting a guaranteed row outside the lab fails the verdict, whatever election came before.
async fn later_guarantee_is_enforced(harness: &mut Harness, primary: &str) {
    wait_for_writes(harness, 50).await;
    let some = |m: LabModel| {
        m.ledger
            .guaranteed
            .iter()
            .find_map(|(client, set)| Some((*client, set.as_slice().first()?.0)))
    };
    let (client, seq) = harness.until("a guaranteed write", some).await;
    quiesce(harness).await;
    harness
        .psql(
            primary,
            &format!("DELETE FROM replab.writes WHERE client = {client} AND seq = {seq}"),
        )
        .await;
    harness.command("verify").await;
    let evaluated = harness.model().verification.clone().unwrap();
    assert_eq!(
        evaluated.findings(),
        ["1 lost write was guaranteed by the synchronous rule"]
    );
}
