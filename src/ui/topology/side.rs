//! The cluster as a drawing on its side, where a panel is low: primaries at the left, their standbys below each other at the right.
//! A cascading standby is indented below its upstream.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::Widget;

use crate::ui::theme::Theme;
use crate::ui::topology::{NodeCard, NodeTree, StreamState, describe_node_fork, graph, state_words};
use crate::ui::view::View;
use crate::ui::widgets::{self, draw_text_at};
use crate::ui::{node_badge, prose};

/// Columns of the links at least, and at most.
const LINKS: (u16, u16) = (4, 12);
/// The narrowest and the widest box.
const WIDTHS: (u16, u16) = (13, 24);
/// Lines of a standby's box at least, and at most.
const HEIGHTS: (u16, u16) = (3, 5);
/// A primary with several standbys may be taller than one of them.
const TALLEST: u16 = 6;
/// Columns of the arrow to a cascading standby.
const INDENT: u16 = 2;

/// Where each branch's box goes; None when they don't all fit, or there is no standby.
pub(super) fn layout(tree: &NodeTree, area: Rect) -> Option<Vec<Rect>> {
    let deepest = tree.branches.iter().map(|branch| branch.depth).max()?;
    let boxes = area.width.checked_sub(LINKS.0)?;
    // Notes of standbys are longer than those of primaries.
    let left = (boxes * 47 / 100).clamp(WIDTHS.0, WIDTHS.1);
    let right = boxes.saturating_sub(left).min(WIDTHS.1);
    if right < WIDTHS.0 + INDENT * deepest.checked_sub(1)? as u16 {
        return None;
    }
    // Every standby has a row, and so has a primary without standbys.
    let standbys_below = |at: usize| tree.branches[at + 1..].iter().take_while(|next| next.depth > 0).count() as u16;
    let rows = tree.root_indices().map(|root| standbys_below(root).max(1)).sum::<u16>();
    // When space is short, a box's lower border is the next one's upper border.
    let (height, step) = match area.height / rows {
        each if each >= HEIGHTS.0 => (each.min(HEIGHTS.1), each.min(HEIGHTS.1)),
        _ if area.height > rows * 2 => (HEIGHTS.0, HEIGHTS.0 - 1),
        _ => return None,
    };
    let gap = (area.width - left - right).min(LINKS.1);
    let Rect { x, y: top, .. } = widgets::centred_area(area, (left + gap + right, step * (rows - 1) + height));
    let mut row = 0;
    let box_for = |(at, branch): (usize, &super::Branch)| {
        let y = top + row * step;
        let standbys = standbys_below(at);
        row += u16::from(branch.parent.is_some() || standbys == 0);
        if let Some(upstreams) = branch.depth.checked_sub(1) {
            let indent = INDENT * upstreams as u16;
            return Rect {
                x: x + left + gap + indent,
                y,
                width: right - indent,
                height,
            };
        }
        let span = standbys.saturating_sub(1) * step + height;
        let tall = span.min(TALLEST);
        // A primary without standbys has the space of its links, unless it shares a border with a narrower box below.
        let is_above_narrower = step < height && tree.child_indices(at + 1).next().is_some();
        let width = if standbys == 0 && !is_above_narrower {
            right.min(left + gap)
        } else {
            left
        };
        Rect {
            x,
            y: y + (span - tall) / 2,
            width,
            height: tall,
        }
    };
    Some(tree.branches.iter().enumerate().map(box_for).collect())
}

pub(super) fn render(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], view: &View, header: &str) {
    for at in 0..boxes.len() {
        draw_box(buf, tree, boxes, at, view, header);
    }
    for (at, branch) in tree.branches.iter().enumerate() {
        let draw_links = if branch.parent.is_none() {
            draw_standby_links
        } else {
            draw_cascade_links
        };
        draw_links(buf, area, tree, boxes, at, &view.theme);
    }
}

/// The clients, where they write or their route has a fault.
fn clients_label(tree: &NodeTree, branch_index: usize, max_width: usize, theme: &Theme) -> Option<(String, Style)> {
    let remark = tree.client_link_label(branch_index, max_width);
    let (sign, style) = tree.client_link_glyph(branch_index, '▲', remark.is_some(), theme)?;
    let texts = remark
        .map(|remark| format!("{sign} clients {remark}"))
        .into_iter()
        .chain([format!("{sign} clients")]);
    Some((prose::first_fitting(texts, max_width)?, style))
}

/// What the lines don't show: of a standby its link; of a node without an upstream its clients, or that it is cut off from another such
/// node, as after a promotion on one side of a cut.
fn border_remark(tree: &NodeTree, branch_index: usize, max_width: usize, theme: &Theme) -> Option<(String, Style)> {
    if tree.branches[branch_index].parent.is_none() {
        let cut = || {
            let other = tree
                .root_indices()
                .find(|other| *other != branch_index && tree.is_link_cut(branch_index, *other))?;
            let texts = ["no link to", "cut from", "to"].map(|words| format!("╳ {words} {}", tree.node(other).name));
            Some((
                prose::first_fitting(texts, max_width).unwrap_or_else(|| "╳ cut".to_owned()),
                theme.bad,
            ))
        };
        return clients_label(tree, branch_index, max_width, theme).or_else(cut);
    }
    if let Some(remark) = tree.upstream_link_label(branch_index, max_width) {
        return Some((
            truncate_at_word(&remark, max_width),
            if tree.upstream_stream_state(branch_index) == StreamState::Cut {
                theme.bad
            } else {
                theme.warn
            },
        ));
    }
    tree.client_link_label(branch_index, max_width)
        .map(|remark| (prose::clip(&format!("clients {remark}"), max_width), theme.warn))
}

/// As much as fits: a clipped number would read as another one.
fn truncate_at_word(text: &str, available: usize) -> String {
    let ends = text.match_indices(' ').map(|(at, _)| at).chain([text.len()]);
    let fits = prose::first_fitting(ends.rev().map(|end| text[..end].trim_end_matches(" +")), available);
    fits.map_or_else(|| prose::clip(text, available), str::to_owned)
}

/// The name and state are on the upper border, a remark on the lower one, unless that is the next box's upper one.
pub(super) fn draw_box(
    buf: &mut Buffer,
    tree: &NodeTree,
    boxes: &[Rect],
    branch_index: usize,
    view: &View,
    header: &str,
) {
    let (theme, rect, selected) = (&view.theme, boxes[branch_index], tree.is_selected(branch_index, view));
    let mut card = NodeCard::of(tree, branch_index, theme);
    if let Some(fork) = describe_node_fork(tree.model, tree.node(branch_index), header) {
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
    if let Some(above) = above.filter(|_| !selected) {
        if above.x <= rect.x {
            draw_text_at(
                buf,
                rect,
                rect.x,
                rect.y,
                if above.x == rect.x { "├" } else { "┬" },
                theme.border,
            );
        }
        draw_text_at(buf, rect, rect.right() - 1, rect.y, "┤", theme.border);
    }
    let inner = widgets::inside_border(rect);
    let available = usize::from(inner.width);
    let (head, says_state) = title_and_whether_state_shown(&card, available);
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
    // It never takes the position's place.
    let is_tight = shares_border && inner.height == 1;
    let sync = sync.filter(|sync| !is_tight || card.lsn.len() + 1 + sync.len() <= available);
    let mut lines = Vec::new();
    match remark.or(sync.map(|sync| (sync.to_owned(), theme.strong))) {
        Some((text, style)) if shares_border => {
            // In a box of one line, a short remark leaves space for the position.
            let position = span!(card.value; "{} ", card.lsn);
            let fits = inner.height == 1 && position.width() + prose::width(&text) <= available;
            lines.push(
                fits.then_some(position)
                    .into_iter()
                    .chain([Span::styled(text, style)])
                    .collect(),
            );
        }
        Some((text, style)) => draw_text_at(buf, rect, inner.x, rect.bottom() - 1, &format!(" {text} "), style),
        None => {}
    }
    if !says_state {
        lines.push(Line::styled(card.badge.word, card.badge.style));
    }
    // Nodes without a box have a line each at the end of this one.
    let taken = lines.len() + tree.branches.len() - boxes.len();
    lines.extend(card_lines(
        &card,
        available,
        usize::from(inner.height).saturating_sub(taken),
        theme,
    ));
    widgets::lines(buf, inner, lines);
}

/// The name with the state; false where the state doesn't fit and the glyph alone doesn't show it.
fn title_and_whether_state_shown(card: &NodeCard, max_width: usize) -> (String, bool) {
    let node_badge::NodeBadge { glyph, word, .. } = card.badge;
    let name = card.name.split(" (").next().unwrap_or_default();
    let states = state_words(word, card.sync);
    let with_state = [&card.name, name]
        .into_iter()
        .flat_map(|name| states.iter().map(move |state| format!("{glyph} {name} {state}")));
    match prose::first_fitting(with_state, max_width) {
        Some(text) => (text, true),
        None => (
            prose::clip(&format!("{glyph} {name}"), max_width),
            matches!(word, "primary" | "standby" | "last known"),
        ),
    }
}

/// The position first, then what the node does, then its timeline, as far as there are lines.
fn card_lines(card: &NodeCard, max_width: usize, height: usize, theme: &Theme) -> Vec<Line<'static>> {
    let full = format!("{} {}{}", card.lsn, card.timeline, card.began_by);
    let short = format!("{} {}", card.lsn, card.timeline);
    let together = prose::first_fitting([full, short], max_width);
    let timeline = together.is_none().then(|| card.timeline.clone());
    let position = together.unwrap_or_else(|| prose::clip(&card.lsn, max_width));
    let Some(left) = height.checked_sub(1) else {
        return Vec::new();
    };
    let note = note(&card.note, max_width, left)
        .into_iter()
        .map(|text| Line::styled(text, card.warning.unwrap_or_default()));
    let position = if note.len() == 0 {
        card.instead_of_position(max_width).unwrap_or(position)
    } else {
        position
    };
    let mut lines = vec![Line::styled(position, card.value)];
    lines.extend(
        timeline
            .filter(|_| note.len() < left)
            .map(|text| Line::styled(text, theme.dim)),
    );
    lines.extend(note);
    lines.retain(|line| line.width() > 0);
    lines
}

/// The note in so many lines; where it doesn't fit, its first part, which matters most. A clipped number would read as another one.
fn note(note: &str, max_width: usize, max_lines: usize) -> Vec<String> {
    let wrapped = |parts: &[&str]| {
        parts
            .iter()
            .flat_map(|part| prose::wrap_plain(part, max_width))
            .collect::<Vec<_>>()
    };
    let parts: Vec<&str> = note.split(", ").collect();
    let short = note.replace(" writes/s", "/s");
    // "can't follow: forked"
    let first = parts[0].split([':', '·']).next().unwrap_or_default().trim_end();
    let forms = [
        wrapped(&parts),
        wrapped(&parts[..1]),
        wrapped(&[&short]),
        wrapped(&[first]),
    ];
    forms.into_iter().find(|all| all.len() <= max_lines).unwrap_or_default()
}

/// From the primary to each standby: a line that they share, then one of their own.
fn draw_standby_links(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], parent: usize, theme: &Theme) {
    let middle = |at: usize| boxes[at].y + boxes[at].height / 2;
    let (start, bus) = (middle(parent), boxes[parent].right() + 1);
    let ends: Vec<u16> = tree.child_indices(parent).map(middle).collect();
    let Some((top, bottom)) = ends.iter().min().zip(ends.iter().max()) else {
        return;
    };
    let (top, bottom) = (start.min(*top), start.max(*bottom));
    draw_text_at(buf, area, bus - 1, start, "━", theme.dim);
    for y in top..=bottom {
        draw_text_at(
            buf,
            area,
            bus,
            y,
            graph::junction_glyph((y > top, y < bottom), (y == start, ends.contains(&y))),
            theme.dim,
        );
    }
    for (child, end) in tree.child_indices(parent).zip(ends) {
        let (subscription, side) = (tree.upstream_stream_state(child), boxes[child].x);
        for x in bus + 1..side {
            draw_text_at(
                buf,
                area,
                x,
                end,
                link_glyph(subscription, x + 1 == side),
                subscription.style(theme),
            );
        }
        if subscription == StreamState::Live(true) {
            let mut path = vec![(bus - 1, start)];
            path.extend(graph::coordinates_between(start, end).map(|y| (bus, y)));
            path.extend((bus + 1..side - 1).map(|x| (x, end)));
            graph::draw_moving_dots(buf, area, &path, tree.model.shared.now, theme);
        }
    }
}

/// From a standby's lower left corner down to each of its own standbys.
fn draw_cascade_links(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], parent: usize, theme: &Theme) {
    let (x, mut top) = (boxes[parent].x, boxes[parent].bottom() - 1);
    for child in tree.child_indices(parent) {
        let (state, end) = (
            tree.upstream_stream_state(child),
            boxes[child].y + boxes[child].height / 2,
        );
        for y in top..end {
            draw_text_at(buf, area, x, y, if y == top { "┣" } else { "┃" }, theme.dim);
        }
        draw_text_at(
            buf,
            area,
            x,
            end,
            &format!("┗{}", link_glyph(state, true)),
            state.style(theme),
        );
        top = end;
    }
}

fn link_glyph(stream_state: StreamState, is_arrowhead: bool) -> &'static str {
    match (stream_state, is_arrowhead) {
        (StreamState::Live(_), true) => "▶",
        (StreamState::Live(_) | StreamState::Cut, false) => "━",
        (StreamState::Silent, true) => "▷",
        (StreamState::Silent, false) => "╍",
        (StreamState::Cut, true) => "╳",
        (StreamState::Gone, _) => "┄",
    }
}
