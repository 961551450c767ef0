//! SQL that a lesson runs, and the result that it expects.

use serde::{Deserialize, Serialize};

use crate::model::commands::Sql;
use crate::model::lessons::script::{Progress, Script, Step};
use crate::model::nodes::sql_result::SqlResult;
use crate::model::{OpId, Stamp};

/// SQL that a lesson runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Query {
    /// The statements, and where they run.
    pub sql: Sql,
    /// Whether the lesson continues while it runs.
    pub background: bool,
    /// How long it is repeated until the result is right; None: it runs once.
    pub within_ms: Option<u64>,
    pub wanted: Wanted,
}

/// The expected result. None allows anything, but an error only if one is expected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// Exactly these rows, as text; NULL is the word.
    pub rows: Option<Vec<Vec<String>>>,
    /// This SQLSTATE.
    pub error: Option<String>,
    /// A notice or warning that contains this text.
    pub notice: Option<String>,
}

impl Wanted {
    /// What is wrong with a result, if something is.
    pub fn mismatch(&self, got: &SqlResult) -> Option<String> {
        match (&self.error, &got.error) {
            (None, Some((state, message))) => return Some(format!("SQLSTATE {state}: {message}")),
            (Some(wanted), None) => return Some(format!("no error, where SQLSTATE {wanted} was expected")),
            (Some(wanted), Some((state, message))) if wanted != state => {
                return Some(format!("SQLSTATE {state} ({message}), where {wanted} was expected"));
            }
            (None, None) if got.is_late => return Some("no answer: the statement may still run".to_owned()),
            _ => {}
        }
        if let Some(part) = &self.notice
            && !got.notices.iter().any(|n| n.contains(part))
        {
            let notices = if got.notices.is_empty() { "none".to_owned() } else { got.notices.join("; ") };
            return Some(format!("no notice with \"{part}\"; there was {notices}"));
        }
        let rows = self.rows.as_ref()?;
        let found = rows_as_text(got);
        (found != *rows || got.more > 0)
            .then(|| format!("rows {}, where {} was expected", first_rows(&found), first_rows(rows)))
    }
}

impl Script {
    /// Whether the current step is retrying its statement.
    pub fn asks_again(&self) -> bool {
        self.step().and_then(Step::query).is_some() && self.progress.index() > 0
    }

    /// Whether this is not the answer that the current step waits for, and there is time for another try.
    pub fn is_to_ask_again(&self, op: OpId, got: &SqlResult, now: Stamp) -> bool {
        let Some(query) = self.step().and_then(Step::query) else { return false };
        let Progress::Doing { ops: Some(ops), since, .. } = &self.progress else { return false };
        let has_time = query.within_ms.is_some_and(|ms| now.ms_since(*since) < ms);
        has_time && ops.contains(&op) && query.wanted.mismatch(got).is_some()
    }
}

fn rows_as_text(got: &SqlResult) -> Vec<Vec<String>> {
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "NULL".to_owned());
    got.rows.iter().map(|row| row.iter().map(text).collect()).collect()
}

/// The first rows in one line: `(1, a) (2, b)`.
fn first_rows(rows: &[Vec<String>]) -> String {
    const MOST: usize = 5;
    let row = |row: &Vec<String>| if row.len() == 1 { row[0].clone() } else { format!("({})", row.join(", ")) };
    let first = rows.iter().take(MOST).map(row).collect::<Vec<_>>().join(" ");
    match rows.len() {
        0 => "none".to_owned(),
        1..=MOST => first,
        n => format!("{first} and {} more", n - MOST),
    }
}

/// A result in one line: rows, error or command tag, then the notices.
pub fn in_a_line(got: &SqlResult) -> String {
    let main = match &got.error {
        Some((state, message)) => format!("SQLSTATE {state}: {message}"),
        None if got.columns.is_empty() => got.tag.clone(),
        None => first_rows(&rows_as_text(got)),
    };
    let notices = got.notices.iter().map(|n| format!("; {n}"));
    std::iter::once(main).chain(notices).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_that_still_runs_has_given_nothing() {
        let late = SqlResult { is_late: true, ..SqlResult::default() };
        assert_eq!(Wanted::default().mismatch(&SqlResult::default()), None);
        assert!(Wanted::default().mismatch(&late).is_some_and(|why| why.contains("still run")));
    }
}
