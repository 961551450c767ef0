//! Where earlier releases decided differently. A recording of format 1 or 2 holds no decisions, so its replay has to make
//! them again as its own lab did. `recording/migration/rules.rs` turns these rules on, and nothing else does.
//!
//! Add one only if `tests/model/recording/pinned.rs` shows that a stored file would lose an operation, a step's end or a point.

use serde::{Deserialize, Serialize};

use crate::Shared;

/// What an earlier release did instead of today's behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OldRule {
    /// If a step failed after the learner had acted, the lab rebuilt the cluster at once.
    RebuildsWithoutAsking,
    /// A step failed if its command had made its change, but had left a standby that can't stream.
    BrokenStandbyFailsStep,
    /// An unknown value counted as unmet, instead of pausing a step's `during`.
    UnknownValueIsUnmet,
    /// A switchover was refused while the archiver was hanging.
    HangingArchiverPreventsSwitchover,
    /// A task began without waiting for its drill's fault or its test's baseline.
    TaskBeginsAtOnce,
    /// The `*` in a rule didn't stand for standbys that were silent or had just been removed.
    WildcardOmitsAbsentStandbys,
    /// A node stayed on the list after a failed `add`, if it had already responded.
    FailedAdditionStays,
    /// A `skip` right after the failure was refused, instead of waiting for the subscriber's log.
    EarlySkipIsRefused,
    /// Overlapping commands ran at once, and the one that ended last won.
    CommandsOverlap,
    /// Under Patroni, two `sync` commands ran at once.
    PatroniRulesOverlap,
    /// Under Patroni, a server counted as frozen or thawed only after the runtime's event.
    PatroniFreezeAwaitsEvent,
    /// A user's failover failed at once if a healthy standby was too slow to answer.
    SlowStandbyFailsElection,
    /// `rejoin` was refused for a streaming standby that refused logins or followed a second primary.
    StreamingStandbyCannotRejoin,
    /// A turn ended if the cluster reached its target state by itself.
    ClusterEndsTurn,
    /// Stopping a server didn't complete a turn until all nodes had been sampled.
    EarlyStopIsMissed,
    /// Refusals were worded differently, so a step's `refused` may quote words that today's don't contain.
    RefusalsHaveOtherWords,
    /// After a detour, the lesson continued on the changed cluster.
    DetoursAreKept,
}

impl Shared {
    pub fn has_old_rule(&self, rule: OldRule) -> bool {
        self.old_rules.contains(&rule)
    }
}
