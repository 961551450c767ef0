#!/usr/bin/env bash
# Runs a command behind PgBouncer in transaction mode: DATABASE_URL, PGHOST and PGPORT lead to the pooler.
# Usage: pgbouncer.sh 'SETTING=VALUE ...' COMMAND...    after `unpack.sh . pgbouncer` in the working directory
set -eu
umask 077
dir=$(mktemp -d -p .)
password=$(cut -d: -f5 "$PGPASSFILE")
# An address of its own, so that the port is free.
host=127.0.2.$(($$ % 250 + 1))
echo "\"$PGUSER\" \"$password\"" >"$dir/users"
# shellcheck disable=SC2086
printf '%s\n' '[databases]' "$PGDATABASE = host=$PGHOST port=$PGPORT" '[pgbouncer]' "listen_addr=$host" "listen_port=$PGPORT" unix_socket_dir= \
    auth_type=scram-sha-256 "auth_file=$dir/users" pool_mode=transaction $1 >"$dir/ini"
shift
user=()
if [ "$(id -u)" = 0 ]; then
    user=(-u nobody)
    chown -R nobody "$dir"
fi
LD_LIBRARY_PATH=$(printf '%s:' "$PWD"/usr/lib/*-linux-*) usr/sbin/pgbouncer "${user[@]}" "$dir/ini" &
pooler=$!
trap 'kill $pooler' EXIT
until (: </dev/tcp/$host/"$PGPORT") 2>/dev/null; do
    kill -0 $pooler
    sleep 0.05
done
export PGHOST=$host DATABASE_URL=postgresql://$PGUSER:$password@$host:$PGPORT/$PGDATABASE
"$@"
