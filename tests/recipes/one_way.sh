# One-way logical replication: replica identity, a row filter, a change stream, and moving the clients to the subscriber.
two_primaries
follow subscription
has_orders b tea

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
shows change-stream a_to_b
sql a "SELECT pg_create_logical_replication_slot('mailer', 'test_decoding')" >said
follow idle-slot
grep -q 'mailer|test_decoding|f|' said || fail 'the slots were not listed first'
shows idle-slot 0
gives a 'SHOW max_slot_wal_keep_size' -1

stop_writer
order a cancelled
sql a "DELETE FROM orders WHERE item = 'cancelled'"
follow cut-over
has_same_orders a b
shows cut-over ''
[ "$(sql b "SELECT nextval('orders_id_seq')")" = "$(sql a 'SELECT last_value + 1 FROM orders_id_seq')" ] || fail 'the sequence is behind'
gives a 'SELECT count(*) FROM pg_replication_slots' 0
