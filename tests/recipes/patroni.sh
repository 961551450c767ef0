# Set up Patroni from nothing, operate it, and then set it up from a database that is laid out as on Debian.
follow patroni-install
shows patroni-install 'patroni 4*'
warned etcd 'not configured'
follow etcd
warned etcd '*ETCD_NAME=p*'
for host in s1 s2; do follow etcd "$(as_host $host)"; done
shows etcd '*is healthy*is healthy*is healthy*'
follow patroni-config
[ ! -s said ] || fail 'the validation has printed something'
for host in s1 s2; do follow patroni-config "$(as_host $host)"; done
shows patroni-config '*Cluster: shop (uninitialized)*'
warned patroni-config '*patroni.yml*'
follow patroni-service
shows patroni-service enabled
for host in s1 s2; do follow patroni-service "$(as_host $host)"; done
start_all
grep -qx disabled p/etc/postgresql/15/main/start.conf || fail "Debian's cluster could still start"

follow haproxy
shows haproxy '* off *'
follow patroni-restart
streams
shows patroni-restart '*Leader*'
! ask patroni-restart | grep -q Pending || fail 'a node still needs a restart'
eventually 200 through_haproxy 'SHOW max_connections'

sql p "SELECT pg_create_physical_replication_slot('unknown')" >said
follow patroni-slots
shows patroni-slots '*wal_files|f*'
gives p "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'unknown'" 0

touch s2/data/only-on-s2
follow patroni-reinit
shows patroni-reinit '*streaming*streaming*'
[ -z "$(find s2 -name only-on-s2)" ] || fail 'reinit has kept the old directory'

follow patroni-failsafe
shows patroni-failsafe '*"s2":*'
commands_of patroni-watchdog | with_local_addresses | grep -q 'driver: testing' || fail "Patroni would use the machine's watchdog"
follow patroni-watchdog
for host in s1 s2; do follow patroni-watchdog "$(as_host $host)"; done
shows patroni-watchdog '*activated with 25 second timeout*'

echo 'p$ patronictl pause --wait' | type_in >said
follow patroni-no-failover
grep -q 'Maintenance mode: on' said || fail 'the list did not show the pause'
shows patroni-no-failover '*failsafe_mode: true*'
ask patroni-no-failover | grep -q 'pause: true' || fail 'the recipe has ended the pause'
echo 's1$ patronictl resume --wait' | type_in >said

# s1 can become the leader only if its watchdog works.
warned patroni-switchover '*wal_files*'
follow patroni-switchover
shows patroni-switchover '*| s1 *'
streams
shows haproxy '* off *'
follow patroni-synchronous
shows patroni-synchronous '*Quorum Standby*Quorum Standby*'

# Begin again. This time p has a database, whose configuration is outside its data directory.
kill_services patroni
for host in p s1 s2; do on $host pg_ctl stop -D $host/data -m immediate >said && rm -r $host/data; done
echo 'p$ etcdctl --endpoints p:2379 del --prefix /service/shop' | type_in >said
old=$SITE/p/15/main conf=$SITE/p/etc/postgresql/15/main
# The tests' Patroni has psycopg 3, with which it fails on a database in SQL_ASCII. That is why the recipe installs psycopg2.
on p env PGDATA="$old" sh test-initdb --encoding=UTF8 2>said
mv "$old/postgresql.conf" "$old/pg_hba.conf" "$old/pg_ident.conf" "$conf"
printf '%s\n' "data_directory = '$old'" "hba_file = '$conf/pg_hba.conf'" "ident_file = '$conf/pg_ident.conf'" \
    "external_pid_file = '$conf/pid'" "include_dir = 'conf.d'" >>"$conf/postgresql.conf"
on p pg_ctl start -D "$conf" -l p/log >said
sql p "CREATE TABLE orders AS SELECT 'tea' AS item"

warned patroni-start main
warned patroni-adopt '*shared_buffers|8MB*'
paste patroni-adopt '/=# /d; s/systemctl/false/' >/dev/null
[ -d "$old" ] || fail 'the directory of a running server was moved'
follow patroni-adopt
shows patroni-adopt '*shut down'
start_all
follow patroni-switchover
streams
eventually tea through_haproxy 'SELECT item FROM orders WHERE NOT pg_is_in_recovery()'
