//! The tables and values of a file's TOML, with their positions. A field of the wrong kind reads as missing:
//! `FileReader::check_shape` reports it.

use std::collections::BTreeMap;
use std::ops::Range;

use replab_data::durations::parse_micros;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// A position: bytes of the file.
pub(crate) type Span = Range<usize>;

/// A text and its position.
#[derive(Clone, Debug)]
pub(crate) struct SpannedText {
    pub text: String,
    /// Without the quotes.
    pub span: Span,
}

/// The whole file, or a table in it.
#[derive(Clone, Debug)]
pub(crate) struct TomlTable<'t> {
    /// The text of the whole file.
    pub source: &'t str,
    pub fields: &'t DeTable<'t>,
    pub heading: Span,
}

impl<'t> TomlTable<'t> {
    pub(crate) fn has(&self, field: &str) -> bool {
        self.fields.contains_key(field)
    }

    pub(crate) fn value(&self, field: &str) -> Option<&'t DeValue<'t>> {
        self.fields.get(field).map(Spanned::get_ref)
    }

    /// The position of a field's value.
    pub(crate) fn value_span(&self, field: &str) -> Option<Span> {
        self.fields.get(field).map(Spanned::span)
    }

    /// The position of the whole table, from its heading to its last value.
    pub(crate) fn span(&self) -> Span {
        let value_ends = self.fields.values().map(|value| value.span().end);
        self.heading.start..value_ends.fold(self.heading.end, usize::max)
    }

    /// The position of a field's name.
    pub(crate) fn key_span(&self, field: &str) -> Option<Span> {
        self.fields.get_key_value(field).map(|(key, _)| key.span())
    }

    /// The items of an array, or the one value of a field that is no array.
    fn items_or_single_value(&self, field: &str) -> &'t [Spanned<DeValue<'t>>] {
        let Some(value) = self.fields.get(field) else {
            return &[];
        };
        value
            .get_ref()
            .as_array()
            .map_or(std::slice::from_ref(value), |items| items)
    }

    /// The items of an array.
    pub(crate) fn items(&self, field: &str) -> &'t [Spanned<DeValue<'t>>] {
        self.value(field).and_then(DeValue::as_array).map_or(&[], |items| items)
    }

    pub(crate) fn table(&self, field: &str) -> Option<Self> {
        self.as_table(self.fields.get(field)?)
    }

    /// The tables with the heading `[[field]]`.
    pub(crate) fn tables(&self, field: &str) -> Vec<Self> {
        self.items(field)
            .iter()
            .filter_map(|item| self.as_table(item))
            .collect()
    }

    /// The tables among the values of a field that has one or several.
    pub(crate) fn inline_tables(&self, field: &str) -> Vec<Self> {
        self.items_or_single_value(field)
            .iter()
            .filter_map(|item| self.as_table(item))
            .collect()
    }

    fn as_table(&self, value: &'t Spanned<DeValue<'t>>) -> Option<Self> {
        Some(Self {
            source: self.source,
            fields: value.get_ref().as_table()?,
            heading: value.span(),
        })
    }

    pub(crate) fn text(&self, field: &str) -> Option<SpannedText> {
        self.as_text(self.fields.get(field)?)
    }

    /// One text, or several.
    pub(crate) fn texts(&self, field: &str) -> Vec<SpannedText> {
        self.items_or_single_value(field)
            .iter()
            .filter_map(|item| self.as_text(item))
            .collect()
    }

    fn as_text(&self, value: &Spanned<DeValue<'_>>) -> Option<SpannedText> {
        // The file may have been written on Windows.
        let text = value.get_ref().as_str()?.replace("\r\n", "\n");
        Some(SpannedText {
            text,
            span: span_without_quotes(self.source, value.span()),
        })
    }

    pub(crate) fn number(&self, field: &str) -> Option<u32> {
        value_as_u32(self.value(field)?)
    }

    /// One number, or several.
    pub(crate) fn numbers(&self, field: &str) -> Vec<u32> {
        self.items_or_single_value(field)
            .iter()
            .filter_map(|item| value_as_u32(item.get_ref()))
            .collect()
    }

    /// False if the field is missing.
    pub(crate) fn flag(&self, field: &str) -> bool {
        self.value(field).and_then(DeValue::as_bool).unwrap_or(false)
    }

    /// All fields that hold a scalar, with their values as [`scalar_as_setting_text`] gives them.
    pub(crate) fn scalar_fields_as_text(&self) -> BTreeMap<String, String> {
        self.fields
            .iter()
            .filter_map(|(key, value)| Some((key.get_ref().to_string(), scalar_as_setting_text(value.get_ref())?)))
            .collect()
    }
}

/// The position of a value without its quotes, if it has any.
pub(crate) fn span_without_quotes(source: &str, span: Span) -> Span {
    let raw = source.get(span.clone()).unwrap_or_default();
    for quote in ["\"\"\"", "'''", "\"", "'"] {
        if let Some(body) = raw.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            let end = span.end - quote.len();
            return end - body.trim_start_matches(['\r', '\n']).len()..end;
        }
    }
    span
}

/// A scalar as text; true and false become on and off, as in settings.
pub(crate) fn scalar_as_setting_text(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(n) if n.radix() == 10 => Some(n.as_str().to_owned()),
        DeValue::Integer(_) => value_as_u32(value).map(|n| n.to_string()),
        DeValue::Float(n) => Some(n.as_str().to_owned()),
        DeValue::Boolean(b) => Some(if *b { "on" } else { "off" }.to_owned()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

/// A result of SQL as text; true and false become t and f, as PostgreSQL shows them.
pub(crate) fn scalar_as_sql_text(value: &DeValue<'_>) -> Option<String> {
    match value.as_bool() {
        Some(true) => Some("t".to_owned()),
        Some(false) => Some("f".to_owned()),
        None => scalar_as_setting_text(value),
    }
}

pub(crate) fn value_as_u32(value: &DeValue<'_>) -> Option<u32> {
    let n = value.as_integer()?;
    u32::from_str_radix(n.as_str(), n.radix()).ok()
}

/// A time in milliseconds, less than a day.
pub(crate) fn parse_duration_ms(text: &str) -> Option<u64> {
    const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
    parse_micros(text).map(|us| us / 1_000).filter(|ms| *ms < DAY_MS)
}
