# A WAL archive and a base backup: undo a DROP TABLE, test a restore, avoid a test's timeline, and archive from a standby.
new_server p
mkdir archive backups
echo 'local replication all trust
host postgres postgres 127.0.0.1/32 trust' >>p/data/pg_hba.conf
sql p "CREATE TABLE orders (id serial PRIMARY KEY, item text); INSERT INTO orders (item) VALUES ('tea')"
follow prepare-primary
follow archiving
shows archiving '00000001*|0'
follow base-backup
shows base-backup 'START WAL LOCATION: *START TIMELINE: 1'

# Orders something on a host, and waits until the archive has it.
order() {
    segment=$(sql "$1" "INSERT INTO orders (item) VALUES ('$2'); SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
    sql "$1" 'SELECT pg_switch_wal()' >/dev/null
    eventually "archive/$segment" ls "archive/$segment"
}
has_orders() { gives "$1" 'SELECT item FROM orders ORDER BY id' "$2"; }
empty_r() { on r pg_ctl stop -m immediate >/dev/null && rm -r r/data; }

order p rice
TARGET_TIME=$(sql p 'SELECT now()')
xid=$(sql p 'DROP TABLE orders; SELECT pg_current_xact_id()')
follow find-drop
shows find-drop "*tx: *$xid,*rels:"
follow point-in-time
shows point-in-time paused
sql r 'SELECT pg_wal_replay_resume()'
has_orders r 'tea rice'
follow copy-table '2,$d'
shows copy-table '2|2'
sql p 'DROP TABLE orders'
follow copy-table
shows copy-table '2|2'
sql p "DELETE FROM orders WHERE id = 1; SELECT setval('orders_id_seq', 98)" >/dev/null
order p salt
follow copy-table 1d
shows copy-table '3|99'
order p oil
shows copy-table '4|100'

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
order r asdf
order p jam
empty_r
follow test-restore
has_orders r 'tea rice salt oil asdf'
empty_r
follow test-restore '$d'
shows recovery-timeline '1*no recovery target specified'
follow recovery-timeline
follow test-restore '$!d'
has_orders r 'tea rice salt oil jam'
empty_r

# s1 archives what p can't, and accepts what p has archived.
follow standby
follow archive-always
follow archive-always '1d; s/s1/p/g'
sql p "ALTER SYSTEM SET archive_command = 'false'"
on p pg_ctl reload >/dev/null
gives p 'SHOW archive_command' false
order p milk
shows archive-always "$segment|*"
follow archive-always '1d; s/s1/p/g'
shows archiving "$segment|*"
