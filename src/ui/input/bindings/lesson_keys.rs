//! The keys of a lesson's current step, for the last line of the screen.

use std::collections::HashSet;

use replab_lab::LabModel;
use replab_lesson::script::{Script, Step};
use replab_scenario::recipes::related_recipes;

use crate::input::bindings::actions::why_next_step_is_blocked;
use crate::input::bindings::binding::KeyHandler;
use crate::input::bindings::instructions::{binding_by_label, binding_for_command};
use crate::input::keys::Key;
use crate::view::View;
use crate::windows::recipes::example_for_turn;

/// Each key with its label, the most useful one first.
pub(crate) fn lesson_keys(script: &Script, model: LabModel, view: &View) -> Vec<(Key, String)> {
    let mut keys = Vec::new();
    let mut add = |key: Key, label: &str| keys.push((key, label.to_owned()));

    if script.playback.reread.is_some() {
        add(Key::Char(' '), "next");
        add(Key::Backspace, "back");
        add(Key::Esc, "back to now");
        return keys;
    }

    if why_next_step_is_blocked(model, view).is_none() && !view.hides_lesson(model) {
        let label = if script.offers_rebuild(model.shared.now) {
            "rebuild"
        } else if script.shown_mistake(model.shared.now).is_some() {
            "try again"
        } else {
            "next"
        };
        add(Key::Char(' '), label);
    }

    if let Some(wanted) = script.expected_command()
        && !script.asks_for_real_commands(model.state())
        && let Some(row) = binding_for_command(wanted, model, view)
    {
        let words = wanted.to_string();
        let verb = words.split(' ').next().unwrap_or_default();
        let is_direct = matches!(row.handler, KeyHandler::Action(_));
        add(row.keys[0], if is_direct { verb } else { row.label });
    }

    if let Some(step) = script.displayed_text_step()
        && let Some(tool) = &step.tool
        && let Some(row) = binding_by_label(tool)
    {
        add(row.keys[0], row.label);
    }

    if script.offers_test() {
        add(Key::F4, "test");
    }
    if script.has_hints_left() {
        add(Key::Char('H'), "hint");
    }
    if related_recipes(script).next().is_some() {
        add(Key::Char('M'), "recipes");
    } else if example_for_turn(script, model).is_some() {
        add(Key::Char('M'), "example");
    }

    add(Key::Char('$'), "shell");
    add(Key::Char('i'), "psql");
    if view.hides_panels(model) {
        if script.has_open_task() {
            add(Key::Char('Y'), "panels (counts as a hint)");
        }
    } else if !script.shells_of_step(model.state()).is_empty() {
        add(Key::Char('L'), "logs");
    }
    if script.page_number_and_total().0 > 1 && !allows_any_key(script) {
        add(Key::Backspace, "reread");
    }

    let mut seen = HashSet::new();
    keys.retain(|(key, _)| seen.insert(*key));
    keys
}

/// Whether the lab's keys are offered too: in a task that allows them, and after the lesson.
pub(crate) fn allows_any_key(script: &Script) -> bool {
    let is_free = |step: &Step| script.has_open_task() && !step.shell_only;
    script.playback.reread.is_none() && script.current_step().is_none_or(is_free)
}
