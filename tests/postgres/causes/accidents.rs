//! Accidents from public reports: what the lab says about them, and that its own commands do no harm afterwards.

use replab_cluster::archive::archiver::ArchiverState;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::nodes::sample::Role;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;

use super::known_errors::WRITE_WAL;
use super::{problems, until_cause, until_healthy};
use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, finding, result_of};

everywhere! { WriterPlan::default();
    standby_that_was_a_primary_has_diverged [as_processes: Ci];
    switchover_after_a_restore_in_place_leaves_one_primary;
    restore_without_a_label_does_not_take_the_clients;
    restore_over_a_standby_does_not_take_the_clients;
    clone_with_an_inherited_target_does_not_take_the_clients;
    failed_start_is_no_clean_stop [in_docker_18: Short];
    panic_is_no_stop_by_hand [in_docker_18: Extended];
    database_that_a_restore_cannot_open_is_named;
    missing_history_file_ends_what_is_restorable;
    archiver_that_stores_nothing_is_reported;
    archiver_that_has_ended_is_broken_before_it_counts_as_stalled;
    restart_warns_of_a_standby_that_streams_only_for_moments;
    rewound_standby_names_the_slot_that_it_waits_for;
    commands_fail_at_once_when_waiting_is_useless;
    role_changes_fail_if_the_new_upstream_refuses_its_standbys;
    switchover_fails_if_the_old_primary_does_not_start;
    rejoin_leaves_a_standby_running_whose_login_is_refused;
    fix_for_a_clone_removes_the_target_that_promoted_it;
    follow_all_names_a_standby_that_does_not_stream_yet;
    rewind_to_an_older_timeline_leaves_no_trace_of_the_newer;
    rejoin_counts_the_rows_of_a_standby_that_cannot_restart;
    deleted_rows_are_not_blamed_on_replication;
    switchover_works_without_the_labs_schema;
    files_shows_a_line_that_another_file_overrides;
    pg_ctl_shows_why_a_standby_did_not_start [in_docker_18: Extended];
    restore_that_pauses_at_a_raised_setting_is_not_healthy;
    cause_is_found_whatever_the_format_of_the_log;
    full_archive_is_no_full_data_disk;
    fix_for_a_former_primary_saves_its_data;
    fix_for_a_restore_that_shuts_down_keeps_the_dropped_table;
}

const IN_RECOVERY: &str = "SELECT pg_is_in_recovery()";
const ROWS: &str = "SELECT count(*) FROM replab.writes";

async fn run(harness: &mut Harness, commands: &[&str]) {
    for command in commands {
        harness.command(command).await;
    }
}

async fn take_backup(harness: &mut Harness) {
    run(harness, &["archive on", "restart p", "backup"]).await;
}

/// The line of `sh` that replaces a node's data with the backup b1, to be restored with these further settings.
fn fill_from_backup(settings: &[&str]) -> String {
    let lines: String = settings.iter().map(|line| format!(" \"{line}\"")).collect();
    format!(
        "rm -rf $PGDATA/* && cp -R $BACKUPS/b1/. $PGDATA && cd $PGDATA && touch recovery.signal && \
         printf '%s\\n' \"restore_command = 'cp $ARCHIVE/%f %p'\"{lines} >> postgresql.auto.conf"
    )
}

async fn until_more_writes(harness: &mut Harness) {
    let acked = harness.model().ledger.counts().acked;
    let has_more = |model: LabModel| model.ledger.counts().acked > acked + 10;
    harness.until_true("more writes", has_more).await;
}

/// Checks with plain SQL that the clients write to p, and not to `other`.
async fn assert_clients_stay_on_p(harness: &mut Harness, other: &str) {
    let has_seen = |model: LabModel| model.node(&name(other)).unwrap().role() == Some(Role::Primary);
    harness.until_true("its promotion", has_seen).await;
    until_more_writes(harness).await;

    let before = [harness.psql("p", ROWS).await, harness.psql(other, ROWS).await];
    until_more_writes(harness).await;
    assert_ne!(harness.psql("p", ROWS).await, before[0], "{}", harness.journal());
    assert_eq!(harness.psql(other, ROWS).await, before[1], "{}", harness.journal());
    assert_eq!(harness.model().primary, Some(name("p")));
}

async fn restore_without_a_label_does_not_take_the_clients(mut harness: Harness) {
    take_backup(&mut harness).await;
    let fill = fill_from_backup(&["archive_mode = off"]);
    let restore = format!("shell r {fill} && rm backup_label && pg_ctl start");
    run(&mut harness, &["archive switch", "add r empty", &restore]).await;

    assert_clients_stay_on_p(&mut harness, "r").await;
    assert!(harness.model().is_restored_copy(&name("r")), "{}", harness.journal());
    harness.close().await;
}

async fn restore_over_a_standby_does_not_take_the_clients(mut harness: Harness) {
    take_backup(&mut harness).await;
    harness.command("archive switch").await;
    until_more_writes(&mut harness).await;
    let fill = fill_from_backup(&["archive_mode = off"]);
    let restore = format!("shell s1 pg_ctl stop && {fill} && rm backup_label && pg_ctl start");
    harness.command(&restore).await;

    assert_clients_stay_on_p(&mut harness, "s1").await;
    harness.close().await;
}

async fn clone_with_an_inherited_target_does_not_take_the_clients(mut harness: Harness) {
    let target =
        "printf '%s\\n' 'recovery_target_name = once' 'recovery_target_action = promote' >> $PGDATA/postgresql.conf";
    let clone = "pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -R -c fast --no-sync && pg_ctl start";
    let setup = [
        &format!("shell p {target}"),
        "restart p",
        "add c empty",
        &format!("shell c {clone}"),
    ];
    run(&mut harness, &setup).await;
    harness.until_entry(finding("c", Symptom::HasTarget), Tone::Warn).await;
    harness.assert_mentions("recovery_target_name = 'once'");

    // The lab's own clone doesn't inherit it.
    run(
        &mut harness,
        &["add s3", "sql p SELECT pg_create_restore_point('once')"],
    )
    .await;
    assert_clients_stay_on_p(&mut harness, "c").await;
    assert_eq!(problems(&harness.session.lab, "c")[0].state, "second primary");
    assert_eq!(harness.psql("s3", IN_RECOVERY).await, "t");
    harness.close().await;
}

async fn switchover_after_a_restore_in_place_leaves_one_primary(mut harness: Harness) {
    take_backup(&mut harness).await;
    until_more_writes(&mut harness).await;
    let time = harness.psql("p", "SELECT now()").await;
    until_more_writes(&mut harness).await;

    let fill = fill_from_backup(&[
        &format!("recovery_target_time = '{time}'"),
        "recovery_target_action = promote",
    ]);
    let restore = format!("shell p pg_ctl stop && {fill} && pg_ctl start");
    run(&mut harness, &["archive switch", "stop s2", &restore]).await;
    harness.until_psql("p", IN_RECOVERY, "f").await;
    let has_diverged = |lab: &_| problems(lab, "s1").iter().find(|one| one.state == "diverged").cloned();
    harness.until_lab("s1 to have diverged", has_diverged).await;

    run(&mut harness, &["rejoin s1", "switchover s1"]).await;
    until_more_writes(&mut harness).await;
    let rows = harness.psql("s1", ROWS).await;
    harness
        .until_psql("p", &format!("SELECT pg_is_in_recovery() AND ({ROWS}) >= {rows}"), "t")
        .await;
    assert_eq!(harness.model().primary, Some(name("s1")));
    harness.close().await;
}

async fn failed_start_is_no_clean_stop(mut harness: Harness) {
    take_backup(&mut harness).await;
    let fill = fill_from_backup(&["archive_mode = off", "recovery_target = immediate"]);
    let restore = format!("shell r {fill} && pg_ctl start");
    run(&mut harness, &["archive switch", "add r empty", &restore]).await;
    harness
        .until_true("the copy", |m| m.count(&EntryKind::RestoredByHand(name("r"))) > 0)
        .await;

    let retarget = "sed -i \"s/^recovery_target .*/recovery_target_time = '2099-01-01'/\" $PGDATA/postgresql.auto.conf";
    let restart = format!("shell r pg_ctl stop && {retarget}; pg_ctl start; true");
    harness.command(&restart).await;
    harness
        .until_mentioned("recovery ended before configured recovery target")
        .await;
    let exits = harness.tones(&EntryKind::Exited(name("r")));
    assert_eq!(
        exits.iter().filter(|tone| **tone == Tone::Warn).count(),
        1,
        "{}",
        harness.journal()
    );
    harness.close().await;
}

async fn panic_is_no_stop_by_hand(mut harness: Harness) {
    harness.command("shell p pg_ctl restart").await;

    // Unlike `rm -r`, renaming is atomic, so the server can't create a file in between.
    harness.command("shell p mv $PGDATA/pg_wal $PGDATA/removed").await;
    let use_wal = "shell p psql -c 'SELECT pg_switch_wal()' -c CHECKPOINT; true";
    harness.command(use_wal).await;
    let diagnosis = until_cause(&mut harness, "p", "checkpoint-missing").await;
    assert_eq!(
        (diagnosis.fix, diagnosis.lab_command),
        (vec![], None),
        "p has nobody to copy"
    );
    harness.until_mentioned("required WAL directory").await;
    assert!(!harness.mentions("immediate"), "{}", harness.journal());
    harness.close().await;
}

async fn database_that_a_restore_cannot_open_is_named(mut harness: Harness) {
    harness.command("shell p createdb shop").await;
    take_backup(&mut harness).await;
    harness.quiesce_writer().await;
    run(&mut harness, &["heartbeat off", "sql p CREATE TABLE old (n int)"]).await;
    let drop = "DROP TABLE old; SELECT pg_current_xact_id()";
    let xid = harness.psql("p", drop).await.lines().last().unwrap().to_owned();
    let time = harness.psql("p", "SELECT now()").await;
    run(&mut harness, &["shell p dropdb shop", "archive switch"]).await;

    harness.command(&format!("restore r to {time}")).await;
    assert!(harness.psql_in("shop", "r", "SELECT 1", |_| ()).await.is_err());
    let restored = result_of(&format!("restore r to {time}"));
    harness.assert_mentions_in(&restored, "shop");
    harness.assert_entry(restored, Tone::Bad);
    assert!(!harness.mentions("`promote r`"), "{}", harness.journal());

    harness.command("restore r2 to before drop").await;
    harness.assert_mentions(&format!("transaction {xid},"));
    harness.close().await;
}

async fn missing_history_file_ends_what_is_restorable(mut harness: Harness) {
    let setup = [
        "archive on",
        "restart s1",
        "restart s2",
        "restart p",
        "backup",
        "archive switch",
    ];
    run(&mut harness, &setup).await;
    let promotions = ["archive fail s1", "kill p", "promote s1", "follow s2 s1"];
    run(&mut harness, &promotions).await;
    until_more_writes(&mut harness).await;
    run(&mut harness, &["kill s1", "promote s2"]).await;
    until_more_writes(&mut harness).await;
    harness.quiesce_writer().await;
    harness.command("archive switch").await;

    until_cause(&mut harness, "s2", "history-file-missing").await;
    harness.until_mentioned("00000002.history").await;
    assert_ne!(harness.model().unarchived_writes(), Some(0));
    run(&mut harness, &["restore r", "restore r3 timeline 3"]).await;
    let rows = harness.psql("s2", ROWS).await;
    assert_ne!(harness.psql("r", ROWS).await, rows);
    assert_eq!(harness.psql("r3", ROWS).await, rows);
    harness.assert_mentions_in(&result_of("restore r"), "00000002.history");
    harness.close().await;
}

async fn archiver_that_stores_nothing_is_reported(mut harness: Harness) {
    let set_command = |command: &str| {
        format!("shell p psql -c \"ALTER SYSTEM SET archive_command = '{command}'\" -c 'SELECT pg_reload_conf()'")
    };
    let switch = "sql p SELECT pg_switch_wal()";
    run(&mut harness, &["archive on", "restart p", &set_command("true"), switch]).await;
    harness.until_entry(finding("p", Symptom::NotStored), Tone::Warn).await;

    run(&mut harness, &[&set_command("cp %p $ARCHIVE/%f"), switch]).await;
    let is_over = |model: LabModel| model.findings().iter().all(|found| found.symptom != Symptom::NotStored);
    harness.until_true("the warning to end", is_over).await;
    harness.close().await;
}

async fn rewound_standby_names_the_slot_that_it_waits_for(mut harness: Harness) {
    run(&mut harness, &["remove s2", "refuse p s1"]).await;
    until_more_writes(&mut harness).await;
    run(
        &mut harness,
        &["stop p", "heal p s1", "promote s1", "sql s1 CHECKPOINT"],
    )
    .await;
    until_more_writes(&mut harness).await;
    let rewind = "pg_rewind -D $PGDATA -R --source-server \"host=$S1_HOST port=$S1_PORT\"";
    // To become consistent, p must stream what s1 wrote after its WAL was copied. That may be nothing.
    let remove_new_wal = "rm $PGDATA/pg_wal/000000020*";
    harness
        .command(&format!("shell p {rewind} && {remove_new_wal} && ! pg_ctl start -t 2"))
        .await;

    harness.until_mentioned("replication slot \"s1\" does not exist").await;
    for line in until_cause(&mut harness, "p", "slot-missing").await.fix {
        harness.command(&format!("shell {} {}", line.node, line.script)).await;
    }
    until_healthy(&mut harness, "p").await;
    harness.close().await;
}

/// Without the checks, each of these would end in a timeout, whose message differs.
async fn commands_fail_at_once_when_waiting_is_useless(mut harness: Harness) {
    harness
        .command("shell s2 sed -i /replication/d $PGDATA/pg_hba.conf; pg_ctl reload")
        .await;
    let why = harness.try_command("follow s1 s2").await.unwrap_err();
    assert!(
        why.contains("s1 can't stream from s2") && why.contains("no pg_hba.conf entry"),
        "{why}"
    );

    harness.command("file s1 postgresql.conf hot_standby = off").await;
    let why = harness.try_command("restart s1").await.unwrap_err();
    assert!(why.contains("Hot standby mode is disabled"), "{why}");

    harness.command("rejoin s1").await;
    until_healthy(&mut harness, "s1").await;
    harness.close().await;
}

async fn role_changes_fail_if_the_new_upstream_refuses_its_standbys(mut harness: Harness) {
    harness
        .command("shell s1 sed -i /replication/d $PGDATA/pg_hba.conf; pg_ctl reload")
        .await;
    let why = harness.try_command("follow all s1").await.unwrap_err();
    assert!(why.contains("no pg_hba.conf entry"), "{why}");

    harness
        .until_true("the new upstream", |m| {
            m.count(&EntryKind::UpstreamChanged(name("s2"))) > 0
        })
        .await;
    harness.command("follow s2 p").await;
    let why = harness.try_command("switchover s1").await.unwrap_err();
    for part in [
        "p can't stream from s1",
        "s2 can't stream from s1",
        "no pg_hba.conf entry",
    ] {
        assert!(why.contains(part), "{why}\n{}", harness.journal());
    }

    until_more_writes(&mut harness).await;
    assert_eq!(harness.model().primary, Some(name("s1")));
    assert_eq!(harness.model().handovers.last().unwrap().phase_times().repoint_ms, None);
    for line in until_cause(&mut harness, "s2", "hba-no-entry").await.fix {
        harness.command(&format!("shell {} {}", line.node, line.script)).await;
    }
    until_healthy(&mut harness, "s2").await;
    until_healthy(&mut harness, "p").await;
    harness.close().await;
}

async fn switchover_fails_if_the_old_primary_does_not_start(mut harness: Harness) {
    harness
        .command("shell p echo 'shared_bufers = 1GB' >> $PGDATA/postgresql.conf")
        .await;
    let why = harness.try_command("switchover s1").await.unwrap_err();
    assert!(why.contains("shared_bufers"), "{why}");
    harness.command("heal").await;
    harness.assert_entry(EntryKind::NotHealed, Tone::Warn);
    harness.assert_mentions("`why p`");
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "f");
    harness.close().await;
}

async fn rejoin_leaves_a_standby_running_whose_login_is_refused(mut harness: Harness) {
    run(
        &mut harness,
        &["sql p ALTER ROLE replab_repl PASSWORD 'other'", "restart s1"],
    )
    .await;
    harness.assert_entry(result_of("restart s1"), Tone::Warn);
    until_cause(&mut harness, "s1", "password-changed").await;

    let why = harness.try_command("rejoin s1").await.unwrap_err();
    assert!(why.contains("p refuses s1: password authentication failed"), "{why}");
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "t");
    harness.close().await;
}

async fn fix_for_a_clone_removes_the_target_that_promoted_it(mut harness: Harness) {
    let setup = [
        "sql p ALTER SYSTEM SET recovery_target = immediate",
        "sql p ALTER SYSTEM SET recovery_target_action = promote",
        "add c empty",
        "shell c pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -R -c fast --no-sync && pg_ctl start",
    ];
    run(&mut harness, &setup).await;
    let diagnosis = until_cause(&mut harness, "c", "own-history").await;
    assert!(
        diagnosis.explanation.contains("recovery_target = 'immediate'"),
        "{diagnosis:?}"
    );
    assert!(!harness.mentions("standby.signal"), "{}", harness.journal());

    for line in diagnosis.fix {
        harness.command(&format!("shell {} {}", line.node, line.script)).await;
    }
    until_healthy(&mut harness, "c").await;
    assert_eq!(harness.psql("c", IN_RECOVERY).await, "t");
    harness.close().await;
}

async fn follow_all_names_a_standby_that_does_not_stream_yet(mut harness: Harness) {
    run(&mut harness, &["refuse s1 s2", "follow all s1"]).await;
    harness.assert_mentions("`why s2`");
    harness.close().await;
}

async fn rewind_to_an_older_timeline_leaves_no_trace_of_the_newer(mut harness: Harness) {
    let rewind = "pg_rewind -D $PGDATA -R --source-server \"host=$P_HOST port=$P_PORT\"";
    harness.command("promote s1").await;
    until_more_writes(&mut harness).await;
    harness
        .command(&format!("shell s1 pg_ctl stop && {rewind} && pg_ctl start"))
        .await;
    harness
        .until_entry(EntryKind::DataReplaced(name("s1")), Tone::Plain)
        .await;

    // Without a WAL receiver, the lab goes by the files.
    harness.command("stop p").await;
    let timeline_without_receiver = |model: LabModel| {
        let sample = model.node(&name("s1"))?.sample.as_ref()?;
        sample.receiver.is_none().then_some(sample.timeline)
    };
    assert_eq!(harness.until("the stream to end", timeline_without_receiver).await, 1);
    harness.close().await;
}

async fn standby_that_was_a_primary_has_diverged(mut harness: Harness) {
    harness
        .command("shell s1 pg_ctl stop && rm $PGDATA/standby.signal && pg_ctl start")
        .await;
    harness
        .until_entry(EntryKind::SecondPrimary(name("s1")), Tone::Bad)
        .await;
    harness.psql("s1", "CREATE TABLE public.own ()").await;
    harness
        .command("shell s1 pg_ctl stop && touch $PGDATA/standby.signal && pg_ctl start")
        .await;

    harness.until_entry(EntryKind::Diverged(name("s1")), Tone::Bad).await;
    assert_eq!(problems(&harness.session.lab, "s1")[0].state, "diverged");
    harness.command("rejoin s1").await;
    assert_eq!(
        harness.psql("s1", "SELECT to_regclass('public.own') IS NULL").await,
        "t"
    );
    until_healthy(&mut harness, "s1").await;
    harness.close().await;
}

async fn rejoin_counts_the_rows_of_a_standby_that_cannot_restart(mut harness: Harness) {
    harness.command("stop s1").await;
    until_more_writes(&mut harness).await;
    harness.quiesce_writer().await;
    run(&mut harness, &["stop p", "start s1", "promote s1"]).await;
    let mut rows = Vec::new();
    for node in ["s2", "s1"] {
        rows.push(harness.psql(node, ROWS).await.parse::<u64>().unwrap());
    }

    run(&mut harness, &["shell s2 rm -r $PGDATA/pg_twophase", "rejoin s2"]).await;
    let discarded = harness.model().rejoins[0].2.discarded_rows.clone().unwrap();
    assert_eq!(replab_data::work::write_ids::count_ids(&discarded), rows[0] - rows[1]);
    harness.close().await;
}

async fn deleted_rows_are_not_blamed_on_replication(mut harness: Harness) {
    until_more_writes(&mut harness).await;
    run(&mut harness, &["sql p TRUNCATE replab.writes", "verify"]).await;
    harness.assert_mentions_in(&result_of("verify"), "deleted");

    harness.command("switchover s1").await;
    until_more_writes(&mut harness).await;
    let delete = "DELETE FROM replab.writes WHERE ctid IN (SELECT ctid FROM replab.writes LIMIT 3)";
    harness.psql("s1", delete).await;
    let counted = "SELECT n_tup_del FROM pg_stat_user_tables WHERE relname = 'writes'";
    harness.until_psql("s1", counted, "3").await;
    harness.command("verify").await;
    harness.assert_mentions_in(&result_of("verify"), "DELETE");
    harness.assert_mentions_in(&result_of("verify"), "3 rows");
    assert!(!harness.mentions("asynchronous"), "{}", harness.journal());
    harness.close().await;
}

async fn switchover_works_without_the_labs_schema(mut harness: Harness) {
    harness.command("sql p DROP SCHEMA replab CASCADE").await;
    until_cause(&mut harness, "p", "clients-table-missing").await;
    harness.command("switchover s1").await;
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "f");
    assert_eq!(harness.psql("p", IN_RECOVERY).await, "t");
    harness.close().await;
}

async fn files_shows_a_line_that_another_file_overrides(mut harness: Harness) {
    let commands = [
        "set work_mem 8MB on p",
        "file p postgresql.conf work_mem = 16MB",
        "files p",
    ];
    run(&mut harness, &commands).await;

    let (_, files) = harness.model().node(&name("p")).unwrap().files.clone().unwrap();
    let rows = files
        .rows
        .iter()
        .map(|row| [0, 2, 5].map(|n| row[n].as_deref().unwrap()));
    let of_work_mem: Vec<[&str; 3]> = rows.filter(|row| row[1].starts_with("work_mem")).collect();
    let expected = [
        ["postgresql.auto.conf", "work_mem = 8MB", ""],
        [
            "postgresql.conf",
            "work_mem = 16MB",
            "overridden by postgresql.auto.conf",
        ],
    ];
    assert_eq!(of_work_mem, expected);
    harness.close().await;
}

/// The exit code of PostgreSQL 18's `pg_ctl` is 0 then.
async fn pg_ctl_shows_why_a_standby_did_not_start(mut harness: Harness) {
    let _hold = harness.session.context.runtime.hold(&name("s1")).await.unwrap();
    let script = "shell s1 pg_ctl stop && echo 'max_connections = 20' >> $PGDATA/postgresql.auto.conf && \
                  pg_ctl start 2>&1 | grep 'insufficient parameter settings'";
    harness.command(script).await;
    harness.close().await;
}

async fn restore_that_pauses_at_a_raised_setting_is_not_healthy(mut harness: Harness) {
    take_backup(&mut harness).await;
    let fill = fill_from_backup(&["archive_mode = off", "recovery_target_name = 'here'"]);
    let commands = [
        "sql p ALTER SYSTEM SET max_connections = 300",
        "restart p",
        "sql p CREATE TABLE public.later ()",
        "restore-point here",
        "archive switch",
        "add r empty",
        &format!("shell r {fill} && pg_ctl start"),
    ];
    run(&mut harness, &commands).await;
    harness
        .until_true("the copy", |model| model.is_restored_copy(&name("r")))
        .await;

    until_cause(&mut harness, "r", "setting-below-primary").await;
    assert!(harness.model().first_problem_badge().is_some());
    harness.command("raise r").await;
    let has_table = "SELECT to_regclass('public.later') IS NOT NULL";
    harness.until_psql("r", has_table, "t").await;
    until_healthy(&mut harness, "r").await;
    harness.close().await;
}

async fn archiver_that_has_ended_is_broken_before_it_counts_as_stalled(mut harness: Harness) {
    let commands = [
        "archive on",
        "restart p",
        "shell p echo \"archive_command = 'exit 139'\" >> $PGDATA/postgresql.auto.conf; pg_ctl restart",
        "sql p CREATE TABLE public.t (); SELECT pg_switch_wal()",
    ];
    run(&mut harness, &commands).await;
    let has_problem = |model: LabModel| {
        model
            .problems()
            .iter()
            .any(|found| found.symptom == Symptom::NotArchiving)
    };
    harness.until_true("the problem", has_problem).await;

    let is_stalled = |model: LabModel| model.node(&name("p")).unwrap().archiver_state() == Some(ArchiverState::Stalled);
    harness.until_true("a stalled archiver", is_stalled).await;
    harness.command("heal").await;
    harness.assert_entry(result_of("heal"), Tone::Warn);
    harness.close().await;
}

async fn restart_warns_of_a_standby_that_streams_only_for_moments(mut harness: Harness) {
    let commands = [
        "shell s1 echo \"primary_slot_name = ''\" >> $PGDATA/postgresql.auto.conf",
        "stop s1",
        "set wal_keep_size 0 on p",
        "sql p SELECT pg_drop_replication_slot('s1')",
        WRITE_WAL,
        "start s1",
    ];
    run(&mut harness, &commands).await;
    until_cause(&mut harness, "s1", "wal-removed").await;

    run(&mut harness, &["restart s1"; 5]).await;
    assert_eq!(
        harness.tones(&result_of("restart s1")),
        [Tone::Warn; 5],
        "{}",
        harness.journal()
    );
    harness.close().await;
}

async fn cause_is_found_whatever_the_format_of_the_log(mut harness: Harness) {
    let settings = [
        ("log_error_verbosity", "verbose"),
        ("log_error_verbosity", "terse"),
        // The default of Amazon RDS, and a prefix without the process id.
        ("log_line_prefix", "%t:%r:%u@%d:[%p]:"),
        ("log_line_prefix", "user=%u,db=%d,time=%t "),
    ];
    for (number, (setting, value)) in settings.into_iter().enumerate() {
        harness.psql("s1", "ALTER SYSTEM RESET log_error_verbosity").await;
        harness
            .psql("s1", &format!("ALTER SYSTEM SET {setting} = '{value}'"))
            .await;
        let slot = format!("missing_{number}");
        harness
            .psql("s1", &format!("ALTER SYSTEM SET primary_slot_name = '{slot}'"))
            .await;
        harness.psql("s1", "SELECT pg_reload_conf()").await;

        let is_about_slot = |problem: &Diagnosis| problem.evidence.concat().contains(&slot);
        let diagnosis = harness
            .until_lab(value, |lab| problems(lab, "s1").into_iter().find(is_about_slot))
            .await;
        assert_eq!(diagnosis.cause.word(), "slot-missing", "{setting} = {value}");
        super::steps::type_in(&mut harness, &diagnosis.fix).await;
        until_healthy(&mut harness, "s1").await;
    }
    harness.close().await;
}

async fn full_archive_is_no_full_data_disk(mut harness: Harness) {
    run(&mut harness, &["archive on", "restart p"]).await;
    harness
        .psql("p", "ALTER SYSTEM SET archive_command = 'cp %p /dev/full'")
        .await;
    harness.psql("p", "SELECT pg_reload_conf()").await;
    until_more_writes(&mut harness).await;
    harness.psql("p", "SELECT pg_switch_wal()").await;

    until_cause(&mut harness, "p", "archive-command-fails").await;
    until_more_writes(&mut harness).await;
    assert_eq!(
        harness.count(&EntryKind::DiskFull(name("p"))),
        0,
        "{}",
        harness.journal()
    );
    harness.close().await;
}

async fn fix_for_a_restore_that_shuts_down_keeps_the_dropped_table(mut harness: Harness) {
    take_backup(&mut harness).await;
    let settings = [
        "archive_mode = off",
        "recovery_target_name = 'here'",
        "recovery_target_action = shutdown",
    ];
    let commands = [
        "sql p CREATE TABLE public.saved AS SELECT 7 AS n",
        "restore-point here",
        "sql p DROP TABLE public.saved",
        "archive switch",
        "add r empty",
        &format!("shell r {} && pg_ctl start; true", fill_from_backup(&settings)),
    ];
    run(&mut harness, &commands).await;

    for line in until_cause(&mut harness, "r", "shutdown-at-target").await.fix {
        harness.command(&format!("shell {} {}", line.node, line.script)).await;
    }
    harness
        .until_psql("r", "SELECT pg_get_wal_replay_pause_state()", "paused")
        .await;
    assert_eq!(harness.psql("r", "SELECT n FROM public.saved").await, "7");
    harness.close().await;
}

async fn fix_for_a_former_primary_saves_its_data(mut harness: Harness) {
    let commands = [
        "refuse p | s1 s2",
        "sql p CREATE TABLE public.stranded AS SELECT 'only on p' AS note",
        "sql p CHECKPOINT",
        "kill p",
        "promote s1",
        "heal p s1",
    ];
    run(&mut harness, &commands).await;

    // Either server may have more writes of its own.
    let diagnosis = until_cause(&mut harness, "p", "killed").await;
    let other = diagnosis.other_repair.filter(|other| other.keeps == name("s1"));
    for line in other.map_or(diagnosis.fix, |other| other.fix) {
        harness.command(&format!("shell {} {}", line.node, line.script)).await;
    }
    harness
        .until_psql("p", "SELECT to_regclass('public.stranded') IS NULL", "t")
        .await;
    harness.command("shell p grep -rq 'only on p' ~/old-*/base").await;
    harness.close().await;
}
