//! Says how to fix a field that is unknown, is in the wrong table, or has the wrong kind of value.

use std::ptr;

use replab_cluster::command::{Command, Synonyms, closest_spelling, meanings_of};
use replab_data::settings::is_setting_allowed;
use replab_data::text::joined;
use toml::de::{DeTable, DeValue};

use crate::fields::{CLUSTER, Field, FieldKind, LESSON, STEP, TableSchema, WRITER};

/// The first meaning that the table has as a field counts.
const FIELD_SYNONYMS: &Synonyms = &[
    (&["name"], "title"),
    (&["description"], "summary"),
    (&["duration"], "minutes"),
    (&["replicas"], "standbys"),
    (&["upstream"], "follows"),
    (&["synchronous_commit", "level"], "commit"),
    (&["text", "message", "narration"], "say"),
    (&["run", "command", "action"], "do"),
    (&["sleep", "delay"], "pause"),
    (&["assert", "check"], "expect"),
    (&["condition"], "holds"),
    (&["timeout"], "within"),
    (&["highlight"], "at"),
    (&["title"], "chapter"),
    (&["question", "quiz"], "ask"),
    (&["options", "answers"], "choices"),
    (&["correct"], "answer"),
    (&["explanation"], "why"),
    (&["query"], "sql"),
    (&["node", "server"], "on"),
];

/// The main tables of a lesson, and where their fields are written.
static LOCATIONS: [(&TableSchema, &str); 4] = [
    (&LESSON, "at the top of the file, before the first [heading]"),
    (&WRITER, "under [writer]"),
    (&CLUSTER, "under [cluster]"),
    (&STEP, "under a [[step]] heading"),
];

pub(crate) const USE_PAUSE: &str = "to wait for a fixed time, write a step with pause = \"5s\"";

/// The field of `shape` that an unknown name probably means.
pub(crate) fn intended_field<'s>(name: &str, shape: &'s TableSchema) -> Option<&'s Field> {
    if let Some(field) = meanings_of(name, FIELD_SYNONYMS).find_map(|meaning| shape.field(meaning)) {
        return Some(field);
    }

    // `pause` under [writer] is short for `paused`, but `rate` in a step is not a typo for `name`.
    let near = closest_spelling(name, shape.fields.iter().map(|field| field.name))?;
    if !near.starts_with(name) && advise_on_misplaced_field(name, shape).is_some() {
        return None;
    }
    shape.field(near)
}

/// Whether the table has this field under a wrong name.
pub(crate) fn is_misnamed(field: &Field, table: &DeTable<'_>, shape: &TableSchema) -> bool {
    table
        .keys()
        .filter(|key| shape.field(key.get_ref()).is_none())
        .filter_map(|key| intended_field(key.get_ref(), shape))
        .any(|intended| intended.name == field.name)
}

pub(crate) fn advise_on_unknown_field(name: &str, shape: &TableSchema) -> String {
    if let Some(field) = intended_field(name, shape) {
        return format!("did you mean `{}`?", field.name);
    }

    let names = shape.fields.iter().map(|field| field.name);
    advise_on_misplaced_field(name, shape).unwrap_or_else(|| format!("the fields are {}", joined(names, ", ")))
}

/// Advice for a name that means something elsewhere in a lesson.
fn advise_on_misplaced_field(name: &str, shape: &TableSchema) -> Option<String> {
    if !LOCATIONS.iter().any(|(table, _)| ptr::eq(*table, shape)) {
        return None;
    }
    if CLUSTER
        .field(name)
        .is_some_and(|field| matches!(field.kind, FieldKind::Tables(_)))
    {
        return Some(format!("its heading is [[cluster.{name}]]"));
    }
    if let Some((_, location)) = LOCATIONS.iter().find(|(table, _)| table.field(name).is_some()) {
        return Some(format!("it belongs {location}"));
    }
    if Command::starts_with_verb(name) {
        return Some(format!("it is a command, so write a step with do = \"{name} …\""));
    }
    is_setting_allowed(name).then(|| "PostgreSQL's settings belong under [settings]".to_owned())
}

/// What to write instead of a value of the wrong kind, if naming the right kind isn't enough.
pub(crate) fn advise_on_value(field: &Field, value: &DeValue<'_>) -> Option<String> {
    let advice = match (field.kind, value) {
        (FieldKind::Tables(_), DeValue::Table(_)) => "write its heading with double brackets",
        (FieldKind::Table(_) | FieldKind::Scalars, DeValue::Array(_)) => "write its heading with single brackets",
        (FieldKind::Flag, DeValue::String(_)) => "write it without quotes",
        (FieldKind::Integer(..) | FieldKind::Integers(..) | FieldKind::Rate, DeValue::String(text))
            if text.parse::<u32>().is_ok() =>
        {
            "write it without quotes"
        }
        (FieldKind::Integer(..), DeValue::String(_)) => field.help,
        (FieldKind::Integers(..), DeValue::String(_)) if field.name == "solution" => {
            "after the task, start a new [[step]] with solution = 1 and do = \"…\""
        }
        (FieldKind::List, DeValue::String(text)) => {
            let items = joined(text.split(',').map(str::trim), "\", \"");
            return Some(format!("write [\"{items:.80}\"]"));
        }
        (FieldKind::Text, DeValue::Integer(_)) if field.name == "wait" => USE_PAUSE,
        (FieldKind::Text, DeValue::Integer(_)) if field.name == "expect" => "to check the result of SQL, use `value`",
        (FieldKind::Text, DeValue::Array(_)) if ["wait", "expect"].contains(&field.name) => {
            "write a step for each condition"
        }
        _ => return None,
    };
    Some(advice.to_owned())
}
