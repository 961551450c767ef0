//! What a server's files set, apart from PostgreSQL's defaults (manual: `pg_file_settings`, `pg_settings`,
//! `pg_hba_file_rules`).
//!
//! A superuser runs these queries, so they must not find a function that a lesson has created in `public`.

/// The lines that are in force, pending, or overridden by another file; the file that wins comes first. Columns: file, line, text, PostgreSQL's
/// explanation, the manual's section by title (numbers change between versions), and the problem, if any.
pub const FILES: &str = "\
SET search_path = pg_catalog, pg_temp;
SELECT file, line, says, means, subject, amiss FROM (
  SELECT regexp_replace(f.sourcefile, '.*/', '') AS file, f.sourceline AS line, f.name || ' = ' || f.setting AS says,
         short_desc AS means, category AS subject,
         CASE WHEN overridden THEN 'overridden by ' || regexp_replace(last_file, '.*/', '')
              WHEN pending_restart AND s.source = 'command line' AND f.sourcefile NOT LIKE '%/postgresql.conf'
                THEN 'overridden by the command line'
              WHEN pending_restart THEN 'in force after a restart' ELSE coalesce(f.error, '') END AS amiss
  FROM (SELECT *, first_value(sourcefile) OVER (PARTITION BY lower(name) ORDER BY seqno DESC) AS last_file,
               max(seqno) OVER (PARTITION BY lower(name), sourcefile) AS last_in_file
        FROM pg_file_settings) f
       LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name),
       LATERAL (SELECT f.error IS NULL AND seqno = last_in_file AND f.sourcefile <> last_file) AS line(overridden)
  WHERE f.error IS NOT NULL OR overridden OR pending_restart OR (f.applied AND s.setting IS DISTINCT FROM s.boot_val)
  UNION ALL
  SELECT 'standby.signal', NULL, 'an empty file', 'The presence of this file makes the server a standby.', 'High Availability / Standby Server Operation', ''
  FROM pg_ls_dir('.') AS name WHERE name = 'standby.signal'
  UNION ALL
  SELECT 'command line', NULL, name || ' = ' || setting, short_desc, category, ''
  FROM pg_settings WHERE source = 'command line' AND setting IS DISTINCT FROM boot_val
  UNION ALL
  SELECT 'pg_hba.conf', line_number, concat_ws('  ', type, array_to_string(database, ','), array_to_string(user_name, ','), address, auth_method),
         CASE WHEN database = '{replication}' THEN 'Standbys and pg_basebackup: which roles, from where, and how they prove who they are.'
              WHEN type = 'local' THEN 'Connections on this machine, by the socket: which databases, which roles, and how they prove who they are.'
              ELSE 'Connections over the network: which databases, which roles, from where, and how they prove who they are.' END,
         'Client Authentication / The pg_hba.conf File',
         coalesce(error, '')
  FROM pg_hba_file_rules) AS lines
ORDER BY array_position(ARRAY['standby.signal', 'command line', 'postgresql.auto.conf', 'postgresql.conf'], file), file, line";

/// The first reason why the configuration files aren't in force, as a sentence; NULL if they are. It doesn't ask for a
/// reload that would lock out all clients.
pub const FIRST_PROBLEM: &str = "\
SET search_path = pg_catalog, pg_temp;
SELECT coalesce(
  (SELECT format('line %s of pg_hba.conf is wrong: %s', line_number, error) FROM pg_hba_file_rules WHERE error IS NOT NULL LIMIT 1),
  (SELECT CASE WHEN s.context = 'postmaster' THEN format('%s has changed; only a restart applies it', f.name)
               ELSE format('line %s of %s is wrong: %s', f.sourceline, regexp_replace(f.sourcefile, '.*/', ''), f.error) END
   FROM pg_file_settings f LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name) WHERE f.error IS NOT NULL LIMIT 1),
  (SELECT file || ' has changed; not reloaded yet'
   FROM unnest(ARRAY['pg_hba.conf', 'postgresql.conf', 'postgresql.auto.conf']) AS file
   WHERE (pg_stat_file(file, true)).modification > pg_conf_load_time()
     AND EXISTS (SELECT FROM pg_hba_file_rules WHERE database <> '{replication}') LIMIT 1))";
