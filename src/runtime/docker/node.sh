# The first process of a replab node. It starts the server, and supervises it whoever started it. supervisor.rs is the other end.
#
# Requests arrive as signals. Answers and changes of the server's state go to standard output, and the server's log goes to
# standard error. The container ends with its server, unless replab holds it: for a shell, or between the steps of a rejoin.

# These settings avoid opening locale and time zone files: on a layered file system each lookup can read a whole
# directory. Messages are in English regardless (the template's lc_messages).
export LC_ALL=C TZ=UTC0 PGPASSFILE=/replab/private/.pgpass
# In the official image /usr/bin has Perl scripts under the names of PostgreSQL's programs.
export PATH="/usr/lib/postgresql/${PG_MAJOR-}/bin:$PATH"

# The container that builds a template only runs its script.
if [ -s /replab/job ]; then
  mv /replab/job /replab/job.taken || exit 126
  exec /bin/sh /replab/job.taken >/replab/job.out 2>&1 </dev/null
fi

umask 077
# The server's log, whoever has started it.
log=/replab/private/server.log
# The container's exit code if that of its server is unknown: only a process's parent gets it.
unknown_code=250

# The postmaster's process id, and whether this script is its parent.
server= is_child=
# `up`, `frozen`, or `down` with the exit code; and the state that replab knows.
state=down reported=
code= request= is_held= is_ending= is_following_log=

# Copies what is added to the log to standard error.
follow_log() {
  [ -z "$is_following_log" ] || return 0
  is_following_log=1
  : >>"$log"
  # Without inotify tail polls, by default once a second. Not every tail takes a fraction.
  from=+$((old_log_bytes + 1))
  { tail -s 0.1 -c "$from" -f "$log" 2>/dev/null || tail -c "$from" -f "$log"; } >&2 &
}

start_server() {
  [ -d /replab/store/backups ] || mkdir -p /replab/store/wal /replab/store/backups
  follow_log
  postgres -D /replab/data -c logging_collector=off -c log_destination=stderr \
    -c port=5432 -c listen_addresses='*' -c unix_socket_directories=/replab/private </dev/null >/dev/null 2>>"$log" &
  server=$! is_child=1 state=up
}

# Notices the end of the server, and a server that was started in a shell.
update_state() {
  if [ -n "$server" ] && ! kill -0 "$server"; then
    code=
    if [ -n "$is_child" ]; then
      wait "$server"
      code=$?
      # The main loop has waited for it already.
      [ "$code" != 127 ] || code=$wait_status
    fi
    server= is_child= state="down $code"
  fi
  if [ -z "$server" ] && read -r pid </replab/data/postmaster.pid && read -r name <"/proc/$pid/comm" && [ "$name" = postgres ]; then
    report_state
    server=$pid state=up
  fi
} 2>/dev/null

report_state() {
  [ "$state" = "$reported" ] || echo "$state"
  reported=$state
}

signal_postmaster() {
  [ -z "$server" ] || kill -s "$1" "$server"
} 2>/dev/null

# Signals the postmaster, then each of PostgreSQL's programs that works on the data directory, with its children. Fails if there is none.
signal_all() {
  signal_postmaster "$1"
  found=
  for process in /proc/[0-9]*; do
    read -r name <"$process/comm" || continue
    case $name in
      postgres) ;;
      initdb | pg_*) [ "$process/cwd" -ef /replab/data ] || continue ;;
      *) continue ;;
    esac
    kill -s "$1" -- "-${process#/proc/}" || kill -s "$1" "${process#/proc/}"
    found=1
  done
  [ -n "$found" ]
} 2>/dev/null

handle_request() {
  case $1 in
    start)
      report_state
      [ -n "$server$is_ending" ] || start_server
      ;;
    stop) signal_postmaster INT ;;
    kill)
      # All are stopped first, so that none acts on the end of another.
      signal_all STOP
      while signal_all KILL; do sleep 0.01; done
      update_state
      ;;
    freeze)
      [ -n "$server" ] || return
      # The postmaster may have forked once more before it stopped.
      signal_all STOP
      signal_all STOP
      state=frozen
      ;;
    thaw)
      signal_all CONT
      [ -z "$server" ] || state=up
      ;;
    hold) is_held=1 ;;
    release) is_held= ;;
  esac
}

# Returns after a signal, or when the server may have started or ended. A server that is no child can only be polled.
wait_for_change() {
  if [ -n "$is_child" ]; then
    wait "$server" 2>/dev/null
    wait_status=$?
    return
  fi
  follow_log
  sleep 0.1 &
  wait $!
}

# Nothing else runs in a container that has just started, so these files are from an earlier run. Another process may have
# the id in a lock file by now, and would be taken for a running server.
for stale in /replab/data/postmaster.pid /replab/private/.s.PGSQL.5432.lock; do
  [ ! -e "$stale" ] || rm -f "$stale" || exit 126
done
old_log_bytes=0
[ ! -s "$log" ] || old_log_bytes=$(wc -c <"$log")
if [ "$old_log_bytes" -gt $((16 * 1024 * 1024)) ]; then
  : >"$log"
  old_log_bytes=0
fi

# A copy of the template first receives its own files through standard input: the engine takes an eighth of a second to
# upload files into a container, and each program run in a fresh one costs another hundredth. Without the last file, a standby
# would start as a primary.
if [ ! -e /replab/laid ]; then
  script=
  while IFS= read -r line; do
    script="$script$line
"
  done
  eval "$script"
  [ -e /replab/laid ] || exit 125
fi

# A trap only notes the request, so that the loop below handles one thing at a time. replab repeats a request that gets no answer.
trap request=start USR1
trap request=stop USR2
trap request=kill ABRT
trap request=freeze TSTP
trap request=thaw CONT
trap request=hold ALRM
trap request=release VTALRM
# `docker stop` and `docker kill --signal` reach the server.
trap 'signal_postmaster HUP' HUP
for signal in INT QUIT TERM; do
  trap "is_ending=1; signal_postmaster $signal" "$signal"
done

if [ -s /replab/held ]; then
  rm -f /replab/held || exit 126
  is_held=1
else
  start_server
fi

while :; do
  current=$request request=
  update_state
  handle_request "$current"
  if [ -z "$server" ] && { [ -z "$is_held" ] || [ -n "$is_ending" ]; }; then
    # The server's last lines say why it has ended, and tail must get to them. A killed one has written none.
    [ "$code" = 137 ] || sleep 0.1
    exit "${code:-$unknown_code}"
  fi

  # An answer always comes with the state, in case replab has missed it.
  [ -z "$current" ] || reported=
  report_state
  [ -z "$current" ] || echo "done $current"
  [ -n "$request" ] || wait_for_change
done
