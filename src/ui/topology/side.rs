//! The cluster as a drawing on its side, where a panel is low: primaries at the left, their standbys below each other at the right.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Widget};

use crate::model::network::links::End;
use crate::model::replication::status::Rung;
use crate::model::{Model, Node};
use crate::ui::topology::{Card, Flow, Tree, clients_way, flow, fork_of, graph, said};
use crate::ui::view::View;
use crate::ui::widgets::{self, put};
use crate::ui::{node_badge, prose};

/// Columns of the links at least, and at most.
const LINKS: (u16, u16) = (4, 12);
/// The narrowest and the widest box.
const WIDTHS: (u16, u16) = (13, 24);
/// Lines of a standby's box at least, and at most.
const HEIGHTS: (u16, u16) = (3, 5);
/// A primary with several standbys may be taller than one of them.
const TALLEST: u16 = 6;

/// Where each branch's box goes; None when they don't all fit, or a standby has standbys of its own.
pub(super) fn place(tree: &Tree, area: Rect) -> Option<Vec<(usize, Rect)>> {
    let deepest = tree.branches.iter().map(|branch| branch.depth).max()?;
    let boxes = area.width.checked_sub(LINKS.0)?;
    // Notes of standbys are longer than those of primaries.
    let left = (boxes * 47 / 100).clamp(WIDTHS.0, WIDTHS.1);
    let right = boxes.saturating_sub(left).min(WIDTHS.1);
    if deepest != 1 || right < WIDTHS.0 {
        return None;
    }
    let rows = tree.leaves();
    // Where room is short, a box's lower border is the next one's upper border.
    let (height, step) = match area.height / rows {
        each if each >= HEIGHTS.0 => (each.min(HEIGHTS.1), each.min(HEIGHTS.1)),
        _ if area.height > rows * 2 => (HEIGHTS.0, HEIGHTS.0 - 1),
        _ => return None,
    };
    let gap = (area.width - left - right).min(LINKS.1);
    let x = area.x + (area.width - left - gap - right) / 2;
    let top = area.y + (area.height - step * (rows - 1) - height) / 2;
    let mut row = 0;
    let place = |(at, branch): (usize, &super::Branch)| {
        let y = top + row * step;
        let standbys = tree.children(at).count() as u16;
        row += u16::from(standbys == 0);
        if branch.parent.is_some() {
            return (at, Rect { x: x + left + gap, y, width: right, height });
        }
        let span = standbys.saturating_sub(1) * step + height;
        let tall = span.min(TALLEST);
        // One that nobody follows has the room of its links.
        let width = if standbys == 0 { right.min(left + gap) } else { left };
        (at, Rect { x, y: y + (span - tall) / 2, width, height: tall })
    };
    Some(tree.branches.iter().enumerate().map(place).collect())
}

pub(super) fn render(
    buf: &mut Buffer,
    area: Rect,
    tree: &Tree,
    boxes: &[(usize, Rect)],
    model: Model,
    view: &View,
    header: &str,
) {
    nodes(buf, tree, boxes, model, view, header);
    let rungs = model.ladder();
    let node_of = |at: usize| &model.nodes[tree.branches[at].node];
    let rung_of = |at: usize| rungs.iter().find(|rung| rung.name == node_of(at).name);
    for (at, rect) in boxes {
        let standbys: Vec<(Flow, Rect)> = tree
            .children(*at)
            .map(|child| (rung_of(child).map_or(Flow::Gone, |rung| flow(model, node_of(child), rung)), boxes[child].1))
            .collect();
        links(buf, area, *rect, &standbys, model, view);
    }
}

/// The boxes alone.
pub(super) fn nodes(buf: &mut Buffer, tree: &Tree, boxes: &[(usize, Rect)], model: Model, view: &View, header: &str) {
    let rungs = model.ladder();
    let node_of = |at: usize| &model.nodes[tree.branches[at].node];
    let rung_of = |at: usize| rungs.iter().find(|rung| rung.name == node_of(at).name);
    let selected = view.selected_in(model);
    for (at, rect) in boxes {
        let (node, rung) = (node_of(*at), rung_of(*at));
        let mut card = Card::of(model, node, rung, &view.theme);
        if let Some(fork) = fork_of(model, node, header) {
            card.note = [card.note, fork].into_iter().filter(|text| !text.is_empty()).collect::<Vec<_>>().join(", ");
        }
        let is_root = tree.branches[*at].parent.is_none();
        let room = usize::from(rect.width).saturating_sub(4);
        let remark = if is_root {
            clients(model, node, room, view).or_else(|| parted(tree, *at, model, view))
        } else {
            link_remark(model, node, rung, room, view)
        };
        let shares_border = boxes.iter().any(|(_, other)| other.x == rect.x && other.y + 1 == rect.bottom());
        // Nodes without a box have a line each at the end of this one.
        let taken = tree.branches.len() - boxes.len();
        draw_box(buf, *rect, &card, remark, (shares_border, taken), selected == Some(&node.name), view);
    }
}

/// The clients, where they write or their route has a fault.
fn clients(model: Model, node: &Node, room: usize, view: &View) -> Option<(String, Style)> {
    let fault = clients_way(model, node, room);
    let plan = &model.writer.plan;
    let served = model.writer.writes_to(&node.name) && !plan.paused && plan.clients > 0;
    if fault.is_empty() && !served {
        return None;
    }
    let (arrow, style) = if model.shared.links.is_cut(&End::Client, &End::Node(node.name.clone())) {
        ("╳", view.theme.bad)
    } else if fault.is_empty() {
        ("▲", view.theme.good)
    } else {
        ("▲", view.theme.warn)
    };
    let texts = [format!("{arrow} clients {fault}"), format!("{arrow} clients")];
    let text = texts.into_iter().find(|text| prose::width(text.trim_end()) <= room)?;
    Some((text.trim_end().to_owned(), style))
}

/// That a node without an upstream is cut off from another such node, as after a promotion on one side of a cut.
fn parted(tree: &Tree, at: usize, model: Model, view: &View) -> Option<(String, Style)> {
    let name = |at: usize| &model.nodes[tree.branches[at].node].name;
    let mut others = (0..tree.branches.len()).filter(|other| *other != at && tree.branches[*other].parent.is_none());
    others.find(|other| model.is_cut(name(at), name(*other))).map(|_| ("╳ cut off".to_owned(), view.theme.bad))
}

/// What the link's own line doesn't show.
fn link_remark(model: Model, node: &Node, rung: Option<&Rung>, room: usize, view: &View) -> Option<(String, Style)> {
    let flow = rung.map_or(Flow::Gone, |rung| flow(model, node, rung));
    let told = said(model, node, flow, room);
    if told != flow.word() {
        let style = if flow == Flow::Cut { view.theme.bad } else { view.theme.warn };
        return Some((whole_words(&told, room), style));
    }
    let fault = clients_way(model, node, room);
    (!fault.is_empty()).then(|| (prose::clip(&format!("clients {fault}"), room), view.theme.warn))
}

/// As much as fits: half a figure would be another one.
fn whole_words(text: &str, room: usize) -> String {
    let ends = text.match_indices(' ').map(|(at, _)| at).chain([text.len()]);
    let fits = ends.rev().map(|end| text[..end].trim_end_matches(" +")).find(|part| prose::width(part) <= room);
    fits.map_or_else(|| prose::clip(text, room), str::to_owned)
}

/// The name and state are on the upper border, a remark on the lower one, unless that is the next box's upper one.
fn draw_box(
    buf: &mut Buffer,
    rect: Rect,
    card: &Card,
    remark: Option<(String, Style)>,
    (shares_border, taken): (bool, usize),
    selected: bool,
    view: &View,
) {
    let theme = &view.theme;
    let (kind, style) = if selected { (BorderType::Thick, theme.focus) } else { (BorderType::Rounded, theme.border) };
    let is_below = buf.cell((rect.x, rect.y)).is_some_and(|cell| cell.symbol() != " ");
    let block = Block::bordered().border_type(kind).border_style(style);
    let inner = block.inner(rect);
    block.render(rect, buf);
    if is_below && !selected {
        put(buf, rect, rect.x, rect.y, "├", style);
        put(buf, rect, rect.right() - 1, rect.y, "┤", style);
    }
    let room = usize::from(inner.width);
    let (head, says_state) = head(card, room);
    put(buf, rect, inner.x, rect.y, &head, card.face.style);
    let mut lines = Vec::new();
    match remark {
        Some((text, style)) if shares_border => {
            // In a box of one line, a short remark leaves the position its room.
            let position = format!("{} ", card.lsn);
            let fits = inner.height == 1 && prose::width(&position) + prose::width(&text) <= room;
            let seen = if card.stale { theme.dim } else { Style::new() };
            let position = fits.then(|| Span::styled(position, seen));
            lines.push(position.into_iter().chain([Span::styled(text, style)]).collect());
        }
        Some((text, style)) => put(buf, rect, inner.x, rect.bottom() - 1, &format!(" {text} "), style),
        None => {}
    }
    if !says_state {
        lines.push(Line::styled(card.face.word, card.face.style));
    }
    lines.extend(inside(card, room, usize::from(inner.height).saturating_sub(lines.len() + taken), view));
    widgets::lines(buf, inner, lines);
}

/// The name with the state; false where the state has no room and the sign alone doesn't tell it.
fn head(card: &Card, room: usize) -> (String, bool) {
    let node_badge::Face { glyph, word, .. } = card.face;
    let name = card.name.split(" (").next().unwrap_or_default();
    let with_state = [&card.name, name].map(|name| format!("{glyph} {name} {word}"));
    match with_state.into_iter().find(|text| prose::width(text) <= room) {
        Some(text) => (text, true),
        None => (prose::clip(&format!("{glyph} {name}"), room), matches!(word, "primary" | "standby" | "last known")),
    }
}

/// The position first, then what the node does, then its timeline, as far as there are lines.
fn inside(card: &Card, room: usize, height: usize, view: &View) -> Vec<Line<'static>> {
    let value = if card.stale { view.theme.dim } else { Style::new() };
    let note_style = if card.stale || card.stalled { view.theme.warn } else { value };
    let full = format!("{} {}{}", card.lsn, card.timeline, card.began_by);
    let short = format!("{} {}", card.lsn, card.timeline);
    let together = [full, short].into_iter().find(|text| prose::width(text) <= room);
    let timeline = if together.is_none() { Some(card.timeline.clone()) } else { None };
    let position = together.unwrap_or_else(|| prose::clip(&card.lsn, room));
    let Some(left) = height.checked_sub(1) else { return Vec::new() };
    let note = note(&card.note, room, left).into_iter().map(|text| Line::styled(text, note_style));
    let mut lines = vec![Line::styled(position, value)];
    lines.extend(timeline.filter(|_| note.len() < left).map(|text| Line::styled(text, view.theme.dim)));
    lines.extend(note);
    lines.retain(|line| line.width() > 0);
    lines
}

/// The note in so many lines; where it doesn't fit, its first part, which matters most. Half a figure would be another one.
fn note(note: &str, room: usize, lines: usize) -> Vec<String> {
    let wrapped = |parts: &[&str]| -> Vec<String> {
        parts.iter().flat_map(|part| prose::wrap(part, Style::new(), room)).map(|line| format!("{line}")).collect()
    };
    let parts: Vec<&str> = note.split(", ").collect();
    let short = note.replace(" writes/s", "/s");
    // "can't follow: forked"
    let first = parts[0].split([':', '·']).next().unwrap_or_default().trim_end();
    [wrapped(&parts), wrapped(&parts[..1]), wrapped(&[&short]), wrapped(&[first])]
        .into_iter()
        .find(|all| all.len() <= lines)
        .unwrap_or_default()
}

/// From the primary to each standby: a line that they share, then one of their own.
fn links(buf: &mut Buffer, area: Rect, from: Rect, standbys: &[(Flow, Rect)], model: Model, view: &View) {
    let middle = |rect: Rect| rect.y + rect.height / 2;
    let (start, bus) = (middle(from), from.right() + 1);
    let ends: Vec<u16> = standbys.iter().map(|(_, rect)| middle(*rect)).collect();
    let Some((top, bottom)) = ends.iter().min().zip(ends.iter().max()) else { return };
    let (top, bottom) = (start.min(*top), start.max(*bottom));
    put(buf, area, from.right(), start, "━", view.theme.dim);
    for y in top..=bottom {
        put(buf, area, bus, y, joint((y > top, y < bottom), y == start, ends.contains(&y)), view.theme.dim);
    }
    for ((flow, rect), end) in standbys.iter().zip(ends) {
        for x in bus + 1..rect.x {
            put(buf, area, x, end, stem(*flow, x + 1 == rect.x), flow.style(&view.theme));
        }
        if *flow == Flow::Live(true) {
            let across: Vec<u16> = if start <= end { (start..=end).collect() } else { (end..=start).rev().collect() };
            let along = (bus + 1..rect.x - 1).map(|x| (x, end));
            let path: Vec<(u16, u16)> = std::iter::once((from.right(), start))
                .chain(across.into_iter().map(|y| (bus, y)))
                .chain(along)
                .collect();
            graph::pulse(buf, area, &path, model.shared.now, view);
        }
    }
}

fn joint((up, down): (bool, bool), left: bool, right: bool) -> &'static str {
    match (up, down, left, right) {
        (false, false, ..) => "━",
        (true, true, false, false) => "┃",
        (true, true, true, false) => "┫",
        (true, true, false, true) => "┣",
        (true, true, true, true) => "╋",
        (true, false, true, true) => "┻",
        (true, false, true, false) => "┛",
        (true, false, false, _) => "┗",
        (false, true, true, true) => "┳",
        (false, true, true, false) => "┓",
        (false, true, false, _) => "┏",
    }
}

fn stem(flow: Flow, last: bool) -> &'static str {
    match (flow, last) {
        (Flow::Live(_), true) => "▶",
        (Flow::Live(_) | Flow::Cut, false) => "━",
        (Flow::Silent, true) => "▷",
        (Flow::Silent, false) => "╍",
        (Flow::Cut, true) => "╳",
        (Flow::Gone, _) => "┄",
    }
}
