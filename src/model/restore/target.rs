//! The arguments of `restore`, as people write them.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::model::basics::units::{self, TIMES};
use crate::model::restore::BackupName;
use crate::model::{Lsn, NodeName, Stamp};

/// The words that begin a clause.
const KEYWORDS: [&str; 5] = ["from", "to", "before", "timeline", "archive"];

/// `NEW [from BACKUP] [to TARGET] [timeline TIMELINE] [archive on]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreRequest {
    pub node: NodeName,
    /// None for the newest one that is older than the target.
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
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let is_name = text.len() < 64
            && text.starts_with(|c: char| c.is_ascii_alphabetic())
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-".contains(&b));
        let is_reserved = KEYWORDS.contains(&text) || text == "latest";
        (is_name && !is_reserved).then(|| Self(text.to_owned())).ok_or(())
    }
}

impl fmt::Display for PointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for RestoreRequest {
    type Err = ();

    /// The clauses may come in any order, each once.
    fn from_str(text: &str) -> Result<Self, ()> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let (node, mut rest) = words.split_first().ok_or(())?;
        let (mut backup, mut target, mut timeline, mut archives) = (None, None, None, None);
        while let Some((keyword, after)) = rest.split_first() {
            let length = after.iter().skip(1).position(|word| KEYWORDS.contains(word)).map_or(after.len(), |at| at + 1);
            let is_new = match (*keyword, &after[..length]) {
                ("from", [name]) => backup.replace(name.parse::<BackupName>().map_err(drop)?).is_none(),
                ("to", words) => target.replace(parse_target(words).ok_or(())?).is_none(),
                ("before", _) => target.replace(parse_target(&rest[..=length]).ok_or(())?).is_none(),
                ("timeline", [which]) => timeline.replace(parse_timeline(which).ok_or(())?).is_none(),
                ("archive", [mode @ ("on" | "off")]) => archives.replace(*mode == "on").is_none(),
                _ => false,
            };
            if !is_new {
                return Err(());
            }
            rest = &after[length..];
        }
        Ok(Self {
            node: node.parse::<NodeName>().map_err(drop)?,
            backup,
            target: target.unwrap_or(Target::Latest),
            timeline: timeline.unwrap_or_default(),
            archives: archives.unwrap_or(false),
        })
    }
}

fn parse_timeline(word: &str) -> Option<TargetTimeline> {
    match word {
        "latest" => Some(TargetTimeline::Latest),
        "current" => Some(TargetTimeline::Current),
        number => number.parse::<u32>().ok().filter(|n| *n > 0).map(TargetTimeline::Number),
    }
}

fn parse_target(words: &[&str]) -> Option<Target> {
    match words {
        ["latest"] => Some(Target::Latest),
        ["before", "drop"] => Some(Target::BeforeDrop),
        // Lower ids are PostgreSQL's own.
        ["before", xid] | ["before", "xid", xid] => xid.parse::<u32>().ok().filter(|n| *n >= 3).map(Target::BeforeXid),
        ["point", name] => name.parse().ok().map(Target::Point),
        [span @ .., "ago"] => {
            let span = span.concat().parse::<jiff::SignedDuration>().ok()?;
            u64::try_from(span.as_micros()).ok().filter(|us| (1..1 << 48).contains(us)).map(Target::Ago)
        }
        _ => {
            let text = words.join(" ");
            let text = text.trim_matches(['\'', '"']);
            let lsn = text.parse().ok().map(Target::Lsn);
            lsn.or_else(|| parse_lab_time(text).map(Target::LabTime))
                .or_else(|| parse_timestamp(text).map(Target::Timestamp))
                .or_else(|| text.parse().ok().map(Target::Point))
        }
    }
}

/// `00:41`, `00:41.5` or `1:02:03`.
fn parse_lab_time(text: &str) -> Option<Stamp> {
    let (larger, seconds) = text.rsplit_once(':')?;
    let (hours, minutes) = larger.split_once(':').unwrap_or(("0", larger));
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok().filter(|n| *n < 60)?);
    let us = units::parse_quantity(&format!("{seconds}s"), TIMES).filter(|us| *us < 60_000_000)?;
    let is_plain = text.bytes().all(|b| b.is_ascii_digit() || b":.".contains(&b));
    is_plain.then_some(Stamp((u64::from(hours) * 60 + u64::from(minutes)) * 60_000_000 + us))
}

/// As psql, the server's log and `pg_waldump` print it. Without an offset it is in GMT, the servers' time zone.
fn parse_timestamp(text: &str) -> Option<i64> {
    let text = text.trim_end_matches(" GMT").trim_end_matches(" UTC");
    let in_gmt = || Offset::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    text.parse::<Timestamp>().ok().or_else(in_gmt).map(Timestamp::as_microsecond).filter(|us| *us >= 0)
}

/// Microseconds since 1970, as PostgreSQL prints a `timestamptz` in GMT.
pub fn format_timestamp(us: i64) -> String {
    Timestamp::from_microsecond(us).unwrap_or(Timestamp::UNIX_EPOCH).strftime("%Y-%m-%d %H:%M:%S%.f+00").to_string()
}

/// A time of the journal with its tenths of a second: `00:41.5`.
pub fn format_lab_time(at: Stamp) -> String {
    format!("{}.{}", at.format_elapsed(), at.0 / 100_000 % 10)
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Ago(us) if us.is_multiple_of(86_400_000_000) => write!(f, "{}h ago", us / 3_600_000_000),
            Self::Ago(us) => write!(f, "{} ago", units::format_exact(*us, TIMES)),
            Self::LabTime(at) => {
                let fraction = format!(".{:06}", at.0 % 1_000_000);
                write!(f, "{}{}", at.format_elapsed(), fraction.trim_end_matches('0').trim_end_matches('.'))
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
        f.write_str(if self.archives { " archive on" } else { "" })
    }
}
