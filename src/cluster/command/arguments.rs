//! Reads the arguments of a command, and says what is wrong with those that it refuses.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use replab_data::NodeName;
use replab_data::action::ServiceAction;
use replab_data::archive::ArchiveMode;
use replab_data::archive::segment::Segment;
use replab_data::durations::parse_micros;
use replab_data::network::links::{LinkDelay, LinkEnd, LinkSelector};
use replab_data::primaries::shared_rows::{ConflictKind, ConflictPolicy};
use replab_data::primaries::write_mix::WriteMix;
use replab_data::restore::target::{PointName, RestoreRequest};
use replab_data::sync_rule::SyncRule;
use replab_data::terms::CommitLevel;
use replab_data::text::{joined, quote_input};
use replab_data::units::{TIMES, format_exact};
use replab_data::work::comparison::ComparisonSubject;
use replab_data::work::exam::Trial;

use crate::command::PatroniSetting;
use crate::work::reader_plan::ReaderPlan;

/// A type that an argument can have.
pub(crate) trait Argument: Sized {
    /// The error says what is wrong with the text.
    fn parse_argument(text: &str) -> Result<Self, String>;
}

/// Implements [`Argument`] for types whose `FromStr` error is a message.
macro_rules! arguments_by_from_str {
    ($($name:ty),*) => {$(
        impl Argument for $name {
            fn parse_argument(text: &str) -> Result<Self, String> {
                text.parse::<Self>().map_err(|why| why.to_string())
            }
        }
    )*};
}

/// Implements [`Argument`] for enums with a word for each variant.
macro_rules! arguments_by_word {
    ($($name:ty),*) => {$(
        impl Argument for $name {
            fn parse_argument(text: &str) -> Result<Self, String> {
                text.parse().map_err(|()| format!("{} is not one of {}", quote_input(text), Self::WORDS.join(", ")))
            }
        }
    )*};
}

arguments_by_from_str!(
    LinkEnd,
    LinkSelector,
    LinkDelay,
    SyncRule,
    PointName,
    RestoreRequest,
    WriteMix,
    ReaderPlan,
    Trial
);
arguments_by_word!(
    ArchiveMode,
    CommitLevel,
    ComparisonSubject,
    ConflictKind,
    ConflictPolicy,
    PatroniSetting,
    ServiceAction
);

impl Argument for NodeName {
    fn parse_argument(text: &str) -> Result<Self, String> {
        Self::parse_reference(text).map_err(|why| why.to_string())
    }
}

impl Argument for String {
    fn parse_argument(text: &str) -> Result<Self, String> {
        Ok(text.to_owned())
    }
}

impl Argument for u32 {
    fn parse_argument(text: &str) -> Result<Self, String> {
        let is_too_large = text.bytes().all(|byte| byte.is_ascii_digit());
        let problem = if is_too_large {
            "is too large"
        } else {
            "is not a whole number of 0 or more"
        };
        text.parse().map_err(|_| format!("{} {problem}", quote_input(text)))
    }
}

impl Argument for Segment {
    fn parse_argument(text: &str) -> Result<Self, String> {
        text.parse().map_err(|()| {
            format!(
                "{} is not the name of a WAL segment, which has 24 hexadecimal digits",
                quote_input(text)
            )
        })
    }
}

/// Why arguments don't fit a form of their command.
#[derive(Debug, Default)]
pub(crate) struct ArgumentError {
    /// The arguments from the one that doesn't fit; empty if one is missing, or if all were read.
    unread: String,
    /// The keywords that could stand there.
    keywords: Vec<&'static str>,
    /// What is wrong with the value there.
    reasons: Vec<String>,
}

/// A reason that stands on its own: it is reported before any error at a position.
impl From<String> for ArgumentError {
    fn from(reason: String) -> Self {
        Self {
            reasons: vec![reason],
            ..Self::default()
        }
    }
}

impl ArgumentError {
    /// The error of the form that has read further; of both, if they stop at the same argument.
    fn merge(mut self, other: Self) -> Self {
        match self.unread.len().cmp(&other.unread.len()) {
            Ordering::Less => self,
            Ordering::Greater => other,
            Ordering::Equal => {
                self.keywords.extend(other.keywords);
                self.keywords.dedup();
                self.reasons.extend(other.reasons);
                self.reasons.dedup();
                self
            }
        }
    }

    /// The message; None if there are no `arguments` at all, where the usage says everything.
    pub(crate) fn describe(&self, arguments: &str) -> Option<String> {
        let keywords = joined(self.keywords.iter().map(|keyword| format!("`{keyword}`")), " or ");
        let reasons = self.reasons.join(", and ");
        let mut unread = self.unread.split_whitespace();
        let Some(word) = unread.next().map(quote_input) else {
            return match arguments.split_whitespace().next_back() {
                None => None,
                Some(_) if !reasons.is_empty() => Some(reasons),
                Some(last) => Some(format!("an argument is missing after {}", quote_input(last))),
            };
        };

        let is_last_word = unread.next().is_none();
        Some(match (reasons.is_empty(), keywords.is_empty()) {
            (true, true) => format!("unexpected argument {word}"),
            (true, false) => format!("expected {keywords}, not {word}"),
            (false, false) if is_last_word => format!("{reasons} (or write {keywords})"),
            (false, _) => reasons,
        })
    }
}

/// Reads a time with its unit. The result and `limits` are in microseconds.
pub(crate) fn parse_time(text: &str, limits: RangeInclusive<u64>) -> Result<u64, ArgumentError> {
    require(!text.is_empty(), "the time is missing")?;
    let problem = match parse_micros(text) {
        Some(us) if limits.contains(&us) => return Ok(us),
        Some(us) if us < *limits.start() => format!("is less than {}", format_exact(*limits.start(), TIMES)),
        Some(_) => format!("is more than {}", format_exact(*limits.end(), TIMES)),
        None => "is not a time with its unit, such as 80ms or 3s".to_owned(),
    };
    Err(format!("{} {problem}", quote_input(text)).into())
}

/// Fails with this reason unless the condition holds.
pub(crate) fn require(condition: bool, reason: &str) -> Result<(), ArgumentError> {
    if condition {
        Ok(())
    } else {
        Err(reason.to_owned().into())
    }
}

/// One way to write a command.
pub(crate) type Form<T> = fn(&str) -> Result<T, ArgumentError>;

/// The result of the first form that takes these arguments.
pub(crate) fn parse_first_form<T>(forms: &[Form<T>], arguments: &str) -> Result<T, ArgumentError> {
    let mut errors = Vec::new();
    for form in forms {
        match form(arguments) {
            Ok(command) => return Ok(command),
            Err(error) => errors.push(error),
        }
    }
    Err(errors.into_iter().reduce(ArgumentError::merge).unwrap_or_default())
}

/// The arguments that aren't read yet, without whitespace around them.
#[derive(Clone, Copy)]
pub(crate) struct ArgCursor<'a>(pub &'a str);

impl<'a> ArgCursor<'a> {
    pub(crate) fn parse_next_word<T: Argument>(self) -> Result<(T, Self), ArgumentError> {
        let (word, rest) = self.split_word();
        Ok((self.parse_part(word)?, rest))
    }

    pub(crate) fn skip_keyword(self, keyword: &'static str) -> Result<Self, ArgumentError> {
        let (word, rest) = self.split_word();
        if word == keyword {
            Ok(rest)
        } else {
            Err(ArgumentError {
                keywords: vec![keyword],
                ..self.error()
            })
        }
    }

    pub(crate) fn parse_remainder<T: Argument>(self) -> Result<(T, Self), ArgumentError> {
        Ok((self.parse_part(self.0)?, Self("")))
    }

    pub(crate) fn require_end(self) -> Result<(), ArgumentError> {
        if self.0.is_empty() { Ok(()) } else { Err(self.error()) }
    }

    fn parse_part<T: Argument>(self, part: &str) -> Result<T, ArgumentError> {
        if part.is_empty() {
            return Err(self.error());
        }
        T::parse_argument(part).map_err(|reason| ArgumentError {
            reasons: vec![reason],
            ..self.error()
        })
    }

    fn split_word(self) -> (&'a str, Self) {
        let (word, rest) = self.0.split_once(char::is_whitespace).unwrap_or((self.0, ""));
        (word, Self(rest.trim_start()))
    }

    fn error(self) -> ArgumentError {
        ArgumentError {
            unread: self.0.to_owned(),
            ..ArgumentError::default()
        }
    }
}
