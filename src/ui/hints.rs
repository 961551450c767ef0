//! The last line: the keys that matter now, from `bindings::TABLE`. Unavailable ones are dimmed.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::model::{LabStage, Model};
use crate::ui::bindings::TABLE;
use crate::ui::bindings::binding::KeyBinding;
use crate::ui::view::View;
use crate::ui::{prose, widgets};

/// The last key (quit) is always shown, the others as far as they fit; a narrow screen shows only available ones.
pub(super) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    let placed = TABLE.iter().map(|row| (row.hint_position(model, view), row));
    let mut rows: Vec<(u8, &KeyBinding)> = placed.filter(|(position, _)| *position > 0).collect();
    rows.sort_by_key(|(position, _)| *position);
    let Some((_, quit)) = rows.pop() else { return };
    let quit = widgets::key_hint(quit.keys[0], quit.label, theme);
    let shown = rows.into_iter().filter(|_| model.shared.stage == LabStage::Live).filter_map(|(_, row)| {
        let is_available = row.unavailable_reason(model, view).is_none();
        if (row.continues_lesson() && model.shared.script.is_none()) || (!is_available && area.width < 120) {
            return None;
        }
        let hint = widgets::key_hint(row.keys[0], row.label(model, view), theme);
        Some(if is_available { hint } else { hint.map(|span| span.style(theme.dim.dim())) })
    });
    let mut line = widgets::hint_line(shown, usize::from(area.width).saturating_sub(prose::width_of(&quit)));
    line.extend(quit);
    widgets::line(buf, area, line);
}
