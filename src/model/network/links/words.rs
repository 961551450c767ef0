//! Reads and writes links and their faults as text: `p s1`, `p -> s1`, `p | s1 s2`, `80ms ±10ms`, `1MB/s`.

use std::fmt;
use std::str::FromStr;

use crate::model::NodeName;
use crate::model::basics::ids::BadNodeName;
use crate::model::basics::text::joined;
use crate::model::basics::units::{self, SIZES, TIMES};
use crate::model::network::links::{End, Harm, LinkFault, Slow, Which};

/// The text names no links.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("links are named `p s1`, `p -> s1` or `p | s1 s2`")]
pub struct BadWhich;

impl FromStr for End {
    type Err = BadNodeName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "client" { Ok(Self::Client) } else { text.parse().map(Self::Node) }
    }
}

impl TryFrom<String> for End {
    type Error = BadNodeName;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<End> for String {
    fn from(end: End) -> Self {
        end.to_string()
    }
}

impl From<NodeName> for End {
    fn from(name: NodeName) -> Self {
        Self::Node(name)
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.node().map_or("client", NodeName::as_str))
    }
}

impl FromStr for Which {
    type Err = BadWhich;

    fn from_str(text: &str) -> Result<Self, BadWhich> {
        let text = text.replace("->", " -> ").replace('→', " -> ").replace('|', " | ");
        let words: Vec<&str> = text.split_whitespace().collect();
        let end = |word: &&str| word.parse::<End>().map_err(|_| BadWhich);
        let ends = |words: &[&str]| words.iter().map(end).collect::<Result<Vec<End>, _>>();
        if let Some(bar) = words.iter().position(|w| *w == "|") {
            let (left, right) = (ends(&words[..bar])?, ends(&words[bar + 1..])?);
            return if left.is_empty() || right.is_empty() { Err(BadWhich) } else { Ok(Self::Across(left, right)) };
        }
        match &words[..] {
            [a, "->", b] => Ok(Self::Toward(end(a)?, end(b)?)),
            [a, b] => Ok(Self::Between(end(a)?, end(b)?)),
            [a] => Ok(Self::Of(end(a)?)),
            _ => Err(BadWhich),
        }
    }
}

impl fmt::Display for Which {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Between(a, b) => write!(f, "{a} {b}"),
            Self::Toward(a, b) => write!(f, "{a} -> {b}"),
            Self::Across(left, right) => write!(f, "{} | {}", joined(left, " "), joined(right, " ")),
            Self::Of(a) => write!(f, "{a}"),
        }
    }
}

impl Which {
    /// For a sentence: "the link between p and s1".
    pub fn in_words(&self) -> String {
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

impl FromStr for Slow {
    type Err = BadWhich;

    /// Accepts `80ms`, `80ms ±10ms` and `80ms 10ms`.
    fn from_str(text: &str) -> Result<Self, BadWhich> {
        let text = text.replace("+-", " ").replace('±', " ");
        let mut times = text.split_whitespace().map(|time| units::measured(time, TIMES));
        let delay = times.next().flatten().ok_or(BadWhich)?;
        let jitter = times.next().unwrap_or(Some(0)).ok_or(BadWhich)?;
        Self::new(delay, jitter).filter(|_| times.next().is_none()).ok_or(BadWhich)
    }
}

/// Reads bytes a second: `1MB/s`, `64kB/s`.
pub(in crate::model) fn rate(text: &str) -> Option<u64> {
    units::measured(text.strip_suffix("/s")?, SIZES).filter(|bytes| *bytes > 0)
}

impl fmt::Display for Slow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&units::exact(self.delay_us, TIMES))?;
        if self.jitter_us > 0 { write!(f, " ±{}", units::exact(self.jitter_us, TIMES)) } else { Ok(()) }
    }
}

impl Harm {
    fn row(self) -> [&'static str; 3] {
        match self {
            Self::Cut => ["cut", "cut", "╳"],
            Self::Refuse => ["refuse", "refused", "⊘"],
            Self::Slow(_) => ["slow", "slow", "◔"],
            Self::Throttle(_) => ["throttle", "throttled", "▽"],
            Self::Expire(_) => ["expire", "expiring", "◷"],
        }
    }

    /// The verb of its command.
    pub fn verb(self) -> &'static str {
        self.row()[0]
    }

    /// The state of a link that has it.
    pub fn kind(self) -> &'static str {
        self.row()[1]
    }

    /// Its sign on the screen.
    pub fn sign(self) -> &'static str {
        self.row()[2]
    }

    /// Its size, such as the delay; empty if it has none.
    pub fn amount(self) -> String {
        match self {
            Self::Cut | Self::Refuse => String::new(),
            Self::Slow(slow) => slow.to_string(),
            Self::Throttle(rate) => format!("{}/s", units::exact(rate, SIZES)),
            Self::Expire(us) => units::exact(us, TIMES),
        }
    }

    /// Its text in a badge.
    pub fn word(self) -> String {
        match self {
            Self::Cut | Self::Refuse => self.kind().to_owned(),
            Self::Slow(_) => format!("slow {}", self.amount()),
            Self::Throttle(_) => self.amount(),
            Self::Expire(_) => format!("resets after {}", self.amount()),
        }
    }
}

impl fmt::Display for LinkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arrow = if self.both { "–" } else { "→" };
        write!(f, "{}{arrow}{} {}", self.from, self.to, self.harm.word())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_read_back_as_written() {
        for text in ["p s1", "client p", "p -> s1", "p | s1 s2", "p client | s1", "s1"] {
            assert_eq!(text.parse::<Which>().unwrap().to_string(), text);
        }
        for (text, same) in [("p->s1", "p -> s1"), ("p|s1  s2", "p | s1 s2"), ("p → s1", "p -> s1")] {
            assert_eq!(text.parse::<Which>().unwrap().to_string(), same);
        }
        for text in ["", "p s1 s2", "p |", "| p", "p -> ", "p -> s1 s2", "P s1", "p | s1 | s2"] {
            assert_eq!(text.parse::<Which>(), Err(BadWhich), "{text}");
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
            assert_eq!(text.parse::<Slow>().unwrap().to_string(), same);
        }
        for text in ["80", "80ms ±90ms", "0ms", "2min", "80ms 1ms 1ms", "ms", "61s", "-1ms", "1e3ms"] {
            assert_eq!(text.parse::<Slow>(), Err(BadWhich), "{text}");
        }
        for (text, same) in [("1MB/s", "1MB/s"), ("1.5MB/s", "1536kB/s"), ("500B/s", "500B/s"), ("1024kB/s", "1MB/s")] {
            assert_eq!(Harm::Throttle(rate(text).unwrap()).amount(), same);
        }
        for text in ["1MB", "0B/s", "MB/s", "1mb/s", "-1B/s"] {
            assert_eq!(rate(text), None, "{text}");
        }
    }
}
