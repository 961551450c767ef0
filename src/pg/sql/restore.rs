//! SQL for base backups and restored copies.

use crate::quote::literal;

/// The server's clock, in microseconds since 1970.
pub const CLOCK: &str = "SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint";

/// About how many bytes a base backup takes.
pub const CLUSTER_BYTES: &str = "SELECT sum(pg_database_size(oid)) FROM pg_database";

/// All transactions with lower ids have ended.
pub const XMIN: &str = "SELECT pg_snapshot_xmin(pg_current_snapshot())";

/// A row once recovery has paused or ended.
pub const HAS_STOPPED: &str =
    "SELECT 1 WHERE CASE WHEN pg_is_in_recovery() THEN pg_get_wal_replay_pause_state() = 'paused' ELSE true END";

/// The later of the last replayed commit and the target's time, in microseconds since 1970. NULL if there is neither.
pub const REACHED: &str = "\
SELECT (extract(epoch FROM greatest(pg_last_xact_replay_timestamp(), nullif(current_setting('recovery_target_time'), '')::timestamptz))
    * 1000000)::bigint";

/// The timeline that a paused server replays. The minimum recovery point has it only once a page was written, so the
/// newest restored segment counts, too.
pub const REPLAYED_TIMELINE: &str = "\
SELECT greatest((SELECT min_recovery_end_timeline FROM pg_control_recovery()), (SELECT timeline_id FROM pg_control_checkpoint()),
    (SELECT max(('x' || left(name, 8))::bit(32)::int) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'))";

/// The tables of this database that no query can read during recovery: replay holds the locks of transactions that are
/// open at its position.
pub const LOCKED_TABLES: &str = "\
SELECT DISTINCT format('%s%I', nullif(c.relnamespace::regnamespace::text, 'public') || '.', c.relname)
FROM pg_locks l JOIN pg_class c ON c.oid = l.relation JOIN pg_database d ON d.oid = l.database
WHERE pg_is_in_recovery() AND l.mode = 'AccessExclusiveLock' AND l.granted AND d.datname = current_database() AND c.relkind IN ('r', 'p', 'm')
ORDER BY 1";

/// All databases that allow connections, also those that an unfinished DROP DATABASE has marked as invalid. Templates
/// are left out: a connection would make CREATE DATABASE fail.
pub(crate) const OTHER_DATABASES: &str =
    "SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate AND datname <> current_database()";

/// Returns the LSN of the new point (manual, "Backup Control Functions").
pub fn create_restore_point(name: &str) -> String {
    format!("SELECT pg_create_restore_point({})", literal(name))
}
