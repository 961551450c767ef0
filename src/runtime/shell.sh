# Starts a shell on a replab node. Under the names pg_ctl and postgres it runs those programs, and gives the node's server its
# address and its log: the files of a data directory may be copies of another node's.
. "$private/.shell.env"
log=$private/server.log

# The path of one of PostgreSQL's own programs.
real() {
  PATH=$programs:${PATH#*"$private/.bin:"} command -v "$1"
}

# Whether the process with this id is the node's server.
is_server() {
  if [ -d /proc/self ]; then
    read -r name <"/proc/$1/comm" && [ "$name" = postgres ] && [ "/proc/$1/cwd" -ef "$data" ]
  else
    ps -o comm= -p "$1" | grep -q postgres
  fi
}

# A killed server leaves its lock files. If another process has its id by now, PostgreSQL refuses to start, and pg_ctl signals that process.
remove_stale_locks() {
  for lock in "$data/postmaster.pid" "$sockets/.s.PGSQL.$port.lock"; do
    read -r pid <"$lock" || continue
    # A server in single-user mode writes a negative id.
    pid=${pid#-}
    if kill -0 "$pid" && ! is_server "$pid"; then rm -f "$lock"; fi
  done
} 2>/dev/null

run_pg_ctl() {
  remove_stale_locks
  starts=
  for word; do
    case $word in start | restart) starts=1 ;; esac
  done
  [ -n "$starts" ] || exec "$(real pg_ctl)" "$@"
  : >>"$log"
  before=$(wc -c <"$log")
  REPLAB_DETACHED=1 "$(real pg_ctl)" -p "$private/.bin/postgres" "$@"
  code=$?
  # PostgreSQL 18's pg_ctl exits with 0 if a standby fails to start.
  if [ "$code" = 0 ] && [ -e "$data/postmaster.pid" ]; then exit 0; fi
  # A small pane shows only the last lines, so those that follow the cause are left out.
  after_cause='database system is|terminating any other|startup process|aborting startup'
  tail -c "+$((before + 1))" "$log" | grep -Ev "$after_cause" | tail -n 8 >&2
  exit "$code"
}

run_postgres() {
  remove_stale_locks
  dir=$PGDATA previous=
  for word; do
    case $word in -D?*) dir=${word#-D} ;; esac
    [ "$previous" != -D ] || dir=$word
    previous=$word
  done
  case ${1-} in --single | --boot | --check | --describe-config | --help | '-?' | --version | -V) dir= ;; esac
  case " $* " in *' -C '*) dir= ;; esac
  [ "$dir" -ef "$data" ] || exec "$(real postgres)" "$@"
  # Defaults of the server's own connections: one without a port must not reach the user's PostgreSQL at 5432.
  unset PGHOST PGUSER PGDATABASE
  export LC_ALL=C PGPORT="$port"
  # A restart has them already.
  case $* in
    *"-c port=$port -c listen_addresses=$listen -c unix_socket_directories=$sockets") ;;
    *)
      set -- "$@" -c logging_collector=off -c log_destination=stderr
      set -- "$@" -c "port=$port" -c "listen_addresses=$listen" -c "unix_socket_directories=$sockets"
      ;;
  esac
  set -- "$(real postgres)" "$@"
  # Without `pg_ctl -l` the log goes to the lab alone, because the server outlives the terminal.
  if { [ -n "${REPLAB_DETACHED-}" ] && [ ! -f /dev/stdout ]; } || [ /dev/stdout -ef "$log" ]; then
    exec "$@" >>"$log" 2>&1
  fi
  pipe=$private/.log.$$
  rm -f "$pipe" && mkfifo "$pipe" || exit
  (trap '' HUP INT QUIT && tee -a "$log" <"$pipe" >&2 &)
  exec >"$pipe" 2>&1
  rm -f "$pipe"
  exec "$@"
}

# After a crash it starts a server in single-user mode.
run_pg_rewind() {
  remove_stale_locks
  exec "$(real pg_rewind)" "$@"
}

# Whether psql will read its commands from the terminal, given its arguments.
is_interactive() {
  [ -t 0 ] && [ -t 1 ] || return 1
  for word; do
    case $word in
      --co* | --fil* | --li*) return 1 ;;
      --*) ;;
      # In a group of options, the first one that takes a value ends the group.
      -*) case ${word%%[dhopvFLPRTU]*} in *[cfl]*) return 1 ;; esac ;;
    esac
  done
}

# psql reads its startup files even for `-c`, so only an interactive one gets the lab's, which ends with the user's ~/.psqlrc.
run_psql() {
  if is_interactive "$@"; then
    export PSQLRC="${PSQLRC:-$private/.lab.psqlrc}"
  elif [ "${PSQLRC-}" = "$private/.lab.psqlrc" ]; then
    unset PSQLRC
  fi
  exec "$(real psql)" "$@"
}

# Prints the name of the node at this host and port, for psql's prompt. Any other server is called by its host.
run_replab_node_at() {
  for name in $(env | sed -n "s/^\([A-Z0-9_]*\)_PORT=$2\$/\1/p"); do
    [ "$(printenv "${name}_HOST")" != "$1" ] || exec tr A-Z a-z <<NAME
$name
NAME
  done
  case $2:$1 in
    "$port:$host" | "$port:$sockets" | "$port:localhost" | "$port:127.0.0.1") echo "$node" ;;
    *) printf '%s\n' "$1" ;;
  esac
  exit
}

# `replab shell` sees this request in the output, runs the user's editor on a copy of the file, and answers.
run_edit() {
  if [ $# != 1 ] || [ -z "${REPLAB_EDIT-}" ] || [ ! -t 0 ] || [ ! -t 1 ]; then
    echo 'usage: edit FILE, in the terminal of replab shell' >&2
    exit 2
  fi
  case $1 in /*) file=$1 ;; *) file=$PWD/$1 ;; esac
  trap 'stty echo' EXIT
  stty -echo
  printf '\033]%s;%s\007' "$REPLAB_EDIT" "$file"
  read -r answer
  [ "$answer" != ok ] || exit 0
  printf 'edit: %s\n' "$answer" >&2
  exit 1
}

# An image may have no editor. `edit` then stands in for it, without options such as psql's +LINE.
run_editor() {
  name=$1
  shift
  if program=$(real "$name"); then exec "$program" "$@"; fi
  while [ $# -gt 1 ]; do shift; done
  run_edit "$@"
}

case ${0##*/} in
  pg_ctl | postgres | pg_rewind | psql | replab_node_at | edit) "run_${0##*/}" "$@" ;;
  vi | nano) run_editor "${0##*/}" "$@" ;;
esac

umask 077
if [ ! -x "$private/.bin/edit" ]; then
  mkdir -p "$private/.bin" && chmod 700 "$0" || exit 125
  for name in pg_ctl postgres pg_rewind psql replab_node_at vi nano edit; do
    ln -s ../.shell.sh "$private/.bin/$name" 2>/dev/null
  done
fi
export HOME="$private" PATH="$private/.bin:$programs:$PATH" PGDATA="$data" PGHOST="$host" PGPORT="$port" PGPASSFILE="$private/.pgpass"
export PSQL_HISTORY="${PSQL_HISTORY:-$private/.psql_history}"
# For psql's \e. Debian's psql would run `sensible-editor`, which finds nothing in an image without an editor.
export PSQL_EDITOR="${PSQL_EDITOR:-${VISUAL:-${EDITOR:-nano}}}"
export ARCHIVE="$store/wal" BACKUPS="$store/backups"
# A separately initialised server (`add NAME fresh`) doesn't have the lab's database.
[ ! -e "$private/superuser" ] || export PGDATABASE=postgres
cd "$private" || exit 125
if [ -t 0 ] && [ -n "${REPLAB_SIZE-}" ]; then
  # An engine sets the size only after the start, and an image knows few kinds of terminals.
  stty cols "${REPLAB_SIZE% *}" rows "${REPLAB_SIZE#* }"
  if command -v tput >/dev/null && ! tput longname >/dev/null 2>&1; then export TERM=xterm-256color; fi
  unset REPLAB_SIZE
fi
[ $# = 0 ] || exec "$@"
[ -t 0 ] || exec sh
# In a small pane `psql -c` would page an answer of three rows. An empty value turns its pager off.
case $(stty size) in ?\ * | 1?\ *) export PSQL_PAGER= ;; esac
# `less` shows colours, leaves its text on the screen, ends at once if that fits, and otherwise says how to quit.
export LESS='-FRXPsSpace shows more, q quits'
export PS1="$node\$ " BASH_SILENCE_DEPRECATION_WARNING=1
command -v bash >/dev/null && exec bash --norc -i
exec sh -i
