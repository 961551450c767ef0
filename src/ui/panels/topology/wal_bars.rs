//! A cluster in which every server is a bar of WAL, in a row that doesn't change at a failover. The clients are on
//! the left, and the replication links on the right.
//!
//! ```text
//!  4 clients      ◆ p primary                        newest WAL
//!  ━━●━━━━━━━━▶   ████████████████████████████████████████████ ━━━━━━━━━━━┓
//!                 ◇ s1 paused                     14 kB behind            ┃
//!                 ████████████████████████████▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒ ◀━━ sync ━━┛
//! ```
//!
//! A server has three lines with a box, or two like these, or one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_model::cluster::replication::status::StandbyStatus;
use replab_model::cluster::replication::wal_extent::WalExtent;
use replab_model::{Lsn, Model, Node};

use self::bar::Scale;
use crate::panels::topology::tree::NodeTree;
use crate::text::{metrics, prose};
use crate::view::View;
use crate::widgets;

mod bar;
mod clients;
mod server;
mod streams;

/// Lines of a server with its box, and with its name above its bar.
const BOXED: u16 = 3;
const STACKED: u16 = 2;

/// The lines for a group's drawing. It has boxes if they fit into `comfortable` lines, and never more than `most`.
pub(crate) fn needed_height(model: Model, comfortable: u16, most: u16) -> u16 {
    let servers = model.nodes.len() as u16;
    if servers * BOXED <= comfortable {
        // A spare line sets the boxes off from the text above them.
        (servers * BOXED + 1).min(comfortable)
    } else if servers * STACKED <= most {
        servers * STACKED
    } else {
        servers.min(most).max(2)
    }
}

/// A server in the drawing.
struct Row<'a> {
    node: &'a Node,
    /// Its index in the tree.
    branch: usize,
    status: Option<&'a StandbyStatus>,
    extent: Option<WalExtent>,
    /// Whether blocked commits are waiting for it.
    is_awaited: bool,
    clients: Rect,
    server: Rect,
    link: Rect,
}

impl Row<'_> {
    /// The line that has the bar and the links.
    fn bar_y(&self) -> u16 {
        self.server.y + self.server.height / 2
    }
}

/// What all rows share.
struct Common {
    scale: Scale,
    /// Where the primary's timeline began, while some server hasn't followed it there.
    fork: Option<Lsn>,
    /// The end of the primary's WAL, while there is such a fork. Its standbys aren't missing anything beyond that.
    primary_end: Option<Lsn>,
    /// The columns before the bar, where a server has a single line.
    name_width: u16,
}

/// The lines of each server that is shown, by its index in the tree, from the top down.
pub(super) fn layout(tree: &NodeTree, area: Rect, view: &View) -> Vec<(usize, Rect)> {
    let mut branches: Vec<usize> = (0..tree.branches.len()).collect();
    let position = |branch: &usize| {
        tree.model
            .node_names()
            .position(|name| *name == tree.node(*branch).name)
    };
    branches.sort_by_cached_key(position);

    let height = (area.height / (branches.len() as u16).max(1)).clamp(1, BOXED);
    if branches.len() > usize::from(area.height) {
        // The last line counts the others.
        branches.sort_by_cached_key(|branch| importance(tree, *branch, view));
        branches.truncate(usize::from(area.height.saturating_sub(1)));
        branches.sort_by_cached_key(position);
    }

    let margin = u16::from(area.height > height * branches.len() as u16 + u16::from(height == 1));
    let lines = widgets::skip_top_rows(area, margin)
        .rows()
        .step_by(height.into())
        .map(|line| Rect { height, ..line });
    branches.into_iter().zip(lines).collect()
}

/// The servers with the lowest numbers are shown if not all fit.
fn importance(tree: &NodeTree, branch: usize, view: &View) -> u8 {
    let node = tree.node(branch);
    if tree.is_selected(branch, view) {
        0
    } else if node.is_primary() {
        1
    } else if !is_plain_standby(tree, branch) {
        2
    } else if tree.sync_word(branch).is_some() {
        3
    } else {
        4
    }
}

/// Whether a server is streaming over a link without faults, and replaying.
fn is_plain_standby(tree: &NodeTree, branch: usize) -> bool {
    let node = tree.node(branch);
    let is_replaying = node.is_responding() && node.sample.as_ref().is_some_and(|sample| !sample.replay_paused);
    is_replaying && tree.upstream_stream_state(branch).is_live() && !tree.has_upstream_link_fault(branch)
}

pub(super) fn render(buf: &mut Buffer, area: Rect, tree: &NodeTree, view: &View) {
    let rows = rows(tree, area, view);
    let fork = fork_to_mark(tree.model, &rows);
    let common = Common {
        scale: Scale::covering(tree.model, rows.iter().filter_map(|row| row.extent)),
        fork,
        primary_end: fork.and(primary_end(tree.model, &rows)),
        name_width: server::name_column_width(tree.model),
    };
    for row in &rows {
        server::render(buf, row, tree, &common, view);
    }
    clients::render(buf, &rows, tree, &view.theme);
    streams::render(buf, &rows, tree, &view.theme);

    if rows.len() < tree.branches.len() {
        let (text, style) = describe_hidden(tree, &rows, view);
        let x = rows.first().map_or(area.x, |row| row.server.x + 1);
        widgets::draw_text_at(buf, area, x, area.bottom() - 1, &text, style);
    }
}

fn rows<'a>(tree: &'a NodeTree, area: Rect, view: &View) -> Vec<Row<'a>> {
    let model = tree.model;
    let awaited = model.has_blocked_commits().then(|| model.required_standbys());
    let (clients_width, link_width) = match area.width {
        100.. => (20, 22),
        72.. => (15, 17),
        56.. => (4, 15),
        _ => (4, 6),
    };

    let row = |(branch, lines): (usize, Rect)| {
        let node = tree.node(branch);
        let status = tree.standby_status(branch);
        let columns = |x: u16, width: u16| Rect { x, width, ..lines };
        let server_width = lines.width.saturating_sub(clients_width + link_width);
        let is_required = awaited
            .as_ref()
            .is_some_and(|all| all.includes_standby(node.application_name()));
        Row {
            node,
            branch,
            status,
            extent: model.wal_extent(node, status),
            is_awaited: is_required && !node.is_primary_now(),
            clients: columns(lines.x, clients_width),
            server: columns(lines.x + clients_width, server_width),
            link: columns(lines.x + clients_width + server_width, link_width),
        }
    };
    layout(tree, area, view).into_iter().map(row).collect()
}

fn fork_to_mark(model: Model, rows: &[Row]) -> Option<Lsn> {
    let fork = model.timelines.get(model.primary_node()?.history?)?.fork?;
    let is_left_behind = |row: &Row| row.extent.is_some_and(|extent| extent.fork == Some(fork));
    rows.iter().any(is_left_behind).then_some(fork)
}

fn primary_end(model: Model, rows: &[Row]) -> Option<Lsn> {
    let primary = rows.iter().find(|row| Some(&row.node.name) == model.primary.as_ref())?;
    Some(primary.extent?.end)
}

fn describe_hidden(tree: &NodeTree, rows: &[Row], view: &View) -> (String, Style) {
    let is_hidden = |branch: &usize| rows.iter().all(|row| row.branch != *branch);
    let hidden: Vec<usize> = (0..tree.branches.len()).filter(is_hidden).collect();
    let count = metrics::plural(hidden.len(), "more server");
    let offer = if view.medium.has_keys() && !view.zoom {
        " (+ shows them)"
    } else {
        ""
    };

    match hidden.iter().filter(|branch| !is_plain_standby(tree, **branch)).count() {
        0 => (format!("{count}, streaming{offer}"), view.theme.dim),
        others => (format!("{count}, {others} with a fault{offer}"), view.theme.warn),
    }
}

/// A link's label in so many columns. Of "slow 250ms", the time says more than the word.
fn fitting_link_label(text: &str, max_width: usize) -> &str {
    let whole = prose::first_fitting([text, text.trim_start_matches("slow ")], max_width);
    whole.unwrap_or_else(|| prose::fitting_words(text, max_width))
}
