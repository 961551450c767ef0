//! The student's copy of a lesson, and the fingerprint that it shares with its original. Both come from the file's
//! values, so comments, layout and line endings don't count.

use sha2::{Digest as _, Sha256};
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use crate::fields::LESSON;
use crate::table::scalar_as_setting_text;
use crate::tree::FileReader;
use crate::{Consent, Diagnostics, Edition, LoadError, find_lesson_name_and_text, parse_with, released};

pub(super) mod answers;
mod hints;
pub(super) mod variants;

/// The field that marks a copy. It has the original's fingerprint.
pub(super) const FIELD: &str = "student_copy";
/// Says that the original has SQL of its own, which limits the learner's rights. The copy may have lost that SQL with
/// the solutions.
pub(super) const SQL_FIELD: &str = "original_has_sql";
const HEADING: &str = "# A student's copy. Don't edit it: the hand-in of a changed lesson is flagged.\n\
                       # replab play THIS-FILE --hand-in OUT.replab --name \"Your Name\"\n\n";

/// A student's copy of a lesson.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StudentCopy {
    /// The file's text.
    pub text: String,
    /// The original's fingerprint. A lesson that is a copy itself keeps the one that it has.
    pub fingerprint: String,
    /// How many hints were left out because they are the solution.
    pub solution_hints: usize,
}

impl StudentCopy {
    /// Makes the copy of a lesson's text, with at most `max_hints` hints for each step; `name` is for messages.
    /// The error has the diagnostics of an invalid lesson.
    pub fn of_text(name: &str, text: &str, max_hints: Option<usize>) -> Result<Self, Diagnostics> {
        // Nothing is run here.
        let lesson = parse_with(name, text, Edition::default(), Consent::Given)?;
        let mut original = read_values(text);
        let fingerprint = fingerprint_of(&original);

        let max_hints = max_hints.unwrap_or(usize::MAX);
        let task_hints = change_steps(&mut original, |steps| hints::count_of_task(steps));
        let mut solution_hints = change_steps(&mut original, |steps| hints::limit(steps, max_hints));
        for variant in variants_of(&mut original) {
            solution_hints += hints::limit_of_variant(variant, task_hints, max_hints);
        }
        let mut copy = without_solutions(original);
        change_steps(&mut copy, |steps| {
            for step in steps {
                answers::encode(step);
            }
        });
        variants::encode(&mut copy);

        copy.insert(FIELD.to_owned(), Value::String(fingerprint.clone()));
        if lesson.has_own_sql {
            copy.insert(SQL_FIELD.to_owned(), Value::Boolean(true));
        }

        Ok(Self {
            text: format!("{HEADING}{copy}"),
            fingerprint,
            solution_hints,
        })
    }

    /// Makes the copy of a lesson that is found as by [`super::load`].
    pub fn load(name: &str, max_hints: Option<usize>) -> Result<Self, LoadError> {
        let (name, text) = find_lesson_name_and_text(name)?;
        Ok(Self::of_text(&name, &text, max_hints)?)
    }
}

/// Whether a text is the copy of a lesson that is shipped, or was in a release. Only its hints and points may differ:
/// nothing runs them.
pub(super) fn is_copy_of_shipped_lesson(text: &str) -> bool {
    if !text.contains(FIELD) {
        return false;
    }

    let mut copy = read_values(text);
    copy.retain(|field, _| field != FIELD && field != SQL_FIELD);
    let copy = without_hints(copy);
    let digest = digest_of(&copy);
    let Some(title) = copy.get("title").and_then(Value::as_str) else {
        return false;
    };

    let quoted_title = format!("\"{title}\"");
    let mut candidates = released::current_and_released().filter(|(_, known)| known.contains(&quoted_title));
    candidates.any(|(_, known)| digest_of(&without_hints(without_solutions(read_values(known)))) == digest)
}

/// The values of a lesson, under their standard names; empty if it isn't TOML.
fn read_values(text: &str) -> Table {
    FileReader::new("", &variants::decode(text))
        .parse_and_check_toml(&LESSON)
        .map_or_default(|tree| to_table(&tree))
}

fn to_table(table: &DeTable<'_>) -> Table {
    table
        .iter()
        .map(|(key, value)| (key.get_ref().to_string(), to_value(value.get_ref())))
        .collect()
}

fn to_value(value: &DeValue<'_>) -> Value {
    let text = || scalar_as_setting_text(value).unwrap_or_default().replace("\r\n", "\n");
    match value {
        DeValue::Boolean(flag) => Value::Boolean(*flag),
        DeValue::Array(items) => Value::Array(items.iter().map(|item| to_value(item.get_ref())).collect()),
        DeValue::Table(table) => Value::Table(to_table(table)),
        DeValue::Integer(_) => text()
            .parse::<i64>()
            .map_or_else(|_| Value::String(text()), Value::Integer),
        // Results are compared as text, so 1.50 must not become 1.5.
        DeValue::String(_) | DeValue::Float(_) | DeValue::Datetime(_) => Value::String(text()),
    }
}

/// Changes the steps of a lesson, and removes those that are empty afterwards.
fn change_steps<T>(lesson: &mut Table, change: impl FnOnce(&mut Vec<Table>) -> T) -> T {
    let mut steps: Vec<Table> = match lesson.get("step").and_then(Value::as_array) {
        Some(items) => items.iter().filter_map(Value::as_table).cloned().collect(),
        None => Vec::new(),
    };
    let result = change(&mut steps);

    steps.retain(|step| !step.is_empty());
    lesson.insert("step".to_owned(), steps.into());
    result
}

/// The tables of a drill's variants. Each has steps, as a lesson does.
fn variants_of(lesson: &mut Table) -> impl Iterator<Item = &mut Table> {
    let variants = lesson.get_mut("variant").and_then(Value::as_array_mut);
    variants.into_iter().flatten().filter_map(Value::as_table_mut)
}

fn without_solutions(mut lesson: Table) -> Table {
    change_steps(&mut lesson, remove_solutions_and_notes);
    for variant in variants_of(&mut lesson) {
        change_steps(variant, remove_solutions_and_notes);
    }
    without_unused_variables(lesson)
}

fn without_hints(mut lesson: Table) -> Table {
    change_steps(&mut lesson, |steps| {
        for step in steps {
            step.retain(|field, _| field != "hint");
        }
    });
    for variant in variants_of(&mut lesson) {
        variant.retain(|field, _| field != "hint");
    }
    without_unused_variables(lesson)
}

/// Removes the variables that no step uses, and empty tables. A variable that only a solution, a note or a removed hint
/// uses would give that away.
fn without_unused_variables(mut lesson: Table) -> Table {
    let steps: String = ["step", "variant"]
        .iter()
        .filter_map(|field| lesson.get(*field))
        .map(ToString::to_string)
        .collect();
    if let Some(Value::Table(vars)) = lesson.get_mut("vars") {
        vars.retain(|name, _| steps.contains(&format!("${{{name}}}")));
    }
    lesson.retain(|_, value| value.as_table().is_none_or(|table| !table.is_empty()));
    lesson
}

fn remove_solutions_and_notes(steps: &mut Vec<Table>) {
    let mut annotations = Vec::new();
    for mut step in std::mem::take(steps) {
        step.retain(|field, _| field != "note");
        if step.contains_key("solution") {
            annotations.clear();
        } else if hints::has_action(&step) {
            steps.append(&mut annotations);
            steps.push(step);
        } else {
            // A chapter or hint that stands alone belongs to the next step.
            annotations.push(step);
        }
    }
}

/// The fingerprint that a lesson shares with its copies. It is computed from the copy with all hints and plain answers,
/// so the options of `student-copy` don't change it.
fn fingerprint_of(lesson: &Table) -> String {
    match lesson.get(FIELD).and_then(Value::as_str) {
        Some(fingerprint) => fingerprint.to_owned(),
        None => digest_of(&without_solutions(lesson.clone()))[..16].to_owned(),
    }
}

/// SHA-256, in hexadecimal. Points don't count, so that a teacher can change them after handing the lesson out.
fn digest_of(lesson: &Table) -> String {
    fn canonical(value: &Value) -> String {
        if let Some(items) = value.as_array() {
            return format!("[{}]", items.iter().map(canonical).collect::<Vec<_>>().join(","));
        }
        let Some(table) = value.as_table() else {
            return serde_json::json!(value).to_string();
        };

        let is_points = |name: &str| name == "points" && (table.contains_key("ask") || table.contains_key("task"));
        let fields = table.iter().filter(|(name, _)| !is_points(name));
        let mut fields: Vec<String> = fields
            .map(|(name, value)| format!("{name}={}", canonical(value)))
            .collect();
        fields.sort();
        format!("{{{}}}", fields.join(","))
    }

    hex::encode(Sha256::digest(canonical(&Value::Table(lesson.clone()))))
}
