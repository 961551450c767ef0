# Build synchronous standbys, lose the primary, and bring it back.
three_servers
follow synchronous
shows synchronous '*s1|streaming|sync*'
shows synchronous '*s2|streaming|potential*'
sql p "INSERT INTO orders VALUES (2, 'milk')"

# p gets a row that no standby has.
sql p "ALTER ROLE replicator NOLOGIN"
gives s1 "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'replicator'" f
gives s2 "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'replicator'" f
gives p 'SELECT count(pg_terminate_backend(pid)) FROM pg_stat_replication' 0
sql p "SET synchronous_commit = local; INSERT INTO orders VALUES (3, 'stranded')"

follow failover
shows failover f
sql s1 "ALTER ROLE replicator LOGIN"
follow repoint
shows repoint 's2|streaming|quorum'
sql s1 "INSERT INTO orders VALUES (4, 'rice')"

follow stranded-rows
shows stranded-rows '3|4'
eventually '1,tea 2,milk 3,stranded' cat p/orders.csv

follow rewind
grep -q 'servers diverged' said || fail 'there was nothing to rewind'
shows rewind '*p|streaming*'
for host in p s1 s2; do gives $host 'SELECT item FROM orders ORDER BY id' 'tea milk rice'; done
gives s1 'SELECT slot_name FROM pg_replication_slots WHERE active ORDER BY 1' 'p s2'
