//! SQL that runs a schema change in a transaction, and finds out what it did.

use std::collections::BTreeMap;

use crate::quote::{ident, literal};
use crate::sql::fingerprints::SESSION;
use crate::sql::rows::TextRows;
use crate::sql::tables::Table;
use crate::sql::waits::SHORT_LOCK_TIMEOUT;

/// Opens a transaction and runs a text in it, with the session's default settings. Returns the oids of the relations
/// that the text has locked, each with whether it wrote rows there. Within DO the text can't end the transaction: that
/// fails with [`FEATURE_NOT_SUPPORTED`].
pub fn begin_and_run(text: &str) -> String {
    let block = literal(&format!("BEGIN EXECUTE {}; END", literal(text)));
    format!(
        "BEGIN; RESET ALL; SET client_connection_check_interval = '1s'; {SHORT_LOCK_TIMEOUT}; DO {block}; SET CONSTRAINTS ALL IMMEDIATE; \
         RESET SESSION AUTHORIZATION; RESET ROLE; {SESSION}; {SHORT_LOCK_TIMEOUT}; \
         SELECT DISTINCT relation, pg_stat_get_xact_tuples_inserted(relation) + pg_stat_get_xact_tuples_updated(relation) \
             + pg_stat_get_xact_tuples_deleted(relation) > 0 \
         FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'relation'"
    )
}

/// The SQLSTATE of a BEGIN or COMMIT where none is allowed (manual, "PostgreSQL Error Codes").
pub const FEATURE_NOT_SUPPORTED: &str = "0A000";

pub const TRANSACTION_ID: &str = "SELECT pg_current_xact_id()";

/// "committed", "aborted" or "in progress".
pub fn transaction_status(id: &str) -> String {
    format!("SELECT pg_xact_status({})", literal(id))
}

pub fn publish(table: &str) -> String {
    format!("ALTER PUBLICATION replab ADD TABLE ONLY {table}")
}

/// Makes a subscription apply changes to newly published tables. The rows that are in them aren't copied.
pub fn refresh_publication(subscription: &str) -> String {
    format!(
        "ALTER SUBSCRIPTION {} REFRESH PUBLICATION WITH (copy_data = false)",
        ident(subscription)
    )
}

/// Fails if PostgreSQL couldn't replicate an update or delete in this published table. Planning a DELETE checks the
/// replica identity against the publications' filters and column lists. A subscriber that matches whole rows needs an
/// equality operator for each column, as DISTINCT does.
pub fn check_replica_identity(table: &Table) -> String {
    let name = &table.name;
    let delete = format!("EXPLAIN DELETE FROM ONLY {name} WHERE false");
    if table.matches_whole_rows {
        format!("{delete}; SELECT DISTINCT t.*, 1 FROM ONLY {name} t LIMIT 0")
    } else {
        delete
    }
}

/// A database object, such as a column, an index or a table's entry in a publication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its kind and name, the same on all servers: "table column public.t.v".
    pub name: String,
    /// The oid of the table that it is part of, or 0. None for a type, which any table may contain.
    pub table: Option<u32>,
    pub text: String,
}

/// Definitions by an id that survives a rename.
pub type Definitions = BTreeMap<String, Definition>;

/// Reads the rows of [`DEFINITIONS`].
pub fn parse_definitions(rows: TextRows) -> Definitions {
    let parse = |row: Vec<Option<String>>| {
        let [id, name, table, text] = row.try_into().ok()?;
        let definition = Definition {
            name: name?,
            table: table.and_then(|oid| oid.parse().ok()),
            text: text.unwrap_or_default(),
        };
        Some((id?, definition))
    };
    rows.into_iter().filter_map(parse).collect()
}

/// Each [`Definition`] of this database, except those of [`hold`](super::hold).
pub const DEFINITIONS: &str = "\
WITH schemas AS (SELECT * FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'),
relations AS (SELECT * FROM pg_class WHERE relnamespace IN (SELECT oid FROM schemas)),
objects (catalog, id, part, of_table, definition) AS (
    SELECT 'pg_namespace'::regclass, oid, 0, 0::oid, concat_ws(' ', 'owner', nspowner::regrole, nspacl) FROM schemas
    UNION ALL SELECT 'pg_class', c.oid, 0, c.oid, concat_ws(' ', 'owner', relowner::regrole, 'replica identity', relreplident, relacl, reloptions,
        CASE WHEN relpersistence = 'u' THEN 'unlogged' END, CASE WHEN relrowsecurity THEN 'row security' END, CASE WHEN relforcerowsecurity THEN 'forced' END,
        (SELECT string_agg(inhparent::regclass::text, ', ' ORDER BY inhseqno) FROM pg_inherits WHERE inhrelid = c.oid),
        pg_get_expr(relpartbound, c.oid), pg_get_partkeydef(c.oid),
        (SELECT ROW(seqtypid::regtype, seqstart, seqincrement, seqmin, seqmax, seqcycle)::text FROM pg_sequence WHERE seqrelid = c.oid))
    FROM relations c WHERE relkind NOT IN ('i', 'I')
    UNION ALL SELECT 'pg_class', c.oid, attnum, CASE WHEN relkind <> 'c' THEN c.oid END, concat_ws(' ', format_type(atttypid, atttypmod),
        nullif(nullif(attcollation, 0)::regcollation::text, '\"default\"'), CASE WHEN attnotnull THEN 'NOT NULL' END,
        nullif(attidentity::text, ''), nullif(attgenerated::text, ''), 'DEFAULT ' || pg_get_expr(adbin, adrelid), attacl)
    FROM relations c JOIN pg_attribute ON attrelid = c.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE relkind NOT IN ('i', 'I', 'S') AND attnum > 0 AND NOT attisdropped
    UNION ALL SELECT 'pg_class', indexrelid, 0, indrelid, concat_ws(' ', pg_get_indexdef(indexrelid), CASE WHEN indisreplident THEN 'replica identity' END)
    FROM pg_index WHERE indrelid IN (SELECT oid FROM relations)
    UNION ALL SELECT 'pg_constraint', oid, 0, conrelid, pg_get_constraintdef(oid) FROM pg_constraint WHERE connamespace IN (SELECT oid FROM schemas)
    UNION ALL SELECT 'pg_trigger', oid, 0, tgrelid, concat_ws(' ', pg_get_triggerdef(oid), tgenabled) FROM pg_trigger
    WHERE tgrelid IN (SELECT oid FROM relations) AND NOT tgisinternal AND tgfoid <> 'replab.hold'::regproc
    UNION ALL SELECT 'pg_rewrite', oid, 0, ev_class, pg_get_ruledef(oid) FROM pg_rewrite WHERE ev_class IN (SELECT oid FROM relations)
    UNION ALL SELECT 'pg_policy', oid, 0, polrelid, concat_ws(' ', polcmd, polpermissive, polroles::regrole[], pg_get_expr(polqual, polrelid),
        pg_get_expr(polwithcheck, polrelid)) FROM pg_policy WHERE polrelid IN (SELECT oid FROM relations)
    UNION ALL SELECT 'pg_proc', oid, 0, 0, pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace IN (SELECT oid FROM schemas) AND prokind <> 'a'
        AND NOT (pronamespace = 'replab'::regnamespace AND proname LIKE 'hold%')
    UNION ALL SELECT 'pg_type', t.oid, 0, NULL, concat_ws(' ', format_type(nullif(typbasetype, 0), typtypmod), typnotnull, pg_get_expr(typdefaultbin, 0),
        (SELECT array_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid))
    FROM pg_type t WHERE typnamespace IN (SELECT oid FROM schemas) AND typtype IN ('d', 'e')
    UNION ALL SELECT 'pg_publication', oid, 0, 0, ROW(puballtables, pubinsert, pubupdate, pubdelete, pubtruncate, pubviaroot)::text FROM pg_publication
    UNION ALL SELECT 'pg_publication_namespace', oid, 0, 0, 'published' FROM pg_publication_namespace
    UNION ALL SELECT 'pg_publication_rel', oid, 0, prrelid, concat_ws(' ', 'published', 'WHERE ' || pg_get_expr(prqual, prrelid),
        (SELECT array_agg(attname ORDER BY attname) FROM pg_attribute WHERE attrelid = prrelid AND attnum = ANY (prattrs::int2[]))) FROM pg_publication_rel
)
SELECT concat_ws(' ', catalog, id, part), o.type || ' ' || o.identity, of_table, definition FROM objects, pg_identify_object(catalog, id, part) o";

/// Checksums of a table's rows. The order of rows and columns makes no difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksums {
    pub rows: u64,
    /// The sum of the hashes of whole rows.
    pub sum: Option<String>,
    /// The checksum of each column, by its number.
    pub columns: BTreeMap<i16, ColumnChecksum>,
}

/// The checksum of one column's values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnChecksum {
    sum: String,
    /// The hash of its value, if all rows have the same.
    pub only_value: Option<String>,
}

/// Reads a table once, for [`parse_checksums`].
pub fn checksums(table: &Table) -> String {
    let mut sums = String::new();
    let mut hashes = String::new();
    for (n, column) in table.columns.iter().enumerate() {
        sums.push_str(&format!(
            ", concat_ws(' ', sum(c{n}), CASE WHEN min(c{n}) = max(c{n}) THEN min(c{n}) END)"
        ));
        hashes.push_str(&format!(", hashtextextended(ROW({})::text, 0) AS c{n}", column.name));
    }

    let row = table.column_names().join(", ");
    let name = &table.name;
    format!(
        "SELECT count(*), sum(whole){sums} FROM (SELECT hashtextextended(ROW({row})::text, 0) AS whole{hashes} FROM ONLY {name} OFFSET 0) hashes"
    )
}

/// None if these aren't the rows of [`checksums`].
pub fn parse_checksums(table: &Table, rows: &TextRows) -> Option<Checksums> {
    let [count, sum, columns @ ..] = rows.first()?.as_slice() else {
        return None;
    };

    let parse_column = |text: &Option<String>| {
        let mut words = text.as_deref().unwrap_or_default().split(' ').map(str::to_owned);
        ColumnChecksum {
            sum: words.next().unwrap_or_default(),
            only_value: words.next(),
        }
    };

    let columns = table
        .columns
        .iter()
        .map(|column| column.number)
        .zip(columns.iter().map(parse_column))
        .collect();

    Some(Checksums {
        rows: count.as_ref()?.parse().ok()?,
        sum: sum.clone(),
        columns,
    })
}
