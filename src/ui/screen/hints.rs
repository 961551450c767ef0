//! The last line: the next step, then the keys that matter now, from `bindings::TABLE`. It offers none that would be refused.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::text::Span;
use replab_model::{LabStage, Model, Node, NodeName};

use crate::input::bindings::binding::KeyBinding;
use crate::input::bindings::lesson_keys::{allows_any_key, lesson_keys};
use crate::input::bindings::next_steps::{NextStep, next_steps};
use crate::input::bindings::{TABLE, binding_for};
use crate::input::keys::Key;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;

/// A key, and what the line says about it.
struct Hint {
    key: Key,
    spans: Vec<Span<'static>>,
}

impl Hint {
    fn new(key: Key, label: &str, theme: &Theme) -> Self {
        Self {
            key,
            spans: widgets::key_hint(key, label, theme).into(),
        }
    }

    /// A hint that the arrow keys lead to this key.
    fn with_arrows(key: Key, label: &str, theme: &Theme) -> Self {
        Self {
            key,
            spans: vec![Span::styled("↑↓", theme.key), span!(" {label}  ")],
        }
    }
}

/// The keys at the end of the line, which are shown however narrow it is.
const LAST: [Key; 2] = [Key::Char(':'), Key::Char('q')];

/// The sandbox's main actions, which are shown whenever they are available: the rule editor, a write and kill.
const MAIN: [Key; 3] = [Key::Char('s'), Key::Char('1'), Key::Char('k')];
/// It joins them while something is wrong.
const WHY: Key = Key::Char('Y');
/// It is offered early after a promotion.
const VERIFY: Key = Key::Char('v');
const PROMOTE: Key = Key::Char('p');

/// Draws the keys of `MAIN` and `LAST`, and as many others as fit. Until the lab is live, only quitting is offered.
pub(crate) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let is_live = model.shared.stage == LabStage::Live;
    let last_keys = if is_live && !view.shows_earlier_text {
        &LAST[..]
    } else {
        &LAST[1..]
    };
    let last: Vec<Span> = hints_for(last_keys, model, view).flat_map(|hint| hint.spans).collect();

    // The two blanks after the last key may be cut off.
    let available = (usize::from(area.width) + 2).saturating_sub(prose::width_of(&last));
    let hints = is_live.then(|| live_hints(available, model, view));
    let mut line = widgets::hint_line(hints.into_iter().flatten().map(|hint| hint.spans), available);
    line.extend(last);
    widgets::line(buf, area, line);
}

/// The hints of a live lab for so many columns, the most important first.
fn live_hints<'a>(available: usize, model: Model<'a>, view: &'a View) -> impl Iterator<Item = Hint> {
    let steps = next_steps(model);
    let mut hints = urgent_hints(&steps, model, view);
    let main = main_hints(&steps, model, view);
    while !hints.is_empty() && width_of(&hints) + width_of(&main) >= available {
        hints.pop();
    }
    hints.extend(main);

    let suggestions = steps.iter().filter(|step| !step.repairs);
    hints.extend(suggestions.map(|step| step_hint(step, model, view)));

    let mut left_out: Vec<Key> = hints.iter().map(|hint| hint.key).chain(LAST).collect();
    left_out.extend(steps.iter().map(|step| step.key));
    left_out.extend(steps.iter().any(|step| step.discards).then_some(WHY));
    if selected_node_needs_repair(&steps, model, view) {
        // A standby that has lost its primary must not become a second one.
        left_out.push(PROMOTE);
    }
    hints.into_iter().chain(other_hints(&left_out, model, view))
}

fn width_of(hints: &[Hint]) -> usize {
    hints.iter().map(|hint| prose::width_of(&hint.spans)).sum()
}

/// What leads on from here: out of the zoom, through the lesson, or back to a healthy cluster.
fn urgent_hints(steps: &[NextStep], model: Model, view: &View) -> Vec<Hint> {
    let theme = &view.theme;
    let mut hints = Vec::new();
    if view.hides_lesson(model) {
        hints.push(Hint::new(Key::Esc, "back to the lesson", theme));
    } else if view.zoom {
        hints.push(Hint::new(Key::Esc, "back", theme));
    }

    if let Some(script) = &model.shared.script {
        let keys = lesson_keys(script, model, view);
        hints.extend(keys.iter().map(|(key, label)| Hint::new(*key, label, theme)));
        return hints;
    }

    let repairs = steps.iter().filter(|step| step.repairs);
    hints.extend(repairs.map(|step| step_hint(step, model, view)));
    if should_verify(model) {
        hints.extend(hints_for(&[VERIFY], model, view));
    }

    let arrows_select = view.focus == Panel::Cluster && model.nodes.len() > 1;
    if arrows_select && !steps.iter().any(|step| needs_selection(step, model, view)) {
        hints.push(Hint::with_arrows(Key::Down, "node", theme));
    }
    hints
}

/// A sandbox's main actions, unless a next step has their key. They are shown however narrow the line is.
fn main_hints(steps: &[NextStep], model: Model, view: &View) -> Vec<Hint> {
    if model.shared.script.is_some() {
        return Vec::new();
    }

    // Nothing matters more than the rows that could be lost, so those steps get the room of the main actions.
    let is_about_rows = |step: &NextStep| step.discards || (step.key == WHY && step.node.is_some());
    if steps.iter().any(is_about_rows) {
        return Vec::new();
    }

    let mut keys = MAIN.to_vec();
    if !model.troubles().is_empty() {
        keys.push(WHY);
    }
    keys.retain(|key| steps.iter().all(|step| step.key != *key));
    hints_for(&keys, model, view).collect()
}

/// The table's other keys, in their order. Each is built only when it is asked for, because checking whether a key is
/// available takes time.
fn other_hints<'a>(left_out: &[Key], model: Model<'a>, view: &'a View) -> impl Iterator<Item = Hint> + use<'a> {
    let mut rows: Vec<(u8, &KeyBinding)> = Vec::new();
    if model.shared.script.as_ref().is_none_or(allows_any_key) {
        let listed = TABLE
            .iter()
            .filter(|row| !row.continues_lesson() && !left_out.contains(&row.keys[0]));
        rows.extend(listed.map(|row| (row.hint_position(model, view), row)));
    }
    rows.retain(|(position, _)| *position > 0);
    rows.sort_by_key(|(position, _)| *position);
    rows.into_iter()
        .filter_map(move |(_, row)| binding_hint(row, model, view))
}

/// The hints for those of these keys that are available.
fn hints_for(keys: &[Key], model: Model, view: &View) -> impl Iterator<Item = Hint> {
    let rows = keys.iter().filter_map(|key| binding_for(*key));
    rows.filter_map(move |row| binding_hint(row, model, view))
}

/// The hint for a row of the table; None if its key would be refused.
fn binding_hint(row: &KeyBinding, model: Model, view: &View) -> Option<Hint> {
    let is_available = row.unavailable_reason(model, view).is_none();
    is_available.then(|| Hint::new(row.keys[0], &row.label(model, view), &view.theme))
}

fn selected_node_needs_repair(steps: &[NextStep], model: Model, view: &View) -> bool {
    let selected = view.selected_node(model).map(|node| &node.name);
    steps.iter().any(|step| step.repairs && step.node == selected)
}

/// Whether the step's key would act on the selected node, which isn't the one that needs it.
fn needs_selection(step: &NextStep, model: Model, view: &View) -> bool {
    step.repairs && acts_on_other_node(step, model, view)
}

fn acts_on_other_node(step: &NextStep, model: Model, view: &View) -> bool {
    let is_other_selected = |name: &NodeName| view.selected_node(model).is_some_and(|node| node.name != *name);
    step.key != WHY
        && step.node.is_some_and(is_other_selected)
        && binding_for(step.key).is_some_and(|row| row.unavailable_reason(model, view).is_none())
}

/// "j rejoin p"; where another node must be selected first, "↑↓ select s2 to repoint".
fn step_hint(step: &NextStep, model: Model, view: &View) -> Hint {
    let theme = &view.theme;
    let verb = step.verb;
    let Some(node) = step.node else {
        return Hint::new(step.key, verb, theme);
    };

    let cost = if step.discards { ", losing writes" } else { "" };
    let mut hint = match view.selected_node(model) {
        Some(selected) if acts_on_other_node(step, model, view) => {
            if step.repairs {
                Hint::with_arrows(step.key, &format!("select {node} to {verb}{cost}"), theme)
            } else {
                Hint::new(step.key, &format!("{verb} {}", selected.name), theme)
            }
        }
        _ => Hint::new(step.key, &format!("{verb} {node}{cost}"), theme),
    };
    if step.discards {
        hint.spans.extend(Hint::new(WHY, "how to save them", theme).spans);
    }
    hint
}

/// Whether the primary has changed since the lost writes were last counted, and `verify` could count them now.
fn should_verify(model: Model) -> bool {
    let is_uncounted = !model.primary_changes.is_empty() && model.current_verification().is_none();
    let can_count = !model.is_changing_primary() && model.primary_node().is_some_and(Node::is_responding);
    is_uncounted && can_count
}
