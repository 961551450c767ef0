//! What can be observed to be wrong with a node, and what the lab remembers of that. `diagnosis` finds it.

use serde::{Deserialize, Serialize};

use crate::Stamp;
use crate::vocabulary::terms::worded;

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// It doesn't work now.
    Problem,
    /// It works, but harm is growing or a safeguard is missing.
    Warning,
}

worded! {
    /// What is wrong, without its cause. The word is the `state` in `replab status --json`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    pub enum Symptom {
        /// No server has run there.
        Empty = "empty",
        Starting = "starting",
        Stopping = "stopping",
        Down = "down",
        Frozen = "frozen",
        NoAnswer = "no answer",
        /// Its open sessions work, and new ones are refused.
        NoLogin = "no login",
        SecondPrimary = "second primary",
        Diverged = "diverged",
        NotConnected = "not connected",
        NotReplaying = "not replaying",
        NotArchiving = "not archiving",
        /// A subscription's worker fails.
        CannotApply = "can't apply",
        /// A subscription's worker runs, and makes no progress.
        NotApplying = "not applying",
        NotCopying = "not copying",
        LacksTables = "lacks tables",
        RowsDiffer = "rows differ",
        CommitsWait = "commits wait",
        WritesFail = "writes fail",
        CannotRestore = "can't restore",
        NoPatroni = "no patroni",
        NoApi = "no api",
        OtherScope = "other scope",
        NoEtcd = "no etcd",
        NoLeader = "no leader",

        // This and all later ones are warnings.
        Behind = "behind",
        /// The lab can't find out whether a subscription's rows arrive.
        Unchecked = "unchecked",
        CommitsWouldWait = "commits would wait",
        ForeignSender = "foreign sender",
        LockWait = "lock wait",
        SlotKeepsWal = "slot keeps wal",
        SlotLost = "slot lost",
        HoldsVacuum = "holds vacuum",
        ArchiverBehind = "archiver behind",
        ArchiveFull = "archive full",
        NotStored = "not stored",
        RestoreIncomplete = "restore incomplete",
        CopyWaits = "copy waits",
        HasTarget = "has target",
        NoFailover = "no failover",
        CannotLead = "can't lead",
    }
}

impl Symptom {
    pub fn level(self) -> Level {
        if self < Self::Behind {
            Level::Problem
        } else {
            Level::Warning
        }
    }

    /// Whether it is about the WAL archive.
    pub fn is_about_archive(self) -> bool {
        matches!(
            self,
            Self::NotArchiving | Self::CannotRestore | Self::ArchiverBehind | Self::ArchiveFull | Self::NotStored
        )
    }

    /// For how long it must be seen without a break before it counts, in milliseconds. A healthy cluster has some
    /// symptoms for a moment.
    pub(crate) fn grace_ms(self) -> u64 {
        const BRIEF: [Symptom; 9] = [
            Symptom::NotApplying,
            Symptom::NotCopying,
            Symptom::LacksTables,
            Symptom::CannotRestore,
            Symptom::Behind,
            Symptom::CommitsWouldWait,
            Symptom::CopyWaits,
            Symptom::NoFailover,
            Symptom::CannotLead,
        ];

        if self == Self::HoldsVacuum {
            // By default a standby sends its feedback only every ten seconds.
            12_000
        } else if self == Self::Unchecked {
            // On a busy machine, one or two inspections may time out.
            6_000
        } else if BRIEF.contains(&self) {
            // While somebody uses the lab, a second inspection confirms it within this time.
            2_500
        } else {
            0
        }
    }
}

/// A symptom that a node has had since some time, and what the journal has said about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OngoingSymptom {
    pub(crate) symptom: Symptom,
    /// The subscription, slot or other node that it is about; empty if it is about the node itself.
    pub(crate) subject: String,
    pub(crate) since: Stamp,
    pub(crate) last_seen: Stamp,
    /// When the lab last knew the cause itself, such as a cut link. Errors from before say nothing new.
    pub(crate) expected_at: Option<Stamp>,
    /// The identity of each cause that was reported lately, and when; the newest last.
    pub(crate) reported: Vec<(String, Stamp)>,
    /// What the journal says when it is over.
    pub(crate) end_text: Option<String>,
}

/// A finding, as the header shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Badge {
    /// The number of its node's group.
    pub group: usize,
    pub level: Level,
    pub summary: String,
}
