//! The last line: the next step, then the keys that matter now, from `bindings::TABLE`. Unavailable ones are dimmed.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::text::Span;
use replab_model::{LabStage, Model};

use crate::input::bindings::binding::KeyBinding;
use crate::input::bindings::lesson_keys::{allows_any_key, lesson_keys};
use crate::input::bindings::next_steps::{NextStep, next_steps};
use crate::input::bindings::{TABLE, binding_for};
use crate::input::keys::Key;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;

type Hint = [Span<'static>; 2];

/// The keys at the end of the line, which are shown however narrow it is.
const LAST: [Key; 2] = [Key::Char(':'), Key::Char('q')];

/// Draws the keys of `LAST`, and before them as many others as fit. Until the lab is live, only quitting is offered.
pub(crate) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let is_live = model.shared.stage == LabStage::Live;
    let last_keys = if is_live { &LAST[..] } else { &LAST[1..] };
    let last: Vec<Span> = last_keys
        .iter()
        .filter_map(|key| binding_for(*key))
        .flat_map(|row| widgets::key_hint(row.keys[0], row.label, &view.theme))
        .collect();

    // The two blanks after the last key may be cut off.
    let available = (usize::from(area.width) + 2).saturating_sub(prose::width_of(&last));
    let mut line = if is_live {
        widgets::hint_line(live_hints(area.width, model, view), available)
    } else {
        widgets::hint_line(std::iter::empty(), available)
    };
    line.extend(last);
    widgets::line(buf, area, line);
}

/// The hints of a live lab, the most important first. Those from the table are built only when they are asked for,
/// because checking whether a key is available takes time.
fn live_hints(width: u16, model: Model, view: &View) -> impl Iterator<Item = Hint> {
    let theme = &view.theme;
    let script = model.shared.script.as_ref();
    let steps = next_steps(model);
    let keys_of_lesson = script
        .map(|script| lesson_keys(script, model, view))
        .unwrap_or_default();

    let mut hints = Vec::new();
    if view.zoom {
        let label = if view.hides_lesson(model) {
            "back to the lesson"
        } else {
            "back"
        };
        hints.push(widgets::key_hint(Key::Esc, label, theme));
    }
    for (key, label) in &keys_of_lesson {
        hints.push(widgets::key_hint(*key, label, theme));
    }
    for step in steps.iter().filter(|step| step.repairs) {
        hints.push(step_hint(step, model, view));
    }

    let arrows_select = view.focus == Panel::Cluster && script.is_none() && model.nodes.len() > 1;
    if arrows_select && !steps.iter().any(|step| needs_selection(step, model, view)) {
        hints.push(arrows("node", theme));
    }
    for step in steps.iter().filter(|step| !step.repairs) {
        hints.push(step_hint(step, model, view));
    }

    // A standby that has lost its primary must not become a second one, so promoting it isn't offered.
    let selected = view.selected_node(model).map(|node| &node.name);
    let selected_needs_repair = steps.iter().any(|step| step.repairs && step.node == selected);
    let is_listed = |row: &&KeyBinding| {
        let key = row.keys[0];
        let is_elsewhere = LAST.contains(&key)
            || row.continues_lesson()
            || steps.iter().any(|step| step.key == key)
            || keys_of_lesson.iter().any(|(listed, _)| *listed == key);
        let is_harmful = selected_needs_repair && key == Key::Char('p');
        script.is_none_or(allows_any_key) && !is_elsewhere && !is_harmful
    };
    let mut rows: Vec<(u8, &KeyBinding)> = TABLE
        .iter()
        .filter(is_listed)
        .map(|row| (row.hint_position(model, view), row))
        .filter(|(position, _)| *position > 0)
        .collect();
    rows.sort_by_key(|(position, _)| *position);

    let from_table = rows
        .into_iter()
        .filter_map(move |(_, row)| binding_hint(row, width, model, view));
    hints.into_iter().chain(from_table)
}

/// The hint for a row of the table. An unavailable key is dimmed on a wide screen, and left out on a narrow one.
fn binding_hint(row: &KeyBinding, width: u16, model: Model, view: &View) -> Option<Hint> {
    let is_available = row.unavailable_reason(model, view).is_none();
    if !is_available && width < 120 {
        return None;
    }

    let hint = widgets::key_hint(row.keys[0], &row.label(model, view), &view.theme);
    if is_available {
        Some(hint)
    } else {
        Some(hint.map(|span| span.style(view.theme.dim.dim())))
    }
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
    let theme = &view.theme;
    let verb = step.verb;
    let Some(node) = step.node else {
        return widgets::key_hint(step.key, verb, theme);
    };

    match view.selected_node(model) {
        Some(selected) if acts_on_other_node(step, model, view) => {
            if step.repairs {
                arrows(&format!("select {node} to {verb}"), theme)
            } else {
                widgets::key_hint(step.key, &format!("{verb} {}", selected.name), theme)
            }
        }
        _ => widgets::key_hint(step.key, &format!("{verb} {node}"), theme),
    }
}
