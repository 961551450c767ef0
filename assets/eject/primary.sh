#!/bin/sh
# Runs once, before the first start of a primary: creates the replication role and applies the settings.
set -eu

psql --username=postgres --set=ON_ERROR_STOP=1 --set=password="$REPLICATION_PASSWORD" <<'SQL'
CREATE ROLE replicator LOGIN REPLICATION PASSWORD :'password';
-- A table to try it with: write a row on the primary, read it on a standby.
CREATE TABLE notes (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), note text NOT NULL);
GRANT SELECT ON notes TO replicator;
SQL

# A separate line: "all" in the database column doesn't match replication connections (manual: The pg_hba.conf File).
echo 'host replication replicator all scram-sha-256' >>"$PGDATA/pg_hba.conf"
# start.sh writes this file. It is included last, or the statements above could wait for standbys that don't exist yet.
echo "include_if_exists '/etc/node.conf'" >>"$PGDATA/postgresql.conf"

# With noclobber, this fails if another server has meanwhile reported that the cluster already has data.
(set -o noclobber && echo "$NAME" >"/cluster/$GROUP")
# Without this marker, start.sh treats the data directory as incomplete.
touch "$PGDATA/setup.done"
sync "/cluster/$GROUP" "$PGDATA"
