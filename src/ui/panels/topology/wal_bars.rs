//! Every server is a row that doesn't change at a failover, and its bars show which writes it has. The clients are on
//! the left, and the replication links on the right.
//!
//! ```text
//!  4 clients      ◆ p primary                        newest WAL
//!  ━━●━━━━━━━━▶   ████████████████████████████████████████████ ━━━━━━━━━━━┓
//!                 ◇ s1 paused                     14 kB behind            ┃
//!                 ████████████████████████████░░░░░░░░░░░░░░░░ ◀━━ sync ━━┛
//! ```
//!
//! With several groups, a primary has one bar for each of them instead (`origins`). `server_marks` decides what a row
//! says, `layout` divides the area, and each of the other modules draws one part of a row.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::Node;
use replab_cluster::replication::status::{LinkStatus, StandbyStatus};
use replab_data::{Lsn, NodeName, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::script::{HighlightTarget, Script};

use self::bar::WalScale;
use self::layout::{Columns, RowAreas};
use self::origins::Origins;
use self::server_marks::ServerMarks;
use crate::panels::topology::tree::NodeTree;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;

mod bar;
mod clients;
mod conflict;
mod layout;
mod marked_write;
mod origins;
mod server;
pub(super) mod server_marks;
mod streams;

pub(crate) use layout::{least_height, needed_height};

/// A server in the drawing.
struct Row<'a> {
    node: &'a Node,
    /// Its index in its group's tree.
    branch: usize,
    status: Option<&'a StandbyStatus>,
    marks: ServerMarks,
    /// Whether it is its group's primary in a lab of several groups.
    has_origins: bool,
    /// Whether a lesson's text points at it.
    is_highlighted: bool,
    areas: RowAreas,
}

impl Row<'_> {
    /// The line that has the bar and the links.
    fn bar_y(&self) -> u16 {
        self.areas.bar.y
    }

    /// Whether the scale must reach back to the end of its WAL. One that will get no more would flatten all other lags.
    fn is_following(&self, model: LabModel) -> bool {
        let is_listed = self
            .status
            .is_some_and(|status| matches!(status.link, LinkStatus::LastKnown { .. }));
        let has_diverged = self.marks.bytes_beyond_fork() > 0;
        let is_standby = self.status.is_some() && !self.node.is_restored && !has_diverged;
        model.primary.as_ref() == Some(&self.node.name) || (is_standby && (self.node.is_responding() || is_listed))
    }
}

/// What the rows of a group share.
struct Common {
    scale: WalScale,
    /// Where the primary's timeline began, while some server hasn't followed it there.
    fork: Option<Lsn>,
    /// The end of the primary's WAL, while there is such a fork. Its standbys aren't missing anything beyond that.
    primary_end: Option<Lsn>,
}

impl Common {
    fn of(model: LabModel, rows: &[Row]) -> Self {
        let fork = fork_to_mark(model, rows);
        let extents = rows
            .iter()
            .filter_map(|row| Some((row.marks.extent?, row.is_following(model))));
        Self {
            scale: WalScale::of_wal(model, extents),
            fork,
            primary_end: fork.and(primary_end(model, rows)),
        }
    }
}

/// Every server that is drawn, with the number of its group.
pub(super) fn node_areas<'a>(area: Rect, lab: &'a Lab, view: &View) -> Vec<(usize, &'a NodeName, Rect)> {
    let trees: Vec<NodeTree> = lab.iter().map(NodeTree::of).collect();
    let columns = Columns::new(lab, area.width, 0);
    let place = |slot: layout::Slot| {
        let name = &trees[slot.group].node(slot.branch).name;
        (slot.group, name, columns.divide(slot.lines).server)
    };
    layout::slots(&trees, area, view).into_iter().map(place).collect()
}

pub(super) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    let theme = &view.theme;
    let trees: Vec<NodeTree> = lab.iter().map(NodeTree::of).collect();
    let slots = layout::slots(&trees, area, view);
    let Some(first) = slots.first() else { return };

    let conflict = conflict::row_to_show(lab);
    let conflict_width = conflict.as_ref().map_or(0, |row| conflict::width(lab, row, area.width));
    let columns = Columns::new(lab, area.width, conflict_width);
    let origins = Origins::of(lab);

    for tree in &trees {
        let of_group = slots.iter().filter(|slot| slot.group == tree.model.number);
        let rows: Vec<Row> = of_group
            .map(|slot| row(tree, slot.branch, columns.divide(slot.lines)))
            .collect();
        let common = Common::of(tree.model, &rows);

        for row in &rows {
            server::render(buf, row, tree, &common, view);
            if row.has_origins {
                origins.render(buf, row, tree.model, theme);
            }
            marked_write::render(buf, row, tree.model, (&common, &origins), lab, theme);
            if let Some(conflict) = &conflict {
                conflict::draw_value(buf, row, tree.model, conflict, theme);
            }
        }
        clients::render(buf, &rows, tree, theme);
        streams::render(buf, &rows, tree, theme);
    }

    if lab.group_count() > 1 {
        let areas = columns.divide(first.lines);
        let in_heading = |column: Rect| Rect {
            y: first.lines.y - 1,
            ..column
        };
        origins.draw_heading(buf, in_heading(areas.bar), area.x, theme);
        if first.lines.height < layout::BOXED {
            widgets::line(buf, in_heading(areas.answer), Line::styled("   your row", theme.dim));
        }
        if let Some(conflict) = &conflict {
            conflict::draw_heading(buf, in_heading(areas.conflict), conflict, lab.shared.now, theme);
        }
    }

    let used = slots.last().map_or(0, |last| last.lines.bottom() - area.y);
    let below = widgets::skip_top_rows(area, used);
    if let Some((text, style)) = describe_hidden(&trees, &slots, view) {
        let x = columns.divide(first.lines).server.x + 1;
        widgets::draw_text_at(buf, below, x, below.y, &text, style);
    }
}

fn row<'a>(tree: &'a NodeTree, branch: usize, areas: RowAreas) -> Row<'a> {
    let model = tree.model;
    let node = tree.node(branch);
    Row {
        node,
        branch,
        status: tree.standby_status(branch),
        marks: ServerMarks::of(tree, branch),
        has_origins: model.group_name.is_some() && model.primary.as_ref() == Some(&node.name),
        is_highlighted: is_highlighted(node, model),
        areas,
    }
}

fn is_highlighted(node: &Node, model: LabModel) -> bool {
    let mut highlights = model.script().into_iter().flat_map(Script::highlights);
    highlights.any(|target| matches!(target, HighlightTarget::Node(name) if *model.resolve_name(name) == node.name))
}

/// Whether a server is streaming over a link without faults, and replaying.
fn is_plain_standby(tree: &NodeTree, branch: usize) -> bool {
    let node = tree.node(branch);
    let is_replaying = node.is_responding() && node.sample.as_ref().is_some_and(|sample| !sample.replay_paused);
    is_replaying && tree.upstream_stream_state(branch).is_live() && !tree.has_upstream_link_fault(branch)
}

fn fork_to_mark(model: LabModel, rows: &[Row]) -> Option<Lsn> {
    let fork = model.timelines.get(model.primary_node()?.history?)?.fork?;
    let is_left_behind = |row: &Row| row.marks.extent.is_some_and(|extent| extent.fork == Some(fork));
    rows.iter().any(is_left_behind).then_some(fork)
}

fn primary_end(model: LabModel, rows: &[Row]) -> Option<Lsn> {
    let primary = rows.iter().find(|row| Some(&row.node.name) == model.primary.as_ref())?;
    Some(primary.marks.extent?.end)
}

/// None if all servers are shown.
fn describe_hidden(trees: &[NodeTree], slots: &[layout::Slot], view: &View) -> Option<(String, Style)> {
    let mut hidden = 0;
    let mut faulty = 0;
    for (group, tree) in trees.iter().enumerate() {
        for branch in 0..tree.branches.len() {
            if slots.iter().all(|slot| (slot.group, slot.branch) != (group, branch)) {
                hidden += 1;
                let is_healthy = is_plain_standby(tree, branch) || tree.node(branch).accepts_writes();
                faulty += usize::from(!is_healthy);
            }
        }
    }

    let count = metrics::plural(hidden, "more server");
    let offer = if view.medium.has_keys() && !view.zoom {
        " (+ shows them)"
    } else {
        ""
    };
    match (hidden, faulty) {
        (0, _) => None,
        (_, 0) if trees.len() > 1 => Some((format!("{count}{offer}"), view.theme.dim)),
        (_, 0) => Some((format!("{count}, streaming{offer}"), view.theme.dim)),
        _ => Some((format!("{count}, {faulty} with a fault{offer}"), view.theme.warn)),
    }
}

/// A link's label in so many columns. Of "slow 250ms", the time says more than the word.
fn fitting_link_label(text: &str, max_width: usize) -> &str {
    let whole = prose::first_fitting([text, text.trim_start_matches("slow ")], max_width);
    whole.unwrap_or_else(|| prose::fitting_words(text, max_width))
}

/// Dots that move along a path: at least one, however short it is.
fn draw_moving_dots(buf: &mut Buffer, area: Rect, path: &[(u16, u16)], now: Stamp, theme: &Theme) {
    let step = (now.0 / 80_000) as usize;
    let spacing = path.len().clamp(1, 12);
    for (i, (x, y)) in path.iter().enumerate() {
        if (i + spacing - step % spacing).is_multiple_of(spacing) {
            widgets::draw_text_at(buf, area, *x, *y, "●", theme.good);
        }
    }
}
