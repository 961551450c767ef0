//! How an old primary rejoins.

use replab_cluster::command::CommandOrigin;
use replab_cluster::journal::EntryKind;
use replab_data::failover::histories::RejoinedBy;
use replab_data::tone::Tone;
use replab_data::work::write_ids::count_ids;
use replab_lab::LabModel;
use replab_runtime::NodePath;

use super::{ROWS, assert_refused, assert_rejoined, fork_in, last_rejoin, lost, quiesce, steady, wait_for_writes};
use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, result_of};

everywhere! { steady();
    the_old_primary_is_rewound [as_processes: Short, in_docker_18: Short];
    node_is_rebuilt_when_rewind_fails [as_processes: Short, in_docker_18: Extended];
}

/// p is cut off with writes of its own, dies, and s1 takes over; how many rows only p has.
async fn diverged(harness: &mut Harness) -> u64 {
    wait_for_writes(harness, 100).await;
    // In this order, so that s1 has all that s2 has.
    harness.command("cut p s2").await;
    harness.command("cut p s1").await;
    wait_for_writes(harness, 300).await;
    quiesce(harness).await;
    let all: u64 = harness.psql("p", ROWS).await.parse().unwrap();
    harness.command("kill p").await;
    harness.command("promote s1").await;
    let only = all - harness.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(only >= 200, "{only}");
    harness.command("follow all s1").await;
    harness.command("resume").await;
    wait_for_writes(harness, 100).await;
    only
}

/// Runs `rejoin p` and checks that stranded writes are reported before pg_rewind has discarded them.
async fn rejoin_reports_first(harness: &mut Harness, only: u64) {
    let earlier = harness.count(&EntryKind::StrandedRows);
    harness
        .session
        .submit("rejoin p".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    let phase = |m: LabModel| m.node(&name("p")).unwrap().phase.clone();
    let phase = harness
        .until("the finding", |m| {
            (m.count(&EntryKind::StrandedRows) > earlier).then(|| phase(m))
        })
        .await;
    assert!(
        ["counting, cut off", "pg_rewind"]
            .map(str::to_owned)
            .map(Some)
            .contains(&phase),
        "{phase:?}"
    );
    assert!(harness.model().rejoins.is_empty());
    harness.until_true("the end of it", |m| m.shared.ops.is_empty()).await;
    harness.assert_mentions(&format!("{only} rows"));
    harness.assert_mentions(&format!("{only} of them"));
    harness.assert_entry(result_of("rejoin p"), Tone::Warn);
}

async fn the_old_primary_is_rewound(mut harness: Harness) {
    harness.command("set work_mem 7MB on p").await;
    let only = diverged(&mut harness).await;
    assert_refused(&mut harness, "rejoin p", "`heal p s1` first").await;
    harness.command("heal").await;
    rejoin_reports_first(&mut harness, only).await;
    let found = last_rejoin(harness.model()).clone();
    assert_eq!(
        (
            found.method,
            found.fallback_reason,
            found.discarded_rows.as_ref().map(count_ids)
        ),
        (RejoinedBy::Rewound, None, Ok(only))
    );
    let acknowledged =
        replab_data::work::write_ids::ids_intersection(&found.discarded_rows.unwrap(), &harness.model().ledger.acked);
    assert_eq!(count_ids(&acknowledged), only, "they were all acknowledged");
    let fork = harness
        .psql("s1", "SELECT pg_read_file('pg_wal/00000002.history')")
        .await;
    assert_eq!(fork_in(&fork), found.fork, "{fork}");
    assert!(found.end > found.fork);
    assert_rejoined(&mut harness, "p").await;
    assert_eq!(harness.psql("p", "SHOW work_mem").await, "7MB");
    let standby_rules = "SELECT count(*) FROM pg_hba_file_rules \
        WHERE type = 'host' AND database = '{replication}' AND user_name = '{replab_repl}'";
    assert_eq!(harness.psql("p", standby_rules).await, "1");
    assert_eq!(lost(&mut harness).await, only, "what was discarded is lost");

    // Nothing of its own: then it simply follows.
    harness.command("kill p").await;
    harness.command("rejoin p").await;
    assert_eq!(last_rejoin(harness.model()).method, RejoinedBy::Straight);
    assert_eq!(
        last_rejoin(harness.model()).discarded_rows.as_ref().map(count_ids),
        Ok(0)
    );
    assert_rejoined(&mut harness, "p").await;
    harness.close().await;
}

async fn node_is_rebuilt_when_rewind_fails(mut harness: Harness) {
    harness.command("set work_mem 7MB on p").await;
    diverged(&mut harness).await;
    harness.command("heal").await;

    // pg_rewind may list the source's files, and is refused when it wants to copy them: it fails half-way.
    let function = "pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean)";
    let revoke = format!("REVOKE EXECUTE ON FUNCTION {function} FROM replab_repl");
    harness.psql_in("postgres", "s1", &revoke, |_| ()).await.unwrap();

    // Nor may a base backup be made: p is left as pg_rewind left it, and nothing else is reported about it.
    harness.psql("s1", "ALTER ROLE replab_repl NOREPLICATION").await;
    assert_refused(
        &mut harness,
        "rejoin p",
        "pg_rewind already ran on p, so its data has changed",
    )
    .await;
    harness.psql("s1", "ALTER ROLE replab_repl REPLICATION").await;
    assert_refused(&mut harness, "rejoin p rewind", "pg_rewind was interrupted").await;
    assert_refused(&mut harness, "rejoin p rewind", "`rejoin p rebuild` rebuilds it").await;
    let signal = NodePath::Data("standby.signal".to_owned());
    let there = harness.session.context.runtime.read(&name("p"), &signal).await.unwrap();
    assert!(there.is_some(), "started as it is, it must not be a primary");

    // Whatever state is left, it must not start as a second primary.
    harness.session.context.runtime.start(&name("p")).await.unwrap();
    let log = |m: LabModel| {
        m.node(&name("p"))
            .unwrap()
            .logs
            .iter()
            .any(|l| l.line.text.contains("entering standby mode"))
    };
    harness.until_true("p to enter standby mode", log).await;
    assert_ne!(
        harness.try_psql("p", "SELECT pg_is_in_recovery()").await.as_deref(),
        Ok("f")
    );
    assert_eq!(harness.model().rival_primaries().count(), 0);
    harness.command("kill p").await;
    harness.command("rejoin p").await;
    let found = last_rejoin(harness.model()).clone();
    assert_eq!(found.method, RejoinedBy::Rebuilt);
    assert!(found.fallback_reason.unwrap().contains("pg_rewind was interrupted") && found.discarded_rows.is_err());
    assert_rejoined(&mut harness, "p").await;
    assert_eq!(
        harness.psql("p", "SHOW work_mem").await,
        "7MB",
        "a copy of s1, with its own settings"
    );

    // A requested rebuild, with no writes of its own.
    harness.command("kill p").await;
    harness.command("rejoin p rebuild").await;
    let found = last_rejoin(harness.model()).clone();
    assert_eq!(
        (found.method, found.discarded_rows.as_ref().map(count_ids)),
        (RejoinedBy::Rebuilt, Ok(0))
    );
    assert_rejoined(&mut harness, "p").await;
    assert_eq!(harness.psql("p", "SHOW work_mem").await, "7MB");
    assert_ne!(harness.psql("s1", "SHOW work_mem").await, "7MB", "which s1 hasn't");

    // A data directory that no server can run in: nothing can be counted, and it is rebuilt.
    harness.command("stop p").await;
    harness.empty_data("p").await;
    assert_refused(&mut harness, "rejoin p rewind", "there is no database in it").await;
    harness.command("rejoin p").await;
    assert_eq!(last_rejoin(harness.model()).method, RejoinedBy::Rebuilt);
    assert!(last_rejoin(harness.model()).discarded_rows.is_err());
    assert_rejoined(&mut harness, "p").await;
    failed_base_backup_keeps_settings(&mut harness).await;
    harness.close().await;
}

/// A base backup that s1 refuses costs p nothing: it has its data and settings, and can be started, as a standby.
async fn failed_base_backup_keeps_settings(harness: &mut Harness) {
    harness.command("set work_mem 9MB on p").await;
    harness.command("stop p").await;
    harness.psql("s1", "ALTER ROLE replab_repl NOREPLICATION").await;
    assert_refused(harness, "rejoin p rebuild", "pg_basebackup: ").await;
    assert_refused(harness, "rejoin p rebuild", "p's data is unchanged. p stays down").await;
    harness.command("start p").await;
    assert_eq!(
        harness
            .psql("p", "SELECT pg_is_in_recovery(), current_setting('work_mem')")
            .await,
        "t|9MB"
    );
    harness.command("stop p").await;
    harness.psql("s1", "ALTER ROLE replab_repl REPLICATION").await;
    harness.command("rejoin p rebuild").await;
    assert_eq!(last_rejoin(harness.model()).method, RejoinedBy::Rebuilt);
    assert_rejoined(harness, "p").await;
    assert_eq!(harness.psql("p", "SHOW work_mem").await, "9MB");
    assert_ne!(harness.psql("s1", "SHOW work_mem").await, "9MB", "which s1 hasn't");
}
