//! What the learner's SQL may do in an untrusted lesson: the administration that can't run a program or reach a file.
//!
//! The learner can't be a superuser there, because the lesson may have left a function or a trigger that the learner
//! would call. The attribute `REPLICATION` is too much as well: with it, the name of an output plugin loads any
//! library.

use replab_data::settings::is_setting_allowed;

/// The schema `replab` comes before `pg_catalog`, so that a name finds the function of `FUNCTIONS`.
pub const SEARCH_PATH: &str = "public, replab, pg_catalog";

/// For each listed function that this server has, one of the same name in the schema `replab`, which calls it as a
/// superuser.
pub(super) const FUNCTIONS: &str = r"
CREATE FUNCTION replab.known_plugin(plugin name) RETURNS name LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF plugin NOT IN ('pgoutput', 'test_decoding') THEN
        RAISE insufficient_privilege USING MESSAGE = 'only a superuser may load another output plugin than pgoutput or test_decoding';
    END IF;
    RETURN plugin;
END $$;
DO $$
DECLARE
    original record;
    invocation text;
BEGIN
    FOR original IN
        SELECT oid, proname, prorettype, (
            SELECT string_agg(CASE WHEN proargnames[n] = 'plugin' THEN 'replab.known_plugin($' || n || ')'
                                   WHEN provariadic <> 0 AND n = pronargs THEN 'VARIADIC $' || n
                                   ELSE '$' || n END, ', ' ORDER BY n)
            FROM generate_series(1, pronargs) n
        ) AS arguments
        FROM pg_proc WHERE pronamespace = 'pg_catalog'::regnamespace AND proname IN (
            'pg_promote', 'pg_reload_conf', 'pg_wal_replay_pause', 'pg_wal_replay_resume', 'pg_switch_wal', 'pg_create_restore_point',
            'pg_backup_start', 'pg_backup_stop', 'pg_log_standby_snapshot', 'pg_cancel_backend', 'pg_terminate_backend',
            'pg_create_physical_replication_slot', 'pg_copy_physical_replication_slot', 'pg_create_logical_replication_slot',
            'pg_drop_replication_slot', 'pg_replication_slot_advance', 'pg_sync_replication_slots',
            'pg_logical_slot_get_changes', 'pg_logical_slot_peek_changes', 'pg_logical_slot_get_binary_changes',
            'pg_logical_slot_peek_binary_changes', 'pg_replication_origin_advance', 'pg_replication_origin_progress',
            'pg_stat_reset', 'pg_stat_reset_shared', 'pg_stat_reset_replication_slot', 'pg_stat_reset_subscription_stats')
    LOOP
        invocation := format('pg_catalog.%I(%s)', original.proname, original.arguments);
        EXECUTE format('CREATE FUNCTION replab.%I(%s) RETURNS %s SECURITY DEFINER SET search_path = pg_catalog, pg_temp %s',
                       original.proname, pg_get_function_arguments(original.oid), pg_get_function_result(original.oid),
                       -- In SQL a function without a result would return NULL.
                       CASE WHEN original.prorettype = 'void'::regtype THEN format('LANGUAGE plpgsql AS %L', 'BEGIN PERFORM ' || invocation || '; END')
                            ELSE format('LANGUAGE sql AS %L', 'SELECT * FROM ' || invocation) END);
    END LOOP;
END $$;
";

/// The only words after the name in a `CREATE ROLE`, besides a password.
const ROLE_OPTIONS: [&str; 5] = ["with", "login", "nologin", "replication", "password"];

/// Whether a text is one statement that needs a superuser, but evaluates no expression, and so can't call a function of
/// the lesson.
///
/// It errs on the safe side: the lesson's role gets everything else, and PostgreSQL decides.
pub fn is_safe_for_superuser(text: &str) -> bool {
    let statement = text.trim().trim_end_matches(';').to_ascii_lowercase();
    if !statement.is_ascii()
        || statement.contains([';', '"', '\\', '$'])
        || statement.contains("--")
        || statement.contains("/*")
    {
        return false;
    }

    let is_separator = |c: char| c.is_whitespace() || "=(),".contains(c);
    let words: Vec<&str> = statement.split(is_separator).filter(|word| !word.is_empty()).collect();
    match words[..] {
        ["alter", "system", "set" | "reset", setting, ..] => !setting.contains('.') && is_setting_allowed(setting),
        ["alter", "subscription", _, "enable" | "disable" | "skip", ..] | ["drop", "subscription", ..] => true,
        ["create" | "alter" | "drop", "publication", ..] => !statement.contains("where"),
        ["create", "role" | "user", _, ref options @ ..] => {
            let is_password =
                |word: &str| word.matches('\'').count() == 2 && word.starts_with('\'') && word.ends_with('\'');
            options
                .iter()
                .all(|word| ROLE_OPTIONS.contains(word) || is_password(word))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_statements_without_expressions_programs_or_files_are_safe() {
        for text in [
            "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (s1, s2)';",
            "alter system set work_mem='8MB'",
            "ALTER SYSTEM RESET max_slot_wal_keep_size",
            "ALTER SUBSCRIPTION from_a SKIP (lsn = '0/14C0378')",
            "CREATE PUBLICATION shop FOR TABLE orders",
            "CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'secret'",
        ] {
            assert!(is_safe_for_superuser(text), "{text}");
        }
        for text in [
            "ALTER SYSTEM SET archive_command = 'id'",
            "ALTER SYSTEM SET Archive_Command TO 'id'",
            "ALTER SYSTEM SET archive_command/*.*/= 'id'",
            "ALTER SYSTEM SET \"archive_command\" = 'a.b'",
            "ALTER SYSTEM SET promote_trigger_file = '/tmp/deleted'",
            "ALTER SYSTEM RESET ALL",
            "ALTER SYSTEM SET work_mem = '8MB'; SELECT f()",
            "ALTER SUBSCRIPTION from_a CONNECTION 'passfile=/etc/passwd'",
            "ALTER SUBSCRIPTION from_a REFRESH PUBLICATION",
            "CREATE PUBLICATION shop FOR TABLE orders WHERE (f(id))",
            "CREATE ROLE boss SUPERUSER ROLE replab_lesson",
            "CREATE ROLE boss PASSWORD 'a'superuser",
            "SELECT pg_reload_conf()",
            "",
        ] {
            assert!(!is_safe_for_superuser(text), "{text}");
        }
    }
}
