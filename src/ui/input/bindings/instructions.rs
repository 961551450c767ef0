//! Instructions for issuing a command: which node to select, which key to press, and what to type instead.

use replab_cluster::command::{Command, LinkCommand};
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_data::sql::{as_typed_in_psql, on_one_line};
use replab_lab::LabModel;
use replab_lesson::script::{Script, Step};

use crate::input::bindings::TABLE;
use crate::input::bindings::binding::{KeyBinding, KeyCategory, KeyHandler};
use crate::input::keys::Key;
use crate::view::View;

/// Describes how to issue a command, with keys and typed text between backticks: "select s1 with the arrow keys and
/// press `k`, or type `:kill s1`".
pub(crate) fn instructions_for(command: &Command, model: LabModel, view: &View) -> String {
    if let Some(sql) = sql_for_psql(command) {
        let run = format!("run `{}`", typed_in_psql(sql, model));
        // The key goes to the step's node, unless the user has selected another.
        let selected = view.selected_node(model).map(|node| &node.name);
        let node = view.is_node_chosen.then_some(&sql.node);
        return describe_key_press(selected, node, Key::Char('i'), &run);
    }

    let typed = format!("type `:{command}`");
    match key_instruction_for(command, model, view) {
        Some(press) => format!("{press}, or {typed}"),
        None => typed,
    }
}

/// The command's SQL, unless that has to run in one of the lesson's sessions.
pub(crate) fn sql_for_psql(command: &Command) -> Option<&Sql> {
    command.sql().filter(|sql| sql.session.is_none())
}

/// Describes the key that issues a command at once, with the node that must be selected first; else the key that opens
/// a window for it.
fn key_instruction_for(command: &Command, model: LabModel, view: &View) -> Option<String> {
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
pub(crate) fn binding_for_command(command: &Command, model: LabModel, view: &View) -> Option<&'static KeyBinding> {
    if sql_for_psql(command).is_some() {
        return binding_by_label("psql");
    }
    action_binding_for(command, model, view)
        .map(|(row, _)| row)
        .or_else(|| window_binding_for(command.split_group().1))
}

/// The row of the key that issues a command at once, and the node that must be selected for it.
fn action_binding_for<'a>(
    command: &Command,
    model: LabModel<'a>,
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
pub(crate) fn requested_in_window(key: char, model: LabModel<'_>) -> Option<&Command> {
    let wanted = model.script()?.expected_command()?;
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

/// What to type in psql for a lesson's SQL. The `sql` command runs several statements as one transaction. Unless the
/// step tests their effect, they must also arrive as one query, so that the lesson recognises them.
pub(crate) fn typed_in_psql(sql: &Sql, model: LabModel) -> String {
    let as_one_query = as_typed_in_psql(&sql.text);
    let statements = on_one_line(&sql.text);
    let step = model.script().and_then(Script::current_step);
    if as_one_query == format!("{statements};") || !step.is_some_and(Step::has_target_state) {
        as_one_query
    } else if statements.to_uppercase().starts_with("BEGIN") {
        format!("{statements};")
    } else {
        format!("BEGIN; {statements}; COMMIT;")
    }
}
