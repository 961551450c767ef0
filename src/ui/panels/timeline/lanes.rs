//! Draws the lanes, the lines between them, the brackets and the cursor.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_cluster::incident::diagram::{Bar, BracketKind, LaneRow, PositionedBracket};
use replab_cluster::incident::lanes::{LaneState, SpanDetail};

use crate::marks;
use crate::screen::plain;
use crate::theme::{ColourMode, Theme};
use crate::widgets::{draw_text_at, plot};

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
        LaneState::Paused | LaneState::Idle => ('·', '·', theme.dim),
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
pub(super) fn draw_lane(buf: &mut Buffer, row: Rect, bars: &[Bar], is_brief: bool, theme: &Theme) {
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
pub(super) fn separate_primaries(buf: &mut Buffer, area: Rect, rows: &[&LaneRow], top: u16, theme: &Theme) {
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
pub(super) fn draw_forks(
    buf: &mut Buffer,
    area: Rect,
    rows: &[&LaneRow],
    lane_y: &dyn Fn(usize) -> u16,
    theme: &Theme,
) {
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

pub(super) fn draw_bracket(buf: &mut Buffer, row: Rect, positioned: &PositionedBracket, theme: &Theme) {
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
pub(super) fn draw_cursor(buf: &mut Buffer, area: Rect, column: u16, theme: &Theme) {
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
