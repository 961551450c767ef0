#!/bin/sh
# Starts a server. On first start, initdb and primary.sh create a primary, and a standby takes a base backup of its upstream: separately
# initialised servers cannot replicate from each other. An incomplete data directory is moved aside and rebuilt.
set -eu

# All servers share this volume. A promoted standby writes its name there, so others know who the primary is.
chown postgres /cluster
primary=$(cat "/cluster/$GROUP" 2>/dev/null || echo "$GROUP")

# With an archive, they also share a volume for it and for base backups.
if [ -d /store ]; then install -d -o postgres -m 0700 /store/wal /store/backups; fi

# primary.sh writes $PGDATA/setup.done last, and base backups include it.
if [ -e "$PGDATA/PG_VERSION" ] && [ ! -e "$PGDATA/setup.done" ]; then
  echo "The data directory of $NAME is incomplete. Moving it to $PGDATA.broken-off and rebuilding it." >&2
  rm -rf "$PGDATA.broken-off"
  mv "$PGDATA" "$PGDATA.broken-off"
fi

if [ -e "$PGDATA/setup.done" ]; then
  if [ ! -e "$PGDATA/standby.signal" ] && [ "$primary" != "$NAME" ]; then
    echo "$primary was promoted. $NAME does not start: there would be two primaries. README.md says how to rebuild $NAME as a standby." >&2
    exit 1
  fi
  exec docker-entrypoint.sh postgres
fi

# The original primary and its standbys follow the current primary.
upstream=${UPSTREAM:-$GROUP}
if [ "$upstream" = "$GROUP" ]; then upstream=$primary; fi
if [ "$upstream" = "$NAME" ]; then exec docker-entrypoint.sh postgres; fi

new=$PGDATA.new
export PGPASSWORD="$REPLICATION_PASSWORD"
copy() {
  rm -rf "$new"
  install -d -o postgres -m 0700 "$new"
  # --write-recovery-conf writes standby.signal and primary_conninfo. The slot retains WAL while this standby is down.
  gosu postgres pg_basebackup --dbname="host=$upstream user=replicator application_name=$NAME" \
    --pgdata="$new" --wal-method=stream --checkpoint=fast --write-recovery-conf --slot="$NAME" "$@"
}
# The slot may already exist after an interrupted attempt.
until copy --create-slot || copy; do sleep 1; done
unset PGPASSWORD
echo "recovery_end_command = 'echo $NAME >/cluster/$GROUP'" >>"$new/postgresql.auto.conf"
# Settings specific to this standby; the rest came with the base backup.
if [ -f /setup/settings.conf ]; then cat /setup/settings.conf >>"$new/postgresql.conf"; fi
rm -rf "$PGDATA"
mv "$new" "$PGDATA"

exec docker-entrypoint.sh postgres
