# The cases that run.sh runs. Every password contains SECRET, which no output may show.
. ./site.sh

# keeps_session BEFORE AFTER: reads the checks with \i between these lines, and compares the session's state.
keeps_session() {
    local state='\set
        \pset
        SELECT name, setting FROM pg_settings;
        SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid();
        SELECT now() = statement_timestamp();'
    printf '%s\n' "$1" '\echo <before' "$state" '\echo >' '\i checks.sql' '\echo <after' "$state" '\echo >' "$2" |
        on p >session 2>&1 || :

    # psql itself sets these variables after each statement.
    grep -vE '^(ERROR|SQLSTATE|ROW_COUNT|LASTOID|LAST_ERROR_[A-Z]+) = ' session >out
    diff <(sed '0,/^<before/d; /^>/,$d' out) <(sed '1,/^<after/d; /^>/,$d' out) >&2 || fail "the session changed: $1"
    shows '^<after'
}

test_pool_is_left_unchanged() {
    primary p
    local state='SELECT pg_backend_pid(), name, setting FROM pg_settings'
    sql pool "$state" >before
    checks pool -U postgres
    sql pool "UPDATE notes SET body = 'written'"
    sql pool "$state" | diff before - >&2
    shows 'primary 1 ' 'archive_mode off' 'default_transaction_read_only off'

    sql p 'REVOKE EXECUTE ON FUNCTION pg_ls_waldir FROM pg_monitor'
    PGUSER=monitor sql pool "$state" >before
    checks_fail pool -U monitor -v ON_ERROR_STOP=1
    shows 'permission denied' '== 7' incomplete
    PGUSER=monitor sql pool "$state" | diff before - >&2
}

test_session_is_left_unchanged() {
    primary p
    keeps_session "SET statement_timeout = '1h';" ''
    keeps_session '\set ON_ERROR_STOP on \set AUTOCOMMIT off \x' ''
    keeps_session '\set ON_ERROR_STOP on \set FETCH_COUNT 100' ''
    checks p --single-transaction

    # The checks succeed for the first role, fail halfway for the second, and refuse the third.
    sql p 'REVOKE EXECUTE ON FUNCTION pg_ls_waldir FROM pg_monitor'
    for role in postgres monitor plain; do
        keeps_session "SET ROLE $role;" ''
        keeps_session "BEGIN; UPDATE notes SET body = '$role'; SET ROLE $role;" 'COMMIT;'
        is_true p "body = '$role' FROM notes" || fail "$role's transaction was lost"
    done

    on p -c "BEGIN; UPDATE notes SET body = 'kept'; SAVEPOINT mine" -c 'SELECT 1/0' -f checks.sql \
        -c 'ROLLBACK TO mine' -c COMMIT >out 2>&1
    shows incomplete
    is_true p "body = 'kept' FROM notes" || fail 'an aborted transaction was ended'
}

test_missing_privileges_are_reported() {
    primary p
    sql p 'CREATE ROLE member LOGIN NOINHERIT IN ROLE pg_monitor'
    for connection in 'p -U plain' 'pool -U plain' 'p -U member'; do
        checks_fail $connection
        shows pg_monitor
        lacks '==|none'
    done
}

test_passwords_in_settings_are_hidden() {
    primary p
    # A standby that is paused at its target never connects, and never runs these commands.
    standby s p recovery_target=immediate archive_mode=on
    until_true s "pg_get_wal_replay_pause_state() = 'paused'"
    while IFS='#' read -r name value expected; do
        configure s "$name" "$value"
        checks s
        shows "$name $expected *$"
    done <<'END'
primary_conninfo#postgresql://db/shop?user=u&password=SECRET#host=db dbname=shop user=u
primary_conninfo#postgres://u:SECRET@db:5,[::1]:6?sslpassword=host=SECRET#user=u host=db:5,\[::1\]:6
primary_conninfo#postgres://u:SECRET/SECRET@db#.*not safe to show.
primary_conninfo#postgres://u:SECRET@SECRET@db#.*not safe to show.
primary_conninfo#postgres://db?password=SECRET@SECRET#.*not safe to show.
primary_conninfo#host = db password = SECRET port = '5'#host=db port=5
primary_conninfo#password='a\' host=SECRET' host=db#host=db
primary_conninfo#password=a\ host=SECRET host=db#host=db
primary_conninfo#password= host=SECRET user=u#user=u
primary_conninfo#host='db'password='SECRET'#host=db
primary_conninfo#user= password=SECRET#user=\.\.\.
primary_conninfo#dbname=postgres://u:SECRET@db#dbname=\.\.\.
primary_conninfo#password='a host=SECRET#.*not safe to show.
archive_command#test ! -f /wal/%f && cp %p /wal/%f#test ! -f /wal/%f && cp %p /wal/%f
archive_command#KEY='a && SECRET b' upload %p#[. ]+%p
archive_command#upload -p SECRET -pSECRET /SECRET %p#upload [. ]+%p
restore_command#download ftp://u:SECRET@db/%f "%p"#download [. ]+"%p"
restore_command#download "a | SECRET b#download [.]+
END
    shows 'recovery_target immediate' paused
}

test_passwords_in_queries_are_hidden() {
    primary p
    hold p role "ALTER ROLE plain PASSWORD 'SECRET'; LOCK notes IN SHARE MODE"
    hold p comment '/* SECRET */ LOCK notes IN SHARE MODE'
    hold p subscription "CREATE SUBSCRIPTION s CONNECTION 'password=SECRET' PUBLICATION p WITH (connect = false);
        LOCK notes IN SHARE MODE"
    sql p 'DELETE FROM notes' 2>&1 &
    until_session p "wait_event_type = 'Lock'"
    checks p
    shows 'role active PgSleep ALTER' 'subscription active PgSleep CREATE'
}

test_unusual_standbys_raise_no_alarm() {
    mkdir wal
    primary p archive_mode=on "archive_command = 'test ! -f ../wal/%f && cp %p ../wal/new && mv ../wal/new ../wal/%f'"
    standby s p
    standby cascade s
    standby archived p "primary_conninfo = ''" "restore_command = 'cp ../wal/%f %p'"
    standby delayed p recovery_min_apply_delay=1h
    sql p 'INSERT INTO notes DEFAULT VALUES'
    until_replayed cascade
    until_session delayed "wait_event = 'RecoveryApplyDelay'"

    for server in archived s cascade delayed; do
        is_healthy $server
        lacks segments_waiting
    done
    is_healthy p
    is_healthy pool

    ctl delayed stop
    start delayed
    until_session delayed "wait_event = 'RecoveryApplyDelay'"
    is_healthy delayed
    shows 'recovery_min_apply_delay 1h'

    configure cascade primary_conninfo "host=$SITE/absent"
    eventually has_no_receiver cascade
}

has_no_receiver() {
    checks "$1"
    grep -q 'none: read the log' out
}

test_lock_holder_waits_for_a_standby() {
    primary p
    configure p synchronous_standby_names absent
    # A checkpoint makes sure that the checkpointer, which announces the setting to other processes, has read it.
    sql p CHECKPOINT
    PGAPPNAME=first sql p "UPDATE notes SET body = 'a'" 2>&1 &
    until_session p "wait_event = 'SyncRep'"
    sql p "UPDATE notes SET body = 'b'" 2>&1 &
    until_session p "wait_event_type = 'Lock'"
    checks pool
    shows 'IPC SyncRep 1' 'first active SyncRep UPDATE' 'synchronous_standby_names absent .set in postgresql.auto'
}

test_recovery_conflict_and_promotion_are_shown() {
    primary p
    standby s p max_standby_streaming_delay=-1
    hold s report 'TABLE notes'
    sql p 'TRUNCATE notes'
    until_session s "backend_type = 'startup' AND wait_event_type = 'Lock'"
    checks s
    shows 'report active PgSleep' 'hot_standby_feedback off' 'standby 1 '

    configure s max_standby_streaming_delay 0
    sql s "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'report'"
    until_replayed s
    hold s cancelled 'TABLE notes'
    sql p 'TRUNCATE notes'
    until_true s 'sum(confl_lock) > 0 FROM pg_stat_database_conflicts'
    checks s
    shows 'postgres confl_lock [1-9]'

    ctl s promote
    checks s
    shows 'primary 2 ' 'archive_mode off'
}

test_settings_are_shown() {
    primary p
    sql p 'ALTER ROLE plain SET synchronous_commit = local' "ALTER ROLE plain SET app.password = 'SECRET'" \
        'ALTER DATABASE postgres SET synchronous_commit = off' 'ALTER SYSTEM SET archive_mode = on'
    configure p default_transaction_read_only on
    checks p
    shows 'plain .all. synchronous_commit=local' '.all. postgres synchronous_commit=off' \
        'synchronous_commit off .set by: database' 'default_transaction_read_only on' pending_restart

    ctl p stop
    start p
    checks p
    shows 'archive_command .empty.' segments_waiting
    lacks pending_restart
}

test_failing_copy_is_counted() {
    primary p
    primary x
    sql p 'CREATE PUBLICATION pub FOR TABLE notes' 'ALTER ROLE plain REPLICATION'
    sql x 'ALTER TABLE notes DROP CONSTRAINT notes_pkey'
    subscribe x plain
    until_true x "to_jsonb(s)::text ~ 'sync_(table_)?error_count\": [1-9]' FROM pg_stat_subscription_stats s"
    checks x -Ax
    shows '^copy_errors [1-9]' 'notes has no key here' 'pg_hba.conf is not checked'
    checks p -U postgres
    shows 'plain may not copy 1 of the tables in pub' '5432 plain, postgres' 'all local trust'
}

test_subscriber_is_shown() {
    primary p
    primary x
    sql p 'CREATE PUBLICATION pub FOR TABLE notes' 'INSERT INTO notes VALUES (7)'
    sql x 'TRUNCATE notes'
    subscribe x postgres
    until_true x "srsubstate = 'r' FROM pg_subscription_rel"
    standby xs x
    until_true xs "status = 'streaming' FROM pg_stat_wal_receiver"
    for server in xs p x; do
        is_healthy $server
    done
    shows 'sub t postgres' 'sub r 1 public.notes' 'not checked, because this role may not read'

    checks x -d template1
    shows 'sub t postgres' 'Run the checks in each database'
    checks x -U postgres
    shows 'notes_id_seq is at 1, its column at 7'
    sql x 'ALTER SEQUENCE notes_id_seq RESTART 8'
    checks x -U postgres
    lacks notes_id_seq
    hold x export 'LOCK notes'
    checks x -U postgres
    shows 'not checked, because .* locked'
}

test_publisher_is_shown() {
    primary p
    sql p 'CREATE TABLE keyless (id int)' 'CREATE TABLE events (id int)' \
        'CREATE TABLE parent (id int) PARTITION BY LIST (id)' 'CREATE TABLE part PARTITION OF parent DEFAULT' \
        'CREATE PUBLICATION pub FOR TABLE notes WHERE (id > length(body)), keyless, parent
           WITH (publish_via_partition_root)' \
        "CREATE PUBLICATION inserts FOR TABLE events WITH (publish = 'insert')" \
        "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')"
    hold p import 'INSERT INTO notes DEFAULT VALUES'
    until_session p "application_name = 'import' AND xact_start < now() - interval '1s'"
    checks p
    shows 'keyless has no replica identity' 'part has no replica identity' 'only some rows of public.notes' \
        'inserts does not publish UPDATE' 'feed postgres 0/[0-9A-F]+ [0-9]' 'import active t' \
        'filters public.notes by body' 'parent has no replica identity'
    lacks '(notes|events) has no replica identity|notes by id'
    if [ "$MAJOR" -ge 17 ]; then
        shows 'feed false false false' synchronized_standby_slots
    else
        shows 'feed needs version 17'
    fi

    # From version 16 on, pg_publication_tables opens each table.
    if [ "$MAJOR" -ge 16 ]; then
        hold p migration 'LOCK keyless'
        checks_fail p
        shows 'lock timeout' '== 7' incomplete
    fi
}

test_subscribed_sequences_are_not_tables() {
    primary p
    primary x
    sql p 'CREATE SEQUENCE numbers'
    sql x 'CREATE SEQUENCE numbers' 'TRUNCATE notes'
    if [ "$MAJOR" -ge 19 ]; then
        sql p 'CREATE PUBLICATION pub FOR ALL TABLES, ALL SEQUENCES'
    else
        sql p 'CREATE PUBLICATION pub FOR ALL TABLES'
    fi
    subscribe x "$(sql p 'SELECT user')"
    checks x
    shows public.notes
    lacks numbers
}

test_wal_limits_are_shown_if_the_directory_is_hidden() {
    primary p
    sql p 'ALTER FUNCTION pg_ls_waldir RENAME TO hidden'
    checks_fail p
    shows 'max_wal_size wal_keep_size'
}

run_cases "$@"
