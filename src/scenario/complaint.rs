//! Diagnostics for a file: file:line:column, the line with a caret, what was expected.

use std::fmt;
use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};

use crate::model::basics::text::{is_risky, plural};

/// The severity of a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// The file can be played, but may not say what its author meant. Only `check` reports it.
    Doubt,
    /// The file is wrong and can't be played.
    Mistake,
}

impl Weight {
    /// The word that compilers use for it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Doubt => "warning",
            Self::Mistake => "error",
        }
    }
}

/// An error or warning at a position in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    pub weight: Weight,
    pub file: String,
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// What is wrong and what was expected.
    pub message: String,
    picture: String,
}

impl Complaint {
    /// A diagnostic for the bytes `span` of a file's text.
    pub(super) fn new(weight: Weight, file: &str, text: &str, span: Range<usize>, message: &str) -> Self {
        let start = text.floor_char_boundary(span.start);
        let before = &text[..start];
        let line = before.bytes().filter(|b| *b == b'\n').count() + 1;
        let first = before.rfind('\n').map_or(0, |at| at + 1);
        let column = text[first..start].chars().count() + 1;
        let end = text[start..].find('\n').map_or(text.len(), |at| start + at);
        let picture = picture(line, &text[first..end], start - first..span.end.clamp(start, end) - first);
        // A message may quote the file: TOML's escapes turn harmless bytes into control characters.
        Self { weight, file: tame(file), line, column, message: tame(message), picture }
    }
}

/// A longer line is cut around the position.
const LONGEST: usize = 400;

/// The line of this number, with a caret under `span`.
fn picture(number: usize, text: &str, span: Range<usize>) -> String {
    let first = if text.len() > LONGEST { text.floor_char_boundary(span.start.saturating_sub(LONGEST / 4)) } else { 0 };
    let line = &text[first..text.floor_char_boundary(first + LONGEST)];
    let safe = tame(line.trim_end_matches('\r'));
    // `sanitize` keeps the number of characters, not of bytes: find the positions again by counting characters.
    let place = |byte: usize| {
        let characters = line[..line.floor_char_boundary(byte - first)].chars().count();
        safe.char_indices().nth(characters).map_or(safe.len(), |(at, _)| at)
    };
    let caret = AnnotationKind::Primary.span(place(span.start)..place(span.end));
    let snippet = Snippet::source(&safe).line_start(number).annotation(caret);
    // Without a title: the message is printed before it.
    Renderer::plain().render(&[Group::with_level(Level::ERROR).element(snippet)])
}

/// Replaces the characters that a terminal would act on.
fn tame(text: &str) -> String {
    text.replace(|c| is_risky(c) && !"\n\t".contains(c), "\u{fffd}")
}

impl fmt::Display for Complaint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let doubt = if self.weight == Weight::Doubt { "warning: " } else { "" };
        writeln!(f, "{}:{}:{}: {doubt}{}", self.file, self.line, self.column, self.message)?;
        f.write_str(&self.picture)
    }
}

/// All diagnostics for a file, in file order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Complaints {
    /// The diagnostics that are shown.
    pub shown: Vec<Complaint>,
    /// How many more were only counted.
    pub more: usize,
}

impl Complaints {
    /// Whether one of them is an error, so that the file can't be played.
    pub fn refuse(&self) -> bool {
        self.shown.iter().any(|complaint| complaint.weight == Weight::Mistake)
    }

    /// How many there are of each kind, in words; None if there are none.
    pub fn count(&self) -> Option<String> {
        let count = |weight| self.shown.iter().filter(|complaint| complaint.weight == weight).count();
        let some = |n: usize, word: &str| (n > 0).then(|| plural(n as u64, word));
        let shown = [some(count(Weight::Mistake), "error"), some(count(Weight::Doubt), "warning")];
        let untold = (self.more > 0).then(|| format!("{} more not shown", self.more));
        let all: Vec<String> = shown.into_iter().chain([untold]).flatten().collect();
        (!all.is_empty()).then(|| all.join(", "))
    }
}

impl fmt::Display for Complaints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for complaint in &self.shown {
            write!(f, "{complaint}\n\n")?;
        }
        let file = self.shown.first().map_or("", |complaint| &complaint.file);
        write!(f, "{file}: {}", self.count().unwrap_or_else(|| "no errors".to_owned()))
    }
}

impl std::error::Error for Complaints {}
