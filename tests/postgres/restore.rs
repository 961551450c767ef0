//! Base backups and restores, by the lab's commands and by hand.

mod forks;
mod public_reports;
mod seeded;

use replab_cluster::journal::EntryKind;
use replab_cluster::work::verdict::Verdict;
use replab_data::tone::Tone;
use replab_data::work::writer::{Rate, WriterPlan};

use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, result_of};

everywhere! { WriterPlan { clients: 2, rate: Rate::PerSecond(50), paused: true, ..WriterPlan::default() };
    dropped_table_comes_back_beside_the_cluster [as_processes: Ci, in_docker_18: Extended];
    each_kind_of_target_stops_where_it_says [as_processes: Short];
    unreachable_targets_leave_no_node;
    copy_that_archives_misleads_the_next_restore;
    restore_by_hand_is_recognised;
    backups_respect_the_size_limit [in_docker_18: Extended];
    backup_by_hand_counts_only_when_complete;
}

const ROWS: &str = "SELECT count(*) FROM replab.writes";

async fn start_archiving(harness: &mut Harness, mode: &str) {
    harness.command(&format!("archive {mode}")).await;
    for node in ["s1", "s2", "p"] {
        harness.command(&format!("restart {node}")).await;
    }
}

/// Returns when all are acknowledged.
async fn write(harness: &mut Harness, count: u64) {
    let acked = harness.model().ledger.counts().acked;
    while harness.model().ledger.counts().acked < acked + count {
        let before = harness.model().ledger.counts();
        let rest = acked + count - before.acked;
        harness.command(&format!("write {rest}")).await;
        let is_answered =
            |m: replab_lab::LabModel| m.ledger.counts().tried >= before.tried + rest && m.ledger.counts().pending == 0;
        harness.until_true("the writes", is_answered).await;
    }
}

/// Present, left out and missing.
async fn counts(harness: &mut Harness, node: &str) -> [u64; 3] {
    let read = |m: replab_lab::LabModel| {
        m.restored_writes(m.node(&name(node))?)
            .map(|w| [w.present, w.left_out, w.missing])
    };
    harness.until("the counts", read).await
}

async fn assert_cluster_is_undisturbed(harness: &mut Harness) {
    harness.command("verify").await;
    let model = harness.model();
    assert_eq!(
        (model.primary.clone(), model.writer.plan.target.clone()),
        (Some(name("p")), Some(name("p")))
    );
    assert_eq!(
        (model.faults(), model.timelines.len()),
        (vec![], 1),
        "{}",
        harness.journal()
    );
    let read = model.verification.as_ref().unwrap();
    assert!(
        read.verdict == Verdict::Sound && read.is_healthy() && read.nodes.len() == 3,
        "{read:?}"
    );
}

async fn assert_refused(harness: &mut Harness, command: &str, part: &str) {
    let why = harness.try_command(command).await.expect_err(command);
    assert!(why.contains(part), "{command}: {why}\n{}", harness.journal());
    assert_eq!(
        (harness.model().nodes.len(), harness.model().recovery.restores.len()),
        (3, 0)
    );
}

async fn dropped_table_comes_back_beside_the_cluster(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    harness.command("sync any 1 (s1, s2)").await;
    harness
        .psql(
            "p",
            "CREATE TABLE public.orders AS SELECT generate_series(1, 100) AS id",
        )
        .await;
    harness.command("backup").await;
    write(&mut harness, 30).await;
    harness.psql("p", "DROP TABLE public.orders").await;
    write(&mut harness, 12).await;
    harness.command("backup after").await;
    harness.command("archive switch").await;

    harness.command("restore r before drop").await;
    assert_eq!(counts(&mut harness, "r").await, [30, 12, 0]);
    assert_eq!(harness.psql("r", ROWS).await, "30");
    harness.assert_mentions("from b1");
    harness.assert_entry(result_of("restore r before drop"), Tone::Warn);
    harness.assert_mentions("`promote r`");
    let why = harness
        .try_psql("r", "SELECT count(*) FROM public.orders")
        .await
        .unwrap_err();
    assert!(why.contains("lock timeout"), "{why}");
    assert_cluster_is_undisturbed(&mut harness).await;

    harness.command("promote r").await;
    assert_eq!(harness.psql("r", "SELECT count(*) FROM public.orders").await, "100");
    let settings = "SELECT current_setting('archive_mode'), current_setting('synchronous_standby_names'), current_setting('lock_timeout')";
    harness.until_psql("r", settings, "off||0").await;
    harness.until_psql("r", "SHOW fsync", "on").await;
    write(&mut harness, 5).await;
    assert_eq!(harness.psql("r", ROWS).await, "30");
    assert_cluster_is_undisturbed(&mut harness).await;

    harness.command("restore paused to before drop").await;
    harness.command("kill p").await;
    harness.command("failover").await;
    assert!([Some(name("s1")), Some(name("s2"))].contains(&harness.model().primary));
    assert_eq!(
        harness
            .psql(
                "paused",
                "SELECT pg_is_in_recovery(), current_setting('primary_conninfo')"
            )
            .await,
        "t|"
    );
    harness.command("remove r").await;
    harness.close().await;
}

async fn each_kind_of_target_stops_where_it_says(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    write(&mut harness, 4).await;
    harness.command("backup from s1").await;
    write(&mut harness, 6).await;
    harness.sync_ledger().await;
    let now = harness.model().shared.now;
    let lsn = harness.psql("p", "SELECT pg_current_wal_insert_lsn()").await;
    let time = harness.psql("p", "SELECT clock_timestamp()").await;
    let xid = harness.psql("p", "SELECT pg_current_xact_id()").await;
    harness.command("restore-point here").await;
    harness.sync_ledger().await;
    write(&mut harness, 7).await;
    harness.command("archive switch").await;
    let journal_time = format!("{}.{:06}", now.format_elapsed(), now.0 % 1_000_000);

    for target in [
        lsn.as_str(),
        &time,
        &format!("before {xid}"),
        "here",
        &journal_time,
        "ago",
    ] {
        harness.sync_ledger().await;
        let ago = format!("{}ms ago", harness.model().shared.now.ms_since(now));
        harness
            .command(&format!(
                "restore r to {}",
                if target == "ago" { ago.as_str() } else { target }
            ))
            .await;
        assert_eq!(counts(&mut harness, "r").await, [10, 7, 0], "{target}");
        assert_eq!(
            harness
                .psql("r", "SELECT count(*), pg_is_in_recovery() FROM replab.writes")
                .await,
            "10|t"
        );
        harness.command("remove r").await;
    }

    write(&mut harness, 3).await;
    harness.command("restore r").await;
    assert_eq!(counts(&mut harness, "r").await, [17, 0, 3]);
    harness.assert_mentions("`archive switch`");
    assert_cluster_is_undisturbed(&mut harness).await;
    harness.close().await;
}

async fn unreachable_targets_leave_no_node(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    assert_refused(&mut harness, "restore r", "there is no base backup").await;
    harness.command("restore-point early").await;
    harness.command("backup").await;
    for target in ["early", "00:00", "1h ago", "0/1000", "before 5"] {
        assert_refused(
            &mut harness,
            &format!("restore r to {target}"),
            "the backup b1 is newer than the target",
        )
        .await;
    }

    assert_refused(&mut harness, "restore r to 2200-01-01 00:00", "in the future").await;
    assert_refused(&mut harness, "restore r before drop", "drop").await;
    assert_refused(&mut harness, "restore r timeline 7", "no history file for timeline 7").await;
    write(&mut harness, 5).await;
    harness.command("archive switch").await;
    write(&mut harness, 6).await;
    harness.command("archive switch").await;
    harness.command("archive lose").await;
    write(&mut harness, 7).await;
    harness.command("restore-point late").await;
    harness.command("archive switch").await;
    assert_refused(&mut harness, "restore r to late", "The archive has a hole").await;
    harness.command("heal").await;
    harness.command("restore-point unarchived").await;
    // The rest of the message depends on whether the last sample of p came in time.
    assert_refused(&mut harness, "restore r to unarchived", "The later WAL is").await;
    harness.command("restore r to late").await;
    assert_eq!(counts(&mut harness, "r").await, [18, 0, 0]);
    harness.close().await;
}

async fn copy_that_archives_misleads_the_next_restore(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    harness.command("backup").await;
    write(&mut harness, 10).await;
    harness.command("archive switch").await;
    harness.command("restore test archive on").await;
    harness
        .until_true("its history file", |m| m.archive.store.newest_timeline() == Some(2))
        .await;
    write(&mut harness, 40).await;
    harness.command("archive switch").await;
    harness.command("restore wrong").await;
    assert_eq!(counts(&mut harness, "wrong").await, [10, 0, 40]);
    harness.assert_mentions("`timeline 1`");
    harness.command("restore right timeline current").await;
    assert_eq!(counts(&mut harness, "right").await, [50, 0, 0]);
    harness.command("backup").await;
    let why = harness.try_command("restore newer").await.unwrap_err();
    assert!(why.contains("`timeline current`"), "{why}");
    harness.close().await;
}

async fn restore_by_hand_is_recognised(mut harness: Harness) {
    start_archiving(&mut harness, "on").await;
    harness
        .command("shell p pg_basebackup -D $BACKUPS/mine -c fast --no-sync")
        .await;
    harness
        .until_true("the backup", |m| m.recovery.backup(&name("mine")).is_some())
        .await;
    write(&mut harness, 8).await;
    harness.psql("p", "SELECT pg_create_restore_point('here')").await;
    write(&mut harness, 3).await;
    harness.command("archive switch").await;
    let restore = |target: &str| {
        format!(
            "shell r rm -rf $PGDATA && cp -a $BACKUPS/mine $PGDATA && touch $PGDATA/recovery.signal && \
             printf '%s\\n' \"restore_command = 'cp $ARCHIVE/%f %p'\" 'archive_mode = off' \"{target}\" >>$PGDATA/postgresql.auto.conf && pg_ctl start"
        )
    };
    harness.command("add r empty").await;
    harness.command(&restore("recovery_target_name = 'here'")).await;
    assert_eq!(counts(&mut harness, "r").await, [8, 3, 0]);
    assert_eq!(harness.count(&EntryKind::RestoredByHand(name("r"))), 1);
    harness.assert_mentions("backup mine");
    harness.psql("r", "SELECT pg_wal_replay_resume()").await;
    harness
        .until_true("the promotion", |m| m.recovery.restores[0].promoted_to == Some(2))
        .await;
    assert_cluster_is_undisturbed(&mut harness).await;

    // The same node and backup again. Without a target it may be promoted before its first sample.
    write(&mut harness, 2).await;
    harness.command("shell r pg_ctl stop").await;
    harness.command(&restore("")).await;
    harness
        .until_true("the second restore", |m| m.recovery.restores.len() == 2)
        .await;
    assert_eq!(counts(&mut harness, "r").await, [11, 0, 2]);
    harness.command("restore own from mine to here").await;
    assert_eq!(counts(&mut harness, "own").await, [8, 5, 0]);
    assert_cluster_is_undisturbed(&mut harness).await;
    harness.close().await;
}

async fn backups_respect_the_size_limit(mut harness: Harness) {
    harness.command("archive limit 50MB").await;
    harness.command("backup").await;
    harness.assert_entry(result_of("backup"), Tone::Warn);
    harness
        .until_true("the listing", |m| m.recovery.backups[0].is_listed == Some(true))
        .await;
    assert_refused(&mut harness, "backup", "`archive limit SIZE`").await;
    harness
        .command("shell p rm -r $BACKUPS/b1 && test -z \"$(ls -A $BACKUPS)\"")
        .await;
    harness
        .until_true("its removal", |m| m.recovery.available_backups().count() == 0)
        .await;
    assert_refused(&mut harness, "restore r", "there is no base backup").await;
    harness.command("backup").await;
    harness.command("restore r").await;
    harness.command("reset").await;
    assert_refused(&mut harness, "restore r", "there is no base backup").await;
    harness.command("backup").await;
    harness.close().await;
}

async fn backup_by_hand_counts_only_when_complete(mut harness: Harness) {
    // As pg_basebackup leaves it while it waits for the WAL or for the disk.
    let unfinished = "cd $BACKUPS && pg_basebackup -D ../b -c fast --no-sync \
                      && mv ../b/backup_manifest ../b/backup_manifest.tmp && mv ../b mine";
    harness.command("archive on").await;
    harness.command(&format!("shell p {unfinished}")).await;
    harness
        .until_true("the listing", |m| m.archive.store.backups.contains_key("mine"))
        .await;
    assert_refused(&mut harness, "restore r", "there is no base backup").await;

    harness
        .command("shell p mv $BACKUPS/mine/backup_manifest.tmp $BACKUPS/mine/backup_manifest")
        .await;
    harness
        .command("shell p pg_basebackup -D $BACKUPS/bare -c fast --no-sync --no-manifest")
        .await;
    harness
        .until_true("both backups", |m| m.recovery.available_backups().count() == 2)
        .await;
    harness.close().await;
}
