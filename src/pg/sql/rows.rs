//! Whole rows of any table, taken from one server and put on another. Values are text, as PostgreSQL writes and reads it. They travel in base64,
//! because console sessions replace control characters.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::pg::quote::literal;

/// Rows, each value as text or NULL.
pub type Texts = Vec<Vec<Option<String>>>;

/// Some rows of a table, with all its columns.
#[derive(Clone, Debug)]
pub struct Rows {
    /// The full name, quoted where needed.
    pub table: String,
    /// The columns that can be written, quoted where needed.
    pub columns: Vec<String>,
    /// The condition for the rows.
    pub within: String,
}

impl Rows {
    /// Reads the rows, for [`read`].
    pub fn take(&self) -> String {
        let coded = |column| format!("translate(encode(convert_to({column}::text, 'UTF8'), 'base64'), E'\\n', '')");
        let texts: Vec<String> = self.columns.iter().map(coded).collect();
        format!("SELECT {} FROM {} WHERE {}", texts.join(", "), self.table, self.within)
    }

    /// Replaces the rows by these.
    pub fn put(&self, rows: &Texts) -> String {
        format!("{}; {}", self.delete(), self.insert(rows))
    }

    /// Deletes the rows.
    pub fn delete(&self) -> String {
        format!("DELETE FROM {} WHERE {}", self.table, self.within)
    }

    /// Inserts these; an empty text for none.
    pub fn insert(&self, rows: &Texts) -> String {
        if rows.is_empty() {
            return String::new();
        }
        let Self { table, columns, .. } = self;
        let value = |value: &Option<String>| value.as_deref().map_or("NULL".to_owned(), literal);
        let row = |row: &Vec<Option<String>>| format!("({})", row.iter().map(value).collect::<Vec<_>>().join(", "));
        let rows: Vec<String> = rows.iter().map(row).collect();
        format!("INSERT INTO {table} ({}) OVERRIDING SYSTEM VALUE VALUES {}", columns.join(", "), rows.join(", "))
    }
}

/// Decodes what [`Rows::take`] returned. None: the response is damaged, and nothing may be written back.
pub fn read(answer: &Texts) -> Option<Texts> {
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
    fn values_come_back_as_they_were() {
        let rows = Rows { table: "t".into(), columns: vec!["id".into(), "\"Ä\"".into()], within: "id = 1".into() };
        assert!(rows.take().contains("(\"Ä\"::text, 'UTF8')") && rows.take().ends_with(" FROM t WHERE id = 1"));
        assert_eq!(read(&vec![vec![Some("YQli".into()), None]]), Some(vec![vec![Some("a\tb".to_owned()), None]]));
        assert_eq!(read(&vec![vec![Some("cut o…".into())]]), None);
        assert_eq!(rows.put(&Vec::new()), "DELETE FROM t WHERE id = 1; ");
        let put = rows.put(&vec![vec![Some("1".into()), None], vec![Some("2".into()), Some("it's".into())]]);
        assert!(
            put.ends_with("INSERT INTO t (id, \"Ä\") OVERRIDING SYSTEM VALUE VALUES ('1', NULL), ('2', 'it''s')"),
            "{put}"
        );
    }
}
