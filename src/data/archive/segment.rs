//! Names of WAL segments (manual, "WAL Internals").

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Lsn;

/// The size of a segment on the lab's servers, in bytes: `initdb --wal-segsize=1`.
pub const SEGMENT_BYTES: u64 = 1 << 20;
/// The last eight digits of a name count up to this.
const SEGMENTS_PER_4_GB: u64 = (1 << 32) / SEGMENT_BYTES;

/// A WAL segment. As text it is its file's name: 24 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Segment {
    pub timeline: u32,
    /// Its position in the WAL, counted in segments.
    pub number: u64,
}

impl Segment {
    /// The number of the segment that contains this position.
    pub fn number_at(position: Lsn) -> u64 {
        position.0 / SEGMENT_BYTES
    }

    /// Where the segment with this number begins.
    pub fn start_of(number: u64) -> Lsn {
        Lsn(number.saturating_mul(SEGMENT_BYTES))
    }
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let high = self.number / SEGMENTS_PER_4_GB;
        let low = self.number % SEGMENTS_PER_4_GB;
        write!(f, "{:08X}{high:08X}{low:08X}", self.timeline)
    }
}

impl FromStr for Segment {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        if name.len() != 24 || !name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(());
        }

        let part = |at: usize| u32::from_str_radix(&name[at..at + 8], 16).map_err(drop);
        let timeline = part(0)?;
        let high = u64::from(part(8)?);
        let low = u64::from(part(16)?);
        if low >= SEGMENTS_PER_4_GB {
            return Err(());
        }

        Ok(Self {
            timeline,
            number: high * SEGMENTS_PER_4_GB + low,
        })
    }
}
