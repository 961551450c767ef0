//! A student's copy of a drill has its variants in one encoded field, so that opening the file doesn't give away their
//! causes, faults and repairs. It is Base64, not encryption: the student's replab must read it.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use toml::de::DeTable;
use toml::{Table, Value};

pub(crate) const FIELD: &str = "encoded_variants";

/// Replaces the `[[variant]]` tables, if the lesson has any.
pub(super) fn encode(lesson: &mut Table) {
    let Some(variants) = lesson.get("variant").cloned() else {
        return;
    };
    let text = Table::from_iter([("variant".to_owned(), variants)]).to_string();
    lesson.retain(|field, _| field != "variant");
    lesson.insert(FIELD.to_owned(), Value::String(STANDARD_NO_PAD.encode(text)));
}

/// The file with its variants at its end, in place of the encoded field. A field that can't be decoded stays.
pub(crate) fn decode(source: &str) -> Cow<'_, str> {
    let decoded = || {
        let file = DeTable::parse(source).ok()?;
        let (key, value) = file.get_ref().get_key_value(FIELD)?;
        let bytes = STANDARD_NO_PAD.decode(value.get_ref().as_str()?).ok()?;
        let variants = String::from_utf8(bytes).ok()?;

        let before = &source[..key.span().start];
        let after = &source[value.span().end..];
        Some(format!("{before}{after}\n{variants}"))
    };

    match source.contains(FIELD).then(decoded).flatten() {
        Some(text) => Cow::Owned(text),
        None => Cow::Borrowed(source),
    }
}
