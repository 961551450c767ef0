//! The row changes that the database has recorded, and the net effect of a transaction's changes.

use std::collections::HashMap;

use jiff::civil::DateTime;
use replab_data::escape_control_chars;
use replab_data::text::joined;

/// A statement's changes of one table are complete up to this many rows.
pub(crate) const MAX_RECORDED_ROWS: usize = 10_000;
/// A timestamp that moves less than this was refreshed. One that moves further, such as the end of a subscription, was
/// changed.
const REFRESH_SECONDS: i64 = 600;
/// How many characters of a value are shown.
const SHOWN_CHARS: usize = 40;
/// Stands for a value that isn't compared.
const MASK: &str = "…";

/// What a statement did to a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Insert,
    Update,
    Delete,
    Truncate,
}

/// The committed changes of one table by one statement. Rows are in PostgreSQL's text form, such as `(7,"green tea")`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChanges {
    /// The [`WriteStatement::id`](super::WriteStatement::id) of the client's statement.
    pub statement: String,
    pub table: String,
    pub operation: Operation,
    /// The deleted rows, or the updated ones before the update.
    pub old: Vec<String>,
    /// The inserted rows, or the updated ones in the order of `old`.
    pub new: Vec<String>,
    /// For each column, whether the server computes its default: a serial key, for example.
    pub generated: Vec<bool>,
    /// The name of each column.
    pub columns: Vec<String>,
    /// When the statement ran, in seconds since 1970.
    pub epoch_seconds: i64,
}

/// Whether `name` means this column. It is `COLUMN` or `TABLE.COLUMN`, and a table outside the schema public may have
/// its schema before it.
pub fn is_column_name(name: &str, table: &str, column: &str) -> bool {
    let schema = if table.contains('.') { "" } else { "public." };
    format!(".{schema}{table}.{column}")
        .to_lowercase()
        .ends_with(&format!(".{}", name.to_lowercase()))
}

impl RowChanges {
    /// Replaces the values that aren't compared: those of the `ignored` columns, and numbers that are the current time
    /// since 1970.
    pub fn mask_values(&mut self, ignored: &[String]) {
        let is_ignored = |column: &String| ignored.iter().any(|name| is_column_name(name, &self.table, column));
        let ignored: Vec<bool> = self.columns.iter().map(is_ignored).collect();
        for row in self.old.iter_mut().chain(&mut self.new) {
            let masked = values(row).enumerate().map(|(column, value)| {
                let is_masked = ignored.get(column) == Some(&true) || is_current_time(value, self.epoch_seconds);
                if is_masked { MASK } else { value }
            });
            *row = format!("({})", joined(masked, ","));
        }
    }

    /// Whether the statement changed more rows than were recorded.
    pub(super) fn is_incomplete(&self) -> bool {
        self.old.len().max(self.new.len()) > MAX_RECORDED_ROWS
    }
}

/// One row before and after a whole transaction. None: it didn't exist.
#[derive(Clone, Copy, Debug)]
pub(super) struct NetChange<'a> {
    pub table: &'a str,
    pub before: Option<&'a str>,
    pub after: Option<&'a str>,
    generated: &'a [bool],
    columns: &'a [String],
}

/// The rows that differ after these changes, other than by a refreshed timestamp.
pub(super) fn net_changes<'a>(changes: &[&'a RowChanges]) -> Vec<NetChange<'a>> {
    let mut rows: Vec<NetChange<'a>> = Vec::new();
    // The indexes in `rows` of the rows that have each table and value so far.
    let mut by_value: HashMap<(&str, &str), Vec<usize>> = HashMap::new();
    for &change in changes {
        let table = change.table.as_str();
        let mut written = Vec::new();
        for number in 0..change.old.len().max(change.new.len()) {
            let before = change.old.get(number).map(String::as_str);
            let after = change.new.get(number).map(String::as_str);
            let earlier = before.and_then(|row| by_value.get_mut(&(table, row))?.pop());
            let index = if let Some(index) = earlier {
                rows[index].after = after;
                index
            } else {
                rows.push(NetChange {
                    table,
                    before,
                    after,
                    generated: &change.generated,
                    columns: &change.columns,
                });
                rows.len() - 1
            };

            if let Some(row) = after {
                written.push((row, index));
            }
        }

        for (row, index) in written {
            by_value.entry((table, row)).or_default().push(index);
        }
    }

    rows.retain(|row| match (row.before, row.after) {
        (Some(before), Some(after)) => values(before)
            .zip(values(after))
            .any(|(old, new)| !is_unchanged(old, new)),
        (before, after) => before != after,
    });
    rows
}

impl NetChange<'_> {
    /// For each column, what a repetition of this change would have in common with it. That excludes a new row's
    /// generated values and timestamps. Of an updated number it is the difference.
    pub(super) fn repeatable_values(&self) -> Vec<String> {
        let updated = |(old, new): (&str, &str)| match (old.parse::<f64>(), new.parse::<f64>()) {
            _ if timestamp(new).is_some() => String::new(),
            (Ok(from), Ok(to)) if old != new => format!("{:+.6}", to - from),
            _ => new.to_owned(),
        };

        let inserted = |(column, value): (usize, &str)| {
            let is_new_each_time = self.generated.get(column) == Some(&true) || timestamp(value).is_some();
            if is_new_each_time {
                String::new()
            } else {
                value.to_owned()
            }
        };

        match (self.before, self.after) {
            (Some(before), Some(after)) => values(before).zip(values(after)).map(updated).collect(),
            (None, Some(after)) => values(after).enumerate().map(inserted).collect(),
            (Some(before), None) => vec![before.to_owned()],
            (None, None) => Vec::new(),
        }
    }

    /// The columns that an update has changed, other than by a refreshed timestamp.
    pub(super) fn updated_columns(&self) -> Vec<&str> {
        let Some(before) = self.before else { return Vec::new() };
        let Some(after) = self.after else { return Vec::new() };

        let columns = self.columns.iter().zip(values(before).zip(values(after)));
        columns
            .filter(|(_, (old, new))| !is_unchanged(old, new))
            .map(|(column, _)| column.as_str())
            .collect()
    }

    /// For a report, such as `inserted (7,tea) into orders`.
    pub(super) fn describe(&self) -> String {
        let shorten = |value: &str| match value.char_indices().nth(SHOWN_CHARS) {
            Some((end, _)) => format!("{}…", &value[..end]),
            None => value.to_owned(),
        };
        let show = |row: &str| format!("({})", values(row).map(shorten).collect::<Vec<_>>().join(","));
        let table = self.table;
        escape_control_chars(&match (self.before.map(show), self.after.map(show)) {
            (Some(before), Some(after)) => format!("updated {before} to {after} in {table}"),
            (None, after) => format!("inserted {} into {table}", after.unwrap_or_default()),
            (Some(before), None) => format!("deleted {before} from {table}"),
        })
    }
}

/// The values of a row, still quoted (manual, "Composite Type Input and Output Syntax").
fn values(row: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let inside = row
        .strip_prefix('(')
        .and_then(|row| row.strip_suffix(')'))
        .unwrap_or(row);
    inside.split(move |c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    })
}

/// A value as a date and time, to the second; None if it isn't a timestamp.
fn timestamp(value: &str) -> Option<DateTime> {
    const LONGEST: usize = "2000-01-01T00:00:00.000000000+00:00".len();
    let value = value.trim_matches('"');
    if value.len() > LONGEST {
        return None;
    }

    value.get(.."2000-01-01 00:00:00".len())?.parse().ok()
}

/// Whether a value is a time close to `epoch_seconds`, in seconds, milliseconds, microseconds or nanoseconds
/// since 1970.
fn is_current_time(value: &str, epoch_seconds: i64) -> bool {
    let Ok(number) = value.parse::<f64>() else { return false };
    let is_close = |per_second: f64| (number / per_second - epoch_seconds as f64).abs() < REFRESH_SECONDS as f64;
    [1.0, 1e3, 1e6, 1e9].into_iter().any(is_close)
}

/// Whether two values are equal, or timestamps that are less than `REFRESH_SECONDS` apart.
fn is_unchanged(old: &str, new: &str) -> bool {
    let is_refreshed = |(old, new): (DateTime, DateTime)| new.duration_since(old).as_secs().abs() < REFRESH_SECONDS;
    old == new || timestamp(old).zip(timestamp(new)).is_some_and(is_refreshed)
}
