//! Turns a pasted error message into the topic of the lesson that explains it. The topic is then searched for like any
//! other query, so it also works in a teacher's own course, and doesn't give away the cause of an exercise.

use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors;
use replab_data::log::logged_errors::Activity;
use replab_data::text::joined;

/// The errors that have a more specific lesson than the one for their activity.
const TOPICS: &[(&[CauseName], &str)] = &[
    (
        &[
            CauseName::HbaNoEntry,
            CauseName::HbaReject,
            CauseName::NoWalSource,
            CauseName::OtherCluster,
            CauseName::NoReplicationAttribute,
        ],
        "replication by hand",
    ),
    (
        &[CauseName::WalRemoved, CauseName::SlotIdleTimeout],
        "already been removed",
    ),
    (&[CauseName::SlotMissing, CauseName::SlotActive], "replication slots"),
    (
        &[
            CauseName::TimelineAhead,
            CauseName::TimelineForked,
            CauseName::TimelineNotAChild,
            CauseName::StandbyAhead,
        ],
        "pg_rewind",
    ),
    (
        &[
            CauseName::CancelledByLock,
            CauseName::CancelledByReplay,
            CauseName::CancelledByVacuum,
        ],
        "long queries",
    ),
    (&[CauseName::ReadOnly], "read replicas"),
    (&[CauseName::TargetSessionAttrs], "connection string"),
    (
        &[
            CauseName::NoReplicaIdentity,
            CauseName::IdentityNotPublished,
            CauseName::ReplicaIdentityMissing,
            CauseName::ReplicaIdentityDiffers,
        ],
        "replica identity",
    ),
    (&[CauseName::ColumnMissing], "schema changes"),
    (&[CauseName::DuplicateKeyOnSubscriber], "sequences"),
    (
        &[
            CauseName::TargetNotReached,
            CauseName::TargetBeforeBackup,
            CauseName::SeveralTargets,
            CauseName::ShutdownAtTarget,
            CauseName::TargetTimelineMissing,
            CauseName::RestoreCommandMissing,
            CauseName::RestoreCommandFails,
        ],
        "point-in-time recovery",
    ),
    (&[CauseName::WalLevelNotLogical], "logical replication basics"),
];

/// None if the message is not a known error.
pub(super) fn topic_of(message: &str) -> Option<&'static str> {
    // A copied message may have been wrapped and indented.
    let error = known_errors::find_by_message(message)
        .or_else(|| known_errors::find_by_message(&joined(message.split_whitespace(), " ")))?;
    if let Some((_, topic)) = TOPICS.iter().find(|(causes, _)| causes.contains(&error.name)) {
        return Some(topic);
    }

    Some(match error.activity {
        Activity::Archiving => "WAL archiving",
        Activity::Apply => "logical replication basics",
        _ => "troubleshooting",
    })
}
