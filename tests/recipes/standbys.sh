# Look after standbys, and switch over.
follow new-server
shows new-server '1 *'
start_writer p
follow remote-access
shows remote-access '* postgres *'
two_standbys
stop_writer
follow heartbeat
gives s1 "SELECT pg_last_xact_replay_timestamp() > '$(sql p 'SELECT now()')'" t
start_writer p
shows heartbeat '00:00:*'

sql s1 'SELECT pg_wal_replay_pause()'
gives s1 'SELECT pg_get_wal_replay_pause_state()' paused
follow read-your-writes
shows read-your-writes f
follow lag
grep -q '^s1|[0-9]*|[1-9]' said || fail 's1 has no lag'
shows lag '00:0*'
sql s1 'SELECT pg_wal_replay_resume()'
shows read-your-writes t
has_orders s1 'tea mine'

follow standby-queries
shows standby-queries '*postgres|0|0*'
gives p "SELECT xmin IS NOT NULL FROM pg_replication_slots WHERE slot_name = 's1'" t

follow cascade
shows cascade s1
gives p 'SELECT application_name FROM pg_stat_replication' s1

follow raise-limit
shows raise-limit '200|not paused'
shows standby streaming

follow connection-string
shows connection-string '* f *'
order p 'last on p'
follow switchover
shows switchover streaming
stop_writer
# p is the first host of the list, and now a standby.
shows connection-string '* f *'
order s1 'first on s1'
for host in p s2; do has_orders $host 'tea mine last on p first on s1'; done
has_same_orders s1 p

follow delayed-standby
gives s2 'SHOW recovery_min_apply_delay' 1h
order s1 late
has_orders p '* late'
shows delayed-standby '[1-9]*'
has_orders s2 '* first on s1'

# What its text warns of: s2 doesn't reconnect while it has WAL to replay, and a promotion replays that WAL.
ctl s1 restart
gives s1 'SELECT application_name FROM pg_stat_replication' p
gives s2 "SELECT wait_event FROM pg_stat_activity WHERE backend_type IN ('startup', 'walreceiver')" RecoveryApplyDelay
ctl s2 promote
has_orders s2 '* late'
