# Replicate a table, change it, and repair a conflict.
two_primaries
follow subscription
shows subscription 'a_to_b|[0-9]*|*/*'
sql a "INSERT INTO orders VALUES (2, 'milk')"
gives b 'SELECT item FROM orders ORDER BY id' 'tea milk'

follow add-column
sql a "INSERT INTO orders VALUES (3, 'rice', 5)"
gives b 'SELECT price FROM orders WHERE id = 3' 5
shows add-column 'a_to_b|0'

sql b "INSERT INTO orders VALUES (7, 'from b')"
sql a "INSERT INTO orders VALUES (7, 'from a')"
shows add-column 'a_to_b|[1-9]*'
[ "$(ask conflict | uniq | wc -l)" -eq 2 ] || fail 'different tables have the same checksum'
follow conflict
grep -q '(id)=(7)' said || fail 'the log names no key'
gives b 'SELECT item FROM orders WHERE id = 7' 'from a'
[ "$(ask conflict | uniq | wc -l)" -eq 1 ] || fail 'equal tables have different checksums'

follow separate-keys
shows separate-keys '1002 *'
gives a "INSERT INTO orders (item) VALUES ('x'), ('y') RETURNING id" '1001 1003'
