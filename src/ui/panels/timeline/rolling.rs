//! A sandbox's timeline. It always shows the latest half minute or more of all groups, and it has rows for the user's
//! actions, the commit latency and the lag, on the same axis as the lanes.

use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_model::diagnosis::incident::IncidentLog;
use replab_model::diagnosis::incident::archive::ArchiveLanes;
use replab_model::diagnosis::incident::diagram::{BracketKind, Diagram, LaneRow};
use replab_model::diagnosis::incident::lanes::{LaneOwner, LaneState};
use replab_model::{Lab, Stamp};

use super::{MAX_NAME_WIDTH, actions, merging, sparklines};
use crate::text::prose;
use crate::theme::Glyphs;
use crate::view::{Panel, View};
use crate::widgets::plot;
use crate::widgets::rows::{Importance, Mark, fit};
use crate::widgets::{self, draw_text_at};

/// The axis has this many columns for each second, as long as it shows between these numbers of seconds.
const COLUMNS_PER_S: u64 = 3;
const MIN_PERIOD_S: u64 = 30;
const MAX_PERIOD_S: u64 = 60;

/// Ticks are at least this share of the axis apart, because each one is another number to read.
const TICK_SPACING_PERCENT: usize = 29;

/// The lines of the actions, the latency, the lag and the axis.
const OTHER_LINES: u16 = 4;
/// With room for fewer lanes, the actions and the graphs are left out.
const MIN_LANES_WITH_GRAPHS: u16 = 3;
const MAX_BRACKET_LINES: u16 = 2;
const MAX_GRAPH_HEIGHT: u16 = 8;

/// From this width on, a lane has room for its longest labels.
const MIN_WIDTH_FOR_LONG_LABELS: u16 = 130;

/// The name of the lane that healthy standbys share.
const SHARED_LANE: &str = "others";

pub(super) fn render(buf: &mut Buffer, mut inner: Rect, lab: &Lab, view: &View) {
    let model = lab.group_at(view.group);
    let theme = &view.theme;
    let frame = plot::frame_around(inner);
    let (log, cursor) = super::log_and_cursor(model, view);
    let lanes_wanted = log.lanes.len() as u16 + OTHER_LINES;
    if inner.height > lanes_wanted + 1 {
        inner = super::draw_outage_phases(buf, inner, model, theme);
    }
    inner = super::draw_archive_reach(buf, inner, model, theme);

    let logs: Vec<&IncidentLog> = lab.iter().map(|model| super::log_and_cursor(model, view).0).collect();
    let area = super::plot_area(inner, logs.iter().flat_map(|log| &log.lanes));
    if area.width < 2 || area.height < 2 {
        return;
    }

    let archives = archive_lanes(lab, &logs, area.width);
    let Some(diagram) = diagram_of_lab(lab, &logs, &archives, cursor, area.width.into()) else {
        return;
    };

    let has_graphs = area.height >= OTHER_LINES + MIN_LANES_WITH_GRAPHS;
    let lane_lines = area.height - if has_graphs { OTHER_LINES } else { 1 };
    let (ranked, shared) = share_lane(&diagram, lane_lines.saturating_sub(1).into());
    let fitted = fit(
        ranked,
        lane_lines.into(),
        view.scroll_offset(Panel::Timeline),
        Mark::Elsewhere,
    );
    if let Some(mark) = fitted.mark(theme) {
        widgets::draw_top_corner_note(buf, frame, mark);
    }

    let spare = lane_lines - fitted.shown.len() as u16;
    let brackets = diagram.lay_out_brackets(spare.min(MAX_BRACKET_LINES).into(), 1);
    let bracket_lines = brackets.iter().map(|bracket| bracket.row as u16 + 1).max().unwrap_or(0);
    // The latency has the lines that the brackets don't need.
    let lag_height = (1 + spare.saturating_sub(MAX_BRACKET_LINES) / 2).min(MAX_GRAPH_HEIGHT);
    let latency_height =
        (spare + 2 - bracket_lines - lag_height).min(MAX_GRAPH_HEIGHT + MAX_BRACKET_LINES - bracket_lines);
    let mut rest = area;
    let mut take_lines = |name: &str, height: u16| {
        let lines = widgets::top_rows(rest, height);
        rest = widgets::skip_top_rows(rest, height);
        let name = prose::clip(name, MAX_NAME_WIDTH);
        draw_text_at(
            buf,
            inner,
            inner.x + 1,
            lines.bottom().saturating_sub(1),
            &name,
            theme.strong,
        );
        lines
    };

    let actions_line = has_graphs.then(|| take_lines("you", 1));
    let mut lane_areas = Vec::new();
    for row in &fitted.shown {
        let name = if shared == Some(row.owner) {
            SHARED_LANE
        } else {
            row.owner.name()
        };
        lane_areas.push(take_lines(name, 1));
    }
    let bracket_area = take_lines("", bracket_lines);
    let graphs = has_graphs.then(|| [take_lines("latency", latency_height), take_lines("lag", lag_height)]);
    let axis_line = take_lines("", 1);

    let is_brief = area.width < MIN_WIDTH_FOR_LONG_LABELS;
    for (row, line) in fitted.shown.iter().zip(&lane_areas) {
        super::draw_lane(buf, *line, &row.bars, is_brief || shared == Some(row.owner), theme);
    }
    if let Some(first) = lane_areas.first()
        && view.glyphs == Glyphs::All
    {
        super::separate_primaries(buf, area, &fitted.shown, first.y, theme);
    }
    super::draw_forks(buf, area, &fitted.shown, &|lane| lane_areas[lane].y, theme);
    for bracket in brackets {
        let line = widgets::top_rows(widgets::skip_top_rows(bracket_area, bracket.row as u16), 1);
        super::draw_bracket(buf, line, &bracket, theme);
    }
    if let Some(line) = actions_line {
        actions::render(buf, line, diagram.axis, model, theme);
    }
    if let Some([latency, lag]) = graphs {
        sparklines::render(buf, [latency, lag], &diagram, lab, theme);
    }
    plot::draw_time_axis(buf, axis_line, diagram.axis, theme);

    if let Some(column) = cursor.and_then(|at| diagram.axis.column(at)) {
        let drawn = widgets::top_rows(area, axis_line.bottom() - area.y);
        super::draw_cursor(buf, drawn, column as u16, theme);
    }
}

/// The archive's lanes of each group. All have the same period: the recent one, or from the first backup on.
fn archive_lanes(lab: &Lab, logs: &[&IncidentLog], columns: u16) -> Vec<ArchiveLanes> {
    let now = lab.shared.now;
    let mut archives = Vec::new();
    for (model, log) in lab.iter().zip(logs) {
        archives.push(ArchiveLanes::new(model, log).yielding_to(model, log.incident_at(now)));
    }

    let recent = recent_period(logs[0], now, columns);
    let starts = archives
        .iter()
        .filter_map(|archive| Some(archive.period.as_ref()?.start));
    let from = starts.fold(recent.start, Stamp::min);
    for archive in &mut archives {
        archive.period = Some(from..recent.end);
    }
    archives
}

/// `logs` and `archives` are those of the lab's groups.
fn diagram_of_lab<'a>(
    lab: &Lab,
    logs: &[&'a IncidentLog],
    archives: &'a [ArchiveLanes],
    cursor: Option<Stamp>,
    columns: usize,
) -> Option<Diagram<'a>> {
    let tick_columns = (columns * TICK_SPACING_PERCENT).div_ceil(100);
    let mut diagrams = logs.iter().zip(archives).map(|(log, archive)| {
        log.diagram_with_archive(archive, log.incident_at(lab.shared.now), cursor, columns, tick_columns)
    });
    let mut diagram = diagrams.next()?;
    for other in diagrams {
        merging::add_diagram(&mut diagram, other);
    }
    for log in logs {
        for row in log.sandbox_rows(diagram.axis) {
            merging::add_row(&mut diagram, row);
        }
    }

    // Among several primaries, a standby only has a lane once something has happened to it.
    if lab.group_count() > 1 {
        diagram.rows.retain(|row| !is_plain_standby(row));
    }

    // The cluster's drawing has the fork, and the state line says in words what the other brackets measure.
    diagram.brackets.retain(|bracket| bracket.kind != BracketKind::Fork);
    for bracket in &mut diagram.brackets {
        bracket.labels.remove(0);
    }
    Some(diagram)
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

/// Ranks the lanes. If they don't fit into so many lines, one lane stands for all standbys that nothing has happened
/// to; its owner is returned too.
fn share_lane<'a>(diagram: &'a Diagram, lines: usize) -> (Vec<(Importance, &'a LaneRow<'a>)>, Option<&'a LaneOwner>) {
    let has_been = |row: &LaneRow, state| row.bars.iter().any(|bar| bar.span.state == state);
    let is_dispensable = |row: &LaneRow| *row.owner == LaneOwner::Etcd && super::is_healthy(row);
    let needed = diagram.rows.iter().filter(|row| !is_dispensable(row)).count();
    let plain: Vec<&LaneRow> = diagram.rows.iter().filter(|row| is_plain_standby(row)).collect();
    let must_share = needed > lines && plain.len() > 1;
    let shared = must_share.then(|| plain[plain.len() - 1].owner);

    let mut ranked = Vec::new();
    for row in &diagram.rows {
        let importance = match row.owner {
            owner if is_plain_standby(row) && shared.is_some_and(|shared| shared != owner) => continue,
            LaneOwner::Clients | LaneOwner::Readers => Importance::Heading,
            LaneOwner::Etcd if is_dispensable(row) => Importance::Detail(1),
            LaneOwner::Node(_) if has_been(row, LaneState::Primary) => Importance::Essential(0),
            LaneOwner::Node(_) if is_plain_standby(row) => Importance::Detail(0),
            LaneOwner::Node(_) => Importance::Ordinary(0),
            LaneOwner::Rows | LaneOwner::Backups | LaneOwner::Archive | LaneOwner::Lease | LaneOwner::Etcd => {
                Importance::Essential(1)
            }
        };
        ranked.push((importance, row));
    }
    (ranked, shared)
}
