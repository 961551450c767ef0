//! The column beside the primaries' bars with the row that a conflict is about: each server's value of it.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_cluster::primaries::conflict_row::ConflictRow;
use replab_data::Stamp;
use replab_lab::{Lab, LabModel};

use super::Row;
use crate::marks;
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets::draw_text_at;

const NOT_COMPARED: &str = "not compared";
const NO_ROW: &str = "no such row";
/// Columns between the bars and the mark, and from there to the value.
const MARGIN: u16 = 1;
const INDENT: u16 = MARGIN + 2;
/// After this long, the heading says when the row was read.
const LIVE_MS: u64 = 10_000;

/// A lesson may ask what became of the row.
pub(super) fn row_to_show(lab: &Lab) -> Option<ConflictRow> {
    if lab.script().is_some() {
        return None;
    }
    lab.shared.current_conflict_row()
}

/// The columns that it takes in a drawing of this width.
pub(super) fn width(lab: &Lab, conflict: &ConflictRow, whole: u16) -> u16 {
    let values = lab.shared.values_of_conflict_row(conflict).into_values();
    let values = values.flatten().map(|value| prose::width(&value));
    let widest = values.fold("row 10 at 00:00".len(), usize::max);
    (widest.min(usize::from(whole / 4)) as u16) + INDENT
}

pub(super) fn draw_heading(buf: &mut Buffer, area: Rect, conflict: &ConflictRow, now: Stamp, theme: &Theme) {
    let row = format!("row {}", conflict.key);
    let time = if now.ms_since(conflict.at) < LIVE_MS {
        String::new()
    } else {
        format!(" at {}", conflict.at.format_elapsed())
    };
    let width = usize::from(area.width.saturating_sub(INDENT));
    let text = prose::clip(&row, width.saturating_sub(time.len())) + &time;
    draw_text_at(buf, area, area.x + INDENT, area.y, &text, theme.dim);
}

/// Only primaries are read.
pub(super) fn draw_value(buf: &mut Buffer, row: &Row, model: LabModel, conflict: &ConflictRow, theme: &Theme) {
    let values = model.shared.values_of_conflict_row(conflict);
    let (mark, text, style) = match model.group_name.as_ref().and_then(|group| values.get(group)) {
        Some(value) if row.has_origins => {
            let value = value.as_deref().unwrap_or(NO_ROW);
            if conflict.differs() {
                (marks::DIFFERS, value, theme.warn.bold())
            } else {
                ('=', value, theme.strong)
            }
        }
        _ => (' ', NOT_COMPARED, theme.dim),
    };

    let area = row.areas.conflict;
    let text = prose::clip(text, area.width.saturating_sub(INDENT).into());
    draw_text_at(buf, area, area.x + MARGIN, area.y, &format!("{mark} {text}"), style);
}
