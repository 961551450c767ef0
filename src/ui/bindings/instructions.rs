//! Instructions for issuing a command: which node to select, which key to press, and what to type instead.

use crate::keys::Key;
use crate::model::commands::Command;
use crate::model::{Model, NodeName};
use crate::ui::bindings::TABLE;
use crate::ui::bindings::binding::{KeyBinding, KeyCategory, KeyHandler};
use crate::ui::view::View;

/// Describes how to issue a command, with keys and typed text between backticks: "select s1 with the arrow keys and press `k`, or type `:kill s1`".
pub(in crate::ui) fn instructions_for(command: &Command, model: Model, view: &View) -> String {
    if let Some(sql) = command.sql() {
        let run = format!("run `{}` (`\u{2191}` fills it in)", sql.text);
        let key = binding_by_label("SQL").map_or(Key::Other, |row| row.keys[0]);
        return describe_key_press(
            view.selected_node(model).map(|node| &node.name),
            Some(&sql.node),
            key,
            &run,
        );
    }
    let typed = format!("type `:{command}`");
    match key_instruction_for(command, model, view) {
        Some(press) => format!("{press}, or {typed}"),
        None => typed,
    }
}

/// The key that does it at once, with the node that must be chosen before; else the one that opens the window for it.
fn key_instruction_for(command: &Command, model: Model, view: &View) -> Option<String> {
    let (group, plain) = command.split_group();
    if let Some(group) = group.filter(|group| model.group_name.as_ref() != Some(*group)) {
        let key = window_binding_for(plain)?.keys[0];
        return Some(format!(
            "select a server of {group} with the arrow keys, press `{key}` and choose it there"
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
pub(in crate::ui) fn binding_for_command(command: &Command, model: Model, view: &View) -> Option<&'static KeyBinding> {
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
    selected.into_iter().chain(names().filter(|name| Some(*name) != selected)).find_map(|node| {
        let seen = View { node: Some(node.clone()), group: view.group, ..View::default() };
        let is_it = |produced: Command| command.is_equivalent(&produced, names());
        let produces_it =
            |row: &&KeyBinding| matches!(row.handler, KeyHandler::Action(make) if make(model, &seen).is_ok_and(is_it));
        Some((TABLE.iter().find(produces_it)?, node))
    })
}

/// The row of the key that opens a window with this command.
fn window_binding_for(command: &Command) -> Option<&'static KeyBinding> {
    let words = command.to_string();
    let verb = words.split(' ').next()?;
    TABLE.iter().find(|row| row.offers.contains(&verb))
}

/// Which node to choose, if it isn't chosen yet, which key to press, and what to do `then`.
fn describe_key_press(selected: Option<&NodeName>, node: Option<&NodeName>, key: Key, follow_up: &str) -> String {
    match (node.filter(|node| Some(*node) != selected), follow_up) {
        (Some(node), "") => format!("select {node} with the arrow keys and press `{key}`"),
        (Some(node), then) => format!("select {node} with the arrow keys, press `{key}` and {then}"),
        (None, "") => format!("press `{key}`"),
        (None, then) => format!("press `{key}` and {then}"),
    }
}

/// The row of the table with this label.
pub(in crate::ui) fn binding_by_label(label: &str) -> Option<&'static KeyBinding> {
    TABLE.iter().find(|row| row.label == label)
}
