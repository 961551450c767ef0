//! SQL for an [`Inspection`](replab_data::nodes::inspection::Inspection). It runs on the session that takes the
//! samples, so it must not wait for a lock.

/// One row: the `waits` of the processes of replication, archiving and backups; the slots and WAL senders that have an
/// `xmin`; and whether any session waits for a lock. Both lists hold JSON objects.
///
/// `pg_blocking_pids` doesn't know the startup process, so its blockers come from `pg_locks`. An active logical slot
/// advances its `catalog_xmin` only every 15 seconds or less often, so that doesn't count. Nor does a standby's `xmin` that only
/// follows an open transaction of this server. A conflict with a snapshot concerns one database, and nothing shows which,
/// so it has a blocker only if all old snapshots are in the same one.
pub(crate) const WAITS: &str = "\
WITH activity AS MATERIALIZED (
    SELECT pid, datid, backend_type, application_name, wait_event_type, wait_event, backend_xid, backend_xmin, xact_start, query
    FROM pg_stat_get_activity(NULL)
), readers AS (
    SELECT pid, datid FROM activity
    WHERE backend_xmin IS NOT NULL AND backend_type = 'client backend' AND xact_start < clock_timestamp() - interval '1 second'
), waiting AS MATERIALIZED (
    SELECT *, CASE WHEN wait_event_type <> 'Lock' THEN NULL
        WHEN backend_type = 'startup' THEN ARRAY(SELECT held.pid FROM pg_locks wanted JOIN pg_locks held USING (database, relation)
            WHERE wanted.pid = a.pid AND NOT wanted.granted AND held.granted AND held.pid <> a.pid)
        ELSE pg_blocking_pids(pid) END AS lock_holders
    FROM activity a
    WHERE wait_event_type <> 'Activity' AND (backend_type IN ('startup', 'walreceiver', 'walsender', 'archiver')
        OR backend_type LIKE 'logical replication%worker' OR wait_event = 'BackupWaitWalArchive')
), waits AS (
    SELECT w.pid, w.backend_type, w.application_name, w.wait_event_type, w.wait_event,
        CASE WHEN w.wait_event = 'RecoveryApplyDelay' THEN 'recovery_min_apply_delay = ' || current_setting('recovery_min_apply_delay')
             WHEN w.wait_event = 'WaitForStandbyConfirmation'
                 THEN 'synchronized_standby_slots = ' || quote_literal(current_setting('synchronized_standby_slots', true))
             WHEN w.wait_event = 'SyncRep' THEN 'synchronous_standby_names = ' || quote_literal(current_setting('synchronous_standby_names'))
             WHEN w.backend_type = 'startup' AND w.wait_event <> 'RestoreCommand'
                 THEN 'max_standby_streaming_delay = ' || current_setting('max_standby_streaming_delay') END AS setting,
        b.pid AS blocker_pid, left(b.query, 120) AS blocker_query, b.wait_event = 'SyncRep' AS is_blocker_committing,
        date_part('epoch', clock_timestamp() - b.xact_start)::bigint AS blocker_open_s
    FROM waiting w LEFT JOIN LATERAL (
        SELECT * FROM activity b
        WHERE b.pid = ANY (w.lock_holders)
            OR (w.wait_event = 'RecoveryConflictSnapshot' AND b.pid IN (SELECT pid FROM readers)
                AND (SELECT count(DISTINCT datid) FROM readers) = 1)
        ORDER BY age(b.backend_xmin) DESC NULLS LAST, b.xact_start LIMIT 1) b ON true
), horizons (slot, application_name, horizon, is_catalog_xmin) AS (
    SELECT s.slot_name::text, a.application_name, CASE WHEN s.active THEN s.xmin ELSE coalesce(s.xmin, s.catalog_xmin) END, s.xmin IS NULL
    FROM pg_get_replication_slots() s LEFT JOIN activity a ON a.pid = s.active_pid
    WHERE s.wal_status IS DISTINCT FROM 'lost'
    UNION ALL SELECT NULL, application_name, backend_xmin, false FROM activity WHERE backend_type = 'walsender'
), open_transactions (xid) AS (
    SELECT backend_xid FROM activity WHERE backend_xid IS NOT NULL UNION ALL SELECT transaction FROM pg_prepared_xact()
), xmin_holders AS (
    SELECT slot, application_name, horizon::text::bigint, age(horizon), is_catalog_xmin FROM horizons
    WHERE horizon IS NOT NULL AND age(horizon) > (SELECT coalesce(max(age(xid)), 0) FROM open_transactions)
)
SELECT ARRAY(SELECT to_json(w)::text FROM waits w) AS waits,
    ARRAY(SELECT to_json(h)::text FROM xmin_holders h) AS xmin_holders,
    EXISTS (SELECT FROM activity WHERE wait_event_type = 'Lock') AS has_lock_waits";

/// A row for the subscription `$1` of this database. `copy_prefix` is the start of the names of its copies' slots.
/// `received` and `silent_ms` are about the apply worker, and `copied_bytes` is about the copies that are running.
pub(crate) const SUBSCRIPTION: &str = "\
SELECT s.subpublications AS publications, s.subslotname::text AS slot, format('pg_%s_sync_', s.oid) AS copy_prefix,
    w.pids AS workers, w.received, w.silent_ms,
    ARRAY(SELECT srrelid::regclass::text FROM pg_subscription_rel WHERE srsubid = s.oid) AS tables,
    ARRAY(SELECT srrelid::regclass::text FROM pg_subscription_rel WHERE srsubid = s.oid AND srsubstate IN ('i', 'd', 'f')) AS uncopied,
    (SELECT coalesce(sum(bytes_processed), 0)::bigint FROM pg_stat_progress_copy WHERE pid = ANY (w.pids)) AS copied_bytes,
    ARRAY(SELECT srrelid::regclass::text FROM pg_subscription_rel WHERE srsubid = s.oid
        AND to_jsonb(s) ->> 'suborigin' IS DISTINCT FROM 'none' AND EXISTS (SELECT FROM pg_publication)
        AND srrelid NOT IN (SELECT prrelid FROM pg_publication_rel WHERE prqual IS NOT NULL) ORDER BY 1 LIMIT 100) AS forwardable_tables
FROM pg_subscription s, LATERAL (
    SELECT coalesce(array_agg(pid), '{}') AS pids, max(received_lsn) FILTER (WHERE relid IS NULL) AS received,
        (date_part('epoch', clock_timestamp() - max(last_msg_receipt_time) FILTER (WHERE relid IS NULL)) * 1000)::bigint AS silent_ms
    FROM pg_stat_get_subscription(s.oid)) w
WHERE s.subname = $1::text AND s.subdbid = (SELECT oid FROM pg_database WHERE datname = current_database())";

/// One row for a subscription with the publications `$1` and the slot `$2`: the end of the WAL, the slot's WAL sender, the
/// publications that don't exist, and whether a table of this database is locked exclusively.
pub(crate) const PUBLICATIONS: &str = "\
SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END AS wal,
    (SELECT active_pid FROM pg_get_replication_slots() WHERE slot_name = $2::text) AS sender,
    ARRAY(SELECT name FROM unnest($1::text[]) name WHERE NOT EXISTS (SELECT FROM pg_publication WHERE pubname = name)) AS missing_publications,
    EXISTS (SELECT FROM pg_lock_status() l JOIN pg_class c ON c.oid = l.relation
        WHERE l.mode = 'AccessExclusiveLock' AND c.relkind IN ('r', 'p')
            AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())) AS has_locked_table";

/// One row for a subscription with the publications `$1` and the tables `$2`: the published tables that it lacks, its tables
/// that exist here and aren't published, and whether any table is published, or will be once it is created. A partition counts as its ancestors do.
///
/// Listing the tables locks them from PostgreSQL 16 on. So this runs only if [`PUBLICATIONS`] has seen no lock, and gives up
/// quickly on a new one.
pub(crate) const PUBLISHED_TABLES: &str = "\
WITH published AS MATERIALIZED (
    SELECT DISTINCT t.relid FROM pg_publication p, pg_get_publication_tables(p.pubname::text) t WHERE p.pubname = ANY ($1::text[])
), subscribed AS MATERIALIZED (
    SELECT to_regclass(name)::oid AS relid FROM unnest($2::text[]) name WHERE to_regclass(name) IS NOT NULL
)
SELECT ARRAY(SELECT relid::regclass::text FROM published t WHERE relid NOT IN (SELECT relid FROM subscribed)
        AND NOT EXISTS (SELECT FROM pg_partition_ancestors(t.relid) a WHERE a.relid IN (SELECT relid FROM subscribed))) AS unsubscribed,
    ARRAY(SELECT relid::regclass::text FROM subscribed t WHERE relid NOT IN (SELECT relid FROM published)
        AND NOT EXISTS (SELECT FROM pg_partition_ancestors(t.relid) a WHERE a.relid IN (SELECT relid FROM published))
        AND NOT EXISTS (SELECT FROM published p, pg_partition_ancestors(p.relid) a WHERE a.relid = t.relid)) AS unpublished,
    EXISTS (SELECT FROM published) OR EXISTS (SELECT FROM pg_publication WHERE puballtables AND pubname = ANY ($1::text[])) AS publishes_any
WHERE set_config('lock_timeout', '100ms', true) IS NOT NULL";

/// The oldest transaction that has written and has been open for a while: its process, its last statement and its age in
/// seconds. A prepared transaction has the process id 0.
pub(crate) const OLDEST_WRITER: &str = "\
SELECT pid, left(query, 120) AS query, date_part('epoch', clock_timestamp() - began)::bigint AS open_s FROM (
    SELECT pid, query, xact_start, backend_xid FROM pg_stat_get_activity(NULL) WHERE backend_xid IS NOT NULL
    UNION ALL SELECT 0, format('PREPARE TRANSACTION %L', gid), prepared, transaction FROM pg_prepared_xact()
) open (pid, query, began, xid)
WHERE began < clock_timestamp() - interval '1 second' ORDER BY age(xid) DESC LIMIT 1";

/// The lines of the configuration files that can't be applied. Values are left out, because they may contain passwords.
/// `pending_setting` is the setting's name if it is waiting for a restart. A line of `pg_hba.conf` that has a `type` was
/// understood, and its `error` is only a remark.
pub(crate) const CONFIG_ERRORS: &str = "\
SELECT sourceline, sourcefile, concat_ws(': ', name, error) AS error,
    (SELECT s.name FROM pg_show_all_settings() s WHERE s.name = lower(f.name) AND pending_restart) AS pending_setting
FROM pg_show_all_file_settings() f
WHERE error IS NOT NULL AND sourcefile IS NOT NULL
UNION ALL
SELECT line_number, coalesce(to_json(r) ->> 'file_name', 'pg_hba.conf'), error, NULL FROM pg_hba_file_rules r
WHERE type IS NULL AND error IS NOT NULL AND (pg_stat_file(current_setting('hba_file'), true)).size IS NOT NULL";

/// Reads those files again, and sends the reason for each error as a notice. Nothing else tells a valid change that
/// needs a restart from an invalid one, because `pending_restart` stays set after an earlier, valid change.
pub(crate) const EXPLAIN_CONFIG_ERRORS: &str =
    "SELECT set_config('client_min_messages', 'debug3', true); SELECT FROM pg_show_all_file_settings()";

/// A row if the role `$1` and the database `$2` exist, and `pg_hba.conf` either has a line that a password doesn't pass, or
/// has no line of the type `$3` for everyone. The lab's own line for `postgres` doesn't count for other roles.
pub(crate) const MAY_REFUSE_APPLICATION: &str = "\
SELECT FROM pg_roles, pg_database WHERE rolname = $1::text AND datname = $2::text
    AND (SELECT bool_or(auth_method NOT IN ('scram-sha-256', 'md5', 'password', 'trust') AND (user_name <> '{postgres}' OR $1::text = 'postgres'))
        OR NOT bool_or(type = $3::text AND database = '{all}' AND user_name = '{all}'
        AND coalesce(address, 'all') IN ('all', '0.0.0.0')) FROM pg_hba_file_rules)";

/// A row if `primary_conninfo` is set, but no signal file makes the server use it at a start. A promoted server keeps that
/// setting, so a primary only counts on its first timeline.
pub(crate) const LACKS_STANDBY_SIGNAL: &str = "\
SELECT WHERE CASE WHEN current_setting('primary_conninfo') = '' THEN false
    WHEN (pg_stat_file('standby.signal', true)).size IS NOT NULL OR (pg_stat_file('recovery.signal', true)).size IS NOT NULL THEN false
    WHEN pg_is_in_recovery() THEN true
    ELSE pg_walfile_name(pg_current_wal_lsn()) LIKE '00000001%' END";

/// Those of the tables `$1` that this database doesn't have.
pub(crate) const MISSING_TABLES: &str = "SELECT name FROM unnest($1::text[]) name WHERE to_regclass(name) IS NULL";
