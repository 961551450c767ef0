//! The line below the terminals: what a DBA would have typed instead of the user's last key or command. `J` has all that
//! the lab has really sent.

use ratatui::text::Line;
use replab_cluster::command::Command;
use replab_cluster::journal::{Actor, EntryKind};
use replab_control::commands::by_hand::by_hand;
use replab_control::commands::examples::example;
use replab_control::commands::routing::group_named_by;
use replab_data::text::joined;
use replab_lab::{Lab, LabModel};

use crate::text::prose;
use crate::view::View;

/// Where the line is too long, it continues on one more row.
const MAX_ROWS: usize = 2;

/// Empty once the user has typed in a terminal again.
pub(crate) fn last_line(lab: &Lab, view: &View, width: usize) -> Vec<Line<'static>> {
    let Some(text) = last_text(lab, view) else {
        return Vec::new();
    };
    let mut rows = prose::wrap_plain(&text, width);
    if rows.len() > MAX_ROWS {
        let rest = rows.split_off(MAX_ROWS - 1);
        rows.push(rest.join(" "));
    }
    rows.iter()
        .map(|row| prose::clipped_line(row, view.theme.code, width))
        .collect()
}

fn last_text(lab: &Lab, view: &View) -> Option<String> {
    let entries = lab.shared.journal.entries_since(view.terminals.first_unseen_entry);
    let mut last = None;
    for entry in entries {
        match &entry.kind {
            EntryKind::Command(command) if entry.actor == Actor::User && command.is_work_on_servers() => {
                last = Some(command);
            }
            EntryKind::CommandFailed(command, _) if last == Some(command) => last = None,
            _ => {}
        }
    }

    let command = last?;
    let model = lab.group_at(group_named_by(lab, command).unwrap_or(view.group));
    typed_instead_of(command, model)
}

fn typed_instead_of(command: &Command, model: LabModel) -> Option<String> {
    let Some(by_hand) = by_hand(command, model.state()) else {
        return Some(format!("-- {}", example(command, model.state())?.replace('`', "")));
    };

    let node = &by_hand.lines.first()?.node;
    if by_hand.statements.is_empty() {
        let lines = by_hand
            .lines
            .iter()
            .map(|line| format!("{}$ {}", line.node, line.script));
        return Some(joined(lines, "   "));
    }
    Some(format!("{node}=# {};", by_hand.statements.join("; ")))
}
