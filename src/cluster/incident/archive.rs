//! The archive on the timeline: base backups, which of the WAL written at each moment is archived, and what a restored
//! copy has of it.
//!
//! These lanes change in hindsight, so they aren't logged: they are derived from the present state whenever they are
//! drawn.

use std::ops::Range;

use replab_data::archive::segment::Segment;
use replab_data::failover::histories::HistoryEntry;
use replab_data::text::count_with_noun;
use replab_data::{NodeName, Stamp};

use crate::Model;
use crate::incident::lanes::{Lane, LaneOwner, LaneSpan, LaneState, SpanDetail};
use crate::incident::{Incident, IncidentLog};
use crate::restore::Restore;

/// The axis reaches back to so many backups.
const BACKUPS_SHOWN: usize = 3;
/// So many timelines that aren't the primary's get a lane.
const MAX_FOREIGN_LANES: usize = 2;
/// The axis shows at least this much time.
const MIN_PERIOD_MS: u64 = 8_000;
/// For this long, an incident keeps the axis to itself if it would otherwise get less than one part in `MAX_SHRINKAGE`.
const RECENT_MS: u64 = 60_000;
const MAX_SHRINKAGE: u64 = 6;

/// What the archive adds to a diagram; nothing in a lab without an archive and backups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveLanes {
    /// The lane of a restored copy replaces that node's lane in the log.
    pub(crate) lanes: Vec<Lane>,
    /// The time that the axis shows, if not that of the incident.
    pub period: Option<Range<Stamp>>,
}

impl ArchiveLanes {
    /// The lanes as of the model's time, and the period from the backups to the last event. In time travel `log` is
    /// ahead of the model.
    pub fn new(model: Model, log: &IncidentLog) -> Self {
        if !model.has_archive() && model.recovery.is_empty() {
            return Self::default();
        }

        let history = model.primary_node().map_or_default(|primary| model.history_of(primary));
        let mut lanes = vec![backups_lane(model), history_lane(model, &history)];
        lanes.extend(foreign_lanes(model, &history));
        lanes.retain(|lane| !lane.spans.is_empty());
        for lane in &mut lanes {
            lane.enter(model.shared.now, LaneState::Absent, None);
        }

        lanes.extend(restores(model).filter_map(|restore| copy_lane(model, log, restore)));
        if lanes.is_empty() {
            return Self::default();
        }

        Self {
            lanes,
            period: period(model, log),
        }
    }

    /// Drops the archive's period if a recent incident would be too small in it, unless a backup or a restore has
    /// followed the incident.
    #[must_use]
    pub fn yielding_to(mut self, model: Model, incident: Option<&Incident>) -> Self {
        if let Some(incident) = incident
            && let Some(period) = &self.period
        {
            let is_recent = model.shared.now.ms_since(incident.to) < RECENT_MS;
            let length_ms = incident.to.ms_since(incident.from).max(MIN_PERIOD_MS);
            let is_small = length_ms.saturating_mul(MAX_SHRINKAGE) < period.end.ms_since(period.start);
            if is_recent && is_small && last_backup_or_restore(model) < Some(incident.from) {
                self.period = None;
            }
        }
        self
    }
}

/// How far a restore gets, in one line of at most `width` characters if possible. None if the lab has no archive, or
/// can't see it.
pub fn describe_reach(model: Model, width: usize) -> Option<String> {
    if !model.has_archive() {
        return None;
    }

    let Some(restorable) = model.restorable() else {
        let is_known = model.unarchived_writes().is_some();
        return is_known.then(|| "nothing is restorable: no base backup, no archived WAL".to_owned());
    };

    let mut text = restorable.describe();
    for (long, short) in [(", where the archive has a hole", " (hole)"), (" acknowledged", "")] {
        if text.len() > width {
            text = text.replace(long, short);
        }
    }
    Some(text)
}

/// The labels of a span of these lanes, the longest first. `is_clipped`: it began before the axis.
pub(super) fn labels(span: &LaneSpan, is_clipped: bool) -> Vec<String> {
    let peer = span.peer.as_ref().map_or("", NodeName::as_str);
    let all = |labels: &[&str]| -> Vec<String> { labels.iter().map(|&label| label.to_owned()).collect() };
    match (span.state, span.detail) {
        (LaneState::Backup, _) if is_clipped => all(&[&format!("{peer}, from {}", span.from.format_elapsed())]),
        (LaneState::Backup, _) => all(&[&format!("base backup {peer}"), peer]),
        (LaneState::Archived, SpanDetail::Timeline(id)) => all(&[
            &format!("archived: timeline {id}"),
            &format!("timeline {id}"),
            &format!("tl {id}"),
        ]),
        (LaneState::Hole, _) => all(&["hole"]),
        (LaneState::NotArchived, _) => all(&["not archived", "not yet"]),
        (LaneState::ForeignTimeline, SpanDetail::Timeline(id)) => {
            let short = format!("timeline {id}");
            let whose = if peer.is_empty() {
                short.clone()
            } else {
                format!("{short} of {peer}")
            };

            all(&[
                &format!("{whose}, not the primary's"),
                &whose,
                &short,
                &format!("tl {id}"),
            ])
        }
        (LaneState::Replayed, SpanDetail::Target(at)) => {
            let short = format!("{peer} + WAL");
            let at = at.format_elapsed();
            all(&[
                &format!("{short} up to the target, {at}"),
                &format!("{short} to target"),
                &short,
                peer,
            ])
        }
        (LaneState::Replayed, _) => all(&[&format!("{peer} + WAL"), peer]),
        (LaneState::LeftOut, _) if is_clipped => all(&["after the target", "left out"]),
        (LaneState::LeftOut, SpanDetail::Writes(n)) => {
            let long = format!("target; {} left out", count_with_noun(n, "write"));
            all(&[&long, &format!("target; {n} left out"), "target"])
        }
        (LaneState::LeftOut, _) => all(&["target"]),
        (LaneState::Missing, SpanDetail::Writes(n)) => {
            let long = format!("{} missing", count_with_noun(n, "acknowledged write"));
            all(&[&long, &format!("{n} missing"), "missing"])
        }
        _ => Vec::new(),
    }
}

/// The restores of the copies that exist.
fn restores(model: Model<'_>) -> impl Iterator<Item = &Restore> {
    let group = model.group;
    group.nodes.iter().filter_map(move |node| group.restore_of(node))
}

fn last_backup_or_restore(model: Model) -> Option<Stamp> {
    let restored = restores(model).map(|restore| restore.finished.unwrap_or(model.shared.now));
    restored
        .chain(model.recovery.available_backups().map(|backup| backup.finished))
        .max()
}

/// The time from the backups that are shown to the last write, segment or other event. It doesn't reach to the present,
/// so that the diagram stands still in an idle lab.
fn period(model: Model, log: &IncidentLog) -> Option<Range<Stamp>> {
    let recovery = &model.group.recovery;
    let starts = &model.group.archive.starts;
    let used = restores(model).filter_map(|restore| recovery.backup(restore.backup.as_ref()?));
    let backups = recovery.available_backups().rev().take(BACKUPS_SHOWN).chain(used);
    let from = backups
        .map(|backup| backup.started)
        .min()
        .or_else(|| Some(starts.times().next()?.1))?;

    let incident = log.incident_at(model.shared.now).filter(|incident| incident.to >= from);
    let earlier = [
        incident.map(|incident| incident.from),
        model.restorable().and_then(|found| found.until),
    ];
    let from = earlier.into_iter().flatten().fold(from, Stamp::min);

    let events = [
        incident.map(|incident| incident.to),
        log.acks.last_at(),
        starts.times().next_back().map(|(_, at)| at),
        last_backup_or_restore(model),
    ];

    let to = events
        .into_iter()
        .flatten()
        .fold(from.plus_ms(MIN_PERIOD_MS), Stamp::max);

    // The margin before is a fortieth of the length, in microseconds. The margin after leaves space for labels.
    let length_ms = to.ms_since(from);
    Some(Stamp(from.0.saturating_sub(length_ms.saturating_mul(25)))..to.plus_ms(length_ms / 4))
}

/// Begins a span, also if the state stays the same.
fn begin_span(lane: &mut Lane, from: Stamp, state: LaneState, peer: Option<&NodeName>, detail: SpanDetail) {
    lane.push(from, state, peer);
    if let Some(span) = lane.spans.last_mut() {
        span.detail = detail;
    }
}

fn backups_lane(model: Model) -> Lane {
    let mut lane = Lane {
        owner: LaneOwner::Backups,
        spans: Vec::new(),
    };
    for backup in model.recovery.available_backups() {
        lane.enter(backup.finished, LaneState::Backup, Some(&backup.name));
    }
    lane
}

/// The segments of the primary's history, each at the time in which it was written. Empty if that is unknown.
fn history_lane(model: Model, history: &[HistoryEntry]) -> Lane {
    let mut lane = Lane {
        owner: LaneOwner::Archive,
        spans: Vec::new(),
    };
    if model.restorable().is_none() && model.unarchived_writes().is_none() {
        return lane;
    }

    let store = &model.archive.store;
    let holes = store.holes();
    for (number, at) in model.archive.starts.times() {
        let has_begun = |entry: &&HistoryEntry| entry.fork.is_none_or(|fork| Segment::number_at(fork) <= number);
        let Some(timeline) = history.iter().rfind(has_begun).map(|entry| entry.id) else {
            continue;
        };

        let hole = holes.iter().find(|hole| {
            hole.first.timeline == timeline && (hole.first.number..hole.first.number + hole.count).contains(&number)
        });
        let (state, detail) = match hole {
            Some(hole) => (
                LaneState::Hole,
                SpanDetail::Segments {
                    first: hole.first,
                    count: hole.count,
                },
            ),
            None if store.contains(Segment { timeline, number }) => {
                (LaneState::Archived, SpanDetail::Timeline(timeline))
            }
            None => (LaneState::NotArchived, SpanDetail::None),
        };

        let continues_span = lane
            .spans
            .last()
            .is_some_and(|last| last.state == state && last.detail == detail);
        if !continues_span {
            begin_span(&mut lane, at, state, None, detail);
        }
    }
    lane
}

/// The archive's other timelines, each from the moment at which it leaves the primary's history.
fn foreign_lanes(model: Model, history: &[HistoryEntry]) -> Vec<Lane> {
    let newest = model.foreign_archive_timeline();
    let primary_timeline = history.last().map_or(0, |entry| entry.id);
    let is_foreign =
        |id: u32| newest == Some(id) || (id < primary_timeline && history.iter().all(|entry| entry.id != id));

    let mut lanes = Vec::new();
    for (&id, timeline) in model.archive.store.timelines.iter().rev() {
        if !is_foreign(id) {
            continue;
        }

        let copy = model
            .recovery
            .restores
            .iter()
            .find(|restore| restore.promoted_to == Some(id) && (restore.archives || restore.by_hand));

        let fork = timeline
            .history
            .last()
            .and_then(|(_, lsn)| model.archive.starts.get(Segment::number_at(*lsn)));
        let restored_at = copy.and_then(|copy| copy.restored_to.or(copy.finished));
        let Some(from) = restored_at.or(fork.map(|start| start.at)) else {
            continue;
        };

        let mut lane = Lane {
            owner: LaneOwner::Archive,
            spans: Vec::new(),
        };
        begin_span(
            &mut lane,
            from,
            LaneState::ForeignTimeline,
            copy.map(|copy| &copy.node),
            SpanDetail::Timeline(id),
        );
        lanes.push(lane);
    }

    lanes.truncate(MAX_FOREIGN_LANES);
    lanes
}

/// The lane of a restored copy. For the time before the copy existed, it shows the WAL that the copy replayed, and what
/// came after that.
fn copy_lane(model: Model, log: &IncidentLog, restore: &Restore) -> Option<Lane> {
    let owner = LaneOwner::Node(restore.node.clone());
    let logged = log.lanes.iter().find(|lane| lane.owner == owner)?;
    let backup = model
        .recovery
        .backups
        .iter()
        .rfind(|backup| Some(&backup.name) == restore.backup.as_ref() && backup.started <= restore.started)?;
    let reached = match restore.restored_to {
        Some(at) => at,
        None if restore.writes.is_some() => backup.finished,
        None => return None,
    };

    let left_out = restore.writes.as_ref().map_or(0, |writes| writes.left_out);
    let missing = restore.writes.as_ref().map_or(0, |writes| writes.missing);
    let count = |writes: u64| {
        if writes > 0 {
            SpanDetail::Writes(writes)
        } else {
            SpanDetail::None
        }
    };

    let has_target = restore.target.is_some();
    let mut lane = Lane {
        owner,
        spans: Vec::new(),
    };
    let detail = if has_target {
        SpanDetail::Target(reached)
    } else {
        SpanDetail::None
    };

    begin_span(
        &mut lane,
        backup.finished,
        LaneState::Replayed,
        Some(&backup.name),
        detail,
    );

    let (rest, detail) = if has_target {
        (LaneState::LeftOut, count(left_out))
    } else if missing > 0 {
        (LaneState::Missing, count(missing))
    } else {
        (LaneState::Absent, SpanDetail::None)
    };
    begin_span(&mut lane, reached.min(restore.started), rest, None, detail);

    let first = logged
        .spans
        .partition_point(|span| span.from <= restore.started)
        .saturating_sub(1);
    for span in &logged.spans[first..] {
        let detail = if span.state == LaneState::Restored {
            count(missing)
        } else {
            span.detail
        };
        begin_span(
            &mut lane,
            span.from.max(restore.started),
            span.state,
            span.peer.as_ref(),
            detail,
        );
    }
    Some(lane)
}
