# WAL that the archive doesn't have yet, and WAL that the primary no longer has.
busy_server p
follow archiving
follow prepare-primary
follow standby

# Orders something, and prints the segment that has it.
segment_of_order() { sql p "INSERT INTO orders (item) VALUES ('$1'); SELECT pg_walfile_name(pg_current_wal_insert_lsn())"; }
segment=$(segment_of_order jam)
[ ! -e "archive/$segment" ] || fail 'the current segment is in the archive'
follow archive-timeout
shows archive-timeout "$segment|00:00:*|0"
gives p 'SHOW archive_timeout' 1min

# s1 is away while p removes WAL, and loses its slot.
sql p 'ALTER SYSTEM SET wal_keep_size = 0'
sql p 'ALTER SYSTEM SET max_slot_wal_keep_size = 0'
ctl p reload
ctl s1 stop
for item in milk rice salt; do
    segment=$(segment_of_order $item)
    sql p 'SELECT pg_switch_wal()' >/dev/null
done
shows archive-timeout "$segment|*"
sql p CHECKPOINT
gives p 'SELECT wal_status FROM pg_replication_slots' lost
ctl s1 start
eventually '*could not * WAL stream*' cat s1/server.log
follow fetch-from-archive
grep -q 'could not' said || fail 'the log has no error'
shows fetch-from-archive 'streaming|*'
has_orders s1 'tea jam milk rice salt'

gives p 'SELECT active FROM pg_replication_slots' t
sql s1 'ALTER SYSTEM RESET primary_slot_name'
ctl s1 reload
gives p "SELECT pg_drop_replication_slot('s1')" ''
follow keep-wal
shows keep-wal 's1|t|reserved'
gives p 'SHOW wal_keep_size' 2GB

follow receive-wal
shows receive-wal '*pg_receivewal|async*'
follow synchronous 's/s1, s2/pg_receivewal/'
shows receive-wal '*pg_receivewal|sync*'
order p streamed-at-once
grep -rq streamed-at-once s2/wal || fail 'a commit has returned before it was in the files'
