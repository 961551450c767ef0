-- Checks for replication in PostgreSQL 15 to 19. They only read.
--
--     psql -X -f checks.sql DATABASE
--
-- Run them on each server, as a superuser or a member of pg_monitor. Publications and the tables of a
-- subscription belong to a database, so name that one. The output has queries and shell commands of
-- the server: read it before you pass it on. `replab checklist` says what to look for.

\set QUIET on
\pset footer off
SET default_transaction_read_only = on;
SET statement_timeout = '10s';
SET lock_timeout = '2s';

SELECT pg_is_in_recovery() AS is_standby,
       EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock') AS has_lock_waits,
       EXISTS (SELECT FROM pg_prepared_xacts) AS has_prepared,
       EXISTS (SELECT FROM pg_stat_replication) AS has_senders,
       EXISTS (SELECT FROM pg_stat_subscription) AS has_subscriptions,
       EXISTS (SELECT FROM pg_publication) AS has_publications,
       EXISTS (SELECT FROM pg_replication_slots) AS has_slots,
       EXISTS (SELECT FROM pg_stat_progress_basebackup) AS has_backups,
       current_setting('archive_mode') <> 'off' AS archives,
       CASE WHEN pg_is_in_recovery() THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
            ELSE pg_current_wal_flush_lsn() END AS end_of_wal \gset

\if :is_standby
\echo 'This server is a standby.'
\else
\echo 'This server is a primary.'
\endif

\echo
\echo '== 1. Do commits return?'
SELECT wait_event_type, wait_event, count(*) AS sessions,
       date_trunc('second', max(now() - query_start)) AS longest
FROM pg_stat_activity
WHERE backend_type = 'client backend' AND state = 'active' AND wait_event IS NOT NULL
GROUP BY 1, 2 ORDER BY 4 DESC;

\if :has_lock_waits
\echo 'These sessions hold a lock that another one waits for:'
SELECT pid, application_name, state, left(query, 30) AS last_query
FROM pg_stat_activity
WHERE wait_event_type IS DISTINCT FROM 'Lock'
  AND pid IN (SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity WHERE wait_event_type = 'Lock');
\endif

\if :has_prepared
\echo 'Prepared transactions keep their locks without a session:'
SELECT gid, database, date_trunc('second', now() - prepared) AS age FROM pg_prepared_xacts;
\endif

SELECT name, setting FROM pg_settings
WHERE name IN ('synchronous_standby_names', 'synchronous_commit') ORDER BY name;

\echo '== 2. Does each standby replay what its upstream writes?'
\if :has_senders
SELECT application_name, state, sync_state,
       pg_size_pretty(greatest(:'end_of_wal'::pg_lsn, flush_lsn) - flush_lsn) AS not_flushed,
       pg_size_pretty(greatest(:'end_of_wal'::pg_lsn, replay_lsn) - replay_lsn) AS not_replayed
FROM pg_stat_replication ORDER BY 1;
\else
\echo 'Nothing streams from this server.'
\echo
\endif

\if :is_standby
SELECT coalesce((SELECT status FROM pg_stat_wal_receiver), 'none: read the log') AS wal_receiver,
       pg_size_pretty(:'end_of_wal'::pg_lsn - pg_last_wal_replay_lsn()) AS not_replayed,
       date_trunc('second', now() - pg_last_xact_replay_timestamp()) AS age_of_last_commit;

SELECT pg_get_wal_replay_pause_state() AS replay,
       concat_ws(': ', wait_event_type, wait_event) AS replay_waits_for
FROM pg_stat_activity WHERE backend_type = 'startup';

-- Of the connection string, only the parts that are no secret.
SELECT name,
       CASE name WHEN 'primary_conninfo' THEN array_to_string(ARRAY(
                SELECT part[1] FROM regexp_matches(setting, '\m((?:host|port|user|application_name)=\S+)', 'g') AS part), ' ')
            ELSE current_setting(name) END AS setting
FROM pg_settings
WHERE name IN ('primary_conninfo', 'primary_slot_name', 'restore_command', 'recovery_min_apply_delay',
               'max_standby_streaming_delay')
ORDER BY name;

\echo 'The oldest open transactions, which replay may wait for:'
SELECT pid, application_name, state, date_trunc('second', now() - xact_start) AS age
FROM pg_stat_activity
WHERE backend_type = 'client backend' AND xact_start IS NOT NULL AND pid <> pg_backend_pid()
ORDER BY xact_start LIMIT 3;
\endif

\echo '== 3. Do the rows of each subscription arrive?'
\if :has_subscriptions
SELECT s.subname, s.subenabled AS enabled, errors.apply_error_count AS errors,
       CASE WHEN worker.pid IS NULL THEN 'none: read the log'
            ELSE concat_ws(': ', activity.wait_event_type, activity.wait_event) END AS worker
FROM pg_subscription s
LEFT JOIN pg_stat_subscription_stats errors ON errors.subid = s.oid
LEFT JOIN pg_stat_subscription worker ON worker.subid = s.oid AND worker.relid IS NULL
LEFT JOIN pg_stat_activity activity ON activity.pid = worker.pid
ORDER BY 1;

\echo 'The tables that are subscribed to in this database (r means ready):'
SELECT s.subname, r.srsubstate AS state, count(*) AS tables,
       left(string_agg(r.srrelid::regclass::text, ', ' ORDER BY r.srrelid::regclass::text), 200) AS names
FROM pg_subscription_rel r JOIN pg_subscription s ON s.oid = r.srsubid
GROUP BY 1, 2 ORDER BY 1, 2;
\else
\echo 'This server has no subscription.'
\echo
\endif

\if :has_publications
\echo 'The tables that this database publishes; each subscriber should list the same:'
SELECT p.pubname, count(t.tablename) AS tables, left(string_agg(t.tablename, ', ' ORDER BY t.tablename), 200) AS names
FROM pg_publication p LEFT JOIN pg_publication_tables t USING (pubname)
GROUP BY 1 ORDER BY 1;
\endif

\echo '== 4. Is something piling up?'
SELECT pg_size_pretty(sum(size)) AS pg_wal, current_setting('max_wal_size') AS max_wal_size,
       current_setting('wal_keep_size') AS wal_keep_size
FROM pg_ls_waldir();

\if :has_slots
SELECT slot_name, slot_type, active, wal_status,
       pg_size_pretty(:'end_of_wal'::pg_lsn - restart_lsn) AS keeps,
       greatest(age(xmin), age(catalog_xmin)) AS xmin_age
FROM pg_replication_slots ORDER BY restart_lsn;
\endif

\echo '== 5. Could we restore, up to now?'
\if :archives
SELECT (SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') AS segments_waiting,
       date_trunc('second', now() - last_archived_time) AS last_success_ago,
       date_trunc('second', now() - last_failed_time) AS last_failure_ago,
       (SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'archiver') AS archiver
FROM pg_stat_archiver;

SELECT name, quote_literal(setting) AS setting FROM pg_settings
WHERE name IN ('archive_command', 'archive_library') ORDER BY name;
\else
\echo 'This server archives no WAL.'
\echo
\endif

\echo '== 6. Could we fail over now?'
\echo 'Look for a standby under 2 that streams, and has little to replay.'
\echo

\echo '== 7. Does a start, a stop or a copy make progress?'
\if :has_backups
SELECT pid, phase, pg_size_pretty(backup_streamed) AS copied FROM pg_stat_progress_basebackup;
\else
\echo 'No base backup is being taken of this server.'
\endif
