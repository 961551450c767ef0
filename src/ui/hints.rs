//! The last line: the next step, then the keys that matter now, from `bindings::TABLE`. Unavailable ones are dimmed.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::text::Span;

use crate::keys::Key;
use crate::model::{LabStage, Model};
use crate::ui::bindings::binding::KeyBinding;
use crate::ui::bindings::lesson_keys::{allows_any_key, lesson_keys};
use crate::ui::bindings::next_steps::{NextStep, next_steps};
use crate::ui::bindings::{TABLE, binding_for};
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::{prose, widgets};

type Hint = [Span<'static>; 2];

/// The keys at the end, which are always shown.
const LAST: [Key; 2] = [Key::Char(':'), Key::Char('q')];

/// The other keys are shown as far as they fit; a narrow screen shows only available ones.
pub(super) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let (theme, is_live) = (&view.theme, model.shared.stage == LabStage::Live);
    let last = LAST.into_iter().skip(usize::from(!is_live)).filter_map(binding_for);
    let last: Vec<Span> = last
        .flat_map(|row| widgets::key_hint(row.keys[0], row.label, theme))
        .collect();
    let steps = if is_live { next_steps(model) } else { Vec::new() };
    let selected = view.selected_node(model).map(|node| &node.name);
    // A standby that has lost its primary must not become a second one.
    let is_repaired = steps.iter().any(|step| step.repairs && step.node == selected);
    let script = if is_live { model.shared.script.as_ref() } else { None };
    let of_lesson = script
        .map(|script| lesson_keys(script, model, view))
        .unwrap_or_default();
    let is_listed = |row: &&KeyBinding| {
        let key = row.keys[0];
        let is_elsewhere = LAST.contains(&key)
            || row.continues_lesson()
            || steps.iter().any(|step| step.key == key)
            || of_lesson.iter().any(|(listed, _)| *listed == key);
        is_live && script.is_none_or(allows_any_key) && !is_elsewhere && (!is_repaired || key != Key::Char('p'))
    };
    let placed = TABLE
        .iter()
        .filter(is_listed)
        .map(|row| (row.hint_position(model, view), row));
    let mut rows: Vec<(u8, &KeyBinding)> = placed.filter(|(position, _)| *position > 0).collect();
    rows.sort_by_key(|(position, _)| *position);
    let others = rows.into_iter().filter_map(|(_, row)| {
        let is_available = row.unavailable_reason(model, view).is_none();
        let hint = (is_available || area.width >= 120)
            .then(|| widgets::key_hint(row.keys[0], &row.label(model, view), theme))?;
        Some(if is_available {
            hint
        } else {
            hint.map(|span| span.style(theme.dim.dim()))
        })
    });
    let back = if view.hides_lesson(model) {
        "back to the lesson"
    } else {
        "back"
    };
    let back = (is_live && view.zoom).then(|| widgets::key_hint(Key::Esc, back, theme));
    let selects = is_live && view.focus == Panel::Cluster && model.shared.script.is_none() && model.nodes.len() > 1;
    let select =
        (selects && !steps.iter().any(|step| needs_selection(step, model, view))).then(|| arrows("node", theme));
    let hints = |repairs| {
        steps
            .iter()
            .filter(move |s| s.repairs == repairs)
            .map(move |s| step_hint(s, model, view))
    };
    let of_lesson = of_lesson
        .iter()
        .map(|(key, label)| widgets::key_hint(*key, label, theme));
    let shown = back
        .into_iter()
        .chain(of_lesson)
        .chain(hints(true))
        .chain(select)
        .chain(hints(false))
        .chain(others);
    // The blanks after the last key need no room.
    let mut line = widgets::hint_line(
        shown,
        (usize::from(area.width) + 2).saturating_sub(prose::width_of(&last)),
    );
    line.extend(last);
    widgets::line(buf, area, line);
}

fn arrows(label: &str, theme: &Theme) -> Hint {
    [Span::styled("↑↓", theme.key), span!(" {label}  ")]
}

/// Whether the step's key would act on the selected node, which isn't the one that needs it.
fn needs_selection(step: &NextStep, model: Model, view: &View) -> bool {
    step.repairs && acts_on_other_node(step, model, view)
}

fn acts_on_other_node(step: &NextStep, model: Model, view: &View) -> bool {
    step.node
        .is_some_and(|name| view.selected_node(model).is_some_and(|node| node.name != *name))
        && binding_for(step.key).is_some_and(|row| row.unavailable_reason(model, view).is_none())
}

/// "j rejoin p"; where another node must be selected first, "↑↓ select s2 to repoint".
fn step_hint(step: &NextStep, model: Model, view: &View) -> Hint {
    let (theme, verb) = (&view.theme, step.verb);
    let Some(node) = step.node else {
        return widgets::key_hint(step.key, verb, theme);
    };
    match view
        .selected_node(model)
        .filter(|_| acts_on_other_node(step, model, view))
    {
        Some(_) if step.repairs => arrows(&format!("select {node} to {verb}"), theme),
        Some(selected) => widgets::key_hint(step.key, &format!("{verb} {}", selected.name), theme),
        None => widgets::key_hint(step.key, &format!("{verb} {node}"), theme),
    }
}
