//! Provokes each row of the table of known errors, and types the commands that the lab shows for it.

use std::collections::BTreeSet;

use replab_data::log::known_errors::{KNOWN_ERRORS, Remedy};
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;

use super::contents::CREATE_CUSTOMERS;
use super::drills::{FILLING_DISK, HANGING_COMMITS, MISSING_ROWS, STALE_REPLICA, fault_of};
use super::steps::{self, Step, TYPED_PASSWORD, append, reload, run, steps, subscribe, with_rule, with_safeguards};
use super::symptoms::conflict;
use crate::support::harness::Harness;

/// Makes s1 connect again.
const RECONNECT: &str = "sql p SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = 's1'";
/// Several segments of WAL.
pub(super) const WRITE_WAL: &str = "shell p for n in 1 2 3 4 5 6; do psql -c \"CREATE TABLE wal$n ()\" -c 'SELECT pg_switch_wal()' \
    -c CHECKPOINT; done";

/// Gives s1 a `primary_conninfo` that leads to p, and ends with these words.
fn conninfo(words: &str) -> Vec<Step> {
    let line = format!("primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl application_name=s1 {words}'");
    reload("s1", &line)
}

/// Makes s1 log in with a new role that has these attributes.
fn new_role(attributes: &str) -> Vec<Step> {
    let mut steps = run(&[
        &format!("sql p CREATE ROLE anna {attributes} PASSWORD 'secret'"),
        "shell p echo 'host replication anna all scram-sha-256' >> $PGDATA/pg_hba.conf; pg_ctl reload",
    ]);
    steps.extend(conninfo("user=anna password=secret"));
    steps
}

/// Stops s1 and runs a line of `sh` there, after which it doesn't start. The exit code of `pg_ctl` says nothing: that
/// of PostgreSQL 18 is 0 for a standby that fails to start.
fn break_start(script: &str) -> Vec<Step> {
    run(&[&format!(
        "shell s1 pg_ctl stop && cd $PGDATA && {script} && (pg_ctl start; true)"
    )])
}

fn break_start_by_setting(line: &str) -> Vec<Step> {
    break_start(&format!("echo \"{line}\" >> postgresql.auto.conf"))
}

/// Turns the archive on, and continues with [`restore_new_backup`].
fn restore(settings: &[&str]) -> Vec<Step> {
    steps([run(&["archive on", "restart p"]), restore_new_backup(settings)])
}

/// Takes a backup, and restores it on the new node r by hand, with these settings.
fn restore_new_backup(settings: &[&str]) -> Vec<Step> {
    let lines: String = settings.iter().map(|line| format!(" \"{line}\"")).collect();
    let script = format!(
        "shell r cp -R $BACKUPS/b1/. $PGDATA && cd $PGDATA && touch recovery.signal && \
         printf '%s\\n' 'archive_mode = off'{lines} >> postgresql.auto.conf; pg_ctl start; true"
    );
    run(&["backup b1", "archive switch", "add r empty", &script])
}

const RESTORE_COMMAND: &str = "restore_command = 'cp $ARCHIVE/%f %p'";

/// Leaves s2 with more WAL than the promoted s1 had, and points it there.
fn follow_past_the_fork() -> Vec<Step> {
    let mut steps = run(&["stop s1", WRITE_WAL, "stop p", "start s1", "promote s1"]);
    steps.extend(reload("s2", "primary_slot_name = ''"));
    steps.extend(reload(
        "s2",
        "primary_conninfo = 'host=$S1_HOST port=$S1_PORT user=replab_repl'",
    ));
    steps
}

/// Lets s1 write WAL of its own, so that it continues in the middle of one of p's records. The error depends on the
/// bytes there, so both begin a new segment, and p fills its first half with a known text. How far s1 gets
/// varies, because even the lab's queries may write WAL there, by pruning pages.
fn return_after_running_as_primary() -> Vec<Step> {
    let has_received_all = "SELECT bool_and(flush_lsn >= pg_current_wal_lsn()) FROM pg_stat_replication";
    steps([
        run(&["pause", "heartbeat off", "sql p SELECT pg_switch_wal()"]),
        vec![Step::UntilTrue("p", has_received_all)],
        run(&[
            "shell s1 pg_ctl stop && rm $PGDATA/standby.signal && pg_ctl start && pg_ctl stop",
            "sql p SELECT pg_logical_emit_message(false, 'filler', repeat('x', 500000))",
            WRITE_WAL,
            "shell s1 touch $PGDATA/standby.signal && pg_ctl start",
        ]),
    ])
}

/// Lets s1 cancel a transaction that is in the way of these statements.
fn cancel(isolation: &str, on_primary: &[&str]) -> Vec<Step> {
    steps([
        conflict(isolation, &["set max_standby_streaming_delay 0 on s1"]),
        run(on_primary),
    ])
}

/// Runs some statements on a node, and then one that must fail.
fn fail_on(node: &str, setup: &str, statement: &str) -> Vec<Step> {
    run(&[&format!(
        "shell {node} psql -c \"{setup}\" && ! psql -c \"{statement}\""
    )])
}

/// Adds the safeguards that this fault allows, if it has a fix.
fn in_a_guarded_lab(cause: &str, fault: Vec<Step>) -> Vec<Step> {
    let row = KNOWN_ERRORS.iter().find(|row| row.name.word() == cause).unwrap();
    if row.remedy == Remedy::Inspect && row.in_a_restore.is_none() {
        fault
    } else if ["wal-removed", "timeline-ahead", "invalid-record"].contains(&cause) {
        // An archive would still have the removed WAL, and a second primary would write to it.
        with_rule(fault)
    } else {
        with_safeguards(fault)
    }
}

async fn check(mut harness: Harness, cause: &str, node: &str, steps: Vec<Step>) {
    let diagnosis = steps::check(&mut harness, cause, node, steps).await;
    assert!(!diagnosis.evidence.is_empty());
    harness.close().await;
}

/// The setting exists from PostgreSQL 18 on.
#[lab_test(extended, multi_thread)]
async fn idle_slot_is_created_again_instead_of_rebuilding() {
    let Some(harness) = Harness::in_docker(18, Topology::primary_with_standbys(1), WriterPlan::default()).await else {
        return;
    };

    let invalidate = "shell p until psql -At -c CHECKPOINT -c 'SELECT invalidation_reason FROM pg_replication_slots' | grep idle; \
                      do sleep 0.5; done";
    let steps = run(&[
        "stop s1",
        "set idle_replication_slot_timeout 1s on p",
        invalidate,
        "set idle_replication_slot_timeout 0 on p",
        "shell s1 pg_ctl start",
    ]);
    check(harness, "slot-idle-timeout", "s1", steps).await;
}

/// Declares a test for each case, with tiers as in `everywhere!`.
macro_rules! cases {
    ($($name:ident $([$($tiers:tt)*])?: $cause:literal on $node:literal, $steps:expr;)*) => {
        const PROVOKED: &[&str] = &[$($cause,)*];
        $(async fn $name(harness: Harness) {
            check(harness, $cause, $node, in_a_guarded_lab($cause, $steps)).await;
        })*
        everywhere! { WriterPlan::default(); $($name $([$($tiers)*])?;)* }
    };
}

#[lab_test(ci)]
fn every_row_is_provoked() {
    let rows: BTreeSet<&str> = KNOWN_ERRORS.iter().map(|row| row.name.word()).collect();
    assert_eq!(rows.len(), KNOWN_ERRORS.len(), "names are unique");
    let provoked = PROVOKED.iter().copied().chain(["slot-idle-timeout"]);
    assert_eq!(rows, provoked.collect());
}

cases! {
    hba_no_entry [as_processes: Ci]: "hba-no-entry" on "s1", fault_of(STALE_REPLICA, "hba-no-entry");
    unknown_setting [as_processes: Ci]: "unknown-setting" on "s1", fault_of(HANGING_COMMITS, "unknown-setting");
    hba_reject: "hba-reject" on "s1",
        run(&["shell p sed -i '1i host replication all all reject' $PGDATA/pg_hba.conf; pg_ctl reload", RECONNECT]);
    wrong_password: "wrong-password" on "s1", fault_of(STALE_REPLICA, "wrong-password");
    password_changed: "password-changed" on "s1", run(&["sql p ALTER ROLE replab_repl PASSWORD 'other'", RECONNECT]);
    no_password: "no-password" on "s1",
        steps([run(&["shell s1 chmod 644 ~/.pgpass"]), conninfo("")]);
    no_replication_attribute: "no-replication-attribute" on "s1", fault_of(HANGING_COMMITS, "no-replication-attribute");
    no_login_attribute: "no-login-attribute" on "s1", new_role("REPLICATION");
    no_free_wal_sender: "no-free-wal-sender" on "s1", append("p", "max_wal_senders = 0", "pg_ctl restart");
    connection_refused: "connection-refused" on "s1", fault_of(FILLING_DISK, "connection-refused");
    unknown_host: "unknown-host" on "s1", conninfo("host=no..host");
    conninfo_syntax: "conninfo-syntax" on "s1", conninfo("primary");
    target_session_attrs: "target-session-attrs" on "s1", conninfo(&format!("target_session_attrs=standby sslpassword={TYPED_PASSWORD}"));
    ssl_required: "ssl-required" on "s1", conninfo("sslmode=require");
    slot_missing: "slot-missing" on "s1", fault_of(STALE_REPLICA, "slot-missing");
    error_with_logging_collector [in_docker_18: Extended]: "slot-missing" on "s1", steps([
        reload("s1", "logging_collector = on"),
        append("s1", "primary_slot_name = 'standby_1'", "pg_ctl stop && pg_ctl start"),
    ]);
    slot_active: "slot-active" on "s1", reload("s1", "primary_slot_name = 's2'");
    wal_removed: "wal-removed" on "s1", fault_of(STALE_REPLICA, "wal-removed");
    slot_lost [in_docker_18: Extended]: "wal-removed" on "s1",
        run(&["stop s1", "set wal_keep_size 0 on p", "set max_slot_wal_keep_size 3MB on p", WRITE_WAL, "shell s1 pg_ctl start"]);
    other_cluster: "other-cluster" on "s1", run(&[
        "shell s1 pg_ctl stop && initdb --no-sync ~/other && rm -r $PGDATA/* && cp -R ~/other/. $PGDATA && touch $PGDATA/standby.signal && \
         echo 'host all all all scram-sha-256' >> $PGDATA/pg_hba.conf && \
         echo \"primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl'\" >> $PGDATA/postgresql.auto.conf && pg_ctl start",
    ]);
    timeline_ahead: "timeline-ahead" on "s1", steps([
        run(&["promote s1", "shell s1 pg_ctl stop && touch $PGDATA/standby.signal"]),
        append("s1", "primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl'", "pg_ctl start"),
    ]);
    timeline_forked: "timeline-forked" on "s2", follow_past_the_fork();
    timeline_not_a_child: "timeline-not-a-child" on "s2", steps([
        follow_past_the_fork(),
        vec![Step::Until("s2", "timeline-forked")],
        run(&["shell s2 pg_ctl restart; true"]),
    ]);
    stray_timeline_in_the_archive: "timeline-not-a-child" on "r", steps([
        run(&["archive on", "restart p", "backup old", "archive switch", "restore t archive on"]),
        // The fix repairs only r, so p must have its own problem before the test notes which nodes are healthy.
        vec![Step::Until("p", "foreign-timeline")],
        run(&["remove t"]),
        restore_new_backup(&[RESTORE_COMMAND]),
    ]);
    standby_ahead: "standby-ahead" on "s1", steps([
        reload("s1", "primary_slot_name = ''"),
        vec![Step::UntilTrue("p", "SELECT pg_drop_replication_slot('s1') IS NOT NULL")],
        run(&["stop s2", WRITE_WAL, "stop p", "start s2"]),
        reload("s1", "primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab_repl'"),
    ]);
    invalid_record: "invalid-record" on "s1", return_after_running_as_primary();
    setting_below_primary: "setting-below-primary" on "s1", break_start_by_setting("max_connections = 20");
    target_not_reached: "target-not-reached" on "r", restore(&[RESTORE_COMMAND, "recovery_target_name = 'misspelt'"]);
    segment_wrong_size: "segment-wrong-size" on "r", restore(&["restore_command = 'cp $ARCHIVE/%f %p && truncate -s 9000 %p'"]);
    target_before_backup: "target-before-backup" on "r", restore(&[RESTORE_COMMAND, "recovery_target_lsn = '0/1'"]);
    shutdown_at_target: "shutdown-at-target" on "r",
        restore(&[RESTORE_COMMAND, "recovery_target = 'immediate'", "recovery_target_action = shutdown"]);
    restore_command_missing: "restore-command-missing" on "r", restore(&[]);
    several_targets: "several-targets" on "s1",
        break_start("printf '%s\\n' 'recovery_target = immediate' 'recovery_target_name = x' >> postgresql.conf");
    target_timeline_missing: "target-timeline-missing" on "s1", break_start_by_setting("recovery_target_timeline = 7");
    recovery_conf: "recovery-conf" on "s1", break_start("echo 'standby_mode = on' > recovery.conf");
    checkpoint_missing: "checkpoint-missing" on "s1", break_start("rm -r pg_wal");
    settings_syntax: "settings-syntax" on "s1", break_start("echo 'primary_conninfo = host=p port=5432' >> postgresql.conf");
    invalid_setting: "invalid-setting" on "s1", break_start_by_setting("wal_level = 'replicas'");
    hba_syntax: "hba-syntax" on "s1", break_start("echo 'host replication anna 10.0.0.5 md5' >> pg_hba.conf");
    wal_level_too_low: "wal-level-too-low" on "s1", break_start_by_setting("wal_level = minimal");
    library_missing: "library-missing" on "s1", break_start_by_setting("shared_preload_libraries = 'repmgr'");
    library_name_empty: "library-name-empty" on "s1", break_start_by_setting(r#"shared_preload_libraries = '\"\"'"#);
    data_directory_permissions: "data-directory-permissions" on "s1", break_start("chmod 755 .");
    port_in_use [in_docker_18: Extended]: "port-in-use" on "s1",
        break_start("initdb --no-sync -U replab ~/other && pg_ctl -D ~/other -l ~/other.log -o \"-p $PGPORT -k $HOME/other\" start");
    lock_file_damaged [in_docker_18: Extended]: "lock-file-damaged" on "s1", run(&["shell s1 pg_ctl stop && : > $PGDATA/postmaster.pid && ! postgres"]);
    lock_file_removed: "lock-file-removed" on "s1", {
        let connect = "shell s1 for n in $(seq 40); do pg_isready -q || break; sleep 1; done";
        run(&["shell s1 rm $PGDATA/postmaster.pid", connect, connect])
    };
    // Without its other files, the server might crash before a login fails.
    data_directory_emptied: "data-directory-emptied" on "s1", run(&["shell s1 rm $PGDATA/global/pg_filenode.map"]);
    other_version: "other-version" on "s1", break_start("echo 12 > PG_VERSION");
    hot_standby_off: "hot-standby-off" on "s1", append("s1", "hot_standby = off", "pg_ctl restart");
    still_recovering: "still-recovering" on "s1",
        append("s1", "restore_command = 'sleep 300'", "pg_ctl stop && pg_ctl -W start");
    hba_no_entry_for_clients: "hba-no-entry-for-clients" on "s1",
        run(&["shell s1 sed -i '/^host  all/d' $PGDATA/pg_hba.conf; pg_ctl restart"]);
    hba_reject_for_clients: "hba-reject-for-clients" on "s1",
        run(&["shell s1 sed -i '1a host all all all reject' $PGDATA/pg_hba.conf; pg_ctl reload"]);
    hba_reject_for_applications [in_docker_18: Extended]: "hba-reject-for-clients" on "s1", run(&[
        "shell s1 sed -i -e '1a local all replab_lesson reject' -e '1a host all replab_lesson all reject' $PGDATA/pg_hba.conf; pg_ctl reload",
    ]);
    hba_method_for_applications: "hba-method" on "s1",
        run(&["shell s1 sed -i '2a local all replab_lesson peer' $PGDATA/pg_hba.conf; pg_ctl reload"]);
    hba_method_for_everyone [in_docker_18: Extended]: "hba-method" on "s1",
        run(&["shell s1 sed -i '1a host all all all ident' $PGDATA/pg_hba.conf; pg_ctl reload"]);
    hba_method_that_no_client_speaks [in_docker_18: Extended]: "hba-method" on "s1", run(&[
        "shell s1 sed -i -e '1a local all replab_lesson peer' -e '1a host all replab_lesson all gss' $PGDATA/pg_hba.conf; pg_ctl reload",
    ]);
    read_only: "read-only" on "p", reload("p", "default_transaction_read_only = on");
    read_only_database: "read-only" on "p", run(&[
        "sql p ALTER DATABASE lab SET default_transaction_read_only = on",
        "sql p SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'replab_writer'",
    ]);
    clients_table_missing: "clients-table-missing" on "p", run(&["sql p ALTER TABLE replab.writes RENAME TO writes_old"]);
    no_wal_source: "no-wal-source" on "p", run(&[
        "refuse p s1",
        WRITE_WAL,
        "stop p",
        "heal p s1",
        "promote s1",
        "sql s1 ALTER SYSTEM RESET primary_conninfo",
        "sql s1 SELECT pg_switch_wal()",
        "sql s1 CHECKPOINT",
        // Without the new timeline's WAL, p doesn't become consistent.
        "shell p pg_rewind -N -D $PGDATA --source-server \"host=$S1_HOST port=$S1_PORT\" && \
         rm $(ls $PGDATA/pg_wal/000000020* | tail -n +2) && touch $PGDATA/standby.signal && pg_ctl -W start",
    ]);
    function_search_path: "function-search-path" on "x", subscribe(
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM FROM notes; RETURN NEW; END'; \
         CREATE TRIGGER audit AFTER INSERT ON notes FOR EACH ROW EXECUTE FUNCTION audit(); ALTER TABLE notes ENABLE ALWAYS TRIGGER audit",
        "INSERT INTO notes VALUES (2)",
    );
    restore_command_not_found: "restore-command-fails" on "r", restore(&["restore_command = 'wal-fetch %f %p'"]);
    cancelled_by_vacuum: "cancelled-by-vacuum" on "s1",
        cancel("REPEATABLE READ", &["sql p UPDATE public.stock SET n = n + 1", "sql p VACUUM (TRUNCATE false) public.stock"]);
    cancelled_by_lock: "cancelled-by-lock" on "s1", cancel("READ COMMITTED", &["sql p ALTER TABLE public.stock ADD note text"]);
    cancelled_with_a_terse_log: "cancelled-by-replay" on "s1",
        cancel("READ COMMITTED", &["set log_error_verbosity terse on s1", "sql s1:report SELECT", "sql p DROP TABLE public.stock"]);
    no_replica_identity: "no-replica-identity" on "p",
        fail_on("p", "CREATE TABLE t (n int); CREATE PUBLICATION q FOR TABLE t", "DELETE FROM t");
    identity_not_published: "identity-not-published" on "p",
        fail_on("p", "CREATE PUBLICATION q FOR TABLE customers WHERE (credit > 5)", "UPDATE customers SET credit = 1");
    wal_level_not_logical: "wal-level-not-logical" on "x", steps([
        run(&["add x fresh"]),
        append("x", "max_wal_senders = 0", "echo 'wal_level = minimal' >> $PGDATA/postgresql.auto.conf; pg_ctl restart"),
        fail_on("x", "SELECT", "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')"),
    ]);
    sequence_is_behind: "duplicate-key-on-subscriber" on "x", steps([
        subscribe("SELECT", "SELECT"),
        fail_on("x", "ALTER TABLE notes ALTER id ADD GENERATED BY DEFAULT AS IDENTITY", "INSERT INTO notes DEFAULT VALUES"),
    ]);
    table_with_defaults_and_constraints_is_missing: "table-missing" on "x", subscribe("SELECT", CREATE_CUSTOMERS);
    archive_command_fails: "archive-command-fails" on "p", fault_of(FILLING_DISK, "archive-command-fails");
    archiver_ends: "archiver-ends" on "p", fault_of(FILLING_DISK, "archiver-ends");
    archive_command_missing: "archive-command-missing" on "p", fault_of(FILLING_DISK, "archive-command-missing");
    column_missing: "column-missing" on "x", fault_of(MISSING_ROWS, "column-missing");
    table_missing: "table-missing" on "x", fault_of(MISSING_ROWS, "table-missing");
    copy_not_permitted: "copy-not-permitted" on "x", steps([
        subscribe("SELECT", "GRANT SELECT ON notes TO replab_repl"),
        run(&[
            "sql p REVOKE pg_read_all_data FROM replab_repl",
            "shell p psql shop -c 'CREATE TABLE tags (id int)'",
            "shell x psql -c 'CREATE TABLE tags (id int)' -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'",
        ]),
    ]);
    publication_younger_than_the_slot: "publication-missing" on "x", steps([
        subscribe("ALTER SUBSCRIPTION sub SET PUBLICATION late WITH (refresh = false)", "INSERT INTO notes VALUES (2, 'b')"),
        run(&["shell p psql shop -c 'CREATE PUBLICATION late FOR TABLE notes'"]),
    ]);
    publisher_is_standby: "publisher-is-standby" on "x", steps([subscribe("SELECT", "SELECT"), run(&["switchover s1"])]);
    replica_identity_missing: "replica-identity-missing" on "x",
        subscribe("ALTER TABLE notes DROP CONSTRAINT notes_pkey", "UPDATE notes SET note = 'new'");
    replica_identity_differs: "replica-identity-differs" on "x",
        subscribe("ALTER TABLE notes DROP CONSTRAINT notes_pkey, ADD PRIMARY KEY (id, note)", "UPDATE notes SET note = 'new'");
    duplicate_key [in_docker_18: Extended]: "duplicate-key" on "x", fault_of(MISSING_ROWS, "duplicate-key");
    duplicate_key_in_copy: "duplicate-key-in-copy" on "x", {
        let tags = "CREATE TABLE tags (id int PRIMARY KEY); INSERT INTO tags VALUES (1)";
        steps([subscribe(tags, tags), run(&["shell x psql -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'"])])
    };
    own_unique_index_in_copy: "duplicate-key-in-copy" on "x", steps([
        subscribe("CREATE TABLE tags (id int UNIQUE)", "CREATE TABLE tags (id int); INSERT INTO tags VALUES (1), (1)"),
        run(&["shell x psql -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'"]),
    ]);
    not_null_violation: "not-null-violation" on "x",
        subscribe("ALTER TABLE notes ALTER note SET NOT NULL", "INSERT INTO notes VALUES (2, NULL)");
    check_violation: "check-violation" on "x",
        subscribe("ALTER TABLE notes ADD CHECK (id > 0)", "INSERT INTO notes VALUES (-1, 'b')");
    no_free_worker: "no-free-worker" on "x", steps([
        subscribe("ALTER SYSTEM SET max_logical_replication_workers = 1", "CREATE TABLE tags AS SELECT 1 AS id"),
        run(&["shell x pg_ctl restart && psql -c 'CREATE TABLE tags (id int)' -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'"]),
    ]);
    no_free_worker_process: "no-free-worker" on "x", steps([
        subscribe("ALTER SYSTEM SET max_worker_processes = 2", "CREATE TABLE tags AS SELECT 1 AS id"),
        run(&["shell x pg_ctl restart && psql -c 'CREATE TABLE tags (id int)' -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'"]),
    ]);
    no_free_worker_on_a_primary_with_standbys: "no-free-worker" on "p", steps([
        run(&["add x fresh", "shell x psql -c 'CREATE TABLE public.tags AS SELECT 1 AS id' -c 'CREATE PUBLICATION pub FOR TABLE public.tags'"]),
        append("p", "max_logical_replication_workers = 1", "pg_ctl restart"),
        run(&["shell p psql -c 'CREATE TABLE public.tags (id int)' \
               -c \"CREATE SUBSCRIPTION sub CONNECTION 'host=$X_HOST port=$X_PORT dbname=postgres user=replab' PUBLICATION pub\""]),
    ]);
    logical_slot_missing: "logical-slot-missing" on "x", steps([
        subscribe("ALTER SUBSCRIPTION sub DISABLE", "SELECT"),
        vec![Step::UntilTrue("p", "SELECT NOT active FROM pg_replication_slots WHERE slot_name = 'sub'")],
        run(&["sql p SELECT pg_drop_replication_slot('sub')", "shell x psql -c 'ALTER SUBSCRIPTION sub ENABLE'"]),
    ]);
    publisher_unreachable: "publisher-unreachable" on "x", steps([
        subscribe("SELECT", "SELECT"),
        run(&[
            "shell p sed -i '1i host shop all all reject' $PGDATA/pg_hba.conf; pg_ctl reload",
            "sql p SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = 'sub'",
        ]),
    ]);
}
