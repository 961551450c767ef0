# Three nodes under Patroni, with etcd and HAProxy: first from nothing, and then from a database that is laid out as on Debian.
# Here each host has an address of its own, and the usual ports become free ones. root is the test's user, and /etc is in the host's home.
# No package is installed, and small scripts stand in for systemctl and journalctl. The watchdog is a file, never the machine's device.
# Patroni gets a short loop_wait, and the settings of a small test server.
kill_services() {
    for file in "$SITE"/*/$1.pid; do
        [ ! -f "$file" ] || kill -KILL "$(cat "$file")" || :
        rm -f "$file"
    done
}
trap 'status=$?; set +e; kill_services "*"; (exit $status); clean_up' EXIT

with_local_addresses() {
    sed -E -e 's/^root@//; s|/etc/|$HOME/etc/|g; s|/var/lib/etcd|$HOME/etcd|; s|/usr/local/bin/patroni /var/lib/postgresql|patroni ~|' \
        -e "s|/usr/lib/postgresql/\*/bin|$(dirname "$(command -v initdb)")|" \
        -e 's/\$ (apt-get|python3|\/opt\/patroni|ln -s \/opt\/patroni|modprobe)/$ : \1/; s/; chown .*//' \
        -e "s|ME=p;|ME=p AT=127.0.0.11 SOCKETS=$SITE;|" -e 's/ME=s([12]);/ME=s\1 AT=127.0.0.1$((\1 + 1)) SOCKETS=;/' \
        -e 's/0\.0\.0\.0/$AT/; s/\$ME:/$AT:/g' \
        -e 's/\bp:([0-9])/127.0.0.11:\1/g; s/\bs1:([0-9])/127.0.0.12:\1/g; s/\bs2:([0-9])/127.0.0.13:\1/g' \
        -e "s/bind :5000/bind 127.0.0.14:5432/; s/-h app -p 5000/-h 127.0.0.14 -p 5432/" \
        -e "s/5432/$PORT_p/g; s/8008/$PORT_s1/g; s/2379/$PORT_s2/g; s/2380/$PORT_app/g" \
        -e "s|device: /dev/watchdog|driver: testing, &|; s|/dev/watchdog|$SITE/watchdog|" \
        -e 's/loop_wait: 10/loop_wait: 1/; s/local all all peer/local all all trust/' \
        -e "s/^( +)data_dir:/\1parameters: {unix_socket_directories: '\$SOCKETS', fsync: false, shared_buffers: 8MB}\n&/"
}

mkdir bin
cat >bin/systemctl <<'END'
#!/bin/sh -e
unit=~/etc/systemd/system/patroni.service
case $* in
    'restart --no-block etcd')
        env $(cat ~/etc/default/etcd) etcd >~/etcd.log 2>&1 &
        echo $! >~/etcd.pid ;;
    'start patroni')
        eval "exec $(sed -n 's/^ *ExecStart=//p' $unit)" >>~/log 2>&1 &
        echo $! >~/patroni.pid ;;
    'restart haproxy') LD_LIBRARY_PATH=$HAPROXY_LIBRARIES haproxy -D -n 100 -f ~/etc/haproxy/haproxy.cfg -p ~/haproxy.pid ;;
    'stop postgresql@*') [ ! -d ~/15/main ] || pg_ctl stop -D ~/15/main ;;
    'enable patroni') grep -q WantedBy= $unit && touch ~/enabled ;;
    'is-enabled patroni') [ -f ~/enabled ] && echo enabled ;;
    'disable postgresql' | daemon-reload) ;;
    *) echo "unexpected: systemctl $*" >&2; exit 1 ;;
esac
END
printf '#!/bin/sh\ncat ~/log\n' >bin/journalctl
chmod +x bin/*
PATH=$SITE/bin:$PATH

touch watchdog
for host in p s1 s2; do
    mkdir -p $host/etc/default $host/etc/systemd/system $host/etc/postgresql/15/main/conf.d
    echo auto >$host/etc/postgresql/15/main/start.conf
done
# The recipe must override these defaults of Debian's package.
mkdir -p app/etc/haproxy
printf '%s\n' defaults 'mode http' 'timeout connect 5000' 'timeout client 50000' 'timeout server 50000' >app/etc/haproxy/haproxy.cfg

# as_host HOST: a sed script that makes a recipe for p one for this host.
as_host() { echo "s/^p/$1/; s/^root@p/root@$1/; s/ME=p/ME=$1/"; }
streams() { eventually '*streaming*streaming*' ask patroni-start; }
start_all() {
    follow patroni-start
    shows patroni-start '*| p *| Leader | running*'
    for host in s1 s2; do follow patroni-start "$(as_host $host)"; done
    streams
}
through_haproxy() { on app env PGPASSWORD=admin psql -h 127.0.0.14 -p $PORT_p -Atc "$1"; }

follow patroni-install
shows patroni-install 'patroni 4*'
follow etcd
for host in s1 s2; do follow etcd "$(as_host $host)"; done
shows etcd '*is healthy*is healthy*is healthy*'
follow patroni-config
[ ! -s said ] || fail 'the validation has printed something'
for host in s1 s2; do follow patroni-config "$(as_host $host)"; done
shows patroni-config '*Cluster: shop (uninitialized)*'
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

follow patroni-adopt
shows patroni-adopt '*shut down'
start_all
follow patroni-switchover
streams
eventually tea through_haproxy 'SELECT item FROM orders WHERE NOT pg_is_in_recovery()'
