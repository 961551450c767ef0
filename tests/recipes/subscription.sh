# Replicate a table, change it, and repair a conflict.
two_primaries
# The key of the conflict stays free.
sql a "SELECT setval('orders_id_seq', nextval('orders_id_seq') + 100); DELETE FROM orders WHERE id = 7" >/dev/null
follow subscription
sql a "UPDATE orders SET item = 'green tea' WHERE id = 1"
shows subscription '1|green tea *'
order a milk
has_orders b 'green tea milk'

follow add-column
sql a "INSERT INTO orders (item, price) VALUES ('rice', 5)"
gives b "SELECT price FROM orders WHERE item = 'rice'" 5
shows add-column 'a_to_b|0'

sql b "INSERT INTO orders VALUES (7, 'from b')"
sql a "INSERT INTO orders VALUES (7, 'from a')"
shows add-column 'a_to_b|[1-9]*'
checksums() { ask conflict | uniq | grep -c .; }
stop_writer
eventually 2 checksums
follow conflict
grep -q '(id)=(7)' said || fail 'the log names no key'
gives b 'SELECT item FROM orders WHERE id = 7' 'from a'
eventually 1 checksums

start_writer a
follow separate-keys
shows separate-keys '[1-9]??[02468] *'
gives a "INSERT INTO orders (item) VALUES ('x'), ('y') RETURNING id > 1000 AND id % 2 = 1" 't t'
