#!/bin/sh
# Decides whether `docker compose ps` shows this server as healthy. A standby must be streaming, and any other server must be the primary.
set -eu

# A new server already answers on its Unix socket while it is being set up, so this uses TCP.
pg_isready --host=127.0.0.1 --username=postgres

if [ -e "$PGDATA/standby.signal" ]; then
  psql --username=postgres -Atc 'SELECT status FROM pg_stat_wal_receiver' | grep -x streaming
else
  grep -x "$NAME" "/cluster/$GROUP"
fi
