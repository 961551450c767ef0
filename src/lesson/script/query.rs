//! SQL that a lesson runs, and the result that it expects.

use replab_data::action::Sql;
use replab_data::nodes::sql_result::{SqlResult, format_first_rows, rows_as_text};
use replab_data::{OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::script::{Script, Step, StepProgress};

/// SQL that a lesson runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LessonQuery {
    /// The statements, and where they run.
    pub sql: Sql,
    /// Whether the lesson continues while it runs.
    pub background: bool,
    /// How long it is repeated until the result is right; None: it runs once.
    pub within_ms: Option<u64>,
    pub expected: ExpectedResult,
}

/// The expected result. A field that is None allows anything, except `error`: without it, the statement must not fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedResult {
    /// Exactly these rows, as text; a null value is written as `NULL`.
    pub rows: Option<Vec<Vec<String>>>,
    /// This SQLSTATE.
    pub error: Option<String>,
    /// A notice or warning that contains this text.
    pub notice: Option<String>,
}

impl ExpectedResult {
    /// What is wrong with a result, if something is.
    pub(crate) fn describe_mismatch(&self, actual: &SqlResult) -> Option<String> {
        match (&self.error, &actual.error) {
            (None, Some((state, message))) => return Some(format!("SQLSTATE {state}: {message}")),
            (Some(expected), None) => return Some(format!("no error, where SQLSTATE {expected} was expected")),
            (Some(expected), Some((state, message))) if expected != state => {
                return Some(format!("SQLSTATE {state} ({message}), where {expected} was expected"));
            }
            (None, None) if actual.timed_out => {
                return Some("no answer: the statement may still be running".to_owned());
            }
            _ => {}
        }

        if let Some(part) = &self.notice
            && !actual.notices.iter().any(|n| n.contains(part))
        {
            let notices = if actual.notices.is_empty() {
                "none".to_owned()
            } else {
                actual.notices.join("; ")
            };
            return Some(format!("no notice with \"{part}\"; there was {notices}"));
        }

        let rows = self.rows.as_ref()?;
        let found = rows_as_text(actual);
        (found != *rows || actual.more > 0).then(|| {
            format!(
                "rows {}, where {} was expected",
                format_first_rows(&found),
                format_first_rows(rows)
            )
        })
    }
}

impl Script {
    /// Whether the current step is retrying its statement.
    pub(crate) fn is_retrying(&self) -> bool {
        self.current_step().and_then(Step::query).is_some() && self.playback.progress.command_or_attempt_index() > 0
    }

    /// Whether this is not the answer that the current step waits for, and there is time for another try.
    pub fn should_retry(&self, op: OpId, actual: &SqlResult, now: Stamp) -> bool {
        let Some(query) = self.current_step().and_then(Step::query) else {
            return false;
        };

        let StepProgress::Running {
            ops: Some(ops), since, ..
        } = &self.playback.progress
        else {
            return false;
        };

        let has_time = query.within_ms.is_some_and(|ms| now.ms_since(*since) < ms);
        has_time && ops.contains(&op) && query.expected.describe_mismatch(actual).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_statement_is_a_mismatch() {
        let late = SqlResult {
            timed_out: true,
            ..SqlResult::default()
        };
        assert_eq!(ExpectedResult::default().describe_mismatch(&SqlResult::default()), None);
        assert!(
            ExpectedResult::default()
                .describe_mismatch(&late)
                .is_some_and(|why| why.contains("still be running"))
        );
    }
}
