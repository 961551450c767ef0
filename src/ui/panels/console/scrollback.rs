//! What the console shows above its prompt: the user's statements with their results, and the real statements behind the
//! user's keys and lab commands. It leaves out what the lesson has run, and what a task hides.

use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_model::cluster::command::Command;
use replab_model::cluster::journal::{Actor, EntryKind};
use replab_model::cluster::nodes::sql_result::SqlResult;
use replab_model::cluster::nodes::statements::{Statement, StatementState};
use replab_model::lessons::script::Script;
use replab_model::vocabulary::text::{joined, shell_quote_if_needed};
use replab_model::{ExactStep, Lab};

use crate::screen::header::headline::describe_awaited;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::widgets::spinner_frame;

/// The greatest width of a column of a result.
const WIDEST_COLUMN: usize = 48;
const COLUMN_GAP: &str = "  ";
const NULL: &str = "NULL";

/// At most the last `count` lines for this width, from the journal's entry `first_entry` on.
pub(crate) fn last_lines(
    lab: &Lab,
    first_entry: usize,
    (width, count): (usize, usize),
    theme: &Theme,
) -> Vec<Line<'static>> {
    let journal = &lab.shared.journal;
    let hidden = lab.shared.lesson().map(Script::hidden_journal_entries);
    let numbered = (first_entry..journal.total_entries_written())
        .rev()
        .zip(journal.entries().rev());

    let mut lines = Vec::new();
    for (number, entry) in numbered {
        let is_users = matches!(entry.actor, Actor::User | Actor::External);
        let is_hidden = hidden.as_ref().is_some_and(|hidden| hidden.contains(number));
        let EntryKind::Command(command) = &entry.kind else {
            continue;
        };
        if !is_users || is_hidden {
            continue;
        }

        let own = if command.sql().is_some() {
            let statement = lab
                .shared
                .statements
                .iter()
                .rfind(|statement| statement.entry == number);
            statement.map_or_default(|statement| statement_lines(statement, lab, width, theme))
        } else {
            command_lines(command, journal.steps_of_entry(number), width, theme)
        };
        lines.extend(own.into_iter().rev());
        if lines.len() >= count {
            break;
        }
    }

    lines.truncate(count);
    lines.reverse();
    lines
}

fn prompted(prompt: String, text: &str, style: Style, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let spans = [
        Span::styled(prompt, theme.dim),
        Span::styled(prose::collapse_whitespace(text), style),
    ];
    prose::wrap_spans(&spans, width, 4)
}

/// Nothing for a command that has sent nothing.
fn command_lines(command: &Command, steps: &[ExactStep], width: usize, theme: &Theme) -> Vec<Line<'static>> {
    if steps.is_empty() {
        return Vec::new();
    }

    let mut lines = vec![prose::clipped_line(&format!("-- {command}"), theme.dim, width)];
    for step in steps {
        lines.extend(match step {
            ExactStep::Sql { node, text } => prompted(format!("{node}=# "), text, theme.code, width, theme),
            ExactStep::Program { node, argv } => {
                let line = joined(argv.iter().map(|argument| shell_quote_if_needed(argument)), " ");
                prompted(format!("{node}$ "), &line, theme.code, width, theme)
            }
            ExactStep::Engine(text) => prompted("$ ".to_owned(), text, theme.code, width, theme),
            ExactStep::File { .. } | ExactStep::Note(_) | ExactStep::RealWorld(_) => {
                prompted("-- ".to_owned(), &step.to_string(), theme.dim, width, theme)
            }
        });
    }
    lines
}

fn statement_lines(statement: &Statement, lab: &Lab, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let prompt = format!("{}=# ", statement.sql.node);
    let mut lines = prompted(prompt, &statement.sql.text, theme.strong, width, theme);
    let result = lab.shared.sql_results.get(&statement.op);
    if let Some(result) = result {
        lines.extend(result_lines(result, width, theme));
        let notices = result.notices.iter();
        lines.extend(notices.flat_map(|notice| prose::wrap(notice, theme.warn, width)));
    }

    let outcome = match (&statement.state, result) {
        (StatementState::Running, _) => describe_wait(statement, lab, theme),
        (StatementState::Failed(why), _) => span!(theme.bad; "✖ {why}"),
        (StatementState::Answered(_), Some(result)) if !result.columns.is_empty() => span!("{}", count_rows(result)),
        (StatementState::Answered(tag), _) => span!("{tag}"),
    };
    let duration_us = match (&statement.execution, &statement.state) {
        (Some(execution), _) => Some(execution.duration_us),
        (None, StatementState::Running) => Some(lab.shared.now.ms_since(statement.started_at) * 1_000),
        (None, _) => None,
    };
    let duration = duration_us.map_or_default(|us| format!(" · {}", metrics::format_micros(us)));
    lines.extend(prose::wrap_spans(
        &[outcome, Span::styled(duration, theme.info)],
        width,
        2,
    ));
    lines
}

/// What a statement without an answer is waiting for.
fn describe_wait(statement: &Statement, lab: &Lab, theme: &Theme) -> Span<'static> {
    let node = &statement.sql.node;
    let model = lab.group_at(lab.group_index_of_node(node).unwrap_or_default());
    if !model.is_waiting_for_standby(statement) {
        let spinner = spinner_frame(lab.shared.now);
        return match model.lock_awaited_by(statement) {
            Some(lock) => {
                span!(theme.warn; "{spinner} sessions are waiting for a lock that process {} holds", lock.pid)
            }
            None => span!(theme.info; "{spinner} running"),
        };
    }

    let hidden = lab.shared.disclosure();
    let awaited = match describe_awaited(model) {
        _ if model.write_target_name() != Some(node) || hidden.hides_preparation => "a synchronous standby".to_owned(),
        (awaited, Some(reason)) if !hidden.hides_faults => format!("{awaited}, {reason}"),
        (awaited, _) => awaited,
    };
    span!(theme.bad; "■ the commit is waiting for {awaited}")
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
