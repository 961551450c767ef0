//! The cluster as a tree of lines, for small screens and many nodes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::text::Span;

use crate::ui::theme::Theme;
use crate::ui::topology::{NodeCard, NodeTree, StreamState, fork_of};
use crate::ui::view::View;
use crate::ui::{prose, widgets};

/// The lines of each node that is shown, by its index in the tree. The selected one is among them.
pub(super) fn layout(tree: &NodeTree, area: Rect, view: &View) -> Vec<(usize, Rect)> {
    let (nodes, rows) = (tree.branches.len(), usize::from(area.height));
    let each = if nodes * 2 <= rows { 2 } else { 1 };
    let selected = (0..nodes).find(|at| tree.is_selected(*at, view)).unwrap_or(0);
    let first = (selected + 1).saturating_sub((rows / each).max(1));
    (first..nodes).zip(area.rows().step_by(each).map(|row| Rect { height: each as u16, ..row })).collect()
}

pub(super) fn render(buf: &mut Buffer, area: Rect, tree: &NodeTree, view: &View, header: &str) {
    let theme = &view.theme;
    for (at, rect) in layout(tree, area, view) {
        let (card, depth) = (NodeCard::of(tree, at, theme), tree.branches[at].depth);
        let head = head(&card, rect, depth, theme);
        // The note has a line of its own, or stands behind the head.
        let used = if rect.height > 1 { 3 } else { 1 + prose::width_of(&head) };
        let available = usize::from(rect.width).saturating_sub(used + 4 * depth);
        let note = note(tree, at, &card.note, available);
        let chosen = tree.is_selected(at, view);
        if chosen {
            buf.set_style(widgets::top(rect, 1), theme.selected);
        }
        let mut first = vec![Span::styled(if chosen { "▸" } else { " " }, theme.key)];
        first.extend(arrow(tree, at, theme));
        first.extend(head);
        if rect.height > 1 {
            // Where the frame can't fit the timelines, each primary shows where its own forked off.
            let with_fork = fork_of(tree.model, tree.node(at), header).map(|fork| joined(&[&note, &fork]));
            let note = prose::first_fitting(with_fork, available).unwrap_or(note);
            let below = if tree.children(at).next().is_some() { "┃ " } else { "  " };
            let stems = span!(theme.dim; "{}{below}", tree_guides(tree, at));
            let second = line![" ", stems, Span::styled(note, card.warning.unwrap_or(theme.dim))];
            widgets::line(buf, widgets::below(rect, 1), second);
        } else {
            first.push(Span::styled(fit_note(&note, available, rect.width), card.warning.unwrap_or_default()));
        }
        widgets::line(buf, rect, first);
    }
}

/// What is wrong with the link and with the clients' route comes before the node's own note; shortened if space is tight.
fn note(tree: &NodeTree, at: usize, own: &str, available: usize) -> String {
    let link = tree.upstream_label(at, 0).unwrap_or_default();
    let Some(clients) = tree.clients_label(at, 0) else { return joined(&[&link, own]) };
    let clients = format!("clients {clients}");
    let wanted = [joined(&[&link, &clients, own]), joined(&[&link, &clients])];
    let least = if link.is_empty() { clients } else { joined(&[&link, own]) };
    prose::first_fitting(wanted, available).unwrap_or(least)
}

/// The note behind the head, in a list of this `width`; where it doesn't fit, its first part, which matters most.
fn fit_note(note: &str, available: usize, width: u16) -> String {
    let firsts = [", ", ": ", " · "].into_iter().filter_map(|end| note.split_once(end).map(|(first, _)| first));
    let fits = prose::first_fitting(std::iter::once(note).chain(firsts), available);
    // Half a word is useless.
    let note =
        fits.map_or_else(|| if available < 8 { String::new() } else { prose::clip(note, available) }, str::to_owned);
    // "idle, up to date" is "idle" where both don't fit.
    if width < 44 { note.split(',').next().unwrap_or_default().to_owned() } else { note }
}

fn joined(texts: &[&str]) -> String {
    texts.iter().copied().filter(|text| !text.is_empty()).collect::<Vec<_>>().join(" · ")
}

/// The lines that continue below a node, to later siblings of its ancestors and of its own.
fn tree_guides(tree: &NodeTree, at: usize) -> String {
    let branch = &tree.branches[at];
    branch
        .parent
        .map_or_else(String::new, |parent| tree_guides(tree, parent) + if branch.last { "    " } else { "┃   " })
}

fn arrow(tree: &NodeTree, at: usize, theme: &Theme) -> Vec<Span<'static>> {
    let Some(parent) = tree.branches[at].parent else { return Vec::new() };
    let subscription = tree.subscription(at);
    let line = match subscription {
        StreamState::Live(_) => "━▶ ",
        StreamState::Silent => "╍▷ ",
        StreamState::Cut => "╳▷ ",
        StreamState::Gone => "┄  ",
    };
    let joint = if tree.branches[at].last { "┗" } else { "┣" };
    vec![Span::styled(tree_guides(tree, parent) + joint, theme.dim), Span::styled(line, subscription.style(theme))]
}

fn head(card: &NodeCard, rect: Rect, depth: usize, theme: &Theme) -> Vec<Span<'static>> {
    let mut spans = vec![span!(card.badge.style; "{} {} {} ", card.badge.glyph, card.name, card.badge.word)];
    // In a single short line, the note matters more than the position.
    if rect.height > 1 || rect.width >= 44 {
        spans.push(Span::styled(card.lsn.clone(), card.value));
        let full = format!(" {}{} ", card.timeline, card.began_by);
        // The mark, the stems and the arrow are before it. A clipped timeline would read as another one.
        let available = usize::from(rect.width).saturating_sub(prose::width_of(&spans) + 1 + 4 * depth);
        let short = format!(" {} ", card.timeline);
        let timeline = [full, short].into_iter().find(|text| prose::width(text.trim_end()) <= available);
        spans.push(Span::styled(timeline.unwrap_or(" ".to_owned()), theme.dim));
    }
    spans
}
