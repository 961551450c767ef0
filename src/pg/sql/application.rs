//! SQL that prepares a cluster for the user's own application: the test database, and what surrounds a `--schema` file.

use super::MAINTENANCE_DATABASE;
use crate::quote::{ident, literal};

/// initdb's superuser. It owns the test database and what `--schema` creates.
pub const SUPERUSER: &str = "postgres";
/// The empty database of `replab testdb`. It isn't `postgres`, because test suites connect there to drop and create
/// their database.
pub const TEST_DATABASE: &str = "test";

/// For psql, at the end of a template's script: creates [`TEST_DATABASE`], and gives its locale to every database that
/// a test suite may copy.
///
/// Only the server knows which locales it has. The choice is libc's `en_US.UTF-8`, as in the official image; else ICU's
/// `en-US`, which sorts similarly; else `C.UTF-8`. `file_copy` writes little WAL, which each node would have to copy.
pub(crate) fn test_database_script() -> String {
    let mut script = format!(
        "\
SELECT format('LOCALE %L', libc) || CASE WHEN libc !~ '^en' AND has_icu THEN ' LOCALE_PROVIDER icu ICU_LOCALE ''en-US''' ELSE '' END AS locale
FROM (SELECT coalesce(max(collctype) FILTER (WHERE collprovider = 'c' AND collctype ~* '^(en_US|C)[.]utf-?8$'), 'C') AS libc,
        bool_or(collprovider = 'i' AND collname = 'en-US-x-icu') AS has_icu FROM pg_collation) available \\gset
CREATE DATABASE {TEST_DATABASE} TEMPLATE template0 STRATEGY file_copy :locale;
"
    );

    for (name, options) in [
        ("template0", "IS_TEMPLATE true ALLOW_CONNECTIONS false"),
        ("template1", "IS_TEMPLATE true"),
        (MAINTENANCE_DATABASE, ""),
    ] {
        script += &format!(
            "ALTER DATABASE {name} IS_TEMPLATE false;\nDROP DATABASE {name};\n\
             CREATE DATABASE {name} TEMPLATE {TEST_DATABASE} STRATEGY file_copy {options};\n"
        );
    }
    script
}

/// Gives [`SUPERUSER`] the password of applications. A SCRAM verifier doesn't depend on the role's name.
pub const SET_SUPERUSER_PASSWORD: &str = "\
DO $$ BEGIN EXECUTE format('ALTER ROLE postgres PASSWORD %L', (SELECT rolpassword FROM pg_authid WHERE rolname = 'replab_lesson')); END $$;";

/// How far a primary has written its WAL.
pub const WAL_POSITION: &str = "SELECT pg_current_wal_lsn()";

/// A row if a standby has replayed up to `lsn`.
pub fn has_replayed(lsn: &str) -> String {
    format!("SELECT 1 WHERE pg_last_wal_replay_lsn() >= {}", literal(lsn))
}

/// The `PGOPTIONS` of the psql that loads a schema: it acts as [`SUPERUSER`] would on a plain server, and waits for no
/// standby.
pub const LOAD_OPTIONS: &str =
    "-c role=postgres -c search_path=\"$user\",public -c synchronous_commit=local -c client_min_messages=warning";

/// Creates a role without privileges, unless it exists.
pub fn ensure_role(name: &str) -> String {
    let body = format!(
        "BEGIN CREATE ROLE {}; EXCEPTION WHEN duplicate_object THEN NULL; END",
        ident(name)
    );
    format!("DO {};\n", literal(&body))
}

/// Fails in a transaction block, whose changes the end of the session would silently roll back.
pub const REQUIRE_NO_TRANSACTION: &str = "DISCARD ALL";

/// For psql: lets the exam's role act as the owner of everything that a schema has created, in any schema.
pub const GRANT_OWNERS: &str = "\
SELECT format('GRANT %I TO replab_lesson', rolname) FROM pg_roles WHERE rolname !~ '^(pg_|replab)' \\gexec
";

/// For psql: publishes the application's tables to the other primaries.
pub const PUBLISH_TABLES: &str = "\
DO $$ DECLARE t record; BEGIN
    FOR t IN SELECT c.oid::regclass AS name, c.relreplident = 'f' OR pg_get_replica_identity_index(c.oid) IS NOT NULL AS has_identity
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND n.nspname !~ '^(pg_|(replab|information_schema)$)'
            AND NOT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE r.prrelid = c.oid AND p.pubname = 'replab')
    LOOP
        IF NOT t.has_identity THEN
            RAISE '% needs a primary key. Without one PostgreSQL refuses to change or delete rows of a published table', t.name;
        END IF;
        EXECUTE format('ALTER PUBLICATION replab ADD TABLE ONLY %s', t.name);
    END LOOP;
END $$;
";

/// For psql: subscribes to newly published tables. Every primary has loaded the same rows, so none are copied.
pub const REFRESH_SUBSCRIPTIONS: &str = "\
SELECT format('ALTER SUBSCRIPTION %I REFRESH PUBLICATION WITH (copy_data = false)', subname) FROM pg_subscription WHERE subenabled \\gexec
";
