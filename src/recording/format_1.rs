//! Converts recordings of format 1 to the current format, in memory. In format 1 members
//! have no chain links, commands are JSON values, and the steps of an action are lines of text.

use flate2::Compression;
use replab_model::ExactStep;
use serde::Deserialize;
use serde_json::Value;

use super::{ChainLink, FORMAT, Header, compress, decompress, encode_header, json_line, lines};

mod command;

use command::Command;

#[derive(Deserialize)]
struct Format1Header {
    #[serde(flatten)]
    header: Header,
    /// Whether a complete file ends with an empty member, which distinguishes it from a truncated one.
    #[serde(default)]
    end_marked: bool,
}

/// Converts a format 1 recording to the current format, and returns any other file unchanged. Stops at a corrupt
/// member, which the reader reports.
pub fn migrate(bytes: Vec<u8>) -> Vec<u8> {
    let Some((old, mut from)) = read_old_header(&bytes) else {
        return bytes;
    };

    let mut converted = encode_header(&Header {
        replab_recording: FORMAT,
        ..old.header
    });
    let mut chain = ChainLink::after_header(&converted);
    while from < bytes.len()
        && let Ok((old_text, len)) = decompress(&bytes[from..])
    {
        let mut text = json_line(&chain);
        for line in lines(&old_text) {
            text.extend(convert_line(line));
            text.push(b'\n');
        }

        let member = compress(&text, Compression::fast());
        chain.advance_past(&member);
        converted.extend(member);
        from += len;
    }

    if from == bytes.len() && !old.end_marked {
        converted.extend(chain.encode_end_of_recording());
    }

    converted.extend(&bytes[from..]);
    converted
}

fn read_old_header(bytes: &[u8]) -> Option<(Format1Header, usize)> {
    let (text, len) = decompress(bytes).ok()?;
    let head: Format1Header = serde_json::from_slice(&text).ok()?;
    (head.header.replab_recording == 1).then_some((head, len))
}

/// Converts a line `[microseconds, message]`. A line that can't be read stays as it is: the reader of the recording
/// says why.
fn convert_line(line: &[u8]) -> Vec<u8> {
    let Ok(mut value) = serde_json::from_slice::<Value>(line) else {
        return line.to_vec();
    };
    if let Some(command) = value.pointer_mut("/1/Command/0") {
        convert_command(command);
    }

    for step in json_array_at(&mut value, "/1/Done/1/steps") {
        if let Value::String(text) = step {
            *step = serde_json::json!(parse_exact_step(text));
        }
    }

    for step in json_array_at(&mut value, "/1/Open/script/steps") {
        for kind in ["/kind/Do", "/kind/Together"] {
            for command in json_array_at(step, kind) {
                convert_command(command);
            }
        }

        if let Some(query) = step.pointer_mut("/kind/Sql").and_then(Value::as_object_mut)
            && let Some(command) = query.get_mut("command")
            && let Some(sql) = command.get_mut("Sql").map(Value::take)
        {
            query.insert("sql".to_owned(), sql);
        }
    }

    value.to_string().into_bytes()
}

/// The elements of the array at a JSON pointer; none if there is no array.
fn json_array_at<'a>(value: &'a mut Value, pointer: &str) -> &'a mut [Value] {
    value
        .pointer_mut(pointer)
        .and_then(Value::as_array_mut)
        .map_or(&mut [], Vec::as_mut_slice)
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
