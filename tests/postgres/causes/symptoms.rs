//! Faults that log no error, or not where the symptom is. The lab must find each by its symptom, and name its cause.

use std::collections::BTreeSet;
use std::time::Duration;

use replab_cluster::command::CommandOrigin;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use super::drills::{FILLING_DISK, HANGING_COMMITS, MISSING_ROWS, STALE_REPLICA, fault_of};
use super::known_errors::WRITE_WAL;
use super::steps::{Step, append, assert_works, check, play, reload, run, steps, subscribe, type_in};
use super::{findings, until_cause, until_healthy};
use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, finding, result_of};

const IN_RECOVERY: &str = "SELECT pg_is_in_recovery()";
const OPEN_TRANSACTION: &str = "sql p:open BEGIN; SELECT txid_current()";
const USE_TRANSACTION_IDS: &str = "shell p psql -c 'SET synchronous_commit = off' \
    -c \"DO 'BEGIN FOR n IN 1..2000 LOOP PERFORM txid_current(); COMMIT; END LOOP; END'\"";

/// Runs a line of `sh` that doesn't end while the test checks its effect. It needs a session of its own, because
/// `shell` ends its jobs.
pub(super) fn in_background(node: &str, script: &str) -> Vec<Step> {
    run(&[&format!(
        "shell {node} setsid -w sh -c '({script}) > ~/background.log 2>&1 < /dev/null &'"
    )])
}

/// Lets p's `archive_command` hang until [`RELEASE_ARCHIVER`].
fn hang_archiver() -> Vec<Step> {
    let cause = "archive-command-hangs";
    steps([fault_of(FILLING_DISK, cause), vec![Step::Until("p", cause)]])
}

const RELEASE_ARCHIVER: &str = "shell p rm ~/ship-wal.lock";

/// Lets a transaction on s1 read a table, and then runs these statements on p.
pub(super) fn conflict(isolation: &str, on_primary: &[&str]) -> Vec<Step> {
    steps([
        run(&[
            "set max_standby_streaming_delay -1 on s1",
            "sql p CREATE TABLE public.stock AS SELECT generate_series(1, 1000) AS n",
        ]),
        vec![Step::UntilTrue("s1", "SELECT count(*) > 0 FROM public.stock")],
        run(&[&format!(
            "sql s1:report BEGIN ISOLATION LEVEL {isolation}; SELECT count(*) FROM public.stock"
        )]),
        run(on_primary),
    ])
}

fn turn_on_feedback() -> Vec<Step> {
    steps([
        run(&["set hot_standby_feedback on", "set wal_receiver_status_interval 1s"]),
        vec![Step::UntilTrue(
            "p",
            "SELECT bool_and(xmin IS NOT NULL) FROM pg_replication_slots",
        )],
    ])
}

/// Adds an empty table `tags` on x and on p, which x doesn't get until it is refreshed.
fn subscribe_and_add_table() -> Vec<Step> {
    let tags = "CREATE TABLE tags (id int PRIMARY KEY)";
    subscribe(tags, tags)
}

const LOCK_NOTES: &str = "psql shop -c \"BEGIN; LOCK notes; SELECT pg_sleep(600)\"";
const REFRESH: &str = "shell x psql -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'";

/// Declares a test for each case: the node, its state and its cause. The tiers are as in `everywhere!`.
macro_rules! cases {
    ($($name:ident $([$($tiers:tt)*])?: $expected:expr, $steps:expr;)*) => {
        $(async fn $name(harness: Harness) {
            check_case(harness, $expected, $steps).await;
        })*
        everywhere! { WriterPlan::default(); $($name $([$($tiers)*])?;)* }
    };
}

async fn check_case(mut harness: Harness, (node, symptom, cause): (&str, Symptom, &str), steps: Vec<Step>) {
    let diagnosis = check(&mut harness, cause, node, steps).await;
    assert_eq!(diagnosis.state, symptom.word());
    harness.close().await;
}

cases! {
    query_holds_up_replay [as_processes: Short]: ("s1", Symptom::NotReplaying, "recovery-conflict"), fault_of(STALE_REPLICA, "recovery-conflict");
    reloaded_hba_file_refuses_only_new_connections: ("p", Symptom::NoLogin, "hba-no-entry-for-clients"),
        run(&["shell p sed -i '/^host  all/d' $PGDATA/pg_hba.conf; pg_ctl reload"]);
    pg_hba_conf_that_a_reload_has_refused [in_docker_18: Extended]: ("p", Symptom::ConfigError, "config-error"),
        run(&["shell p echo 'host all app 10.0.0.0/8 scram-sha256' >> $PGDATA/pg_hba.conf; pg_ctl reload"]);
    standby_follows_the_old_primary [as_processes: Short]: ("s2", Symptom::FollowsRival, "upstream-is-rival"),
        run(&["kill p", "promote s1", "start p"]);
    edit_is_not_reloaded [as_processes: Short]: ("p", Symptom::NotInForce, "not-reloaded"),
        append("p", "work_mem = 7MB", "true");
    running_standby_loses_its_signal_file: ("s1", Symptom::NoStandbySignal, "standby-signal-removed"),
        run(&["shell s1 rm $PGDATA/standby.signal"]);
    primary_from_its_own_initdb_ignores_primary_conninfo: ("x", Symptom::NoStandbySignal, "conninfo-ignored"), steps([
        run(&["add x fresh"]),
        reload("x", "primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl'"),
    ]);
    lock_holds_up_replay [in_docker_18: Extended]: ("s1", Symptom::NotReplaying, "recovery-conflict"),
        conflict("READ COMMITTED", &["sql p ALTER TABLE public.stock ADD note text"]);
    standby_streams_from_itself [in_docker_18: Extended]: ("s1", Symptom::NotConnected, "streams-from-itself"), steps([
        append("s1", "primary_slot_name = ''", "true"),
        reload("s1", "primary_conninfo = 'host=localhost port=$PGPORT user=replab_repl application_name=s1'"),
    ]);
    standby_streams_from_an_unknown_address: ("s1", Symptom::UnknownUpstream, "unknown-upstream"),
        reload("s1", "primary_conninfo = 'host=127.1 port=$P_PORT user=replab_repl application_name=s1'");
    pending_restart_does_not_hide_an_invalid_value [in_docker_18: Extended]: ("p", Symptom::ConfigError, "config-error"), steps([
        reload("p", "shared_buffers = 64MB"),
        vec![Step::Until("p", "pending-restart")],
        reload("p", "shared_buffers = 128mb"),
    ]);
    delayed_standby_is_behind: ("s1", Symptom::Behind, "apply-delay"), fault_of(STALE_REPLICA, "apply-delay");
    restore_command_hangs: ("s1", Symptom::NotConnected, "restore-command-hangs"), steps([
        reload("s1", "restore_command = 'until test -e $HOME/go; do sleep 0.2; done; false'"),
        run(&["sql p SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = 's1'"]),
    ]);
    remote_apply_waits_for_a_delayed_standby: ("p", Symptom::CommitsWait, "waits-for-replay"), fault_of(HANGING_COMMITS, "waits-for-replay");
    receiver_reports_no_flush_position: ("p", Symptom::CommitsWait, "no-flush-position"), steps([
        // It reports one when a segment is complete.
        run(&["sql p SELECT pg_switch_wal()"]),
        in_background("s1", "mkdir ~/w; pg_receivewal -s 1 -n -D ~/w -d \"host=$P_HOST port=$P_PORT user=replab_repl application_name=walcopy\""),
        vec![Step::UntilTrue("p", "SELECT state = 'streaming' FROM pg_stat_replication WHERE application_name = 'walcopy'")],
        reload("p", "synchronous_standby_names = walcopy"),
    ]);
    forgotten_slot_keeps_wal: ("p", Symptom::SlotKeepsWal, "slot-inactive"), fault_of(FILLING_DISK, "slot-inactive");
    query_on_a_standby_holds_back_vacuum: ("p", Symptom::HoldsVacuum, "standby-feedback"), steps([
        turn_on_feedback(),
        run(&["sql s1:report BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1", USE_TRANSACTION_IDS]),
    ]);
    slot_on_the_former_primary_holds_back_vacuum: ("s1", Symptom::HoldsVacuum, "slot-on-standby"), steps([
        turn_on_feedback(),
        run(&["remove s2", "shell p pg_ctl stop", "shell s1 pg_ctl promote", "shell p touch $PGDATA/standby.signal"]),
        append("p", "primary_conninfo = 'host=$S1_HOST port=$S1_PORT user=replab_repl application_name=p'", "pg_ctl start"),
        run(&[&USE_TRANSACTION_IDS.replace("shell p", "shell s1")]),
    ]);
    published_table_is_not_subscribed: ("x", Symptom::LacksTables, "subscription-not-refreshed"), fault_of(MISSING_ROWS, "subscription-not-refreshed");
    publication_is_missing_while_nothing_is_written [in_docker_18: Extended]: ("x", Symptom::LacksTables, "publication-missing"),
        subscribe("ALTER SUBSCRIPTION sub SET PUBLICATION pub, typo WITH (refresh = false)", "SELECT");
    table_has_left_the_publication: ("x", Symptom::LacksTables, "table-not-published"), subscribe(
        "SELECT",
        "BEGIN; CREATE TABLE tags (id int); DROP PUBLICATION pub; CREATE PUBLICATION pub; COMMIT",
    );
    publishers_database_is_closed_to_the_lab: ("x", Symptom::Unchecked, "catalogs-unreadable"),
        steps([subscribe("SELECT", "SELECT"), run(&["sql p ALTER DATABASE shop ALLOW_CONNECTIONS false"])]);
    lock_on_the_publisher_hides_its_tables: ("x", Symptom::Unchecked, "catalogs-unreadable"),
        steps([subscribe("SELECT", "SELECT"), in_background("p", LOCK_NOTES)]);
    lock_that_no_write_needs_is_only_a_warning: ("p", Symptom::LockWait, "lock"), steps([
        run(&["sql p:tuning BEGIN; ANALYZE replab.writes"]),
        in_background("p", "psql -c \"VACUUM replab.writes\""),
    ]);
    standbys_follow_each_other: ("s1", Symptom::NotConnected, "standbys-in-a-circle"), steps([
        run(&["follow s2 s1", "pause", "sql p CHECKPOINT"]),
        reload("s1", "primary_slot_name = ''"),
        reload("s1", "primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab_repl application_name=s1'"),
    ]);
    forgotten_logical_slot_holds_back_only_the_catalogs: ("p", Symptom::HoldsVacuum, "slot-inactive"),
        run(&["sql p SELECT pg_create_logical_replication_slot('old_feed', 'pgoutput')", USE_TRANSACTION_IDS]);
    lock_holds_up_the_apply_worker [in_docker_18: Extended]: ("x", Symptom::NotApplying, "lock"), fault_of(MISSING_ROWS, "lock");
    open_transaction_holds_up_the_first_copy: ("x", Symptom::NotCopying, "lock"),
        steps([subscribe_and_add_table(), run(&[OPEN_TRANSACTION, REFRESH])]);
    unreadable_file_hides_the_archive: ("p", Symptom::ArchiveUnchecked, "archive-unreadable"),
        run(&["archive on", "restart p", "shell p install -m 0 /dev/null $ARCHIVE/other.gz"]);
    backup_of_a_standby_waits_for_an_unfinished_segment: ("s1", Symptom::CopyWaits, "backup-waits-for-archiver"), steps([
        run(&["pause", "archive always", "restart s1", "sql p SELECT pg_switch_wal()", "sql p CHECKPOINT", "sql s1 CHECKPOINT"]),
        in_background("s1", "psql -c \"SELECT pg_backup_start(version(), true)\" -c \"SELECT pg_backup_stop()\""),
    ]);
    base_backup_waits_for_a_checkpoint: ("p", Symptom::CopyWaits, "backup-waits-for-checkpoint"), steps([
        run(&["sql p CREATE TABLE public.big AS SELECT generate_series(1, 200000) AS n"]),
        in_background("s1", "pg_basebackup -h $P_HOST -p $P_PORT -D ~/copy"),
    ]);
}

everywhere! { WriterPlan::default();
    switchover_is_refused_while_the_archiver_hangs;
    switchover_restarts_a_primary_whose_shutdown_hangs;
    shutdown_names_the_archiver;
    commit_that_holds_a_lock_is_not_offered_for_rollback;
    open_transaction_on_the_primary_is_not_blamed_on_a_standby;
    smart_shutdown_is_no_healthy_server;
    unwritable_archive_is_quoted_and_gets_no_fix;
    advice_for_a_first_copy_works_under_a_foreign_key;
    rejoin_counts_the_rows_of_a_standby_that_never_opens_again;
    old_apply_error_does_not_explain_a_lock;
    prepared_transaction_holds_a_lock;
    publication_has_no_tables;
    missing_table_stays_a_problem_during_a_lock;
    conflict_names_no_session_if_several_databases_have_readers;
    slow_archive_command_is_not_called_hanging;
    switchover_waits_for_a_slow_archiver;
    shutdown_with_a_failing_archiver_ends;
}

async fn prepared_transaction_holds_a_lock(mut harness: Harness) {
    let prepare = fault_of(HANGING_COMMITS, "prepared-transaction");
    let diagnosis = check(&mut harness, "prepared-transaction", "p", prepare).await;
    assert_eq!(diagnosis.state, Symptom::CommitsWait.word());

    harness.psql("p", "COMMIT PREPARED 'payment-4711'").await;
    assert_works(&mut harness, "p", 0).await;
    until_healthy(&mut harness, "p").await;
    harness.close().await;
}

async fn publication_has_no_tables(mut harness: Harness) {
    let subscribe_to_nothing = steps([
        subscribe("TRUNCATE notes", "CREATE PUBLICATION nothing"),
        run(&["shell x psql -c 'ALTER SUBSCRIPTION sub SET PUBLICATION nothing'"]),
    ]);
    let diagnosis = check(&mut harness, "publication-empty", "x", subscribe_to_nothing).await;
    assert_eq!(diagnosis.state, Symptom::LacksTables.word());

    let advised = run(&[
        "shell p psql shop -c 'ALTER PUBLICATION nothing ADD TABLE notes'",
        REFRESH,
    ]);
    play(&mut harness, advised).await;
    assert_works(&mut harness, "x", 98).await;
    until_healthy(&mut harness, "x").await;
    harness.close().await;
}

/// The causes that a node has at any time until a query on p gives `t`.
async fn causes_until(harness: &mut Harness, node: &str, query: &str) -> BTreeSet<Vec<String>> {
    let mut seen = BTreeSet::new();
    while harness.psql("p", query).await != "t" {
        let next = harness.model().shared.now.plus_ms(250);
        harness
            .until_true("the next check", |model| model.shared.now >= next)
            .await;
        let found = findings(&harness.session.lab, node);
        seen.insert(found.into_iter().map(|found| found.cause.to_string()).collect());
    }
    seen
}

async fn missing_table_stays_a_problem_during_a_lock(mut harness: Harness) {
    let cause = "subscription-not-refreshed";
    check(&mut harness, cause, "x", subscribe_and_add_table()).await;
    play(&mut harness, in_background("p", LOCK_NOTES)).await;

    let has_lasted = "SELECT bool_or(xact_start < now() - interval '12 s') FROM pg_stat_activity";
    let seen = causes_until(&mut harness, "x", has_lasted).await;
    assert!(seen.contains(&vec![cause.to_owned()]), "{seen:?}");
    // On a busy machine x may also miss a sample, which hides its other findings.
    let is_lost = |causes: &Vec<String>| causes.is_empty() || causes == &["catalogs-unreadable"];
    assert!(!seen.iter().any(is_lost), "{seen:?}");
    harness.close().await;
}

/// Nothing shows which database a conflict with a snapshot concerns, so a fix might end the wrong session.
async fn conflict_names_no_session_if_several_databases_have_readers(mut harness: Harness) {
    let reader = "psql postgres -c \"BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_sleep(600)\"";
    let provoke = steps([
        in_background("s1", reader),
        vec![Step::UntilTrue(
            "s1",
            "SELECT bool_or(wait_event = 'PgSleep') FROM pg_stat_activity",
        )],
        conflict(
            "REPEATABLE READ",
            &["sql p UPDATE public.stock SET n = n + 1", "sql p VACUUM public.stock"],
        ),
    ]);
    let diagnosis = check(&mut harness, "recovery-conflict", "s1", provoke).await;
    assert_eq!(diagnosis.fix, []);
    harness.close().await;
}

/// Each inspection finds the archiver waiting for its command.
async fn slow_archive_command_is_not_called_hanging(mut harness: Harness) {
    let switch = "sql p SELECT pg_logical_emit_message(true, 'test', ''), pg_switch_wal()";
    let provoke = steps([
        run(&["archive on", "restart p"]),
        reload("p", "archive_command = 'sleep 1; cp %p $ARCHIVE/%f'"),
        run(&[switch; 12]),
    ]);
    play(&mut harness, provoke).await;

    let is_done = "SELECT count(*) = 0 FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'";
    let seen = causes_until(&mut harness, "p", is_done).await;
    assert!(
        !seen.is_empty() && !seen.iter().flatten().any(|cause| cause == "archive-command-hangs"),
        "{seen:?}"
    );
    harness.close().await;
}

async fn switchover_waits_for_a_slow_archiver(mut harness: Harness) {
    play(&mut harness, hang_archiver()).await;
    harness
        .session
        .submit("switchover s1".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    let acked = harness.model().ledger.counts().acked;
    harness
        .until_true("more writes on p", |model| model.ledger.counts().acked > acked + 20)
        .await;

    harness.listen();
    harness.try_shell("p", "rm ~/ship-wal.lock").await.unwrap();
    harness.until_psql("s1", IN_RECOVERY, "f").await;
    harness.until_psql("p", IN_RECOVERY, "t").await;
    harness.close().await;
}

/// Unlike a hanging command, a failing one is only tried three more times.
async fn shutdown_with_a_failing_archiver_ends(mut harness: Harness) {
    let fail = steps([
        run(&["archive on", "restart s1", "restart p"]),
        reload("p", "archive_command = 'false'"),
        run(&[WRITE_WAL]),
        vec![Step::Until("p", "archive-command-fails")],
    ]);
    play(&mut harness, fail).await;

    harness.command("switchover s1").await;
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "f");
    assert_eq!(harness.session.lab.tones(&EntryKind::RiskyRoleChange), [Tone::Warn]);
    harness.close().await;
}

async fn switchover_is_refused_while_the_archiver_hangs(mut harness: Harness) {
    check(&mut harness, "archive-command-hangs", "p", hang_archiver()).await;
    let started_at = "SELECT pg_postmaster_start_time()";
    let before = harness.psql("p", started_at).await;
    let ops = harness
        .session
        .submit("switchover s1".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    let result = |lab: &Lab| lab.shared.finished_ops.get(&ops[0]).cloned();
    let error = harness
        .until_within(Duration::from_mins(6), "the switchover to end", result)
        .await;
    assert!(error.is_some());
    assert_eq!(harness.psql("p", started_at).await, before);
    assert_eq!(harness.psql("p", IN_RECOVERY).await, "f");

    harness.command(RELEASE_ARCHIVER).await;
    harness
        .until_entry(finding("p", Symptom::NotArchiving), Tone::Good)
        .await;
    harness.command("switchover s1").await;
    harness.close().await;
}

/// The archiver hangs only at the shutdown, so nothing can warn of it.
async fn switchover_restarts_a_primary_whose_shutdown_hangs(mut harness: Harness) {
    let command = "archive_command = 'while test -e $HOME/hang; do sleep 0.2; done; cp %p $ARCHIVE/%f'";
    let hang = run(&["archive switch", "shell p touch ~/hang"]);
    play(
        &mut harness,
        steps([run(&["archive on", "restart p"]), reload("p", command), hang]),
    )
    .await;

    harness
        .session
        .submit("switchover s1".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    until_cause(&mut harness, "p", "shutdown-waits-for-archiver").await;
    let has_ended = |lab: &Lab| lab.shared.ops.is_empty().then_some(());
    harness
        .until_within(Duration::from_mins(3), "the switchover to end", has_ended)
        .await;
    assert_eq!(harness.psql("p", IN_RECOVERY).await, "f");
    assert_eq!(harness.psql("s1", IN_RECOVERY).await, "t");
    harness.close().await;
}

async fn shutdown_names_the_archiver(mut harness: Harness) {
    let stop = steps([hang_archiver(), run(&["shell p pg_ctl stop -W"])]);
    let diagnosis = check(&mut harness, "shutdown-waits-for-archiver", "p", stop).await;
    assert_eq!(diagnosis.state, "stopping");

    harness.command(RELEASE_ARCHIVER).await;
    until_cause(&mut harness, "p", "shut-down").await;
    harness.close().await;
}

async fn smart_shutdown_is_no_healthy_server(mut harness: Harness) {
    harness.command("shell s1 pg_ctl stop -W -m smart").await;
    let diagnosis = until_cause(&mut harness, "s1", "smart-shutdown").await;
    assert!(harness.try_psql("s1", "SELECT").await.is_err());

    type_in(&mut harness, &diagnosis.fix).await;
    harness.command("shell s1 pg_ctl start").await;
    until_healthy(&mut harness, "s1").await;
    harness.close().await;
}

async fn unwritable_archive_is_quoted_and_gets_no_fix(mut harness: Harness) {
    let close = run(&["archive on", "restart p", "shell p chmod 500 $ARCHIVE", WRITE_WAL]);
    let diagnosis = check(&mut harness, "archive-command-fails", "p", close).await;
    assert!(diagnosis.fix.is_empty());
    // A checkpoint's message can separate the first failure from the command's output. The archiver tries three times.
    let quotes_output = |lab: &Lab| {
        let mut evidence = findings(lab, "p").into_iter().flat_map(|found| found.evidence);
        evidence.any(|line| line.contains("Permission denied")).then_some(())
    };
    harness.until_lab("the command's output", quotes_output).await;
    harness.command("shell p chmod 700 $ARCHIVE").await;
    harness.close().await;
}

async fn advice_for_a_first_copy_works_under_a_foreign_key(mut harness: Harness) {
    let tags = "CREATE TABLE tags (id int PRIMARY KEY); INSERT INTO tags VALUES (1)";
    let with_reference = format!("{tags}; CREATE TABLE uses (tag int REFERENCES tags); INSERT INTO uses VALUES (1)");
    let clash = steps([subscribe(&with_reference, &format!("{tags}, (2)")), run(&[REFRESH])]);
    let diagnosis = check(&mut harness, "duplicate-key-in-copy", "x", clash).await;
    assert!(harness.try_psql("x", "DELETE FROM tags").await.is_err());

    let advised = "SET LOCAL session_replication_role = replica";
    assert!(diagnosis.explanation.contains(advised));
    harness.psql("x", &format!("{advised}; DELETE FROM tags")).await;
    let counts = "SELECT (SELECT count(*) FROM tags), (SELECT count(*) FROM uses)";
    harness.until_psql("x", counts, "2|1").await;
    until_healthy(&mut harness, "x").await;
    harness.close().await;
}

/// Both nodes begin a timeline 2, and s1 takes p's history file for its own.
async fn rejoin_counts_the_rows_of_a_standby_that_never_opens_again(mut harness: Harness) {
    let diverge = steps([
        run(&["remove s2", "refuse p s1", "shell s1 pg_ctl promote"]),
        vec![Step::UntilTrue("s1", "SELECT NOT pg_is_in_recovery()")],
        run(&[
            "shell s1 pg_ctl stop && touch $PGDATA/standby.signal",
            "shell p pg_ctl stop && touch $PGDATA/standby.signal && pg_ctl start",
            "shell p pg_ctl promote",
            "heal p s1",
            "shell s1 pg_ctl start",
        ]),
    ]);
    play(&mut harness, diverge).await;
    harness
        .until_lab("a problem of s1", |lab| findings(lab, "s1").pop())
        .await;
    harness
        .until_psql("s1", "SELECT count(*) > 0 FROM replab.writes", "t")
        .await;

    // It may wait a minute for the server to open.
    harness
        .session
        .submit("rejoin s1".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    let is_done = |lab: &Lab| lab.shared.ops.is_empty().then_some(());
    harness
        .until_within(Duration::from_mins(3), "the rejoin", is_done)
        .await;
    assert_eq!(harness.model().rejoins.len(), 1, "{}", harness.journal());
    assert!(
        harness.model().rejoins[0].2.discarded_rows.is_ok(),
        "{}",
        harness.journal()
    );
    until_healthy(&mut harness, "s1").await;
    harness.close().await;
}

async fn old_apply_error_does_not_explain_a_lock(mut harness: Harness) {
    let clash = subscribe(
        "INSERT INTO notes VALUES (2, 'own')",
        "INSERT INTO notes VALUES (2, 'b')",
    );
    check(&mut harness, "duplicate-key", "x", clash).await;
    harness.psql("x", "UPDATE notes SET id = -2 WHERE id = 2").await;
    harness
        .until_entry(finding("x", Symptom::CannotApply), Tone::Good)
        .await;

    let lock = run(&[
        "sql x:report BEGIN; LOCK public.notes",
        "shell p psql shop -c 'INSERT INTO notes VALUES (3)'",
    ]);
    check(&mut harness, "lock", "x", lock).await;
    harness.close().await;
}

/// Two primaries, a and b, on PostgreSQL 18.
async fn two_primaries() -> Option<Harness> {
    let mut harness = Harness::in_docker(18, Topology::with_primaries(2, 0), WriterPlan::default()).await?;
    harness
        .until_lab("a healthy lab", |lab| lab.status().healthy.then_some(()))
        .await;
    Some(harness)
}

#[lab_test(extended, multi_thread)]
async fn faults_of_planned_subscriptions() {
    let Some(mut lab) = two_primaries().await else { return };
    let harness = &mut lab;

    // A table that is published by hand, and that b lacks. The fix must bring its row.
    let create = "CREATE TABLE public.plans (id int PRIMARY KEY); ALTER PUBLICATION replab ADD TABLE public.plans";
    harness.psql("a", create).await;
    harness.psql("a", "INSERT INTO public.plans VALUES (1)").await;
    let diagnosis = until_cause(harness, "b", "table-missing").await;
    type_in(harness, &diagnosis.fix).await;
    harness.until_psql("b", "SELECT count(*) FROM public.plans", "1").await;
    until_healthy(harness, "b").await;

    // A first copy that fails while all other changes arrive.
    for node in ["a", "b"] {
        let create = "CREATE TABLE public.tags (id int PRIMARY KEY); GRANT SELECT ON public.tags TO PUBLIC";
        harness
            .psql(node, &format!("{create}; INSERT INTO public.tags VALUES (1)"))
            .await;
    }
    harness
        .psql("a", "ALTER PUBLICATION replab ADD TABLE public.tags")
        .await;
    until_cause(harness, "b", "subscription-not-refreshed").await;
    harness.psql("b", "ALTER SUBSCRIPTION a_to_b REFRESH PUBLICATION").await;
    let diagnosis = until_cause(harness, "b", "duplicate-key-in-copy").await;
    assert_eq!(diagnosis.sqlstate.as_deref(), Some("23505"));
    harness.psql("b", "DELETE FROM public.tags").await;
    until_healthy(harness, "b").await;

    // A second conflict after a skip.
    harness
        .command("ddl CREATE TABLE r (id int PRIMARY KEY, party int)")
        .await;
    harness
        .psql(
            "b",
            "CREATE UNIQUE INDEX ON public.r (party); INSERT INTO public.r VALUES (1, 7001), (2, 7002)",
        )
        .await;
    harness.psql("a", "INSERT INTO public.r VALUES (11, 7001)").await;
    harness.psql("a", "INSERT INTO public.r VALUES (12, 7002)").await;
    let is_reported =
        |key: &'static str| move |lab: &Lab| lab.mentions_in(&finding("b", Symptom::CannotApply), key).then_some(());
    harness.until_lab("the first key", is_reported("7001")).await;
    harness.command("skip a b").await;
    harness.until_lab("the second key", is_reported("7002")).await;

    harness.psql("a", "DROP SUBSCRIPTION b_to_a").await;
    until_cause(harness, "a", "subscription-dropped").await;
    lab.close().await;
}

/// A parallel apply worker waits for a lock until the publisher's transaction continues, which is no fault.
#[lab_test(extended, multi_thread)]
async fn open_transaction_that_is_applied_in_parallel_is_no_problem() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    harness.command("ddl CREATE TABLE big (id int PRIMARY KEY)").await;
    harness
        .psql("b", "ALTER SUBSCRIPTION a_to_b SET (streaming = parallel)")
        .await;
    let provoke = run(&[
        "sql a ALTER SYSTEM SET logical_decoding_work_mem = '64kB'",
        "sql a SELECT pg_reload_conf()",
        "sql a:import BEGIN; INSERT INTO public.big SELECT generate_series(1, 20000)",
    ]);
    play(&mut harness, provoke).await;

    let has_waited =
        "SELECT bool_or(waitstart < now() - interval '10 s') FROM pg_locks WHERE locktype = 'applytransaction'";
    harness.until_psql("b", has_waited, "t").await;
    assert_eq!(findings(&harness.session.lab, "b"), []);
    harness.close().await;
}

/// The fault of incident 47.
#[lab_test(extended, multi_thread)]
async fn publisher_waits_for_a_slot_that_does_not_exist() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    harness.command("set synchronized_standby_slots 'a1' on a").await;
    let diagnosis = until_cause(&mut harness, "b", "standby-slots").await;
    type_in(&mut harness, &diagnosis.inspect).await;

    harness.command("set synchronized_standby_slots default on a").await;
    until_healthy(&mut harness, "b").await;
    harness.close().await;
}

async fn commit_that_holds_a_lock_is_not_offered_for_rollback(mut harness: Harness) {
    let waiting = "SELECT count(*) > 0 FROM pg_locks WHERE NOT granted AND waitstart < now() - interval '5 s'";
    let mut provoke = run(&["sync first 1 (s1)", "freeze s1"]);
    provoke.push(Step::Until("p", "synchronous-rule"));
    provoke.extend(in_background("p", "psql -c \"BEGIN; LOCK replab.writes\""));
    provoke.push(Step::UntilTrue("p", waiting));
    play(&mut harness, provoke).await;

    let found = findings(&harness.session.lab, "p");
    assert!(found.iter().all(|found| found.cause.word() != "lock"), "{found:#?}");
    harness.close().await;
}

async fn open_transaction_on_the_primary_is_not_blamed_on_a_standby(mut harness: Harness) {
    let has_lasted = "SELECT bool_or(xact_start < now() - interval '25 s') FROM pg_stat_activity";
    play(&mut harness, turn_on_feedback()).await;
    play(
        &mut harness,
        run(&["sql p:import BEGIN; SELECT pg_current_xact_id()", USE_TRANSACTION_IDS]),
    )
    .await;
    harness.until_psql("p", has_lasted, "t").await;

    assert_eq!(
        harness
            .try_psql("p", "SELECT min(age(xmin)) > 1000 FROM pg_replication_slots")
            .await
            .unwrap(),
        "t"
    );
    assert_eq!(findings(&harness.session.lab, "p"), []);
    harness.close().await;
}

everywhere! { WriterPlan::default();
    new_connections_fail_for_an_unknown_reason_without_a_reload;
    emptied_standby_is_repaired_by_the_advice;
    emptied_standby_that_has_stopped_streaming_is_repaired_by_the_advice;
    diverged_standby_of_a_rival_is_not_reported_as_streaming;
    cascade_below_a_standby_that_is_cut_off;
}

async fn cascade_below_a_standby_that_is_cut_off(mut harness: Harness) {
    harness.command("follow s2 s1").await;
    play(&mut harness, reload("s1", "primary_slot_name = 'other'")).await;
    let below = until_cause(&mut harness, "s2", "upstream-cut-off").await;
    assert_eq!((below.fix, below.lab_command), (Vec::new(), None));

    let above = until_cause(&mut harness, "s1", "slot-missing").await;
    type_in(&mut harness, &above.fix).await;
    until_healthy(&mut harness, "s2").await;
    harness.close().await;
}

async fn new_connections_fail_for_an_unknown_reason_without_a_reload(mut harness: Harness) {
    harness.psql("p", "ALTER ROLE replab NOLOGIN").await;
    assert_eq!(
        until_cause(&mut harness, "p", "other-error").await.state,
        Symptom::NoLogin.word()
    );
    harness.close().await;
}

async fn emptied_standby_is_repaired_by_the_advice(mut harness: Harness) {
    harness.command("shell s1 rm -rf $PGDATA/*").await;
    follow_advice_to_repair_s1(harness).await;
}

/// If the server has crashed, the first advice is to start it, which fails.
async fn follow_advice_to_repair_s1(mut harness: Harness) {
    loop {
        let advice = harness.until("advice", |model| model.advice().first().cloned()).await;
        if harness.try_command(&advice.to_string()).await.is_ok() {
            break;
        }
    }
    until_healthy(&mut harness, "s1").await;
    assert_works(&mut harness, "s1", 1).await;
    harness.close().await;
}

async fn emptied_standby_that_has_stopped_streaming_is_repaired_by_the_advice(mut harness: Harness) {
    harness.command("shell s1 rm -rf $PGDATA/*").await;
    harness.psql("p", "SELECT pg_switch_wal()").await;
    follow_advice_to_repair_s1(harness).await;
}

async fn diverged_standby_of_a_rival_is_not_reported_as_streaming(mut harness: Harness) {
    play(&mut harness, run(&["kill p", "promote s1", "start p"])).await;
    harness.psql("p", "CREATE TABLE public.only_on_p ()").await;
    harness
        .until_psql("s2", "SELECT to_regclass('public.only_on_p') IS NOT NULL", "t")
        .await;
    until_cause(&mut harness, "s2", "upstream-is-rival").await;
    let lags = harness.model().lags();
    assert!(lags.iter().all(|status| status.behind.is_none()), "{lags:?}");

    harness.command("follow s2 s1").await;
    harness.assert_entry(result_of("follow s2 s1"), Tone::Warn);
    let diverged = EntryKind::Diverged(name("s2"));
    harness.until_entry(diverged.clone(), Tone::Bad).await;
    harness.assert_mentions_in(&diverged, "follow s1");
    harness.close().await;
}
