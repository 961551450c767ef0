//! The WAL archive on real servers: the lab's reports against `psql`, and against the files that a shell sees.

use replab_cluster::symptom::Symptom;
use replab_data::archive::ArchiveMode;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_lesson::condition::Condition;
use rustix::process::Signal;

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};
use crate::support::harness::Harness;
use crate::support::journal::{HasJournal as _, finding, result_of};

everywhere! { WriterPlan { paused: true, ..WriterPlan::default() };
    archiving_is_turned_on_for_old_and_new_nodes [as_processes: Short, in_docker_18: Extended];
    failover_leaves_a_hole_unless_standbys_archive;
    standby_catches_up_from_the_archive [as_processes: Short];
    full_store_stops_archiving [in_docker_18: Extended];
    archiving_by_hand_is_watched;
}

async fn until_holds(harness: &mut Harness, condition: &str) {
    let condition: Condition = condition.parse().unwrap();
    harness
        .until_true(&condition.text, |m| condition.holds_with_value(m.state()).0)
        .await;
}

async fn run_all(harness: &mut Harness, commands: &[&str]) {
    for command in commands {
        harness.command(command).await;
    }
}

async fn write_rows(harness: &mut Harness, count: u64) {
    let wanted = harness.model().ledger.counts().acked + count;
    harness.command(&format!("write {count}")).await;
    until_holds(harness, &format!("acked = {wanted}")).await;
}

/// Compares the lab's listing with `ls`.
async fn assert_listed(harness: &mut Harness, node: &str) {
    let count = harness.model().archive.store.segment_count();
    harness
        .command(&format!(
            "shell {node} test $(ls \"$ARCHIVE\" | grep -c '^[0-9A-F]*$') = {count}"
        ))
        .await;
}

#[lab_test(multi_thread)]
async fn archive_faults_leave_writes_unarchived_until_healed() {
    let topology = Topology {
        archive: ArchiveMode::On,
        ..Topology::primary_with_standbys(0)
    };
    let writer = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::of_processes(topology, writer).await else {
        return;
    };

    let lab = &mut harness;
    write_rows(lab, 10).await;
    until_holds(lab, "unarchived_writes = 10").await;
    lab.command("archive switch").await;
    assert_eq!(lab.model().unarchived_writes(), Some(0));
    write_rows(lab, 20).await;
    run_all(lab, &["archive switch", "archive lose", "archive fail"]).await;
    write_rows(lab, 7).await;
    lab.command("archive switch").await;
    assert_eq!(lab.tones(&result_of("archive switch")).last(), Some(&Tone::Warn));
    assert_eq!(
        (lab.model().unarchived_writes(), lab.model().faults().len()),
        (Some(27), 2)
    );
    until_holds(lab, "archiver(p) = failing").await;
    assert_eq!(
        lab.psql("p", "SELECT failed_count > 0 FROM pg_stat_archiver").await,
        "t"
    );
    lab.command("archive heal p").await;
    until_holds(lab, "archive_holes = 1").await;
    assert_eq!(lab.model().unarchived_writes(), Some(27), "a restore stops at the hole");
    lab.command("heal").await;
    assert_eq!(
        (lab.model().unarchived_writes(), lab.model().faults().len()),
        (Some(0), 0)
    );
    assert_listed(lab, "p").await;
    harness.close().await;
}

async fn archiving_is_turned_on_for_old_and_new_nodes(mut harness: Harness) {
    let lab = &mut harness;
    assert!(
        lab.try_command("archive switch")
            .await
            .unwrap_err()
            .contains("archiving is off")
    );
    run_all(lab, &["stop s2", "archive always"]).await;
    lab.assert_mentions("`restart p`, `restart s1`");
    run_all(
        lab,
        &[
            "restart p",
            "start s2",
            "add s3",
            "add x fresh",
            "stop s1",
            "rejoin s1 rebuild",
        ],
    )
    .await;
    for node in ["p", "s1", "s2", "s3"] {
        assert_eq!(lab.psql(node, "SHOW archive_mode").await, "always", "{node}");
    }

    until_holds(lab, "archive_mode(x) = off").await;
    lab.command("shell s3 pg_basebackup -D \"$BACKUPS/by hand\" -h $P_HOST -p $P_PORT -c fast --no-sync")
        .await;
    write_rows(lab, 5).await;
    lab.command("archive switch").await;
    lab.until_true("the backup", |m| {
        m.restorable().is_some_and(|r| r.backup.as_deref() == Some("by hand"))
    })
    .await;
    assert!(lab.model().archive.store.backups["by hand"].bytes > 10 << 20);
    assert_eq!(lab.model().unarchived_writes(), Some(0));

    // All four archive the same segments, and none takes the others' files for a conflict.
    for node in ["s1", "s2", "s3"] {
        lab.until_psql(
            node,
            "SELECT archived_count > 0, failed_count FROM pg_stat_archiver",
            "t|0",
        )
        .await;
    }

    run_all(lab, &["archive off", "restart p"]).await;
    assert_eq!(lab.psql("p", "SHOW archive_mode").await, "off");
    run_all(
        lab,
        &[
            "reset",
            "shell s1 touch \"$ARCHIVE/.x\" && test -z \"$(ls \"$ARCHIVE\")$(ls \"$BACKUPS\")\"",
        ],
    )
    .await;
    assert!(!lab.model().has_archive() && lab.model().archive.store.backups.is_empty());
    harness.close().await;
}

async fn failover_leaves_a_hole_unless_standbys_archive(mut harness: Harness) {
    let lab = &mut harness;
    for (mode, holes, unarchived) in [("on", 2, 25), ("always", 0, 0)] {
        run_all(
            lab,
            &[
                "reset",
                &format!("archive {mode}"),
                "restart p",
                "restart s1",
                "stop s2",
            ],
        )
        .await;
        write_rows(lab, 3).await;
        run_all(lab, &["archive switch", "archive fail"]).await;
        for _ in 0..2 {
            write_rows(lab, 10).await;
            lab.command("archive switch").await;
        }

        let end = lab.psql("p", "SELECT pg_current_wal_lsn()").await;
        lab.until_psql("s1", &format!("SELECT pg_last_wal_replay_lsn() > '{end}'"), "t")
            .await;
        run_all(lab, &["kill p", "promote s1"]).await;
        lab.until_true("the writer on s1", |m| m.writer.plan.target == m.primary)
            .await;
        write_rows(lab, 5).await;
        lab.command("archive switch").await;
        assert_eq!(lab.psql("s1", "SELECT failed_count FROM pg_stat_archiver").await, "0");
        assert_eq!(lab.model().archive.store.missing_segment_count(), holes, "{mode}");
        assert_eq!(lab.model().unarchived_writes(), Some(unarchived), "{mode}");
        let has_hole = |m: LabModel| has_symptom(m, Symptom::CannotRestore);
        lab.until_true(mode, |m| has_hole(m) == (holes > 0)).await;
        assert_listed(lab, "s1").await;

        // The old primary is down, and has the working command when it returns.
        run_all(lab, &["archive heal p", "rejoin p"]).await;
        until_holds(lab, "faults = 1").await;
    }

    harness.close().await;
}

async fn standby_catches_up_from_the_archive(mut harness: Harness) {
    let lab = &mut harness;
    run_all(
        lab,
        &[
            "archive on",
            "restart p",
            "set wal_keep_size 0",
            "set max_slot_wal_keep_size 1MB",
            "stop s1",
        ],
    )
    .await;

    for _ in 0..5 {
        write_rows(lab, 10).await;
        lab.command("archive switch").await;
    }

    lab.psql("p", "CHECKPOINT").await;
    until_holds(lab, "slot_status(s1) = lost").await;
    lab.until_mentioned("`archive fetch s1`").await;
    run_all(lab, &["set max_slot_wal_keep_size -1 on p", "start s1"]).await;
    assert_eq!(lab.psql("s1", "SELECT count(*) FROM replab.writes").await, "0");
    until_holds(lab, "wal_source(s1) = none").await;

    // Without a link it stays with the archive, so that this state can be seen.
    run_all(lab, &["refuse p s1", "archive fetch s1"]).await;
    lab.until_psql("s1", "SELECT count(*) FROM replab.writes", "50").await;
    until_holds(lab, "wal_source(s1) = archive").await;
    lab.command("heal").await;
    until_holds(lab, "wal_source(s1) = stream").await;
    until_holds(lab, "slot_status(s1) = reserved").await;
    until_holds(lab, "fetched_segments(s1) >= 5").await;
    write_rows(lab, 1).await;
    lab.until_psql("s1", "SELECT count(*) FROM replab.writes", "51").await;
    lab.command("archive fetch s1 off").await;
    assert_eq!(lab.psql("s1", "SHOW restore_command").await, "");
    harness.close().await;
}

async fn full_store_stops_archiving(mut harness: Harness) {
    let lab = &mut harness;
    run_all(
        lab,
        &["archive on", "restart p", "archive limit 3MB", "set archive_timeout 1s"],
    )
    .await;

    // The heartbeat stops when the store is full, so it may have completed its last segment before the store is marked.
    let store = lab.session.context.runtime.store_path();
    let is_marked = format!("SELECT (pg_stat_file($${store}/wal/.full$$, true)).size IS NOT NULL");
    lab.until_psql("p", &is_marked, "t").await;
    write_rows(lab, 1).await;
    until_holds(lab, "archiver(p) = failing").await;
    lab.until_entry(finding("p", Symptom::NotArchiving), Tone::Warn).await;
    assert!(!lab.model().heartbeat, "it would fill a segment each second");
    let count = lab.model().archive.store.segment_count();
    assert!((3..=4).contains(&count), "{count}");
    write_rows(lab, 5).await;
    run_all(lab, &["set archive_timeout 0", "archive switch"]).await;
    assert_eq!(lab.model().archive.store.segment_count(), count);
    assert_listed(lab, "p").await;

    // After three failures an archiver sleeps for a minute.
    let failed = lab.psql("p", "SELECT failed_count + 2 FROM pg_stat_archiver").await;
    run_all(lab, &["write 1", "archive switch"]).await;
    until_holds(lab, &format!("archive_failures(p) >= {failed}")).await;
    let asked = lab.model().shared.now;
    lab.command("archive limit 1GB").await;
    until_holds(lab, "archive_waiting(p) = 0").await;
    assert!(
        lab.model().shared.now.ms_since(asked) < 20_000,
        "the archiver wasn't woken"
    );
    harness.close().await;
}

async fn archiving_by_hand_is_watched(mut harness: Harness) {
    let lab = &mut harness;
    lab.psql("p", "ALTER SYSTEM SET archive_mode = on").await;
    run_all(
        lab,
        &[
            "set archive_command 'cp %p nowhere/%f' on p",
            "restart p",
            "archive switch",
        ],
    )
    .await;
    until_holds(lab, "archiver(p) = failing").await;
    assert!(has_symptom(lab.model(), Symptom::NotArchiving));
    assert!(lab.model().faults().is_empty() && lab.model().unarchived_writes().is_none());
    lab.command("set archive_command 'true' on p").await;
    until_holds(lab, "archiver(p) = working").await;
    run_all(
        lab,
        &[
            "set archive_command 'no-such-program' on p",
            "sql p SELECT txid_current(), pg_switch_wal()",
        ],
    )
    .await;
    lab.until_true("a problem", |m| has_symptom(m, Symptom::NotArchiving))
        .await;
    harness.close().await;
}

fn has_symptom(model: LabModel, symptom: Symptom) -> bool {
    model.findings().iter().any(|found| found.symptom == symptom)
}

fn store_is_gone_after_kill_and_clean(backend: Backend) {
    let _turn = crate::support::env::lock_leftovers();
    let Some(env) = TestEnv::on(backend) else { return };
    let mut lab = BackgroundLab::start(&env, &["--standbys", "1", "--archive", "always"]);
    for command in ["archive switch", "shell s1 ls \"$ARCHIVE\"/0*"] {
        let done = env.replab(&["do", command]).output().unwrap();
        assert!(done.status.success(), "{done:?}");
    }

    lab.terminate(Signal::KILL);
    let left = env.leftovers(&lab.lab);
    let has_volume = left.iter().any(|one| one.starts_with("volume"));
    assert!(
        !left.is_empty() && has_volume != matches!(backend, Backend::Process),
        "{left:?}"
    );
    assert!(env.replab(&["clean", &lab.lab]).output().unwrap().status.success());
    env.assert_gone(&[lab.lab.clone()].into());
}

#[lab_test(extended)]
fn store_of_killed_processes_is_cleaned() {
    store_is_gone_after_kill_and_clean(Backend::Process);
}

#[lab_test(short)]
fn store_of_killed_containers_is_cleaned() {
    store_is_gone_after_kill_and_clean(Backend::Docker(18));
}
