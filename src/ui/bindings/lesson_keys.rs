//! The keys of a lesson's current step, for the last line of the screen.

use crate::keys::Key;
use crate::model::Model;
use crate::model::lessons::script::Script;
use crate::scenario::recipes::related_recipes;
use crate::ui::bindings::actions::why_next_step_is_blocked;
use crate::ui::bindings::binding::KeyHandler;
use crate::ui::bindings::instructions::{binding_by_label, binding_for_command};
use crate::ui::view::View;

/// Each key with its label, the most useful one first.
pub(in crate::ui) fn lesson_keys(script: &Script, model: Model, view: &View) -> Vec<(Key, String)> {
    let mut keys = Vec::new();
    let mut add = |key: Key, label: &str| keys.push((key, label.to_owned()));

    if why_next_step_is_blocked(model).is_none() && !view.hides_lesson(model) {
        let has_mistake = script.shown_mistake(model.shared.now).is_some();
        add(Key::Char(' '), if has_mistake { "try again" } else { "next" });
    }
    if let Some(wanted) = script.expected_command()
        && let Some(row) = binding_for_command(wanted, model, view)
    {
        let words = wanted.to_string();
        let verb = words.split(' ').next().unwrap_or_default();
        add(
            row.keys[0],
            if matches!(row.handler, KeyHandler::Action(_)) {
                verb
            } else {
                row.label
            },
        );
    }
    if let Some(row) = script
        .displayed_text_step()
        .and_then(|step| binding_by_label(step.tool.as_ref()?))
    {
        add(row.keys[0], row.label);
    }
    if script.has_hints_left() {
        add(Key::Char('H'), "hint");
    }
    if related_recipes(script).next().is_some() {
        add(Key::Char('M'), "recipes");
    }

    add(Key::Char('$'), "shell");
    if !script.shells_of_step(model).is_empty() {
        add(Key::Char('L'), "logs");
    }
    if script.page_number_and_total().0 > 1 && !allows_any_key(script) {
        add(Key::Backspace, "reread");
    }
    keys.dedup_by_key(|(key, _)| *key);
    keys
}

/// Whether the lab's keys are offered too: in a task that allows them, and after the lesson.
pub(in crate::ui) fn allows_any_key(script: &Script) -> bool {
    script
        .current_step()
        .is_none_or(|step| script.has_open_task() && !step.shell_only)
}
