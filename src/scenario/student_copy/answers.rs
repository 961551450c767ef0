//! A student's copy has each question's `answer` and `why` in one encoded field, so that opening the file doesn't give
//! them away. It is Base64, not encryption: the student's replab must read it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use toml::de::{DeTable, DeValue};
use toml::{Spanned, Table, Value};

pub(crate) const FIELD: &str = "encoded_answer";
const NUMBERS: [&str; 9] = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];

/// Replaces `answer` and `why`, if the step has them.
pub(super) fn encode(step: &mut Table) {
    let Some(answer) = step.get("answer").and_then(Value::as_integer) else {
        return;
    };
    let Some(why) = step.get("why").and_then(Value::as_str) else {
        return;
    };

    // In the middle of the text, the answer doesn't show as a pattern at one end.
    let (first, second) = why.split_at(why.floor_char_boundary(why.len() / 2));
    let encoded = STANDARD_NO_PAD.encode(format!("{first}\0{answer}\0{second}"));
    step.retain(|field, _| field != "answer" && field != "why");
    step.insert(FIELD.to_owned(), Value::String(encoded));
}

/// Restores `answer` and `why` in the steps of a file. A field that can't be decoded stays.
pub(crate) fn decode_all(file: &mut DeTable<'_>) {
    let Some(DeValue::Array(steps)) = file.get_mut("step").map(Spanned::get_mut) else {
        return;
    };
    for step in steps.iter_mut() {
        if let DeValue::Table(step) = step.get_mut() {
            decode(step);
        }
    }
}

/// Restores `answer` and `why` in one step. Returns None, and changes nothing, if it has no valid encoded field.
fn decode(step: &mut DeTable<'_>) -> Option<()> {
    let encoded = step.get(FIELD)?;
    let span = encoded.span();
    let bytes = STANDARD_NO_PAD.decode(encoded.get_ref().as_str()?).ok()?;
    let text = String::from_utf8(bytes).ok()?;
    let [first, answer, second] = text.split('\0').collect::<Vec<_>>()[..] else {
        return None;
    };

    // The parsed value borrows its text, so that must be a static one.
    let number = NUMBERS.into_iter().find(|number| *number == answer)?;
    let answer = DeValue::parse(number).ok()?.into_inner();

    step.remove(FIELD);
    for (field, value) in [
        ("answer", answer),
        ("why", DeValue::String(format!("{first}{second}").into())),
    ] {
        step.insert(
            Spanned::new(span.clone(), field.into()),
            Spanned::new(span.clone(), value),
        );
    }
    Some(())
}
