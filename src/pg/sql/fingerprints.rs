//! SQL that compares a table with its copy on another server without sending all rows. Rows are equal when their text is: so -0 isn't 0, 1.0 isn't
//! 1.00, and an empty text isn't NULL. With [`SESSION`] both servers write the same text for the same value, whatever their databases are set to.

use std::ops::Range;

use super::tables::TableDefinition;
use crate::pg::quote::literal;

/// Makes a session output values in a fixed format.
pub const SESSION: &str = "SET datestyle = 'ISO, YMD'; SET intervalstyle = 'iso_8601'; SET extra_float_digits = 1; SET bytea_output = 'hex'; \
SET timezone = 'UTC'; SET lc_monetary = 'C'; SET xmlbinary = 'base64'; SET search_path = pg_catalog";

const PARTS: u64 = 1_000;
/// A table with fewer pages is read whole to find its parts.
const FEW_PAGES: u64 = 1_000;

/// The columns of the primary key with their types, the table's pages, and whether the types are PostgreSQL's own. NULLs where there is no key.
pub fn primary_key_query(table: &str) -> String {
    format!(
        "SELECT quote_ident(a.attname), format_type(a.atttypid, a.atttypmod), c.relpages, t.typnamespace = 'pg_catalog'::regnamespace \
         FROM pg_class c LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisprimary \
         LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY (i.indkey) LEFT JOIN pg_type t ON t.oid = a.atttypid \
         WHERE c.oid = {}::regclass ORDER BY array_position(i.indkey::int2[], a.attnum)",
        literal(table)
    )
}

/// One slice of a part that has many rows.
#[derive(Clone, Copy, Debug)]
pub struct Slice {
    /// Which one, from 0.
    pub number: u64,
    /// How many slices there are.
    pub count: u64,
}

/// How a table is divided into parts and read.
#[derive(Clone, Debug)]
pub struct Fingerprint {
    table: String,
    row: String,
    /// The text of its key, or of the whole row if the table has no key.
    name: String,
    /// What rows are sorted into parts by, and its type.
    by: String,
    kind: String,
    pages: u64,
    /// Whether a part can be read without reading the others.
    has_key: bool,
}

impl Fingerprint {
    /// For a table with these columns. `key`: the rows of [`primary_key_query`].
    pub fn new(table: &str, columns: &TableDefinition, key: &[Vec<Option<String>>]) -> Self {
        let mut names = columns.column_names();
        // The other server may have them in another order.
        names.sort_unstable();
        let row = format!("ROW({})::text", names.join(", "));
        let parts: Vec<String> = key.iter().filter_map(|row| row.first()?.clone()).collect();
        let first = |field: usize| key.first()?.get(field)?.clone();
        let pages = first(2).and_then(|pages| pages.parse().ok()).unwrap_or(0);
        // The sessions find only PostgreSQL's own operators, so an extension's type is sorted by its text.
        let is_own = first(3).is_some_and(|own| own == "t");
        let (by, kind) = match first(0).zip(first(1)) {
            Some(column_and_type) if is_own => column_and_type,
            Some((column, _)) => (format!("({column}::text COLLATE \"C\")"), "text".to_owned()),
            None => (format!("hashtextextended({row}, 0)"), "bigint".to_owned()),
        };
        let has_key = !parts.is_empty() && is_own;
        let name = if parts.is_empty() { row.clone() } else { format!("ROW({})::text", parts.join(", ")) };
        Self { table: table.to_owned(), row, name, by, kind, pages, has_key }
    }

    /// Where each part but the first begins.
    pub fn part_bounds_query(&self) -> String {
        let Self { table, by, pages, .. } = self;
        let sample = if *pages > FEW_PAGES { " TABLESAMPLE SYSTEM (10)" } else { "" };
        format!(
            "SELECT k::text FROM (SELECT k, row_number() OVER (ORDER BY k) AS n, count(*) OVER () AS all_of_them \
             FROM (SELECT DISTINCT {by} AS k FROM {table}{sample}) keys) numbered WHERE n % (all_of_them / {PARTS} + 1) = 0 ORDER BY n"
        )
    }

    /// The parts in batches of this size; a single batch if each batch would read the whole table.
    pub fn part_batches(&self, bounds: &[String], parts_per_batch: usize) -> Vec<Range<usize>> {
        let (all, each) = (bounds.len() + 1, if self.has_key { parts_per_batch.max(1) } else { usize::MAX });
        (0..all).step_by(each).map(|first| first..all.min(first.saturating_add(each))).collect()
    }

    /// Of each of these parts: its number, how many rows it has, and the sum of their hashes. Empty parts are missing.
    pub fn part_checksums_query(&self, bounds: &[String], parts: &Range<usize>) -> String {
        let Self { table, row, by, kind, .. } = self;
        let within = self.part_range_condition(bounds, parts);
        let bounds: Vec<String> = bounds.iter().map(|bound| literal(bound)).collect();
        let part = if bounds.is_empty() {
            "0".to_owned()
        } else {
            format!("width_bucket({by}, ARRAY[{}]::{kind}[])", bounds.join(", "))
        };
        format!("SELECT {part}, count(*), sum(hashtextextended({row}, 0)) FROM {table} WHERE {within} GROUP BY 1")
    }

    /// The rows of a slice of a part: hash of the key, hash of the row, and how often it is there.
    pub fn row_hashes_query(&self, bounds: &[String], part: usize, slice: Slice) -> String {
        let Self { table, row, name, .. } = self;
        let mut within = self.part_range_condition(bounds, &(part..part + 1));
        if slice.count > 1 {
            within.push_str(&format!(" AND abs(hashtextextended({name}, 0) % {}) = {}", slice.count, slice.number));
        }
        format!(
            "SELECT hashtextextended({name}, 0), hashtextextended({row}, 0), count(*) FROM {table} WHERE {within} GROUP BY 1, 2"
        )
    }

    /// The rows of a part whose keys have these hashes: hash of the key, key, row, and how often it is there.
    pub fn row_texts_query(&self, bounds: &[String], part: usize, key_hashes: &[i64]) -> String {
        let Self { table, row, name, .. } = self;
        let within = self.key_hash_condition(bounds, part, key_hashes);
        format!(
            "SELECT hashtextextended({name}, 0), {name}, {row}, count(*) FROM {table} WHERE {within} GROUP BY 1, 2, 3"
        )
    }

    /// The condition for the rows of a part whose keys have these hashes.
    pub fn key_hash_condition(&self, bounds: &[String], part: usize, key_hashes: &[i64]) -> String {
        let within = self.part_range_condition(bounds, &(part..part + 1));
        let keys: Vec<String> = key_hashes.iter().map(ToString::to_string).collect();
        format!("{within} AND hashtextextended({}, 0) = ANY ('{{{}}}')", self.name, keys.join(","))
    }

    fn part_range_condition(&self, bounds: &[String], parts: &Range<usize>) -> String {
        let Self { by, kind, .. } = self;
        let bound = |part: usize, operator| {
            Some(format!("{by} {operator} {}::{kind}", literal(bounds.get(part.checked_sub(1)?)?)))
        };
        let both: Vec<String> = bound(parts.start, ">=").into_iter().chain(bound(parts.end, "<")).collect();
        if both.is_empty() { "true".to_owned() } else { both.join(" AND ") }
    }
}
