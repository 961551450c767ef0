//! The arguments of `restore`, as people write them.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::durations::{parse_lab_time, parse_micros};
use crate::restore::BackupName;
use crate::text::quote_input;
use crate::units::{self, TIMES};
use crate::{Lsn, NodeName, Stamp};

/// The words that begin a clause.
const KEYWORDS: [&str; 5] = ["from", "to", "before", "timeline", "archive"];

/// `NEW [from BACKUP] [to TARGET] [timeline TIMELINE] [archive on]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreRequest {
    pub node: NodeName,
    /// None for the newest one that is older than the target, if possible in the history that is to be followed.
    pub backup: Option<BackupName>,
    pub target: Target,
    pub timeline: TargetTimeline,
    /// Whether the restored server archives its own WAL.
    pub archives: bool,
}

/// Where recovery is to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// At the end of the archive, or at its first hole.
    Latest,
    /// So many microseconds before the command.
    Ago(u64),
    /// A time of the journal.
    LabTime(Stamp),
    /// Microseconds since 1970.
    Timestamp(i64),
    Lsn(Lsn),
    Point(PointName),
    /// Just before this transaction commits.
    BeforeXid(u32),
    /// Just before the last archived transaction that dropped or truncated a table.
    BeforeDrop,
}

/// `recovery_target_timeline`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TargetTimeline {
    /// The highest one in the archive.
    #[default]
    Latest,
    /// That of the backup.
    Current,
    Number(u32),
}

/// The name of a restore point: 1 to 63 letters, digits, `_` and `-`, a letter first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointName(String);

impl PointName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for PointName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_name = text.len() < 64
            && text.starts_with(|c: char| c.is_ascii_alphabetic())
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-".contains(&b));
        let rule = if !is_name {
            "use 1 to 63 letters, digits, `_` and `-`, beginning with a letter"
        } else if KEYWORDS.contains(&text) || text == "latest" {
            "`restore` uses that word"
        } else {
            return Ok(Self(text.to_owned()));
        };

        Err(format!(
            "{} can't be the name of a restore point: {rule}",
            quote_input(text)
        ))
    }
}

impl fmt::Display for PointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for RestoreRequest {
    type Err = String;

    /// The clauses may come in any order, each once.
    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let (node, mut rest) = words.split_first().ok_or("the new node's name is missing")?;
        let node = parse_name(node)?;
        if KEYWORDS.contains(&node.as_str()) && rest.first().is_some_and(|word| !KEYWORDS.contains(word)) {
            return Err(format!("the new node's name is missing before `{node}`"));
        }

        let mut backup = None;
        let mut target = None;
        let mut timeline = None;
        let mut archives = None;
        while let Some((keyword, after)) = rest.split_first() {
            // A clause has at least one argument, which may be a keyword, and ends before the next keyword.
            let next_keyword = after.iter().skip(1).position(|word| KEYWORDS.contains(word));
            let length = next_keyword.map_or(after.len(), |at| at + 1);

            let is_repeated = match (*keyword, &after[..length]) {
                (other, _) if !KEYWORDS.contains(&other) => {
                    return Err(format!(
                        "expected `from`, `to`, `before`, `timeline` or `archive`, not {}",
                        quote_input(other)
                    ));
                }
                (_, []) => return Err(format!("an argument is missing after `{keyword}`")),
                ("to", words) => target.replace(parse_target(words)?).is_some(),
                ("before", _) => target.replace(parse_target(&rest[..=length])?).is_some(),
                (_, [_, extra, ..]) => return Err(format!("unexpected argument {}", quote_input(extra))),
                ("from", [name]) => backup.replace(parse_name(name)?).is_some(),
                ("timeline", [which]) => timeline.replace(parse_timeline(which)?).is_some(),
                (_, [mode @ ("on" | "off")]) => archives.replace(*mode == "on").is_some(),
                (_, [mode]) => return Err(format!("expected `on` or `off`, not {}", quote_input(mode))),
            };

            if is_repeated {
                let what = if ["to", "before"].contains(keyword) {
                    "the target".to_owned()
                } else {
                    format!("`{keyword}`")
                };
                return Err(format!("{what} is given twice"));
            }

            rest = &after[length..];
        }

        Ok(Self {
            node,
            backup,
            target: target.unwrap_or(Target::Latest),
            timeline: timeline.unwrap_or_default(),
            archives: archives.unwrap_or(false),
        })
    }
}

fn parse_name(word: &str) -> Result<NodeName, String> {
    word.parse::<NodeName>().map_err(|why| why.to_string())
}

fn parse_timeline(word: &str) -> Result<TargetTimeline, String> {
    match (word, word.parse()) {
        ("latest", _) => Ok(TargetTimeline::Latest),
        ("current", _) => Ok(TargetTimeline::Current),
        (_, Ok(number @ 1..)) => Ok(TargetTimeline::Number(number)),
        _ => Err(format!(
            "{} is not a timeline: write latest, current or a number from 1",
            quote_input(word)
        )),
    }
}

fn parse_target(words: &[&str]) -> Result<Target, String> {
    match words {
        ["latest"] => Ok(Target::Latest),
        ["before", "drop"] => Ok(Target::BeforeDrop),
        ["before", "xid", xid @ ..] | ["before", xid @ ..] => match xid.join(" ").parse() {
            // Lower ids are PostgreSQL's own.
            Ok(xid @ 3..) => Ok(Target::BeforeXid(xid)),
            _ => Err(format!(
                "{} is neither `drop` nor a transaction ID from 3 to {}",
                quote_input(&xid.join(" ")),
                u32::MAX
            )),
        },
        ["point", name] => name.parse().map(Target::Point),
        [span @ .., "ago"] => match parse_micros(&span.concat()) {
            Some(us @ 1..0x1_0000_0000_0000) => Ok(Target::Ago(us)),
            _ => Err(format!(
                "{} is not a past time in s, min or h, such as `30s ago`",
                quote_input(&words.join(" "))
            )),
        },
        _ => parse_moment(words.join(" ").trim_matches(['\'', '"'])),
    }
}

/// An LSN, a time of the journal, a timestamp or a restore point. The error is about the one that the text looks like.
fn parse_moment(text: &str) -> Result<Target, String> {
    if let Ok(lsn) = text.parse() {
        return Ok(Target::Lsn(lsn));
    }
    if let Some(at) = parse_lab_time(text) {
        return Ok(Target::LabTime(at));
    }
    if let Some(us) = parse_timestamp(text) {
        return Ok(Target::Timestamp(us));
    }
    if text.matches('/').count() == 1 {
        return text.parse::<Lsn>().map(Target::Lsn).map_err(|why| why.to_string());
    }
    if !text.starts_with(|c: char| c.is_ascii_digit()) {
        return text.parse().map(Target::Point);
    }

    let has_zone_name = text
        .rsplit_once(' ')
        .is_some_and(|(time, _)| parse_timestamp(time).is_some());
    let problem = if has_zone_name {
        "must end with the time or its offset, such as +01: time zone names aren't accepted"
    } else if text.contains(['-', '/']) || text.matches('.').count() > 1 {
        "is not a valid date and time since 1970, such as 2026-01-31 13:40:00+01"
    } else if text.contains(':') {
        "is not a journal time, such as 00:41 or 1:02:03"
    } else {
        "is ambiguous: write a time like `30s ago`, or a transaction like `before 742`"
    };
    Err(format!("{} {problem}", quote_input(text)))
}

/// Parses a timestamp as psql, the server's log and `pg_waldump` print it, into microseconds since 1970. Without an
/// offset it is in GMT, the servers' time zone.
fn parse_timestamp(text: &str) -> Option<i64> {
    let text = text.trim_end_matches(" GMT").trim_end_matches(" UTC");
    let in_gmt = || Offset::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    text.parse::<Timestamp>()
        .ok()
        .or_else(in_gmt)
        .map(Timestamp::as_microsecond)
        .filter(|us| *us >= 0)
}

/// Microseconds since 1970, as PostgreSQL prints a `timestamptz` in GMT.
fn format_timestamp(us: i64) -> String {
    Timestamp::from_microsecond(us)
        .unwrap_or(Timestamp::UNIX_EPOCH)
        .strftime("%Y-%m-%d %H:%M:%S%.f+00")
        .to_string()
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Ago(us) if us.is_multiple_of(86_400_000_000) => write!(f, "{}h ago", us / 3_600_000_000),
            Self::Ago(us) => write!(f, "{} ago", units::format_exact(*us, TIMES)),
            Self::LabTime(at) => {
                let fraction = format!(".{:06}", at.0 % 1_000_000);
                write!(
                    f,
                    "{}{}",
                    at.format_elapsed(),
                    fraction.trim_end_matches('0').trim_end_matches('.')
                )
            }
            Self::Timestamp(us) => f.write_str(&format_timestamp(*us)),
            Self::Lsn(lsn) => write!(f, "{lsn}"),
            Self::Point(name) => write!(f, "{name}"),
            Self::BeforeXid(xid) => write!(f, "before {xid}"),
            Self::BeforeDrop => f.write_str("before drop"),
        }
    }
}

impl fmt::Display for TargetTimeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Current => f.write_str("current"),
            Self::Number(number) => write!(f, "{number}"),
        }
    }
}

impl fmt::Display for RestoreRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.node)?;
        if let Some(backup) = &self.backup {
            write!(f, " from {backup}")?;
        }
        write!(f, " to {}", self.target)?;
        if self.timeline != TargetTimeline::Latest {
            write!(f, " timeline {}", self.timeline)?;
        }
        if self.archives {
            f.write_str(" archive on")?;
        }
        Ok(())
    }
}

impl Target {
    /// The setting for it, and its value; None for the end of the archive, and for a target that isn't resolved yet.
    pub fn setting(&self) -> Option<(&'static str, String)> {
        match self {
            Self::Latest | Self::Ago(_) | Self::LabTime(_) | Self::BeforeDrop => None,
            Self::Timestamp(us) => Some(("recovery_target_time", format_timestamp(*us))),
            Self::Lsn(lsn) => Some(("recovery_target_lsn", lsn.to_string())),
            Self::Point(name) => Some(("recovery_target_name", name.to_string())),
            Self::BeforeXid(xid) => Some(("recovery_target_xid", xid.to_string())),
        }
    }
}
