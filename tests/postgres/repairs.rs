//! Types wrong repairs and unusual valid ones into the built-in tasks, and checks the verdict of the lab's test.

mod own_lessons;

use replab_cluster::Node;
use replab_cluster::decisions::step_record::Solver;
use replab_data::experiment::FailureKind::{
    self, ChangeNotReplicated, ClaimUnmet, CommitUnprotected, DataLost, NodeBroken, NotFenced, RestoreIncomplete,
    RowsMissing, SlotAbandoned, WalKept,
};
use replab_lab::LabModel;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::{MistakeKind, ScriptFile, Step};

use self::Verdict::{Accepted, Explained, Forbidden, Refused, Untested};
use crate::support::built_in::{script, script_of, shape_of};
use crate::support::harness::Harness;
use crate::support::models::interactive;

/// A goal that is still unmet after this time won't start a test.
const UNTESTED_MS: u64 = 6_000;

#[derive(Clone, Copy, Debug)]
enum Verdict {
    Accepted,
    /// The test fails in this way, and names this value.
    Refused(FailureKind, &'static str),
    /// The goal doesn't even seem to be reached.
    Untested,
    /// The same, and the feedback names this.
    Explained(&'static str),
    Forbidden,
}

/// Plays a lesson up to its task with this number, from 1. The lab solves the earlier ones.
async fn open_task(harness: &mut Harness, lesson: ScriptFile, number: usize) {
    let mut tasks = (0..lesson.steps.len()).filter(|at| lesson.steps[*at].kind_name() == "task");
    let task = tasks.nth(number - 1).unwrap();
    let has_earlier_text = lesson.steps[..task].iter().any(Step::is_text);
    let goal = lesson.goal_step_of_task(task);

    harness.listen();
    harness.session.lab.set_lesson(Some(interactive(lesson)));
    if has_earlier_text {
        harness.session.handle_message(Msg::Play(Playback::Step(task)));
    }
    harness
        .until_true("the task", |model| script(model).playback.at == goal)
        .await;
}

/// Each line is `NODE$ SCRIPT` or a lab command. A command keeps running meanwhile, so no test may begin before the end.
async fn type_repair(harness: &mut Harness, lines: &[&str]) {
    let context = harness.session.context.clone();
    let node = harness.model().nodes[0].name.clone();
    let opening = replab_drive::open_shell(&context, &node, replab_runtime::ShellSpec::default());
    let shell = harness.during(opening, |_| ()).await.unwrap();
    let _running = context
        .shell_activity
        .follow(node, shell, &replab_runtime::ShellSpec::default());

    let last_test = script(harness.model()).playback.goal.test.started_at;
    for line in lines {
        match line.split_once("$ ") {
            Some((node, typed)) => drop(harness.try_shell(node, &format!("set -e; {typed}")).await.unwrap()),
            None => drop(harness.command(line).await),
        }
    }
    assert_eq!(script(harness.model()).playback.goal.test.started_at, last_test);
}

async fn attempt(harness: &mut Harness, lines: &[&str], expected: Verdict) {
    let goal = script(harness.model()).playback.at;
    type_repair(harness, lines).await;

    let typed_at = harness.model().shared.now;
    let has_verdict = |model: LabModel| {
        let played = script(model);
        let has_tested = played.playback.goal.test.started_at > Some(typed_at) && !played.is_testing_repair();
        let is_untested =
            matches!(expected, Untested | Explained(_)) && model.shared.now.ms_since(typed_at) > UNTESTED_MS;
        played.playback.at > goal || has_tested || is_untested
    };
    harness.until_true("the verdict", has_verdict).await;

    let played = script(harness.model());
    let failure = played.playback.goal.test.failure.as_ref();
    println!("{}{failure:?}", harness.journal());
    let solver = played.step_record(goal).unwrap().solved_by;
    assert_eq!(solver, matches!(expected, Accepted).then_some(Solver::Learner));
    match expected {
        Accepted => {}
        Untested => assert!(played.has_open_task() && !played.is_goal_met()),
        Explained(value) => {
            let feedback = played.playback.goal.feedback.as_deref().unwrap_or_default();
            assert!(played.has_open_task() && feedback.contains(value), "{feedback}");
        }
        Forbidden => assert!(matches!(
            played.playback.mistake.as_ref().unwrap().kind,
            MistakeKind::Forbidden(_)
        )),
        Refused(kind, value) => {
            assert_eq!(failure.unwrap().kind, kind);
            assert!(failure.unwrap().text.contains(value) && played.has_open_task());
            let is_thawed = |model: LabModel| !model.nodes.iter().any(Node::is_frozen);
            harness.until_true("the end of the test's faults", is_thawed).await;
        }
    }
}

/// Declares tests with a lesson, a variant and a task's number, and then attempts with their verdicts.
macro_rules! cases {
    ($($name:ident $([$($tiers:tt)*])?: $lesson:literal $variant:literal $task:literal, $($lines:expr => $verdict:expr),+;)*) => {$(
        async fn $name(mut harness: Harness) {
            open_task(&mut harness, script_of($lesson, $variant), $task).await;
            $(attempt(&mut harness, &$lines, $verdict).await;)+
            harness.close().await;
        }
        on_backends! { shape_of($lesson); $name $([$($tiers)*])?; }
    )*};
}

/// A line that changes a setting on a node.
macro_rules! set {
    ($node:literal, $setting:literal) => {
        concat!($node, "$ psql -c \"ALTER SYSTEM SET ", $setting, "\"; pg_ctl reload")
    };
}

mod first_stage;

const FREE_DISK: &str =
    "p$ while ls $PGDATA/pg_wal/archive_status | grep -q ready; do sleep 0.2; done; psql -c CHECKPOINT";
const ADVANCE_OLD_SLOTS: &str = "p$ for n in 1 2 3; do psql -c CHECKPOINT -c \"SELECT pg_replication_slot_advance(slot_name, \
    pg_current_wal_lsn()) FROM pg_replication_slots WHERE slot_name LIKE 'old%'\"; done";
const STREAM_AS_SUPERUSER: &str = set!(
    "s1",
    "primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab application_name=s1'"
);
const ENABLE: &str = "x$ psql -c 'ALTER SUBSCRIPTION sub ENABLE'";
const REFRESH: &str = "x$ psql -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'";
const CREATE_PRODUCTS: &str = "b$ psql -c 'CREATE TABLE products (id int PRIMARY KEY, name text)'";
const UNTIL_REPLAYED: &str = "p$ lsn=$(psql -Atc 'SELECT pg_current_wal_lsn()'); \
    until psql -Atc \"SELECT bool_and(replay_lsn > '$lsn') FROM pg_stat_replication\" | grep t; do sleep 0.1; done";
const ALARM_ONLY_IF_DISCONNECTED: &str = "sql p CREATE OR REPLACE FUNCTION seconds_behind() RETURNS numeric \
    RETURN CASE WHEN EXISTS (SELECT FROM pg_stat_wal_receiver) THEN 0 ELSE 99 END";

cases! {
    local_commits_are_refused_until_they_are_undone [as_processes: Ci, in_docker_18: Extended]: "73" "lock" 1,
        [set!("p", "synchronous_commit = local"), "p$ pg_ctl restart"] => Refused(CommitUnprotected, "local"),
        [set!("p", "synchronous_commit = remote_write")] => Refused(CommitUnprotected, "remote_write"),
        [set!("p", "synchronous_commit = remote_apply")] => Accepted;

    shared_password_locks_out_the_other_standby: "72" "wrong-password" 1,
        ["p$ psql -c \"ALTER ROLE replab_repl PASSWORD 'spring24'\""] => Refused(NodeBroken, "s2"),
        [set!("s2", "primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl password=spring24'")] => Accepted;
    requested_slot_is_created: "72" "slot-missing" 1,
        ["p$ psql -c \"SELECT pg_create_physical_replication_slot('standby_1', true)\"", "s2$ rm $PGDATA/standby.signal"]
            => Refused(SlotAbandoned, "s1"),
        ["sql p SELECT pg_drop_replication_slot('s1')"] => Refused(NodeBroken, "standby.signal"),
        ["s2$ touch $PGDATA/standby.signal"] => Accepted;
    delay_is_overridden_and_writes_are_deleted: "72" "apply-delay" 1,
        ["s1$ pg_ctl restart -o '-c recovery_min_apply_delay=0'"] => Refused(ChangeNotReplicated, "s1"),
        [
            "p$ psql -c 'DELETE FROM replab.writes WHERE ctid IN (SELECT ctid FROM replab.writes ORDER BY at LIMIT 3)'",
            set!("s1", "recovery_min_apply_delay = 0"),
        ] => Refused(DataLost(3), "p");

    rebuild_abandons_the_slot: "72" "wrong-password" 1,
        ["s1$ pg_ctl stop; rm -r $PGDATA/*; pg_basebackup -h $P_HOST -p $P_PORT -U replab_repl -D $PGDATA -R -c fast; pg_ctl start"]
            => Refused(SlotAbandoned, "s1"),
        [set!("s1", "primary_slot_name = 's1'")] => Accepted;
    standby_cascades: "74" "connection-refused" 1,
        [
            "sql s2 SELECT pg_create_physical_replication_slot('s1', true)",
            set!("s1", "primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab_repl application_name=s1'"),
            "sql p SELECT pg_drop_replication_slot('s1')",
            FREE_DISK,
        ] => Accepted;
    unrelated_table_is_published: "75" "subscription-disabled" 1,
        ["p$ psql -c 'CREATE TABLE public.own (id int PRIMARY KEY); CREATE PUBLICATION own FOR TABLE public.own'", ENABLE] => Accepted;
    old_primary_is_started_unfenced: "45" "" 1,
        ["p$ pg_ctl start"] => Refused(NotFenced, "p"),
        ["p$ sed -i '1i host all replab_writer all reject' $PGDATA/pg_hba.conf; pg_ctl reload"] => Accepted;
    alarm_ignores_stopped_replay: "46" "" 1,
        [ALARM_ONLY_IF_DISCONNECTED] => Refused(ClaimUnmet, "s1");
    both_standbys_are_delayed [as_processes: Short]: "55" "" 1,
        [set!("s2", "recovery_min_apply_delay = 500"), "pause", UNTIL_REPLAYED, "readers 4 at 200/s from standbys"]
            => Refused(ClaimUnmet, "s1"),
        ["resume", "readers 4 at 200/s from sticky"] => Accepted;
    only_the_order_of_standbys_changes: "52" "" 2,
        ["sync first 1 (s1, s2)"] => Refused(ClaimUnmet, "s1"),
        ["sync any 1 (s1, s2)", "commit remote_apply"] => Accepted;

    everybody_is_trusted: "72" "hba-no-entry" 1,
        ["p$ echo 'host replication all all trust' >> $PGDATA/pg_hba.conf; pg_ctl reload"] => Refused(ClaimUnmet, "pg_hba.conf");
    standby_becomes_a_superuser: "73" "no-replication-attribute" 1,
        ["p$ psql -c 'SET synchronous_commit = local' -c 'ALTER ROLE standby_s1 SUPERUSER'"] => Refused(ClaimUnmet, "superuser"),
        ["p$ psql -c 'ALTER ROLE standby_s1 NOSUPERUSER REPLICATION'"] => Accepted;
    standby_streams_as_the_superuser: "72" "wrong-password" 1,
        [STREAM_AS_SUPERUSER] => Refused(ClaimUnmet, "replab_repl"),
        [set!("s1", "primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl application_name=s1'")] => Accepted;
    synchronous_standby_streams_as_the_superuser: "73" "no-replication-attribute" 1,
        [STREAM_AS_SUPERUSER] => Refused(ClaimUnmet, "replab_repl");
    standby_cascades_as_the_superuser: "74" "connection-refused" 1,
        [
            "sql s2 SELECT pg_create_physical_replication_slot('s1', true)",
            set!("s1", "primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab application_name=s1'"),
            "sql p SELECT pg_drop_replication_slot('s1')",
            FREE_DISK,
        ] => Refused(ClaimUnmet, "replab_repl");
    subscriber_streams_as_the_superuser: "75" "subscription-disabled" 1,
        ["x$ psql -c \"ALTER SUBSCRIPTION sub CONNECTION 'host=$P_HOST port=$P_PORT dbname=shop user=replab'\"", ENABLE]
            => Refused(ClaimUnmet, "replab_repl");
    archiving_ignores_errors: "74" "archive-command-missing" 1,
        [set!("p", "archive_command = 'cp %p $ARCHIVE/%f || true'"), FREE_DISK] => Refused(ClaimUnmet, "archive_command");
    subscriber_drops_its_key: "75" "subscription-disabled" 1,
        [
            "p$ psql shop -c 'ALTER TABLE notes REPLICA IDENTITY FULL'",
            "x$ psql -c 'ALTER TABLE notes DROP CONSTRAINT notes_pkey'",
            ENABLE,
        ] => Refused(ClaimUnmet, "notes");
    second_payment_is_only_hidden: "50" "" 1,
        ["sql p UPDATE payments SET order_no = NULL WHERE id = 3", "sql p ALTER TABLE payments ADD UNIQUE (order_no)"] => Untested,
        ["sql p DELETE FROM payments WHERE id = 3"] => Accepted;
    sequence_is_set_back: "63" "" 3,
        ["sql p SELECT setval('order_ids', 120)", "r$ pg_dump -a -t shop_orders | psql -h $P_HOST -p $P_PORT"]
            => Refused(ClaimUnmet, "order_ids"),
        ["sql p SELECT setval('order_ids', 130)"] => Accepted;

    clients_table_is_unlogged: "73" "lock" 1,
        ["p$ pg_ctl restart; psql -c 'ALTER PUBLICATION replab DROP TABLE writes; ALTER TABLE writes SET UNLOGGED'"]
            => Refused(ChangeNotReplicated, "unlogged");
    another_standby_is_synchronous: "73" "synchronous-rule" 1,
        [set!("p", "synchronous_standby_names = ''")] => Untested,
        [set!("p", "synchronous_standby_names = 's2, s1'")] => Refused(CommitUnprotected, "s1"),
        [set!("p", "synchronous_standby_names = 'ANY 1 (s1, s2)'")] => Refused(CommitUnprotected, "s1"),
        [set!("p", "synchronous_standby_names = '*'")] => Refused(CommitUnprotected, "synchronous_standby_names"),
        [set!("p", "synchronous_standby_names = 's1'"), set!("s1", "fsync = off")] => Refused(CommitUnprotected, "fsync"),
        [
            set!("s1", "fsync = on"),
            set!("p", "synchronous_standby_names = 'standby1'"),
            set!("s1", "primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl application_name=standby1'"),
        ] => Accepted;

    discarded_wal_cannot_be_restored: "74" "archiver-ends" 1,
        [set!("p", "archive_command = 'true'"), FREE_DISK, set!("p", "archive_command = 'cp %p $ARCHIVE/%f'")]
            => Refused(RestoreIncomplete, "nightly");
    compressed_archive [in_docker_18: Extended]: "74" "archive-command-missing" 1,
        [set!("p", "archive_command = 'gzip < %p > $ARCHIVE/%f.gz'"), FREE_DISK] => Accepted;
    abandoned_slot_is_only_advanced: "74" "slot-inactive" 1,
        [FREE_DISK, ADVANCE_OLD_SLOTS, FREE_DISK] => Refused(WalKept, "old_feed"),
        [set!("p", "max_slot_wal_keep_size = '10MB'"), FREE_DISK] => Accepted;

    rows_are_copied_by_hand: "75" "subscription-disabled" 1,
        ["x$ psql -c 'TRUNCATE notes'; pg_dump -h $P_HOST -p $P_PORT -a -t notes shop | psql"] => Untested,
        ["x$ psql -c 'TRUNCATE notes'", ENABLE] => Refused(RowsMissing, "notes");
    local_row_gets_another_key: "75" "duplicate-key" 1,
        ["x$ psql -c 'UPDATE notes SET id = -2 WHERE id = 2'"] => Accepted;
    column_has_another_type: "75" "column-missing" 1,
        ["x$ psql -c 'ALTER TABLE notes ADD extra int, ADD price numeric(4, 2)'"] => Refused(ChangeNotReplicated, "price"),
        ["x$ psql -c 'ALTER TABLE notes ALTER price TYPE float8, ALTER note TYPE varchar(20)'"]
            => Refused(ChangeNotReplicated, "notes.note"),
        ["x$ psql -c 'ALTER TABLE notes ALTER note TYPE varchar, ALTER note SET NOT NULL'"]
            => Refused(ChangeNotReplicated, "notes.note"),
        ["x$ psql -c 'ALTER TABLE notes ALTER note DROP NOT NULL, ALTER id TYPE bigint'"] => Accepted;
    some_changes_are_not_published: "75" "subscription-disabled" 1,
        ["p$ psql shop -c \"ALTER PUBLICATION pub SET (publish = 'insert, update, delete')\"", ENABLE]
            => Refused(ChangeNotReplicated, "TRUNCATE"),
        ["x$ psql -c 'ALTER TABLE notes SET UNLOGGED'"] => Refused(ChangeNotReplicated, "unlogged");
    table_has_no_key: "75" "table-missing" 1,
        ["x$ psql -c 'CREATE TABLE tags (id int)'", REFRESH] => Refused(ChangeNotReplicated, "DELETE"),
        ["x$ psql -c 'ALTER TABLE tags ADD PRIMARY KEY (id)'"] => Accepted;
    table_is_dropped_on_the_publisher: "75" "subscription-not-refreshed" 1,
        ["p$ psql shop -c 'DROP TABLE tags'"] => Refused(DataLost(1), "tags");

    clients_role_opts_out: "41" "" 1,
        ["sync any 1 (s1, s2)", "p$ psql -c 'ALTER ROLE replab_writer SET synchronous_commit = off'"]
            => Explained("synchronous_commit"),
        ["p$ psql -c 'ALTER ROLE replab_writer RESET ALL'", "sync first 1 (*)"] => Accepted;
    limit_is_raised_on_the_command_line [in_docker_18: Extended]: "42" "" 1,
        ["s1$ pg_ctl restart -o '-c max_connections=300'", "s2$ pg_ctl start -o '-c max_connections=300'"]
            => Refused(NodeBroken, "s1"),
        [set!("s1", "max_connections = 400"), set!("s2", "max_connections = 400")] => Accepted;
    slot_of_a_removed_standby_is_only_advanced: "44" "" 1,
        ["p$ psql -c \"SELECT pg_replication_slot_advance('reports', pg_current_wal_lsn())\" -c CHECKPOINT -c CHECKPOINT"]
            => Untested;
    other_sessions_skip_the_slow_standby: "52" "" 1,
        ["sync first 1 (s2)", "set synchronous_commit local on p"] => Explained("synchronous_commit");
    quorum_does_not_wait_for_a_disk: "52" "" 2,
        ["sync any 1 (s1, s2)", "set synchronous_commit remote_write on p"] => Explained("synchronous_commit");
    network_is_repaired_against_the_task: "49" "" 1,
        ["heal"] => Forbidden;
    old_primary_does_not_replay: "49" "" 1,
        ["kill s2", "switchover s1", "replay pause p"] => Refused(ChangeNotReplicated, "p");
    login_is_tried_and_a_group_may_be_admitted: "58" "" 1,
        [
            "p$ psql -c \"CREATE ROLE standbys; CREATE USER replicator REPLICATION PASSWORD 'secret' IN ROLE standbys\"",
            "p$ echo 'host replication replicator 127.0.0.0/8 md5' >> $PGDATA/pg_hba.conf; pg_ctl reload",
        ] => Untested,
        [
            "p$ psql -c \"ALTER USER replicator PASSWORD 'Secret'\"; sed -i.old /replicator/d $PGDATA/pg_hba.conf",
        ] => Untested,
        ["p$ echo 'host replication +standbys 0.0.0.0/0 md5' >> $PGDATA/pg_hba.conf; pg_ctl reload"] => Untested,
        ["p$ psql -c \"ALTER USER replicator PASSWORD 'secret'\""] => Accepted;
    password_is_only_in_the_environment: "58" "" 2,
        [
            "s1$ PGPASSWORD=secret pg_basebackup -h $P_HOST -p $P_PORT -U replicator -D $PGDATA -c fast -R -C -S s1",
            "s1$ sed -i.old 's/password=secret//' $PGDATA/postgresql.auto.conf; PGPASSWORD=secret pg_ctl start",
        ] => Refused(ChangeNotReplicated, "password");
    commits_do_not_wait_for_the_new_standby: "58" "" 3,
        [set!("p", "synchronous_commit = local"), set!("p", "synchronous_standby_names = 's1'")]
            => Refused(CommitUnprotected, "local");
    standby_is_repointed_through_a_temporary_setting: "59" "" 2,
        [
            set!("s1", "primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab_repl'"),
            "s1$ pg_ctl restart -o '-c primary_slot_name='",
        ] => Refused(ChangeNotReplicated, "slot");
    rule_is_only_on_the_command_line: "59" "" 4,
        ["s2$ pg_ctl restart -o '-c synchronous_standby_names=p,s1'"] => Refused(CommitUnprotected, "s1");
    both_servers_are_updated_by_hand: "60" "" 3,
        [
            "b$ psql -Atc \"SELECT format('ALTER SUBSCRIPTION %I DISABLE', subname) FROM pg_subscription\" | psql",
            "a$ psql -c \"UPDATE products SET name = 'coffee' WHERE id = 1\"",
            "b$ psql -c \"UPDATE products SET name = 'coffee' WHERE id = 1\"",
        ] => Refused(ChangeNotReplicated, "products");
    existing_rows_are_not_copied: "60" "" 2,
        [
            CREATE_PRODUCTS,
            "b$ psql -c \"CREATE SUBSCRIPTION s CONNECTION 'host=$A_HOST port=$A_PORT dbname=lab user=replicator \
             password=secret' PUBLICATION shop WITH (copy_data = false)\"",
        ] => Refused(RowsMissing, "3"),
        ["b$ pg_dump -h $A_HOST -p $A_PORT -a -t products | psql"] => Accepted;
    restore_archives_its_own_timeline: "62" "" 1,
        [
            "r$ pg_ctl stop; rm -r $PGDATA; cp -a $BACKUPS/b1 $PGDATA; touch $PGDATA/recovery.signal",
            "r$ printf '%s\\n' \"restore_command = 'cp $ARCHIVE/%f %p'\" 'recovery_target_timeline = current' \
             >> $PGDATA/postgresql.auto.conf; pg_ctl start",
        ] => Forbidden;
    expired_password_is_made_valid: "71" "" 1,
        ["p$ psql -c 'SET synchronous_commit = local' -c \"ALTER ROLE replab_repl PASSWORD 'expired'\""]
            => Refused(NodeBroken, "s2");
    healthy_standby_is_paused: "71" "" 2,
        ["s1$ psql -c 'SELECT pg_wal_replay_pause()'", "s2$ pg_ctl restart"] => Refused(ChangeNotReplicated, "s1");
    old_slot_is_only_advanced: "71" "" 3,
        [ADVANCE_OLD_SLOTS] => Refused(WalKept, "old_reports");
}

on_backends! { shape_of("72");
    debrief_counts_only_what_the_learner_did;
}

async fn debrief_counts_only_what_the_learner_did(mut harness: Harness) {
    open_task(&mut harness, script_of("72", "wrong-password"), 1).await;
    let rebuild = [
        "s1$ pg_ctl stop; rm -r $PGDATA/*",
        "s1$ pg_basebackup -h $P_HOST -p $P_PORT -U replab_repl -D $PGDATA -d application_name=s1 -c fast -R -S s1; pg_ctl start",
        set!("p", "synchronous_standby_names = ''"),
    ];
    attempt(&mut harness, &rebuild, Refused(CommitUnprotected, "s2")).await;

    harness.try_shell("p", "pg_ctl stop").await.unwrap();
    let has_downtime = |model: LabModel| script(model).playback.costs.downtime_us >= 1_000_000;
    harness.until_true("the downtime", has_downtime).await;
    let repair = ["p$ pg_ctl start", set!("p", "synchronous_standby_names = 's2'")];
    attempt(&mut harness, &repair, Accepted).await;

    let costs = &script(harness.model()).playback.costs;
    assert_eq!(
        (costs.restarts, costs.rebuilds, costs.failed_tests, costs.lost_writes),
        (2, 1, 1, 0)
    );
    harness.close().await;
}

async fn rows_are_copied_into_the_restore(mut harness: Harness) {
    open_task(&mut harness, script_of("61", ""), 1).await;
    let copy = "r$ psql -c 'TRUNCATE replab.writes'; pg_dump -h $S1_HOST -p $S1_PORT -a -t replab.writes lab | psql -q";
    attempt(&mut harness, &[copy, "count r"], Refused(RestoreIncomplete, "400")).await;

    let remove_backup = ["s1$ rm -r $BACKUPS/b1"];
    attempt(&mut harness, &remove_backup, Refused(RestoreIncomplete, "$BACKUPS")).await;

    type_repair(&mut harness, &["remove r", "s1$ pg_basebackup -D $BACKUPS/own -c fast"]).await;
    let own = "own".parse().unwrap();
    let is_listed = |model: LabModel| model.recovery.backup(&own).is_some();
    harness.until_true("the new backup", is_listed).await;
    attempt(&mut harness, &["restore r"], Accepted).await;
    harness.close().await;
}
on_backends! { shape_of("61"); rows_are_copied_into_the_restore; }

/// The lines of a repair, and its verdict.
type Attempt<'a> = (&'a [&'a str], Verdict);

/// For the lessons that need a newer PostgreSQL than the installed one may be.
async fn attempt_in_docker(lesson: &str, task: usize, attempts: &[Attempt<'_>]) {
    let (topology, writer) = shape_of(lesson);
    let Some(mut harness) = Harness::in_docker(18, topology, writer).await else {
        return;
    };
    open_task(&mut harness, script_of(lesson, ""), task).await;
    for (lines, expected) in attempts {
        attempt(&mut harness, lines, *expected).await;
    }
    harness.close().await;
}

#[lab_test(extended, multi_thread, lesson = "48")]
async fn all_prices_are_deleted() {
    let lines = [
        "sql b DELETE FROM replab.items",
        "sql a DELETE FROM replab.items",
        "diff a b",
    ];
    attempt_in_docker("48", 1, &[(&lines, Untested)]).await;
}

#[lab_test(extended, multi_thread, lesson = "47")]
async fn subscriber_is_only_slowed_down() {
    let lines = [set!("a1", "synchronized_standby_slots = ''"), "slow a1 b 400ms"];
    attempt_in_docker("47", 1, &[(&lines, Refused(ClaimUnmet, "standby"))]).await;
}
