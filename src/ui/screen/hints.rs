//! The last line. In a lesson, it has the step's keys, and offers none that would be refused. A sandbox has its own.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Span;
use replab_cluster::LabStage;
use replab_lab::LabModel;
use replab_lesson::script::Script;

use crate::input::bindings::binding::KeyBinding;
use crate::input::bindings::lesson_keys::{allows_any_key, lesson_keys};
use crate::input::bindings::{TABLE, binding_for};
use crate::input::keys::Key;
use crate::text::prose;
use crate::view::View;
use crate::widgets;

mod sandbox;

/// A key, and what the line says about it.
type Hint = [Span<'static>; 2];

/// The keys at the end of the line, which are shown however narrow it is.
const LAST: [Key; 2] = [Key::Char(':'), Key::Char('q')];

/// Draws the keys of `LAST`, and as many others as fit. Until the lab is live, only quitting is offered.
pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) {
    let is_live = model.shared.stage == LabStage::Live;
    if is_live && model.script().is_none() {
        return sandbox::render(buf, area, model, view);
    }

    let last_keys = if is_live && !view.shows_earlier_text {
        &LAST[..]
    } else {
        &LAST[1..]
    };
    let rows = last_keys.iter().filter_map(|key| binding_for(*key));
    let last: Vec<Span> = rows
        .filter_map(|row| binding_hint(row, model, view))
        .flatten()
        .collect();

    // The two blanks after the last key may be cut off.
    let available = (usize::from(area.width) + 2).saturating_sub(prose::width_of(&last));
    let hints = match model.script() {
        Some(script) if is_live => Some(lesson_hints(script, model, view)),
        _ => None,
    };
    let mut line = widgets::hint_line(hints.into_iter().flatten(), available);
    line.extend(last);
    widgets::line(buf, area, line);
}

/// What leads on from here, and then the table's other keys. Each of those is built only when it is asked for, because
/// checking whether a key is available takes time.
fn lesson_hints<'a>(script: &Script, model: LabModel<'a>, view: &'a View) -> impl Iterator<Item = Hint> + use<'a> {
    let mut keys = lesson_keys(script, model, view);
    if view.hides_lesson(model) {
        keys.insert(0, (Key::Esc, "back to the lesson".to_owned()));
    } else if view.zoom {
        keys.insert(0, (Key::Esc, "back".to_owned()));
    }

    let mut rows: Vec<(u8, &KeyBinding)> = Vec::new();
    if allows_any_key(script) {
        let is_shown = |key: Key| LAST.contains(&key) || keys.iter().any(|(shown, _)| *shown == key);
        let others = TABLE
            .iter()
            .filter(|row| !row.continues_lesson() && !is_shown(row.keys[0]));
        rows.extend(others.map(|row| (row.hint_position(model, view), row)));
    }
    rows.retain(|(position, _)| *position > 0);
    rows.sort_by_key(|(position, _)| *position);

    let first = keys
        .into_iter()
        .map(|(key, label)| widgets::key_hint(key, &label, &view.theme));
    first.chain(
        rows.into_iter()
            .filter_map(move |(_, row)| binding_hint(row, model, view)),
    )
}

/// The hint for a row of the table; None if its key would be refused.
fn binding_hint(row: &KeyBinding, model: LabModel, view: &View) -> Option<Hint> {
    let is_available = row.unavailable_reason(model, view).is_none();
    is_available.then(|| widgets::key_hint(row.keys[0], &row.label(model, view), &view.theme))
}
