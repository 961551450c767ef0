#!/bin/sh
# Run once, when all primaries are up: subscribes them to each other.
# After a promotion, run it with the argument `repair`, but first read "Repair the subscriptions" in README.md.
set -eu
cd "$(dirname "$0")"
. ./.env

# A group is a primary with its standbys. It is named after its first primary.
groups='{groups}'

# Calls a function for each subscription, with the publishing group, the subscribing group and the `origin` option.
for_each_subscription() {
{subscriptions}}

compose() {
  if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi
}

primary_of() { compose exec -T "$1" cat "/cluster/$1" </dev/null; }

# Runs SQL from standard input on a group's current primary.
on() {
  server=$(primary_of "$1")
  compose exec -T "$server" psql --quiet --tuples-only --no-align --username=postgres \
    --set=ON_ERROR_STOP=1 --set=password="$REPLICATION_PASSWORD"
}

publish() {
  until compose exec -T "$1" pg_isready --quiet --host=127.0.0.1; do sleep 1; done
  echo 'CREATE PUBLICATION everything FOR ALL TABLES' | on "$1"
}

# With origin none, changes that the publisher received by replication are not forwarded.
subscribe() {
  publisher=$(primary_of "$1")
  on "$2" <<SQL
SELECT format('CREATE SUBSCRIPTION $1_to_$2 CONNECTION %L PUBLICATION everything WITH (copy_data = false, origin = $3)',
  'host=$publisher user=replicator dbname=postgres password=' || :'password') \\gexec
SQL
}

# DROP SUBSCRIPTION fails if it can't drop the publisher's slot, so the two are dropped separately.
unsubscribe() {
  on "$2" <<SQL
SELECT 'ALTER SUBSCRIPTION $1_to_$2 DISABLE', 'ALTER SUBSCRIPTION $1_to_$2 SET (slot_name = NONE)', 'DROP SUBSCRIPTION $1_to_$2'
FROM pg_subscription WHERE subname = '$1_to_$2' \\gexec
SQL
  on "$1" >/dev/null <<SQL
SELECT pg_terminate_backend(active_pid, 10000) FROM pg_replication_slots WHERE slot_name = '$1_to_$2';
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '$1_to_$2';
SQL
}

# Each primary keeps its own sequences. A table without a primary key is left out, because its rows would be duplicated.
copy_missing_rows() {
  publisher=$(primary_of "$1")
  exclusions=$(on "$1" <<'SQL'
SELECT '--exclude-table-data=' || oid::regclass FROM pg_class
WHERE relkind = 'S' OR (relkind = 'r' AND oid NOT IN (SELECT conrelid FROM pg_constraint WHERE contype = 'p'))
SQL
)
  printf '%s\n' "$exclusions" | tr '\n' '\0' | compose exec -T "$publisher" xargs -0 \
    pg_dump --username=postgres --data-only --no-blobs --disable-triggers --column-inserts --on-conflict-do-nothing >"$rows"
  { echo 'BEGIN;' && cat "$rows" && echo 'COMMIT;'; } | on "$2" >/dev/null
}

print_checksums() {
  on "$1" <<SQL
SELECT format('SELECT %L, ''$1'', count(*), sum(hashtext(t::text)) FROM %s t', relid::regclass, relid::regclass)
FROM pg_stat_user_tables \\gexec
SQL
}

case ${1:-} in
  '')
    for group in $groups; do publish "$group"; done
    for_each_subscription subscribe
    ;;
  repair)
    # Nothing is dropped unless every primary answers.
    for group in $groups; do echo 'SELECT' | on "$group"; done
    rows=$(mktemp)
    trap 'rm "$rows"' EXIT

    for_each_subscription unsubscribe
    for_each_subscription copy_missing_rows
    for_each_subscription subscribe

    echo 'table|group|rows|checksum'
    for group in $groups; do print_checksums "$group"; done | sort
    ;;
  *)
    echo "There is no command \"$1\"." >&2
    exit 1
    ;;
esac
