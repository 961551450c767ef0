# WAL that the archive doesn't have yet, and WAL that the primary no longer has.
new_server p
mkdir archive
sql p "ALTER SYSTEM SET archive_mode = on"
sql p "ALTER SYSTEM SET archive_command = 'cp %p $SITE/archive/%f.tmp && mv $SITE/archive/%f.tmp $SITE/archive/%f'"
sql p 'CREATE TABLE orders (item text)'
follow prepare-primary
follow standby 's/--create-slot --slot=s1//'
shows standby 's1|streaming|*'

# Orders something, and prints the segment that has it.
order() { sql p "INSERT INTO orders VALUES ('$1'); SELECT pg_walfile_name(pg_current_wal_insert_lsn())"; }
segment=$(order tea)
[ ! -e "archive/$segment" ] || fail 'the current segment is in the archive'
follow archive-timeout
shows archive-timeout "$segment|00:00:*|0"
gives p 'SHOW archive_timeout' 1min

# s1 is away while p removes WAL.
sql p 'ALTER SYSTEM SET wal_keep_size = 0'
on p pg_ctl reload >/dev/null
on s1 pg_ctl stop >/dev/null
for item in milk rice salt; do
    segment=$(order $item)
    sql p 'SELECT pg_switch_wal()' >/dev/null
done
shows archive-timeout "$segment|*"
sql p CHECKPOINT
on s1 pg_ctl start -l "$SITE/s1/log" >/dev/null
eventually '*has already been removed*' cat s1/log
follow fetch-from-archive
grep -q 'requested WAL segment' said || fail 'the log names no segment'
shows fetch-from-archive 'streaming|*'
gives s1 'SELECT count(*) FROM orders' 4

follow keep-wal
shows keep-wal 's1|t|reserved'
gives p 'SHOW wal_keep_size' 2GB

follow receive-wal
shows receive-wal '*pg_receivewal|*'
segment=$(order streamed-at-once)
shows receive-wal '*pg_receivewal|0*'
eventually "*$segment*" grep -rl streamed-at-once s2/wal
