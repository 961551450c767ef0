# Build synchronous standbys, lose the primary, and bring it back.
busy_server p
two_standbys
follow synchronous
shows synchronous '*s1|sync*'
shows synchronous '*s2|potential*'
order p milk
stop_writer

# p gets a row that no standby has.
sql p "ALTER ROLE replicator NOLOGIN"
gives s1 "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'replicator'" f
gives s2 "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'replicator'" f
gives p 'SELECT count(pg_terminate_backend(pid)) FROM pg_stat_replication' 0
sql p "SET synchronous_commit = local; INSERT INTO orders (item) VALUES ('stranded')"

follow failover
shows failover f
sql s1 "ALTER ROLE replicator LOGIN"
start_writer s1
follow repoint
shows repoint streaming
order s1 rice

follow stranded-rows
shows stranded-rows '[1-9]*|[1-9]*'
eventually '1,tea *,milk *,stranded' cat p/orders.csv

follow rewind
grep -q 'servers diverged' said || fail 'there was nothing to rewind'
shows rewind streaming
stop_writer
for host in p s1 s2; do has_orders $host 'tea milk rice'; done
has_same_orders s1 p
gives s1 'SELECT slot_name FROM pg_replication_slots WHERE active ORDER BY 1' 'p s2'
