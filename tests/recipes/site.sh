# Plain PostgreSQL servers, made by initdb and pg_ctl in a temporary directory, and a reader who types recipes into them.
# tests/postgres/recipes.rs runs this with a story. It defines `check_of NAME`, `commands_of NAME` and `query_of NAME`, which print a recipe as it is shown.
# PORTS has five free ports. All hosts are on 127.0.0.1, so host names become ports. /archive and /backups move into the temporary directory.
# pg_receivewal gets --no-loop, so that it ends with its server. The example of a recovery target becomes TARGET_TIME.
# initdb gets the settings of a small test server, and no `host` lines. Nothing else in a recipe is changed.
set -eu
SITE=$(mktemp -d)
cd "$SITE"
set -- $PORTS
PORT_p=$1 PORT_s1=$2 PORT_s2=$3 PORT_app=$4 PORT_r=$4 PORT_a=$1 PORT_b=$5 PORT_a1=$4
DATABASE=postgres
# How the reader's shell and psql treat an error.
SHELL_OF_READER='sh -e' ON_ERROR_STOP=1

clean_up() {
    status=$?
    [ $status = 0 ] || tail -n 15 "$SITE"/*/*log "$SITE/said" >&2 || :
    rm -f "$SITE/writing"
    for data in "$SITE"/*/data "$SITE"/*/restore "$SITE"/p/15/main; do pg_ctl stop -D "$data" -m immediate >/dev/null 2>&1 || :; done
    wait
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
    export PGPORT HOME="$SITE/$1" PGPASSFILE="$SITE/$1/.pgpass" PGHOST="$SITE" PGUSER=postgres PGDATABASE=$DATABASE
    shift
    "$@"
)
sql() { on "$1" psql -XAtq -v ON_ERROR_STOP=1 -c "$2"; }
ctl() { on "$1" pg_ctl -D "$SITE/$1/data" -l "$SITE/$1/server.log" "$2" >/dev/null; }

cat >test-initdb <<END
initdb "\$@" --no-sync --wal-segsize=1 --locale=C -U postgres --auth-local=trust >/dev/null || exit
grep ^local \$PGDATA/pg_hba.conf >~/hba && mv ~/hba \$PGDATA/pg_hba.conf
printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$SITE'" 'fsync = off' 'shared_buffers = 8MB' \\
    'wal_retrieve_retry_interval = 100ms' 'wal_receiver_status_interval = 1s' >>\$PGDATA/postgresql.conf
END

with_local_addresses() {
    sed -e "s/listen_addresses = '\*'/listen_addresses = '127.0.0.1'/" -e 's/PGPORT=5432/PGPORT=$PGPORT/' \
        -e "s| initdb | sh $SITE/test-initdb |" \
        -e "s/host=p,s1,s2/host=127.0.0.1,127.0.0.1,127.0.0.1 port=$PORT_p,$PORT_s1,$PORT_s2/" \
        -e "s/ --synchronous/& --no-loop/" -e "s| /archive| $SITE/archive|g" -e "s| /backups| $SITE/backups|g" \
        -e "s/2026-01-02 03:04:05.678+00/${TARGET_TIME:-&}/" \
        -e "s/-h p\b/-h 127.0.0.1 -p $PORT_p/" -e 's/pg_isready [^;]*/& \&\& :/' \
        -e "s/-h s1 /-h 127.0.0.1 -p $PORT_s1 /" \
        -e "s/host=[pa] /host=127.0.0.1 port=$PORT_p /" \
        -e "s/host=s1\b/host=127.0.0.1 port=$PORT_s1/" -e "s/host=b /host=127.0.0.1 port=$PORT_b /"
}

# run_at_prompt TEXT: a host's shell keeps its variables.
run_at_prompt() {
    case $prompt in
        *=\#) printf '%s\n' "$1" | on "${prompt%=#}" psql -XAt -v ON_ERROR_STOP=$ON_ERROR_STOP ;;
        *\$) on "${prompt%?}" $SHELL_OF_READER -ac "[ ! -f ~/variables ] || . ~/variables
$1
export -p >~/variables" </dev/null ;;
        *) fail "$prompt is no prompt" ;;
    esac
}

# Adds the last command to the earlier ones. By itself, `sh -e` ignores an error on the left of `&&`.
finish_command() {
    earlier=$earlier$last last=''
    case $prompt in *\$) earlier=$(printf '%s\n(exit $?)' "$earlier") ;; esac
}

# Runs the commands that were typed at one prompt, and keeps the last two outputs.
run_typed() {
    [ -n "$earlier$last" ] || return 0
    finish_command
    output_before=$output
    output=$(mktemp "$SITE/typed.XXXXXX")
    run_at_prompt "$earlier" >"$output" || [ $ON_ERROR_STOP = 0 ] || { cat "$output"; exit 1; }
    cat "$output"
    earlier=''
}

last_shows() { run_at_prompt "$checked" | grep -wF "$1"; }

# obey LINE: stops unless the last command shows what this line of a recipe asks for.
obey() {
    wanted=$(echo "$1" | cut -d '"' -f 2)
    case $1 in
        *' when this shows "'*) checked=$last last=''; run_typed; eventually '?*' last_shows "$wanted" ;;
        *' only if this shows "'*) checked=$last last=''; run_typed; last_shows "$wanted" || fail "$1" ;;
        *' only if both show the same.') run_typed; cmp -s "$output_before" "$output" || fail "$1" ;;
        '# Continue'* | '# You are done'*) fail "unknown check: $1" ;;
    esac
}

# Types the lines of standard input. Successive lines with the same prompt share a session.
type_in() {
    with_local_addresses | {
        prompt='' earlier='' last='' output=''
        while IFS= read -r line; do
            case $line in
                '#'* | '') obey "$line"; continue ;;
                ' '*) ;;
                "$prompt "*) finish_command; line=${line#* } ;;
                *) run_typed; prompt=${line%% *} line=${line#* } ;;
            esac
            last="$last
$line"
        done
        run_typed
    }
}

# A recipe's commands, and its query if it says what that must show.
steps_of() {
    commands_of "$1"
    if query_of "$1" | grep -q '^#'; then query_of "$1"; fi
}

# follow RECIPE [SED]: types its steps, perhaps for other hosts, and fails at an error or an unmet check. Their output is in the file `said`.
follow() { steps_of "$1" | sed "${2:-}" | type_in >said 2>&1 || fail "a step of $1: $(cat said)"; }
ask() { query_of "$1" | sed '/^#/d' | type_in; }
check() { check_of "$1" | type_in; }

# paste RECIPE [SED]: tests the guards, by ignoring errors and checks. The reader presses Ctrl-C after 15 seconds.
paste() (
    SHELL_OF_READER='timeout 15 sh' ON_ERROR_STOP=0
    commands_of "$1" | sed "/^#/d; ${2:-}" | type_in >said 2>&1 || :
    cat said
)
# warned RECIPE PATTERN: whether the recipe's check shows that its warning, or one of its other setups, applies.
warned() { [ -n "$(check_of "$1")" ] && eventually "$2" check "$1"; }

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

# A client that inserts orders of the item `busy` until stop_writer. Its errors are in the file `errors`.
start_writer() {
    touch writing
    while [ -e writing ]; do
        sql "$1" "INSERT INTO orders (item) VALUES ('busy')" 2>>errors || :
        sleep 0.05
    done &
    writer=$!
    gives "$1" "SELECT count(*) > 0 FROM orders WHERE item = 'busy'" t
}
stop_writer() { rm writing && wait $writer; }
order() { sql "$1" "INSERT INTO orders (item) VALUES ('$2')"; }
has_orders() { gives "$1" "SELECT item FROM orders WHERE item <> 'busy' ORDER BY id" "$2"; }
all_orders='SELECT count(*), sum(id) FROM orders'
has_same_orders() { gives "$2" "$all_orders" "$(sql "$1" "$all_orders")"; }

# A server with an order of tea, and a client that keeps writing.
busy_server() {
    follow new-server "s/^p/$1/"
    query_of new-server | sed "s/^p/$1/" | type_in >said
    start_writer "$1"
}

# The standbys s1 and s2 of p.
two_standbys() {
    follow prepare-primary
    shows prepare-primary '*{replication,all}|{replicator}|samenet'
    follow standby
    shows standby streaming
    follow standby s/s1/s2/g
}

# The publisher a, and b without tables.
two_primaries() {
    busy_server a
    follow new-server 's/^p/b/; /CREATE TABLE/d'
    follow publication
    shows publication 'shop|orders'
}
