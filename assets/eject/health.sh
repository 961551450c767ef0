#!/bin/sh
# Decides whether `docker compose ps` shows this server as healthy. A standby must be streaming.
# Any other server must be the primary, and all its subscriptions must be receiving.
set -eu

query() { psql --username=postgres -Atc "$1"; }

# A new server already answers on its Unix socket while it is being set up, so this uses TCP.
pg_isready --host=127.0.0.1 --username=postgres

if [ -e "$PGDATA/standby.signal" ]; then
  query 'SELECT status FROM pg_stat_wal_receiver' | grep -x streaming
else
  grep -x "$NAME" "/cluster/$GROUP"
  stopped=$(query 'SELECT subname FROM pg_stat_subscription GROUP BY subname HAVING count(received_lsn) = 0')
  [ -z "$stopped" ] || { echo "Not receiving: $stopped"; exit 1; }
fi
