//! Mismatches injected into the screen values of a real lab: each must be detected, and none before injection. Those seen in practice come
//! first: a false copy, waits on the wrong server, a wait for no standby, a rule wrongly said to block commits, a misattributed pause.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::kit::stage::Stage;
use replab::model::commands::Rate;
use replab::model::lab::messages::WriterPlan;
use replab::model::nodes::topology::Topology;
use replab::runtime::Runtime;

use super::play::{Haul, cast};
use super::screen::{Screen, SlotSays, WHO, WaitSays};

const SYNC_WAITS: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
const SILENT: &str =
    "SELECT bool_and(clock_timestamp() - reply_time > '1.6 s' AND sent_lsn > write_lsn) FROM pg_stat_replication";

/// A capture without mismatches; moments at which a node couldn't be evaluated are skipped.
async fn true_haul<R: Runtime>(stage: &mut Stage<R>) -> Haul {
    for _ in 0..20 {
        let haul = cast(stage, &BTreeSet::new()).await;
        assert!(haul.findings().is_empty(), "{:?}\n{}", haul.findings(), stage.journal());
        if haul.screen.nodes.iter().all(|n| n.answers && n.looked >= haul.since) && haul.after.len() == 3 {
            return haul;
        }
    }
    panic!("no moment at which all nodes were looked at\n{}", stage.journal());
}

fn caught(haul: &Haul, kind: &str, plant: impl FnOnce(&mut Screen)) {
    let mut planted = haul.clone();
    plant(&mut planted.screen);
    let found = planted.findings();
    assert!(found.iter().any(|f| f.kind == kind), "{kind} was not caught: {found:?}");
}

pub async fn all_are_caught() {
    let writer = WriterPlan { clients: 2, rate: Rate::PerSecond(50), ..WriterPlan::default() };
    let Some(mut stage) = Stage::of_processes(Topology::primary_with(2), writer).await else { return };
    stage.command("sync any 1 (p, s1, s2)").await;
    stage.command(&format!("sql p:open BEGIN; {WHO}")).await;
    in_peace(&mut stage).await;
    behind_a_cut(&mut stage).await;
    paused_by_postgresql(&mut stage).await;
    stage.close().await;
}

async fn in_peace<R: Runtime>(stage: &mut Stage<R>) {
    let haul = true_haul(stage).await;
    let pid = haul.screen.sessions[0].pid.expect("its backend");
    let wait = |on: &str| WaitSays { server: "p".to_owned(), pid, age_ms: 60_000, on: vec![on.to_owned()] };
    caught(&haul, "wait", |s| s.waits.push(wait("s2")));
    caught(&haul, "stuck", |s| "Commits wait for a standby that never comes.".clone_into(&mut s.words));
    caught(&haul, "pause", |s| s.node("s1").paused = Some("person".to_owned()));
    caught(&haul, "pause", |s| s.node("s1").paused = Some("postgresql".to_owned()));
    caught(&haul, "role", |s| s.node("s1").role = Some("primary".to_owned()));
    caught(&haul, "rule", |s| s.rule = Some(("p".to_owned(), String::new())));
    caught(&haul, "timeline", |s| s.node("s2").timeline = Some(2));
    caught(&haul, "behind", |s| s.node("s1").behind = Some(1 << 30));
    caught(&haul, "stream", |s| s.node("s1").link = Some("disconnected".to_owned()));
    caught(&haul, "sync_state", |s| s.node("s2").sync_state = Some("async".to_owned()));
    caught(&haul, "slot", |s| s.node("p").slots[0].status = Some("lost".to_owned()));
    caught(&haul, "slot", |s| s.node("p").slots.clear());
    let invented = SlotSays { name: "s3".to_owned(), status: Some("reserved".to_owned()), active: true };
    caught(&haul, "slot", |s| s.node("p").slots.push(invented));
    caught(&haul, "session", |s| "idle".clone_into(&mut s.sessions[0].word));
    a_copy_that_is_none(stage).await;
    // Ended by the server, outside the lab.
    stage.psql("p", &format!("SELECT pg_terminate_backend({pid})")).await;
    stage.until_psql("p", &format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}"), "0").await;
    stage.until_so("the session's end", |m| m.shared.sessions.values().all(|s| s.word() == "closed")).await;
    let haul = true_haul(stage).await;
    caught(&haul, "session", |s| "in_transaction".clone_into(&mut s.sessions[0].word));
}

/// A real standby can't be made to differ, so the server's answers are altered instead.
async fn a_copy_that_is_none<R: Runtime>(stage: &mut Stage<R>) {
    stage.command("pause").await;
    stage.command("heartbeat off").await;
    let level = "SELECT bool_and(replay_lsn = pg_current_wal_lsn()) FROM pg_stat_replication";
    stage.until_psql("p", level, "t").await;
    let haul = true_haul(stage).await;
    let mut planted = haul;
    for answers in [&mut planted.before, &mut planted.after] {
        let copy = answers.get_mut("s1").expect("s1");
        copy.rows.1.push('1');
    }
    assert!(planted.findings().iter().any(|f| f.kind == "rows"), "{:?}", planted.findings());
    stage.command("heartbeat on").await;
    stage.command("resume").await;
}

async fn behind_a_cut<R: Runtime>(stage: &mut Stage<R>) {
    stage.command("cut p | s1 s2").await;
    stage.until_psql("p", SYNC_WAITS, "2").await;
    stage.until_psql("p", SILENT, "t").await;
    stage
        .until_so("waits on the screen", |m| m.waits().iter().filter(|w| w.listed && w.age_us > 1_000_000).count() == 2)
        .await;
    let haul = true_haul(stage).await;
    assert_eq!(haul.screen.waits.len(), 2, "{:?}", haul.screen);
    // Attributed to another server; waiting for an unlisted standby.
    caught(&haul, "wait", |s| s.waits.iter_mut().for_each(|w| "s1".clone_into(&mut w.server)));
    caught(&haul, "wait", |s| s.waits[0].on = vec!["s3".to_owned()]);
    caught(&haul, "rule", |s| s.rule = Some(("s1".to_owned(), "ANY 1 (p, s1, s2)".to_owned())));
    caught(&haul, "stream", |s| s.node("s2").link = Some("streaming".to_owned()));
    stage.command("heal").await;
    let flows = Duration::from_secs(30);
    let end = std::time::Instant::now() + flows;
    stage.until_so("commits", |m| m.waiting().is_empty() || std::time::Instant::now() > end).await;
}

/// Raising a setting on the primary first makes PostgreSQL itself pause replay.
async fn paused_by_postgresql<R: Runtime>(stage: &mut Stage<R>) {
    let old: u64 = stage.psql("p", "SHOW max_connections").await.parse().expect("a number");
    stage.psql("p", &format!("ALTER SYSTEM SET max_connections = {}", old + 5)).await;
    stage.command("stop p").await;
    stage.command("start p").await;
    stage.until_psql("s1", "SELECT pg_get_wal_replay_pause_state()", "paused").await;
    let by_postgresql =
        |s: &Screen| s.nodes.iter().any(|n| n.name == "s1" && n.paused.as_deref() == Some("postgresql"));
    stage.until_so("PostgreSQL's own pause on the screen", |m| by_postgresql(&Screen::of(m))).await;
    let mut haul = true_haul(stage).await;
    assert!(by_postgresql(&haul.screen), "{:?}", haul.screen);
    caught(&haul, "pause", |s| s.node("s1").paused = Some("nobody".to_owned()));
    caught(&haul, "pause", |s| s.node("s1").paused = Some("person".to_owned()));
    // If it was already paused manually, both causes may apply.
    haul.screen.node("s1").paused = Some("person".to_owned());
    haul.ordered.insert("s1".to_owned());
    assert!(haul.findings().is_empty(), "{:?}", haul.findings());
}
