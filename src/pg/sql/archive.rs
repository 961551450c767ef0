//! SQL about the WAL archive. The store is read through a server, which works wherever the nodes run. `store` is its
//! path there.

use replab_data::archive::segment::Segment;

use crate::archive::LOST_DIR;
use crate::files::{ARCHIVE_DIR, BACKUPS_DIR};
use crate::quote::literal;

/// One row for an [`ArchiverSample`](replab_data::archive::ArchiverSample).
pub(crate) const ARCHIVER: &str = "\
SELECT current_setting('archive_command'), current_setting('archive_timeout') <> '0', a.archived_count, a.failed_count,
    CASE WHEN a.last_failed_time > coalesce(a.last_archived_time, '-infinity') THEN a.last_failed_wal END,
    r.files, r.segments * pg_size_bytes(current_setting('wal_segment_size')), a.last_archived_wal
FROM pg_stat_get_archiver() a,
    (SELECT count(*) AS files, count(*) FILTER (WHERE name NOT LIKE '%.history.%' AND name NOT LIKE '%.backup.%') AS segments
        FROM pg_ls_dir('pg_wal/archive_status') name WHERE name LIKE '%.ready') r";

/// Ends the current segment, and returns the name of the last complete one (manual, "Backup Control Functions").
pub const SWITCH_WAL: &str = "SELECT pg_walfile_name(pg_switch_wal() - 1)";

/// A row while this segment waits to be archived.
pub fn is_waiting(segment: Segment) -> String {
    format!("SELECT size FROM pg_stat_file('pg_wal/archive_status/{segment}.ready', true) WHERE size IS NOT NULL")
}

/// A row while the archiver is at work, and its counters still have these values.
pub fn is_still_archiving(archived: u64, failed: u64) -> String {
    format!(
        "SELECT pid FROM pg_stat_get_activity(NULL), pg_stat_get_archiver() WHERE backend_type = 'archiver' \
         AND wait_event IS DISTINCT FROM 'ArchiverMain' AND archived_count = {archived} AND failed_count = {failed}"
    )
}

/// A row for each entry of the store's directories: the directory, the name, and in the archive its size. A history
/// file comes with its contents, and any other gzipped file with its last four bytes. What is removed meanwhile causes no
/// error.
pub(crate) fn list_store(store: &str) -> String {
    let store = literal(store);
    format!(
        "SELECT dir, name, size, \
             CASE WHEN size IS NULL OR isdir THEN NULL \
                 WHEN name LIKE '________.history%' THEN pg_read_binary_file(path, 0, 65536, true) \
                 WHEN name LIKE '%.gz' THEN pg_read_binary_file(path, greatest(size - 4, 0), 4, true) END \
         FROM unnest(ARRAY['{ARCHIVE_DIR}', '{BACKUPS_DIR}', '{LOST_DIR}']) dir, pg_ls_dir({store} || '/' || dir, true, false) name, \
             concat({store}, '/', dir, '/', name) path, pg_stat_file(CASE WHEN dir = '{ARCHIVE_DIR}' THEN path END, true)"
    )
}

/// The size of a base backup, and its `backup_label` if it is complete. The depth is limited, because links are
/// followed.
///
/// `pg_basebackup` copies `pg_control` as the last file of the server, then writes `backup_manifest.tmp`, and renames
/// that when it has the WAL too. A backup without a manifest is complete once its `pg_control` is a second old. File
/// times are rounded down to seconds.
pub(crate) fn measure_backup(store: &str, name: &str) -> String {
    let path = literal(&format!("{store}/{BACKUPS_DIR}/{name}"));
    format!(
        "WITH RECURSIVE tree AS (\
             SELECT {path}::text AS path, size, isdir, change, 0 AS depth FROM pg_stat_file({path}, true) \
             UNION ALL SELECT t.path || '/' || name, s.size, s.isdir, s.change, t.depth + 1 \
             FROM tree t, pg_ls_dir(CASE WHEN t.isdir AND t.depth < 4 THEN t.path END, true, false) name, \
                 pg_stat_file(t.path || '/' || name, true) s) \
         SELECT coalesce(sum(size), 0)::bigint, \
             CASE WHEN bool_or(path = {path} || '/global/pg_control') \
                 AND NOT bool_or(path = {path} || '/backup_manifest.tmp') \
                 AND bool_or(path = {path} || '/backup_manifest' \
                     OR path = {path} || '/global/pg_control' AND change <= now() - interval '2 s') \
             THEN pg_read_binary_file({path} || '/backup_label', 0, 4096, true) END \
         FROM tree"
    )
}
