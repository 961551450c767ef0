#!/bin/sh
# Starts the server $NAME, in the steps that `start` lists. It never deletes a database.
# compose.yaml sets GROUP to the name of the original primary, and UPSTREAM to the server that this one originally followed.
# README.md says when to run this with the argument `rebuild` or `make-primary`.
set -eu

start() {
  lock_data_directory
  find_upstream
  write_settings
  prepare_data

  # If there is no data yet, the image's script first runs initdb and primary.sh.
  exec docker-entrypoint.sh postgres
}

# Step 1. The server inherits this lock, so its files can't be replaced while it is running.
lock_data_directory() {
  exec 9<"$(dirname "$PGDATA")"
  flock -n 9 || refuse "$NAME is running, so stop it first."
}

# Step 2. A file on a shared volume names the current primary. It exists from the moment that the cluster has data.
find_upstream() {
  primary_file=/cluster/$GROUP
  # If that volume was lost, the file comes back empty, which means that the primary is unknown.
  if has_data; then touch "$primary_file"; fi
  chown -R postgres /cluster
  primary=$(cat "$primary_file" 2>/dev/null || echo "$GROUP")

  # The first primary and its standbys follow the current primary.
  upstream=${UPSTREAM:-$GROUP}
  if [ "$upstream" = "$GROUP" ]; then upstream=$primary; fi
  conninfo="host=${upstream:-unknown.invalid} user=replicator application_name=$NAME"
  export PGPASSWORD="$REPLICATION_PASSWORD"
}

# Step 3. postgresql.conf includes this file. PostgreSQL runs recovery_end_command when the server is promoted.
write_settings() {
  cat >/etc/node.conf <<SETTINGS
primary_conninfo = '$conninfo'
primary_slot_name = '$NAME'
recovery_end_command = 'echo $NAME >$primary_file'
include '/setup/$NAME.conf'
SETTINGS

  # With an archive, the servers also share a volume for it and for base backups.
  if [ -d /store ]; then install -d -o postgres -m 0700 /store/wal /store/backups; fi
}

# Step 4. A new standby copies its upstream. A primary only starts if it is the current one.
prepare_data() {
  if is_standby; then
    # A new primary has no slots. This retries in the background, so that the standby can start while its upstream is down.
    until slot --create-slot --if-not-exists; do sleep 1; done &
  elif [ -z "$primary" ]; then
    refuse "$NAME does not start, because it is unknown which server is the primary."
  elif has_data; then
    [ "$primary" = "$NAME" ] || refuse "$primary was promoted. $NAME does not start: there would be two primaries."
  elif [ "$primary" = "$NAME" ]; then
    [ ! -e "$primary_file" ] || refuse "$NAME is the primary, but its data is gone. It does not start, because it would be empty."
    move_data_aside
  elif ! copy_upstream; then
    # The upstream may still be starting, so run this script again.
    sleep 1
    exec "$0"
  fi
}

# A standby has to start as a copy, because separately initialised servers can't replicate from each other.
copy_upstream() {
  rm -rf "$PGDATA.new"
  slot --drop-slot || true
  pg_basebackup --dbname="$conninfo" --pgdata="$PGDATA.new" --checkpoint=fast --create-slot --slot="$NAME" &&
    touch "$PGDATA.new/standby.signal" &&
    move_data_aside &&
    mv "$PGDATA.new" "$PGDATA"
}

# The slot makes the upstream keep its WAL while this standby is down. pg_receivewal is only used to create or drop it.
slot() { pg_receivewal --dbname="$conninfo" --slot="$NAME" "$@" 2>/dev/null; }

# primary.sh writes setup.done last, and base backups include it.
has_data() { [ -e "$PGDATA/setup.done" ]; }
is_standby() { [ -e "$PGDATA/standby.signal" ]; }
move_data_aside() { [ ! -e "$PGDATA" ] || mv -v "$PGDATA" "$PGDATA-$(date +%F-%H%M%S)"; }

refuse() {
  echo "$1 See \"If a server doesn't start\" in README.md." >&2
  exit 1
}

rebuild() {
  lock_data_directory
  find_upstream
  [ "$primary" != "$NAME" ] || refuse "$NAME is the primary, so there is nothing to copy it from."
  copy_upstream || refuse "The copy has failed, and $NAME's data is unchanged."
  echo "$NAME will start as a standby of $upstream."
}

make_primary() {
  lock_data_directory
  find_upstream
  if ! has_data || is_standby; then refuse "$NAME is a standby, or has no data."; fi
  if pg_isready --quiet --host="$primary"; then refuse "$primary is running as the primary, so stop it first."; fi
  echo "$NAME" >"$primary_file"
  echo "$NAME will start as the primary."
}

case ${1:-} in
  '') start ;;
  rebuild) rebuild ;;
  make-primary) make_primary ;;
  *) refuse "There is no command \"$1\"." ;;
esac
