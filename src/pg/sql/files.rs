//! What a server's files set, and whether that is in force (manual: `pg_file_settings`, `pg_settings`,
//! `pg_hba_file_rules`).
//!
//! A superuser runs these queries, so they must not find a function that a lesson has created in `public`.

/// The start of a query with the table `compared`. It has a row for each line of the configuration files, for each
/// setting whose line was removed, and for `pg_hba.conf` if that has changed. Its `state` is one of:
///
/// - `in force`;
/// - `not reloaded`: the file has changed since the server last read it;
/// - `needs restart`: the server has read the line, but can't apply it while it runs;
/// - `invalid`: the line is wrong, or another one is, and so the server refuses to reload;
/// - `overridden`: something else takes precedence;
/// - `repeated`: a later line replaces it, and that is no surprise.
///
/// PostgreSQL rewrites some values, such as `DateStyle`. So a difference only counts if something explains it.
macro_rules! with_compared_lines {
    () => {
        r"WITH units (unit, factor) AS (
  VALUES ('B', 1.0), ('kB', 1024), ('8kB', 8192), ('MB', 1024 ^ 2), ('GB', 1024 ^ 3), ('TB', 1024 ^ 4),
         ('us', 0.001), ('ms', 1), ('s', 1000), ('min', 60000), ('h', 3600000), ('d', 86400000)
), lines AS MATERIALIZED (
  SELECT *, lower(name) AS key, regexp_replace(sourcefile, '.*/', '') AS file,
         regexp_match(setting, '^\s*(-?(?:0|[1-9]\d{0,18})(?:\.\d+)?)\s*([a-zA-Z]*)\s*$') AS number_and_unit,
         CASE WHEN setting ~* '^(on|1|t(r(ue?)?)?|y(es?)?)$' THEN 'on'
              WHEN setting ~* '^(off?|0|f(a(l(se?)?)?)?|no?)$' THEN 'off' END AS switch
  FROM pg_show_all_file_settings()
), settings AS MATERIALIZED (
  SELECT *, lower(name) AS key FROM pg_show_all_settings()
), files AS MATERIALIZED (
  SELECT path, (pg_stat_file(path, true)).modification >= date_trunc('second', pg_conf_load_time()) AS is_new
  FROM (SELECT sourcefile FROM lines UNION SELECT sourcefile FROM settings) AS all_files (path) WHERE path IS NOT NULL
), facts AS (
  SELECT f.*, s.short_desc, s.category, s.context, s.source, s.boot_val, s.reset_val, files.is_new,
         last.file AS last_file, last.sourceline AS last_line, last.setting AS last_setting,
         CASE WHEN number IS NOT NULL THEN abs(number - s.reset_val::numeric) >= CASE s.vartype WHEN 'real' THEN 1e-6 ELSE 1 END
              WHEN s.vartype IN ('integer', 'real') THEN f.error IS NOT NULL
              WHEN s.vartype IN ('bool', 'enum') THEN lower(s.reset_val) NOT IN (lower(f.setting), coalesce(f.switch, ''))
              ELSE lower(replace(f.setting, ' ', '')) <> lower(replace(coalesce(s.reset_val, current_setting(f.name, true), ''), ' ', '')) END AS differs,
         CASE s.vartype WHEN 'string' THEN true WHEN 'bool' THEN f.switch IS NOT NULL
              WHEN 'enum' THEN s.enumvals && ARRAY[lower(f.setting), f.switch]
              ELSE number BETWEEN s.min_val::numeric AND s.max_val::numeric END AS is_well_formed,
         EXISTS (SELECT FROM lines WHERE file = 'postgresql.base.conf') AND f.file = 'postgresql.conf' AS is_patronis,
         EXISTS (SELECT FROM lines wrong WHERE wrong.error IS NOT NULL
                   AND NOT EXISTS (SELECT FROM settings WHERE settings.key = wrong.key)) AS is_reload_refused
  FROM lines f LEFT JOIN settings s USING (key) LEFT JOIN files ON files.path = f.sourcefile
       LEFT JOIN LATERAL (SELECT * FROM lines later WHERE later.key = f.key AND later.seqno > f.seqno
                          ORDER BY later.seqno DESC LIMIT 1) AS last ON true,
       LATERAL (SELECT CASE WHEN s.vartype IN ('integer', 'real') THEN f.number_and_unit[1]::numeric
                  * CASE WHEN f.number_and_unit[2] = '' THEN 1
                         ELSE (SELECT factor FROM units WHERE unit = f.number_and_unit[2])
                              / (SELECT factor FROM units WHERE unit = s.unit) END::numeric END) AS parsed (number)
), compared (file, line, name, value, means, subject, is_default, is_expected, state, remark) AS (
  SELECT file, sourceline, name, setting, short_desc, category,
         last_file IS NULL AND reset_val IS NOT DISTINCT FROM boot_val,
         is_patronis OR last_file = file AND file = 'postgresql.auto.conf', verdict[1], verdict[2]
  FROM facts, LATERAL (SELECT CASE
      WHEN last_file IS NOT NULL AND (setting = last_setting OR NOT differs) THEN ARRAY['repeated', '']
      -- initdb writes these lines, and the lab's own follow them.
      WHEN last_file = file AND (key IN ('dynamic_shared_memory_type', 'log_timezone', 'timezone', 'datestyle')
          OR (key, setting) IN (('max_connections', '100'), ('shared_buffers', '128MB'), ('max_wal_size', '64MB'), ('min_wal_size', '5MB')))
        THEN ARRAY['repeated', '']
      WHEN last_file = file THEN ARRAY['overridden', 'overridden by line ' || last_line]
      WHEN last_file IS NOT NULL THEN ARRAY['overridden', 'overridden by ' || last_file]
      WHEN error IS NOT NULL AND (context = 'postmaster' AND is_well_formed) IS NOT TRUE
        THEN ARRAY['invalid', 'invalid: ' || error]
      WHEN differs IS NOT TRUE THEN ARRAY['in force', '']
      -- Patroni passes its own values on the command line, and so the new ones at its next start.
      WHEN source = 'command line' AND NOT is_patronis THEN ARRAY['overridden', 'overridden by the command line']
      WHEN source IN ('database', 'user', 'database user', 'global')
        THEN ARRAY['in force', 'ALTER DATABASE or ALTER ROLE overrides it for some sessions']
      WHEN source = 'client' THEN ARRAY['in force', '']
      WHEN is_reload_refused THEN ARRAY['invalid', 'not in force, because an invalid line prevents any reload']
      WHEN error IS NOT NULL
        THEN ARRAY[CASE WHEN is_new THEN 'not reloaded' ELSE 'needs restart' END, 'in force after a restart']
      WHEN is_new THEN ARRAY['not reloaded', 'in force after a reload']
      ELSE ARRAY['in force', ''] END) AS chosen (verdict)
  UNION ALL
  SELECT regexp_replace(sourcefile, '.*/', ''), NULL, name, CASE WHEN name = 'primary_conninfo' THEN '…' ELSE setting END,
         short_desc, category, false, false, CASE WHEN is_new THEN 'not reloaded' ELSE 'needs restart' END,
         'no longer in the file, but in force until a ' || CASE context WHEN 'postmaster' THEN 'restart' ELSE 'reload' END
  FROM settings JOIN files ON path = sourcefile
  WHERE source = 'configuration file' AND key NOT LIKE 'recovery_target%' AND (is_new OR context = 'postmaster')
    AND reset_val IS DISTINCT FROM boot_val AND NOT EXISTS (SELECT FROM lines WHERE lines.key = settings.key OR lines.key IS NULL)
  UNION ALL
  SELECT 'pg_hba.conf', NULL, 'the whole file', NULL, 'The lines below are those of the file.',
         'Client Authentication / The pg_hba.conf File', false, false, 'not reloaded', 'has changed, and is in force after a reload'
  WHERE (pg_stat_file(current_setting('hba_file'), true)).modification > pg_conf_load_time()
)
"
    };
}

/// The lines that differ from PostgreSQL's defaults or aren't in force; the file that wins comes first. Columns: file,
/// line, text, PostgreSQL's explanation, the manual's section by title (numbers change between versions), and why the
/// line isn't in force, if it isn't.
pub const FILES: &str = concat!(
    "SET search_path = pg_catalog, pg_temp;\n",
    with_compared_lines!(),
    "\
SELECT file, line, says, means, subject, amiss FROM (
  SELECT file, line, concat_ws(' = ', name, value) AS says, means, subject, remark AS amiss
  FROM compared WHERE state <> 'repeated' AND (state <> 'in force' OR NOT is_default)
  UNION ALL
  SELECT 'standby.signal', NULL, 'an empty file', 'The presence of this file makes the server a standby.', 'High Availability / Standby Server Operation', ''
  FROM pg_ls_dir('.') AS name WHERE name = 'standby.signal'
  UNION ALL
  SELECT 'command line', NULL, name || ' = ' || setting, short_desc, category, ''
  FROM settings WHERE source = 'command line' AND setting IS DISTINCT FROM boot_val
  UNION ALL
  SELECT 'pg_hba.conf', line_number, concat_ws('  ', type, array_to_string(database, ','), array_to_string(user_name, ','), address, auth_method),
         CASE WHEN database = '{replication}' THEN 'Standbys and pg_basebackup: which roles, from where, and how they prove who they are.'
              WHEN type = 'local' THEN 'Connections on this machine, by the socket: which databases, which roles, and how they prove who they are.'
              ELSE 'Connections over the network: which databases, which roles, from where, and how they prove who they are.' END,
         'Client Authentication / The pg_hba.conf File',
         coalesce(error, '')
  FROM pg_hba_file_rules) AS shown
ORDER BY array_position(ARRAY['standby.signal', 'command line', 'postgresql.auto.conf', 'postgresql.conf'], file), file, line NULLS FIRST"
);

/// The rows of `compared`, for an inspection. A line `is_expected` to be overridden if Patroni or `pg_basebackup` may
/// have written it.
pub const COMPARED_LINES: &str = concat!(
    with_compared_lines!(),
    "SELECT file, line, name, value, is_expected IS TRUE AS is_expected, state, remark FROM compared"
);

/// `fingerprint` changes whenever the result of [`COMPARED_LINES`] may have changed, and costs far less.
/// `directory_stamp` changes when the data directory is copied or rewound, which writes `pg_ident.conf` again.
pub const FINGERPRINT: &str = "\
SELECT concat(pg_conf_load_time(), (pg_stat_file(current_setting('hba_file'), true)).modification,
    ARRAY(SELECT f FROM pg_show_all_file_settings() f)) AS fingerprint,
    concat((pg_stat_file(current_setting('ident_file'), true)).change) AS directory_stamp";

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
