//! The SQL that a lesson has run, and the text that it belongs to.

use serde::{Deserialize, Serialize};

use crate::OpId;
use crate::cluster::command::{Command, Sql};
use crate::lessons::script::{Script, StepKind};

/// SQL that a step has run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LessonStatement {
    pub step: usize,
    /// The operation that has the answer.
    pub op: OpId,
    /// The statements, and where they ran.
    pub sql: Sql,
}

impl Script {
    /// Records the SQL of a command of the current step, for the text after it. A retry replaces the earlier attempt.
    pub(crate) fn record_sql(&mut self, command: &Command, ops: &[OpId]) {
        let Some(sql) = command.sql() else {
            return;
        };
        let Some(&op) = ops.first() else {
            return;
        };

        let step = self.at;
        self.statements
            .retain(|statement| statement.step < step || (statement.step == step && statement.sql != *sql));
        self.statements.push(LessonStatement {
            step,
            op,
            sql: sql.clone(),
        });
    }

    /// The statements that ran between the previous text and the one on the screen. A question shows none: they could
    /// answer it, so they come with the answer. A task shows none either: its preparation would give the cause away.
    pub fn statements_before_shown_text(&self) -> &[LessonStatement] {
        let Some(text) = self.displayed_text_index() else {
            return &[];
        };
        let is_question_or_task = matches!(self.steps[text].kind, StepKind::Ask(_) | StepKind::Task(_));
        if is_question_or_task || self.first_visible_journal_entry() != 0 {
            return &[];
        }

        let is_text_but_no_question =
            |at: &usize| self.steps[*at].is_text() && !matches!(self.steps[*at].kind, StepKind::Ask(_));
        let previous_text = (0..text).rev().find(is_text_but_no_question).unwrap_or(0);
        let position = |step| self.statements.partition_point(|statement| statement.step < step);
        self.statements
            .get(position(previous_text)..position(text))
            .unwrap_or_default()
    }
}
