//! The last line: the next step, then the keys that matter now, from `bindings::TABLE`. It offers none that would be refused.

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

/// The sandbox's main actions, which are shown whenever they are available: the rule editor, a write and kill.
const MAIN: [Key; 3] = [Key::Char('s'), Key::Char('1'), Key::Char('k')];
/// It joins them while something is wrong.
const WHY: Key = Key::Char('Y');
/// It is offered early after a promotion.
const VERIFY: Key = Key::Char('v');

/// Draws the keys of `MAIN` and `LAST`, and as many others as fit. Until the lab is live, only quitting is offered.
pub(crate) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let is_live = model.shared.stage == LabStage::Live;
    let last_keys = if is_live { &LAST[..] } else { &LAST[1..] };
    let last: Vec<Span> = hints_for(last_keys, model, view).flatten().collect();

    // The two blanks after the last key may be cut off.
    let available = (usize::from(area.width) + 2).saturating_sub(prose::width_of(&last));
    let mut line = if is_live {
        widgets::hint_line(live_hints(available, model, view), available)
    } else {
        widgets::hint_line(std::iter::empty(), available)
    };
    line.extend(last);
    widgets::line(buf, area, line);
}

/// The hints for those of these keys that are available.
fn hints_for(keys: &[Key], model: Model, view: &View) -> impl Iterator<Item = Hint> {
    let rows = keys.iter().filter_map(|key| binding_for(*key));
    rows.filter_map(move |row| binding_hint(row, model, view))
}

/// The hints of a live lab for so many columns, the most important first. Those from the table are built only when they
/// are asked for, because checking whether a key is available takes time.
fn live_hints(available: usize, model: Model, view: &View) -> impl Iterator<Item = Hint> {
    let theme = &view.theme;
    let script = model.shared.script.as_ref();
    let steps = next_steps(model);
    let keys_of_lesson = script
        .map(|script| lesson_keys(script, model, view))
        .unwrap_or_default();

    let mut main_keys = Vec::new();
    if script.is_none() {
        main_keys.extend(MAIN.iter().filter(|key| steps.iter().all(|step| step.key != **key)));
        if !model.lab_faults().is_empty() || !model.badges().is_empty() {
            main_keys.push(WHY);
        }
    }
    let main: Vec<Hint> = hints_for(&main_keys, model, view).collect();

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
    let offers_verify = script.is_none() && is_promotion_unverified(model);
    if offers_verify {
        hints.extend(hints_for(&[VERIFY], model, view));
    }

    let arrows_select = view.focus == Panel::Cluster && script.is_none() && model.nodes.len() > 1;
    if arrows_select && !steps.iter().any(|step| needs_selection(step, model, view)) {
        hints.push(arrows("node", theme));
    }

    let width_of = |hints: &[Hint]| prose::width_of(hints.as_flattened());
    while !hints.is_empty() && width_of(&hints) + width_of(&main) >= available {
        hints.pop();
    }
    hints.extend(main);
    for step in steps.iter().filter(|step| !step.repairs) {
        hints.push(step_hint(step, model, view));
    }

    // A standby that has lost its primary must not become a second one, so promoting it isn't offered.
    let selected = view.selected_node(model).map(|node| &node.name);
    let selected_needs_repair = steps.iter().any(|step| step.repairs && step.node == selected);
    let is_listed = |row: &&KeyBinding| {
        let key = row.keys[0];
        let is_elsewhere = LAST.contains(&key)
            || main_keys.contains(&key)
            || (offers_verify && key == VERIFY)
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
        .filter_map(move |(_, row)| binding_hint(row, model, view));
    hints.into_iter().chain(from_table)
}

/// The hint for a row of the table; None if its key would be refused.
fn binding_hint(row: &KeyBinding, model: Model, view: &View) -> Option<Hint> {
    let is_available = row.unavailable_reason(model, view).is_none();
    is_available.then(|| widgets::key_hint(row.keys[0], &row.label(model, view), &view.theme))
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

fn is_promotion_unverified(model: Model) -> bool {
    let verified_at = model.verification.as_ref().map(|verification| verification.at);
    model
        .timelines
        .last()
        .is_some_and(|newest| newest.parent.is_some() && Some(newest.at) > verified_at)
}
