//! What the lab's writing clients are asked to do, and what they measure.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::durations::format_micros;
use crate::primaries::write_mix::WriteMix;
use crate::terms::CommitLevel;
use crate::text::{count_with_noun, singular_or_plural};
use crate::tone::Tone;

/// How fast the clients try to write.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Rate {
    /// Writes per second, over all clients.
    PerSecond(u32),
    /// As fast as commits return.
    Max,
}

/// What the writer should do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WriterPlan {
    /// The node that clients write to, if there is one.
    pub target: Option<NodeName>,
    /// Number of clients, 0 to 64.
    pub clients: u32,
    /// How fast they write.
    pub rate: Rate,
    /// The `synchronous_commit` that their sessions set; None leaves it to PostgreSQL.
    pub level: Option<CommitLevel>,
    /// The level of their role or their database. A session only gets it at its login, so they reconnect when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_level: Option<CommitLevel>,
    /// Updates and deletes of shared rows; None for inserts only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mix: Option<WriteMix>,
    /// Whether it pauses; single writes still run on request.
    pub paused: bool,
    /// Whether it writes nothing at all, because the disk is nearly full.
    #[serde(default)]
    pub held: bool,
}

impl Default for WriterPlan {
    fn default() -> Self {
        Self {
            target: None,
            clients: 4,
            rate: Rate::PerSecond(20),
            level: None,
            login_level: None,
            mix: None,
            paused: false,
            held: false,
        }
    }
}

/// A write that has been in flight for more than 50 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InFlight {
    /// The client's number.
    pub client: u32,
    /// The write's number, counted by the client.
    pub seq: u64,
    /// Microseconds since it was sent.
    pub age_us: u64,
}

/// What the writer measured since its last pulse (about every 250 ms).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WriterPulse {
    /// Length of the interval in microseconds.
    pub interval_us: u64,
    /// Commits that returned in the interval.
    pub commits: u64,
    /// Median commit latency in microseconds; None when no commit returned.
    pub p50_us: Option<u64>,
    /// The 99th percentile, likewise.
    pub p99_us: Option<u64>,
    /// The maximum, likewise.
    pub max_us: Option<u64>,
    /// Writes in flight for more than 50 ms.
    pub waiting: Vec<InFlight>,
    /// Clients connected now.
    pub connected: u32,
    /// The last reason why a client could not connect or write.
    pub last_error: Option<String>,
    /// The progress of a `write`, if it has made any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<Burst>,
}

/// How many client numbers each group has.
pub const CLIENTS_PER_GROUP: u32 = 1_000_000;

/// The numbers of a group's clients; no two groups share one.
pub fn client_id_range_of(group: usize) -> RangeInclusive<u32> {
    let before = u32::try_from(group).unwrap_or(0) * CLIENTS_PER_GROUP;
    before + 1..=before + CLIENTS_PER_GROUP
}

/// How far a burst has got. A `write` that comes before the previous one has finished joins that burst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    pub requested: u64,
    /// The writes that have a result, whatever that is.
    pub answered: u64,
    /// Those that were acknowledged, with or without a warning.
    pub acked: u64,
    /// Those that were acknowledged with a warning.
    pub warned: u64,
    /// Microseconds from the request to the latest result.
    pub took_us: u64,
}

impl Burst {
    pub fn is_finished(&self) -> bool {
        self.answered >= self.requested
    }

    pub fn describe(&self) -> (Tone, String) {
        let writes = count_with_noun(self.requested, "write");
        let time = format_micros(self.took_us);
        let were = singular_or_plural(self.acked, "was", "were");
        let mut text = match self.acked {
            0 => {
                return (
                    Tone::Warn,
                    format!("no write was acknowledged: {writes} failed or got no answer"),
                );
            }
            acked if acked < self.requested => format!("{acked} of {writes} {were} acknowledged in {time}"),
            _ => format!("{writes} {were} acknowledged in {time}"),
        };

        if self.warned > 0 {
            text += &format!(", {} of them with a warning", self.warned);
        }
        let is_clean = self.acked == self.requested && self.warned == 0;
        (if is_clean { Tone::Good } else { Tone::Warn }, text)
    }
}
