# What needs PostgreSQL 17: a slot that survives a failover, and replication in both directions.
two_primaries
follow slot-sync
shows slot-sync 'a1|t'
follow failover-slot
has_orders b tea
# A synchronized slot becomes permanent when the slot on the primary has moved on.
move_on_and_ask() { sql a 'SELECT pg_log_standby_snapshot()' >/dev/null && ask failover-slot; }
eventually 'a_to_b|t|f' move_on_and_ask

follow publication 's/^a/b/'
follow both-ways
shows both-ways 'b_to_a|[0-9]*|*/*'
follow separate-keys
# A row that came back would stop the later ones.
for round in 1 2; do
    order a 'from a'
    order b 'from b'
done
stop_writer
for host in a b; do gives $host "SELECT count(*) FROM orders WHERE item LIKE 'from%'" 4; done
has_same_orders a b

# The step that failover-slot's text names.
ctl a stop
ctl a1 promote
sql b "ALTER SUBSCRIPTION a_to_b CONNECTION 'host=127.0.0.1 port=$PORT_a1 dbname=postgres user=replicator password=secret'"
order a1 'after the failover'
has_orders b '*after the failover*'
has_same_orders a1 b
