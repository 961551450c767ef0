# Plain PostgreSQL servers, made by initdb and pg_ctl in a temporary directory, and a reader who types recipes into them.
# tests/postgres/recipes.rs runs this with a story. It defines `commands_of NAME` and `query_of NAME`, which print a recipe as it is shown.
# PORTS has four free ports. All hosts are on 127.0.0.1, so host names become ports. /archive and /backups move into the temporary directory.
# pg_receivewal gets --no-loop, so that it ends with its server.
# The example of a recovery target becomes TARGET_TIME. Nothing else in a recipe is changed.
set -eu
SITE=$(mktemp -d)
cd "$SITE"
set -- $PORTS
PORT_p=$1 PORT_s1=$2 PORT_s2=$3 PORT_app=$4 PORT_r=$4 PORT_a=$1 PORT_b=$2 PORT_a1=$3

clean_up() {
    status=$?
    [ $status = 0 ] || tail -n 15 "$SITE"/*/log "$SITE/said" >&2 || :
    for data in "$SITE"/*/data; do pg_ctl stop -D "$data" -m immediate >/dev/null 2>&1 || :; done
    cd / && rm -rf "$SITE"
    exit $status
}
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

fail() { echo "FAILED: $*" >&2; exit 1; }

# on HOST COMMAND...: runs it in the environment that the user postgres has there.
on() (
    eval "PGPORT=\$PORT_$1"
    mkdir -p "$SITE/$1"
    export PGPORT HOME="$SITE/$1" PGDATA="$SITE/$1/data" PGPASSFILE="$SITE/$1/.pgpass" PGHOST="$SITE" PGUSER=postgres PGDATABASE=postgres
    shift
    "$@"
)
sql() { on "$1" psql -XAtq -v ON_ERROR_STOP=1 -c "$2"; }

# A new server. It is not on the network, and admits only local users, until a recipe changes that.
new_server() {
    on "$1" initdb --no-sync --wal-segsize=1 --locale=C -U postgres -A trust >/dev/null
    echo 'local all all trust' >"$SITE/$1/data/pg_hba.conf"
    printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$SITE'" 'fsync = off' 'shared_buffers = 8MB' \
        'wal_retrieve_retry_interval = 100ms' 'wal_receiver_status_interval = 1s' >>"$SITE/$1/data/postgresql.conf"
    on "$1" pg_ctl start -l "$SITE/$1/log" >/dev/null
}

with_local_addresses() {
    sed -e "s/listen_addresses = '\*'/listen_addresses = '127.0.0.1'/" \
        -e "s/host=p,s1,s2/host=127.0.0.1,127.0.0.1,127.0.0.1 port=$PORT_p,$PORT_s1,$PORT_s2/" \
        -e "s/ --synchronous/& --no-loop/" -e "s/-h p$/-h 127.0.0.1 -p $PORT_p/" -e "s| /archive| $SITE/archive|g" -e "s| /backups| $SITE/backups|g" \
        -e "s/2026-01-02 03:04:05+00/${TARGET_TIME:-&}/" \
        -e "s/-h s1 /-h 127.0.0.1 -p $PORT_s1 /" \
        -e "s/host=[pa] /host=127.0.0.1 port=$PORT_p /" \
        -e "s/host=s1 /host=127.0.0.1 port=$PORT_s1 /" -e "s/host=b /host=127.0.0.1 port=$PORT_b /"
}

# Runs what was typed at one prompt. A host's shell keeps its variables.
run_typed() {
    case $prompt in
        *=\#) printf '%s\n' "$typed" | on "${prompt%=#}" psql -XAt -v ON_ERROR_STOP=1 ;;
        *\$) on "${prompt%?}" sh -eac "[ ! -f ~/variables ] || . ~/variables
$typed
export -p >~/variables" </dev/null ;;
        *) [ -z "$prompt" ] || fail "$prompt is no prompt" ;;
    esac
}

# Types the lines of standard input. Successive lines with the same prompt share a session.
type_in() {
    with_local_addresses | {
        prompt='' typed=''
        while IFS= read -r line; do
            case $line in
                ' '*) ;;
                "$prompt "*) line=${line#* } ;;
                *) run_typed || exit; prompt=${line%% *} line=${line#* } typed='' ;;
            esac
            typed="$typed
$line"
        done
        run_typed
    }
}

# follow RECIPE [SED]: types its commands, perhaps for other hosts. Their output is in the file `said`.
follow() { commands_of "$1" | sed "${2:-}" | type_in >said 2>&1 || fail "a command of $1"; }
ask() { query_of "$1" | type_in; }

# eventually PATTERN COMMAND...: repeats the command until its output, with blanks for line ends, matches the shell pattern.
eventually() {
    pattern=$1 deadline=$(($(date +%s) + 40))
    shift
    until seen=$("$@" 2>&1) && seen=$(printf %s "$seen" | tr '\n' ' ') && case $seen in $pattern) ;; *) false ;; esac; do
        [ "$(date +%s)" -lt $deadline ] || fail "$* gave '$seen', not '$pattern'"
        sleep 0.05
    done
}
shows() { eventually "$2" ask "$1"; }
gives() { eventually "$3" sql "$1" "$2"; }

# The primary p with the standbys s1 and s2.
three_servers() {
    new_server p
    sql p "CREATE TABLE orders (id serial PRIMARY KEY, item text); CREATE TABLE visits (page text); INSERT INTO orders VALUES (1, 'tea')"
    follow prepare-primary
    shows prepare-primary '*{replication,all}|{replicator}|samenet'
    follow standby
    shows standby 's1|streaming|*'
    follow standby s/s1/s2/g
    shows standby '*s2|streaming|*'
}

# Lets the application in over the network.
admit_clients() {
    for host in p s1 s2; do
        echo 'host postgres postgres 127.0.0.1/32 trust' >>"$SITE/$host/data/pg_hba.conf"
        on $host pg_ctl reload >/dev/null
    done
    for port in $PORT_p $PORT_s1 $PORT_s2; do eventually 1 on app psql -XAt -h 127.0.0.1 -p "$port" -c 'SELECT 1'; done
}

# The publisher a with one order, and b without tables.
two_primaries() {
    new_server a
    new_server b
    sql a "CREATE TABLE orders (id serial PRIMARY KEY, item text); INSERT INTO orders VALUES (1, 'tea')"
    follow publication
    shows publication 'shop|orders'
}
