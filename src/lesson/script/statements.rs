//! The SQL that a lesson has run, and the text that it belongs to.

use std::ops::Range;

use replab_cluster::command::{Command, ShellLine};
use replab_data::action::Sql;
use replab_data::{NodeName, OpId};
use serde::{Deserialize, Serialize};

use crate::script::{Script, Step, StepId, StepKind, TranscriptEntry};

/// SQL that a step has run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LessonStatement {
    pub step: StepId,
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
        let (Some(&op), Some(step)) = (ops.first(), self.current_step_id()) else {
            return;
        };

        self.playback.has_unwatched_sql = true;
        let earlier_steps = ..self.playback.at;
        self.playback.statements.retain(|statement| {
            let is_earlier = self.step_ids.is_within(statement.step, earlier_steps);
            is_earlier || (statement.step == step && statement.sql != *sql)
        });
        self.playback.statements.push(LessonStatement {
            step,
            op,
            sql: sql.clone(),
        });
    }

    /// The same for the learner's SQL in a turn, of which only the last attempt stays.
    pub(crate) fn record_learners_sql(&mut self, command: &Command, ops: &[OpId]) {
        if command.sql().is_some()
            && let Some(step) = self.current_step_id()
        {
            self.playback.statements.retain(|statement| statement.step != step);
            self.record_sql(command, ops);
        }
    }

    /// The statements that ran between the previous text and the one on the screen. A question shows none: they could
    /// answer it, so they come with the answer. A task shows none either: its preparation would give the cause away.
    pub fn statements_before_shown_text(&self) -> impl Iterator<Item = &LessonStatement> {
        let steps = self.steps_behind_shown_text();
        let statements = self.playback.statements.iter();
        statements.filter(move |statement| self.step_ids.is_within(statement.step, steps.clone()))
    }

    /// The log lines that the lesson has expected and found for the text on the screen, each with its node.
    pub fn log_lines_before_shown_text(&self) -> impl Iterator<Item = (&NodeName, &str)> {
        self.steps_behind_shown_text().filter_map(|at| {
            let StepKind::Expect { condition, .. } = &self.steps[at].kind else {
                return None;
            };
            let line = self.playback.results.get(at)?.log_line.as_deref()?;
            Some((condition.node()?, line))
        })
    }

    /// The results of the commands that were meant to fail for the text on the screen. Each ends with the error.
    pub fn refusals_before_shown_text(&self) -> impl Iterator<Item = &str> {
        self.steps_behind_shown_text().filter_map(|at| {
            let step = &self.steps[at];
            let result = self.playback.results.get(at)?;
            let is_shown_anyway = step.has_own_sql() || step.runs_shell();
            (result.ok && step.refused.is_some() && !is_shown_anyway).then_some(result.detail.as_str())
        })
    }

    /// Whether the text on the screen explains an output that the text before it has asked for: as a question, a task or
    /// a turn, or with a command of its own. Any other output may be about a new subject.
    pub fn explains_output_of_previous_text(&self) -> bool {
        let Some(text) = self.displayed_text_index() else {
            return false;
        };
        if !matches!(self.steps[text].kind, StepKind::Observe(_) | StepKind::Reveal(_)) {
            return false;
        }
        let Some(previous) = self.steps[..text].iter().rposition(Step::is_text) else {
            return false;
        };

        let is_new = |entry: &&TranscriptEntry| self.step_ids.is_within(entry.step, previous + 1..);
        let mut typed = self.shown_transcript().into_iter().filter(is_new);
        let has_output = typed.any(|entry| !entry.output.trim().is_empty())
            || self.statements_before_shown_text().next().is_some()
            || self.log_lines_before_shown_text().next().is_some()
            || self.refusals_before_shown_text().next().is_some();
        let has_turn = self.steps[previous..text].iter().any(|step| step.by_learner);
        let kind = &self.steps[previous].kind;
        let is_asked_for = if let StepKind::Say(words) | StepKind::Observe(words) = kind {
            !ShellLine::all_in(words).is_empty()
        } else {
            matches!(kind, StepKind::Ask(_) | StepKind::Task(_))
        };
        has_output && (has_turn || is_asked_for) && previous + 1 < text
    }

    /// The steps whose results the text on the screen may show. An observation right after an answer shares its steps.
    pub fn steps_behind_shown_text(&self) -> Range<usize> {
        let Some(mut text) = self.displayed_text_index() else {
            return 0..0;
        };
        let is_question_or_task = matches!(self.steps[text].kind, StepKind::Ask(_) | StepKind::Task(_));
        if is_question_or_task || self.first_visible_journal_entry() != 0 {
            return 0..0;
        }
        if let [.., previous, shown] = &self.steps[..=text]
            && matches!(
                (&previous.kind, &shown.kind),
                (StepKind::Reveal(_), StepKind::Observe(_))
            )
        {
            text -= 1;
        }

        let is_text_but_no_question =
            |at: &usize| self.steps[*at].is_text() && !matches!(self.steps[*at].kind, StepKind::Ask(_));
        (0..text).rev().find(is_text_but_no_question).unwrap_or(0)..text
    }
}
