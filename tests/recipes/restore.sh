# A WAL archive and a base backup: undo a DROP TABLE and a DELETE, test a restore, avoid a test's timeline, archive from a standby,
# and replace the primary with a restored copy.
busy_server p
follow remote-access
follow archiving
shows archiving '00000001*|0'
follow base-backup
shows base-backup 'START WAL LOCATION: *START TIMELINE: 1'

# Orders something on a host, and waits until the archive has it.
archive_order() {
    segment=$(sql "$1" "INSERT INTO orders (item) VALUES ('$2'); SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
    sql "$1" 'SELECT pg_switch_wal()' >/dev/null
    eventually "archive/$segment" ls "archive/$segment"
}
empty_r() { on r pg_ctl stop -D r/restore -m immediate >/dev/null && rm -r r/restore; }

order p rice
# The DROP has its lock before the target: pg_dump would wait for it on a paused server.
dropped=$(sql p 'DROP TABLE orders; SELECT pg_current_xact_id(), clock_timestamp()')
TARGET_TIME=${dropped#*|}
follow find-drop
shows find-drop "*tx: *${dropped%|*},*rels:"
# As in the backup of a primary that has a synchronous standby.
cp backups/b1/postgresql.auto.conf auto.conf
echo "synchronous_standby_names = 's1'" >>backups/b1/postgresql.auto.conf
follow point-in-time
cat auto.conf >backups/b1/postgresql.auto.conf
shows point-in-time '2*'
gives r 'SELECT pg_is_in_recovery()' f
gives r "SELECT current_setting('synchronous_standby_names') = ''" t
follow copy-table
shows copy-table '[1-9]*|[1-9]*'
has_orders p 'tea rice'
! (follow copy-table) 2>/dev/null || fail 'a table that exists was copied'

# The live sequence is far ahead of the restored one, and stays so.
sql p "DELETE FROM orders WHERE id = 1; SELECT setval('orders_id_seq', 50000)" >/dev/null
order p salt
follow copy-rows
shows copy-rows '[1-9]*|5????'
archive_order p oil
has_orders p 'tea rice salt oil'
! grep 'duplicate key' errors || fail 'the client got a key twice'

empty_r
follow test-restore
shows test-restore 'f|2*'
has_orders r 'tea rice salt oil'
gives r 'SHOW archive_mode' off
[ ! -e archive/00000002.history ] || fail 'a test restore has archived'

# A careless test archives its timeline, and the next restore follows that.
empty_r
follow test-restore 's/archive_mode = off/archive_mode = on/'
shows test-restore 'f|*'
archive_order r asdf
archive_order p jam
empty_r
follow test-restore
has_orders r 'tea rice salt oil asdf'
empty_r
follow recovery-timeline
grep -q 'no recovery target specified' said || fail 'the history was not shown'
shows recovery-timeline 'f|2*'
has_orders r 'tea rice salt oil jam'
empty_r

# s1 archives what p can't, and p accepts what s1 has archived.
follow prepare-primary
follow standby
follow archive-always
command=$(sql p 'SHOW archive_command')
sql p "ALTER SYSTEM SET archive_command = 'false'"
ctl p reload
gives p 'SHOW archive_command' false
archive_order p milk
shows archive-always "$segment|*"
sql p "ALTER SYSTEM SET archive_command = '$command'"
ctl p reload
shows archiving "$segment|*"

# r replaces p, as the recipes' other setups describe. A later restore has r's new order, but not the one that r never replayed.
stop_writer
follow recovery-timeline
archive_order p lost
ctl s1 stop
ctl p stop
cp "$(ls r/restore/pg_wal/*.history | tail -n 1)" archive
sql r 'ALTER SYSTEM SET archive_mode = on'
sql r 'ALTER SYSTEM RESET max_logical_replication_workers'
on r pg_ctl restart -D "$SITE/r/restore" -l r/server.log >/dev/null
mv backups/b1 backups/old
follow base-backup s/^p/r/
archive_order r eggs
follow test-restore s/^r/s2/
has_orders s2 'tea rice salt oil jam milk eggs'
gives r 'SELECT failed_count FROM pg_stat_archiver' 0

# The older backup finds r's timeline only through the history file that was copied.
on s2 pg_ctl stop -D s2/restore -m immediate >/dev/null
rm -r s2/restore
follow test-restore 's/^r/s2/; s/b1/old/'
has_orders s2 'tea rice salt oil jam milk eggs'
