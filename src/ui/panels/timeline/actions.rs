//! The user's actions, as marks on the timeline.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_cluster::command::Command;
use replab_cluster::journal::{Actor, JournalEntry};
use replab_data::sync_rule::SyncRule;
use replab_data::time_axis::TimeAxis;
use replab_lab::LabModel;

use crate::text::prose;
use crate::theme::Theme;
use crate::widgets::draw_text_at;

const MAX_LABEL_WIDTH: usize = 20;

/// Each mark has as many words of its command as fit before the next mark. The newest has its label on the left if
/// there is no room on the right yet.
pub(super) fn render(buf: &mut Buffer, line: Rect, axis: TimeAxis, model: LabModel, theme: &Theme) {
    let start = axis.period().start;
    let entries = model.shared.journal.entries().rev();
    let recent = entries.take_while(|entry| entry.at >= start);

    // The columns from here on are taken.
    let mut limit = usize::from(line.width);
    let mut marks = Vec::from_iter(recent.filter_map(|entry| Some((axis.column(entry.at)?, action_of(entry)?))));
    // A command for a region has an entry for each of its servers.
    marks.dedup();
    let mut marks = marks.into_iter().peekable();
    while let Some((column, command)) = marks.next() {
        if column >= limit {
            continue;
        }

        let label = label(command);
        let whole = prose::fitting_words(&label, MAX_LABEL_WIDTH);
        let mut write = |column: usize, text: &str, style| {
            draw_text_at(buf, line, line.x + column as u16, line.y, text, style);
        };
        write(column, "▾", theme.key);

        let on_right = prose::fitting_words(whole, (limit - column).saturating_sub(2));
        let on_right = on_right.trim_end_matches([' ', '|', '-', '>']);
        let previous_end = marks.peek().map_or(0, |(previous, _)| previous + 2);
        let fits_on_left = column >= previous_end + prose::width(whole);
        if on_right.is_empty() && limit == usize::from(line.width) && fits_on_left {
            limit = column - prose::width(whole);
            write(limit, whole, theme.info);
        } else {
            write(column + 1, on_right, theme.info);
            limit = column;
        }
    }
}

/// The command that an entry starts, unless it only looks at the cluster, or the lab gave it itself.
fn action_of(entry: &JournalEntry) -> Option<&Command> {
    let command = entry.given_command()?;
    (entry.actor != Actor::Lab && !command.facts().read_only).then(|| command.split_group().1)
}

/// The command as it is typed. Of a rule, the method and the number are enough, and of SQL or a program, the verb.
fn label(command: &Command) -> String {
    match command.requested_rule() {
        Some(SyncRule::First(count, _)) => format!("FIRST {count}"),
        Some(SyncRule::Any(count, _)) => format!("ANY {count}"),
        Some(SyncRule::Off) => "async".to_owned(),
        None if command.sql().is_some() => "sql".to_owned(),
        None if command.shell_script().is_some() => "shell".to_owned(),
        None => command.to_string(),
    }
}
