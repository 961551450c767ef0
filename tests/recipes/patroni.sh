# Three nodes from nothing under Patroni, with etcd and HAProxy. Here each host has an address of its own, and the usual ports become free
# ones. The watchdog is a file, never the machine's device. Patroni gets a short loop_wait, and the settings of a small test server.
trap 'status=$?; set +e; pkill -KILL -f "^[^ ]*(patroni|python[^ ]*|etcd|haproxy) .*$SITE/"; (exit $status); clean_up' EXIT
with_local_addresses() {
    sed -E -e 's/0\.0\.0\.0/$ME/; s/export ME=p;/export ME=p AT=127.0.0.11;/; s/export ME=s([12]);/export ME=s\1 AT=127.0.0.1$((\1 + 1));/' \
        -e 's/\$ME:/$AT:/g; s/\bp:([0-9])/127.0.0.11:\1/g; s/\bs1:([0-9])/127.0.0.12:\1/g; s/\bs2:([0-9])/127.0.0.13:\1/g' \
        -e "s/bind :5000/bind 127.0.0.14:5432/; s/-h app -p 5000/-h 127.0.0.14 -p 5432/" \
        -e "s/5432/$PORT_p/g; s/8008/$PORT_s1/g; s/2379/$PORT_s2/g; s/2380/$PORT_app/g" \
        -e "s|device: /dev/watchdog|driver: testing, device: $SITE/watchdog|" \
        -e 's/\{dcs: \{/&loop_wait: 1, /' \
        -e "s/\{data_dir:/{parameters: {unix_socket_directories: '', fsync: false, shared_buffers: 8MB}, data_dir:/" \
        -e 's/ haproxy -D/ LD_LIBRARY_PATH=$HAPROXY_LIBRARIES&/'
}
streams() { eventually '*streaming*streaming*' ask patroni-start; }
touch watchdog

follow etcd
for host in s1 s2; do follow etcd "s/^p/$host/; s/ME=p/ME=$host/"; done
shows etcd '*is healthy*is healthy*is healthy*'
follow patroni-config
for host in s1 s2; do follow patroni-config "s/^p/$host/"; done
shows patroni-config '*Cluster: shop (uninitialized)*'
follow patroni-start
shows patroni-start '*| p *| Leader | running*'
for host in s1 s2; do follow patroni-start "s/^p/$host/"; done
streams

follow haproxy
shows haproxy '* off *'
follow patroni-restart
streams
shows patroni-restart '*Leader*'
! ask patroni-restart | grep -q Pending || fail 'a node still needs a restart'
eventually 200 on app env PGPASSWORD=pw psql -h 127.0.0.14 -p $PORT_p -Atc 'SHOW max_connections'

follow patroni-failsafe
shows patroni-failsafe '*"s2":*'
follow patroni-watchdog
for host in s1 s2; do follow patroni-watchdog "s/^p/$host/"; done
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
