# What needs PostgreSQL 17: a slot that survives a failover, and replication in both directions.
two_primaries
echo 'host replication replicator samenet scram-sha-256' >>a/data/pg_hba.conf
on a pg_ctl reload >/dev/null
follow standby 's/s1/a1/g; s/host=p /host=a dbname=postgres /'
sql b 'CREATE TABLE orders (id serial PRIMARY KEY, item text)'
follow failover-slot
gives b 'SELECT item FROM orders' tea
# A synchronized slot becomes permanent when the slot on the primary has moved on.
write_and_ask() { sql a "UPDATE orders SET item = item; SELECT pg_log_standby_snapshot()" >/dev/null && ask failover-slot; }
eventually 'a_to_b|t|f' write_and_ask

follow publication 's/^a/b/'
follow both-ways
shows both-ways 'b_to_a|[0-9]*|*/*'
sql a "INSERT INTO orders VALUES (2, 'from a')"
sql b "INSERT INTO orders VALUES (3, 'from b')"
for host in a b; do gives $host 'SELECT item FROM orders ORDER BY id' 'tea from a from b'; done
# A row that came back would have stopped these.
sql a "INSERT INTO orders VALUES (4, 'later')"
sql b "INSERT INTO orders VALUES (5, 'later')"
for host in a b; do gives $host 'SELECT count(*) FROM orders' 5; done
