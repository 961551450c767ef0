//! The row that the user has written: a mark at its place in each bar, and whether a read on that server finds it.

use ratatui::buffer::Buffer;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::work::marked_write::{MarkedWrite, Visibility};
use replab_lab::{Lab, LabModel};

use super::layout::BOXED;
use super::origins::Origins;
use super::{Common, Row, bar, server};
use crate::marks;
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets::{self, draw_text_at};

/// The columns for an answer beside the bars. With several groups, the heading says what it is about.
pub(super) fn width(lab: &Lab) -> u16 {
    match lab.shared.marked_write {
        None => 0,
        Some(_) if lab.group_count() > 1 => 15,
        Some(_) => 19,
    }
}

/// Its mark, its words from the longest form to the shortest, and their style.
fn appearance(visibility: Visibility, theme: &Theme) -> (char, &'static [&'static str], Style) {
    match visibility {
        Visibility::Visible => (
            marks::ROW_VISIBLE,
            &["your row is visible", "row is visible", "visible"],
            theme.good,
        ),
        Visibility::NotVisible => (
            marks::ROW_NOT_VISIBLE,
            &["your row isn't visible", "row not visible", "not visible"],
            theme.warn,
        ),
        Visibility::CommitWaiting => (
            marks::ROW_NOT_VISIBLE,
            &[
                "your row isn't visible while its commit waits",
                "row not visible",
                "not visible",
            ],
            theme.warn,
        ),
        Visibility::Lost => (
            marks::ROW_NOT_VISIBLE,
            &["your row is lost", "row is lost", "lost"],
            theme.bad,
        ),
        Visibility::Unknown => ('?', &["your row: unknown", "row: unknown", "unknown"], theme.dim),
    }
}

/// `model` is the row's group. The scales are those of its WAL, and of the primaries' bars.
pub(super) fn render(
    buf: &mut Buffer,
    row: &Row,
    model: LabModel,
    scales: (&Common, &Origins),
    lab: &Lab,
    theme: &Theme,
) {
    let Some(marked) = &lab.shared.marked_write else {
        return;
    };
    let source = lab.group_at(marked.group);
    let visibility = marked.visibility_on(row.node, source.state());
    let (mark, forms, style) = appearance(visibility, theme);

    let area = row.areas.answer;
    let texts = forms.iter().map(|words| format!(" {mark} {words} "));
    let text = prose::first_fitting(texts, area.width.into());
    let text = Line::styled(text.unwrap_or(format!(" {mark}")), style.not_bold());
    if row.areas.server.height >= BOXED {
        widgets::draw_right_aligned(buf, area, text);
    } else {
        widgets::line(buf, area, text);
    }

    let (common, origins) = scales;
    let x = if row.has_origins {
        origins.column_of_write(row.areas.bar, source, model, marked.sent_at, theme)
    } else if model.number == marked.group {
        column_in_wal(row, model, common, marked, visibility).map(|column| row.areas.bar.x + column)
    } else {
        None
    };
    let has_no_label = |x: &u16| {
        let cell = buf.cell((*x, row.bar_y()));
        cell.is_some_and(|cell| bar::is_part_of_bar(cell.symbol()))
    };
    if let Some(x) = x.filter(has_no_label) {
        // Where it isn't known whether a read finds the row, the mark only shows its place.
        let mark = if visibility == Visibility::Visible {
            marks::ROW_VISIBLE
        } else {
            marks::ROW_NOT_VISIBLE
        };
        let style = theme.base.patch(theme.strong).not_reversed();
        draw_text_at(buf, row.areas.bar, x, row.bar_y(), &mark.to_string(), style);
    }
}

/// None on a timeline that doesn't have the write. Its position is approximate, so the servers' answers correct it.
fn column_in_wal(
    row: &Row,
    model: LabModel,
    common: &Common,
    marked: &MarkedWrite,
    visibility: Visibility,
) -> Option<u16> {
    let shape = server::shape(row, common)?;
    let width = row.areas.bar.width;
    let end = common.scale.columns(marked.position.0, width);
    let is_on_its_timeline = row.node.history == marked.history;
    let has_overhang = shape.overhang > shape.received;

    let end = match visibility {
        _ if marked.is_lost(model.state()) && is_on_its_timeline && has_overhang => {
            end.clamp(shape.received + 1, shape.overhang)
        }
        Visibility::Visible => end.min(shape.overhang),
        _ if is_on_its_timeline && row.marks.extent?.end < marked.position => (shape.overhang + 1).max(end).min(width),
        _ if is_on_its_timeline => end,
        _ => return None,
    };
    end.checked_sub(1)
}
