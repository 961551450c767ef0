//! SQL that compares a table with its copy on another server without sending all rows. Rows are equal when their text
//! is: so -0 isn't 0, 1.0 isn't 1.00, and an empty text isn't NULL. With [`SESSION`] both servers write the same text
//! for the same value, whatever their databases are set to.

use std::ops::Range;

use super::tables::Table;
use crate::quote::literal;

/// Makes a session output values in a fixed format, and fail where row security would hide rows.
pub const SESSION: &str = "SET datestyle = 'ISO, YMD'; SET intervalstyle = 'iso_8601'; SET extra_float_digits = 1; SET bytea_output = 'hex'; \
SET timezone = 'UTC'; SET lc_monetary = 'C'; SET xmlbinary = 'base64'; SET search_path = pg_catalog, pg_temp; SET row_security = off";

const PARTS: u64 = 1_000;
const MIN_KEYS_PER_PART: u64 = 50;
/// A table with fewer pages is read whole to find its parts.
const FEW_PAGES: i64 = 1_000;
/// The most characters of a key or row that is shown.
const MAX_SHOWN_CHARS: usize = 300;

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
    pages: i64,
    /// Whether a part can be read without reading the others.
    has_key: bool,
}

impl Fingerprint {
    /// For the rows that a table holds itself, without those of its inheritance children.
    pub fn new(table: &Table) -> Self {
        let row = format!("ROW({})::text", table.column_names().join(", "));
        let first = table.key.first();
        let kind = table
            .columns
            .iter()
            .find(|column| Some(&column.name) == first)
            .and_then(|key| key.builtin_type.clone());
        let has_key = kind.is_some();

        // The sessions find only PostgreSQL's own operators, so any other type is sorted by its text.
        let (by, kind) = match (first, kind) {
            (Some(column), Some(kind)) => (column.clone(), kind),
            (Some(column), None) => (format!("({column}::text COLLATE \"C\")"), "text".to_owned()),
            (None, _) => (format!("hashtextextended({row}, 0)"), "bigint".to_owned()),
        };

        let name = if first.is_some() {
            format!("ROW({})::text", table.key.join(", "))
        } else {
            row.clone()
        };

        Self {
            table: format!("ONLY {}", table.name),
            row,
            name,
            by,
            kind,
            pages: table.pages,
            has_key,
        }
    }

    /// Where each part but the first begins, for [`decode_selected_rows`](super::rows::decode_selected_rows).
    pub fn part_bounds_query(&self) -> String {
        let Self { table, by, pages, .. } = self;
        // Each sampled key stands for a hundred.
        let (sample, min_keys) = if *pages > FEW_PAGES {
            (" TABLESAMPLE BERNOULLI (1)", 1)
        } else {
            ("", MIN_KEYS_PER_PART)
        };

        format!(
            "SELECT {} FROM (SELECT k, row_number() OVER (ORDER BY k) AS n, count(*) OVER () AS all_of_them \
             FROM (SELECT DISTINCT {by} AS k FROM {table}{sample}) keys) numbered \
             WHERE n % greatest(all_of_them / {PARTS} + 1, {min_keys}) = 0 ORDER BY n",
            super::rows::encoded("k")
        )
    }

    /// The parts in batches of this size; a single batch if each batch would read the whole table.
    pub fn part_batches(&self, bounds: &[String], parts_per_batch: usize) -> Vec<Range<usize>> {
        let all = bounds.len() + 1;
        let each = if self.has_key {
            parts_per_batch.max(1)
        } else {
            usize::MAX
        };

        (0..all)
            .step_by(each)
            .map(|first| first..all.min(first.saturating_add(each)))
            .collect()
    }

    /// Of each of these parts: its number, how many rows it has, and the sum of their hashes. Empty parts are missing.
    pub fn part_checksums_query(&self, bounds: &[String], parts: &Range<usize>) -> String {
        let Self {
            table, row, by, kind, ..
        } = self;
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
            within.push_str(&format!(
                " AND abs(hashtextextended({name}, 0) % {}) = {}",
                slice.count, slice.number
            ));
        }

        format!(
            "SELECT hashtextextended({name}, 0), hashtextextended({row}, 0), count(*) FROM {table} WHERE {within} GROUP BY 1, 2"
        )
    }

    /// The rows of a part whose keys have these hashes: hash of the key, key, row, and how often it is there.
    pub fn row_texts_query(&self, bounds: &[String], part: usize, key_hashes: &[i64]) -> String {
        let Self { table, row, name, .. } = self;
        let within = self.key_hash_condition(bounds, part, key_hashes);
        let [key, row] = [name, row].map(|text| {
            format!("CASE WHEN length({text}) > {MAX_SHOWN_CHARS} THEN left({text}, {MAX_SHOWN_CHARS}) || '…' ELSE {text} END")
        });
        format!(
            "SELECT hashtextextended({name}, 0), {key}, {row}, count(*) FROM {table} WHERE {within} GROUP BY 1, 2, 3"
        )
    }

    /// The condition for the rows of a part whose keys have these hashes.
    pub fn key_hash_condition(&self, bounds: &[String], part: usize, key_hashes: &[i64]) -> String {
        let within = self.part_range_condition(bounds, &(part..part + 1));
        let keys: Vec<String> = key_hashes.iter().map(ToString::to_string).collect();
        format!(
            "{within} AND hashtextextended({}, 0) = ANY ('{{{}}}')",
            self.name,
            keys.join(",")
        )
    }

    fn part_range_condition(&self, bounds: &[String], parts: &Range<usize>) -> String {
        let Self { by, kind, .. } = self;
        // Part n begins at `bounds[n - 1]`. The first part has no lower bound, and the last one no upper bound.
        let compare_with_start_of = |part: usize, operator: &str| {
            let bound = bounds.get(part.checked_sub(1)?)?;
            Some(format!("{by} {operator} {}::{kind}", literal(bound)))
        };

        let lower = compare_with_start_of(parts.start, ">=");
        let upper = compare_with_start_of(parts.end, "<");
        match (lower, upper) {
            (Some(lower), Some(upper)) => format!("{lower} AND {upper}"),
            (Some(condition), None) | (None, Some(condition)) => condition,
            (None, None) => "true".to_owned(),
        }
    }
}
