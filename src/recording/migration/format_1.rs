//! Converts a message of format 1 to format 2. Its commands are JSON values, and the steps of an action are lines of text.

use command::Command;
use replab_data::ExactStep;
use serde::Deserialize as _;
use serde_json::Value;

use super::for_each_at;

mod command;

pub(super) fn convert_message(msg: &mut Value) {
    for_each_at(msg, "Command/0", &mut convert_command);
    for_each_at(msg, "Done/1/steps/*", &mut |step| {
        if let Value::String(text) = step {
            *step = serde_json::json!(parse_exact_step(text));
        }
    });

    for_each_at(msg, "Open/script/steps/*/kind/Do/*", &mut convert_command);
    for_each_at(msg, "Open/script/steps/*/kind/Together/*", &mut convert_command);
    for_each_at(msg, "Open/script/steps/*/kind/Sql", &mut |query| {
        if let Some(sql) = query.pointer_mut("/command/Sql").map(Value::take) {
            query["sql"] = sql;
        }
    });
}

/// Replaces a command of format 1 by its text. Anything else stays as it is.
fn convert_command(command: &mut Value) {
    if let Ok(known) = Command::deserialize(&*command) {
        *command = Value::String(known.to_string());
    }
}

/// Classifies a step of an action. Only SQL follows a node's name and starts with a word in capitals.
fn parse_exact_step(text: &str) -> ExactStep {
    if let Some((node, sql)) = text.split_once(": ")
        && let Ok(node) = node.parse()
        && let Some(verb) = sql.split(|c: char| !c.is_ascii_alphabetic()).next()
        && verb.len() > 1
        && verb == verb.to_ascii_uppercase()
    {
        return ExactStep::Sql {
            node,
            text: sql.to_owned(),
        };
    }

    if text.starts_with("docker ") {
        ExactStep::Engine(text.to_owned())
    } else {
        ExactStep::Note(text.to_owned())
    }
}
