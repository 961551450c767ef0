# A cluster under Patroni that is already in use: it has a synchronous standby, slots for its members, and an archive.
query() (
    case $1 in
        p) address=127.0.0.11 ;;
        s1) address=127.0.0.12 ;;
        s2) address=127.0.0.13 ;;
    esac
    on p env PGPASSWORD=admin PGOPTIONS='-c synchronous_commit=local' psql -XAtq -h $address -c "$2"
)

build_fixture() {
    mkdir archive
    in_use="s/^\( *\)ttl:/\1synchronous_mode: true\n&/
        s|^\( *\)wal_level:|\1archive_mode: 'on'\n\1archive_command: cp %p $SITE/archive/%f\n&|"
    for host in p s1 s2; do follow etcd "$(as_host $host)"; done
    shows etcd '*is healthy*is healthy*is healthy*'
    for host in p s1 s2; do
        follow patroni-config "$(as_host $host); $in_use"
        follow patroni-service "$(as_host $host)"
    done
    start_all
    shows patroni-start '*Sync Standby*'
}
