//! Reads a row that PostgreSQL wrote as text, `(s1,t,,"a ""b""")` (manual, "Composite Types"): the cheapest way to get
//! several rows of several columns in one.

use std::str::FromStr;

use replab_data::escape_control_chars;

use super::ControlError;

#[derive(Debug)]
pub(super) struct RecordFields {
    fields: std::vec::IntoIter<Option<String>>,
}

impl RecordFields {
    pub(super) fn parse(text: &str) -> Result<Self, ControlError> {
        let fields = split_record_fields(text).ok_or_else(|| malformed_row_error(text))?;
        Ok(Self {
            fields: fields.into_iter(),
        })
    }

    /// The next field as text; None is NULL.
    pub(super) fn next_text(&mut self) -> Result<Option<String>, ControlError> {
        self.fields.next().ok_or_else(|| malformed_row_error("too few fields"))
    }

    /// The next field, safe to show; NULL is empty.
    pub(super) fn next_sanitized_text(&mut self) -> Result<String, ControlError> {
        Ok(escape_control_chars(&self.next_text()?.unwrap_or_default()))
    }

    /// The next field, a session's statement, safe to show and to record.
    pub(super) fn next_statement(&mut self) -> Result<String, ControlError> {
        Ok(sanitized_statement(&self.next_text()?.unwrap_or_default()))
    }

    /// The next field as one of PostgreSQL's enumerated values; NULL is an unknown one.
    pub(super) fn next_keyword<T: for<'a> From<&'a str>>(&mut self) -> Result<T, ControlError> {
        Ok(self.next_text()?.unwrap_or_default().as_str().into())
    }

    /// The next field as a boolean; None is NULL.
    pub(super) fn next_bool(&mut self) -> Result<Option<bool>, ControlError> {
        Ok(self.next_text()?.map(|text| text == "t"))
    }

    /// The next field, parsed; None is NULL.
    pub(super) fn parse_next<T: FromStr>(&mut self) -> Result<Option<T>, ControlError> {
        self.next_text()?
            .map(|text| text.parse().map_err(|_| malformed_row_error(&text)))
            .transpose()
    }

    /// The next field, a number of seconds, in microseconds; None is NULL.
    pub(super) fn next_microseconds(&mut self) -> Result<Option<i64>, ControlError> {
        Ok(self.parse_next::<f64>()?.map(|seconds| (seconds * 1e6).round() as i64))
    }

    pub(super) fn parse_next_non_null<T: FromStr>(&mut self) -> Result<T, ControlError> {
        self.parse_next()?.ok_or_else(|| malformed_row_error("NULL"))
    }
}

/// A session's statement, or a text that ends with one, cut off where a password may follow.
pub fn sanitized_statement(statement: &str) -> String {
    let lowercase = statement.to_ascii_lowercase();
    let starts = ["password", "://"].into_iter().filter_map(|mark| lowercase.find(mark));
    match starts.min() {
        Some(start) => escape_control_chars(&statement[..start]) + "…",
        None => escape_control_chars(statement),
    }
}

fn malformed_row_error(text: &str) -> ControlError {
    ControlError::Malformed(format!("malformed sample row: {}", escape_control_chars(text)))
}

/// In a quoted field quotes and backslashes are doubled. An empty field without quotes is NULL.
fn split_record_fields(text: &str) -> Option<Vec<Option<String>>> {
    let inside = text.strip_prefix('(')?.strip_suffix(')')?;
    let mut fields = Vec::new();
    let mut field = None::<String>;
    let mut quoted = false;
    let mut chars = inside.chars().peekable();
    while let Some(ch) = chars.next() {
        match ch {
            '"' if quoted && chars.peek() == Some(&'"') => {
                chars.next();
                field.get_or_insert_default().push('"');
            }
            '\\' if quoted => field.get_or_insert_default().push(chars.next()?),
            '"' => {
                quoted = !quoted;
                field.get_or_insert_default();
            }
            ',' if !quoted => fields.push(field.take()),
            other => field.get_or_insert_default().push(other),
        }
    }

    fields.push(field);
    (!quoted).then_some(fields)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// As `record_out` does it.
    fn written(fields: &[Option<String>]) -> String {
        let quote = |text: &String| {
            let plain = !text.is_empty() && !text.contains(|c: char| "\"\\(),".contains(c) || c.is_whitespace());
            if plain {
                text.clone()
            } else {
                format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\""))
            }
        };

        let fields: Vec<String> = fields
            .iter()
            .map(|f| f.as_ref().map_or_else(String::new, quote))
            .collect();
        format!("({})", fields.join(","))
    }

    #[test]
    fn fields_are_read_in_order() {
        let mut row = RecordFields::parse(r#"(s1,7,,"",t,"a ""b\\c""")"#).unwrap();
        assert_eq!(row.parse_next_non_null::<String>(), Ok("s1".to_owned()));
        assert_eq!(row.parse_next::<i32>(), Ok(Some(7)));
        assert_eq!((row.next_text(), row.next_text()), (Ok(None), Ok(Some(String::new()))));
        assert_eq!(
            (row.next_sanitized_text(), row.next_sanitized_text()),
            (Ok("t".to_owned()), Ok("a \"b\\c\"".to_owned()))
        );
        assert!(row.next_text().is_err());
    }

    #[test]
    fn statements_are_cut_before_a_password() {
        for (statement, shown) in [
            ("LOCK notes", "LOCK notes"),
            ("ALTER ROLE zoë PASSWORD 'x'", "ALTER ROLE zoë …"),
            ("CONNECTION 'postgresql://u:x@h?password=x'", "CONNECTION 'postgresql…"),
        ] {
            assert_eq!(sanitized_statement(statement), shown);
        }
    }

    #[test]
    fn malformed_records_are_rejected() {
        for text in ["", "(", "(a", "a)", "(\"a)", "(\"\\)"] {
            assert!(RecordFields::parse(text).is_err(), "{text}");
        }
        assert!(
            RecordFields::parse("(x)")
                .unwrap()
                .parse_next_non_null::<i32>()
                .is_err()
                && RecordFields::parse("(x,)").unwrap().parse_next::<i32>().is_err()
        );
    }

    proptest! {
        #[test]
        fn records_round_trip(fields in prop::collection::vec(prop::option::of(".{0,6}"), 1..5)) {
            prop_assert_eq!(split_record_fields(&written(&fields)), Some(fields));
        }

        #[test]
        fn arbitrary_input_does_not_panic(text in ".{0,20}") {
            drop(RecordFields::parse(&text));
        }
    }
}
