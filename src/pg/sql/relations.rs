//! The names behind the numbers in the WAL. Each row is one text, with its name last.

/// Templates are left out, because a session there would hold up `CREATE DATABASE`.
pub(crate) const DATABASES: &str =
    "SELECT oid || ' ' || datname FROM pg_database WHERE datallowconn AND NOT datistemplate";

pub(crate) const SCHEMAS: &str = "SELECT oid || ' ' || nspname FROM pg_namespace";

/// Tables, TOAST tables and materialized views. `relfilenode` is 0 for the catalogs that the server needs first.
pub(crate) const TABLES: &str = "\
SELECT concat_ws(' ', oid, coalesce(nullif(relfilenode, 0), pg_relation_filenode(oid), 0), relnamespace, relname)
FROM pg_class WHERE relkind IN ('r', 't', 'm') AND relpersistence <> 't'";

pub(crate) const UNLOGGED_TABLES: &str = "\
SELECT relnamespace::regnamespace || '.' || relname FROM pg_class WHERE relkind = 'r' AND relpersistence = 'u' ORDER BY 1";
