//! The SQL that the lesson has run for its text, and what each server answered or logged.

use ratatui::macros::span;
use ratatui::text::{Line, Span};
use replab_data::NodeName;
use replab_data::nodes::sql_result::summarize_result;
use replab_lab::LabModel;
use replab_lesson::script::Script;

use crate::panels::lesson::mentions::Mentions;
use crate::text::prose::{self, collapse_whitespace};
use crate::theme::Theme;
use crate::widgets::rows::{Importance, Mark, Shortfall, fit};

/// A statement, and its answer from each server that was asked.
#[derive(PartialEq)]
struct StatementRow<'a> {
    statement: &'a str,
    answers: Vec<NodeResult<'a>>,
}

#[derive(PartialEq)]
struct NodeResult<'a> {
    node: &'a NodeName,
    text: String,
    is_error: bool,
    /// Whether it has rows or notices; else it only says that the statement was carried out.
    has_rows: bool,
}

/// SQL that ran for a text, for readers elsewhere than on the screen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutedSql {
    pub statement: String,
    /// Who answered, with what, and whether it is an error.
    pub answers: Vec<(String, String, bool)>,
}

pub(super) fn executed_statements(script: &Script, model: LabModel) -> Vec<ExecutedSql> {
    let answer = |answer: &NodeResult<'_>| (answer.node.to_string(), answer.text.clone(), answer.is_error);
    let to_executed = |row: StatementRow| ExecutedSql {
        statement: row.statement.trim().into(),
        answers: row.answers.iter().map(answer).collect(),
    };
    statement_rows(script, model).into_iter().map(to_executed).collect()
}

/// The same statement on several servers is one row, and so is one that got the same answer twice. Answers that a reset
/// has dropped are left out.
fn statement_rows<'a>(script: &'a Script, model: LabModel) -> Vec<StatementRow<'a>> {
    let mut rows: Vec<StatementRow<'a>> = Vec::new();
    for executed in script.statements_before_shown_text() {
        let node = &executed.sql.node;
        let statement = executed.sql.text.as_str();
        let answer = match model.shared.sql_results.get(&executed.op) {
            Some(result) => {
                let is_empty = result.error.is_none() && !result.columns.is_empty() && result.rows.is_empty();
                let text = if is_empty {
                    "no rows".to_owned()
                } else {
                    collapse_whitespace(&summarize_result(result))
                };

                NodeResult {
                    node,
                    text,
                    is_error: result.error.is_some(),
                    has_rows: !result.columns.is_empty() || !result.notices.is_empty(),
                }
            }
            None if model.shared.ops.contains_key(&executed.op) => NodeResult {
                node,
                text: "no answer yet".to_owned(),
                is_error: false,
                has_rows: true,
            },
            None => continue,
        };

        if let Some(last) = rows.last_mut()
            && last.statement == statement
            && last.answers.iter().all(|earlier| earlier.node != node)
        {
            last.answers.push(answer);
        } else {
            let row = StatementRow {
                statement,
                answers: vec![answer],
            };
            rows.retain(|earlier| *earlier != row);
            rows.push(row);
        }
    }
    rows
}

/// The statements with their answers, in at most `max_lines`. When space is short, statements are clipped before
/// their answers, and statements without rows are the first to be left out.
pub(super) fn statement_lines(
    script: &Script,
    model: LabModel,
    (width, max_lines): (usize, usize),
    theme: &Theme,
) -> (Vec<Line<'static>>, Shortfall) {
    let mut rows = statement_rows(script, model);
    rows.extend(script.log_lines_before_shown_text().map(|(node, line)| StatementRow {
        statement: "log",
        answers: vec![NodeResult {
            node,
            text: collapse_whitespace(line),
            is_error: true,
            has_rows: false,
        }],
    }));
    let whole: Vec<Line<'static>> = rows.iter().flat_map(|row| row.full_lines(width, theme)).collect();
    if whole.len() <= max_lines {
        return (whole, 0);
    }

    let mentions = Mentions::in_current_lesson(model);
    let ages = (0..rows.len()).rev();
    let ranked: Vec<_> = rows
        .iter()
        .zip(ages)
        .map(|(row, age)| (row.importance(age, rows.len(), &mentions), row))
        .collect();

    // The rest of an error matters more than a statement without a result.
    let essential = ranked
        .iter()
        .filter(|(importance, _)| importance.is_essential())
        .count();
    let first_error = rows.iter().find(|row| row.has_error());
    let reserved = first_error.map_or(0, |row| row.full_lines(width, theme).len().saturating_sub(1));
    let height = if essential + reserved <= max_lines {
        max_lines - reserved
    } else {
        max_lines
    };
    let fitted = fit(ranked, height, 0, Mark::Elsewhere);

    // The lines that are left over show errors in full.
    let mut spare_lines = max_lines - fitted.shown.len();
    let mut lines = Vec::new();
    for row in &fitted.shown {
        let full = row.full_lines(width, theme);
        let extra_lines = full.len().saturating_sub(1);
        if row.has_error() && extra_lines <= spare_lines {
            spare_lines -= extra_lines;
            lines.extend(full);
        } else {
            lines.push(row.clipped_line(width, theme));
        }
    }
    if fitted.shortfall > 0
        && let Some(last) = lines.last_mut()
    {
        prose::end_in_mark(last, &format!("  ▼ {} more", fitted.shortfall), width);
    }
    (lines, fitted.shortfall)
}

impl StatementRow<'_> {
    fn has_error(&self) -> bool {
        self.answers.iter().any(|answer| answer.is_error)
    }

    /// `age` is how many of the `count` rows follow it. A bare "t" is usually the lesson's check that it can go on.
    fn importance(&self, age: usize, count: usize, mentions: &Mentions) -> Importance {
        let is_check = age > 0 && self.answers.iter().all(|answer| answer.text == "t");
        let verb = self.statement.split_whitespace().next().unwrap_or_default();
        if is_check {
            Importance::Detail(count + age)
        } else if self.has_error() || self.answers.iter().any(|answer| answer.has_rows) {
            Importance::Essential(age)
        } else if mentions.contains(verb) {
            Importance::Detail(age)
        } else {
            Importance::Detail(2 * count + age)
        }
    }

    /// The spans before the statement and those after it. The name of a single server stands before the statement;
    /// those of several stand before their answers.
    fn statement_and_answer_spans(&self, theme: &Theme) -> (Vec<Span<'static>>, Vec<Span<'static>>) {
        let mut before = Vec::new();
        let mut after = vec![Span::styled("→ ", theme.dim)];
        for (n, answer) in self.answers.iter().enumerate() {
            if n > 0 {
                after.push(Span::raw("   "));
            }

            let name = span!(theme.key; "{}: ", answer.node);
            if self.answers.len() == 1 {
                before.push(name);
            } else {
                after.push(name);
            }

            // A function that returns void gives an empty value.
            let text = if answer.text.is_empty() {
                "(empty)".to_owned()
            } else {
                answer.text.clone()
            };
            let style = if answer.is_error { theme.warn } else { theme.strong };
            after.push(Span::styled(text, style));
        }
        (before, after)
    }

    /// In one line, or with the answer on a line of its own.
    fn full_lines(&self, width: usize, theme: &Theme) -> Vec<Line<'static>> {
        let (mut all, after) = self.statement_and_answer_spans(theme);
        all.push(Span::styled(collapse_whitespace(self.statement), theme.code));
        if prose::width_of(&all) + prose::width_of(&after) < width {
            all.push(Span::raw(" "));
            all.extend(after);
            return vec![Line::from(all)];
        }

        if prose::width_of(&all) < width / 5 {
            return prose::wrap_spans(&[all, vec![Span::raw(" ")], after].concat(), width, 4);
        }

        let below: Vec<Span<'_>> = std::iter::once(Span::raw("  ")).chain(after).collect();
        let mut lines = prose::wrap_spans(&all, width, 4);
        lines.extend(prose::wrap_spans(&below, width, 4));
        lines
    }

    /// In one line, cut short. Of an error the code is enough.
    fn clipped_line(&self, width: usize, theme: &Theme) -> Line<'static> {
        let (mut all, after) = self.statement_and_answer_spans(theme);
        let taken = prose::width_of(&all) + prose::width_of(&after);
        let min_statement_width = if self.has_error() { width / 2 } else { width / 5 };
        let statement_width = width.saturating_sub(taken + 1).max(min_statement_width);

        let statement = prose::clip(&collapse_whitespace(self.statement), statement_width);
        all.push(Span::styled(statement + " ", theme.code));
        all.extend(after);
        let mut line = Line::from(all);
        if line.width() > width {
            prose::end_in_ellipsis(&mut line, width);
        }
        line
    }
}

/// The statements to be copied, each with its servers in a comment; None where the lesson shows none.
pub(crate) fn to_copy(model: LabModel) -> Option<String> {
    let rows = statement_rows(model.script()?, model);
    if rows.is_empty() {
        return None;
    }

    let with_comment = |row: &StatementRow<'_>| {
        let nodes: Vec<&str> = row.answers.iter().map(|answer| answer.node.as_str()).collect();
        let statement = row.statement.trim_end_matches([';', ' ', '\n']);
        format!("-- on {}\n{statement};", nodes.join(", "))
    };
    Some(rows.iter().map(with_comment).collect::<Vec<_>>().join("\n"))
}
