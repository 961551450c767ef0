//! Reads the rows of any table as hashes, and writes a new row into it. These statements can run a table's triggers and
//! casts, so they need the rights of whoever may have created those.

use serde::Deserialize;

use crate::quote::{ident, literal};

/// Makes values print identically on all servers, and keeps the test from waiting.
pub const SESSION: &str = "\
SET synchronous_commit = local; SET lock_timeout = '5s'; SET timezone = 'GMT'; SET datestyle = iso; \
SET intervalstyle = postgres; SET extra_float_digits = 1; SET bytea_output = hex";

/// Each [`UserTable`] of this database as JSON. It takes no lock on them.
pub const USER_TABLES: &str = "\
SELECT json_build_object('schema', n.nspname, 'name', c.relname,
    'is_unlogged', c.relpersistence = 'u',
    'is_published', c.relpersistence = 'p' AND (EXISTS (SELECT FROM pg_publication WHERE puballtables)
        OR EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = c.oid)
        OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnnspid = n.oid)),
    'is_locked', EXISTS (SELECT FROM pg_locks l JOIN pg_database d ON d.oid = l.database
        WHERE l.relation = c.oid AND l.mode = 'AccessExclusiveLock' AND d.datname = current_database()),
    'has_replica_identity', c.relreplident IN ('f', 'i')
        OR c.relreplident = 'd' AND EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary),
    'columns', ARRAY(
        SELECT json_build_object('name', a.attname, 'is_required', a.attnotnull, 'category', t.typcategory,
            'built_in_type', CASE WHEN t.typnamespace = 'pg_catalog'::regnamespace THEN format_type(t.oid, a.atttypmod) END,
            'is_unique', EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique AND a.attnum = ANY (indkey)),
            'is_reference', EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'f' AND a.attnum = ANY (conkey)))
        FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
        WHERE a.attrelid = c.oid AND a.attnum > 0 AND a.attgenerated = '' ORDER BY a.attnum))::jsonb
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND NOT c.relispartition
    AND n.nspname NOT IN ('pg_catalog', 'information_schema', 'replab')
ORDER BY n.nspname, c.relname";

/// The publications of this database's enabled subscriptions.
pub const SUBSCRIBED_PUBLICATIONS: &str = "\
SELECT unnest(subpublications) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
WHERE subenabled AND datname = current_database()";

/// A table that isn't the lab's own.
#[derive(Clone, Debug, Deserialize)]
pub struct UserTable {
    schema: String,
    pub name: String,
    pub is_unlogged: bool,
    pub is_published: bool,
    /// Whether a lock keeps it from being read.
    pub is_locked: bool,
    /// Without one, a published table refuses DELETE.
    pub has_replica_identity: bool,
    columns: Vec<TestColumn>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct TestColumn {
    pub name: String,
    /// None for a type that another server may lack.
    built_in_type: Option<String>,
    /// `pg_type.typcategory`.
    category: char,
    is_required: bool,
    is_unique: bool,
    /// Whether it belongs to a foreign key.
    is_reference: bool,
}

impl UserTable {
    fn qualified_name(&self) -> String {
        format!("{}.{}", ident(&self.schema), ident(&self.name))
    }

    /// Whether this is the same table, with at least the other's columns.
    pub fn covers(&self, other: &Self) -> bool {
        self.qualified_name() == other.qualified_name() && other.columns_paired_with(self).len() == other.columns.len()
    }

    /// Each column that the copy has too, with the copy's.
    pub fn columns_paired_with<'a>(&'a self, copy: &'a Self) -> Vec<(&'a TestColumn, &'a TestColumn)> {
        let pair = |own: &'a TestColumn| Some((own, copy.columns.iter().find(|other| other.name == own.name)?));
        self.columns.iter().filter_map(pair).collect()
    }

    /// The kinds of change, such as UPDATE, that none of these publications sends for all rows.
    pub fn select_unpublished_changes(&self, publications: &[String]) -> String {
        let names: Vec<String> = publications.iter().map(|name| literal(name)).collect();
        format!(
            "SELECT upper(kind) FROM unnest(ARRAY['insert', 'update', 'delete', 'truncate']) kind WHERE NOT EXISTS (
    SELECT FROM pg_publication p JOIN pg_publication_tables USING (pubname), to_regclass(format('%I.%I', schemaname, tablename)) id
    WHERE pubname = ANY (ARRAY[{}]::name[]) AND coalesce(pg_partition_root(id), id) = {}::regclass
        AND rowfilter IS NULL AND to_jsonb(p) ->> ('pub' || kind) = 'true')",
            names.join(", "),
            literal(&self.qualified_name())
        )
    }

    /// The hash of each row. A copy gives the same ones even if it has more columns, or wider types.
    pub fn select_hashes(&self) -> String {
        format!("SELECT {} FROM {}", self.row_hash(), self.qualified_name())
    }

    fn row_hash(&self) -> String {
        let value = |column: &TestColumn| {
            let type_name = column.built_in_type.as_deref().unwrap_or("text");
            format!("{}::text::{type_name}", ident(&column.name))
        };
        let values: Vec<String> = self.columns.iter().map(value).collect();
        format!("hashtextextended(ROW({})::text, 0)", values.join(", "))
    }

    /// Inserts a copy of an existing row with new keys, which satisfies most constraints. Returns its hash and its
    /// `ctid`.
    pub fn insert_new_row(&self) -> String {
        let table = self.qualified_name();
        let names: Vec<String> = self.columns.iter().map(|column| ident(&column.name)).collect();
        let values: Vec<String> = self.columns.iter().map(|column| column.value_in(&table)).collect();
        format!(
            "SET LOCAL search_path = public; INSERT INTO {table} ({}) OVERRIDING SYSTEM VALUE SELECT {} \
             FROM (SELECT) one LEFT JOIN (SELECT * FROM {table} LIMIT 1) existing ON true RETURNING {}, ctid",
            names.join(", "),
            values.join(", "),
            self.row_hash()
        )
    }

    /// Deletes the row of [`Self::insert_new_row`].
    pub fn delete_row(&self, hash: &str, ctid: &str) -> String {
        format!(
            "SET LOCAL search_path = public; DELETE FROM {} WHERE ctid = {} AND {} = {}",
            self.qualified_name(),
            literal(ctid),
            self.row_hash(),
            literal(hash)
        )
    }
}

impl TestColumn {
    /// A constraint of this column that the other doesn't have, in words.
    pub fn constraint_missing_from(&self, other: &Self) -> Option<&'static str> {
        if self.is_required && !other.is_required {
            return Some("NOT NULL constraint");
        }
        (self.is_unique && !other.is_unique).then_some("UNIQUE constraint")
    }

    /// Gives `t` if this column's widest value survives in the copy's type, and otherwise `f` or an error. None if the
    /// types are the same, or no such value is known.
    pub fn select_whether_values_fit(&self, copy: &Self) -> Option<String> {
        let own_type = self.built_in_type.as_deref()?;
        let copy_type = copy.built_in_type.as_deref().filter(|name| *name != own_type)?;
        let widest = match (own_type, self.category) {
            ("integer", _) => i32::MAX.to_string(),
            ("bigint", _) => i64::MAX.to_string(),
            (_, 'S') => "repeat('x', 100000)".to_owned(),
            _ => {
                let (digits, scale) = own_type.strip_prefix("numeric(")?.strip_suffix(')')?.split_once(',')?;
                format!("(10.0 ^ {digits} - 1) / 10.0 ^ ({scale})")
            }
        };
        Some(format!(
            "SELECT v::text::{copy_type}::text::{own_type} = v FROM CAST({widest} AS {own_type}) v"
        ))
    }

    /// This column's value in a new row.
    fn value_in(&self, table: &str) -> String {
        let existing = format!("existing.{}", ident(&self.name));
        match self.unused_value(table) {
            _ if self.is_reference => existing,
            Some(unused) if self.is_unique => unused,
            Some(unused) if self.is_required => format!("coalesce({existing}, {unused})"),
            _ => existing,
        }
    }

    /// Integers are far from the usual keys, because a subscriber may have rows of its own.
    fn unused_value(&self, table: &str) -> Option<String> {
        let type_name = self.built_in_type.as_deref()?;
        let value = match (type_name, self.category) {
            ("integer" | "bigint", _) => "1e9 + random() * 1e9".to_owned(),
            (_, 'N') => format!("SELECT coalesce(max({}), 0) + 1 FROM {table}", ident(&self.name)),
            ("uuid", _) | (_, 'S') => "gen_random_uuid()".to_owned(),
            (_, 'D') => "clock_timestamp()".to_owned(),
            (_, 'B') => "false".to_owned(),
            ("json" | "jsonb" | "bytea", _) | (_, 'A') => "'{}'".to_owned(),
            _ => return None,
        };
        Some(format!("({value})::{type_name}"))
    }
}
