# Commits that wait, and what clients can do about them.
three_servers
follow safe-retry
shows safe-retry 'order-17|1'
follow batches
shows batches 103
follow quorum
shows quorum 's?|quorum|* s?|quorum|*'
follow timeouts
shows timeouts 's?|streaming|*:*'
gives p 'SHOW wal_sender_timeout' 10s
gives s1 'SHOW wal_receiver_timeout' 10s

sql p 'CREATE ROLE shop LOGIN'
for host in s1 s2; do on $host pg_ctl stop >/dev/null; done
# It returns although no standby is left.
follow commit-level
shows commit-level '{synchronous_commit=remote_apply}'

sql p "INSERT INTO orders VALUES (2, 'cancelled')" >warned 2>&1 &
shows cancel-wait 1
follow cancel-wait
wait $!
shows cancel-wait 0
grep -q 'already committed locally' warned || fail 'the client got no warning'

sql p "INSERT INTO orders VALUES (3, 'freed')" &
shows waiting-commits '1|*:*'
follow waiting-commits
wait $!
shows waiting-commits '0|'
gives p 'SELECT item FROM orders ORDER BY id' 'tea cancelled freed'
