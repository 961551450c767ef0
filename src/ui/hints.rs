//! The last line: the keys that matter now, from `bindings::TABLE`. Those that can't act now are dimmed.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use ratatui::text::{Line, Span};

use crate::model::{Model, Stage};
use crate::ui::bindings::TABLE;
use crate::ui::bindings::row::Row;
use crate::ui::theme::Theme;
use crate::ui::view::View;
use crate::ui::{prose, widgets};

/// The key with the last place (quit) is always shown, the others as far as they fit; on a narrow screen only those that can act.
pub(super) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    let live = model.shared.stage == Stage::Live;
    let placed = TABLE.iter().map(|row| (row.place(model, view), row));
    let mut rows: Vec<(u8, &Row)> = placed.filter(|(place, _)| *place > 0).collect();
    rows.sort_by_key(|(place, _)| *place);
    let rows: Vec<&Row> = rows.into_iter().map(|(_, row)| row).collect();
    let (last, rest) = rows.split_last().map_or((None, &rows[..]), |(last, rest)| (Some(*last), rest));
    let room = usize::from(area.width).saturating_sub(1 + last.map_or(0, |r| width(r, r.label)));
    let mut spans = vec![Span::raw(" ")];
    let mut used = 0;
    for row in rest {
        let why = row.why_not(model, view);
        let lesson = row.hint == 1;
        if (lesson && model.shared.script.is_none())
            || (why.is_some() && (area.width < 120 || !live))
            || (!live && row.hint < 17)
        {
            continue;
        }
        let label = row.label(model, view);
        if used + width(row, label) > room {
            break;
        }
        used += width(row, label);
        spans.extend(hint(row, label, why.is_none(), theme));
    }
    if let Some(row) = last {
        spans.extend(hint(row, row.label, true, theme));
    }
    widgets::lines(buf, area, [Line::from(spans)]);
}

fn width(row: &Row, label: &str) -> usize {
    prose::width(&row.keys[0].to_string()) + prose::width(label) + 3
}

fn hint(row: &Row, label: &str, can: bool, theme: &Theme) -> [Span<'static>; 2] {
    let (key, word) = if can { (theme.key, Style::new()) } else { (off(theme.dim), off(theme.dim)) };
    [Span::styled(row.keys[0].to_string(), key), Span::styled(format!(" {label}  "), word)]
}

fn off(dim: Style) -> Style {
    dim.add_modifier(Modifier::DIM)
}
