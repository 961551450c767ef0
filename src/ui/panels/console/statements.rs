//! The user's statements with their results, as a read-only transcript. It leaves out what the lesson has run, and what a
//! task hides.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::command::CommandOrigin;
use replab_cluster::nodes::statements::{Statement, StatementState};
use replab_data::durations::format_micros;
use replab_data::names::LAB_DATABASE;
use replab_data::nodes::sql_result::SqlResult;
use replab_data::sql::on_one_line;
use replab_lab::Lab;

use crate::panels::terminal::render::describe_wait;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets::{self, spinner_frame};

/// The greatest width of a column of a result.
const WIDEST_COLUMN: usize = 48;
const COLUMN_GAP: &str = "  ";
const NULL: &str = "NULL";

pub(super) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    let theme = &view.theme;
    let inner = super::draw_title(buf, area, "SQL so far".to_owned(), false, theme);
    let scrolled_back = view.scroll_offset(Panel::Console);
    if scrolled_back > 0 {
        widgets::draw_top_corner_note(buf, area, span!(theme.warn; "scrolled back by {scrolled_back}").into());
    } else if view.medium.has_keys() {
        widgets::draw_top_corner_note(buf, area, span!(theme.key; "i hides").into());
    }

    let rows = usize::from(inner.height);
    let mut lines = last_lines(lab, inner.width.into(), rows + scrolled_back, theme);
    lines.truncate(rows);
    if lines.is_empty() {
        lines.push(Line::styled("No statement has been typed yet.", theme.dim));
    }
    widgets::lines(buf, inner, lines);
}

/// Shows older lines, or newer ones if `lines` is negative.
pub(super) fn scroll_back(lines: isize, area: Rect, lab: &Lab, view: &mut View) {
    let rows = usize::from(area.height.saturating_sub(1));
    let wanted = view.scroll_offset(Panel::Console).saturating_add_signed(lines);
    let available = last_lines(lab, area.width.into(), wanted + rows, &view.theme).len();
    view.scroll
        .insert(Panel::Console, wanted.min(available.saturating_sub(rows)));
}

/// At most the last `count` lines for this width.
fn last_lines(lab: &Lab, width: usize, count: usize, theme: &Theme) -> Vec<Line<'static>> {
    let is_shown = |statement: &&Statement| {
        let is_users = matches!(statement.origin, CommandOrigin::User | CommandOrigin::External(_));
        is_users && !lab.shared.lesson.hides_statement(statement)
    };
    let latest_first = lab.shared.statements.iter().rev().filter(is_shown);
    let lines = latest_first.flat_map(|statement| statement_lines(statement, lab, width, theme).into_iter().rev());

    let mut lines: Vec<Line> = lines.take(count).collect();
    lines.reverse();
    lines
}

fn statement_lines(statement: &Statement, lab: &Lab, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let database = statement.other_database().unwrap_or(LAB_DATABASE);
    let typed = [
        span!(theme.dim; "{database}@{}=# ", statement.sql.node),
        span!(theme.strong; "{};", prose::collapse_whitespace(&on_one_line(&statement.sql.text))),
    ];
    let mut lines = prose::wrap_spans(&typed, width, 4);
    let result = lab.shared.sql_results.get(&statement.op);
    if let Some(result) = result {
        lines.extend(result_lines(result, width, theme));
        let notices = result.notices.iter();
        lines.extend(notices.flat_map(|notice| prose::wrap(notice, theme.warn, width)));
    }

    let outcome = match (&statement.state, result) {
        (StatementState::Running, _) => describe_running(statement, lab, theme),
        (StatementState::Failed(why), _) => span!(theme.bad; "✖ {why}"),
        (StatementState::Answered(_), Some(result)) if !result.columns.is_empty() => span!("{}", count_rows(result)),
        (StatementState::Answered(tag), _) => span!("{tag}"),
    };
    let duration_us = match (&statement.execution, &statement.state) {
        (Some(execution), _) => Some(execution.duration_us),
        (None, StatementState::Running) => Some(lab.shared.now.ms_since(statement.started_at) * 1_000),
        (None, _) => None,
    };
    let duration = duration_us.map_or_default(|us| format!(" · {}", format_micros(us)));
    lines.extend(prose::wrap_spans(
        &[outcome, Span::styled(duration, theme.info)],
        width,
        2,
    ));
    let details = result.iter().flat_map(|result| &result.error_details);
    lines.extend(details.flat_map(|detail| prose::wrap(detail, theme.bad, width)));
    lines
}

/// What a statement without an answer is waiting for.
fn describe_running(statement: &Statement, lab: &Lab, theme: &Theme) -> Span<'static> {
    let node = &statement.sql.node;
    let model = lab.group_at(lab.group_index_of_node(node).unwrap_or_default());
    let wait = model.wait_of_statement(statement);
    let wordings = wait.map_or_default(|wait| describe_wait(wait, node, model, theme));
    let running = || span!(theme.info; "{} running", spinner_frame(lab.shared.now));
    wordings.into_iter().next().unwrap_or_else(running)
}

fn count_rows(result: &SqlResult) -> String {
    let shown = metrics::plural(result.rows.len(), "row");
    if result.more > 0 {
        format!("{shown} shown, {} more", metrics::format_count(result.more))
    } else {
        shown
    }
}

fn cell(value: Option<&String>, width: usize, theme: &Theme) -> Span<'static> {
    let (text, style) = value.map_or((NULL, theme.dim), |text| (text.as_str(), Style::new()));
    Span::styled(padded(text, width), style)
}

fn padded(text: &str, width: usize) -> String {
    let text = prose::clip(text, width);
    let padding = " ".repeat(width.saturating_sub(prose::width(&text)));
    format!("{text}{padding}{COLUMN_GAP}")
}

/// A table, or one line for each value if that is too wide, as with psql's `\x auto`.
fn result_lines(result: &SqlResult, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let widest = if result.columns.len() == 1 {
        width
    } else {
        WIDEST_COLUMN
    };
    let width_of_column = |(index, name): (usize, &String)| {
        let values = result.rows.iter().filter_map(|row| row.get(index));
        let widths = values.map(|value| prose::width(value.as_deref().unwrap_or(NULL)));
        widths.fold(prose::width(name), usize::max).min(widest)
    };
    let widths: Vec<usize> = result.columns.iter().enumerate().map(width_of_column).collect();
    if widths.is_empty() {
        return Vec::new();
    }
    if widths.iter().sum::<usize>() + (widths.len() - 1) * COLUMN_GAP.len() > width {
        return expanded_lines(result, width, theme);
    }

    let names = result.columns.iter().zip(&widths);
    let mut lines = vec![Line::from_iter(
        names.map(|(name, width)| Span::styled(padded(name, *width), theme.title)),
    )];
    for row in &result.rows {
        let values = row.iter().zip(&widths);
        lines.push(
            values
                .map(|(value, width)| cell(value.as_ref(), *width, theme))
                .collect(),
        );
    }
    lines
}

fn expanded_lines(result: &SqlResult, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let names = result.columns.iter().map(|name| prose::width(name));
    let name_width = names.max().unwrap_or_default().min(width / 2);
    let value_width = width.saturating_sub(name_width + COLUMN_GAP.len());

    let mut lines = Vec::new();
    for (number, row) in (1..).zip(&result.rows) {
        lines.push(Line::styled(format!("-[ row {number} ]-"), theme.dim));
        for (name, value) in result.columns.iter().zip(row) {
            let name = Span::styled(padded(name, name_width), theme.title);
            lines.push(line![name, cell(value.as_ref(), value_width, theme)]);
        }
    }
    lines
}
