//! The third pass of a comparison: reads the text of the first rows that differ, for the user to see.

use replab_data::primaries::shared_rows::OtherRowDifference;
use replab_pg::sql::rows::TextRows;

use super::{Comparison, TableDiff};
use crate::Result;
use crate::session::{self, Session};
use crate::shared_rows::MAX_ROWS_SHOWN;

/// A row as one server has it.
struct RowText {
    key: String,
    values: String,
}

impl Comparison<'_> {
    /// Adds rows of this table to the result, until that has as many as the screen shows.
    pub(super) async fn add_examples(&mut self, sides: &mut [Session], diff: &TableDiff<'_>) -> Result<()> {
        let examples = &mut self.result.other_tables;
        for (part, key_hashes) in &diff.differing_keys {
            let count = key_hashes.len().min(MAX_ROWS_SHOWN - examples.len());
            if count == 0 {
                break;
            }

            let key_hashes = &key_hashes[..count];
            let query = diff.fingerprint.row_texts_query(&diff.bounds, *part, key_hashes);
            let answers = session::query_all(sides, &query).await?;
            for key_hash in key_hashes {
                let on_a = find_row(&answers[0], *key_hash);
                let on_b = find_row(&answers[1], *key_hash);
                let on_either = on_a.as_ref().or(on_b.as_ref());
                examples.push(OtherRowDifference {
                    table: diff.table.name.clone(),
                    columns: diff.table.column_names().into_iter().map(str::to_owned).collect(),
                    key: on_either.map_or_default(|row| row.key.clone()),
                    sides: [on_a, on_b].map(|row| row.map(|row| row.values)),
                });
            }
        }
        Ok(())
    }
}

/// None if the server has no row with this key.
fn find_row(answer: &TextRows, key_hash: i64) -> Option<RowText> {
    let row = answer.iter().find(|row| row[0] == Some(key_hash.to_string()))?;
    let [_, Some(key), Some(values), count] = row.as_slice() else {
        return None;
    };

    let repeats = match count.as_deref() {
        None | Some("1") => String::new(),
        Some(count) => format!(", {count} times"),
    };
    Some(RowText {
        key: key.clone(),
        values: format!("{values}{repeats}"),
    })
}
