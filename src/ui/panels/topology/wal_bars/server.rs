//! One server: its name and state, its bar, and a note about the bar's end.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Widget};
use replab_cluster::Node;
use replab_cluster::replication::status::LinkStatus;
use replab_data::text::{count_with_noun, format_bytes};
use replab_lab::LabModel;

use super::bar::{self, BarLook, BarShape, Emphasis, Thickness};
use super::layout::BOXED;
use super::server_marks::BarNote;
use super::{Common, Row, origins};
use crate::marks;
use crate::panels::topology::card::{self, fit_note};
use crate::panels::topology::tree::NodeTree;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::plot::fill_row;
use crate::widgets::{self, draw_text_at, node_badge};

/// From this width on, a box also has the server's position and timeline.
const MIN_WIDTH_FOR_POSITION: u16 = 110;

const LEASE_GAUGE_WIDTH: u64 = 6;

pub(super) fn render(buf: &mut Buffer, row: &Row, tree: &NodeTree, common: &Common, view: &View) {
    let theme = &view.theme;
    let area = row.areas.server;
    let model = tree.model;
    let is_selected = tree.is_selected(row.branch, view);
    let alarm = if row.marks.has_lost_writes && !row.node.is_restored {
        Some(theme.bad)
    } else {
        alarm_style(row, model, theme)
    };

    if area.height >= BOXED {
        draw_box(buf, row, alarm, theme);
    }

    let mut title = title_line(row, model, alarm, is_selected, theme);
    if area.height > 1 {
        title.extend(lease_spans(row.node, model, theme));
    }
    // In a single line, the note may cover the part of the bar that the server hasn't replayed.
    let mut note_area = if area.height > 1 {
        widgets::split_columns(row.areas.title, title.width() as u16).1
    } else {
        row.areas.bar
    };
    while title.spans.len() > 2 && prose::loses_text(&title, row.areas.title.width.into()) {
        title.spans.pop();
    }
    widgets::line(buf, row.areas.title, title);

    if let Some(shape) = shape(row, common) {
        let line = row.areas.bar;
        let target = common
            .primary_end
            .map_or(line.width, |end| common.scale.columns(end.0, line.width));
        bar::render(buf, line, shape, &common.scale, target, &look(row, model, alarm, theme));
        draw_own_timeline(buf, line, row, model, common, view);
        if area.height == 1 {
            let filled = if shape.overhang > shape.received {
                shape.overhang
            } else {
                shape.replayed
            };
            note_area = widgets::split_columns(line, filled).1;
        }
    }

    if shows_position(row, view) {
        draw_position(buf, row, tree, theme);
        if area.height == 1 && note_area == row.areas.bar {
            let position = card::describe_position(tree, row.branch).unwrap_or_default();
            note_area = widgets::split_columns(note_area, prose::width(&position) as u16 + 1).1;
        }
    }

    let max_width = note_area.width.saturating_sub(2).into();
    let (note, style) = note(row, tree, max_width, theme);
    let note = fit_note(&note, max_width);
    if !note.is_empty() {
        let style = style.or(alarm).unwrap_or(theme.dim);
        widgets::draw_right_aligned(buf, note_area, Line::from(span!(style.not_bold(); " {note} ")));
    }
}

/// The shape of the server's WAL bar; None if it has none.
pub(super) fn shape(row: &Row, common: &Common) -> Option<BarShape> {
    if row.has_origins {
        return None;
    }
    let emphasis = Emphasis {
        is_held_back: row.marks.is_awaited || (row.status.is_some() && is_stopped(row)),
        has_lost_writes: row.marks.has_lost_writes,
    };
    Some(BarShape::of(
        row.marks.extent?,
        &common.scale,
        row.areas.bar.width,
        emphasis,
    ))
}

/// Whether a standby's WAL or its replay stands still.
fn is_stopped(row: &Row) -> bool {
    let is_connected = row
        .status
        .is_some_and(|status| matches!(status.link, LinkStatus::Connected(_)));
    let is_paused = row.node.sample.as_ref().is_some_and(|sample| sample.replay_paused);
    !is_connected || is_paused
}

/// Red if the clients are suffering from this server's state, and amber if it only puts them at risk.
fn alarm_style(row: &Row, model: LabModel, theme: &Theme) -> Option<Style> {
    let node = row.node;
    let is_needed = model.write_target_name() == Some(&node.name) && model.writer.away.is_none();
    let is_rival = node.is_primary() && node.accepts_writes() && model.primary.as_ref() != Some(&node.name);
    let is_paused = node.sample.as_ref().is_some_and(|sample| sample.replay_paused) && !node.is_restored;

    if row.marks.is_awaited || is_rival || (is_needed && node.has_failed()) {
        Some(theme.bad)
    } else if node.has_failed() || is_paused || (row.marks.bytes_beyond_fork() > 0 && !node.is_restored) {
        Some(theme.warn)
    } else {
        None
    }
}

fn is_working_primary(node: &Node) -> bool {
    node.is_primary() && !node.has_failed()
}

fn draw_box(buf: &mut Buffer, row: &Row, alarm: Option<Style>, theme: &Theme) {
    let (kind, usual) = if is_working_primary(row.node) {
        (BorderType::Thick, theme.primary)
    } else {
        (BorderType::Rounded, theme.border)
    };
    let style = alarm.unwrap_or(usual).not_bold();
    Block::bordered()
        .border_type(kind)
        .border_style(style)
        .render(row.areas.server, buf);
}

fn shows_position(row: &Row, view: &View) -> bool {
    let server = row.areas.server;
    let has_room = server.height >= BOXED && (view.zoom || server.width >= MIN_WIDTH_FOR_POSITION);
    has_room || row.is_highlighted
}

/// Writes the server's position and timeline on its lower border, beside the fork's label. Without a box, they are at
/// the start of its bar.
fn draw_position(buf: &mut Buffer, row: &Row, tree: &NodeTree, theme: &Theme) {
    let Some(position) = card::describe_position(tree, row.branch) else {
        return;
    };
    let text = format!(" {position} ");
    if row.areas.server.height < BOXED {
        // Several bars have labels of their own.
        if !row.has_origins {
            let bar = row.areas.bar;
            draw_text_at(buf, bar, bar.x, bar.y, &text, theme.base.patch(theme.strong));
        }
        return;
    }

    let border = widgets::inset_horizontally(widgets::last_row(row.areas.server), 1);
    let width = prose::width(&text) as u16;
    let is_free = |x: u16| {
        buf.cell((x, border.y))
            .is_some_and(|cell| ["─", "━"].contains(&cell.symbol()))
    };
    if let Some(x) = (border.x..border.right()).find(|x| (*x..x + width).all(is_free)) {
        let style = if row.is_highlighted {
            theme.strong
        } else {
            theme.dim.not_bold()
        };
        draw_text_at(buf, border, x, border.y, &text, style);
    }
}

/// The selection's mark, the glyph with the name, and the state.
fn title_line(row: &Row, model: LabModel, alarm: Option<Style>, is_selected: bool, theme: &Theme) -> Line<'static> {
    let node = row.node;
    let badge = node_badge::badge_for_node(model, node, theme);
    let style = alarm.unwrap_or(badge.style).bold();
    let name_style = if is_selected {
        style.patch(theme.selected)
    } else {
        style
    };

    let mut line = Line::from(span!(theme.key; "{}", if is_selected { "▸" } else { " " }));
    line.push_span(span!(name_style; "{} {}", badge.glyph, node.name));
    let is_old_primary = node.is_primary() && node.has_failed() && model.write_target_name() != Some(&node.name);
    let is_roomy = row.areas.server.height > 1;
    let region = model.shared.regions.region(&node.name);
    // The glyph says the same as such a word, which makes way for the region.
    let is_usual = [node_badge::PRIMARY, node_badge::STANDBY].contains(&badge.word);
    if let Some(region) = region
        && is_usual
        && !is_roomy
    {
        line.push_span(span!(theme.dim; " · {region} "));
        return line;
    }

    line.push_span(span!(style.not_bold(); " {} ", badge.word));
    if is_old_primary && is_roomy {
        line.push_span(span!(theme.dim; "· old primary "));
    }
    if let Some(region) = region {
        line.push_span(span!(theme.dim; "· {region} "));
    }
    line
}

/// A gauge of Patroni's lease, for the server that holds it.
fn lease_spans(node: &Node, model: LabModel, theme: &Theme) -> Vec<Span<'static>> {
    let Some(patroni) = &model.patroni else {
        return Vec::new();
    };
    let Some(lease) = patroni.lease().filter(|lease| lease.holder == node.name) else {
        return Vec::new();
    };

    let style = if patroni.expiring_lease().is_some() {
        theme.warn
    } else {
        theme.good
    };
    let share = lease
        .left_s
        .saturating_mul(LEASE_GAUGE_WIDTH)
        .div_ceil(patroni.keys.config.ttl_s.max(1));
    let filled = share.min(LEASE_GAUGE_WIDTH) as usize;
    vec![
        span!(theme.dim; "· lease "),
        Span::styled("■".repeat(filled), style),
        span!(theme.dim; "{} ", "·".repeat(LEASE_GAUGE_WIDTH as usize - filled)),
    ]
}

/// The colour of the writes that a server has: one if they were written there, another if they were replicated.
pub(super) fn solid_style(node: &Node, is_own: bool, theme: &Theme) -> Style {
    if !node.is_responding() {
        theme.dim
    } else if is_own {
        theme.primary.not_bold()
    } else {
        theme.steps[1]
    }
}

pub(super) fn thickness(row: &Row, model: LabModel) -> Thickness {
    if row.areas.server.height > 1 {
        Thickness::Full
    } else if model.group_name.is_some() && !row.has_origins {
        Thickness::Thin
    } else {
        Thickness::Reduced
    }
}

fn look(row: &Row, model: LabModel, alarm: Option<Style>, theme: &Theme) -> BarLook {
    let is_following = row.status.is_some() && row.marks.bytes_beyond_fork() == 0;

    BarLook {
        thickness: thickness(row, model),
        solid: solid_style(row.node, row.node.is_primary(), theme),
        overhang: alarm.unwrap_or(theme.dim),
        missing: is_following.then(|| alarm.unwrap_or(theme.dim)),
    }
}

/// While some server is still on an earlier timeline, marks the part of a bar that came after the fork.
fn draw_own_timeline(buf: &mut Buffer, line: Rect, row: &Row, model: LabModel, common: &Common, view: &View) {
    let theme = &view.theme;
    let scale = &common.scale;
    let Some((fork, extent)) = common.fork.zip(row.marks.extent) else {
        return;
    };
    let is_on_new_timeline = row.node.history == model.primary_node().and_then(|primary| primary.history);
    if !is_on_new_timeline || !row.node.is_responding() {
        return;
    }

    let from = line.x + scale.columns(fork.0, line.width);
    let to = line.x + scale.columns(extent.replayed.0, line.width);
    let cells = Rect {
        x: from,
        width: to.saturating_sub(from),
        ..line
    };
    buf.set_style(cells, theme.good);
    if from < to {
        fill_row(buf, from..from + 1, line.y, marks::FORK, theme.strong);
    }
    if row.node.is_primary() && row.areas.server.height >= BOXED {
        let number = row.node.sample.as_ref().map_or(0, |sample| sample.timeline);
        let short = format!("┻ timeline {number} ");
        let long = shows_position(row, view).then(|| format!("{short}forks at {fork} "));
        let x = from.min(line.right().saturating_sub(1));
        let label = prose::first_fitting(long.into_iter().chain([short]), (line.right() - x).into());
        draw_text_at(
            buf,
            row.areas.server,
            x,
            line.y + 1,
            label.as_deref().unwrap_or("┻"),
            theme.primary.not_bold(),
        );
    }
}

/// What the end of the bar means, and its style unless that is the server's.
fn note(row: &Row, tree: &NodeTree, max_width: usize, theme: &Theme) -> (String, Option<Style>) {
    let model = tree.model;
    if row.has_origins
        && row.areas.server.height > 1
        && let Some(error) = origins::apply_error_in_lesson(model)
    {
        return (prose::shortened(error, max_width), Some(theme.bad));
    }

    let text = match row.marks.note {
        BarNote::Activity => return card::note(tree, row.branch, theme),
        BarNote::Stranded { writes, is_found } => {
            let has = if is_found { "has" } else { "may have" };
            let forms = [
                format!("{has} {}", count_with_noun(writes, "lost write")),
                format!("{has} the {writes} lost"),
                format!("{has} {writes}"),
            ];
            prose::first_fitting(forms, max_width).unwrap_or_default()
        }
        BarNote::Diverged(bytes) => format!("{} diverged", format_bytes(bytes)),
        BarNote::Unacknowledged(bytes) => format!("{} unacknowledged", format_bytes(bytes)),
        BarNote::Newest => "newest WAL".to_owned(),
        BarNote::PlusHeartbeat => "plus heartbeats".to_owned(),
        BarNote::Behind(bytes) => format!("{} behind", format_bytes(bytes)),
        BarNote::Nothing => String::new(),
    };
    (text, None)
}
