# The first process of a replab node. If a job file exists, the job runs once instead of the server. Nothing else runs in a
# container that has just started, so a postmaster.pid left by a kill is stale; it names process 1, which programs
# like pg_rewind would take for a running server. The server detects this itself.
# These settings avoid opening locale and time zone files: on a layered file system each lookup can read a whole
# directory. Messages are in English regardless (the template's lc_messages).
export LC_ALL=C TZ=UTC0
# In the official image /usr/bin has Perl scripts under these names, which look for the right version first.
export PATH="/usr/lib/postgresql/${PG_MAJOR-}/bin:$PATH"
set -- -D /replab/data -c listen_addresses='*' -c port=5432 -c unix_socket_directories=/replab/private
# Held mode: the server will soon be stopped, modified and restarted, and starting a container costs more than all of that. Commands
# arrive on standard input. If that closes, no server is started: the work may be only half done.
serve() {
  trap '[ -z "$server" ] || kill -INT "$server"' INT
  postgres "$@" </dev/null &
  server=$!
  # A signal interrupts the wait while the server is still running.
  while :; do
    wait "$server"
    code=$?
    kill -0 "$server" 2>/dev/null || break
  done
  server=
  # A late signal would interrupt the reading of commands.
  trap '' INT
  echo "ended $code"
}
if [ -s /replab/held ]; then
  rm -f /replab/held /replab/data/postmaster.pid || exit 126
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
  mv /replab/job /replab/job.taken && rm -f /replab/data/postmaster.pid || exit 126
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
exec postgres "$@" </dev/null
