//! The timeline: a lane for each node and one for the clients, brackets that measure losses and outages, and the time
//! axis. A sandbox adds the user's actions, the commit latency and the lag. `contents` chooses the period and the lanes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::incident::archive;
use replab_cluster::incident::diagram::{Diagram, LaneRow};
use replab_cluster::incident::lanes::Lane;
use replab_lab::{Lab, LabModel};

use self::contents::{Contents, TimelineLine};
use crate::panels::latency;
use crate::text::prose;
use crate::theme::{Glyphs, Theme};
use crate::view::{Panel, View};
use crate::widgets::plot::{self, GUTTER};
use crate::widgets::rows::{Mark, Shortfall, fit};
use crate::widgets::{self, draw_text_at};

mod actions;
mod contents;
mod lag;
mod lanes;
mod merging;

/// The lines of the actions, the latency and the lag.
const SANDBOX_LINES: u16 = 3;
/// With room for fewer lanes, those are left out.
const MIN_LANES_WITH_GRAPHS: u16 = 3;
const MAX_GRAPH_HEIGHT: u16 = 8;

/// From this width on, a rolling timeline has room for the longest labels.
const MIN_WIDTH_FOR_LONG_LABELS: u16 = 130;

/// Rows for brackets: wanted, and at most.
const BRACKET_ROWS: usize = 2;
const MAX_BRACKET_ROWS: usize = 4;

/// The lanes of the backups and the archive, and the line that says how far they restore.
const ARCHIVE_ROWS: usize = 3;

/// The lanes of the lease and of etcd, and the line with the phases of an outage.
const PATRONI_ROWS: usize = 3;

/// Longer names of nodes are clipped.
const MAX_NAME_WIDTH: usize = 14;

/// The lines of the panel with its frame: the lanes, the brackets and the axis. With more lines, the lanes move apart.
pub(crate) fn needed_height(model: LabModel) -> u16 {
    height_of_lanes(model) + BRACKET_ROWS as u16
}

/// The same without the brackets.
pub(crate) fn height_of_lanes(model: LabModel) -> u16 {
    let archive = if model.has_archive() { ARCHIVE_ROWS } else { 0 };
    let patroni = if model.patroni.is_some() { PATRONI_ROWS } else { 0 };
    (model.nodes.len() + 1 + archive + patroni + 1 + 2) as u16
}

/// Whether the panel shows the last seconds of the whole lab; else it shows an incident of one group.
pub(crate) fn is_rolling(model: LabModel, view: &View) -> bool {
    model.script().is_none() && !view.zoom
}

pub(crate) fn render(buf: &mut Buffer, inner: Rect, lab: &Lab, view: &View) -> Shortfall {
    let model = lab.group_at(view.group);
    let theme = &view.theme;
    let is_sandbox = model.script().is_none();
    let contents = Contents::of(lab, view);
    let frame = plot::frame_around(inner);
    let mut inner = draw_archive_reach(buf, inner, model, theme);
    let has_spare_line = inner.height > model.incidents.lanes.len() as u16 + SANDBOX_LINES + 2;
    if has_spare_line || !is_sandbox {
        inner = draw_outage_phases(buf, inner, model, theme);
    }

    let area = plot_area(inner, contents.lanes());
    if area.width < 2 || area.height < 2 {
        return 1;
    }
    let archives = contents.archive_lanes(area.width);
    let is_rolling = is_rolling(model, view);
    let diagram = contents.diagram(&archives, area.width.into());
    let Some(diagram) = diagram.filter(|diagram| is_rolling || !diagram.rows.is_empty()) else {
        widgets::draw_placeholder(buf, inner, "No node has been observed yet.", theme);
        return 0;
    };

    // An incident is shown for its lanes and brackets, so the graphs don't displace any.
    let least_room = if is_rolling {
        MIN_LANES_WITH_GRAPHS
    } else {
        (diagram.rows.len() + BRACKET_ROWS) as u16
    };
    let has_graphs = is_sandbox && area.height > SANDBOX_LINES + least_room;
    let room = area.height - 1 - if has_graphs { SANDBOX_LINES } else { 0 };
    let ranked = contents::ranked_lines(&diagram, model, room.saturating_sub(1).into());
    let fitted = fit(
        ranked,
        room.into(),
        view.scroll_offset(Panel::Timeline),
        Mark::Elsewhere,
    );
    let rows: Vec<&LaneRow> = fitted.shown.iter().filter_map(|line| line.row()).collect();
    let places = if has_graphs {
        Places::with_graphs(area, &diagram, rows.len() as u16, is_rolling)
    } else {
        Places::centred(area, rows.len() as u16)
    };

    let draw_name = |buf: &mut Buffer, name: &str, lines: Rect| {
        let name = prose::clip(name, MAX_NAME_WIDTH);
        draw_text_at(buf, inner, inner.x + 1, lines.bottom() - 1, &name, theme.strong);
    };
    for (number, (line, row)) in fitted.shown.iter().zip(&rows).enumerate() {
        let is_shared = matches!(line, TimelineLine::Others(_));
        let is_brief = is_shared || (is_rolling && area.width < MIN_WIDTH_FOR_LONG_LABELS);
        draw_name(
            buf,
            if is_shared { "others" } else { row.owner.name() },
            places.lane(number),
        );
        lanes::draw_lane(buf, places.lane(number), &row.bars, is_brief, theme);
    }
    if places.spacing == 1 && view.glyphs == Glyphs::All {
        lanes::separate_primaries(buf, area, &rows, places.first_lane.y, theme);
    }
    lanes::draw_forks(buf, area, &rows, &|number| places.lane(number).y, theme);
    for bracket in diagram.lay_out_brackets(places.brackets.height.into(), 1) {
        let line = widgets::top_rows(widgets::skip_top_rows(places.brackets, bracket.row as u16), 1);
        lanes::draw_bracket(buf, line, &bracket, theme);
    }

    if let Some([actions, latency, lag]) = places.graphs {
        actions::render(buf, actions, diagram.axis, model, theme);
        latency::render(buf, latency, diagram.axis, &contents.groups, theme);
        lag::render(buf, lag, diagram.axis, &contents.groups, theme);
        for (name, lines) in [("you", actions), ("latency", latency), ("lag", lag)] {
            draw_name(buf, name, lines);
        }
    }
    plot::draw_time_axis(buf, places.axis, diagram.axis, theme);
    if let Some(column) = contents.cursor.and_then(|at| diagram.axis.column(at)) {
        lanes::draw_cursor(buf, places.whole(), column as u16, theme);
    }

    if let Some(mark) = fitted.mark(theme) {
        widgets::draw_top_corner_note(buf, frame, mark);
    } else if contents.cursor.is_none()
        && let Some(at) = diagram.unchanged_since
    {
        let note = format!("no change since {}", at.format_elapsed());
        widgets::draw_top_corner_note(buf, frame, Line::styled(note, theme.dim));
    }
    fitted.shortfall
}

/// The lines of each part.
struct Places {
    first_lane: Rect,
    /// From one lane to the next.
    spacing: u16,
    brackets: Rect,
    /// The actions, the latency and the lag.
    graphs: Option<[Rect; 3]>,
    axis: Rect,
}

impl Places {
    /// With lines to spare, the lanes move apart.
    fn centred(area: Rect, lanes: u16) -> Self {
        let room = area.height - 1;
        let spacing = if room >= lanes * 2 + BRACKET_ROWS as u16 { 2 } else { 1 };
        let lanes_height = lanes.saturating_sub(1) * spacing + 1;
        let bracket_rows = (room - lanes_height).min(MAX_BRACKET_ROWS as u16);
        let margin = (room - lanes_height - bracket_rows) / 2;

        let [_, first_lane, brackets, axis] = stack(area, [margin, lanes_height, bracket_rows, 1]);
        Self {
            first_lane: widgets::top_rows(first_lane, 1),
            spacing,
            brackets,
            graphs: None,
            axis,
        }
    }

    /// The graphs get the lines to spare, and the latency also those that the brackets don't need.
    fn with_graphs(area: Rect, diagram: &Diagram, lanes: u16, is_rolling: bool) -> Self {
        let spare = area.height - 1 - SANDBOX_LINES - lanes;
        let reserved = spare.min(if is_rolling { BRACKET_ROWS } else { MAX_BRACKET_ROWS } as u16);
        let brackets = diagram.lay_out_brackets(reserved.into(), 1);
        let bracket_rows = brackets.iter().map(|bracket| bracket.row as u16 + 1).max().unwrap_or(0);
        let lag_height = (1 + (spare - reserved) / 2).min(MAX_GRAPH_HEIGHT);
        let latency_height = (spare + 2 - lag_height).min(MAX_GRAPH_HEIGHT + reserved) - bracket_rows;

        let [actions, first_lane, brackets, latency, lag, axis] =
            stack(area, [1, lanes, bracket_rows, latency_height, lag_height, 1]);
        Self {
            first_lane: widgets::top_rows(first_lane, 1),
            spacing: 1,
            brackets,
            graphs: Some([actions, latency, lag]),
            axis,
        }
    }

    fn lane(&self, number: usize) -> Rect {
        Rect {
            y: self.first_lane.y + number as u16 * self.spacing,
            ..self.first_lane
        }
    }

    fn whole(&self) -> Rect {
        let first = self.graphs.map_or(self.first_lane, |[actions, ..]| actions);
        first.union(self.axis)
    }
}

/// Areas of these heights, from the top down.
fn stack<const N: usize>(mut area: Rect, heights: [u16; N]) -> [Rect; N] {
    heights.map(|height| {
        let lines = widgets::top_rows(area, height);
        area = widgets::skip_top_rows(area, height);
        lines
    })
}

/// The area to the right of the lanes' names.
fn plot_area<'a>(inner: Rect, lanes: impl IntoIterator<Item = &'a Lane>) -> Rect {
    let longest = lanes.into_iter().map(|lane| lane.owner.name().len()).max().unwrap_or(0);
    let gutter = GUTTER.max(longest.min(MAX_NAME_WIDTH) as u16 + 2);
    Rect {
        x: inner.x + gutter,
        width: inner.width.saturating_sub(gutter + 1),
        ..inner
    }
}

/// Writes how far the archive restores into the last line, if the lab has an archive. Returns the lines above.
fn draw_archive_reach(buf: &mut Buffer, inner: Rect, model: LabModel, theme: &Theme) -> Rect {
    if inner.height <= 3 {
        return inner;
    }
    let width = usize::from(inner.width.saturating_sub(2));
    let Some(text) = archive::describe_reach(model.state(), width) else {
        return inner;
    };

    let style = match model.restorable() {
        Some(found) if found.ends_at_hole => theme.bad,
        Some(found) if found.backup.is_some() => theme.strong,
        _ => theme.warn,
    };
    draw_last_line(buf, inner, &text, style)
}

/// Writes the phases of the last outage into the last line, if Patroni has ended it. Returns the lines above.
fn draw_outage_phases(buf: &mut Buffer, inner: Rect, model: LabModel, theme: &Theme) -> Rect {
    match model.incidents.describe_last_outage() {
        Some(text) if inner.height > 3 => draw_last_line(buf, inner, &text, theme.warn),
        _ => inner,
    }
}

/// Returns the lines above it.
fn draw_last_line(buf: &mut Buffer, inner: Rect, text: &str, style: Style) -> Rect {
    let text = prose::fitting_clauses(text, " …", inner.width.saturating_sub(2).into());
    draw_text_at(buf, inner, inner.x + 1, inner.bottom() - 1, &text, style);
    widgets::top_rows(inner, inner.height - 1)
}
