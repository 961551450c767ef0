//! The cluster as a tree of lines, for small screens and many nodes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::text::Span;
use replab_model::cluster::failover::handover::Timeline;

use crate::panels::topology::card::{NodeCard, fit_note, state_words};
use crate::panels::topology::forks::describe_node_fork;
use crate::panels::topology::links::StreamState;
use crate::panels::topology::tree::NodeTree;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;
use crate::widgets::node_badge;

/// The lines of each node that is shown, by its index in the tree. The selected one is among them.
pub(super) fn layout(tree: &NodeTree, area: Rect, view: &View) -> Vec<(usize, Rect)> {
    let nodes = tree.branches.len();
    let rows = usize::from(area.height);
    let lines_per_node = if nodes * 2 <= rows { 2 } else { 1 };
    let selected = (0..nodes).find(|at| tree.is_selected(*at, view)).unwrap_or(0);
    let first = (selected + 1).saturating_sub((rows / lines_per_node).max(1));

    let areas = area.rows().step_by(lines_per_node).map(|row| Rect {
        height: lines_per_node as u16,
        ..row
    });
    (first..nodes).zip(areas).collect()
}

pub(super) fn render(buf: &mut Buffer, area: Rect, tree: &NodeTree, view: &View, shown_forks: &[&Timeline]) {
    let theme = &view.theme;
    for (at, rect) in layout(tree, area, view) {
        let card = NodeCard::of(tree, at, theme);
        let depth = tree.branches[at].depth;
        let head = node_heading_spans(&card, rect, depth, theme);

        // The note has a line of its own, or stands behind the head.
        let used = if rect.height > 1 { 3 } else { 1 + prose::width_of(&head) };
        let available = usize::from(rect.width).saturating_sub(used + 4 * depth);
        let note = note_with_link_faults(tree, at, &card.note, available);

        let is_selected = tree.is_selected(at, view);
        if is_selected {
            buf.set_style(widgets::top_rows(rect, 1), theme.selected);
        }

        let mut first = vec![Span::styled(if is_selected { "▸" } else { " " }, theme.key)];
        first.extend(upstream_arrow_spans(tree, at, theme));
        first.extend(head);
        if rect.height > 1 {
            // Where the frame can't fit the timelines, each primary shows where its own forked off.
            let with_fork =
                describe_node_fork(tree.model, tree.node(at), shown_forks).map(|fork| join_non_empty(&[&note, &fork]));
            let note = prose::first_fitting(with_fork, available).unwrap_or(note);
            let below = if tree.child_indices(at).next().is_some() {
                "┃ "
            } else {
                "  "
            };
            let stems = span!(theme.dim; "{}{below}", tree_guides(tree, at));
            let second = line![" ", stems, Span::styled(note, card.warning.unwrap_or(theme.dim))];
            widgets::line(buf, widgets::skip_top_rows(rect, 1), second);
        } else {
            let note = note_behind_head(&note, available, rect.width);
            first.push(Span::styled(note, card.warning.unwrap_or_default()));
        }

        widgets::line(buf, rect, first);
    }
}

/// What is wrong with the link and with the clients' route comes before the node's own note; shortened if space is
/// tight.
fn note_with_link_faults(tree: &NodeTree, branch_index: usize, node_note: &str, max_width: usize) -> String {
    let link = tree.upstream_link_label(branch_index, 0).unwrap_or_default();
    let Some(clients) = tree.client_link_label(branch_index, 0) else {
        return join_non_empty(&[&link, node_note]);
    };

    let clients = format!("clients {clients}");
    let wanted = [
        join_non_empty(&[&link, &clients, node_note]),
        join_non_empty(&[&link, &clients]),
    ];
    let least = if link.is_empty() {
        clients
    } else {
        join_non_empty(&[&link, node_note])
    };
    prose::first_fitting(wanted, max_width).unwrap_or(least)
}

/// The note for the `available` columns behind the head.
fn note_behind_head(note: &str, available: usize, list_width: u16) -> String {
    let note = fit_note(note, available);

    // In a narrow list, "idle, up to date" is always "idle".
    if list_width < 44 {
        note.split(',').next().unwrap_or_default().to_owned()
    } else {
        note
    }
}

fn join_non_empty(texts: &[&str]) -> String {
    texts
        .iter()
        .copied()
        .filter(|text| !text.is_empty())
        .collect::<Vec<_>>()
        .join(" · ")
}

/// The lines that continue below a node, to later siblings of its ancestors and of its own.
fn tree_guides(tree: &NodeTree, branch_index: usize) -> String {
    let branch = &tree.branches[branch_index];
    let Some(parent) = branch.parent else {
        return String::new();
    };
    tree_guides(tree, parent) + if branch.is_last_child { "    " } else { "┃   " }
}

fn upstream_arrow_spans(tree: &NodeTree, branch_index: usize, theme: &Theme) -> Vec<Span<'static>> {
    let Some(parent) = tree.branches[branch_index].parent else {
        return Vec::new();
    };

    let stream = tree.upstream_stream_state(branch_index);
    let line = match stream {
        StreamState::Live { .. } => "━▶ ",
        StreamState::Silent => "╍▷ ",
        StreamState::Cut => "╳▷ ",
        StreamState::Gone => "┄  ",
    };
    let joint = if tree.branches[branch_index].is_last_child {
        "┗"
    } else {
        "┣"
    };
    vec![
        Span::styled(tree_guides(tree, parent) + joint, theme.dim),
        Span::styled(line, stream.style(theme)),
    ]
}

fn node_heading_spans(card: &NodeCard, rect: Rect, depth: usize, theme: &Theme) -> Vec<Span<'static>> {
    let [long, short] = state_words(card.badge.word, card.sync);
    let state = if card.badge.word == node_badge::STANDBY {
        short
    } else {
        long
    };
    let mut spans = vec![span!(card.badge.style; "{} {} {state} ", card.badge.glyph, card.name)];

    // In a single short line, the note matters more than the position.
    if rect.height > 1 || rect.width >= 44 {
        spans.push(Span::styled(card.lsn.clone(), card.value_style));

        // The mark, the guides and the arrow come before the heading.
        let available = usize::from(rect.width).saturating_sub(prose::width_of(&spans) + 1 + 4 * depth);

        // A clipped timeline would read as another one.
        let full = format!(" {}{} ", card.timeline, card.timeline_creator);
        let short = format!(" {} ", card.timeline);
        let timeline = [full, short]
            .into_iter()
            .find(|text| prose::width(text.trim_end()) <= available);
        spans.push(Span::styled(timeline.unwrap_or(" ".to_owned()), theme.dim));
    }
    spans
}
