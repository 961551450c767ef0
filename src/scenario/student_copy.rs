//! The student's copy of a lesson, and the fingerprint that it shares with its original. Both come from the file's values, so comments,
//! layout and line endings don't count.

use sha2::{Digest as _, Sha256};
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use crate::scenario::fields::{ACTIONS, LESSON};
use crate::scenario::table::scalar_as_setting_text;
use crate::scenario::tree::FileReader;
use crate::scenario::{Consent, Diagnostics, Edition, LoadError, SHIPPED, find_lesson_name_and_text, parse_with};

/// The field that marks a copy. It has the original's fingerprint.
pub(super) const FIELD: &str = "student_copy";
/// Says that the original has SQL of its own, which limits the learner's rights. The copy may have lost that SQL with the solutions.
pub(super) const SQL_FIELD: &str = "original_has_sql";
const HEADING: &str = "# A student's copy. Don't edit it: the hand-in of a changed lesson is flagged.\n\
                       # replab play THIS-FILE --hand-in OUT.replab --name \"Your Name\"\n\n";

/// A student's copy of a lesson.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StudentCopy {
    /// The file's text.
    pub text: String,
    /// That of the original. A lesson that is a copy itself keeps the one that it has.
    pub fingerprint: String,
}

impl StudentCopy {
    /// Makes the copy of a lesson's text; `name` is for messages. The error has the diagnostics of an invalid lesson.
    pub fn of_text(name: &str, text: &str) -> Result<Self, Diagnostics> {
        // Nothing is run here.
        parse_with(name, text, Edition::default(), Consent::Given)?;
        let (table, fingerprint) = copy_and_fingerprint(read_values(text));
        Ok(Self { text: format!("{HEADING}{table}"), fingerprint })
    }

    /// Makes the copy of a lesson that is found as by [`super::load`].
    pub fn load(name: &str) -> Result<Self, LoadError> {
        let (name, text) = find_lesson_name_and_text(name)?;
        Ok(Self::of_text(&name, &text)?)
    }
}

/// Whether a text is the unchanged copy of a lesson that is shipped, or was in a release.
pub(super) fn is_copy_of_shipped_lesson(text: &str) -> bool {
    text.contains(FIELD) && {
        let values = read_values(text);
        let title = values.get("title").and_then(Value::as_str).unwrap_or_default();
        let mut candidates = SHIPPED.iter().filter(|(_, shipped)| shipped.contains(title));
        candidates.any(|(_, shipped)| copy_and_fingerprint(read_values(shipped)).0 == values) || was_released(values)
    }
}

fn was_released(mut copy: Table) -> bool {
    copy.remove(FIELD);
    let digest = digest_of(&copy);
    include_str!("../../assets/released-lessons.txt").lines().any(|line| line.starts_with(&digest))
}

/// The values of a lesson, under their standard names; empty if it isn't TOML.
fn read_values(text: &str) -> Table {
    FileReader::new("", text).parse_and_check_toml(&LESSON).map(|tree| to_table(&tree)).unwrap_or_default()
}

fn to_table(table: &DeTable<'_>) -> Table {
    table.iter().map(|(key, value)| (key.get_ref().to_string(), to_value(value.get_ref()))).collect()
}

fn to_value(value: &DeValue<'_>) -> Value {
    let text = || scalar_as_setting_text(value).unwrap_or_default().replace("\r\n", "\n");
    match value {
        DeValue::Boolean(flag) => Value::Boolean(*flag),
        DeValue::Array(items) => Value::Array(items.iter().map(|item| to_value(item.get_ref())).collect()),
        DeValue::Table(table) => Value::Table(to_table(table)),
        DeValue::Integer(_) => text().parse::<i64>().map_or_else(|_| Value::String(text()), Value::Integer),
        // Results are compared as text, so 1.50 must not become 1.5.
        DeValue::String(_) | DeValue::Float(_) | DeValue::Datetime(_) => Value::String(text()),
    }
}

fn copy_and_fingerprint(mut lesson: Table) -> (Table, String) {
    if let Some(Value::Array(steps)) = lesson.get_mut("step") {
        *steps = without_solutions_and_notes(std::mem::take(steps));
    }
    // A variable that only a solution or a note uses would give it away.
    let steps = lesson.get("step").map(ToString::to_string).unwrap_or_default();
    if let Some(Value::Table(vars)) = lesson.get_mut("vars") {
        vars.retain(|name, _| steps.contains(&format!("${{{name}}}")));
    }
    lesson.retain(|_, value| value.as_table().is_none_or(|table| !table.is_empty()));
    let fingerprint = lesson.get(FIELD).and_then(Value::as_str).map_or_else(|| fingerprint_of(&lesson), str::to_owned);
    lesson.insert(FIELD.to_owned(), Value::String(fingerprint.clone()));
    (lesson, fingerprint)
}

fn without_solutions_and_notes(steps: Vec<Value>) -> Vec<Value> {
    let (mut kept, mut annotations) = (Vec::new(), Vec::new());
    for step in steps {
        let Value::Table(mut step) = step else { continue };
        step.retain(|field, _| field != "note");
        if step.contains_key("solution") {
            annotations.clear();
        } else if ACTIONS.iter().any(|action| step.contains_key(*action)) {
            kept.append(&mut annotations);
            kept.push(Value::Table(step));
        } else if !step.is_empty() {
            // A chapter or hint that stands alone belongs to the next step.
            annotations.push(Value::Table(step));
        }
    }
    kept
}

fn fingerprint_of(lesson: &Table) -> String {
    digest_of(lesson)[..16].to_owned()
}

/// SHA-256, in hexadecimal. Points don't count, so that a teacher can change them after handing the lesson out.
fn digest_of(lesson: &Table) -> String {
    fn canonical(value: &Value) -> String {
        if let Some(items) = value.as_array() {
            return format!("[{}]", items.iter().map(canonical).collect::<Vec<_>>().join(","));
        }
        let Some(table) = value.as_table() else { return serde_json::json!(value).to_string() };
        let is_points = |name: &str| name == "points" && (table.contains_key("ask") || table.contains_key("task"));
        let fields = table.iter().filter(|(name, _)| !is_points(name));
        let mut fields: Vec<String> = fields.map(|(name, value)| format!("{name}={}", canonical(value))).collect();
        fields.sort();
        format!("{{{}}}", fields.join(","))
    }
    Sha256::digest(canonical(&Value::Table(lesson.clone()))).iter().map(|byte| format!("{byte:02x}")).collect()
}
