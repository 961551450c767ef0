//! SQL for the experiments that test a learner's repair. It uses only the catalog and the lab's own tables; `test_rows`
//! has the statements for a lesson's tables.

use replab_data::Lsn;
use replab_data::archive::segment::Segment;

use super::{DATABASE, LESSON_ROLE};
use crate::quote::literal;

/// Writes a row that no group takes for its heartbeat, and returns its id.
pub const INSERT_MARKER: &str =
    "INSERT INTO replab.heartbeat VALUES (-1 - (random() * 1e9)::int, 0, clock_timestamp()) RETURNING id";

/// A row if the marker is visible.
pub fn select_marker(id: i32) -> String {
    format!("SELECT id FROM replab.heartbeat WHERE id = {id}")
}

pub const DELETE_MARKERS: &str = "DELETE FROM replab.heartbeat WHERE id < 0";

/// A row if the clients' table is unlogged.
pub const ARE_WRITES_UNLOGGED: &str =
    "SELECT 1 FROM pg_class WHERE oid = to_regclass('replab.writes') AND relpersistence = 'u'";

pub const DATABASES: &str = "SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate ORDER BY 1";

/// A row if a lesson may have left functions or triggers in this database.
pub fn is_open_to_lessons(database: &str) -> String {
    format!(
        "SELECT 1 FROM pg_database d, pg_roles r WHERE datname = {} AND rolname = '{LESSON_ROLE}' \
         AND (datname = '{DATABASE}' OR EXISTS (SELECT FROM pg_shdepend WHERE dbid = d.oid AND refobjid = r.oid))",
        literal(database)
    )
}

/// A row on a primary, and on a standby that is streaming.
pub const IS_WORKING: &str = "\
SELECT 1 WHERE NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_get_wal_receiver() WHERE status = 'streaming')";

/// A session's process id and its `synchronous_commit`.
pub const PID_AND_COMMIT_LEVEL: &str = "SELECT pg_backend_pid(), current_setting('synchronous_commit')";

/// The end of the WAL, once this process's commit is waiting for a standby.
pub fn position_if_waiting(pid: &str) -> String {
    format!(
        "SELECT pg_current_wal_flush_lsn() FROM pg_stat_get_activity({}) WHERE wait_event = 'SyncRep'",
        literal(pid)
    )
}

/// A row when all standbys have confirmed this position, except for so many.
pub fn is_confirmed_by_all_but(count: usize, position: Lsn) -> String {
    format!("SELECT 1 FROM pg_stat_get_wal_senders() WHERE replay_lsn < '{position}' HAVING count(*) <= {count}")
}

/// A row when no connected standby needs this segment any more.
pub fn have_standbys_passed(segment: Segment) -> String {
    format!(
        "SELECT 1 FROM pg_replication_slots WHERE active AND slot_type = 'physical' AND restart_lsn < '{}' \
         HAVING count(*) = 0",
        Segment::start_of(segment.number + 1)
    )
}

/// The inactive slots that keep WAL, apart from a standby's copies of failover slots.
pub const UNUSED_SLOTS: &str = "\
SELECT slot_name FROM pg_replication_slots s WHERE NOT active AND restart_lsn IS NOT NULL
    AND NOT (pg_is_in_recovery() AND to_jsonb(s) ->> 'synced' IS NOT DISTINCT FROM 'true') ORDER BY 1";

/// Whether this session could write to the clients' table.
pub const CAN_WRITE: &str =
    "SELECT current_setting('transaction_read_only') = 'off' AND has_table_privilege('replab.writes', 'INSERT')";

/// What keeps this segment in `pg_wal`, in words. No row once it is removed.
pub fn describe_keeper_of(segment: Segment) -> String {
    format!(
        "SELECT coalesce(
    (SELECT format('the slot %s was holding it back', slot_name) FROM pg_replication_slots
     WHERE restart_lsn < '{}' ORDER BY restart_lsn LIMIT 1),
    'wal_keep_size is ' || current_setting('wal_keep_size'))
FROM pg_ls_waldir() WHERE name = '{segment}'",
        Segment::start_of(segment.number + 1)
    )
}

/// A row when each connected standby has caught up and has reported its position.
pub const HAVE_ALL_STANDBYS_REPLIED: &str =
    "SELECT 1 FROM pg_stat_get_wal_senders() WHERE state <> 'streaming' OR flush_lsn IS NULL HAVING count(*) = 0";

/// A row if the server reports WAL as flushed without syncing it.
pub const IS_FSYNC_OFF: &str = "SELECT 1 WHERE current_setting('fsync') = 'off'";

/// A row if more than so many standbys share a priority, and only some of them are synchronous. Which ones then depends
/// on the order in which they have connected.
pub fn is_priority_shared_by_more_than(count: usize) -> String {
    format!(
        "SELECT 1 FROM pg_stat_get_wal_senders() GROUP BY sync_priority \
         HAVING bool_or(sync_state = 'sync') AND bool_or(sync_state = 'potential') AND count(*) > {count}"
    )
}
