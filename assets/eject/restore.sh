#!/bin/sh
# Starts a copy from the base backup $BACKUP and the WAL archive (manual: Continuous Archiving and Point-in-Time Recovery).
# $TARGET is a line such as recovery_target_name = 'deploy'. Without one, recovery ends where the archive does.
set -eu

if [ ! -e "$PGDATA" ]; then
  if [ ! -f "/store/backups/$BACKUP/backup_label" ]; then
    echo "There is no base backup \"$BACKUP\". Set BACKUP to one of: $(ls /store/backups | tr '\n' ' ')" >&2
    exit 1
  fi
  new=$PGDATA.new
  rm -rf "$new"
  cp -a "/store/backups/$BACKUP" "$new"
  # A backup of a standby has its signal file and its settings.
  rm -f "$new/standby.signal"
  touch "$new/recovery.signal"
  cat >>"$new/postgresql.auto.conf" <<SETTINGS
restore_command = 'cp /store/wal/%f %p'
recovery_target_action = 'pause'
$TARGET
# If the copy archived its own timeline, later restores would follow that.
archive_mode = off
# It has no standbys that its commits could wait for, and its promotion is no failover.
synchronous_standby_names = ''
recovery_end_command = ''
recovery_min_apply_delay = 0
SETTINGS
  chown -R postgres "$new"
  mv "$new" "$PGDATA"
fi

# Recovery needs limits such as max_connections to be as high as they were on the primary.
echo "include '/setup/$GROUP.conf'" >/etc/node.conf

exec docker-entrypoint.sh postgres
