//! What the timeline shows: its period, its lanes, and which of them matter most.

use std::ops::Range;

use replab_cluster::incident::IncidentLog;
use replab_cluster::incident::archive::ArchiveLanes;
use replab_cluster::incident::diagram::{BracketKind, Diagram, LaneRow};
use replab_cluster::incident::lanes::{Lane, LaneOwner, LaneState};
use replab_data::Stamp;
use replab_lab::{Lab, LabModel};

use super::{BRACKET_ROWS, is_rolling, merging};
use crate::panels::lesson::mentions::Mentions;
use crate::view::View;
use crate::widgets::plot::TICK_COLUMNS;
use crate::widgets::rows::Importance;

/// A rolling axis has this many columns for each second, as long as it shows between these numbers of seconds.
const COLUMNS_PER_S: u64 = 3;
const MIN_PERIOD_S: u64 = 30;
const MAX_PERIOD_S: u64 = 60;

/// Its ticks are at least this share of it apart, because each one is another number to read.
const TICK_SPACING_PERCENT: usize = 29;

/// The groups on the timeline.
pub(super) struct Contents<'a> {
    pub groups: Vec<LabModel<'a>>,
    /// In the past, these continue to the latest moment.
    logs: Vec<&'a IncidentLog>,
    /// The moment shown, if it is in the past.
    pub cursor: Option<Stamp>,
    is_rolling: bool,
}

impl<'a> Contents<'a> {
    pub(super) fn of(lab: &'a Lab, view: &'a View) -> Self {
        let selected = lab.group_at(view.group);
        let is_rolling = is_rolling(selected, view);
        let groups = if is_rolling {
            lab.iter().collect()
        } else {
            vec![selected]
        };

        let now = lab.shared.now;
        let later_log = |model: &LabModel| {
            let log = view.latest_incidents.get(model.number);
            log.filter(|log| view.past.is_some() && log.now >= now)
        };
        let log_of = |model: &LabModel<'a>| later_log(model).unwrap_or(&model.group.incidents);
        Self {
            logs: groups.iter().map(log_of).collect(),
            cursor: later_log(&selected).map(|_| now),
            groups,
            is_rolling,
        }
    }

    pub(super) fn lanes(&self) -> impl Iterator<Item = &'a Lane> {
        self.logs.iter().flat_map(|log| &log.lanes)
    }

    /// The archive's lanes of each group. They also decide the period, unless that is an incident's.
    pub(super) fn archive_lanes(&self, columns: u16) -> Vec<ArchiveLanes> {
        let now = self.groups[0].shared.now;
        let mut archives = Vec::new();
        for (model, log) in self.groups.iter().zip(&self.logs) {
            archives.push(ArchiveLanes::new(model.state(), log).yielding_to(model.state(), log.incident_at(now)));
        }
        if !self.is_rolling {
            return archives;
        }

        // All have the same period: the recent one, or from the first backup on.
        let recent = recent_period(self.logs[0], now, columns);
        let starts = archives
            .iter()
            .filter_map(|archive| Some(archive.period.as_ref()?.start));
        let from = starts.fold(recent.start, Stamp::min);
        for archive in &mut archives {
            archive.period = Some(from..recent.end);
        }
        archives
    }

    /// `archives` are its [`Self::archive_lanes`].
    pub(super) fn diagram<'d>(&'d self, archives: &'d [ArchiveLanes], columns: usize) -> Option<Diagram<'d>> {
        let shared = self.groups[0].shared;
        let tick_columns = if self.is_rolling {
            (columns * TICK_SPACING_PERCENT).div_ceil(100)
        } else {
            TICK_COLUMNS
        };
        let mut diagrams = self.logs.iter().zip(archives).map(|(log, archive)| {
            log.diagram_with_archive(archive, log.incident_at(shared.now), self.cursor, columns, tick_columns)
        });
        let mut diagram = diagrams.next()?;
        for other in diagrams {
            merging::add_diagram(&mut diagram, other);
        }

        // A lesson may ask what these lanes show.
        if !shared.lesson.is_playing {
            let axis = diagram.axis;
            for row in self.logs.iter().flat_map(|log| log.sandbox_rows(axis)) {
                merging::add_row(&mut diagram, row);
            }
        }

        // Among several primaries, a standby only has a lane once something has happened to it.
        if self.groups.len() > 1 {
            diagram.rows.retain(|row| !is_plain_standby(row));
        }

        // The cluster's drawing has the fork, and the state line says in words what the other brackets measure.
        if self.is_rolling {
            diagram.brackets.retain(|bracket| bracket.kind != BracketKind::Fork);
            for bracket in &mut diagram.brackets {
                bracket.labels.remove(0);
            }
        }
        Some(diagram)
    }
}

/// The time before `now`, on a scale that only depends on the width. In the past, a little of what came later follows.
fn recent_period(log: &IncidentLog, now: Stamp, columns: u16) -> Range<Stamp> {
    let length_ms = (u64::from(columns) / COLUMNS_PER_S).clamp(MIN_PERIOD_S, MAX_PERIOD_S) * 1_000;
    let end = now.plus_ms(length_ms / 5).min(log.now.max(now));
    let first_spans = log.lanes.iter().filter_map(|lane| lane.spans.first());
    let began = first_spans.map(|span| span.from).min().unwrap_or(now).min(now);
    let start = Stamp(end.0.saturating_sub(length_ms * 1_000)).max(began);
    start..start.plus_ms(length_ms)
}

fn is_plain_standby(row: &LaneRow) -> bool {
    row.bars.iter().all(|bar| bar.span.state == LaneState::Standby)
}

fn is_healthy(row: &LaneRow) -> bool {
    row.bars.iter().all(|bar| bar.span.state.is_healthy())
}

/// A line of the timeline, above its graphs.
#[derive(Clone, Copy)]
pub(super) enum TimelineLine<'a> {
    Lane(&'a LaneRow<'a>),
    /// This lane stands for all standbys that nothing has happened to.
    Others(&'a LaneRow<'a>),
    Brackets,
}

impl<'a> TimelineLine<'a> {
    pub(super) fn row(self) -> Option<&'a LaneRow<'a>> {
        match self {
            Self::Lane(row) | Self::Others(row) => Some(row),
            Self::Brackets => None,
        }
    }
}

/// Ranks the lanes, and the rows that the brackets need. If there are more lanes than `room`, some share one.
pub(super) fn ranked_lines<'a>(
    diagram: &'a Diagram<'a>,
    model: LabModel,
    room: usize,
) -> Vec<(Importance, TimelineLine<'a>)> {
    let mentions = Mentions::in_current_lesson(model);
    let has_been = |row: &LaneRow, state| row.bars.iter().any(|bar| bar.span.state == state);
    let newest_copy = diagram
        .rows
        .iter()
        .rfind(|row| has_been(row, LaneState::Restored))
        .map(|row| row.owner);

    let is_dispensable = |row: &LaneRow| *row.owner == LaneOwner::Etcd && is_healthy(row);
    let may_share = |row: &LaneRow| is_plain_standby(row) && !mentions.contains(row.owner.name());
    let needed = diagram.rows.iter().filter(|row| !is_dispensable(row)).count();
    let sharing: Vec<&LaneRow> = diagram.rows.iter().filter(|row| may_share(row)).collect();
    let shared = match sharing[..] {
        [_, .., last] if needed > room => Some(last.owner),
        _ => None,
    };

    let mut lines = Vec::new();
    for row in &diagram.rows {
        let importance = match row.owner {
            owner if may_share(row) && shared.is_some_and(|shared| shared != owner) => continue,
            LaneOwner::Etcd if is_dispensable(row) => Importance::Detail(1),
            LaneOwner::Node(_) if may_share(row) => Importance::Detail(0),
            LaneOwner::Node(_) if Some(row.owner) == newest_copy => Importance::Essential(0),
            LaneOwner::Node(name) if has_been(row, LaneState::Primary) => {
                Importance::Essential(usize::from(!mentions.contains(name.as_str())))
            }
            LaneOwner::Node(name) if !is_healthy(row) && mentions.contains(name.as_str()) => Importance::Essential(3),
            LaneOwner::Node(_) => Importance::Ordinary(1),
            // A restored copy's own lane shows the backup that it began with.
            LaneOwner::Backups if newest_copy.is_some() => Importance::Ordinary(0),
            LaneOwner::Backups => Importance::Essential(3),
            _ => Importance::Heading,
        };
        let line = if shared == Some(row.owner) {
            TimelineLine::Others(row)
        } else {
            TimelineLine::Lane(row)
        };
        lines.push((importance, line));
    }

    // Losses, outages and holes are the point of the timeline.
    let brackets = diagram.lay_out_brackets(BRACKET_ROWS, 1);
    let measured = brackets
        .iter()
        .filter(|positioned| positioned.bracket.kind != BracketKind::Fork);
    let bracket_rows = measured.map(|positioned| positioned.row + 1).max().unwrap_or(0);
    let ranks = [Importance::Essential(2), Importance::Essential(4)];
    lines.extend(
        ranks
            .into_iter()
            .take(bracket_rows)
            .map(|rank| (rank, TimelineLine::Brackets)),
    );
    lines
}
