//! Switchover, failover, rejoin and split brain on real PostgreSQL. The lab's reports are confirmed by plain SQL.

mod followers;
mod full;
mod histories;
mod returns;
mod switchovers;

use std::time::Duration;

use crate::kit::stage::{Stage, name};
use replab::model::commands::Rate;
use replab::model::failover::handover::Handover;
use replab::model::failover::lineage::{Rejoined, Road};
use replab::model::lab::messages::WriterPlan;
use replab::model::nodes::sample::{NodeState, Role};
use replab::model::work::ledger::count;
use replab::model::{Lsn, Model};
use replab::runtime::Runtime;

fn steady() -> WriterPlan {
    WriterPlan { clients: 4, rate: Rate::PerSecond(200), ..WriterPlan::default() }
}

everywhere! { steady();
    failover_by_hand_and_by_itself
    ;
    an_election_waits_for_enough_answers
    silent_and_cut_off_primaries
    a_timeline_is_known_when_the_stream_has_ended
    without_fencing_two_primaries_remain
    a_loss_that_is_allowed_is_taken
}

const ROWS: &str = "SELECT count(*) FROM replab.writes";

fn sender(standby: &str) -> String {
    format!("SELECT state FROM pg_stat_replication WHERE application_name = '{standby}'")
}

fn acked(m: Model) -> u64 {
    m.ledger.counts().acked
}

async fn writes_go_on<R: Runtime>(stage: &mut Stage<R>, more: u64) {
    let before = acked(stage.model());
    stage.until_so("acknowledged writes", |m| acked(m) >= before + more).await;
}

async fn rests<R: Runtime>(stage: &mut Stage<R>) {
    stage.rest().await;
}

/// Waits until a standby has received all that its upstream has.
async fn level<R: Runtime>(stage: &mut Stage<R>, upstream: &str, standby: &str) {
    let end = stage.psql(upstream, "SELECT pg_current_wal_flush_lsn()").await;
    stage.until_psql(standby, &format!("SELECT pg_last_wal_receive_lsn() >= '{end}'"), "t").await;
}

/// The rows are read and evaluated: how many acknowledged writes are lost.
async fn lost<R: Runtime>(stage: &mut Stage<R>) -> u64 {
    rests(stage).await;
    stage.command("verify").await;
    let verification = stage.model().verification.clone().unwrap();
    assert_eq!(verification.verdict.word(), "sound", "{:?}\n{}", verification.verdict, stage.journal());
    stage.command("resume").await;
    verification.lost
}

async fn refused<R: Runtime>(stage: &mut Stage<R>, command: &str, part: &str) {
    let why = stage.try_command(command).await.expect_err(command);
    assert!(why.contains(part), "{command}: {why}");
}

async fn is_standby_of<R: Runtime>(stage: &mut Stage<R>, standby: &str, upstream: &str) {
    assert_eq!(stage.psql(standby, "SELECT pg_is_in_recovery()").await, "t");
    stage.until_psql(upstream, &sender(standby), "streaming").await;
    assert_eq!(stage.psql(standby, "SHOW cluster_name").await, standby);
    assert_eq!(stage.psql(standby, "SHOW primary_slot_name").await, standby);
}

async fn told<R: Runtime>(stage: &mut Stage<R>, part: &str) {
    stage.until_so(part, |m| m.shared.journal.entries().any(|e| e.text.contains(part))).await;
}

fn last(m: Model<'_>) -> &Handover {
    m.group.handovers.last().unwrap()
}

fn how(m: Model<'_>) -> &Rejoined {
    &m.group.rejoins.last().unwrap().2
}

/// Asserts that all phases of the last handover are timed and add up.
async fn figures<R: Runtime>(stage: &mut Stage<R>) -> f64 {
    stage.until_so("the figures", |m| last(m).reported).await;
    let split = last(stage.model()).split();
    let parts = [split.detection_ms, split.election_ms, split.promotion_ms, split.first_ack_ms];
    let sum: f64 = parts.iter().map(|p| p.expect("every part is known")).sum();
    let rto = split.rto_ms.unwrap();
    println!("{}", last(stage.model()).sentence().unwrap());
    assert!((sum - rto).abs() < 0.01, "{split:?}");
    rto
}

async fn back_as_a_copy<R: Runtime>(stage: &mut Stage<R>, standby: &str) {
    is_standby_of(stage, standby, "s1").await;
    rests(stage).await;
    let rows = stage.psql("s1", ROWS).await;
    stage.until_psql(standby, ROWS, &rows).await;
    stage.command("resume").await;
}

/// Where the last line of a history file says that its timeline forked off: 19 fills a position with zeros, 18 doesn't.
fn fork_in(history: &str) -> Option<Lsn> {
    history.trim().lines().last()?.split('\t').nth(1)?.parse().ok()
}

async fn failover_by_hand_and_by_itself<R: Runtime>(mut stage: Stage<R>) {
    writes_go_on(&mut stage, 100).await;
    stage.command("kill p").await;
    stage.command("failover").await;
    figures(&mut stage).await;
    let first = stage.model().primary.clone().unwrap();
    assert_ne!(first, name("p"));
    stage.command("rejoin p").await;
    stage.command("auto-failover on timeout 1s").await;
    let fresh = |m: Model| first_probe(m, first.as_str());
    stage.until_so("the first probes", fresh).await;
    writes_go_on(&mut stage, 100).await;
    stage.command(&format!("kill {first}")).await;
    let next = |m: Model| m.handovers.len() == 2 && last(m).reported;
    stage.until_so("another primary", next).await;
    let rto = figures(&mut stage).await;
    assert!(last(stage.model()).exact);
    let detection = last(stage.model()).split().detection_ms.unwrap();
    assert!(detection < 1_000.0, "a refused connection is death at once, and it took {detection} ms");
    assert!(rto < 5_000.0, "{rto}");
    writes_go_on(&mut stage, 100).await;
    let primary = stage.model().primary.clone().unwrap();
    assert_eq!(stage.psql(primary.as_str(), "SELECT pg_is_in_recovery()").await, "f");
    stage.command("auto-failover off").await;
    refused(&mut stage, "auto-failover off", "off already").await;
    stage.command(&format!("rejoin {first}")).await;
    is_standby_of(&mut stage, first.as_str(), primary.as_str()).await;
    stage.close().await;
}

fn first_probe(m: Model, node: &str) -> bool {
    m.detector.last_good(&name(node)).is_some()
}

async fn an_election_waits_for_enough_answers<R: Runtime>(mut stage: Stage<R>) {
    stage.command("sync any 1 (s1, s2)").await;
    writes_go_on(&mut stage, 100).await;
    stage.command("stop s1").await;
    writes_go_on(&mut stage, 100).await;
    // A primary that may still be running isn't fenced for an election that fails.
    stage.command("freeze p").await;
    refused(&mut stage, "failover", "s1 is missing").await;
    assert_eq!(stage.model().node(&name("p")).unwrap().state, NodeState::Frozen);
    stage.command("thaw p").await;
    writes_go_on(&mut stage, 100).await;
    assert_eq!(stage.psql("p", "SELECT pg_is_in_recovery()").await, "f");
    stage.command("kill p").await;
    refused(&mut stage, "failover", "s1 is missing").await;
    stage.command("auto-failover on timeout 500ms").await;
    stage.command("start p").await;
    stage.until_so("the first probe", |m| first_probe(m, "p")).await;
    writes_go_on(&mut stage, 100).await;
    stage.command("kill p").await;
    stage.until_so("a waiting election", |m| m.handover().is_some_and(|h| h.waits_for == ["s1"])).await;
    assert_eq!(stage.psql("s2", "SELECT pg_is_in_recovery()").await, "t", "nobody is promoted meanwhile");
    // A primary that returns meanwhile isn't killed, and remains the primary.
    stage.command("start p").await;
    told(&mut stage, "p is back: no failover").await;
    stage.until_so("the first probe", |m| first_probe(m, "p")).await;
    writes_go_on(&mut stage, 100).await;
    stage.command("kill p").await;
    stage.until_so("another waiting election", |m| m.handover().is_some_and(|h| h.waits_for == ["s1"])).await;
    stage.command("start s1").await;
    stage.until_so("another primary", |m| m.primary == Some(name("s2"))).await;
    figures(&mut stage).await;
    assert_eq!(stage.psql("s2", "SHOW synchronous_standby_names").await, "ANY 1 (s1)");
    writes_go_on(&mut stage, 100).await;
    assert_eq!(lost(&mut stage).await, 0);
    stage.command("stop s1").await;
    stage.command("auto-failover off").await;
    stage.command("kill s2").await;
    refused(&mut stage, "failover", "nobody to fail over to").await;
    stage.close().await;
}

async fn silent_and_cut_off_primaries<R: Runtime>(mut stage: Stage<R>) {
    stage.command("auto-failover on timeout 1s").await;
    stage.until_so("the first probes", |m| ["p", "s1", "s2"].iter().all(|n| first_probe(m, n))).await;
    writes_go_on(&mut stage, 100).await;
    stage.command("freeze p").await;
    stage.until_so("another primary", |m| m.handovers.len() == 1 && last(m).reported).await;
    let rto = figures(&mut stage).await;
    // Silence is counted from the last good answer, up to a probe (100 ms) before the fault.
    assert!((850.0..5_000.0).contains(&rto), "{rto}");
    let down = |m: Model| matches!(m.node(&name("p")).unwrap().state, NodeState::Exited(_));
    stage.until_so("p to be fenced", down).await;
    let now = stage.model().primary.clone().unwrap();
    let other = if now == name("s1") { "s2" } else { "s1" };
    stage.command("rejoin p").await;
    stage.until_so("its probe", |m| first_probe(m, now.as_str()) && first_probe(m, "p")).await;
    stage.command(&format!("cut {now} p")).await;
    stage.command(&format!("cut {now} {other}")).await;
    stage.until_so("a third primary", |m| m.handovers.len() == 2 && last(m).reported).await;
    figures(&mut stage).await;
    let is_primary = |m: Model| m.primary_node().is_some_and(|n| n.role() == Some(Role::Primary) && n.answers());
    stage.until_so("it to answer", is_primary).await;
    writes_go_on(&mut stage, 100).await;
    let lost = lost(&mut stage).await;
    stage.command("heal").await;
    stage.command(&format!("rejoin {now}")).await;
    let only = stage.model().rejoins.iter().map(|(_, _, how)| count(how.only.as_ref().unwrap())).sum::<u64>();
    assert!(only >= lost, "{lost} lost, and only {only} were stranded where the primaries had been");
    tokio::time::timeout(Duration::from_mins(1), stage.close()).await.unwrap();
}

/// The control file of a standby that followed a new primary still names the old timeline, and nobody streams to it any more: an
/// election must not take it for one that stayed behind.
async fn a_timeline_is_known_when_the_stream_has_ended<R: Runtime>(mut stage: Stage<R>) {
    writes_go_on(&mut stage, 50).await;
    stage.command("switchover s1").await;
    writes_go_on(&mut stage, 50).await;
    let control = "SELECT timeline_id FROM pg_control_checkpoint()";
    let behind = stage.psql("s2", control).await;
    assert_eq!(behind, "1", "the fact that this test stands on");
    let timeline = |m: Model| m.node(&name("s2")).unwrap().sample.as_ref().unwrap().timeline;
    stage.until_so("timeline 2", |m| timeline(m) == 2).await;
    stage.command("kill s1").await;
    stage.until_psql("s2", "SELECT count(*) FROM pg_stat_wal_receiver", "0").await;
    let seen = |m: Model| m.node(&name("s2")).unwrap().sample.as_ref().is_some_and(|s| s.receiver.is_none());
    stage.until_so("a look without a stream", seen).await;
    assert_eq!(timeline(stage.model()), 2, "{}", stage.journal());
    // After a restart only its files identify the timeline.
    stage.command("stop s2").await;
    stage.command("start s2").await;
    stage.until_so("a look", seen).await;
    assert_eq!(timeline(stage.model()), 2, "{}", stage.journal());
    stage.close().await;
}

/// p is cut off from both standbys and its clients stay with it: replaced and not fenced, it continues acknowledging.
async fn without_fencing_two_primaries_remain<R: Runtime>(mut stage: Stage<R>) {
    stage.command("target p").await;
    stage.command("auto-failover on timeout 1s no-fence").await;
    stage.until_so("the first probes", |m| ["p", "s1", "s2"].iter().all(|n| first_probe(m, n))).await;
    writes_go_on(&mut stage, 100).await;
    stage.command("cut p | s1 s2").await;
    stage.until_so("another primary", |m| m.handovers.len() == 1 && m.handover().is_none()).await;
    assert_eq!(last(stage.model()).failed, None, "{}", stage.journal());
    let now = stage.model().primary.clone().unwrap();
    assert_ne!(now, name("p"));
    told(&mut stage, &format!("p is a primary too, beside {now}")).await;
    for node in ["p", now.as_str()] {
        assert_eq!(stage.psql(node, "SELECT pg_is_in_recovery()").await, "f");
    }
    writes_go_on(&mut stage, 200).await;
    stage.command("auto-failover off").await;
    stage.command("target primary").await;
    writes_go_on(&mut stage, 200).await;
    let lost = lost(&mut stage).await;
    rests(&mut stage).await;
    stage.command("verify").await;
    let judged = stage.model().verification.clone().unwrap();
    let (theirs, ours) = (&judged.sides[&name("p")], &judged.sides[&now]);
    // A few of those counted above were in flight to p when the writer moved.
    assert!(theirs.acked_only >= 150 && ours.acked_only >= 150, "{theirs:?} {ours:?}");
    assert_eq!((lost, judged.lost), (theirs.acked_only, theirs.acked_only));
    told(&mut stage, &format!("Keep {now}: {lost} of p")).await;
    let (p, new): (u64, u64) =
        (stage.psql("p", ROWS).await.parse().unwrap(), stage.psql(now.as_str(), ROWS).await.parse().unwrap());
    assert_eq!(p - count(&theirs.only), new - count(&ours.only), "the rest both have");
    for command in ["fence p", "heal", "rejoin p", "resume"] {
        stage.command(command).await;
    }
    assert_eq!(how(stage.model()).only.as_ref().map(count), Ok(count(&theirs.only)));
    stage.close().await;
}

/// ANY 1: all was acknowledged by s1 alone, and s1 is away. s2 takes over only when data loss is allowed.
async fn a_loss_that_is_allowed_is_taken<R: Runtime>(mut stage: Stage<R>) {
    stage.command("sync any 1 (s1, s2)").await;
    writes_go_on(&mut stage, 100).await;
    stage.command("cut p s2").await;
    writes_go_on(&mut stage, 200).await;
    rests(&mut stage).await;
    let all: u64 = stage.psql("p", ROWS).await.parse().unwrap();
    stage.command("stop s1").await;
    stage.command("kill p").await;
    refused(&mut stage, "failover", "s1 is missing. `failover allow-loss` goes on without").await;
    stage.command("start p").await;
    // Automatic failover also waits until loss is allowed.
    stage.command("auto-failover on timeout 500ms").await;
    stage.until_so("the first probe", |m| first_probe(m, "p")).await;
    stage.command("kill p").await;
    told(&mut stage, "could be lost (`failover allow-loss` goes on without them)").await;
    stage.command("failover allow-loss").await;
    stage.until_so("s2 to take over", |m| m.primary == Some(name("s2")) && m.handover().is_none()).await;
    stage.command("auto-failover off").await;
    told(&mut stage, "acknowledged writes may be lost: only 1 of the 2 required standbys answered").await;
    let kept: u64 = stage.psql("s2", ROWS).await.parse().unwrap();
    let lost = lost(&mut stage).await;
    assert!(lost >= 150 && lost == all - kept, "{lost} lost, {all} there were, {kept} are left");
    told(&mut stage, "No promise was broken: none covered that election (only 1 of the 2 required standbys answered")
        .await;
    // s1 returns with all of them: it is repointed, and can't follow.
    told(&mut stage, "s1 still follows p (it is down); it is told to follow s2").await;
    stage.command("start s1").await;
    told(&mut stage, "s1 is back and still follows p").await;
    told(&mut stage, "s1 can't follow s2").await;
    stage.command("rejoin s1").await;
    assert_eq!(how(stage.model()).road, Road::Rewound);
    is_standby_of(&mut stage, "s1", "s2").await;
    a_later_promise_counts(&mut stage, "s2").await;
    stage.close().await;
}

/// Deleting a guaranteed row outside the lab fails the verdict, whatever election came before.
async fn a_later_promise_counts<R: Runtime>(stage: &mut Stage<R>, primary: &str) {
    writes_go_on(stage, 50).await;
    let some = |m: Model| m.ledger.promised.iter().find_map(|(client, set)| Some((*client, set.as_slice().first()?.0)));
    let (client, seq) = stage.until("a promised write", some).await;
    rests(stage).await;
    stage.psql(primary, &format!("DELETE FROM replab.writes WHERE client = {client} AND seq = {seq}")).await;
    stage.command("verify").await;
    let judged = stage.model().verification.clone().unwrap();
    assert_eq!(judged.findings(), ["1 lost write was promised by the synchronous rule in force"]);
}
