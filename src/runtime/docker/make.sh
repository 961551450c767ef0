# The rest of the job that builds a template; `set -eu` and the initdb call precede it.
# Sets the new cluster up with a temporary server that only its private socket reaches, and stops it cleanly.
say() { printf 'replab: %s\n' "$*"; }
say 'settings'
# Before crash recovery the server syncs the whole data directory. File by file, on a container's layered file system, that takes
# most of a second; syncfs takes a tenth of that (manual, recovery_init_sync_method). The lab's own settings follow and override it.
printf '%s\n' 'recovery_init_sync_method = syncfs' >>/replab/data/postgresql.conf
# PostgreSQL 18 added I/O workers: three by default (19: two, and more on demand). One is enough for each of many small
# servers.
for workers in io_workers io_min_workers; do
  if postgres -D /replab/data -C "$workers" >/dev/null 2>&1; then
    printf '%s = 1\n' "$workers" >>/replab/data/postgresql.conf
  fi
done
cat /replab/make/conf >>/replab/data/postgresql.conf
cat /replab/make/hba >/replab/data/pg_hba.conf
printf 'local all all trust\n' >/replab/make/trust
if [ -s /replab/make/sql ]; then
  say 'SQL'
  # pg_control records the four limits, and a standby that is copied from the template can't start with lower ones.
  # So they are the lowest that a lab may set. process/template.rs has the same values.
  pg_ctl -D /replab/data -w -t 60 -l /replab/make/log start -o "-c listen_addresses= -c port=5432 \
    -c max_connections=20 -c max_wal_senders=0 -c max_worker_processes=0 -c max_locks_per_transaction=10 \
    -c unix_socket_directories=/replab/make -c hba_file=/replab/make/trust -c fsync=off -c synchronous_standby_names=" ||
    { cat /replab/make/log; exit 1; }
  psql -X -q -v ON_ERROR_STOP=1 -h /replab/make -p 5432 -U postgres -d postgres -f /replab/make/sql || failed=1
  pg_ctl -D /replab/data -w -t 60 -m fast stop
  [ -z "${failed-}" ] || exit 1
fi
# Free space and visibility maps are a quarter of all files. The server recreates them on demand (manual, "Free Space Map",
# "Visibility Map"), and copying is faster without them. pg_internal.init is discarded at every start anyway.
for dir in /replab/data/global /replab/data/base/*; do
  rm -f "$dir"/*_fsm "$dir"/*_vm "$dir"/pg_internal.init
done
# Statistics from the build: a copy would load and delete them at its first start.
rm -f /replab/data/pg_stat/pgstat.stat
rm -rf /replab/make /replab/data/postmaster.opts
say "version $(postgres --version)"
