//! Two primaries, and two histories.

use replab_cluster::journal::EntryKind;
use replab_data::failover::histories::RejoinedBy;
use replab_data::tone::Tone;
use replab_data::work::write_ids::count_ids;

use super::{
    assert_refused, assert_rejoined, assert_standby_of, catch_up, last_rejoin, quiesce, steady, wait_for_writes,
};
use crate::support::harness::{Harness, name};

everywhere! { steady();
    two_primaries;
    two_histories_with_one_timeline_id;
}

async fn two_primaries(mut harness: Harness) {
    wait_for_writes(&mut harness, 100).await;
    assert_refused(&mut harness, "fence p", "the only primary").await;
    harness.command("target p").await;
    harness.command("promote s1").await;
    harness
        .until_true("both to be seen", |m| m.rival_primaries().count() == 1)
        .await;
    wait_for_writes(&mut harness, 200).await;
    harness.command("target primary").await;
    wait_for_writes(&mut harness, 200).await;
    quiesce(&mut harness).await;
    harness.command("verify").await;
    let rows = |a: &str| format!("SELECT count(*) FROM replab.writes {a}");
    let p: u64 = harness.psql("p", &rows("")).await.parse().unwrap();
    let s1: u64 = harness.psql("s1", &rows("")).await.parse().unwrap();
    let sides = harness.model().verification.clone().unwrap().sides;
    let ours = &sides[&name("s1")];
    let theirs = &sides[&name("p")];
    let only_s1 = count_ids(&ours.only);
    let only_p = count_ids(&theirs.only);
    assert!(only_s1 >= 100 && only_p >= 100, "{only_s1} {only_p}");
    assert_eq!(p - only_p, s1 - only_s1, "what both have is the same");
    assert_eq!(harness.model().verification.as_ref().unwrap().lost, theirs.acked_only);
    harness.command("fence p").await;
    assert!(harness.try_psql("p", "SELECT 1").await.is_err());
    harness.command("rejoin p").await;
    assert_eq!(
        last_rejoin(harness.model()).discarded_rows.as_ref().map(count_ids),
        Ok(only_p)
    );
    assert_rejoined(&mut harness, "p").await;
    harness.close().await;
}

/// A frozen primary is dead after the timeout, and so is one that all its standbys have lost; what it holds then is
/// stranded. s1 and s2 are promoted at the same LSN, each with a standby below it; the clients continue with s2. What
/// is of s1's history is never taken for a copy of s2, whatever the numbers say, and after a switchover neither.
async fn two_histories_with_one_timeline_id(mut harness: Harness) {
    wait_for_writes(&mut harness, 50).await;
    harness.command("add c from s1").await;
    for command in ["pause", "heartbeat off"] {
        harness.command(command).await;
    }

    quiesce(&mut harness).await;
    catch_up(&mut harness, "p", "s1").await;
    catch_up(&mut harness, "p", "s2").await;
    for command in ["kill p", "promote s1", "promote s2", "rejoin p", "add d from s2"] {
        harness.command(command).await;
    }

    assert_ne!(
        last_rejoin(harness.model()).method,
        RejoinedBy::Rebuilt,
        "no number hides p's history"
    );

    for (node, row) in [("s1", "only s1"), ("s2", "only s2")] {
        harness
            .psql(node, &format!("CREATE TABLE own AS SELECT '{row}'::text AS t"))
            .await;
        assert_eq!(
            harness
                .psql(node, "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)")
                .await,
            "00000002"
        );
    }

    let own = "SELECT string_agg(t, ', ') FROM own";
    harness.until_psql("c", own, "only s1").await;
    harness.until_psql("d", own, "only s2").await;
    assert_refused(
        &mut harness,
        "follow c s2",
        "c has diverged from s2: their histories have forked",
    )
    .await;

    assert_refused(
        &mut harness,
        "rejoin c rewind",
        "timeline 2 of s1 and timeline 2 of s2 are two histories with the same number",
    )
    .await;

    // Repointed outside the lab, it may stream, and is reported as diverged.
    harness.command("fence s1").await;
    harness.command("rejoin s1").await;
    harness.until_entry(EntryKind::TimelineIdClash, Tone::Warn).await;

    assert_eq!(
        (
            last_rejoin(harness.model()).method,
            last_rejoin(harness.model()).discarded_rows.as_ref().map(count_ids)
        ),
        (RejoinedBy::Rebuilt, Ok(0))
    );
    assert_standby_of(&mut harness, "s1", "s2").await;
    harness.until_psql("s1", own, "only s2").await;
    harness.until_entry(EntryKind::Diverged(name("c")), Tone::Bad).await;

    // The number of the next timeline hides it from pg_rewind, which looks for the last that both have.
    harness.command("switchover s1").await;
    harness.command("rejoin c").await;
    assert_eq!(last_rejoin(harness.model()).method, RejoinedBy::Rebuilt);
    assert!(
        last_rejoin(harness.model())
            .fallback_reason
            .as_ref()
            .unwrap()
            .contains("two histories with the same number")
    );

    for standby in ["c", "d", "p", "s2"] {
        harness.until_psql(standby, own, "only s2").await;
        assert_standby_of(&mut harness, standby, "s1").await;
    }

    assert!(
        harness
            .model()
            .nodes
            .iter()
            .all(|n| !harness.model().has_other_history_than_primary(n)),
        "{}",
        harness.journal()
    );
    harness.close().await;
}
