//! How many acknowledged writes a failover would lose, or has lost, judging by WAL positions. Only `verify` counts them.

use crate::Model;
use crate::replication::takeover::Takeover;

/// What is known about the acknowledged writes that a new primary lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossEstimate {
    /// The rule guarantees every one of them.
    Nothing,
    /// It does, but other sessions may have chosen a level that doesn't wait for a standby.
    NothingIfSynchronous,
    /// About this many writes of the lab's clients. Nothing guarantees that it isn't more.
    About(u64),
    /// This many, and perhaps commits that the lab can't count.
    AtLeast(u64),
    /// This many bytes of WAL, which may have commits that the lab can't count.
    Wal(u64),
    Unknown,
}

/// The facts behind a [`LossEstimate`].
#[derive(Clone, Copy, Debug)]
pub struct MissingWrites {
    pub(crate) writes: u64,
    pub(crate) bytes: u64,
    /// Whether those bytes may have commits that weren't counted.
    pub(crate) may_be_more: bool,
    /// Whether the commits of the lab's clients waited for a standby.
    pub(crate) is_synchronous: bool,
    pub(crate) has_other_writers: bool,
}

impl LossEstimate {
    /// Whether something was observed that is probably lost.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::About(1..) | Self::AtLeast(_) | Self::Wal(_))
    }
}

impl From<MissingWrites> for LossEstimate {
    fn from(missing: MissingWrites) -> Self {
        match missing.writes {
            0 if missing.may_be_more => Self::Wal(missing.bytes),
            writes if missing.may_be_more => Self::AtLeast(writes),
            0 if missing.is_synchronous && missing.has_other_writers => Self::NothingIfSynchronous,
            0 if missing.is_synchronous => Self::Nothing,
            writes => Self::About(writes),
        }
    }
}

impl Model<'_> {
    /// What this takeover would lose. If the primary has failed, that follows from its last known rule.
    pub fn estimate_loss(self, takeover: &Takeover) -> LossEstimate {
        let Takeover::By {
            missing_writes,
            may_lack_more,
            has_other_writers,
            missing_bytes,
            ..
        } = *takeover
        else {
            return LossEstimate::Unknown;
        };

        let wal = &self.ledger.acked_wal;
        let has_rule = self.write_target_rule().is_some_and(|rule| rule.is_on());
        let is_synchronous = has_rule && self.writer.level().waits_for_standbys();
        let has_failed = self.primary_node().is_some_and(|primary| !primary.is_responding());

        // No further sample will show where the last writes are. A standby that was behind already can't have them.
        let unsampled = if has_failed && missing_bytes > 0 {
            wal.unguaranteed_writes_since_sample()
        } else {
            0
        };
        LossEstimate::from(MissingWrites {
            writes: missing_writes + unsampled + wal.unflushed_writes(),
            bytes: missing_bytes,
            may_be_more: may_lack_more,
            is_synchronous: is_synchronous && !self.has_asynchronous_subscription(),
            has_other_writers,
        })
    }
}
