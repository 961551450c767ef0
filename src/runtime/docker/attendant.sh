# Runs in a node's container from its first shell on, and reads commands from replab. While it runs, node.sh keeps the container up.
export LC_ALL=C TZ=UTC0 PATH="/usr/lib/postgresql/${PG_MAJOR-}/bin:$PATH"
umask 077
: >/replab/private/server.log
echo $$ >/dev/shm/replab.attendant
# The id of the last server that replab started, and its exit code once it has ended.
record=/dev/shm/replab.server
pid= code=
read -r pid code <$record
[ -z "$code" ] || pid=

is_server() {
  read -r name <"/proc/$1/comm" && [ "$name" = postgres ]
}

# Answers request $1 with the server's state. It starts no process, because it runs several times a second.
check() {
  if [ -z "$pid" ]; then
    read -r pid </replab/data/postmaster.pid && is_server "$pid" || pid=
    [ -n "$pid" ] && echo "$1 up" || echo "$1 down"
    return
  fi
  recorded= code=
  read -r recorded code <$record
  if kill -0 "$pid" || [ "$recorded:$code" = "$pid:" ]; then
    echo "$1 up"
    return
  fi
  [ "$recorded" = "$pid" ] || code=
  pid=
  echo "$1 down $code"
}

start_server() {
  check - >/dev/null
  [ -z "$pid" ] || return 0
  pid=$( (
    sh /replab/private/.shell.sh env REPLAB_DETACHED=1 postgres -D /replab/data >/dev/null &
    echo $! >$record
    echo $!
    exec >/dev/null
    wait $!
    echo "$! $?" 1<>$record
  ) </dev/null &)
}

# Signals the postmaster, then each server process with its children. Fails if there is none.
signal_servers() {
  [ -z "$pid" ] || kill -s "$1" "$pid"
  none=1
  for process in /proc/[0-9]*; do
    process=${process#/proc/}
    is_server "$process" || continue
    kill -s "$1" -- "-$process" || kill -s "$1" "$process"
    none=0
  done
  return "$none"
}

# All are stopped first, so that none acts on the end of another.
kill_servers() {
  signal_servers STOP
  while signal_servers KILL; do sleep 0.01; done
}

# Ends shell number $1 as closing its terminal would.
hang_up() {
  read -r shell <"/dev/shm/replab.shell.$1" && kill -s HUP -- "-$shell"
  rm -f "/dev/shm/replab.shell.$1"
}
