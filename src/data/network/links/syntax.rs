//! Reads and writes links and their faults as text: `p s1`, `p -> s1`, `p | s1 s2`, `80ms ±10ms`, `1MB/s`.

use std::fmt;
use std::str::FromStr;

use crate::NodeName;
use crate::ids::BadNodeName;
use crate::network::links::{LinkDelay, LinkEnd, LinkFault, LinkFaultKind, LinkSelector};
use crate::text::{joined, quote_input};
use crate::units::{self, SIZES, TIMES};

/// Why a text is no link, or no delay.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkSyntaxError {
    #[error("links are named `p s1`, `p -> s1` or `p | s1 s2`")]
    Form,
    #[error(transparent)]
    End(#[from] BadNodeName),
    #[error("{} is not a time with its unit, such as 80ms", quote_input(.0))]
    Time(String),
    #[error("a delay must be from 1us to 1min, and may be followed by a jitter no longer than the delay")]
    Delay,
}

impl FromStr for LinkEnd {
    type Err = BadNodeName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "client" {
            Ok(Self::Client)
        } else {
            NodeName::parse_reference(text).map(Self::Node)
        }
    }
}

impl TryFrom<String> for LinkEnd {
    type Error = BadNodeName;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<LinkEnd> for String {
    fn from(end: LinkEnd) -> Self {
        end.to_string()
    }
}

impl From<NodeName> for LinkEnd {
    fn from(name: NodeName) -> Self {
        Self::Node(name)
    }
}

impl fmt::Display for LinkEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.node().map_or("client", NodeName::as_str))
    }
}

impl FromStr for LinkSelector {
    type Err = LinkSyntaxError;

    fn from_str(text: &str) -> Result<Self, LinkSyntaxError> {
        let text = text.replace("->", " -> ").replace('→', " -> ").replace('|', " | ");
        let words: Vec<&str> = text.split_whitespace().collect();
        let end = |word: &&str| word.parse::<LinkEnd>();
        let ends = |words: &[&str]| words.iter().map(end).collect::<Result<Vec<LinkEnd>, _>>();
        if let Some(bar) = words.iter().position(|w| *w == "|") {
            let left = ends(&words[..bar])?;
            let right = ends(&words[bar + 1..])?;
            return if left.is_empty() || right.is_empty() {
                Err(LinkSyntaxError::Form)
            } else {
                Ok(Self::Across(left, right))
            };
        }

        match &words[..] {
            [a, "->", b] => Ok(Self::Toward(end(a)?, end(b)?)),
            ["->", _] | [_, "->"] => Err(LinkSyntaxError::Form),
            [a, b] => Ok(Self::Between(end(a)?, end(b)?)),
            [a] => Ok(Self::Of(end(a)?)),
            _ => Err(LinkSyntaxError::Form),
        }
    }
}

impl fmt::Display for LinkSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Between(a, b) => write!(f, "{a} {b}"),
            Self::Toward(a, b) => write!(f, "{a} -> {b}"),
            Self::Across(left, right) => write!(f, "{} | {}", joined(left, " "), joined(right, " ")),
            Self::Of(a) => write!(f, "{a}"),
        }
    }
}

impl LinkSelector {
    /// For a sentence: "the link between p and s1".
    pub fn describe(&self) -> String {
        match self {
            Self::Between(a, b) => format!("the link between {a} and {b}"),
            Self::Toward(a, b) => format!("the link from {a} to {b}"),
            Self::Across(left, right) => {
                format!("every link between {} and {}", joined(left, ", "), joined(right, ", "))
            }
            Self::Of(a) => format!("every link of {a}"),
        }
    }
}

impl FromStr for LinkDelay {
    type Err = LinkSyntaxError;

    /// Accepts `80ms`, `80ms ±10ms` and `80ms 10ms`.
    fn from_str(text: &str) -> Result<Self, LinkSyntaxError> {
        let text = text.replace("+-", " ").replace('±', " ");
        let parse =
            |time: &str| units::parse_quantity(time, TIMES).ok_or_else(|| LinkSyntaxError::Time(time.to_owned()));
        let times_us = text.split_whitespace().map(parse).collect::<Result<Vec<u64>, _>>()?;
        let delay = match times_us[..] {
            [delay] => Self::new(delay, 0),
            [delay, jitter] => Self::new(delay, jitter),
            _ => None,
        };
        delay.ok_or(LinkSyntaxError::Delay)
    }
}

/// Reads bytes a second: `1MB/s`, `64kB/s`.
pub fn rate(text: &str) -> Option<u64> {
    units::parse_quantity(text.strip_suffix("/s")?, SIZES).filter(|bytes| *bytes > 0)
}

impl fmt::Display for LinkDelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&units::format_exact(self.delay_us, TIMES))?;
        if self.jitter_us > 0 {
            write!(f, " ±{}", units::format_exact(self.jitter_us, TIMES))
        } else {
            Ok(())
        }
    }
}

impl LinkFaultKind {
    fn verb_state_and_symbol(self) -> [&'static str; 3] {
        match self {
            Self::Cut => ["cut", "cut", "╳"],
            Self::Refuse => ["refuse", "refused", "⊘"],
            Self::Slow(_) => ["slow", "slow", "◔"],
            Self::Throttle(_) => ["throttle", "throttled", "▽"],
            Self::Expire(_) => ["expire", "expiring", "◷"],
        }
    }

    /// The verb of its command.
    pub fn command_verb(self) -> &'static str {
        self.verb_state_and_symbol()[0]
    }

    /// The state of a link that has it.
    pub fn link_state_name(self) -> &'static str {
        self.verb_state_and_symbol()[1]
    }

    /// Its sign on the screen.
    pub fn display_symbol(self) -> &'static str {
        self.verb_state_and_symbol()[2]
    }

    /// Its size, such as the delay; empty if it has none.
    pub fn format_amount(self) -> String {
        match self {
            Self::Cut | Self::Refuse => String::new(),
            Self::Slow(slow) => slow.to_string(),
            Self::Throttle(rate) => format!("{}/s", units::format_exact(rate, SIZES)),
            Self::Expire(us) => units::format_exact(us, TIMES),
        }
    }

    /// Its text in a badge.
    pub fn badge_text(self) -> String {
        match self {
            Self::Cut | Self::Refuse => self.link_state_name().to_owned(),
            Self::Slow(_) => format!("slow {}", self.format_amount()),
            Self::Throttle(_) => self.format_amount(),
            Self::Expire(_) => format!("resets after {}", self.format_amount()),
        }
    }
}

impl fmt::Display for LinkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arrow = if self.both { "–" } else { "→" };
        write!(f, "{}{arrow}{} {}", self.from, self.to, self.kind.badge_text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_selectors_round_trip() {
        for text in ["p s1", "client p", "p -> s1", "p | s1 s2", "p client | s1", "s1"] {
            assert_eq!(text.parse::<LinkSelector>().unwrap().to_string(), text);
        }
        for (text, same) in [("p->s1", "p -> s1"), ("p|s1  s2", "p | s1 s2"), ("p → s1", "p -> s1")] {
            assert_eq!(text.parse::<LinkSelector>().unwrap().to_string(), same);
        }

        for text in [
            "",
            "p s1 s2",
            "p |",
            "| p",
            "p -> ",
            "p -> s1 s2",
            "P s1",
            "p | s1 | s2",
        ] {
            assert!(text.parse::<LinkSelector>().is_err(), "{text}");
        }
    }

    #[test]
    fn amounts_are_exact() {
        for (text, same) in [
            ("80ms ±10ms", "80ms ±10ms"),
            ("80ms 10ms", "80ms ±10ms"),
            ("80ms +-10ms", "80ms ±10ms"),
            ("0.5s", "500ms"),
            ("1500us", "1500us"),
            ("2s", "2s"),
        ] {
            assert_eq!(text.parse::<LinkDelay>().unwrap().to_string(), same);
        }

        for text in [
            "80",
            "80ms ±90ms",
            "0ms",
            "2min",
            "80ms 1ms 1ms",
            "ms",
            "61s",
            "-1ms",
            "1e3ms",
        ] {
            assert!(text.parse::<LinkDelay>().is_err(), "{text}");
        }

        for (text, same) in [
            ("1MB/s", "1MB/s"),
            ("1.5MB/s", "1536kB/s"),
            ("500B/s", "500B/s"),
            ("1024kB/s", "1MB/s"),
        ] {
            assert_eq!(LinkFaultKind::Throttle(rate(text).unwrap()).format_amount(), same);
        }

        for text in ["1MB", "0B/s", "MB/s", "1mb/s", "-1B/s"] {
            assert_eq!(rate(text), None, "{text}");
        }
    }
}
