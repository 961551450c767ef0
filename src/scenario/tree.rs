//! Reads a file as a tree of values, and checks its shape. Diagnostics are collected, so that all of them can be
//! reported at once.

use std::collections::BTreeSet;
use std::str::FromStr;

use replab_data::text::{clip_chars, is_terminal_control_char};
use replab_data::{NodeName, escape_control_chars};
use toml::de::{DeTable, DeValue};

use crate::characters::{self, KEEP_BACKSLASHES};
use crate::diagnostic::{Diagnostic, Diagnostics, Severity};
use crate::fields::{Field, FieldKind, GOAL_QUERY, TableSchema};
use crate::student_copy::answers;
use crate::table::{
    Span, SpannedText, TomlTable, parse_duration_ms, scalar_as_setting_text, span_without_quotes, value_as_u32,
};
use crate::{field_errors, syntax_errors};

/// Diagnostics shown for one file; more are only counted.
const SHOWN_MAX: usize = 50;

/// Reads a file and collects its diagnostics.
#[derive(Debug)]
pub(crate) struct FileReader<'a> {
    name: &'a str,
    text: &'a str,
    diagnostics: Diagnostics,
    /// Position and message of each diagnostic: the repetitions and editions of a step would repeat it.
    seen: BTreeSet<(usize, String)>,
    /// How often an error was reported, including repeated and omitted ones.
    error_count: usize,
    /// Where the tables begin that have an unknown, missing or mistyped field, at any depth.
    malformed_tables: BTreeSet<usize>,
    /// Whether the file may run programs.
    pub allows_shell: bool,
    /// Whether the dry run looks for commands that the lab would refuse.
    pub validates_commands: bool,
}

impl<'a> FileReader<'a> {
    pub(crate) fn new(name: &'a str, text: &'a str) -> Self {
        Self {
            name,
            text,
            diagnostics: Diagnostics::default(),
            seen: BTreeSet::new(),
            error_count: 0,
            malformed_tables: BTreeSet::new(),
            allows_shell: false,
            validates_commands: true,
        }
    }

    /// The file's tree, checked against `shape`. None if it isn't TOML.
    pub(crate) fn parse_and_check_toml(&mut self, shape: &TableSchema) -> Option<DeTable<'a>> {
        let (tree, errors) = DeTable::parse_recoverable(self.text);
        if !errors.is_empty() {
            self.report_syntax_errors(errors, shape);
            return None;
        }

        let mut tree = tree.into_inner();
        answers::decode_all(&mut tree);
        self.check_shape(&tree, shape, 0..0);
        Some(tree)
    }

    /// A wrong character only affects its own line. After any other error the parser misreads what follows, so the
    /// remaining errors are left out.
    fn report_syntax_errors(&mut self, mut errors: Vec<toml::de::Error>, shape: &TableSchema) {
        errors.sort_by_key(|error| error.span().map(|span| span.start));
        let mut next_line = 0;
        for error in errors {
            let span = error.span().unwrap_or(0..0);
            if span.start < next_line {
                continue;
            }

            let Some((span, message)) = characters::explain_syntax_error(self.text, &span) else {
                if !self.has_errors() {
                    let (span, message) = syntax_errors::explain(self.text, &span, shape)
                        .unwrap_or_else(|| (span, error.message().to_owned()));
                    self.error(span, message);
                }
                return;
            };
            let rest_of_line = self.text[span.start..].split('\n').next().unwrap_or_default();
            next_line = span.start + rest_of_line.len() + 1;
            self.error(span, message);
        }
    }

    /// Whether an error was reported for the name or the kind of one of this table's fields.
    pub(crate) fn is_malformed(&self, table: &TomlTable<'_>) -> bool {
        self.malformed_tables.contains(&table.heading.start)
    }

    pub(crate) fn source_of(&self, span: &Span) -> &'a str {
        self.text.get(span.clone()).unwrap_or_default()
    }

    /// Adds an error: the file can't be played.
    pub(crate) fn error(&mut self, span: Span, message: impl Into<String>) {
        self.report(span, message.into(), Severity::Error);
    }

    /// Reports an error that quotes this line of `sh`, unless the file may run programs.
    pub(crate) fn require_shell_consent(&mut self, span: Span, script: &str) {
        if !self.allows_shell {
            let script = escape_control_chars(script.trim());
            self.error(
                span,
                format!("this runs `{script}` in a shell; if you trust the file, pass --allow-shell"),
            );
        }
    }

    /// Adds a warning: the file can be played, but may not mean this.
    pub(crate) fn warning(&mut self, span: Span, message: impl Into<String>) {
        self.report(span, message.into(), Severity::Warning);
    }

    /// Adds a warning that [`Diagnostics::for_author`] turns into an error. The first one is shown even beyond the limit.
    pub(crate) fn error_for_author(&mut self, span: Span, message: String) {
        let mut diagnostic = Diagnostic::new(Severity::Warning, self.name, self.text, span, &message);
        diagnostic.is_error_for_author = true;

        let shown = &mut self.diagnostics.shown;
        let is_first = !shown.iter().any(|earlier| earlier.is_error_for_author);
        if (is_first || shown.len() < SHOWN_MAX) && !shown.contains(&diagnostic) {
            shown.push(diagnostic);
        }
    }

    /// Adds a diagnostic, unless it is there already.
    pub(crate) fn report(&mut self, span: Span, message: String, severity: Severity) {
        if severity == Severity::Error {
            self.error_count += 1;
        }

        let key = (span.start, message);
        if self.seen.contains(&key) {
            return;
        }

        if self.diagnostics.shown.len() >= SHOWN_MAX {
            self.count_omitted_diagnostic();
            // The first error is shown in any case.
            if severity == Severity::Warning || self.has_errors() {
                return;
            }
            self.diagnostics.shown.pop();
        }

        self.diagnostics
            .shown
            .push(Diagnostic::new(severity, self.name, self.text, span, &key.1));

        // Only diagnostics that are shown are remembered, because a damaged file may have very many long ones.
        self.seen.insert(key);
    }

    pub(crate) fn has_errors(&self) -> bool {
        self.diagnostics.has_errors()
    }

    /// Whether further errors are only counted. They then need no message: the search for a similar name takes time.
    pub(crate) fn is_error_limit_reached(&self) -> bool {
        self.diagnostics.shown.len() >= SHOWN_MAX && self.has_errors()
    }

    /// Whether the limit of diagnostics that are shown was passed.
    pub(crate) fn has_omitted_diagnostics(&self) -> bool {
        self.diagnostics.omitted_count > 0
    }

    pub(crate) fn count_omitted_diagnostic(&mut self) {
        self.diagnostics.omitted_count += 1;
    }

    /// What was read, unless the file has an error; and all diagnostics, in the order of the file.
    pub(crate) fn finish<T>(mut self, parsed_value: Option<T>) -> (Option<T>, Diagnostics) {
        self.diagnostics.shown.sort_by_key(|c| (c.line, c.column));
        let value = if self.has_errors() { None } else { parsed_value };
        (value, self.diagnostics)
    }

    /// Parses a text, or reports an error. Returns the value with the text's position.
    pub(crate) fn parse<T: FromStr<Err: ToString>>(&mut self, text: SpannedText) -> Option<(T, Span)> {
        self.parse_with(text, T::from_str)
    }

    /// Parses a reference to an existing node, which may be `primary`.
    pub(crate) fn parse_node(&mut self, text: SpannedText) -> Option<(NodeName, Span)> {
        self.parse_with(text, NodeName::parse_reference)
    }

    fn parse_with<T, E: ToString>(
        &mut self,
        SpannedText { text, span }: SpannedText,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Option<(T, Span)> {
        match parse(&text) {
            Ok(value) => Some((value, span)),
            Err(why) => {
                self.error(span, why.to_string());
                None
            }
        }
    }

    /// The position of `word` within `span`. It is the whole span if the file spells the word differently, as with an
    /// escape or a variable.
    pub(crate) fn span_of_word_within(&self, span: &Span, word: &str) -> Span {
        if word.is_empty() {
            return span.clone();
        }

        match self.text.get(span.clone()).and_then(|raw| raw.find(word)) {
            Some(offset) => span.start + offset..span.start + offset + word.len(),
            None => span.clone(),
        }
    }

    /// Reports unknown fields, wrong values and missing fields. Missing ones are reported at `heading`.
    fn check_shape(&mut self, table: &DeTable<'_>, shape: &TableSchema, heading: Span) {
        let errors_before = self.error_count;
        for (key, value) in table {
            let name = key.get_ref().as_ref();
            match shape.field(name) {
                Some(field) => self.check_kind(field, value.get_ref(), value.span()),
                None if self.is_error_limit_reached() => self.count_omitted_diagnostic(),
                None => {
                    let hint = field_errors::advise_on_unknown_field(name, shape);
                    self.error(key.span(), format!("{} has no field `{name:.40}`; {hint}", shape.what));
                }
            }
        }

        let is_missing = |field: &&Field| field.required && !table.contains_key(field.name);
        for field in shape.fields.iter().filter(is_missing) {
            if !self.is_error_limit_reached() && field_errors::is_misnamed(field, table, shape) {
                continue;
            }
            self.error(
                heading.clone(),
                format!("{} needs `{}`: {}", shape.what, field.name, field.help),
            );
        }

        if self.error_count > errors_before {
            self.malformed_tables.insert(heading.start);
        }
    }

    fn check_kind(&mut self, field: &Field, value: &DeValue<'_>, span: Span) {
        self.check_printable(value, span.clone());
        match (field.kind, value) {
            (FieldKind::Table(shape), DeValue::Table(table)) => self.check_shape(table, shape, span),
            (FieldKind::Tables(shape), DeValue::Array(array)) => {
                for item in array {
                    let value = item.get_ref();
                    match value.as_table() {
                        Some(table) => self.check_shape(table, shape, item.span()),
                        None => self.error(
                            item.span(),
                            format!("{} must be a table, not {}", shape.what, describe_value_type(value)),
                        ),
                    }
                }
            }
            (FieldKind::Goals, DeValue::Table(table)) => self.check_shape(table, &GOAL_QUERY, span),
            (FieldKind::Goals, DeValue::Array(array)) if value_matches_kind(field.kind, value) => {
                for item in array {
                    if let Some(table) = item.get_ref().as_table() {
                        self.check_shape(table, &GOAL_QUERY, item.span());
                    }
                }
            }
            (FieldKind::Scalars, DeValue::Table(table)) => {
                for item in table.values() {
                    self.check_printable(item.get_ref(), item.span());
                    if scalar_as_setting_text(item.get_ref()).is_none() {
                        self.error(
                            item.span(),
                            format!("expected {}", FieldKind::Scalar.describe_expected_value()),
                        );
                    }
                }
            }
            (kind, value) if value_matches_kind(kind, value) => {}
            (FieldKind::Texts | FieldKind::List, DeValue::Array(items))
                if let Some(item) = items.iter().find(|item| !item.get_ref().is_str()) =>
            {
                let message = format!(
                    "each item of `{}` must be a quoted string, not {}",
                    field.name,
                    display_value(item.get_ref())
                );
                self.error(item.span(), message);
            }
            (kind, value) => {
                let mut message = format!(
                    "`{}` must be {}, not {}",
                    field.name,
                    kind.describe_expected_value(),
                    display_value(value)
                );
                if let Some(advice) = field_errors::advise_on_value(field, value) {
                    message = format!("{message}: {advice}");
                }
                self.error(span_without_quotes(self.text, span), message);
            }
        }
    }

    /// Refuses characters that a terminal would act on instead of showing them: in a text, and in the texts of a list.
    fn check_printable(&mut self, value: &DeValue<'_>, span: Span) {
        let text = value.as_str().unwrap_or_default();
        let harmless = |rest: &str| rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n");
        let control_char = text
            .char_indices()
            .find(|(at, c)| is_terminal_control_char(*c) && !harmless(&text[*at..]));
        if let Some((_, c)) = control_char {
            let position = self.span_of_word_within(&span, &c.to_string());
            let is_escaped = position == span && "\u{8}\u{c}\u{1b}\r".contains(c);
            let position = if position == span {
                span_without_quotes(self.text, span)
            } else {
                position
            };

            let why = format!(
                "U+{:04X} is a control character that a terminal won't display: remove it",
                u32::from(c)
            );
            let message = if is_escaped {
                format!("{why}. {KEEP_BACKSLASHES}")
            } else {
                why
            };
            self.error(position, message);
        } else if let Some((position, why)) = characters::find_accidental_escape(self.text, &span) {
            self.warning(position, why);
        }

        if let Some(items) = value.as_array() {
            for item in items {
                self.check_printable(item.get_ref(), item.span());
            }
        }
    }
}

fn value_matches_kind(kind: FieldKind, value: &DeValue<'_>) -> bool {
    let list_of = |kind| {
        value
            .as_array()
            .is_some_and(|items| !items.is_empty() && items.iter().all(|item| value_matches_kind(kind, item.get_ref())))
    };

    match kind {
        FieldKind::Text => value.is_str(),
        FieldKind::Texts => value.is_str() || list_of(FieldKind::Text),
        FieldKind::List => list_of(FieldKind::Text),
        FieldKind::Integer(from, to) => value_as_u32(value).is_some_and(|n| (from..=to).contains(&n)),
        FieldKind::Integers(from, to) => {
            value_matches_kind(FieldKind::Integer(from, to), value) || list_of(FieldKind::Integer(from, to))
        }
        FieldKind::Flag => value.is_bool(),
        FieldKind::Date => value.is_str() || value.is_datetime(),
        FieldKind::Time => value
            .as_str()
            .is_some_and(|t| t.contains("${") || parse_duration_ms(t).is_some()),
        FieldKind::Scalar => scalar_as_setting_text(value).is_some(),
        FieldKind::Word(words) => value.as_str().is_some_and(|t| words.contains(&t)),
        FieldKind::Rate => value.as_str() == Some("max") || value_matches_kind(FieldKind::Integer(1, 1_000_000), value),
        FieldKind::Rows => is_array_where_all(value, |row| {
            is_array_where_all(row, |cell| scalar_as_setting_text(cell).is_some())
        }),
        FieldKind::Goals => {
            let is_goal = |item: &DeValue<'_>| item.is_str() || item.is_table();
            is_goal(value)
                || (is_array_where_all(value, is_goal) && value.as_array().is_some_and(|all| !all.is_empty()))
        }
        FieldKind::Scalars | FieldKind::Table(_) => value.is_table(),
        FieldKind::Tables(_) => value.is_array(),
    }
}

fn is_array_where_all(value: &DeValue<'_>, predicate: impl Fn(&DeValue<'_>) -> bool) -> bool {
    value
        .as_array()
        .is_some_and(|items| items.iter().all(|item| predicate(item.get_ref())))
}

fn describe_value_type(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a text",
        DeValue::Integer(_) | DeValue::Float(_) => "a number",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list in brackets",
        DeValue::Table(_) => "a table",
    }
}

fn display_value(value: &DeValue<'_>) -> String {
    match (value, scalar_as_setting_text(value)) {
        (DeValue::String(text), _) => format!("\"{}\"", clip_chars(text, 30)),
        (DeValue::Integer(_) | DeValue::Float(_), Some(number)) => format!("{number:.30}"),
        (DeValue::Boolean(b), _) => b.to_string(),
        (DeValue::Array(items), _) if items.is_empty() => "an empty list".to_owned(),
        (other, _) => describe_value_type(other).to_owned(),
    }
}
