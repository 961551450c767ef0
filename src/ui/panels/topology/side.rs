//! The cluster as a drawing on its side, where a panel is low: primaries at the left, their standbys below each other
//! at the right. A cascading standby is indented below its upstream.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::Widget;
use replab_model::cluster::failover::handover::Timeline;

use crate::panels::topology::card::{NodeCard, state_words};
use crate::panels::topology::forks::describe_node_fork;
use crate::panels::topology::graph;
use crate::panels::topology::links::StreamState;
use crate::panels::topology::tree::NodeTree;
use crate::panels::writes;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::{self, draw_text_at, node_badge};

/// Columns of the links between the two sides.
const MIN_GAP: u16 = 4;
const MAX_GAP: u16 = 12;
const MIN_BOX_WIDTH: u16 = 13;
const MAX_BOX_WIDTH: u16 = 24;
const MIN_STANDBY_HEIGHT: u16 = 3;
const MAX_STANDBY_HEIGHT: u16 = 5;
/// A primary with several standbys may be taller than one of them.
const MAX_PRIMARY_HEIGHT: u16 = 6;
/// Columns of the arrow to a cascading standby.
const INDENT: u16 = 2;

/// Where each branch's box goes; None when they don't all fit, or there is no standby.
pub(super) fn layout(tree: &NodeTree, area: Rect) -> Option<Vec<Rect>> {
    let deepest = tree.branches.iter().map(|branch| branch.depth).max()?;
    let boxes_width = area.width.checked_sub(MIN_GAP)?;

    // Notes of standbys are longer than those of primaries.
    let left = (boxes_width * 47 / 100).clamp(MIN_BOX_WIDTH, MAX_BOX_WIDTH);
    let right = boxes_width.saturating_sub(left).min(MAX_BOX_WIDTH);
    let cascade_levels = deepest.checked_sub(1)? as u16;
    if right < MIN_BOX_WIDTH + INDENT * cascade_levels {
        return None;
    }

    // Every standby has a row, and so has a primary without standbys.
    let standbys_below = |at: usize| tree.branches[at + 1..].iter().take_while(|next| next.depth > 0).count() as u16;
    let rows = tree.root_indices().map(|root| standbys_below(root).max(1)).sum::<u16>();

    let height = (area.height / rows).clamp(MIN_STANDBY_HEIGHT, MAX_STANDBY_HEIGHT);
    let step = if area.height / rows >= MIN_STANDBY_HEIGHT {
        height
    } else if area.height > rows * 2 {
        // When space is short, a box's lower border is the next one's upper border.
        height - 1
    } else {
        return None;
    };
    let gap = (area.width - left - right).min(MAX_GAP);
    let Rect { x, y: top, .. } = widgets::centred_area(area, (left + gap + right, step * (rows - 1) + height));

    let mut boxes = Vec::with_capacity(tree.branches.len());
    let mut row = 0;
    for (at, branch) in tree.branches.iter().enumerate() {
        let y = top + row * step;
        let standbys = standbys_below(at);
        if branch.parent.is_some() || standbys == 0 {
            row += 1;
        }

        if branch.depth > 0 {
            let indent = INDENT * (branch.depth - 1) as u16;
            boxes.push(Rect {
                x: x + left + gap + indent,
                y,
                width: right - indent,
                height,
            });
            continue;
        }

        let span = standbys.saturating_sub(1) * step + height;
        let primary_height = span.min(MAX_PRIMARY_HEIGHT);

        // A primary without standbys has the space of its links, unless it shares a border with a narrower box below.
        let is_above_narrower = step < height && tree.child_indices(at + 1).next().is_some();
        let width = if standbys == 0 && !is_above_narrower {
            right.min(left + gap)
        } else {
            left
        };

        boxes.push(Rect {
            x,
            y: y + (span - primary_height) / 2,
            width,
            height: primary_height,
        });
    }
    Some(boxes)
}

pub(super) fn render(
    buf: &mut Buffer,
    area: Rect,
    tree: &NodeTree,
    boxes: &[Rect],
    view: &View,
    shown_forks: &[&Timeline],
) {
    for at in 0..boxes.len() {
        draw_box(buf, tree, boxes, at, view, shown_forks);
    }

    for (at, branch) in tree.branches.iter().enumerate() {
        if branch.parent.is_none() {
            draw_standby_links(buf, area, tree, boxes, at, &view.theme);
        } else {
            draw_cascade_links(buf, area, tree, boxes, at, &view.theme);
        }
    }
}

/// The label of the clients, if they write to this node or their link to it has a fault.
fn clients_label(tree: &NodeTree, branch_index: usize, max_width: usize, theme: &Theme) -> Option<(String, Style)> {
    let remark = tree.client_link_label(branch_index, max_width);
    let (sign, style) = tree.client_link_glyph(branch_index, '▲', remark.is_some(), theme)?;
    let short = format!("{sign} clients");
    let text = match remark {
        Some(remark) => prose::first_fitting([format!("{short} {remark}"), short], max_width)?,
        None => prose::first_fitting([short], max_width)?,
    };
    Some((text, style))
}

/// Says that a node without an upstream is cut off from another such node, as after a promotion on one side of a cut.
fn partition_label(tree: &NodeTree, branch_index: usize, max_width: usize, theme: &Theme) -> Option<(String, Style)> {
    let other = tree
        .root_indices()
        .find(|other| *other != branch_index && tree.is_link_cut(branch_index, *other))?;
    let texts = ["no link to", "cut from", "to"].map(|words| format!("╳ {words} {}", tree.node(other).name));
    let text = prose::first_fitting(texts, max_width).unwrap_or_else(|| "╳ cut".to_owned());
    Some((text, theme.bad))
}

/// The remark on a box's lower border. It is about the link to the upstream, the clients, or a network partition.
fn border_remark(tree: &NodeTree, branch_index: usize, max_width: usize, theme: &Theme) -> Option<(String, Style)> {
    if tree.branches[branch_index].parent.is_none() {
        return clients_label(tree, branch_index, max_width, theme)
            .or_else(|| partition_label(tree, branch_index, max_width, theme));
    }

    if let Some(remark) = tree.upstream_link_label(branch_index, max_width) {
        let is_cut = tree.upstream_stream_state(branch_index) == StreamState::Cut;
        let style = if is_cut { theme.bad } else { theme.warn };
        return Some((prose::fitting_words(&remark, max_width).to_owned(), style));
    }

    let remark = tree.client_link_label(branch_index, max_width)?;
    let text = format!("clients {remark}");
    Some((prose::fitting_words(&text, max_width).to_owned(), theme.warn))
}

/// The name and state are on the upper border, a remark on the lower one, unless that is the next box's upper one.
pub(super) fn draw_box(
    buf: &mut Buffer,
    tree: &NodeTree,
    boxes: &[Rect],
    branch_index: usize,
    view: &View,
    shown_forks: &[&Timeline],
) {
    let theme = &view.theme;
    let rect = boxes[branch_index];
    let selected = tree.is_selected(branch_index, view);
    let mut card = NodeCard::of(tree, branch_index, theme);
    if let Some(fork) = describe_node_fork(tree.model, tree.node(branch_index), shown_forks) {
        card.note = if card.note.is_empty() {
            fork
        } else {
            format!("{}, {fork}", card.note)
        };
    }

    let is_aligned = |other: &&Rect| other.x == rect.x || other.right() == rect.right();
    let above = boxes
        .iter()
        .filter(is_aligned)
        .find(|other| other.bottom() == rect.y + 1);
    widgets::border_block(selected, theme).render(rect, buf);

    if !selected && let Some(above) = above {
        if above.x <= rect.x {
            let joint = if above.x == rect.x { "├" } else { "┬" };
            draw_text_at(buf, rect, rect.x, rect.y, joint, theme.border);
        }
        draw_text_at(buf, rect, rect.right() - 1, rect.y, "┤", theme.border);
    }

    let inner = widgets::inside_border(rect);
    let available = usize::from(inner.width);
    let (head, says_state) = box_title(&card, available);
    draw_text_at(buf, rect, inner.x, rect.y, &head, card.badge.style);

    // A fault's word may leave the title no space for `sync_state`.
    let sync = card
        .sync
        .filter(|sync| !head.split(' ').skip(2).any(|word| word == *sync));
    let remark = border_remark(tree, branch_index, available.saturating_sub(2), theme);
    let shares_border = boxes
        .iter()
        .filter(is_aligned)
        .any(|other| other.y + 1 == rect.bottom());

    // The `sync_state` never displaces the position.
    let is_tight = shares_border && inner.height == 1;
    let sync = sync.filter(|sync| !is_tight || card.lsn.len() + 1 + sync.len() <= available);

    let mut lines = Vec::new();
    match remark.or(sync.map(|sync| (sync.to_owned(), theme.strong))) {
        Some((text, style)) if shares_border => {
            // In a box of one line, a short remark leaves space for the position.
            let position = span!(card.value_style; "{} ", card.lsn);
            let mut line = Line::default();
            if inner.height == 1 && position.width() + prose::width(&text) <= available {
                line.push_span(position);
            }
            line.push_span(Span::styled(text, style));
            lines.push(line);
        }
        Some((text, style)) => draw_text_at(buf, rect, inner.x, rect.bottom() - 1, &format!(" {text} "), style),
        None => {}
    }

    if !says_state {
        lines.push(Line::styled(card.badge.word, card.badge.style));
    }

    // Nodes without a box have a line each at the end of this one.
    let taken = lines.len() + tree.branches.len() - boxes.len();
    let free = usize::from(inner.height).saturating_sub(taken);
    lines.extend(card_lines(&card, available, free, theme));
    widgets::lines(buf, inner, lines);
}

/// The node's name, with its state if that fits; and whether the title shows the state, by a word or by the glyph
/// alone.
fn box_title(card: &NodeCard, max_width: usize) -> (String, bool) {
    let node_badge::NodeBadge { glyph, word, .. } = card.badge;
    let name = &card.short_name;
    let states = state_words(word, card.sync);
    let with_state = [&card.name, name]
        .into_iter()
        .flat_map(|name| states.iter().map(move |state| format!("{glyph} {name} {state}")));

    match prose::first_fitting(with_state, max_width) {
        Some(text) => (text, true),
        None => (
            prose::clip(&format!("{glyph} {name}"), max_width),
            matches!(word, node_badge::PRIMARY | node_badge::STANDBY | node_badge::LAST_KNOWN),
        ),
    }
}

/// The position first, then what the node does, then its timeline, as far as there are lines.
fn card_lines(card: &NodeCard, max_width: usize, height: usize, theme: &Theme) -> Vec<Line<'static>> {
    let Some(free_lines) = height.checked_sub(1) else {
        return Vec::new();
    };

    let full = format!("{} {}{}", card.lsn, card.timeline, card.timeline_creator);
    let short = format!("{} {}", card.lsn, card.timeline);
    let with_timeline = prose::first_fitting([full, short], max_width);
    let is_timeline_shown = with_timeline.is_some();
    let mut position = with_timeline.unwrap_or_else(|| prose::clip(&card.lsn, max_width));

    let note = wrap_note(&card.note, max_width, free_lines);
    if note.is_empty()
        && let Some(text) = card.instead_of_position(max_width)
    {
        position = text;
    }

    let mut lines = vec![Line::styled(position, card.value_style)];
    if !is_timeline_shown && note.len() < free_lines {
        lines.push(Line::styled(card.timeline.clone(), theme.dim));
    }
    for text in note {
        lines.push(Line::styled(text, card.warning.unwrap_or_default()));
    }
    lines.retain(|line| line.width() > 0);
    lines
}

/// The note in at most `max_lines`. If it doesn't fit, its first part, which matters most: a clipped number would read
/// as another one.
fn wrap_note(note: &str, max_width: usize, max_lines: usize) -> Vec<String> {
    let wrapped = |parts: &[&str]| {
        parts
            .iter()
            .flat_map(|part| prose::wrap_plain(part, max_width))
            .collect::<Vec<_>>()
    };
    let parts: Vec<&str> = note.split(", ").collect();
    let short = note.replace(writes::RATE_UNIT, "/s");

    // Of "can't follow: forked", this is "can't follow".
    let first = parts[0].split([':', '·']).next().unwrap_or_default().trim_end();
    let forms = [
        wrapped(&parts),
        wrapped(&parts[..1]),
        wrapped(&[&short]),
        wrapped(&[first]),
    ];
    forms.into_iter().find(|all| all.len() <= max_lines).unwrap_or_default()
}

/// Draws the links from a primary to its standbys: a vertical line that they share, the bus, then a line for each.
fn draw_standby_links(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], parent: usize, theme: &Theme) {
    let middle = |at: usize| boxes[at].y + boxes[at].height / 2;
    let start = middle(parent);
    let bus = boxes[parent].right() + 1;
    let ends: Vec<u16> = tree.child_indices(parent).map(middle).collect();
    if ends.is_empty() {
        return;
    }

    let top = ends.iter().copied().fold(start, u16::min);
    let bottom = ends.iter().copied().fold(start, u16::max);
    draw_text_at(buf, area, bus - 1, start, "━", theme.dim);
    for y in top..=bottom {
        let glyph = graph::junction_glyph((y > top, y < bottom), (y == start, ends.contains(&y)));
        draw_text_at(buf, area, bus, y, glyph, theme.dim);
    }

    for (child, end) in tree.child_indices(parent).zip(ends) {
        let stream = tree.upstream_stream_state(child);
        let side = boxes[child].x;
        for x in bus + 1..side {
            let glyph = link_glyph(stream, x + 1 == side);
            draw_text_at(buf, area, x, end, glyph, stream.style(theme));
        }

        if stream.is_busy() {
            let mut path = vec![(bus - 1, start)];
            path.extend(graph::coordinates_between(start, end).map(|y| (bus, y)));
            path.extend((bus + 1..side - 1).map(|x| (x, end)));
            graph::draw_moving_dots(buf, area, &path, tree.model.shared.now, theme);
        }
    }
}

/// From a standby's lower left corner down to each of its own standbys.
fn draw_cascade_links(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], parent: usize, theme: &Theme) {
    let x = boxes[parent].x;
    let mut top = boxes[parent].bottom() - 1;
    for child in tree.child_indices(parent) {
        let state = tree.upstream_stream_state(child);
        let end = boxes[child].y + boxes[child].height / 2;
        for y in top..end {
            draw_text_at(buf, area, x, y, if y == top { "┣" } else { "┃" }, theme.dim);
        }

        let arrow = format!("┗{}", link_glyph(state, true));
        draw_text_at(buf, area, x, end, &arrow, state.style(theme));
        top = end;
    }
}

fn link_glyph(stream_state: StreamState, is_arrowhead: bool) -> &'static str {
    match (stream_state, is_arrowhead) {
        (StreamState::Live { .. }, true) => "▶",
        (StreamState::Live { .. } | StreamState::Cut, false) => "━",
        (StreamState::Silent, true) => "▷",
        (StreamState::Silent, false) => "╍",
        (StreamState::Cut, true) => "╳",
        (StreamState::Gone, _) => "┄",
    }
}
