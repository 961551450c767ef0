//! Instructions for issuing a command: which node to select, which key to press, and what to type instead.

use replab_model::cluster::command::{Command, LinkCommand};
use replab_model::{Model, NodeName};

use crate::input::bindings::TABLE;
use crate::input::bindings::binding::{KeyBinding, KeyCategory, KeyHandler};
use crate::input::keys::Key;
use crate::view::View;

/// Describes how to issue a command, with keys and typed text between backticks: "select s1 with the arrow keys and
/// press `k`, or type `:kill s1`".
pub(crate) fn instructions_for(command: &Command, model: Model, view: &View) -> String {
    if let Some(sql) = command.sql() {
        let run = format!("run `{}` (`\u{2191}` fills it in)", sql.text);
        let key = binding_by_label("SQL").map_or(Key::Other, |row| row.keys[0]);
        let selected = view.selected_node(model).map(|node| &node.name);
        return describe_key_press(selected, Some(&sql.node), key, &run);
    }

    let typed = format!("type `:{command}`");
    match key_instruction_for(command, model, view) {
        Some(press) => format!("{press}, or {typed}"),
        None => typed,
    }
}

/// Describes the key that issues a command at once, with the node that must be selected first; else the key that opens
/// a window for it.
fn key_instruction_for(command: &Command, model: Model, view: &View) -> Option<String> {
    let (group, plain) = command.split_group();
    if let Some(group) = group.filter(|group| model.group_name.as_ref() != Some(*group)) {
        let key = window_binding_for(plain)?.keys[0];
        return Some(format!(
            "select a server in group {group} with the arrow keys, press `{key}` and choose it there"
        ));
    }

    let selected = view.selected_node(model).map(|node| &node.name);
    if let Some((row, node)) = action_binding_for(command, model, view) {
        return Some(describe_key_press(selected, Some(node), row.keys[0], ""));
    }

    let row = window_binding_for(plain)?;
    let node = command
        .facts()
        .names
        .into_iter()
        .find(|name| row.group == KeyCategory::Node && model.node(name).is_some());

    Some(describe_key_press(
        selected,
        node.as_ref(),
        row.keys[0],
        "choose it there",
    ))
}

/// The row of the key that issues a command, at once or through a window.
pub(crate) fn binding_for_command(command: &Command, model: Model, view: &View) -> Option<&'static KeyBinding> {
    if command.sql().is_some() {
        return binding_by_label("SQL");
    }
    action_binding_for(command, model, view)
        .map(|(row, _)| row)
        .or_else(|| window_binding_for(command.split_group().1))
}

/// The row of the key that issues a command at once, and the node that must be selected for it.
fn action_binding_for<'a>(
    command: &Command,
    model: Model<'a>,
    view: &View,
) -> Option<(&'static KeyBinding, &'a NodeName)> {
    let selected = view.selected_node(model).map(|node| &node.name);
    let names = || model.group.nodes.iter().map(|node| &node.name);
    let others = names().filter(|name| Some(*name) != selected);
    let is_wanted = |produced: Command| {
        let heals_too_much = produced == LinkCommand::HealAll.into() && model.lab_faults().len() > 1;
        produced == *command || (command.is_equivalent(&produced, names()) && !heals_too_much)
    };

    for node in selected.into_iter().chain(others) {
        let with_node_selected = View {
            node: Some(node.clone()),
            group: view.group,
            ..View::default()
        };
        for row in TABLE {
            if let KeyHandler::Action(make) = row.handler
                && make(model, &with_node_selected).is_ok_and(is_wanted)
            {
                return Some((row, node));
            }
        }
    }
    None
}

/// The command of the learner's turn, if it belongs in the window that this key opens. The window preselects it.
pub(crate) fn requested_in_window(key: char, model: Model<'_>) -> Option<&Command> {
    let wanted = model.shared.script.as_ref()?.expected_command()?;
    let (group, plain) = wanted.split_group();
    let is_for_this_group = group.is_none_or(|group| model.group_name.as_ref() == Some(group));
    (is_for_this_group && window_binding_for(plain)?.keys[0] == Key::Char(key)).then_some(plain)
}

/// The row of the key that opens a window with this command.
fn window_binding_for(command: &Command) -> Option<&'static KeyBinding> {
    let words = command.to_string();
    let verb = words.split(' ').next()?;
    TABLE.iter().find(|row| row.offers.contains(&verb))
}

/// Which node to select, if it isn't selected yet, which key to press, and the `follow_up`, which may be empty.
fn describe_key_press(selected: Option<&NodeName>, node: Option<&NodeName>, key: Key, follow_up: &str) -> String {
    match (node.filter(|node| Some(*node) != selected), follow_up) {
        (Some(node), "") => format!("select {node} with the arrow keys and press `{key}`"),
        (Some(node), then) => format!("select {node} with the arrow keys, press `{key}` and {then}"),
        (None, "") => format!("press `{key}`"),
        (None, then) => format!("press `{key}` and {then}"),
    }
}

/// The row of the table with this label.
pub(crate) fn binding_by_label(label: &str) -> Option<&'static KeyBinding> {
    TABLE.iter().find(|row| row.label == label)
}
