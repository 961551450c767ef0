# One-way logical replication: replica identity, a row filter, a change stream, and moving the clients to the subscriber.
two_primaries
follow subscription
gives b 'SELECT item FROM orders' tea

for host in a b; do sql $host 'CREATE TABLE stock (item text, amount int); CREATE TABLE visits (page text)'; done
sql a "INSERT INTO stock VALUES ('tea', 1); INSERT INTO visits VALUES ('/'); CREATE PUBLICATION everything FOR ALL TABLES"
change_both() { sql a 'UPDATE stock SET amount = 0; DELETE FROM visits'; }
shows replica-identity 'stock visits'
! change_both 2>said || fail 'a table without a replica identity was changed'
follow replica-identity
shows replica-identity ''
change_both
sql a 'DROP PUBLICATION everything'

follow row-filter
shows row-filter 'orders|(id < 1000)'
sql a "INSERT INTO orders VALUES (1000, 'filtered'), (7, 'milk'); SELECT setval('orders_id_seq', 7)" >/dev/null
gives b 'SELECT item FROM orders ORDER BY id' 'tea milk'

follow change-stream
grep -q "INSERT: id\[integer\]:8 item\[text\]:'jam'" said || fail 'the stream lacks the order'
shows change-stream '*mailer|*/*'
shows idle-slot 'mailer|test_decoding|*'
follow idle-slot
shows idle-slot ''
gives a 'SHOW max_slot_wal_keep_size' 10GB

# The reader repeats the second command until it answers t.
follow cut-over '2,$d'
has_caught_up() { commands_of cut-over | sed -n 2,3p | type_in; }
eventually t has_caught_up
follow cut-over
shows cut-over '9 *'
gives a 'SELECT count(*) FROM pg_replication_slots' 0
