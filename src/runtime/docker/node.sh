# The first process of a replab node. If a job file exists, the job runs once instead of the server. Nothing else runs in a
# container that has just started, so the lock files left by a kill are stale; another process may have their id by now,
# and would be taken for a running server.
# These settings avoid opening locale and time zone files: on a layered file system each lookup can read a whole
# directory. Messages are in English regardless (the template's lc_messages).
export LC_ALL=C TZ=UTC0 PGPASSFILE=/replab/private/.pgpass
# In the official image /usr/bin has Perl scripts under these names, which look for the right version first.
export PATH="/usr/lib/postgresql/${PG_MAJOR-}/bin:$PATH"
set -- -D /replab/data -c listen_addresses='*' -c port=5432 -c unix_socket_directories=/replab/private
# Sets `code` when the server has ended. A signal interrupts the wait while the server is still running.
wait_for_server() {
  while :; do
    wait "$server"
    code=$?
    kill -0 "$server" || break
  done
  # It may have ended right after such a signal.
  wait "$server"
  case $? in 127) ;; *) code=$? ;; esac
} 2>/dev/null
# Sets `pid` to the process that a file names, if that has this name.
find_process() {
  read -r pid <"$1" && read -r name <"/proc/$pid/comm" && [ "$name" = "$2" ]
} 2>/dev/null
signal_server() {
  [ "$1" = HUP ] || ending=1
  pid=$server
  if [ -n "$pid" ] || find_process /replab/data/postmaster.pid postgres; then kill -s "$1" "$pid"; fi
} 2>/dev/null
forward_signals() {
  server= ending=
  for signal in HUP INT QUIT TERM; do trap "signal_server $signal" "$signal"; done
}
is_attended() {
  [ -z "$ending" ] && find_process /dev/shm/replab.attendant sh
}
# The container ends with its server, unless it has had a shell: then it stays while attendant.sh or a server that was started
# later runs, and passes on that server's log.
end_node() {
  is_attended || exit "$code"
  # Without inotify tail polls, by default once a second. Not every tail takes a fraction.
  { tail -s 0.1 -n +1 -f /replab/private/server.log 2>/dev/null || tail -n +1 -f /replab/private/server.log; } >&2 &
  while is_attended || find_process /replab/data/postmaster.pid postgres; do
    sleep 1 &
    wait $!
  done
  exit "$code"
}
run_node() {
  [ -d /replab/store/backups ] || mkdir -p /replab/store/wal /replab/store/backups
  forward_signals
  postgres "$@" </dev/null &
  server=$!
  echo "$server" >/dev/shm/replab.server
  wait_for_server
  echo "$server $code" 1<>/dev/shm/replab.server
  server=
  end_node
}
# Held mode: the server will soon be stopped, modified and restarted, and starting a container costs more than all of that. Commands
# arrive on standard input. If that closes, no server is started: the work may be only half done.
serve() {
  trap '[ -z "$server" ] || kill -INT "$server"' INT
  postgres "$@" </dev/null &
  server=$!
  wait_for_server
  server=
  # A late signal would interrupt the reading of commands.
  trap '' INT
  echo "ended $code"
}
for lock in /replab/data/postmaster.pid /replab/private/.s.PGSQL.5432.lock; do
  [ ! -e "$lock" ] || rm -f "$lock" || exit 126
done
if [ -s /replab/held ]; then
  read -r mark </replab/held
  rm -f /replab/held || exit 126
  # Started for a shell, without a server.
  if [ "$mark" = idle ]; then
    forward_signals
    code=0 tries=300
    until is_attended || [ $((tries -= 1)) = 0 ]; do sleep 0.1; done
    end_node
  fi
  umask 077
  server=
  serve "$@"
  while :; do
    script=
    while :; do
      IFS= read -r line || exit 125
      [ "$line" != '# replab: that is all' ] || break
      script="$script$line
"
    done
    eval "$script"
  done
fi
if [ -s /replab/job ]; then
  mv /replab/job /replab/job.taken || exit 126
  exec /bin/sh /replab/job.taken >/replab/job.out 2>&1 </dev/null
fi
# A copy of the template first receives its own files through standard input: the engine takes an eighth of a second to
# upload files into a container, and each program run in a fresh one costs another hundredth. Without the last file, a standby
# would start as a primary.
if [ ! -e /replab/laid ]; then
  umask 077
  script=
  while IFS= read -r line; do
    script="$script$line
"
  done
  eval "$script"
  [ -e /replab/laid ] || exit 125
fi
run_node "$@"
