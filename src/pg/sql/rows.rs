//! Whole rows of any table, taken from one server and put on another. Values are text, as PostgreSQL writes and reads
//! it. They travel in base64, because console sessions replace control characters.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::quote::literal;

/// Rows, each value as text or NULL.
pub type TextRows = Vec<Vec<Option<String>>>;

/// Some rows that a table holds itself, with all its columns.
#[derive(Clone, Debug)]
pub struct RowSelection {
    /// The full name, quoted where needed.
    pub table: String,
    /// The columns that can be written, quoted where needed.
    pub columns: Vec<String>,
    /// The condition for the rows.
    pub condition: String,
}

impl RowSelection {
    /// Reads the rows, for [`decode_selected_rows`].
    pub fn select_sql(&self) -> String {
        let texts: Vec<String> = self.columns.iter().map(|column| encoded(column)).collect();
        format!(
            "SELECT {} FROM ONLY {} WHERE {}",
            texts.join(", "),
            self.table,
            self.condition
        )
    }

    pub fn delete_sql(&self) -> String {
        format!("DELETE FROM ONLY {} WHERE {}", self.table, self.condition)
    }

    /// Inserts these; an empty text for none.
    pub fn insert_sql(&self, rows: &TextRows) -> String {
        if rows.is_empty() {
            return String::new();
        }

        let Self { table, columns, .. } = self;
        let value = |value: &Option<String>| value.as_deref().map_or("NULL".to_owned(), literal);
        let row = |row: &Vec<Option<String>>| format!("({})", row.iter().map(value).collect::<Vec<_>>().join(", "));
        let rows: Vec<String> = rows.iter().map(row).collect();
        format!(
            "INSERT INTO {table} ({}) OVERRIDING SYSTEM VALUE VALUES {}",
            columns.join(", "),
            rows.join(", ")
        )
    }
}

/// A column's value as its type writes it, in base64. A cast to text may give something else.
pub(super) fn encoded(column: &str) -> String {
    let text = format!("CASE WHEN num_nulls({column}) = 0 THEN format('%s', {column}) END");
    format!("translate(encode(convert_to({text}, 'UTF8'), 'base64'), E'\\n', '')")
}

/// Decodes what [`RowSelection::select_sql`] returned. None: the response is damaged, and nothing may be written back.
pub fn decode_selected_rows(answer: &TextRows) -> Option<TextRows> {
    let value = |coded: &Option<String>| match coded {
        Some(coded) => Some(Some(String::from_utf8(STANDARD.decode(coded).ok()?).ok()?)),
        None => Some(None),
    };
    answer.iter().map(|row| row.iter().map(value).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip() {
        let rows = RowSelection {
            table: "t".into(),
            columns: vec!["id".into(), "\"Ä\"".into()],
            condition: "id = 1".into(),
        };
        assert!(
            rows.select_sql().contains("('%s', \"Ä\")") && rows.select_sql().ends_with(" FROM ONLY t WHERE id = 1")
        );
        assert_eq!(
            decode_selected_rows(&vec![vec![Some("YQli".into()), None]]),
            Some(vec![vec![Some("a\tb".to_owned()), None]])
        );
        assert_eq!(decode_selected_rows(&vec![vec![Some("cut o…".into())]]), None);
        assert_eq!(rows.insert_sql(&Vec::new()), "");
        let replace = rows.insert_sql(&vec![
            vec![Some("1".into()), None],
            vec![Some("2".into()), Some("it's".into())],
        ]);
        assert!(
            replace.ends_with("INSERT INTO t (id, \"Ä\") OVERRIDING SYSTEM VALUE VALUES ('1', NULL), ('2', 'it''s')"),
            "{replace}"
        );
    }
}
