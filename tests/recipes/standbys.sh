# Look after standbys, and switch over.
three_servers
admit_clients
follow heartbeat
gives s1 'SELECT count(*) FROM heartbeat' 1
shows heartbeat '00:00:*'

follow lag
shows lag '*s1|0|[1-9]*'
gives s1 'SELECT pg_get_wal_replay_pause_state()' paused
follow read-your-writes
shows read-your-writes f
sql s1 'SELECT pg_wal_replay_resume()'
shows read-your-writes t
gives s1 "SELECT count(*) FROM visits WHERE page = '/mine'" 1

follow standby-queries
shows standby-queries '*postgres|0|0*'
gives p "SELECT xmin IS NOT NULL FROM pg_replication_slots WHERE slot_name = 's1'" t

follow cascade
shows cascade 's2|streaming'
gives p 'SELECT application_name FROM pg_stat_replication' s1
shows slots '*s2|f|reserved|*'
follow slots
gives p 'SELECT slot_name FROM pg_replication_slots' s1
gives p 'SHOW max_slot_wal_keep_size' 10GB

follow raise-limit '1,2s/s1/s2/; 3,$d'
follow raise-limit
shows raise-limit '200|not paused'
shows standby 's1|streaming|*'

follow connection-string
shows connection-string '* f *'
sql p "INSERT INTO orders VALUES (2, 'last on p')"
follow switchover
shows switchover '*p|streaming*'
# p is the first host of the list, and now a standby.
shows connection-string '* f *'
sql s1 "INSERT INTO orders VALUES (3, 'first on s1')"
for host in p s2; do gives $host 'SELECT count(*) FROM orders' 3; done

follow delayed-standby
gives s2 'SHOW recovery_min_apply_delay' 1h
sql s1 "INSERT INTO orders VALUES (4, 'late')"
gives p 'SELECT count(*) FROM orders' 4
shows delayed-standby '[1-9]*'
gives s2 'SELECT count(*) FROM orders' 3
