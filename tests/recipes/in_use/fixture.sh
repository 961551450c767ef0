# A cluster that is already in use. Its primary p, which is also the publisher a, has:
#
# - an application database, with a cascading foreign key and a json table without a key
# - the rule FIRST 1 (s1, s2), and an archive
# - the standby s1, built before the rule and the archive; and s2, built after them, without a slot
# - two subscribers on b: the database shop gets tables by name, and the database mirror gets all tables
# - a subscription of its own, to the database supplier on b
TABLES='CREATE TABLE orders (id serial PRIMARY KEY, item text);
    CREATE TABLE lines (id int PRIMARY KEY, order_id int REFERENCES orders ON DELETE CASCADE);
    CREATE TABLE visits (page text, detail json);
    CREATE TABLE stock (item text, amount int);
    CREATE TABLE prices (id int PRIMARY KEY);
    CREATE TABLE checked (id int PRIMARY KEY, item text)'

# query SERVER SQL: like `sql`, but commits don't wait, and SERVER may be one of b's other databases.
query() (
    export PGOPTIONS='-c synchronous_commit=local -c client_min_messages=error'
    case $1 in
        mirror | supplier) DATABASE=$1; sql b "$2" ;;
        *) sql "$1" "$2" ;;
    esac
)
configure() { host=$1; shift; printf '%s\n' "$@" >>"$host/data/postgresql.auto.conf"; }
set_rule() { configure "$1" "synchronous_standby_names = '$2'"; ctl "$1" reload; }
start_archiving() { configure "$1" 'archive_mode = on' "archive_command = 'cp %p $SITE/archive/%f'"; ctl "$1" restart; }
conninfo() { eval "echo host=127.0.0.1 port=\$PORT_$1 dbname=$2 user=replicator password=secret"; }
until_copied() { eventually t query "$1" "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel"; }
until_streaming() { gives "$1" "SELECT state FROM pg_stat_replication WHERE application_name = '$2'" streaming; }

build_fixture() {
    mkdir archive backups
    for host in p b; do
        follow new-server "s/^p/$host/; /CREATE TABLE/d"
        configure $host 'wal_level = logical' 'max_logical_replication_workers = 6' 'wal_writer_delay = 10ms'
        [ $host = b ] || follow remote-access /pg_ctl/d
        follow prepare-primary "s/^p/$host/"
        sql $host 'GRANT pg_read_all_data TO replicator'
        sql $host 'CREATE DATABASE shop STRATEGY file_copy'
    done
    ln -s p a
    DATABASE=shop
    sed -i /PGDATABASE/d p/variables b/variables
    for database in mirror supplier; do sql b "CREATE DATABASE $database STRATEGY file_copy"; done
    for server in p b mirror supplier; do query $server "$TABLES"; done

    sql p "INSERT INTO orders VALUES (1, 'tea'), (2, 'rice'); ALTER SEQUENCE orders_id_seq RESTART 100;
        INSERT INTO lines VALUES (1, 1), (2, 2);
        CREATE PUBLICATION shop FOR TABLE orders, lines, checked;
        CREATE PUBLICATION everything FOR ALL TABLES"
    query supplier 'CREATE PUBLICATION prices FOR TABLE prices'
    query p "CREATE SUBSCRIPTION prices CONNECTION '$(conninfo b supplier)' PUBLICATION prices"
    query b "CREATE SUBSCRIPTION a_to_b CONNECTION '$(conninfo p shop)' PUBLICATION shop"
    query mirror "CREATE SUBSCRIPTION mirror CONNECTION '$(conninfo p shop)' PUBLICATION everything"
    for server in p b mirror; do until_copied $server; done

    follow standby 's/ -R/ -N&/'
    set_rule p 'FIRST 1 (s1, s2)'
    start_archiving p
    follow standby 's/ --create-slot --slot=s1/ -N/; s/s1/s2/g'
    for standby in s1 s2; do until_streaming p $standby; done
}

# What the warnings of a promotion ask for.
prepare_s1() { start_archiving s1; until_streaming p s1; }
move_subscribers_to_s1() {
    for pair in b:a_to_b mirror:mirror; do
        query s1 "SELECT pg_create_logical_replication_slot('${pair#*:}', 'pgoutput')"
        query "${pair%:*}" "ALTER SUBSCRIPTION ${pair#*:} CONNECTION '$(conninfo s1 shop)'"
    done
}

# A failover without any recipe, after which s2 still follows p.
promote_s1() {
    prepare_s1
    on p pg_ctl stop -D p/data -m "$1"
    ctl s1 promote
    move_subscribers_to_s1
}
repoint_s2() {
    configure s2 "primary_conninfo = '$(conninfo s1 shop) application_name=s2'"
    ctl s2 reload
    set_rule s1 'ANY 1 (p, s2)'
}

# Takes a backup, and then archives this statement. The file `target` gets a time just before its commit.
back_up_before() {
    follow base-backup
    sql p "$1; SELECT clock_timestamp()" >target
    segment=$(sql p 'SELECT pg_walfile_name(pg_switch_wal() - 1)')
    eventually "archive/$segment" ls "archive/$segment"
}
check_restored_copy() {
    gives r 'SELECT pg_is_in_recovery()' f
    gives r "SELECT count(*) FROM pg_file_settings WHERE name LIKE 'recovery_target%'" 0
    if grep 'entering standby mode' r/server.log; then fail 'the copy was a standby'; fi
}
restore_to_target() {
    TARGET_TIME=$(cat target)
    follow point-in-time
}

# check_tables PRIMARY SUBSCRIBER...: inserts and deletes in the application's tables arrive, and so do the supplier's.
check_tables() {
    primary=$1
    query supplier 'INSERT INTO prices VALUES (1)'
    gives $primary 'TABLE prices' 1
    query $primary "INSERT INTO orders VALUES (900, 'probe'); INSERT INTO lines VALUES (900, 900);
        INSERT INTO visits VALUES ('/', '{}'); INSERT INTO stock VALUES ('tea', 1)"
    for server; do eventually '1|tea 2|rice 900|probe' old_and_probe_rows $server; done
    # These are refused while the tables have no replica identity.
    for table in visits stock; do query $primary "DELETE FROM $table" 2>/dev/null || :; done
    query $primary 'DELETE FROM orders WHERE id = 900'
    for server; do eventually '1|tea 2|rice' old_and_probe_rows $server; done
}
old_and_probe_rows() { query "$1" 'SELECT l.id, item FROM lines l JOIN orders o ON o.id = order_id WHERE l.id <> 7 ORDER BY 1'; }

# check_spares PRIMARY: if the rule names s1 and s2, a commit returns while either is down.
check_spares() {
    sql "$1" 'SHOW synchronous_standby_names' | grep -q 's1, s2' || return 0
    for standby in s1 s2; do
        ctl $standby stop
        on "$1" timeout 40 psql -Xqc "SET synchronous_commit = remote_apply; INSERT INTO orders (item) VALUES ('x')" ||
            fail "commits hang without $standby"
        ctl $standby start
    done
}

# What must hold even if a recipe stopped halfway: there are no two primaries, and a restored copy leaves the cluster alone.
check_no_rival() {
    primaries=$(for host in p s1 s2; do sql $host 'SHOW transaction_read_only' 2>/dev/null || :; done | grep -c off) || :
    [ "$primaries" -le 1 ] || fail 'two servers accept writes'
    if [ -f r/restore/postmaster.pid ]; then
        gives r 'SHOW archive_mode' off
        gives r 'SHOW max_logical_replication_workers' 0
    fi
}
