-- Checks for replication in PostgreSQL 15 to 19. `replab checklist` says what to look for.
--
--     psql -X -f checks.sql DATABASE
--
-- Run them on each server, as a superuser or a member of pg_monitor. Publications and the tables of a
-- subscription belong to a database, so name that one. If a check can't run, psql exits with status 3.
--
-- The checks run in a read-only transaction that is rolled back, so they are safe behind a connection pooler.
-- Queries, connection strings and shell commands may contain passwords, so only their harmless parts are shown.

-- An error must not skip the end of this file, which rolls back and restores these variables.
\set checks_quiet :QUIET
\set checks_autocommit :AUTOCOMMIT
\set checks_on_error_stop :ON_ERROR_STOP
\set checks_on_error_rollback :ON_ERROR_ROLLBACK
\set checks_last_sqlstate :LAST_ERROR_SQLSTATE
\set checks_fetch_count :FETCH_COUNT
\set QUIET on
\set FETCH_COUNT 0
\set AUTOCOMMIT on
\set ON_ERROR_STOP off
\set ON_ERROR_ROLLBACK on
\set LAST_ERROR_SQLSTATE 00000

\set checks_can_begin false
\set checks_is_nested false
\set checks_is_ready false
\set checks_succeeded false

-- The two timestamps differ if the caller has a transaction open.
SELECT pg_catalog.pg_has_role('pg_monitor', 'USAGE') AS can_begin,
       pg_catalog.transaction_timestamp() <> pg_catalog.statement_timestamp() AS is_nested
\gset checks_

\if :checks_can_begin
  \if :checks_is_nested
    SAVEPOINT replication_checks;
  \else
    BEGIN ISOLATION LEVEL READ COMMITTED;
  \endif
  SET LOCAL transaction_read_only = on;
  SET LOCAL statement_timeout = '10s';
  SET LOCAL lock_timeout = '2s';
  SET LOCAL search_path = pg_catalog, pg_temp;
  SET LOCAL standard_conforming_strings = on;
  SET LOCAL jit = off;
  SELECT FROM pg_stat_clear_snapshot() \gset

  SELECT :'LAST_ERROR_SQLSTATE' = '00000' AS is_ready,
         pg_is_in_recovery() AS is_standby,
         has_table_privilege('pg_hba_file_rules', 'SELECT')
           AND has_function_privilege('pg_hba_file_rules()', 'EXECUTE') AS can_read_hba,
         has_table_privilege('pg_file_settings', 'SELECT')
           AND has_function_privilege('pg_show_all_file_settings()', 'EXECUTE') AS can_read_files,
         has_function_privilege('pg_stat_file(text, boolean)', 'EXECUTE')
           AND pg_has_role('pg_read_server_files', 'USAGE')
           AND pg_has_role('pg_read_all_settings', 'USAGE') AS can_stat_files,
         EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock') AS has_lock_waits,
         EXISTS (SELECT FROM pg_prepared_xacts) AS has_prepared,
         EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) AS setting
                 WHERE setting ~ '^(synchronous_commit|default_transaction_read_only)=') AS has_overrides,
         EXISTS (SELECT FROM pg_stat_replication) AS has_senders,
         EXISTS (SELECT FROM pg_stat_database WHERE conflicts > 0) AS has_cancellations,
         EXISTS (SELECT FROM pg_stat_subscription) AS has_subscriptions,
         EXISTS (SELECT FROM pg_subscription_rel) AS has_subscribed_tables,
         EXISTS (SELECT FROM pg_publication) AS has_publications,
         EXISTS (SELECT FROM pg_replication_slots) AS has_slots,
         EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'logical') AS has_logical_slots,
         EXISTS (SELECT FROM pg_stat_activity
                 WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
                   AND xact_start < statement_timestamp() - interval '1s') AS has_old_transactions,
         EXISTS (SELECT FROM pg_settings WHERE pending_restart) AS has_pending_restart,
         EXISTS (SELECT FROM pg_stat_progress_basebackup) AS has_backups,
         current_setting('archive_mode') = 'always'
           OR current_setting('archive_mode') = 'on' AND NOT pg_is_in_recovery() AS has_archiver,
         -- The rest are pieces of SQL for the queries below.
         CASE WHEN pg_is_in_recovery() THEN 'greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())'
              ELSE 'pg_current_wal_flush_lsn()' END AS end_of_wal,
         CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'suborigin'
              ELSE quote_literal('any') END AS origin,
         -- Arguments for regexp_replace that break a long text between words.
         $$ '(?=.{46})(.{1,45}) ', E'\\1\n', 'g' $$ AS wrap,
         $$ SELECT name,
                   regexp_replace(current_setting(name), '(?=.{46})(.{1,45}) ', E'\\1\n', 'g')
                   || CASE WHEN source IN ('global', 'database', 'user', 'database user', 'client', 'session')
                           THEN format(E' (set by: %s)\nThe server''s own value may differ.', source)
                           WHEN name = 'synchronous_standby_names' AND sourcefile LIKE '%postgresql.auto.conf'
                           THEN E'\n(set in postgresql.auto.conf)'
                           ELSE '' END AS setting
            FROM pg_settings $$ AS select_settings
  \gset checks_
\elif :ERROR
  -- psql has already printed the error.
\else
  \warn 'This role is not allowed to see what other sessions and replication are doing.'
  \warn 'Connect as a superuser, or as a role with the privileges of pg_monitor.'
\endif

\if :checks_is_ready

SELECT CASE WHEN pg_is_in_recovery() THEN 'standby' ELSE 'primary' END AS server,
       CASE WHEN pg_is_in_recovery()
            THEN greatest((pg_control_checkpoint()).timeline_id, (pg_control_recovery()).min_recovery_end_timeline,
                          (SELECT received_tli FROM pg_stat_wal_receiver WHERE status = 'streaming'))
            ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END AS timeline,
       :checks_end_of_wal AS end_of_wal,
       (pg_control_system()).system_identifier,
       current_database() AS database
\g (footer=off)

\echo '== 1. Are commits finishing?'
SELECT wait_event_type, wait_event, count(*) AS sessions,
       date_trunc('second', max(statement_timestamp() - query_start)) AS longest
FROM pg_stat_activity
WHERE backend_type = 'client backend' AND state = 'active' AND wait_event IS NOT NULL
GROUP BY 1, 2 ORDER BY 4 DESC
\g (footer=off)

\if :checks_has_lock_waits
  \echo 'These sessions hold a lock that another one is waiting for:'
  SELECT pid, left(coalesce(nullif(application_name, ''), backend_type), 18) AS name, state, wait_event,
         substring(upper(query) FROM
           '^\s*(SELECT|INSERT|UPDATE|DELETE|MERGE|WITH|COPY|LOCK|CREATE|ALTER|DROP|TRUNCATE|VACUUM|BEGIN|COMMIT)\M'
         ) AS command
  FROM pg_stat_activity
  WHERE wait_event_type IS DISTINCT FROM 'Lock'
    AND pid IN (SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity WHERE wait_event_type = 'Lock'
                UNION
                -- pg_blocking_pids() returns nothing for the startup process, which replays the WAL.
                SELECT held.pid
                FROM pg_locks wanted
                JOIN pg_stat_activity waiter USING (pid)
                JOIN pg_locks held USING (database, relation)
                WHERE waiter.backend_type = 'startup' AND NOT wanted.granted AND held.granted)
  ORDER BY pid
  \g (footer=off)
\endif

\if :checks_has_prepared
  \echo 'Prepared transactions keep their locks without a session:'
  SELECT gid, database, date_trunc('second', statement_timestamp() - prepared) AS age
  FROM pg_prepared_xacts ORDER BY prepared
  \g (footer=off)
\endif

:checks_select_settings
WHERE name IN ('synchronous_standby_names', 'synchronous_commit', 'default_transaction_read_only')
ORDER BY name
\g (footer=off)

\if :checks_has_overrides
  \echo 'These roles and databases have their own settings:'
  SELECT coalesce(r.rolname, '(all)') AS role, coalesce(d.datname, '(all)') AS database, setting
  FROM pg_db_role_setting s
  CROSS JOIN unnest(s.setconfig) AS setting
  LEFT JOIN pg_roles r ON r.oid = s.setrole
  LEFT JOIN pg_database d ON d.oid = s.setdatabase
  WHERE setting ~ '^(synchronous_commit|default_transaction_read_only)='
  ORDER BY 1, 2, 3
  \g (footer=off)
\endif

\echo '== 2. Is every standby keeping up?'
\if :checks_has_senders
  SELECT application_name AS name, state, sync_state,
         pg_size_pretty(greatest(:checks_end_of_wal, flush_lsn) - flush_lsn) AS not_flushed,
         pg_size_pretty(greatest(:checks_end_of_wal, replay_lsn) - replay_lsn) AS not_replayed
  FROM pg_stat_replication ORDER BY 1
  \g (footer=off)

  SELECT sender.application_name AS name, sender.flush_lag::interval(3),
         date_trunc('second', statement_timestamp() - sender.reply_time) AS reply_age,
         activity.wait_event AS sender_waits_for
  FROM pg_stat_replication sender JOIN pg_stat_activity activity USING (pid) ORDER BY 1
  \g (footer=off)
\else
  \echo 'Nothing is streaming from this server.'
  \echo
\endif

SELECT current_setting('port') AS port,
       regexp_replace(string_agg(rolname, ', ' ORDER BY rolname), :checks_wrap) AS roles_that_may_replicate
FROM pg_roles WHERE rolcanlogin AND (rolreplication OR rolsuper)
\g (footer=off)

\if :checks_can_read_hba
  -- A line's options and its error message may contain a password.
  \echo 'The lines of pg_hba.conf that apply to standbys:'
  SELECT line_number AS line, array_to_string(user_name, E'\n') AS roles, coalesce(address, type) AS address,
         CASE WHEN error IS NULL THEN auth_method ELSE 'invalid: read the log' END AS method
  FROM pg_hba_file_rules WHERE 'replication' = ANY (database) OR error IS NOT NULL
  \g (footer=off)
\else
  \echo 'pg_hba.conf is not checked, because that needs a superuser.'
  \echo
\endif

\if :checks_is_standby
  SELECT CASE WHEN receiver.status = 'waiting' THEN 'waiting: read the log'
              WHEN receiver.status IS NOT NULL THEN receiver.status
              WHEN current_setting('primary_conninfo') = '' AND current_setting('restore_command') <> ''
                THEN 'not used: archive only'
              WHEN current_setting('primary_conninfo') = '' THEN 'none: no primary_conninfo'
              -- After a restart, a standby replays the WAL that it already has before it connects.
              WHEN startup.wait_event IN ('RecoveryApplyDelay', 'RecoveryPause') THEN 'starts when replay needs WAL'
              ELSE 'none: read the log' END AS wal_receiver,
         date_trunc('second', statement_timestamp() - receiver.last_msg_receipt_time) AS message_age,
         pg_size_pretty(greatest(pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn(), 0)) AS not_replayed
  FROM pg_stat_activity startup
  LEFT JOIN pg_stat_wal_receiver receiver ON true
  WHERE startup.backend_type = 'startup'
  \g (footer=off)

  SELECT pg_get_wal_replay_pause_state() AS replay,
         concat_ws(': ', wait_event_type, wait_event) AS replay_waits_for,
         date_trunc('second', statement_timestamp() - pg_last_xact_replay_timestamp()) AS age_of_last_commit
  FROM pg_stat_activity WHERE backend_type = 'startup'
  \g (footer=off)

  -- The connection string is split as libpq splits it, so that no part of a password passes for an option.
  -- Nothing is shown of a malformed or ambiguous string.
  WITH conninfo AS (
    SELECT setting,
           regexp_match(setting, '^postgres(?:ql)?://(?:([^:@/?]*)[^@/?]*@)?([^@/?]*)(?:/([^@?]*))?(?:\?([^@]*))?$') AS uri,
           $$(\w+)\s*=\s*('(?:[^'\\]|\\.)*'|(?!')(?:[^\s\\]|\\.)+|$)$$ AS option_pattern
    FROM current_setting('primary_conninfo') AS setting
  ), options (keyword, value) AS (
    SELECT part[1], btrim(part[2], '''')
    FROM conninfo, regexp_matches(setting, option_pattern, 'g') AS part
    WHERE regexp_replace(setting, option_pattern, '', 'g') ~ '^\s*$'
    UNION ALL SELECT 'user', uri[1] FROM conninfo
    UNION ALL SELECT 'host', uri[2] FROM conninfo WHERE uri[2] ~ '^(([\w.%-]+|\[[\w:.]+\])(:\d{1,5})?(,|$))+$'
    UNION ALL SELECT 'dbname', uri[3] FROM conninfo
    UNION ALL SELECT part[1], part[2] FROM conninfo, regexp_matches(uri[4], '([^&=]+)=([^&]*)', 'g') AS part
  ), shown AS (
    SELECT string_agg(keyword || '=' || CASE WHEN value ~ '[=@]|://' THEN '...' ELSE value END, ' ') AS options
    FROM options
    WHERE keyword IN ('host', 'hostaddr', 'port', 'user', 'dbname', 'application_name') AND value <> ''
  )
  SELECT 'primary_conninfo' AS name,
         CASE WHEN setting = '' THEN ''
              ELSE coalesce(regexp_replace(options, :checks_wrap), '(set, but not safe to show)') END AS setting
  FROM conninfo, shown
  UNION ALL
  :checks_select_settings
  WHERE name IN ('primary_slot_name', 'hot_standby_feedback', 'max_standby_streaming_delay')
     OR name IN ('recovery_min_apply_delay', 'max_standby_archive_delay', 'wal_receiver_timeout') AND setting <> boot_val
  ORDER BY name
  \g (footer=off)

  \if :checks_has_cancellations
    \echo 'Queries that replay has cancelled since the statistics were reset:'
    SELECT datname AS database, key AS conflict, value::bigint AS cancelled
    FROM pg_stat_database_conflicts conflicts, jsonb_each_text(to_jsonb(conflicts))
    WHERE key LIKE 'confl%' AND value <> '0'
    ORDER BY 1, 2
    \g (footer=off)
  \endif
\endif

\echo '== 3. Is every subscription getting its rows?'
\if :checks_has_subscriptions
  -- to_jsonb() reads the columns that only some versions have.
  SELECT s.subname, s.subenabled AS enabled, d.datname AS database,
         CASE WHEN pg_is_in_recovery() THEN 'runs only on the primary'
              WHEN worker.pid IS NULL THEN 'none: read the log'
              ELSE coalesce(activity.wait_event_type || ': ' || activity.wait_event, 'running') END AS worker,
         date_trunc('second', statement_timestamp() - worker.last_msg_receipt_time) AS message_age
  FROM pg_subscription s
  JOIN pg_database d ON d.oid = s.subdbid
  LEFT JOIN pg_stat_subscription worker
         ON worker.subid = s.oid
        AND worker.relid IS NULL
        AND to_jsonb(worker) ->> 'leader_pid' IS NULL
        AND coalesce(to_jsonb(worker) ->> 'worker_type', 'apply') = 'apply'
  LEFT JOIN pg_stat_activity activity ON activity.pid = worker.pid
  ORDER BY 1
  \g (footer=off)

  SELECT s.subname, stats.apply_error_count AS apply_errors,
         coalesce(counts ->> 'sync_error_count', counts ->> 'sync_table_error_count')::bigint AS copy_errors,
         concat_ws(E'\n', 'publication: ' || array_to_string(s.subpublications, ', '),
                   'slot: ' || s.subslotname,
                   'origin: ' || :checks_origin,
                   (SELECT string_agg(key || ': ' || value, E'\n') FROM jsonb_each_text(counts)
                    WHERE key ~ '^(confl|sync_seq)_' AND value <> '0')) AS details
  FROM pg_subscription s
  JOIN pg_stat_subscription_stats stats ON stats.subid = s.oid
  CROSS JOIN to_jsonb(stats) AS counts
  ORDER BY 1
  \g (footer=off)

  \if :checks_has_subscribed_tables
    \echo 'The tables that this database subscribes to (r means ready):'
    SELECT s.subname, r.srsubstate AS state, count(*) AS tables,
           regexp_replace(array_to_string((array_agg(name ORDER BY name COLLATE "C"))[:20], ', '), :checks_wrap) AS first_20
    FROM pg_subscription_rel r
    JOIN pg_subscription s ON s.oid = r.srsubid
    -- From PostgreSQL 19 on, a subscription also lists its sequences.
    JOIN pg_class c ON c.oid = r.srrelid AND c.relkind <> 'S'
    CROSS JOIN format('%s', r.srrelid::regclass) AS name
    GROUP BY 1, 2 ORDER BY 1, 2
    \g (footer=off)

    SELECT DISTINCT format('%s has no key here. Its UPDATEs and DELETEs can fail, or match no row.', srrelid::regclass) AS note
    FROM pg_subscription_rel JOIN pg_class c ON c.oid = srrelid AND c.relkind <> 'S'
    WHERE NOT EXISTS (SELECT FROM pg_index WHERE indrelid = srrelid AND (indisprimary OR indisreplident))
    ORDER BY 1
    \g (tuples_only=on)
  \else
    \echo 'This database subscribes to no table. Run the checks in each database above.'
    \echo
  \endif
\else
  \echo 'This server has no subscription.'
  \echo
\endif

\if :checks_has_publications
  \echo 'The tables that this database publishes; each subscriber should list the same:'
  SELECT p.pubname, count(name) AS tables,
         regexp_replace(array_to_string((array_agg(name ORDER BY name COLLATE "C"))[:20], ', '), :checks_wrap) AS first_20
  FROM pg_publication p
  LEFT JOIN (SELECT pubname, format('%I.%I', schemaname, tablename) AS name FROM pg_publication_tables) t USING (pubname)
  GROUP BY 1 ORDER BY 1
  \g (footer=off)

  -- If partitions are published under their parent's name, both they and the parent need a replica identity.
  WITH RECURSIVE published AS (
    SELECT c.oid, c.relkind, c.relreplident, true AS needs_identity
    FROM pg_publication_tables t
    JOIN pg_publication p USING (pubname)
    JOIN pg_namespace n ON n.nspname = t.schemaname
    JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
    WHERE p.pubupdate OR p.pubdelete
    UNION
    SELECT c.oid, c.relkind, c.relreplident, c.relkind = 'r'
    FROM published parent
    JOIN pg_inherits i ON i.inhparent = parent.oid AND parent.relkind = 'p'
    JOIN pg_class c ON c.oid = i.inhrelid
  ), identities AS (
    SELECT published.oid, (indkey::int2[])[:indnkeyatts - 1] AS indkey
    FROM published
    LEFT JOIN pg_index ON indrelid = published.oid AND indisvalid AND indimmediate
                      AND (relreplident = 'd' AND indisprimary OR relreplident = 'i' AND indisreplident)
    WHERE needs_identity AND relreplident <> 'f'
  )
  SELECT format('%s has no replica identity, which UPDATE and DELETE need.', oid::regclass) AS note
  FROM identities WHERE indkey IS NULL
  UNION ALL
  SELECT DISTINCT format('%s filters %s by %s, which is not in its replica identity.', pubname, prrelid::regclass, attname)
  FROM pg_publication_rel r
  JOIN pg_publication p ON p.oid = r.prpubid
  JOIN identities ON identities.oid = r.prrelid
  CROSS JOIN regexp_matches(r.prqual::text, ':varattno (\d+)', 'g') AS filtered
  JOIN pg_attribute ON attrelid = r.prrelid AND attnum = filtered[1]::int
  WHERE (p.pubupdate OR p.pubdelete) AND attnum <> ALL (indkey)
  UNION ALL
  SELECT format('%s leaves out a column of the replica identity of %s.', pubname, prrelid::regclass)
  FROM pg_publication_rel r
  JOIN pg_publication p ON p.oid = r.prpubid
  JOIN identities ON identities.oid = r.prrelid
  WHERE (p.pubupdate OR p.pubdelete) AND NOT indkey <@ r.prattrs::int2[]
  UNION ALL
  SELECT format('The connected role %s may not copy %s of the tables in %s.', usename, count(DISTINCT c.oid), t.pubname)
  FROM pg_publication_tables t
  JOIN pg_namespace n ON n.nspname = t.schemaname
  JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
  JOIN pg_stat_activity ON backend_type = 'walsender' AND datname = current_database()
                       AND strpos(query, '"' || t.pubname || '"') > 0
  WHERE NOT has_any_column_privilege(usesysid, c.oid, 'SELECT') OR NOT has_schema_privilege(usesysid, n.oid, 'USAGE')
  GROUP BY usename, t.pubname
  UNION ALL
  SELECT format('%s publishes only some %s of %s.', p.pubname, part, r.prrelid::regclass)
  FROM pg_publication_rel r
  JOIN pg_publication p ON p.oid = r.prpubid
  CROSS JOIN LATERAL (VALUES ('rows', r.prqual IS NOT NULL), ('columns', r.prattrs IS NOT NULL)) AS parts (part, is_filtered)
  WHERE is_filtered
  UNION ALL
  SELECT format('%s does not publish %s.', pubname, string_agg(command, ', '))
  FROM pg_publication,
       LATERAL (VALUES ('INSERT', pubinsert), ('UPDATE', pubupdate), ('DELETE', pubdelete), ('TRUNCATE', pubtruncate))
         AS commands (command, is_published)
  WHERE NOT is_published
  GROUP BY pubname
  ORDER BY 1
  \g (tuples_only=on)
\endif

\echo '== 4. Is something piling up?'
-- Some managed services refuse this function, so the limits have a query of their own.
SELECT pg_size_pretty(sum(size)) AS pg_wal FROM pg_ls_waldir()
\g (footer=off)

SELECT current_setting('max_wal_size') AS max_wal_size,
       current_setting('wal_keep_size') AS wal_keep_size,
       current_setting('max_slot_wal_keep_size') AS max_slot_wal_keep_size
\g (footer=off)

\if :checks_has_slots
  SELECT slot_name, slot_type, active,
         concat_ws(E'\n', wal_status, to_jsonb(slot) ->> 'invalidation_reason') AS wal_status,
         pg_size_pretty(greatest(:checks_end_of_wal, restart_lsn) - restart_lsn) AS keeps,
         greatest(age(xmin), age(catalog_xmin)) AS xmin_age
  FROM pg_replication_slots slot ORDER BY restart_lsn
  \g (footer=off)
\endif

\if :checks_has_logical_slots
  SELECT slot_name, database, confirmed_flush_lsn,
         pg_size_pretty(greatest(:checks_end_of_wal, confirmed_flush_lsn) - confirmed_flush_lsn) AS not_confirmed
  FROM pg_replication_slots WHERE slot_type = 'logical' ORDER BY 1
  \g (footer=off)
\endif

\if :checks_has_old_transactions
  \echo 'The oldest open transactions, which can hold back replay or a logical slot:'
  SELECT pid, left(application_name, 18) AS name, state, backend_xid IS NOT NULL AS has_written,
         date_trunc('second', statement_timestamp() - xact_start) AS age
  FROM (SELECT *, row_number() OVER (PARTITION BY backend_xid IS NULL ORDER BY xact_start) AS rank
        FROM pg_stat_activity
        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
          AND xact_start < statement_timestamp() - interval '1s') AS transactions
  WHERE rank <= 3
  ORDER BY xact_start
  \g (footer=off)
\endif

\echo '== 5. Could we restore, up to now?'
\if :checks_has_archiver
  SELECT (SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') AS segments_waiting,
         date_trunc('second', statement_timestamp() - last_archived_time) AS last_success_ago,
         date_trunc('second', statement_timestamp() - last_failed_time) AS last_failure_ago,
         coalesce((SELECT coalesce(wait_event, 'running') FROM pg_stat_activity WHERE backend_type = 'archiver'),
                  'none: read the log') AS archiver
  FROM pg_stat_archiver
  \g (footer=off)
\elif :checks_is_standby
  \echo 'A standby archives only with archive_mode = always, so check the primary.'
  \echo 'To archive after a promotion, it needs at least archive_mode = on.'
\else
  \echo 'This server archives no WAL.'
\endif

-- Any argument of a shell command could be a password. Only programs, operators and paths with %p or %f are shown.
WITH words AS (
  SELECT name, number, part[1] AS word, lag(part[1], 1, ';') OVER (PARTITION BY name ORDER BY number) AS previous
  FROM pg_settings,
       regexp_matches(setting, $$(?:[^\s'"\\]|\\.|'[^']*(?:'|$)|"(?:[^"\\]|\\.)*(?:"|$))+$$, 'g')
         WITH ORDINALITY AS parts (part, number)
  WHERE name IN ('archive_command', 'restore_command')
), commands AS (
  SELECT name,
         string_agg(CASE WHEN word IN ('&&', '||', '|', ';', '<', '>', '!', '-f', ':') THEN word
                         WHEN previous IN ('&&', '||', '|', ';', 'sh', 'bash') AND word ~ '^[\w./-]+$' THEN word
                         WHEN translate(word, '''"', '') ~ '^([\w./~-]*/)?%[pf](\.\w+)*;?$' THEN word
                         ELSE '...' END, ' ' ORDER BY number) AS command
  FROM words GROUP BY name
)
SELECT name, coalesce(regexp_replace(command, :checks_wrap), '(empty)') AS setting
FROM pg_settings LEFT JOIN commands USING (name)
WHERE name = 'archive_command' AND current_setting('archive_mode') <> 'off' AND current_setting('archive_library') = ''
   OR name = 'restore_command' AND setting <> ''
UNION ALL
:checks_select_settings
WHERE name = 'archive_mode'
   OR name = 'archive_timeout' AND current_setting('archive_mode') <> 'off'
   OR name = 'recovery_target_timeline' AND current_setting('restore_command') <> ''
   OR (name = 'archive_library' OR name LIKE 'recovery_target%') AND setting <> boot_val
ORDER BY name
\g (footer=off)

\echo '== 6. Could we fail over now?'
\echo 'Look under 2 for a standby that is streaming and has little to replay.'
\echo 'Compare these settings between the servers:'
:checks_select_settings
WHERE name IN ('wal_level', 'wal_log_hints', 'data_checksums', 'max_connections')
   OR name IN ('max_wal_senders', 'max_replication_slots', 'max_worker_processes', 'max_logical_replication_workers',
               'max_prepared_transactions', 'max_locks_per_transaction', 'wal_sender_timeout',
               'synchronized_standby_slots', 'sync_replication_slots') AND setting <> boot_val
   OR name = 'synchronized_standby_slots' AND :'checks_has_logical_slots'
   OR name = 'sync_replication_slots' AND pg_is_in_recovery() AND current_setting('wal_level') = 'logical'
ORDER BY name
\g (footer=off)

\if :checks_has_logical_slots
  \echo 'A logical slot survives only if the standby has a copy that is not temporary:'
  SELECT slot_name,
         coalesce(to_jsonb(slot) ->> 'failover', 'needs version 17') AS failover,
         to_jsonb(slot) ->> 'synced' AS synced,
         temporary::text
  FROM pg_replication_slots slot WHERE slot_type = 'logical' ORDER BY 1
  \g (footer=off)
\endif

\if :checks_has_subscribed_tables
  -- This is the only check that reads your tables. It takes one value each from at most 100 indexes.
  WITH sequences AS MATERIALIZED (
    SELECT s.seqrelid::regclass AS sequence,
           format('SELECT max(%I) FROM %s', a.attname, a.attrelid::regclass) AS query,
           CASE WHEN NOT has_sequence_privilege(s.seqrelid, 'SELECT')
                  OR NOT has_column_privilege(a.attrelid, a.attnum, 'SELECT')
                  OR NOT has_schema_privilege(c.relnamespace, 'USAGE')
                  OR row_security_active(a.attrelid) THEN 'this role may not read them or their tables'
                WHEN pg_is_in_recovery() THEN 'this is a standby'
                WHEN s.seqincrement < 0 THEN 'they count down'
                WHEN c.relkind = 'p' THEN 'their tables are partitioned'
                WHEN NOT EXISTS (SELECT FROM pg_index WHERE indrelid = a.attrelid AND indkey[0] = a.attnum
                                   AND indisunique AND indisvalid AND indpred IS NULL)
                  THEN 'their columns have no unique index'
                WHEN ARRAY[a.attrelid, s.seqrelid] && ARRAY(SELECT relation FROM pg_locks WHERE mode ~ '^(Access|ShareRow)Exclusive')
                  THEN 'they or their tables are locked'
                WHEN row_number() OVER (ORDER BY s.seqrelid) > 100 THEN 'only the first 100 are read'
           END AS obstacle
    FROM pg_sequence s
    JOIN pg_depend d ON d.classid = 'pg_class'::regclass AND d.objid = s.seqrelid AND d.refclassid = d.classid
    JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid
    JOIN pg_class c ON c.oid = a.attrelid
    WHERE a.atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype)
      AND a.attrelid IN (SELECT unnest(ARRAY[srrelid, pg_partition_root(srrelid)::oid]) FROM pg_subscription_rel)
  ), positions AS MATERIALIZED (
    SELECT sequence,
           substring(query_to_xml(format('SELECT last_value - (NOT is_called)::int AS used FROM %s', sequence),
                                  false, true, '')::text FROM '<used>(.*)</used>')::bigint AS used,
           substring(query_to_xml(query, false, true, '')::text FROM '<max>(.*)</max>')::bigint AS highest
    FROM sequences WHERE obstacle IS NULL
  )
  SELECT format('Before clients write here: %s is at %s, its column at %s.', sequence, used, highest) AS note
  FROM positions WHERE used < highest
  UNION ALL
  SELECT format('Sequences not checked, because %s: %s', obstacle, count(*))
  FROM sequences WHERE obstacle IS NOT NULL GROUP BY obstacle
  ORDER BY 1
  \g (tuples_only=on)
\endif

\echo '== 7. Is a startup, shutdown or copy stuck?'
\if :checks_has_pending_restart
  \echo 'These settings were changed, but take effect only after a restart:'
  SELECT name AS pending_restart, current_setting(name) AS still_in_effect
  FROM pg_settings WHERE pending_restart ORDER BY name
  \g (footer=off)
  \echo 'A new value may still be invalid. Before you restart, run: postgres -C port'
\endif

\if :checks_can_read_files
  -- A valid change that needs a restart is listed as an error too.
  SELECT format('The next start may fail at line %s of %s: %s', sourceline,
                regexp_replace(sourcefile, '.*/', ''), coalesce(name, error)) AS note
  FROM pg_file_settings f
  WHERE error IS NOT NULL AND sourcefile IS NOT NULL
    AND (SELECT pending_restart FROM pg_settings s WHERE s.name = lower(f.name)) IS NOT TRUE
  \g (tuples_only=on)
\endif

\if :checks_can_stat_files
  SELECT format('%s has changed since the last reload, so an edit may not be in force.',
                regexp_replace(path, '.*/', '')) AS note
  FROM unnest(ARRAY[current_setting('config_file'), 'postgresql.auto.conf', current_setting('hba_file')]) AS path
  WHERE (pg_stat_file(path, true)).modification > pg_conf_load_time()
  \g (tuples_only=on)
\else
  \echo 'Edits waiting for a reload are not checked, because that needs a superuser.'
\endif

\if :checks_has_backups
  SELECT pid, phase, pg_size_pretty(backup_streamed) AS copied FROM pg_stat_progress_basebackup
  \g (footer=off)
\else
  \echo 'No pg_basebackup is running. Waits of other backup tools show under 1.'
\endif

SELECT :'LAST_ERROR_SQLSTATE' = '00000' AS succeeded FROM pg_stat_clear_snapshot() \gset checks_

\endif

\if :checks_can_begin
  \if :checks_is_nested
    ROLLBACK TO replication_checks;
    RELEASE replication_checks;
  \else
    ROLLBACK;
  \endif
\endif

\set QUIET :checks_quiet
\set FETCH_COUNT :checks_fetch_count
\set AUTOCOMMIT :checks_autocommit
\set ON_ERROR_ROLLBACK :checks_on_error_rollback
\unset checks_can_begin \unset checks_is_nested \unset checks_is_ready \unset checks_end_of_wal
\unset checks_has_lock_waits \unset checks_has_prepared \unset checks_select_settings \unset checks_has_overrides
\unset checks_has_senders \unset checks_is_standby \unset checks_wrap \unset checks_has_cancellations
\unset checks_has_subscriptions \unset checks_origin \unset checks_has_subscribed_tables
\unset checks_has_publications \unset checks_has_slots \unset checks_has_logical_slots
\unset checks_has_old_transactions \unset checks_has_archiver \unset checks_has_pending_restart
\unset checks_has_backups \unset checks_quiet \unset checks_autocommit \unset checks_on_error_rollback
\unset checks_can_read_hba \unset checks_can_read_files \unset checks_can_stat_files \unset checks_fetch_count

\if :checks_succeeded
  \set LAST_ERROR_SQLSTATE :checks_last_sqlstate
  \set ON_ERROR_STOP :checks_on_error_stop
  \unset checks_succeeded \unset checks_last_sqlstate \unset checks_on_error_stop
\else
  \unset checks_succeeded \unset checks_last_sqlstate
  \warn 'The checks are incomplete. The next error only sets the exit status.'
  -- psql has no command that exits with a status, and an SQL error would abort the caller's transaction.
  -- It reads ON_ERROR_STOP at the start of each line, so one line can both restore that variable and fail.
  \set ON_ERROR_STOP on
  \set ON_ERROR_STOP :checks_on_error_stop \unset checks_on_error_stop \set 'checks failed'
\endif
