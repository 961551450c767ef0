# Adapts site.sh to three nodes under Patroni, with etcd and HAProxy.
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
