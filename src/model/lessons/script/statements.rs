//! The SQL that a lesson has run, and the text that it belongs to.

use serde::{Deserialize, Serialize};

use crate::model::OpId;
use crate::model::commands::{Command, Sql};
use crate::model::lessons::script::{Script, StepKind};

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
    pub(in crate::model) fn record_sql(&mut self, command: &Command, ops: &[OpId]) {
        let (Some(sql), Some(&op)) = (command.sql(), ops.first()) else {
            return;
        };
        let step = self.at;
        self.statements
            .retain(|one| one.step < step || (one.step == step && one.sql != *sql));
        self.statements.push(LessonStatement {
            step,
            op,
            sql: sql.clone(),
        });
    }

    /// What ran between the text before and the one on the screen. A question has none: it could be answered by what ran before it,
    /// so that comes with the answer. A task has none either: its preparation gives the cause away.
    pub fn statements_before_shown_text(&self) -> &[LessonStatement] {
        let asks_or_hides = |at: usize| matches!(self.steps[at].kind, StepKind::Ask(_) | StepKind::Task(_));
        let Some(text) = self
            .displayed_text_index()
            .filter(|at| !asks_or_hides(*at) && self.first_visible_journal_entry() == 0)
        else {
            return &[];
        };
        let is_read = |at: &usize| self.steps[*at].is_text() && !matches!(self.steps[*at].kind, StepKind::Ask(_));
        let after = (0..text).rev().find(is_read).unwrap_or(0);
        let position = |step| self.statements.partition_point(|one| one.step < step);
        self.statements.get(position(after)..position(text)).unwrap_or_default()
    }
}
