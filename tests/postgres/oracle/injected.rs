//! Mismatches injected into the screen values of a real lab: each must be detected, and none before injection. Those
//! seen in practice come first: a false copy, waits on the wrong server, a wait for no standby, a rule wrongly reported
//! to block commits, a misattributed pause.

use std::collections::BTreeSet;
use std::time::Duration;

use replab_control::diagnosis::situation::Situation;
use replab_data::NodeName;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};

use super::play::{Capture, capture};
use super::screen::{BACKEND_QUERY, Screen, SlotClaims, WaitClaims};
use crate::support::harness::Harness;

const SYNC_WAITS: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
const SILENT: &str =
    "SELECT bool_and(clock_timestamp() - reply_time > '1.6 s' AND sent_lsn > write_lsn) FROM pg_stat_replication";

/// A capture without mismatches; moments at which a node couldn't be evaluated are skipped.
async fn clean_capture(harness: &mut Harness) -> Capture {
    for _ in 0..20 {
        let captured = capture(harness, &BTreeSet::new()).await;
        assert!(
            captured.findings().is_empty(),
            "{:?}\n{}",
            captured.findings(),
            harness.journal()
        );

        if captured
            .screen
            .nodes
            .iter()
            .all(|n| n.answers && n.sampled_us >= captured.since)
            && captured.after.len() == 3
        {
            return captured;
        }
    }
    panic!("no moment at which all nodes were sampled\n{}", harness.journal());
}

fn assert_detected(captured: &Capture, kind: &str, inject: impl FnOnce(&mut Screen)) {
    let mut planted = captured.clone();
    inject(&mut planted.screen);
    let found = planted.findings();
    assert!(found.iter().any(|f| f.kind == kind), "{kind} was not caught: {found:?}");
}

pub async fn injected_mismatches_are_detected() {
    let writer = WriterPlan {
        clients: 2,
        rate: Rate::PerSecond(50),
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(2), writer).await else {
        return;
    };

    harness.command("sync any 1 (p, s1, s2)").await;
    harness.command(&format!("sql p:open BEGIN; {BACKEND_QUERY}")).await;
    without_faults(&mut harness).await;
    behind_a_cut(&mut harness).await;
    paused_by_postgresql(&mut harness).await;
    harness.close().await;
}

async fn without_faults(harness: &mut Harness) {
    let captured = clean_capture(harness).await;
    let pid = captured.screen.sessions[0].pid.expect("its backend");
    let wait = |on: &str| WaitClaims {
        server: "p".to_owned(),
        pid,
        age_ms: 60_000,
        on: vec![on.to_owned()],
    };
    assert_detected(&captured, "wait", |s| s.waits.push(wait("s2")));
    assert_detected(&captured, "stuck", |s| {
        "Commits wait for a standby that never connects.".clone_into(&mut s.words);
    });
    assert_detected(&captured, "pause", |s| s.node("s1").paused = Some("person".to_owned()));
    assert_detected(&captured, "pause", |s| {
        s.node("s1").paused = Some("postgresql".to_owned());
    });
    assert_detected(&captured, "role", |s| s.node("s1").role = Some("primary".to_owned()));
    assert_detected(&captured, "rule", |s| s.rule = Some(("p".to_owned(), String::new())));
    let [p, s1] = ["p", "s1"].map(|name| name.parse::<NodeName>().unwrap());
    for situation in [
        Situation::NoPrimary(Some(p.clone())),
        Situation::SplitBrain(vec![p, s1]),
    ] {
        assert_detected(&captured, "situation", |s| s.situation = situation);
    }
    assert_detected(&captured, "bar", |s| s.node("p").wal.as_mut().unwrap().end.0 -= 100_000);
    assert_detected(&captured, "bar", |s| {
        s.node("s1").wal.as_mut().unwrap().end.0 += 100_000;
    });
    assert_detected(&captured, "timeline", |s| s.node("s2").timeline = Some(2));
    assert_detected(&captured, "behind", |s| s.node("s1").behind = Some(1 << 30));
    assert_detected(&captured, "stream", |s| {
        s.node("s1").link = Some("disconnected".to_owned());
    });
    assert_detected(&captured, "sync_state", |s| {
        s.node("s2").sync_state = Some("async".to_owned());
    });
    assert_detected(&captured, "slot", |s| {
        s.node("p").slots[0].status = Some("lost".to_owned());
    });
    assert_detected(&captured, "slot", |s| s.node("p").slots.clear());
    let invented = SlotClaims {
        name: "s3".to_owned(),
        status: Some("reserved".to_owned()),
        active: true,
    };
    assert_detected(&captured, "slot", |s| s.node("p").slots.push(invented));
    assert_detected(&captured, "session", |s| "idle".clone_into(&mut s.sessions[0].word));
    false_copy(harness).await;

    // Ended by the server, outside the lab.
    harness.psql("p", &format!("SELECT pg_terminate_backend({pid})")).await;
    harness
        .until_psql(
            "p",
            &format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}"),
            "0",
        )
        .await;

    harness
        .until_true("the session's end", |m| {
            m.shared.sessions.values().all(|s| s.state_label() == "closed")
        })
        .await;
    let captured = clean_capture(harness).await;
    assert_detected(&captured, "session", |s| {
        "in_transaction".clone_into(&mut s.sessions[0].word);
    });
}

/// A real standby can't be made to differ, so the server's answers are altered instead.
async fn false_copy(harness: &mut Harness) {
    harness.quiesce_writer().await;
    harness.command("heartbeat off").await;
    let level = "SELECT bool_and(replay_lsn = pg_current_wal_lsn()) FROM pg_stat_replication";
    harness.until_psql("p", level, "t").await;
    let captured = clean_capture(harness).await;
    let mut planted = captured;
    for answers in [&mut planted.before, &mut planted.after] {
        let copy = answers.get_mut("s1").expect("s1");
        copy.rows.1.push('1');
    }

    assert!(
        planted.findings().iter().any(|f| f.kind == "rows"),
        "{:?}",
        planted.findings()
    );
    harness.command("heartbeat on").await;
    harness.command("resume").await;
}

async fn behind_a_cut(harness: &mut Harness) {
    harness.command("cut p | s1 s2").await;
    harness.until_psql("p", SYNC_WAITS, "2").await;
    harness.until_psql("p", SILENT, "t").await;
    harness
        .until_true("waits on the screen", |m| {
            m.blocked_commits()
                .iter()
                .filter(|w| w.listed && w.age_us > 3_100_000)
                .count()
                == 2
        })
        .await;
    let captured = clean_capture(harness).await;
    assert_eq!(captured.screen.waits.len(), 2, "{:?}", captured.screen);

    assert_detected(&captured, "situation", |s| s.situation = Situation::Ok);

    // Attributed to another server; waiting for an unlisted standby.
    assert_detected(&captured, "wait", |s| {
        s.waits.iter_mut().for_each(|w| "s1".clone_into(&mut w.server));
    });
    assert_detected(&captured, "wait", |s| s.waits[0].on = vec!["s3".to_owned()]);
    assert_detected(&captured, "rule", |s| {
        s.rule = Some(("s1".to_owned(), "ANY 1 (p, s1, s2)".to_owned()));
    });
    assert_detected(&captured, "stream", |s| {
        s.node("s2").link = Some("streaming".to_owned());
    });
    harness.command("heal").await;
    let timeout = Duration::from_secs(30);
    let end = std::time::Instant::now() + timeout;
    harness
        .until_true("commits", |m| {
            m.commits_awaiting_standby().is_empty() || std::time::Instant::now() > end
        })
        .await;
}

/// Raising a setting on the primary first makes PostgreSQL itself pause replay.
async fn paused_by_postgresql(harness: &mut Harness) {
    let old: u64 = harness
        .psql("p", "SHOW max_connections")
        .await
        .parse()
        .expect("a number");
    harness
        .psql("p", &format!("ALTER SYSTEM SET max_connections = {}", old + 5))
        .await;
    harness.command("stop p").await;
    harness.command("start p").await;
    harness
        .until_psql("s1", "SELECT pg_get_wal_replay_pause_state()", "paused")
        .await;
    let by_postgresql = |s: &Screen| {
        s.nodes
            .iter()
            .any(|n| n.name == "s1" && n.paused.as_deref() == Some("postgresql"))
    };

    harness
        .until_true("PostgreSQL's own pause on the screen", |m| {
            by_postgresql(&Screen::of(m))
        })
        .await;
    let mut captured = clean_capture(harness).await;
    assert!(by_postgresql(&captured.screen), "{:?}", captured.screen);
    assert_detected(&captured, "pause", |s| s.node("s1").paused = Some("nobody".to_owned()));
    assert_detected(&captured, "pause", |s| s.node("s1").paused = Some("person".to_owned()));

    // If it was already paused manually, both causes may apply.
    captured.screen.node("s1").paused = Some("person".to_owned());
    captured.ordered.insert("s1".to_owned());
    assert!(captured.findings().is_empty(), "{:?}", captured.findings());
}
