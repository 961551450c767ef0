//! Converts recordings of format 1 to the current format, in memory. In format 1 members
//! have no chain links, commands are JSON values, and the steps of an action are lines of text.

use flate2::Compression;
use serde::Deserialize;
use serde_json::Value;

use super::{Chain, FORMAT, Header, head, json_line, lines, pack, unpack};
use crate::model::ExactStep;

mod command;

use command::Command;

#[derive(Deserialize)]
struct Head {
    #[serde(flatten)]
    header: Header,
    /// Whether a complete file ends with an empty member, which distinguishes it from a truncated one.
    #[serde(default)]
    end_marked: bool,
}

/// Converts a format 1 recording to the current format, and returns any other file unchanged. Stops at a corrupt member, which the reader reports.
pub fn migrated(bytes: Vec<u8>) -> Vec<u8> {
    let Some((old, mut from)) = read_head(&bytes) else { return bytes };
    let mut film = head(&Header { replab_recording: FORMAT, ..old.header });
    let mut chain = Chain::of(&film);
    while from < bytes.len()
        && let Ok((old_text, len)) = unpack(&bytes[from..])
    {
        let mut text = json_line(&chain);
        for line in lines(&old_text) {
            text.extend(translated(line));
            text.push(b'\n');
        }
        let member = pack(&text, Compression::fast());
        chain.add(&member);
        film.extend(member);
        from += len;
    }
    if from == bytes.len() && !old.end_marked {
        film.extend(chain.tail());
    }
    film.extend(&bytes[from..]);
    film
}

fn read_head(bytes: &[u8]) -> Option<(Head, usize)> {
    let (text, len) = unpack(bytes).ok()?;
    let head: Head = serde_json::from_slice(&text).ok()?;
    (head.header.replab_recording == 1).then_some((head, len))
}

/// Converts a line `[microseconds, message]`. A line that can't be read stays as it is: the reader of the recording says why.
fn translated(line: &[u8]) -> Vec<u8> {
    let Ok(mut value) = serde_json::from_slice::<Value>(line) else { return line.to_vec() };
    if let Some(command) = value.pointer_mut("/1/Command/0") {
        reword(command);
    }
    for step in array(&mut value, "/1/Done/1/steps") {
        if let Value::String(text) = step {
            *step = serde_json::json!(exact_step(text));
        }
    }
    for step in array(&mut value, "/1/Open/script/steps") {
        for kind in ["/kind/Do", "/kind/Together"] {
            array(step, kind).iter_mut().for_each(reword);
        }
        if let Some(query) = step.pointer_mut("/kind/Sql").and_then(Value::as_object_mut)
            && let Some(sql) = query.get_mut("command").and_then(|command| command.get_mut("Sql")).map(Value::take)
        {
            query.insert("sql".to_owned(), sql);
        }
    }
    value.to_string().into_bytes()
}

fn array<'a>(value: &'a mut Value, place: &str) -> &'a mut [Value] {
    value.pointer_mut(place).and_then(Value::as_array_mut).map_or(&mut [], Vec::as_mut_slice)
}

fn reword(command: &mut Value) {
    if let Ok(known) = Command::deserialize(&*command) {
        *command = Value::String(known.to_string());
    }
}

/// Classifies a step of an action. Only SQL follows a node's name and starts with a word in capitals.
fn exact_step(text: &str) -> ExactStep {
    if let Some((node, sql)) = text.split_once(": ")
        && let Ok(node) = node.parse()
        && let Some(verb) = sql.split(|c: char| !c.is_ascii_alphabetic()).next()
        && verb.len() > 1
        && verb == verb.to_ascii_uppercase()
    {
        return ExactStep::Sql { node, text: sql.to_owned() };
    }
    if text.starts_with("docker ") { ExactStep::Engine(text.to_owned()) } else { ExactStep::Note(text.to_owned()) }
}
