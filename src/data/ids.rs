//! Times, names and numbers that identify nodes, writes and operations.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A point in time: microseconds since the lab started. The model never reads a clock; each message brings its time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stamp(pub u64);

impl Stamp {
    /// Milliseconds from `earlier` to `self`; 0 when `earlier` is later.
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.us_since(earlier) / 1_000
    }

    /// The same in microseconds.
    pub fn us_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The time since the lab started: `03:12`.
    pub fn format_elapsed(self) -> String {
        let s = self.0 / 1_000_000;
        match s / 3_600 {
            0 => format!("{:02}:{:02}", s / 60, s % 60),
            h => format!("{h}:{:02}:{:02}", s / 60 % 60, s % 60),
        }
    }

    /// The time `ms` milliseconds later.
    #[must_use]
    pub fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms.saturating_mul(1_000)))
    }
}

/// The identity of one attempted write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WriteId {
    /// The client's number, unique in the lab's life: a client that is started again gets a new one.
    pub client: u32,
    /// The client's count of attempts, from 1.
    pub seq: u64,
}

/// A node's name: 1 to 32 of `a-z 0-9 _`, a letter first. So `synchronous_standby_names`, slots and containers need no
/// quoting.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct NodeName(String);

impl NodeName {
    /// It stands for the current primary wherever an existing node is expected.
    pub const PRIMARY_ALIAS: &str = "primary";

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Reads a reference to an existing node, which may be `primary`. Unlike this, `parse` reads a name to give.
    pub fn parse_reference(text: &str) -> Result<Self, BadNodeName> {
        if text == Self::PRIMARY_ALIAS {
            Ok(Self(text.to_owned()))
        } else {
            text.parse()
        }
    }

    /// Whether it is the word `primary`, instead of a name.
    pub fn is_primary_alias(&self) -> bool {
        self.0 == Self::PRIMARY_ALIAS
    }
}

/// The text is not a valid node name. Groups, regions and backups have names of the same form.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` can't be a name: {rule}", rule = name_rule(.0))]
pub struct BadNodeName(String);

fn name_rule(text: &str) -> &'static str {
    if text == NodeName::PRIMARY_ALIAS {
        "that word stands for the current primary"
    } else if RESERVED.contains(&text) {
        "commands use that word"
    } else {
        "use 1 to 32 characters from a-z, 0-9 and _, beginning with a letter"
    }
}

/// Words of the command language that a node's name would be confused with.
const RESERVED: [&str; 12] = [
    "all", "any", "client", "first", "fresh", "lab", "max", "none", "off", "on", "primary", "you",
];

impl FromStr for NodeName {
    type Err = BadNodeName;

    fn from_str(text: &str) -> Result<Self, BadNodeName> {
        let is_well_formed = (1..=32).contains(&text.len())
            && text.starts_with(|c: char| c.is_ascii_lowercase())
            && text
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
        if is_well_formed && !RESERVED.contains(&text) {
            Ok(Self(text.to_owned()))
        } else {
            Err(BadNodeName(text.chars().take(40).collect()))
        }
    }
}

impl TryFrom<String> for NodeName {
    type Error = BadNodeName;

    fn try_from(text: String) -> Result<Self, BadNodeName> {
        Self::parse_reference(&text)
    }
}

impl Borrow<str> for NodeName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// The number of an operation, unique within the lab.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OpId(pub u64);
