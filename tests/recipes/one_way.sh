# One-way logical replication: replica identity, a row filter, a change stream, and moving the clients to the subscriber.
two_primaries
follow subscription
has_orders b 'green tea'

for host in a b; do sql $host 'CREATE TABLE stock (item text, amount int); CREATE TABLE visits (page text)'; done
sql a 'CREATE PUBLICATION everything FOR ALL TABLES'
! ask replica-identity 2>said || fail 'a table without a replica identity was changed'
follow replica-identity
[ "$(head -n 2 said | sort | tr '\n' ' ')" = 'stock visits ' ] || fail 'the tables were not listed first'
shows replica-identity 'DELETE 0 DELETE 0'
sql a 'DROP PUBLICATION everything'

follow row-filter
shows row-filter 'orders|(id < 1000)'
sql a "INSERT INTO orders VALUES (5000, 'filtered'); UPDATE orders SET item = 'black tea' WHERE id = 1"
has_orders b 'black tea'
sql a 'DELETE FROM orders WHERE id = 5000'

follow change-stream
grep -q "INSERT: id\[integer\]:[0-9]* item\[text\]:'jam'" said || fail 'the stream lacks the order'
shows change-stream '*mailer|*/*'
gives a "SELECT active FROM pg_replication_slots WHERE slot_name = 'mailer'" f
follow idle-slot
grep -q '^mailer|test_decoding|' said || fail 'the slot was not listed before it was dropped'
shows idle-slot 0
gives a 'SHOW max_slot_wal_keep_size' 10GB

stop_writer
follow cut-over
has_same_orders a b
shows cut-over "$(sql a 'SELECT max(id) + 1 FROM orders') *"
gives a 'SELECT count(*) FROM pg_replication_slots' 0
