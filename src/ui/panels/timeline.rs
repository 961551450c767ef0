//! The timeline of an incident: a lane for each node and one for the clients, brackets that measure losses and outages,
//! and the time axis. A sandbox shows `rolling` instead, unless the panel is maximised.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_model::diagnosis::incident::IncidentLog;
use replab_model::diagnosis::incident::archive::{self, ArchiveLanes};
use replab_model::diagnosis::incident::diagram::{Bar, BracketKind, Diagram, LaneRow, PositionedBracket};
use replab_model::diagnosis::incident::lanes::{Lane, LaneOwner, LaneState, SpanDetail};
use replab_model::{Lab, Model, Stamp};

use crate::marks;
use crate::panels::lesson::mentions::Mentions;
use crate::screen::plain;
use crate::text::prose;
use crate::theme::{ColourMode, Glyphs, Theme};
use crate::view::{Panel, View};
use crate::widgets::plot::{self, GUTTER, TICK_COLUMNS};
use crate::widgets::rows::{Importance, Mark, Shortfall, fit};
use crate::widgets::{self, draw_text_at};

mod actions;
mod levels;
mod merging;
mod rolling;
mod sparklines;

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
pub(crate) fn needed_height(model: Model) -> u16 {
    height_of_lanes(model) + BRACKET_ROWS as u16
}

/// The same without the brackets.
pub(crate) fn height_of_lanes(model: Model) -> u16 {
    let archive = if model.has_archive() { ARCHIVE_ROWS } else { 0 };
    let patroni = if model.patroni.is_some() { PATRONI_ROWS } else { 0 };
    (model.nodes.len() + 1 + archive + patroni + 1 + 2) as u16
}

/// Whether the panel shows the last seconds of the whole lab; else it shows an incident of one group.
pub(crate) fn is_rolling(model: Model, view: &View) -> bool {
    model.shared.script.is_none() && !view.zoom
}

pub(crate) fn render(buf: &mut Buffer, inner: Rect, lab: &Lab, view: &View) -> Shortfall {
    let model = lab.group_at(view.group);
    if is_rolling(model, view) {
        rolling::render(buf, inner, lab, view);
        return 0;
    }

    let theme = &view.theme;
    let now = model.shared.now;
    let frame = plot::frame_around(inner);
    let inner = draw_archive_reach(buf, inner, model, theme);
    let inner = draw_outage_phases(buf, inner, model, theme);

    let (log, cursor) = log_and_cursor(model, view);
    let area = plot_area(inner, &log.lanes);
    if area.width < 2 || area.height < 2 {
        return 1;
    }

    let incident = log.incident_at(now);
    let archive = ArchiveLanes::new(model, log).yielding_to(model, incident);
    let diagram = log.diagram_with_archive(&archive, incident, cursor, area.width.into(), TICK_COLUMNS);
    if diagram.rows.is_empty() {
        widgets::draw_placeholder(buf, inner, "No node has been observed yet.", theme);
        return 0;
    }

    let lines = usize::from(area.height) - 1;
    let fitted = fit(
        ranked_lines(&diagram, model),
        lines,
        view.scroll_offset(Panel::Timeline),
        Mark::Elsewhere,
    );
    let rows: Vec<&LaneRow> = fitted.shown.iter().flatten().copied().collect();

    let spacing = if lines >= rows.len() * 2 + BRACKET_ROWS { 2 } else { 1 };
    let lanes_height = rows.len().saturating_sub(1) * spacing + 1;
    let bracket_rows = (lines - lanes_height).min(MAX_BRACKET_ROWS);
    let top = area.y + ((lines - lanes_height - bracket_rows) / 2) as u16;
    let lane_y = |n: usize| top + (n * spacing) as u16;
    let row_at = |y: u16| Rect { y, height: 1, ..area };

    for (n, row) in rows.iter().enumerate() {
        let name = prose::clip(row.owner.name(), MAX_NAME_WIDTH);
        draw_text_at(buf, inner, inner.x + 1, lane_y(n), &name, theme.strong);
        draw_lane(buf, row_at(lane_y(n)), &row.bars, false, theme);
    }

    if spacing == 1 && view.glyphs == Glyphs::All {
        separate_primaries(buf, area, &rows, top, theme);
    }

    draw_forks(buf, area, &rows, &lane_y, theme);
    for positioned in diagram.lay_out_brackets(bracket_rows, 1) {
        let y = top + (lanes_height + positioned.row) as u16;
        draw_bracket(buf, row_at(y), &positioned, theme);
    }

    let axis_y = top + (lanes_height + bracket_rows) as u16;
    plot::draw_time_axis(buf, row_at(axis_y), diagram.axis, theme);

    if let Some(column) = cursor.and_then(|at| diagram.axis.column(at)) {
        let lanes_and_axis = Rect {
            y: top,
            height: axis_y + 1 - top,
            ..area
        };
        draw_cursor(buf, lanes_and_axis, column as u16, theme);
    }

    if let Some(mark) = fitted.mark(theme) {
        widgets::draw_top_corner_note(buf, frame, mark);
    } else if cursor.is_none()
        && let Some(at) = diagram.unchanged_since
    {
        let note = format!("no change since {}", at.format_elapsed());
        widgets::draw_top_corner_note(buf, frame, Line::styled(note, theme.dim));
    }
    fitted.shortfall
}

/// In the past, the lanes continue to the latest moment, and a cursor marks the moment shown.
fn log_and_cursor<'a>(model: Model<'a>, view: &'a View) -> (&'a IncidentLog, Option<Stamp>) {
    let now = model.shared.now;
    match view.latest_incidents.get(model.number) {
        Some(later) if view.past.is_some() && later.now >= now => (later, Some(now)),
        _ => (&model.group.incidents, None),
    }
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
fn draw_archive_reach(buf: &mut Buffer, inner: Rect, model: Model, theme: &Theme) -> Rect {
    if inner.height <= 3 {
        return inner;
    }
    let width = usize::from(inner.width.saturating_sub(2));
    let Some(text) = archive::describe_reach(model, width) else {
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
fn draw_outage_phases(buf: &mut Buffer, inner: Rect, model: Model, theme: &Theme) -> Rect {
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

/// The lanes, and None for each row that the brackets need. Standbys that nothing has happened to matter least.
fn ranked_lines<'a>(diagram: &'a Diagram<'a>, model: Model) -> Vec<(Importance, Option<&'a LaneRow<'a>>)> {
    let mentions = Mentions::in_current_lesson(model);
    let has_been = |row: &LaneRow, state| row.bars.iter().any(|bar| bar.span.state == state);
    let newest_copy = diagram
        .rows
        .iter()
        .rfind(|row| has_been(row, LaneState::Restored))
        .map(|row| row.owner);

    let mut lines = Vec::new();
    for row in &diagram.rows {
        let importance = match row.owner {
            LaneOwner::Etcd if is_healthy(row) => Importance::Detail(0),
            LaneOwner::Node(_) if Some(row.owner) == newest_copy => Importance::Essential(0),
            LaneOwner::Node(name) if has_been(row, LaneState::Primary) => {
                Importance::Essential(usize::from(!mentions.contains(name.as_str())))
            }
            LaneOwner::Node(name) => match (is_healthy(row), mentions.contains(name.as_str())) {
                (false, true) => Importance::Essential(3),
                (true, false) => Importance::Ordinary(2),
                _ => Importance::Ordinary(1),
            },
            // A restored copy's own lane shows the backup that it began with.
            LaneOwner::Backups if newest_copy.is_some() => Importance::Ordinary(0),
            LaneOwner::Backups => Importance::Essential(3),
            _ => Importance::Heading,
        };
        lines.push((importance, Some(row)));
    }

    // Losses, outages and holes are the point of the timeline.
    let brackets = diagram.lay_out_brackets(BRACKET_ROWS, 1);
    let measured = brackets
        .iter()
        .filter(|positioned| positioned.bracket.kind != BracketKind::Fork);
    let bracket_rows = measured.map(|positioned| positioned.row + 1).max().unwrap_or(0);
    lines.extend(
        [Importance::Essential(2), Importance::Essential(4)]
            .into_iter()
            .take(bracket_rows)
            .map(|rank| (rank, None)),
    );
    lines
}

fn is_healthy(row: &LaneRow) -> bool {
    row.bars.iter().all(|bar| bar.span.state.is_healthy())
}

/// How a state is drawn: the sign at its start, its fill and its colour. The signs show the state without the colour,
/// too.
fn state_appearance(state: LaneState, theme: &Theme) -> (char, char, Style) {
    match state {
        LaneState::Absent => (' ', ' ', theme.dim),
        LaneState::Primary => ('█', '█', theme.primary),
        LaneState::Standby => ('─', '─', theme.info),
        LaneState::SlowLink | LaneState::Degraded => ('▲', '─', theme.warn),
        LaneState::CutOff => ('╳', '╌', theme.warn),
        LaneState::Disconnected | LaneState::FromArchive => ('○', '╌', theme.dim),
        LaneState::Diverged => ('▲', '╌', theme.bad),
        LaneState::ReplayPaused => ('▲', '╌', theme.warn),
        LaneState::Restored => ('◇', '·', theme.info),
        LaneState::Starting | LaneState::Rejoining => ('◌', '·', theme.dim),
        LaneState::NoAnswer => ('?', '·', theme.warn),
        LaneState::Frozen => ('❄', '·', theme.warn),
        LaneState::Down | LaneState::NoLeader | LaneState::NoQuorum => ('✖', '·', theme.bad),
        LaneState::Acknowledged => ('█', '█', theme.good),
        LaneState::Paused => ('·', '·', theme.dim),
        LaneState::Blocked => ('░', '░', theme.bad),
        LaneState::RunningOut => ('░', '░', theme.warn),
        LaneState::Failing => ('×', '×', theme.bad),
        LaneState::Lost | LaneState::OneSided | LaneState::Missing => ('▓', '▓', theme.bad),
        LaneState::Backup => ('◆', ' ', theme.strong),
        LaneState::Archived => ('█', '█', theme.info),
        LaneState::Hole => ('╳', ' ', theme.bad),
        LaneState::NotArchived => ('░', '░', theme.dim),
        LaneState::ForeignTimeline => ('└', '▒', theme.warn),
        LaneState::Replayed => ('◆', '═', theme.info),
        LaneState::LeftOut => ('◀', '·', theme.strong),
        LaneState::Renewed => ('═', '═', theme.good),
        LaneState::Quorum | LaneState::FreshReads | LaneState::FewStaleReads => ('─', '─', theme.good),
        LaneState::StaleReads | LaneState::NotReceiving => ('▒', '▒', theme.warn),
        LaneState::RowsDiffer => (marks::DIFFERS, '╌', theme.warn),
    }
}

/// With `is_brief`, the labels name no other server, and no timeline.
fn draw_lane(buf: &mut Buffer, row: Rect, bars: &[Bar], is_brief: bool, theme: &Theme) {
    let was_primary = bars.iter().any(|bar| bar.span.state == LaneState::Primary);
    for (n, bar) in bars.iter().enumerate() {
        let (sign, fill, mut style) = state_appearance(bar.span.state, theme);
        // A standby that is down only puts the clients at risk. If they suffer from it, their own lane is red.
        if bar.span.state == LaneState::Down && !was_primary {
            style = theme.warn;
        }
        let fitting_label = |width| {
            if is_brief {
                bar.brief_label(width)
            } else {
                bar.label(width)
            }
        };
        let x = row.x + bar.columns.start as u16;
        let width = bar.columns.len();
        let is_solid = matches!(fill, '█' | '▓');

        // Many fonts leave gaps between blocks, which a background of the same colour closes.
        let fill_style = match style.fg {
            Some(colour) if is_solid && matches!(theme.mode, ColourMode::Full | ColourMode::Indexed) => {
                style.bg(colour)
            }
            _ => style,
        };
        plot::fill_row(buf, x..x + width as u16, row.y, fill, fill_style);

        // Two bars of one colour would look like one.
        let has_divider = n > 0 && width > 1 && fill != ' ' && bars[n - 1].span.state == bar.span.state;
        if has_divider && is_solid {
            draw_label(buf, row, x, "│", style.reversed(), theme);
        } else if has_divider {
            draw_label(buf, row, x, "┼", style, theme);
        } else if !bar.is_clipped && sign != fill {
            plot::fill_row(buf, x..x + 1, row.y, sign, style.bold());
        }

        let width_inside = if !is_solid {
            width.saturating_sub(2)
        } else if has_divider {
            width - 1
        } else {
            width
        };
        let label_inside = fitting_label(width_inside);

        // The last bar's label stands behind it if a longer one fits there.
        let is_last = n + 1 == bars.len();
        let width_behind = usize::from(row.width).saturating_sub(bar.columns.end + 1);
        if is_last
            && width_behind > width
            && let Some(label) = fitting_label(width_behind)
            && label_inside.as_ref().is_none_or(|inside| inside.len() < label.len())
        {
            draw_label(buf, row, x + width as u16 + 1, &label, style, theme);
            continue;
        }

        let Some(label) = label_inside else { continue };
        if is_solid {
            let is_indented = has_divider || label.len() + 2 <= width;
            let label_x = if is_indented { x + 1 } else { x };
            draw_label(buf, row, label_x, &label, style.reversed().bold(), theme);
        } else {
            let end = if label.len() + 3 <= width { " " } else { "" };
            draw_label(buf, row, x + 1, &format!(" {label}{end}"), style, theme);
        }
    }
}

/// Writes on the screen's background, whatever was there.
fn draw_label(buf: &mut Buffer, row: Rect, x: u16, text: &str, style: Style, theme: &Theme) {
    draw_text_at(buf, row, x, row.y, text, theme.base.patch(style));
}

/// A thin line between the bars of two primaries in adjacent rows, which would look like one.
fn separate_primaries(buf: &mut Buffer, area: Rect, rows: &[&LaneRow], top: u16, theme: &Theme) {
    let is_primary = |bar: &&Bar| bar.span.state == LaneState::Primary;
    for (below, y) in rows.iter().skip(1).zip(top..) {
        for x in below.bars.iter().filter(is_primary).flat_map(|bar| bar.columns.clone()) {
            if let Some(cell) = buf.cell_mut((area.x + x as u16, y)).filter(|cell| cell.symbol() == "█") {
                cell.set_symbol("▁")
                    .set_style(theme.base.patch(theme.primary).reversed());
            }
        }
    }
}

/// A line from the lane of the old primary to that of the promoted node. It covers no label, and no solid bar.
fn draw_forks(buf: &mut Buffer, area: Rect, rows: &[&LaneRow], lane_y: &dyn Fn(usize) -> u16, theme: &Theme) {
    for (n, row) in rows.iter().enumerate() {
        for bar in &row.bars {
            if bar.is_clipped || !matches!(bar.span.detail, SpanDetail::Fork { .. }) {
                continue;
            }
            let Some(parent) = rows.iter().position(|row| bar.is_peer(row.owner)) else {
                continue;
            };

            let x = area.x + bar.columns.start as u16;
            let from = lane_y(parent);
            let to = lane_y(n);
            for y in (from.min(to)..=from.max(to)).filter(|y| *y != to) {
                let sign = match (y == from, from < to) {
                    (true, true) => '╮',
                    (true, false) => '╯',
                    (false, true) if y + 1 == to => '▼',
                    (false, false) if y == to + 1 => '▲',
                    _ => '│',
                };
                let is_free = buf
                    .cell((x, y))
                    .is_some_and(|cell| [" ", "·", "─", "╌"].contains(&cell.symbol()));
                if is_free {
                    plot::fill_row(buf, x..x + 1, y, sign, theme.primary);
                }
            }
        }
    }
}

fn draw_bracket(buf: &mut Buffer, row: Rect, positioned: &PositionedBracket, theme: &Theme) {
    let style = match positioned.bracket.kind {
        BracketKind::Loss | BracketKind::SplitBrain | BracketKind::Hole => theme.bad.bold(),
        BracketKind::Outage => theme.warn.bold(),
        BracketKind::NoLoss => theme.good.bold(),
        BracketKind::Fork => theme.dim,
    };
    let start = row.x + positioned.bracket.columns.start as u16;
    let end = row.x + positioned.bracket.columns.end as u16;

    if end - start == 1 {
        plot::fill_row(buf, start..end, row.y, '↑', style);
    } else {
        plot::fill_row(buf, start..end, row.y, '─', style);
        plot::fill_row(buf, start..start + 1, row.y, '└', style);
        plot::fill_row(buf, end - 1..end, row.y, '┘', style);
    }

    let label_x = row.x + positioned.label_columns.start as u16;
    draw_label(buf, row, label_x, &format!(" {} ", positioned.label), style, theme);
}

/// The moment that time travel shows. It covers no letter, and what came later is grey.
fn draw_cursor(buf: &mut Buffer, area: Rect, column: u16, theme: &Theme) {
    let x = area.x + column;
    let grey = theme.dim.fg.unwrap_or_default();
    let later = Rect {
        x: x + 1,
        width: area.right() - x - 1,
        height: area.height - 1,
        ..area
    };
    buf.set_style(later, theme.base);
    plain::grey_out(buf, later, grey);

    for y in area.top()..area.bottom() {
        let is_axis = y + 1 == area.bottom();
        let has_letter = buf
            .cell((x, y))
            .is_some_and(|cell| cell.symbol().contains(char::is_alphanumeric));
        if is_axis || !has_letter {
            let style = theme.base.patch(theme.strong).not_reversed();
            draw_text_at(buf, area, x, y, if is_axis { "●" } else { "┃" }, style);
        }
    }
}
