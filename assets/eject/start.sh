#!/bin/sh
# Starts the server $NAME. At the first start, initdb and primary.sh create the primary, and each standby copies its upstream.
# compose.yaml sets GROUP to the name of the original primary, and UPSTREAM to the server that this one originally followed.
# README.md says when to run this with the argument `rebuild` or `make-primary`. It never deletes a database.
set -eu

refuse() {
  echo "$1 See \"If a server doesn't start\" in README.md." >&2
  exit 1
}
# primary.sh writes setup.done last, and base backups include it.
has_data() { [ -e "$PGDATA/setup.done" ]; }
is_standby() { [ -e "$PGDATA/standby.signal" ]; }
move_data_aside() { [ ! -e "$PGDATA" ] || mv -v "$PGDATA" "$PGDATA-$(date +%F-%H%M%S)"; }

# The server inherits this lock, so its files can't be replaced while it is running.
exec 9<"$(dirname "$PGDATA")"
flock -n 9 || refuse "$NAME is running, so stop it first."

# This file on a shared volume names the primary. It exists from the moment that the cluster has data.
# If that volume was lost, the file comes back empty, which means that the primary is unknown.
primary_file=/cluster/$GROUP
if has_data; then touch "$primary_file"; fi
chown -R postgres /cluster
primary=$(cat "$primary_file" 2>/dev/null || echo "$GROUP")

# With an archive, the servers also share a volume for it and for base backups.
if [ -d /store ]; then install -d -o postgres -m 0700 /store/wal /store/backups; fi

# The first primary and its standbys follow the current primary.
upstream=${UPSTREAM:-$GROUP}
if [ "$upstream" = "$GROUP" ]; then upstream=$primary; fi
conninfo="host=${upstream:-unknown.invalid} user=replicator application_name=$NAME"
export PGPASSWORD="$REPLICATION_PASSWORD"

# postgresql.conf includes this file. PostgreSQL runs recovery_end_command when the server is promoted.
cat >/etc/node.conf <<SETTINGS
primary_conninfo = '$conninfo'
primary_slot_name = '$NAME'
recovery_end_command = 'echo $NAME >$primary_file'
include '/setup/$NAME.conf'
SETTINGS

# The slot makes the upstream keep its WAL while this standby is down. pg_receivewal is only used to create or drop it.
slot() { pg_receivewal --dbname="$conninfo" --slot="$NAME" "$@" 2>/dev/null; }

# A standby has to start as a copy, because separately initialised servers can't replicate from each other.
copy_upstream() {
  rm -rf "$PGDATA.new"
  slot --drop-slot || true
  pg_basebackup --dbname="$conninfo" --pgdata="$PGDATA.new" --checkpoint=fast --create-slot --slot="$NAME" &&
    touch "$PGDATA.new/standby.signal" &&
    move_data_aside &&
    mv "$PGDATA.new" "$PGDATA"
}

case ${1:-} in
  rebuild)
    [ "$primary" != "$NAME" ] || refuse "$NAME is the primary, so there is nothing to copy it from."
    copy_upstream || refuse "The copy has failed, and $NAME's data is unchanged."
    echo "$NAME will start as a standby of $upstream."
    exit
    ;;
  make-primary)
    if ! has_data || is_standby; then refuse "$NAME is a standby, or has no data."; fi
    if pg_isready --quiet --host="$primary"; then refuse "$primary is running as the primary, so stop it first."; fi
    echo "$NAME" >"$primary_file"
    echo "$NAME will start as the primary."
    exit
    ;;
  '') ;;
  *) refuse "There is no command \"$1\"." ;;
esac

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

exec docker-entrypoint.sh postgres
