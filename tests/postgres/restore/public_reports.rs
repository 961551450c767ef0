//! Accidents from public bug reports; docs/learning/archive.md has their links.

use replab_data::tone::Tone;

use super::{Harness, Rate, WriterPlan, assert_refused, counts, start_archiving, write};
use crate::support::journal::{HasJournal as _, result_of};

everywhere! { WriterPlan { clients: 2, rate: Rate::PerSecond(50), paused: true, ..WriterPlan::default() };
    command_that_copies_nothing_leaves_a_hole;
    hole_of_a_failover_is_filled_from_the_new_primary;
    time_without_a_later_commit_or_an_offset_is_explained;
    truncated_segment_does_not_count_as_archived;
}

async fn command_that_copies_nothing_leaves_a_hole(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    harness.command("backup").await;
    write(&mut harness, 10).await;
    harness.command("archive switch").await;
    harness.psql("p", "ALTER SYSTEM SET archive_command = 'true'").await;
    harness.psql("p", "SELECT pg_reload_conf()").await;
    harness.until_psql("p", "SHOW archive_command", "true").await;
    write(&mut harness, 20).await;
    harness.command("archive switch").await;
    harness.assert_entry(result_of("archive switch"), Tone::Warn);
    harness.psql("p", "ALTER SYSTEM RESET archive_command").await;
    harness.psql("p", "SELECT pg_reload_conf()").await;
    let is_reset = "SELECT current_setting('archive_command') <> 'true'";
    harness.until_psql("p", is_reset, "t").await;
    write(&mut harness, 5).await;
    harness.command("archive switch").await;
    assert_eq!(
        harness.psql("p", "SELECT failed_count FROM pg_stat_archiver").await,
        "0"
    );
    harness.command("restore r").await;
    assert_eq!(counts(&mut harness, "r").await, [10, 0, 25]);
    // It names the segment that is missing, by its timeline and its log file.
    harness.assert_mentions_in(&result_of("restore r"), "0000000100000000");
    harness.close().await;
}

async fn hole_of_a_failover_is_filled_from_the_new_primary(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    harness.command("sync first 1 (s1)").await;
    harness.command("backup").await;
    harness.command("archive fail").await;
    write(&mut harness, 10).await;
    harness.command("archive switch").await;
    write(&mut harness, 5).await;

    for command in [
        "sync off",
        "kill p",
        "promote s1",
        "archive switch",
        "restore before_repair",
    ] {
        harness.command(command).await;
    }

    assert_eq!(counts(&mut harness, "before_repair").await, [0, 0, 15]);
    for hole in harness.model().archive.store.holes() {
        for number in hole.first.number..hole.first.number + hole.count {
            let segment = replab_data::archive::segment::Segment { number, ..hole.first };
            harness
                .command(&format!("shell s1 cp $PGDATA/pg_wal/{segment} $ARCHIVE"))
                .await;
        }
    }

    harness
        .until_true("the repair", |m| m.archive.store.holes().is_empty())
        .await;
    harness.command("restore after_repair").await;
    assert_eq!(counts(&mut harness, "after_repair").await, [15, 0, 0]);
    harness.close().await;
}

async fn time_without_a_later_commit_or_an_offset_is_explained(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    harness.command("heartbeat off").await;
    harness.command("backup").await;
    write(&mut harness, 10).await;
    harness.command("archive switch").await;
    let local = harness
        .psql("p", "SELECT clock_timestamp() AT TIME ZONE INTERVAL '02:00'")
        .await;
    harness.sync_ledger().await;
    assert_refused(
        &mut harness,
        &format!("restore r to {local}"),
        "without an offset is in GMT",
    )
    .await;

    assert_refused(
        &mut harness,
        &format!("restore r to {local}+02"),
        "only at a later commit",
    )
    .await;
    write(&mut harness, 1).await;
    harness.command("archive switch").await;
    harness.command(&format!("restore r to {local}+02")).await;
    assert_eq!(counts(&mut harness, "r").await, [10, 1, 0]);
    harness.close().await;
}

async fn truncated_segment_does_not_count_as_archived(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    harness.command("backup").await;
    write(&mut harness, 10).await;
    let segment = harness
        .psql("p", "SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
        .await;
    harness
        .command(&format!(
            "shell p head -c 4096 $PGDATA/pg_wal/{segment} >$ARCHIVE/{segment}"
        ))
        .await;
    harness.command("archive switch").await;
    assert_eq!(harness.tones(&result_of("archive switch")).last(), Some(&Tone::Warn));
    harness.assert_mentions("archive_command");
    assert_eq!(
        harness.model().restorable().map(|found| found.end.to_string()),
        Some(segment.clone())
    );
    assert_refused(&mut harness, "restore r", "a file in the archive is damaged").await;
    harness
        .command(&format!("shell p rm $ARCHIVE/{segment} && pg_ctl reload"))
        .await;
    harness
        .until_true("the segment", |m| {
            m.restorable().is_some_and(|found| found.end.to_string() > segment)
        })
        .await;
    harness.command("restore r").await;
    assert_eq!(counts(&mut harness, "r").await, [10, 0, 0]);
    harness.close().await;
}
