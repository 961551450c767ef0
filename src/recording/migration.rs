//! Reads the messages of formats 1 and 2 as today's. Their names, spellings and wordings are known only here.
//!
//! These formats hold no decisions, so a replay makes them again, under the rules of the release that wrote the file.
//! Converting a line twice gives the same line, because `rewrite` leaves today's messages in an old file.

use std::borrow::Cow;

use serde_json::{Value, json};

mod errors;
mod format_1;
mod names;
mod rules;

/// The first format whose messages need no migration.
pub(crate) const FIRST_WITH_DECISIONS: u32 = 3;

/// The names of a line's message and of its variants come within so many bytes of its start.
const KIND_BYTES: usize = 128;

/// Converts a line `[microseconds, message]`. A line that can't be read stays as it is, and the reader says why.
pub(crate) fn convert_line(line: &str, format: u32) -> Cow<'_, str> {
    if format >= FIRST_WITH_DECISIONS {
        return line.into();
    }

    let start = &line.as_bytes()[..line.len().min(KIND_BYTES)];
    let mut converted = Cow::Borrowed(line);
    let mut needs_reshaping = false;
    for kind in start
        .split(|byte| *byte == b'"')
        .filter(|word| word.first().is_some_and(u8::is_ascii_uppercase))
    {
        needs_reshaping |= match kind {
            // These are nearly all of a recording, and the same in every format.
            b"Sample" | b"Tried" | b"Wrote" => break,
            // So are these, as long as their old keys have their default values.
            b"Pulse" if line.contains(r#""trouble":null"#) => break,
            b"Traffic" if !line.contains(r#""programs":true"#) => break,
            b"Open" | b"Command" | b"Play" | b"Err" | b"Unreachable" => true,
            b"Reads" => line.contains(r#""trouble":""#),
            b"Done" => format == 1,
            _ => false,
        };
        converted = names::rename_keys(converted, kind);
    }

    if needs_reshaping && let Ok((at, mut msg)) = serde_json::from_str::<(u64, Value)>(&converted) {
        if format == 1 {
            format_1::convert_message(&mut msg);
        }
        convert_message(&mut msg);
        return json!([at, msg]).to_string().into();
    }
    converted
}

fn convert_message(msg: &mut Value) {
    for_each_at(msg, "Of/1", &mut convert_message);
    for_each_at(msg, "Open", &mut rules::set_old_rules);
    for_each_at(msg, "Open/script/steps/*", &mut convert_step);
    for_each_at(msg, "Open/script/progress", &mut |start| *start = "NotStarted".into());
    for_each_at(msg, "Command/0", &mut names::respell);
    for_each_at(msg, "Command/1", &mut |origin| {
        if origin == "You" {
            *origin = "User".into();
        }
    });
    for_each_at(msg, "Done/1/result/Err", &mut errors::convert_error);
    for_each_at(msg, "Observed/Node/1/Unreachable", &mut errors::convert_error);
    for_each_at(msg, "Reads", &mut errors::add_failed_node);
    for_each_at(msg, "Play", &mut |key| rename_field(key, "Resume", "Jump"));
}

fn convert_step(step: &mut Value) {
    rename_field(step, "at", "highlights");
    for_each_at(step, "holds", &mut |conditions| {
        if !conditions.is_array() {
            *conditions = conditions.as_str().into_iter().collect();
        }
    });
    for path in ["queries/*", "fault_tests/*/queries/*", "feedback/*/source/Query"] {
        for_each_at(step, path, &mut |query| rename_field(query, "sql", "text"));
    }
    for path in names::SPELLED_IN_STEP {
        for_each_at(step, path, &mut names::respell);
    }
}

/// JSON with some fields of a step, as format 2 wrote it. Progress files store hashes of that.
pub fn step_in_format_2(json: &str) -> String {
    let mut step: Value = serde_json::from_str(json).unwrap_or_default();
    // The text is edited, because a `Value` doesn't keep the order of the fields.
    let mut json = json.replace(r#""expected":{"#, r#""wanted":{"#);
    for path in names::SPELLED_IN_STEP {
        for_each_at(&mut step, path, &mut |text| {
            if let Some(old) = text.as_str().and_then(names::old_spelling) {
                json = json.replace(&text.to_string(), &json!(old).to_string());
            }
        });
    }
    json
}

/// Calls `change` with each value at a path such as `steps/*/kind`, in which `*` stands for all elements of an array.
fn for_each_at(value: &mut Value, path: &str, change: &mut dyn FnMut(&mut Value)) {
    if path.is_empty() {
        return change(value);
    }

    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    if first == "*" {
        for element in value.as_array_mut().into_iter().flatten() {
            for_each_at(element, rest, change);
        }
    } else if let Some(child) = value.pointer_mut(&format!("/{first}")) {
        for_each_at(child, rest, change);
    }
}

fn rename_field(object: &mut Value, old: &str, new: &str) {
    if let Some(fields) = object.as_object_mut()
        && let Some(value) = fields.remove(old)
    {
        fields.insert(new.to_owned(), value);
    }
}
