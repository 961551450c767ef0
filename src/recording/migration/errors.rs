//! Formats 1 and 2 store most errors as bare text. Its wording shows the rest.

use replab_data::NodeName;
use replab_data::error_report::{ErrorKind, ErrorReport};
use serde_json::{Value, json};

pub(super) fn convert_error(error: &mut Value) {
    if let Some(message) = error.as_str() {
        *error = json!(ErrorReport {
            kind: kind_of(message),
            message: message.to_owned(),
            // The lines of a program's output were joined with slashes.
            output: message.contains(" / ").then(|| message.replace(" / ", "\n")),
        });
    }
}

fn kind_of(message: &str) -> ErrorKind {
    let words = message.split_once(": ").and_then(|(start, _)| start.split_once(' '));
    match words {
        Some(("ERROR" | "FATAL" | "PANIC", sqlstate)) if sqlstate.len() == 5 => ErrorKind::Server(sqlstate.to_owned()),
        _ if message.starts_with("no answer") => ErrorKind::Timeout,
        _ if message.starts_with("can't connect") => ErrorKind::Connect,
        _ if message.starts_with("the connection ended") => ErrorKind::ConnectionLost,
        _ if message == "cancelled by a reset" => ErrorKind::Cancelled,
        _ => ErrorKind::Other,
    }
}

/// The readers' error begins with the name of its node.
pub(super) fn add_failed_node(pulse: &mut Value) {
    let start = pulse["last_error"]
        .as_str()
        .and_then(|message| message.split_once(": "));
    if let Some(node) = start.and_then(|(name, _)| name.parse::<NodeName>().ok())
        && pulse["failed_node"].is_null()
    {
        pulse["failed_node"] = json!(node);
    }
}
