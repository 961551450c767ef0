//! What a server's files set, and whether that is in force (manual: `pg_file_settings`, `pg_settings`,
//! `pg_hba_file_rules`).
//!
//! A superuser runs these queries, so they must not find a function that a lesson has created in `public`.

/// One JSON object, which `config_files::Facts` describes. `pg_hba_file_rules` fails if its file is missing, so it is
/// only read if `hba` has a modification time.
pub(crate) const FACTS: &str = "\
WITH lines AS MATERIALIZED (
    SELECT * FROM pg_show_all_file_settings()
), settings AS MATERIALIZED (
    SELECT * FROM pg_show_all_settings()
    WHERE source IN ('configuration file', 'command line') OR lower(name) IN (SELECT lower(name) FROM lines)
), files (path) AS (
    SELECT sourcefile FROM lines UNION SELECT sourcefile FROM settings
), hba AS (
    SELECT (pg_stat_file(current_setting('hba_file'), true)).modification
)
SELECT json_build_object(
    'loaded_at_us', (date_part('epoch', pg_conf_load_time()) * 1000000)::bigint,
    'lines', ARRAY(SELECT json_build_object('path', sourcefile, 'number', sourceline, 'name', name, 'value', setting,
        'error', error, 'current_value', current_setting(name, true)) FROM lines ORDER BY seqno),
    'settings', ARRAY(SELECT to_json(s) FROM settings s),
    'modified_at_s', (SELECT coalesce(json_object_agg(path, date_part('epoch', (pg_stat_file(path, true)).modification)::bigint), '{}')
        FROM files WHERE path IS NOT NULL),
    'hba_modified_at_s', date_part('epoch', modification)::bigint,
    'hba_rules', ARRAY(SELECT json_build_object('number', line_number, 'kind', type, 'error', error,
        'text', concat_ws('  ', type, array_to_string(database, ','), array_to_string(user_name, ','), address, auth_method),
        'is_for_replication', database IS NOT DISTINCT FROM '{replication}') FROM pg_hba_file_rules WHERE modification IS NOT NULL),
    'has_standby_signal', (pg_stat_file('standby.signal', true)).size IS NOT NULL)::text
FROM hba";

/// What a user would type to see the same lines.
pub const SHOW_FILES: &str = "\
SELECT sourcefile, sourceline, name, setting, applied, error FROM pg_file_settings;
SELECT line_number, type, database, user_name, address, auth_method, error FROM pg_hba_file_rules";

/// `fingerprint` changes whenever the result of [`FACTS`] may have changed, and costs far less.
/// `directory_stamp` changes when the data directory is copied or rewound, which writes `pg_ident.conf` again.
pub(crate) const FINGERPRINT: &str = "\
SELECT concat(pg_conf_load_time(), (pg_stat_file(current_setting('hba_file'), true)).modification,
    ARRAY(SELECT f FROM pg_show_all_file_settings() f)) AS fingerprint,
    concat((pg_stat_file(current_setting('ident_file'), true)).change) AS directory_stamp";

/// The first reason why the configuration files aren't in force, as a sentence; NULL if they are. It doesn't ask for a
/// reload that would lock out all clients.
pub const FIRST_PROBLEM: &str = "\
SET search_path = pg_catalog, pg_temp;
SELECT coalesce(
  (SELECT format('line %s of pg_hba.conf is wrong: %s. Correct it, or remove it with: sed -i %1$sd $PGDATA/pg_hba.conf', line_number, error)
   FROM pg_hba_file_rules WHERE error IS NOT NULL LIMIT 1),
  (SELECT CASE WHEN s.context = 'postmaster' THEN format('%s has changed; only a restart applies it', f.name)
               ELSE format('line %s of %s is wrong: %s', f.sourceline, regexp_replace(f.sourcefile, '.*/', ''), f.error) END
   FROM pg_file_settings f LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name) WHERE f.error IS NOT NULL LIMIT 1),
  (SELECT file || ' has changed; not reloaded yet'
   FROM unnest(ARRAY['pg_hba.conf', 'postgresql.conf', 'postgresql.auto.conf']) AS file
   WHERE (pg_stat_file(file, true)).modification > pg_conf_load_time()
     AND EXISTS (SELECT FROM pg_hba_file_rules WHERE database <> '{replication}') LIMIT 1))";
