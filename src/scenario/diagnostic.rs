//! Diagnostics for a file: file:line:column, the line with a caret, what was expected.

use std::fmt;
use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use replab_data::text::{count_with_noun, is_terminal_control_char};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// The file can be played, but may not say what its author meant. Only `check` reports it.
    Warning,
    /// The file is wrong and can't be played.
    Error,
}

impl Severity {
    /// The word that compilers use for it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

/// An error or warning at a position in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    pub severity: Severity,
    pub file: String,
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// What is wrong and what was expected.
    pub message: String,
    snippet: String,
    /// Whether it is an error to the file's author. It is a warning otherwise, because earlier releases accepted the
    /// file, and an upgrade must not lock students out of a stored course.
    pub(super) is_error_for_author: bool,
}

impl Diagnostic {
    /// A diagnostic for the bytes `span` of a file's text.
    pub(super) fn new(severity: Severity, file: &str, text: &str, span: Range<usize>, message: &str) -> Self {
        let start = text.floor_char_boundary(span.start);
        let before = &text[..start];
        let line = before.bytes().filter(|b| *b == b'\n').count() + 1;
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        let line_end = text[start..].find('\n').map_or(text.len(), |at| start + at);
        let column = text[line_start..start].chars().count() + 1;

        let end = span.end.clamp(start, line_end);
        let span_in_line = start - line_start..end - line_start;
        let snippet = render_snippet(line, &text[line_start..line_end], span_in_line);

        // A message may quote the file: TOML's escapes turn harmless bytes into control characters.
        Self {
            severity,
            file: sanitize(file),
            line,
            column,
            message: sanitize(message),
            snippet,
            is_error_for_author: false,
        }
    }

    /// Whether the file can be played and graded despite it.
    pub fn is_playable(&self) -> bool {
        self.severity == Severity::Warning || self.is_error_for_author
    }
}

/// A longer line is cut around the position.
const MAX_LINE_LEN: usize = 400;

/// Draws one line of a file, `text`, with its number and with a caret under `span`.
fn render_snippet(line_number: usize, text: &str, span: Range<usize>) -> String {
    let first = if text.len() > MAX_LINE_LEN {
        text.floor_char_boundary(span.start.saturating_sub(MAX_LINE_LEN / 4))
    } else {
        0
    };
    let line = &text[first..text.floor_char_boundary(first + MAX_LINE_LEN)];
    let safe = sanitize(line.trim_end_matches('\r'));

    // `sanitize` keeps the number of characters, not of bytes: find the positions again by counting characters.
    let offset = |byte: usize| {
        let characters = line[..line.floor_char_boundary(byte - first)].chars().count();
        safe.char_indices().nth(characters).map_or(safe.len(), |(at, _)| at)
    };
    let caret = AnnotationKind::Primary.span(offset(span.start)..offset(span.end));
    let snippet = Snippet::source(&safe).line_start(line_number).annotation(caret);

    // Without a title: the message is printed before it.
    Renderer::plain().render(&[Group::with_level(Level::ERROR).element(snippet)])
}

/// Replaces the characters that a terminal would act on.
fn sanitize(text: &str) -> String {
    text.replace(|c| is_terminal_control_char(c) && !"\n\t".contains(c), "\u{fffd}")
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.severity == Severity::Warning {
            "warning: "
        } else {
            ""
        };

        writeln!(
            f,
            "{}:{}:{}: {prefix}{}",
            self.file, self.line, self.column, self.message
        )?;
        f.write_str(&self.snippet)
    }
}

/// All diagnostics for a file, in file order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostics {
    /// The diagnostics that are shown.
    pub shown: Vec<Diagnostic>,
    /// How many more were only counted.
    pub omitted_count: usize,
}

impl Diagnostics {
    /// As `check` and `student-copy` report them, which refuse some files that can still be played.
    #[must_use]
    pub fn for_author(mut self) -> Self {
        for diagnostic in &mut self.shown {
            if diagnostic.is_error_for_author {
                diagnostic.severity = Severity::Error;
            }
        }
        self
    }

    /// Whether one of them is an error, so that the file can't be played.
    pub fn has_errors(&self) -> bool {
        self.shown
            .iter()
            .any(|diagnostic| diagnostic.severity == Severity::Error)
    }

    /// How many there are of each kind, in words; None if there are none.
    pub fn count_summary(&self) -> Option<String> {
        let count = |severity| {
            self.shown
                .iter()
                .filter(|diagnostic| diagnostic.severity == severity)
                .count()
        };

        let mut parts = Vec::new();
        for severity in [Severity::Error, Severity::Warning] {
            let number = count(severity);
            if number > 0 {
                parts.push(count_with_noun(number as u64, severity.word()));
            }
        }
        if self.omitted_count > 0 {
            parts.push(format!("{} more not shown", self.omitted_count));
        }

        (!parts.is_empty()).then(|| parts.join(", "))
    }
}

impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for diagnostic in &self.shown {
            write!(f, "{diagnostic}\n\n")?;
        }

        let file = self.shown.first().map_or("", |diagnostic| &diagnostic.file);
        write!(
            f,
            "{file}: {}",
            self.count_summary().unwrap_or_else(|| "no errors".to_owned())
        )
    }
}

impl std::error::Error for Diagnostics {}
