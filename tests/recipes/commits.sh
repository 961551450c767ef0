# Commits that wait, and what clients can do about them.
busy_server p
two_standbys
# Its temporary table ends with the session.
follow safe-retry "\$a $(query_of safe-retry)"
grep -qx 'order-17|1' said || fail 'the retry has paid twice'
follow quorum
shows quorum 's?|quorum|* s?|quorum|*'
follow timeouts
shows timeouts 's?|streaming|*:*'
gives p 'SHOW wal_sender_timeout' 10s
gives s1 'SHOW wal_receiver_timeout' 10s
stop_writer
sql p "DELETE FROM orders WHERE item = 'busy'"

for host in s1 s2; do ctl $host stop; done
# It returns although no standby is left.
follow commit-level
shows commit-level '{synchronous_commit=remote_apply}'

order p cancelled >warned 2>&1 &
shows cancel-wait 1
follow cancel-wait
wait $!
shows cancel-wait 0
grep -q 'already committed locally' warned || fail 'the client got no warning'

order p freed &
shows waiting-commits '1|*:*'
follow waiting-commits
wait $!
shows waiting-commits '0|'
has_orders p 'tea sample cancelled freed'

follow batches
shows batches 107

follow slots
grep -q 's2|f|reserved|' said || fail 'the slots were not listed first'
shows slots 's?|[1-9]* s?|[1-9]*'
gives p 'SHOW max_slot_wal_keep_size' 10GB
