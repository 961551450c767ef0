#!/bin/sh
# Run once, when all primaries are up: subscribes them to each other.
set -eu
cd "$(dirname "$0")"
. ./.env

compose() {
  if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi
}

# Runs SQL on a primary, from standard input.
on() {
  compose exec -T "$1" psql --quiet --username=postgres --set=ON_ERROR_STOP=1 --set=password="$REPLICATION_PASSWORD"
}

publish() {
  until compose exec -T "$1" pg_isready --quiet --host=127.0.0.1; do sleep 1; done
  echo 'CREATE PUBLICATION everything FOR ALL TABLES' | on "$1"
}

# subscribe FROM TO ORIGIN: subscribes TO to FROM. With origin none, changes that FROM received by replication are not forwarded.
subscribe() {
  on "$2" <<SQL
SELECT format('CREATE SUBSCRIPTION $1_to_$2 CONNECTION %L PUBLICATION everything WITH (copy_data = false, origin = $3)',
  'host=$1 user=replicator dbname=postgres password=' || :'password') \\gexec
SQL
}

