//! Causes that resemble others. The lab must show the fact that distinguishes them, and offer no fix that would do harm.

use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};

use super::contents::{assert_identical, differences};
use super::known_errors::WRITE_WAL;
use super::steps::{Step, check, play, reload, run, steps, subscribe};
use super::symptoms::in_background;
use super::{findings, problems, until_cause, until_healthy};
use crate::support::harness::Harness;

everywhere! { WriterPlan::default();
    missing_column_gets_no_fix_that_leaves_old_rows_empty;
    new_primary_that_does_not_archive_is_reported;
    gzipped_archive_is_restored_and_its_gaps_are_found;
    open_transaction_is_not_blamed_on_the_slots_consumer;
    restore_with_a_wrong_path_is_quoted_and_not_rebuilt;
    standby_with_a_wrong_path_to_the_archive_is_quoted;
    missing_standby_signal_is_named;
    pending_restart_names_the_setting_until_the_restart;
    only_the_failing_one_of_two_namesakes_is_reported;
    lock_advice_names_the_table_of_the_process_that_it_names;
}

#[track_caller]
fn assert_evidence(diagnosis: &Diagnosis, value: &str) {
    assert!(diagnosis.evidence.concat().contains(value), "{value}: {diagnosis:#?}");
}

async fn until_no_findings(harness: &mut Harness, node: &str) {
    harness
        .until_lab("no findings", |lab| findings(lab, node).is_empty().then_some(()))
        .await;
}

/// This also shows that the comparison after a fix can fail.
async fn missing_column_gets_no_fix_that_leaves_old_rows_empty(mut harness: Harness) {
    let migration = "ALTER TABLE notes ADD active boolean NOT NULL DEFAULT true";
    let provoke = subscribe("SELECT", &format!("{migration}; INSERT INTO notes VALUES (2)"));
    assert_eq!(check(&mut harness, "column-missing", "x", provoke).await.fix, []);

    harness.psql("x", "ALTER TABLE notes ADD active boolean").await;
    harness.until_psql("x", "SELECT count(*) FROM notes", "2").await;
    assert_eq!(differences(&mut harness, "x", "p").await.unwrap().len(), 2);

    harness
        .psql("x", &format!("ALTER TABLE notes DROP active; {migration}"))
        .await;
    assert_identical(&mut harness, "x", "p").await;
    harness.close().await;
}

async fn new_primary_that_does_not_archive_is_reported(mut harness: Harness) {
    let setup = run(&[
        "sql s1 ALTER SYSTEM SET archive_mode = off",
        "archive on",
        "restart p",
        "backup",
        "archive switch",
    ]);
    let diagnosis = check(&mut harness, "archive-mode-off", "s1", setup).await;
    assert_eq!(diagnosis.state, Symptom::WouldNotArchive.word());

    harness.command("switchover s1").await;
    harness.assert_entry(EntryKind::RiskyRoleChange, Tone::Warn);
    let has_ended = |model: LabModel| {
        model
            .findings()
            .iter()
            .any(|found| found.symptom == Symptom::ArchiveEnds)
    };
    harness.until_true("the end of the archive", has_ended).await;
    harness.command("restore r").await;
    until_cause(&mut harness, "r", "archive-mode-off").await;

    let advised = run(&[
        "sql s1 ALTER SYSTEM SET archive_mode = on",
        "restart s1",
        "backup",
        "archive switch",
    ]);
    play(&mut harness, advised).await;
    until_no_findings(&mut harness, "s1").await;
    harness.close().await;
}

async fn gzipped_archive_is_restored_and_its_gaps_are_found(mut harness: Harness) {
    let gzip = "archive_command = 'gzip < %p > $ARCHIVE/%f.gz'";
    let setup = run(&[
        "archive on",
        "restart s1",
        "restart p",
        "backup",
        "switchover s1",
        "heartbeat off",
    ]);
    play(&mut harness, steps([reload("p", gzip), reload("s1", gzip), setup])).await;
    harness.quiesce_writer().await;
    play(
        &mut harness,
        run(&[
            "sql s1 CREATE TABLE public.late AS SELECT 1 AS n",
            "archive switch",
            "restore r",
        ]),
    )
    .await;
    assert_identical(&mut harness, "r", "s1").await;
    until_no_findings(&mut harness, "s1").await;

    // The new statistics make no claim about the file that is cut off.
    let damage = run(&[
        "sql s1 SELECT pg_stat_reset_shared('archiver')",
        "shell s1 truncate -s -20 $(ls $ARCHIVE/000000020*.gz | tail -n 1)",
    ]);
    play(&mut harness, damage).await;
    until_cause(&mut harness, "s1", "segments-missing").await;
    harness.close().await;
}

async fn open_transaction_is_not_blamed_on_the_slots_consumer(mut harness: Harness) {
    let hold = run(&[
        "set max_wal_size 2MB on p",
        "sql p:batch BEGIN; CREATE TABLE public.forgotten ()",
        WRITE_WAL,
        "shell p psql shop -c 'INSERT INTO notes VALUES (2)'",
    ]);
    let diagnosis = check(
        &mut harness,
        "slot-open-transaction",
        "p",
        steps([subscribe("SELECT", "SELECT"), hold]),
    )
    .await;
    let holder = "SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction' AND query ~ 'forgotten'";
    assert_evidence(&diagnosis, &harness.psql("p", holder).await);
    harness.close().await;
}

const WRONG_PATH: &str = "restore_command = 'cp $ARCHIVE/mistyped/%f %p'";

async fn restore_with_a_wrong_path_is_quoted_and_not_rebuilt(mut harness: Harness) {
    let provoke = run(&[
        "archive on",
        "restart p",
        "add r empty",
        "shell r pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -X none -c fast --no-sync && touch $PGDATA/recovery.signal",
        &format!("shell r echo \"{WRONG_PATH}\" >> $PGDATA/postgresql.auto.conf; pg_ctl start; true"),
    ]);
    let diagnosis = check(&mut harness, "checkpoint-missing", "r", provoke).await;
    assert_evidence(&diagnosis, "mistyped");
    assert_eq!((diagnosis.fix, diagnosis.lab_command), (vec![], None));
    harness.close().await;
}

async fn standby_with_a_wrong_path_to_the_archive_is_quoted(mut harness: Harness) {
    let provoke = steps([
        run(&["archive on", "restart p"]),
        vec![Step::UntilTrue(
            "s1",
            "SELECT status = 'streaming' FROM pg_stat_wal_receiver",
        )],
        reload("s1", WRONG_PATH),
        reload("s1", "primary_conninfo = ''"),
        run(&[WRITE_WAL]),
    ]);
    let diagnosis = check(&mut harness, "restore-command-fails", "s1", provoke).await;
    assert_evidence(&diagnosis, "mistyped");

    play(&mut harness, reload("s1", "restore_command = 'cp $ARCHIVE/%f %p'")).await;
    until_healthy(&mut harness, "s1").await;

    play(
        &mut harness,
        steps([reload("s1", WRONG_PATH), run(&["archive switch"])]),
    )
    .await;
    let diagnosis = until_cause(&mut harness, "s1", "restore-command-fails").await;
    assert_eq!(diagnosis.state, Symptom::NotRestoring.word());
    harness.close().await;
}

async fn missing_standby_signal_is_named(mut harness: Harness) {
    let copy = "pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -R -c fast --no-sync";
    harness.command("add c empty").await;
    harness
        .command(&format!("shell c {copy} && rm $PGDATA/standby.signal && pg_ctl start"))
        .await;
    let names_file = |lab: &Lab, node| {
        findings(lab, node)
            .iter()
            .any(|found| found.evidence.concat().contains("standby.signal"))
    };
    harness
        .until_lab("the file's name", |lab| names_file(lab, "c").then_some(()))
        .await;

    harness.command("promote s1").await;
    until_cause(&mut harness, "p", "own-history").await;
    assert!(!names_file(&harness.session.lab, "p"));
    harness.close().await;
}

async fn pending_restart_names_the_setting_until_the_restart(mut harness: Harness) {
    let diagnosis = check(
        &mut harness,
        "pending-restart",
        "s1",
        reload("s1", "max_connections = 300"),
    )
    .await;
    assert_evidence(&diagnosis, "max_connections = '150'");
    harness.command("restart s1").await;
    until_no_findings(&mut harness, "s1").await;

    play(&mut harness, reload("s1", "max_files_per_process = 500")).await;
    until_cause(&mut harness, "s1", "pending-restart").await;
    let undo = run(&[
        "sql s1 ALTER SYSTEM RESET max_files_per_process",
        "sql s1 SELECT pg_reload_conf()",
    ]);
    play(&mut harness, undo).await;
    until_no_findings(&mut harness, "s1").await;
    harness.close().await;
}

async fn only_the_failing_one_of_two_namesakes_is_reported(mut harness: Harness) {
    let provoke = steps([
        subscribe("CREATE DATABASE second", "SELECT"),
        run(&[
            "shell x psql second -c 'CREATE TABLE notes (id int PRIMARY KEY, note text)' -c 'INSERT INTO notes VALUES (2)' \
             -c \"CREATE SUBSCRIPTION sub CONNECTION 'host=$P_HOST port=$P_PORT dbname=shop user=replab' PUBLICATION pub \
             WITH (slot_name = second, copy_data = false)\"",
            "shell p psql shop -c 'INSERT INTO notes VALUES (2)'",
        ]),
        vec![Step::UntilTrue(
            "x",
            "SELECT max(apply_error_count) > 4 FROM pg_stat_subscription_stats",
        )],
    ]);
    assert_evidence(&check(&mut harness, "duplicate-key", "x", provoke).await, "second");
    assert_eq!(problems(&harness.session.lab, "x").len(), 1);
    harness.close().await;
}

/// One session waits for a table of the lab's database, and two wait for one in another database.
async fn lock_advice_names_the_table_of_the_process_that_it_names(mut harness: Harness) {
    let provoke = steps([
        run(&[
            "sql p:open BEGIN; LOCK public.customers",
            "shell p psql postgres -c 'CREATE TABLE invoices ()'",
        ]),
        in_background("p", "psql -c \"TABLE customers\""),
        in_background("p", "psql postgres -c \"BEGIN; LOCK invoices; SELECT pg_sleep(600)\""),
        vec![Step::UntilTrue(
            "p",
            "SELECT bool_or(wait_event = 'PgSleep') FROM pg_stat_activity",
        )],
        in_background(
            "p",
            "psql postgres -c \"TABLE invoices\" & psql postgres -c \"TABLE invoices\"",
        ),
    ]);
    check(&mut harness, "lock", "p", provoke).await;

    let holder = harness
        .psql("p", "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        .await;
    let of_holder = |model: LabModel| {
        model.findings().into_iter().find_map(|found| match found.cause {
            replab_control::diagnosis::findings::Cause::Lock(lock) if lock.pid.to_string() == holder => {
                Some(lock.clone())
            }
            _ => None,
        })
    };
    let lock = harness.until("the holder with more waiters", of_holder).await;
    assert_eq!(lock.waiting, 2);
    assert!(lock.table.starts_with("public.invoices"), "{lock:?}");
    harness.close().await;
}
