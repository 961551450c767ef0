//! The versions of the lab's behaviour. This is the only module that tells old recordings from new ones.
//!
//! A recording holds the messages that a lab received, but not what the lab decided. A replay makes those decisions
//! again, and they must come out the same, because later messages depend on them. For example, a `Msg::Done` names its
//! operation by number. If a replay accepted a `switchover` that the recorded lab had refused, every later result would
//! go to the wrong operation. A hand-in is graded by replaying it, so a student's points depend on this too.
//!
//! [`Rules`] lists the versions. A live lab uses the newest one. `Rules::of` reads the version from a lab's first
//! message, and `Shared::rules` keeps it from then on. Other modules never compare versions. They ask about one
//! behaviour, as in `rules.asks_before_rebuild()`.
//!
//! | written by | its first message has | version |
//! |---|---|---|
//! | 516ff45, 07995cf, c484044b | a lesson without [`LessonFlags`] | `ByCommand` |
//! | 015e2af0, 7f14deec | a lesson with `by_effect` | `ByEffect` |
//! | e77a63f5 | a lesson with `asks_before_rebuild` too | `V1` |
//! | any of these | no lesson | `V1`, since the earlier versions differ only in lessons |
//! | 901b8b00 and later | `rules` | the one that it names |
//!
//! One difference doesn't show in a sandbox's first message: labs have inspected their nodes only since e77a63f5.
//! `expects_inspections` therefore decides that for each node, from the messages so far.
//!
//! # Adding a version
//!
//! A change needs a new version if the same messages would lead to other decisions: which commands are accepted or
//! started, when a step ends, or which points it earns. That includes the findings that conditions and refusals read.
//! New wording needs no version, and neither does the reaction to a message that old recordings can't contain.
//!
//! 1. Add a variant at the end of [`Rules`], and move `#[default]` to it. Recordings contain the variants' names, so
//!    never rename or remove one.
//! 2. Add a method that is named after the new behaviour, and returns `self >= Self::V8`, for example. Say in its
//!    comment what the lab did before.
//! 3. Branch on that method, and keep the old code in the other branch.
//! 4. Add a test that sends the same messages under the previous version and under today's, and asserts both outcomes.
//!    `tests/model/lesson/versions.rs` has examples. The stored recordings only exercise the old branch.

use serde::{Deserialize, Serialize};

use crate::Node;
use crate::cluster::messages::LabConfig;

/// The rules by which a lab accepts commands and ends steps, from the oldest to today's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rules {
    ByCommand,
    ByEffect,
    V1,
    V2,
    V3,
    V4,
    V5,
    V6,
    #[default]
    V7,
}

impl Rules {
    /// The version of the lab that begins with this message.
    pub(crate) fn of(config: &LabConfig) -> Self {
        let (Self::V1, Some(script)) = (config.rules, &config.script) else {
            return config.rules;
        };

        // Hand-ins are newer than `ByCommand`, so removing a flag from one doesn't make its goals easier.
        if !script.flags.by_effect && script.hand_in.is_none() {
            Self::ByCommand
        } else if script.flags.asks_before_rebuild {
            Self::V1
        } else {
            Self::ByEffect
        }
    }

    /// The newest version that a first message without `rules` can have.
    pub(super) fn when_missing() -> Self {
        Self::V1
    }

    /// Whether a lesson follows what the learner does to the cluster, by any means. Before, it saw only lab commands,
    /// so it noticed no mistakes, and never blamed the learner when one of its own steps failed.
    pub(crate) fn recognises_effects(self) -> bool {
        self >= Self::ByEffect
    }

    /// Whether the learner's SQL may differ from the step's in case and spacing. Before, it was compared word by word.
    pub(crate) fn normalises_sql(self) -> bool {
        self >= Self::ByEffect
    }

    /// Whether a goal needs a new `verify` or `diff` after a promotion or a rejoin. Before, any reading counted.
    pub(crate) fn ignores_outdated_readings(self) -> bool {
        self >= Self::ByEffect
    }

    /// Whether a step that fails after the learner has acted waits for their decision. Before, the lab rebuilt the
    /// cluster at once.
    pub(crate) fn asks_before_rebuild(self) -> bool {
        self >= Self::V1
    }

    /// Whether an unknown value pauses a step's `during`. Before, it counted as unmet.
    pub(crate) fn pauses_for_unknown_values(self) -> bool {
        self >= Self::V2
    }

    /// Whether a switchover waits for a hanging archiver. Before, it was refused.
    pub(crate) fn switchover_waits_for_archiver(self) -> bool {
        self >= Self::V2
    }

    /// Whether replay may stand still at a partly received record, or during an overload. Before, that was a problem.
    pub(crate) fn tolerates_normal_replay_stalls(self) -> bool {
        self >= Self::V2
    }

    /// Whether a standby's own `wal_receiver_status_interval` decides when it is silent. Before, its upstream's did.
    pub(crate) fn uses_standbys_status_interval(self) -> bool {
        self >= Self::V2
    }

    /// Whether a task waits for its drill's fault to show, and for its test's baseline. Before, it began at once.
    pub(crate) fn prepares_tasks(self) -> bool {
        self >= Self::V3
    }

    /// Whether a promotion beside a running primary is an unsafe election. Before, only the standbys' positions counted.
    pub(crate) fn split_brain_is_unsafe(self) -> bool {
        self >= Self::V4
    }

    /// Whether the `*` in a rule also stands for standbys that are silent or were just removed. Before, a manual
    /// promotion ignored the silent ones, and every election ignored the removed ones.
    pub(crate) fn wildcard_includes_absent_standbys(self) -> bool {
        self >= Self::V4
    }

    /// Whether a failed `add` always takes its node off the list. Before, one that had already responded stayed.
    pub(crate) fn forgets_failed_additions(self) -> bool {
        self >= Self::V4
    }

    /// Whether a `skip` right after the failure waits for the subscriber's log. Before, it was refused.
    pub(crate) fn skip_waits_for_log(self) -> bool {
        self >= Self::V4
    }

    /// Whether overlapping commands take effect in the order in which they were given. Before, the one that ended last
    /// won.
    pub(crate) fn keeps_command_order(self) -> bool {
        self >= Self::V4
    }

    /// Whether, without a heartbeat, a worker that keeps failing to connect is idle. Before, it was connected whenever a
    /// sample saw it.
    pub(crate) fn notices_restarting_workers(self) -> bool {
        self >= Self::V5
    }

    /// Whether a standby that streams from itself has a problem. Before, it was healthy.
    pub(crate) fn reports_streaming_from_itself(self) -> bool {
        self >= Self::V5
    }

    /// Whether a commit that is only slow leaves the clients' lane, and so their outage, as it is. Before, any wait of
    /// half a second counted as blocked.
    pub(crate) fn tolerates_slow_commits(self) -> bool {
        self >= Self::V6
    }

    /// Whether, under Patroni, a `sync` waits for an earlier one. Before, both ran at once, and one of them timed out.
    pub(crate) fn orders_rules_under_patroni(self) -> bool {
        self >= Self::V6
    }

    /// Whether, under Patroni, a server is frozen or thawed as soon as that command ends. Before, only the runtime's
    /// event changed its state, so a quick `thaw` could be refused.
    pub(crate) fn applies_freeze_at_once_under_patroni(self) -> bool {
        self >= Self::V6
    }

    /// Whether a user's failover polls again if a healthy standby was too slow to answer. Before, it failed at once.
    pub(crate) fn polls_slow_standbys_again(self) -> bool {
        self >= Self::V6
    }

    /// Whether a standby that has just left a second primary is reported as diverged only once its new upstream is known.
    /// Before, the journal could name the old one.
    pub(crate) fn waits_for_upstream_of_diverged_standby(self) -> bool {
        self >= Self::V6
    }

    /// Whether `rejoin` accepts a streaming standby that refuses logins, or follows a second primary. Before, such a
    /// standby counted as healthy.
    pub(crate) fn rejoins_streaming_standbys_that_are_of_no_use(self) -> bool {
        self >= Self::V6
    }

    /// Whether a turn stays open if the cluster reaches its target state by itself. Before, that ended the turn, and its
    /// command was a deviation from then on.
    pub(crate) fn waits_for_slow_readers(self) -> bool {
        self >= Self::V6
    }

    /// Whether a `reject` line in `pg_hba.conf` is a problem at its first refusal. Before, it had to refuse twice.
    pub(crate) fn knows_rejected_logins(self) -> bool {
        self >= Self::V7
    }

    /// Whether a standby behind a throttle counts as connected while it is receiving. Before, its late replies made it
    /// silent.
    pub(crate) fn tolerates_throttled_replies(self) -> bool {
        self >= Self::V7
    }

    /// Whether a standby has a problem if its upstream gets no WAL from the primary. Before, its own stream was enough.
    pub(crate) fn requires_wal_from_primary(self) -> bool {
        self >= Self::V7
    }

    /// Whether a primary that has started from older data has a problem. Before, only its standbys had one.
    pub(crate) fn notices_restored_primaries(self) -> bool {
        self >= Self::V7
    }

    /// Whether differing rows are a problem until their own table compares clean. Before, any comparison ended that.
    pub(crate) fn remembers_differences(self) -> bool {
        self >= Self::V7
    }

    /// Whether stopping a server completes a turn that has only just begun. Before, all nodes had to be sampled first.
    pub(crate) fn recognises_early_stops(self) -> bool {
        self >= Self::V7
    }

    /// Whether commits stop counting as blocked when the clients leave the dead server that they waited on. Before, they
    /// counted until the writer's next report.
    pub(crate) fn forgets_waits_on_dead_servers(self) -> bool {
        self >= Self::V7
    }
}

/// Whether the checks that were introduced with inspections apply to this node. In a live lab they apply from the
/// node's first inspection on, and in a recording without inspections they never do:
///
/// - A lock wait expires unless it is reported again.
/// - A subscription without a recent inspection is reported as unchecked.
/// - `rejoin` is refused while the primary is stopping or silent.
pub(crate) fn expects_inspections(node: &Node) -> bool {
    node.progress.inspection.is_some()
}

/// How a lesson showed its version before the first message had `rules`. New recordings still have these flags,
/// because the released programs read them. Don't add any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LessonFlags {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    by_effect: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    asks_before_rebuild: bool,
}

impl LessonFlags {
    pub(crate) const CURRENT: Self = Self {
        by_effect: true,
        asks_before_rebuild: true,
    };
}
