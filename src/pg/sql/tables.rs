//! SQL on the tables that a publication sends.

use std::collections::BTreeMap;

use crate::pg::quote::{ident, literal};

/// A table as one server has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableDefinition {
    /// Whether its rows are published.
    pub published: bool,
    /// Whether it has a primary key.
    pub has_key: bool,
    /// Whether a lesson created it: reading it may run the lesson's functions.
    pub is_lesson_owned: bool,
    /// Its constraints and unique indexes.
    pub constraints: String,
    /// Its columns, without generated ones, which aren't sent.
    pub columns: Vec<ColumnDefinition>,
}

impl TableDefinition {
    /// Whether it has this very column: one that was dropped and created again has another number.
    pub fn has_column(&self, column: &ColumnDefinition) -> bool {
        self.columns.iter().any(|own| (&own.name, &own.number) == (&column.name, &column.number))
    }

    pub fn column_names(&self) -> Vec<&str> {
        self.columns.iter().map(|column| column.name.as_str()).collect()
    }
}

/// The published tables: with all columns, or with these only.
pub type PublishedTables = BTreeMap<String, Option<Vec<String>>>;

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDefinition {
    /// Its name, quoted where needed.
    pub name: String,
    pub number: String,
    /// Whether an INSERT must name it: it is NOT NULL without a default.
    pub is_required: bool,
    /// Whether PostgreSQL fills it, by a default or as an identity.
    pub has_default: bool,
}

/// All tables, from the rows of [`ALL`].
pub fn parse_table_definitions(rows: &[Vec<Option<String>>]) -> BTreeMap<String, TableDefinition> {
    let mut all = BTreeMap::new();
    for row in rows {
        let values: Option<Vec<String>> = row.iter().cloned().collect();
        let Some(Ok([table, published, has_key, lessons, name, number, needed, filled, constraints])) =
            values.map(<[_; 9]>::try_from)
        else {
            continue;
        };
        let (published, has_key, is_lesson_owned) = (published == "t", has_key == "t", lessons == "t");
        let table = all.entry(table).or_insert(TableDefinition {
            published,
            has_key,
            is_lesson_owned,
            constraints,
            columns: Vec::new(),
        });
        table.columns.push(ColumnDefinition { name, number, is_required: needed == "t", has_default: filled == "t" });
    }
    all
}

/// The columns of this database's tables, in the order that [`parse_table_definitions`] expects.
pub const ALL: &str = "\
SELECT pg_catalog.format('%I.%I', n.nspname, c.relname),
    EXISTS (SELECT FROM pg_catalog.pg_publication_rel r JOIN pg_catalog.pg_publication p ON p.oid = r.prpubid
            WHERE r.prrelid = c.oid AND p.pubname = 'replab'),
    EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND i.indisprimary),
    pg_catalog.pg_get_userbyid(c.relowner) = 'replab_lesson',
    pg_catalog.quote_ident(a.attname), a.attnum, a.attnotnull AND NOT a.atthasdef AND a.attidentity = '',
    a.atthasdef OR a.attidentity <> '',
    pg_catalog.concat_ws(' ',
        (SELECT pg_catalog.string_agg(pg_catalog.pg_get_constraintdef(k.oid), ' ' ORDER BY k.conname)
         FROM pg_catalog.pg_constraint k WHERE k.conrelid = c.oid),
        (SELECT pg_catalog.string_agg(pg_catalog.pg_get_indexdef(i.indexrelid), ' ' ORDER BY i.indexrelid)
         FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND i.indisunique))
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid
WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
ORDER BY c.oid, a.attnum";

/// Runs a text and rolls it back. Returns the tables that it writes rows of, and what all tables would be after it. Within a DO the text can't end the
/// transaction: PostgreSQL refuses that with [`FEATURE_NOT_SUPPORTED`].
pub fn dry_run(text: &str) -> String {
    format!("BEGIN; {}; {WRITTEN}; {ALL}; ROLLBACK", in_do_block(text))
}

/// What new columns would hold after a text, which is rolled back: the least and greatest values of some rows, and the column's sequence. A sequence
/// numbers rows in the order in which they lie on the disk, so its values are on no other server.
pub fn new_column_values(text: &str, table: &str, columns: &[&str]) -> String {
    let ends = |column: &&str| {
        // `parse_ident` takes the quotes off.
        let sequence = format!("pg_get_serial_sequence({}, (parse_ident({}))[1])", literal(table), literal(column));
        format!("min({column}::text), max({column}::text), {sequence}")
    };
    let ends: Vec<String> = columns.iter().map(ends).collect();
    let (run, ends) = (in_do_block(text), ends.join(", "));
    format!("BEGIN; {run}; SELECT {ends} FROM (SELECT * FROM {table} LIMIT 100) sample; ROLLBACK")
}

fn in_do_block(text: &str) -> String {
    format!("DO {}", literal(&format!("BEGIN EXECUTE {}; END", literal(text))))
}

/// Runs a text that fails with [`LOCK_NOT_AVAILABLE`] when it has waited for a lock for a second.
pub fn with_lock_timeout(text: &str) -> String {
    format!("SET LOCAL lock_timeout = '1s'; {text}")
}

/// Opens a transaction and runs a text in it, with the same limit.
pub fn begin_with_lock_timeout(text: &str) -> String {
    format!("BEGIN; {}", with_lock_timeout(text))
}

/// The SQLSTATE of a lock that wasn't granted in time (manual, "PostgreSQL Error Codes": lock_not_available).
pub const LOCK_NOT_AVAILABLE: &str = "55P03";

/// The SQLSTATE of a BEGIN or COMMIT where none is allowed (manual, "PostgreSQL Error Codes": feature_not_supported).
pub const FEATURE_NOT_SUPPORTED: &str = "0A000";

const WRITTEN: &str = "\
SELECT pg_catalog.format('%I.%I', schemaname, relname) FROM pg_catalog.pg_stat_xact_user_tables
WHERE n_tup_ins + n_tup_upd + n_tup_del > 0";

/// Publishes these tables and no others. Row filters that the user has set are lost.
pub fn publish(tables: &PublishedTables) -> String {
    let columns =
        |names: &Option<Vec<String>>| names.as_ref().map_or(String::new(), |c| format!(" ({})", c.join(", ")));
    let each: Vec<String> = tables.iter().map(|(name, names)| format!("{name}{}", columns(names))).collect();
    format!("ALTER PUBLICATION replab SET TABLE {}", each.join(", "))
}

/// Keeps clients from writing to these tables. Afterwards no open transaction has written to them. Changes from other servers are still applied:
/// ordinary triggers don't fire for them (manual, ALTER TABLE, ENABLE REPLICA TRIGGER).
pub fn block_writes(table_names: &[String]) -> String {
    let trigger = |name: &String| {
        format!(
            "; CREATE OR REPLACE TRIGGER replab_closed BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {name} EXECUTE FUNCTION replab.closed()"
        )
    };
    let body = "BEGIN RAISE EXCEPTION USING ERRCODE = 'serialization_failure', \
        MESSAGE = format('%I.%I is being changed on all servers', TG_TABLE_SCHEMA, TG_TABLE_NAME), HINT = 'Try again.'; END";
    with_lock_timeout(&create_write_block_function(body)) + &table_names.iter().map(trigger).collect::<String>()
}

/// Lets clients write to them again. Waits for no lock.
pub fn unblock_writes() -> String {
    create_write_block_function("BEGIN RETURN NULL; END")
}

/// Removes what [`block_writes`] created.
pub fn drop_write_block() -> String {
    with_lock_timeout("DROP FUNCTION IF EXISTS replab.closed() CASCADE")
}

fn create_write_block_function(body: &str) -> String {
    format!("CREATE OR REPLACE FUNCTION replab.closed() RETURNS trigger LANGUAGE plpgsql AS {}", literal(body))
}

/// Refreshes a subscription's table list. The rows that were in them before aren't copied.
pub fn refresh_publication(subscription: &str) -> String {
    format!("ALTER SUBSCRIPTION {} REFRESH PUBLICATION WITH (copy_data = false)", ident(subscription))
}
