//! The journal's sentences about restores.

use replab_data::archive::segment::Segment;
use replab_data::durations::format_lab_time;
use replab_data::log::cause_name::CauseName;
use replab_data::log::events::LogEvent;
use replab_data::log::logged_errors::Activity;
use replab_data::restore::target::{RestoreRequest, Target, TargetTimeline};
use replab_data::restore::{BackupName, CommitRecord, CopyReading};
use replab_data::text::{capitalize, count_with_noun, joined, singular_or_plural};
use replab_data::tone::Tone;
use replab_data::work::write_ids::{count_ids, ids_intersection};
use replab_data::{Lsn, NodeName, Stamp};

use crate::archive::archiver::ArchiverState;
use crate::archive::restorable::describe_missing_history;
use crate::restore::Restore;
use crate::{Model, Node};

pub(crate) fn describe_restore_by_hand(node: &Node, backup: Option<&BackupName>) -> (Tone, String) {
    let from = backup.map_or("a base backup".to_owned(), |name| format!("the backup {name}"));
    let text = format!(
        "{} is a restored copy: it is running archive recovery from {from}, separately from the cluster",
        node.name
    );
    match node.sync_rule_text().filter(|rule| !rule.trim().is_empty()) {
        Some(rule) => {
            let trap = format!(
                "It inherited the backup's synchronous_standby_names ({rule}), so its commits will wait forever"
            );
            (Tone::Warn, format!("{text}. {trap}"))
        }
        None => (Tone::Plain, text),
    }
}

pub fn describe_promotion(name: &NodeName, timeline: u32) -> String {
    format!(
        "{name} has ended recovery, and is accepting writes on its own timeline {timeline}. The clients won't move \
         there"
    )
}

/// The result of a restore, as sentences without full stops: the counts of writes first, then where recovery stopped, then what to do next.
pub fn describe_copy(model: Model, restore: &Restore, reading: &CopyReading) -> (Tone, Vec<String>) {
    let name = &restore.node;
    let (mut tone, counts) = match (&restore.writes, &reading.rows) {
        (Some(writes), _) if writes.missing > 0 => {
            let are = singular_or_plural(writes.missing, "is", "are");
            let missing = count_with_noun(writes.missing, "acknowledged write");
            let present = writes.present;
            let rest = if writes.left_out > 0 {
                format!(", {} left out on purpose", writes.left_out)
            } else {
                String::new()
            };

            (
                Tone::Bad,
                format!("{missing} {are} missing on {name}: it has {present}{rest}"),
            )
        }
        (Some(writes), _) => {
            let present = count_with_noun(writes.present, "acknowledged write");
            (
                Tone::Good,
                format!(
                    "{name} has {present}; {} left out on purpose, 0 missing",
                    writes.left_out
                ),
            )
        }
        (None, rows) => {
            let why = rows.as_ref().err().map_or("", String::as_str);
            (Tone::Warn, format!("the writes on {name} can't be counted: {why}"))
        }
    };

    let mut sentences = vec![counts, describe_stop(restore)];
    if tone == Tone::Bad {
        sentences.extend(explain_missing_writes(model, restore));
    }

    if let Some(CommitRecord { xid, time, .. }) = &reading.chosen_drop {
        sentences.push(format!(
            "`before drop` chose transaction {xid}, committed at {time}. That is the last archived transaction that \
             dropped, truncated or rewrote a table. The search can't detect DROP DATABASE"
        ));
    }

    for (database, why) in &reading.unreadable_databases {
        tone = Tone::Bad;
        sentences.push(format!("The database {database} can't be opened: {why}"));
    }

    if !reading.unreadable_databases.is_empty() {
        let trap = "It may have been dropped after the target. DROP DATABASE destroys a database before its commit, \
            and recovery to a time stops only at a commit. Restore to a time before the commit that precedes \
            it";
        sentences.push(trap.to_owned());
    } else if !restore.locked.is_empty() {
        let tables = joined(&restore.locked, ", ");
        let them = singular_or_plural(restore.locked.len() as u64, "it", "them");
        sentences.push(format!(
            "{tables} can be read only after `promote {name}`: an open transaction has locked {them}"
        ));
        if tone == Tone::Good {
            tone = Tone::Warn;
        }
    } else if restore.promoted_to.is_none() {
        sentences.push(format!("It can be read now; `promote {name}` ends recovery"));
    }

    (tone, sentences)
}

fn describe_stop(restore: &Restore) -> String {
    let from = restore
        .backup
        .as_ref()
        .map_or(String::new(), |backup| format!(" from {backup}"));
    let time = restore
        .restored_to
        .map_or(String::new(), |at| format!(" to {}", format_lab_time(at)));
    let end = restore.end.map_or(String::new(), |(timeline, lsn)| {
        format!(" ({lsn}, timeline {timeline})")
    });

    let state = match (&restore.target, restore.promoted_to) {
        (Some(target), None) => format!("paused at {target}"),
        (Some(target), Some(_)) => format!("promoted at {target}"),
        (None, Some(_)) => "promoted itself where the WAL ended".to_owned(),
        (None, None) => "is still recovering".to_owned(),
    };
    format!("It was restored{from}{time}{end}, and {state}")
}

/// The cause of missing writes, as far as the evidence names it.
fn explain_missing_writes(model: Model, restore: &Restore) -> Option<String> {
    let (timeline, lsn) = restore.end?;
    let lost = match (&model.verification, &restore.writes) {
        (Some(verification), Some(writes)) => count_ids(&ids_intersection(&writes.missing_ids, &verification.lost_ids)),
        _ => 0,
    };

    // If recovery replayed all WAL that the primary has written, the end of the archive is not the cause.
    let is_complete = model.unarchived_writes() == Some(0)
        && model
            .restorable()
            .is_some_and(|restorable| restorable.end.number <= Segment::number_at(lsn));

    let mut causes = Vec::new();
    if let Some(cause) = explain_timeline(model, timeline).or_else(|| explain_missing_history(model, timeline)) {
        causes.push(cause);
    } else if restore.target.is_none()
        && !is_complete
        && let Some(cause) = explain_end_of_wal(model, timeline, lsn)
    {
        causes.push(cause);
    } else if model.timelines.len() > 1 && lost == 0 {
        causes.push("`verify` shows whether a failover lost them".to_owned());
    }

    if lost > 0 {
        causes.push(format!("The primary is missing {lost} of them, too"));
    }
    (!causes.is_empty()).then(|| causes.join(". "))
}

/// Explains that recovery followed a timeline that the primary's history doesn't have; None if the history has it.
fn explain_timeline(model: Model, timeline: u32) -> Option<String> {
    let history = model.history_of(model.primary_node()?);
    let current = history.last()?.id;
    if history.iter().any(|entry| entry.id == timeline) {
        return None;
    }

    let copy = model
        .recovery
        .restores
        .iter()
        .find(|restore| restore.promoted_to == Some(timeline) && restore.archives);
    let whose = copy.map_or(String::new(), |copy| {
        format!(", which the restored copy {} archived", copy.node)
    });
    Some(format!(
        "Recovery followed timeline {timeline}{whose}; the cluster is on {current}, and `timeline {current}` follows that"
    ))
}

/// Explains that recovery stayed on this timeline, because the archive lacks the next one's history file.
fn explain_missing_history(model: Model, timeline: u32) -> Option<String> {
    let missing = model.restorable()?.missing_history.filter(|id| *id == timeline + 1)?;
    Some(capitalize(&describe_missing_history(model.group, missing)))
}

/// Why recovery found no WAL after this position.
fn explain_end_of_wal(model: Model, timeline: u32, lsn: Lsn) -> Option<String> {
    let store = &model.archive.store;
    let number = Segment::number_at(lsn);

    // The position may be that of the last record before the next segment.
    let hole = store
        .holes()
        .into_iter()
        .find(|hole| hole.first.number <= number + 1 && hole.first.number + hole.count > number);
    let primary = model.primary_node();
    let current = primary
        .and_then(|node| node.sample.as_ref())
        .map_or(timeline, |sample| sample.timeline);
    let next_segment = Segment {
        timeline,
        number: number + 1,
    };
    let archive_begins_later = store.ranges().next().is_some_and(|(first, _)| first.number > number);

    Some(if let Some(hole) = hole {
        format!(
            "The archive has a hole: segment {} is missing, and recovery stops there",
            hole.first
        )
    } else if archive_begins_later && !store.contains(next_segment) {
        "The archive begins after this backup's WAL ends; take a new `backup`".to_owned()
    } else if timeline < current {
        format!("Recovery stayed on timeline {timeline}, and the cluster has moved on to {current}")
    } else if !model.has_archive() {
        "Archiving is off, so there is only the backup's own WAL; `archive on` starts it".to_owned()
    } else {
        let node = primary?;
        match node.archiver_state() {
            None => format!("The later WAL is only on {}, which isn't responding", node.name),
            Some(state) if state.is_warning() || state == ArchiverState::Off => {
                format!("The later WAL isn't archived: {}'s archiver is {state}", node.name)
            }
            Some(_) => "The later WAL isn't archived yet; `archive switch` archives it".to_owned(),
        }
    })
}

/// Why the server of a restore ended, by its log; None if that doesn't say.
pub fn explain_failure(model: Model, request: &RestoreRequest) -> Option<String> {
    let node = model.node(&request.node)?;
    let error = node.errors.last(Activity::Running)?;
    let fatal = error.message();
    let is = |name| error.known().is_some_and(|known| known.name == name);
    let why = if is(CauseName::TargetNotReached) {
        let mut timeline = None;
        let mut lsn = None;
        for event in node.logs.iter().filter_map(|entry| entry.line.event()) {
            if let LogEvent::Restored(segment) = event {
                timeline = timeline.max(Some(segment.timeline));
            } else if let LogEvent::RedoDone(end) = event {
                lsn = Some(end);
            }
        }
        describe_unreached_target(model, request, timeline, lsn)
    } else if is(CauseName::TargetBeforeBackup) {
        "the backup is newer than the target, and recovery only goes forward; choose a later target or an older backup"
            .to_owned()
    } else if is(CauseName::TimelineNotAChild) && request.timeline == TargetTimeline::Latest {
        "the archive's highest timeline forked off before this backup; `timeline current` stays on the backup's \
         timeline"
            .to_owned()
    } else if is(CauseName::TimelineNotAChild) {
        format!(
            "timeline {} forked off before this backup; choose another timeline or an older backup",
            request.timeline
        )
    } else if is(CauseName::TargetTimelineMissing) {
        format!("the archive has no history file for timeline {}", request.timeline)
    } else if fatal.starts_with("archive file") && fatal.contains("has wrong size") {
        "a file in the archive is damaged; replace it from a server's pg_wal, or choose a target before it".to_owned()
    } else if node.is_down() {
        "the server exited during recovery".to_owned()
    } else {
        return None;
    };

    Some(format!(
        "{why}. PostgreSQL: \"{fatal}\". {} was not created",
        request.node
    ))
}

/// Why recovery ended before its target. `timeline` and `lsn` say how far it got, if the server's log shows that.
fn describe_unreached_target(
    model: Model,
    request: &RestoreRequest,
    timeline: Option<u32>,
    lsn: Option<Lsn>,
) -> String {
    let timeline = timeline.or_else(|| Some(model.recovery.backups.last()?.contents.timeline));
    let at = model.time_of_target(&request.target, model.shared.now);
    let is_out_of_reach = model.is_target_only_on_abandoned_branch(request, at);
    let cause = timeline
        .filter(|_| !is_out_of_reach)
        .and_then(|id| explain_timeline(model, id).or_else(|| explain_end_of_wal(model, id, lsn?)));

    let hint = match &request.target {
        Target::Point(name) if model.recovery.point(name.as_str()).is_none() => {
            ". `restore-point` hasn't created a point with that name"
        }
        Target::Ago(_) | Target::LabTime(_) | Target::Timestamp(_) if !model.heartbeat => {
            ". A time is reached only at a later commit: if there was none, `to latest` restores the same data"
        }
        Target::Latest
        | Target::Ago(_)
        | Target::LabTime(_)
        | Target::Timestamp(_)
        | Target::Lsn(_)
        | Target::Point(_)
        | Target::BeforeXid(_)
        | Target::BeforeDrop => "",
    };

    let end = lsn.map_or(String::new(), |lsn| format!(" at {lsn}"));
    let mut causes = model.describe_abandoned_branches(request, at);
    causes.extend(cause);
    let cause = joined(causes.iter().map(|cause| format!(". {cause}")), "");
    format!("the target can't be reached: the archived WAL ends before it{end}{cause}{hint}")
}

/// The abandoned branches that may have what a finished restore was meant to get. `asked` is when it began.
pub fn describe_other_branches(model: Model, request: &RestoreRequest, restore: &Restore, asked: Stamp) -> Vec<String> {
    // A position or a transaction ID beyond the fork exists on both branches, with different contents.
    let is_ambiguous = matches!(
        request.target,
        Target::Lsn(_) | Target::BeforeXid(_) | Target::BeforeDrop
    );
    let has_passed_fork = restore.end.is_some_and(|(timeline, _)| timeline > 1);
    let lacks_writes = restore.writes.as_ref().is_some_and(|writes| writes.missing > 0);
    if !has_passed_fork || !(lacks_writes || is_ambiguous) {
        return Vec::new();
    }

    // A relative target would be another moment by the time that the command is typed.
    let at = model.time_of_target(&request.target, asked);
    let request = RestoreRequest {
        target: at.map_or(request.target.clone(), Target::LabTime),
        ..request.clone()
    };
    model.describe_abandoned_branches(&request, at)
}
