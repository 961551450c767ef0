//! The cluster panel: nodes, their upstreams, and the links between them. A drawing if it fits, else a tree of lines.

use std::cell::OnceCell;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;

use crate::model::basics::terms::SyncState;
use crate::model::basics::text::{count_with_noun, singular_or_plural};
use crate::model::failover::handover::Timeline;
use crate::model::network::links::{LinkEnd, LinkFaultKind};
use crate::model::nodes::sample::{Role, Sample};
use crate::model::replication::status::{LinkStatus, StandbyStatus};
use crate::model::{Lab, Model, Node, NodeName};
use crate::ui::node_badge::{self, NodeBadge};
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{self, spinner_frame};
use crate::ui::{metrics, prose, writes};

mod graph;
mod list;
mod matrix;
mod mesh;
mod ring;
mod side;
mod strip;

pub(super) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    if area.height == 1 {
        return strip::render(buf, area, lab, view);
    }
    let inner = widgets::draw_panel_frame(buf, area, "Cluster", view.focus == Panel::Cluster, &view.theme);
    let count = metrics::plural(lab.iter().map(|model| model.nodes.len()).sum(), "node");
    if lab.group_count() > 1 {
        let text = format!("{}, {count}", metrics::plural(lab.group_count(), "group"));
        widgets::draw_top_corner_note(buf, area, Line::styled(text, view.theme.dim));
        if !mesh::render(buf, inner, lab, view) {
            widgets::draw_bottom_corner_note(buf, area, Line::styled("too small to draw them", view.theme.dim));
        }
        return;
    }
    let tree = NodeTree::of(lab.first_group());
    let header = describe_timeline_history(
        tree.model,
        widgets::max_corner_note_width(area).saturating_sub(prose::width(&count)),
    );
    widgets::draw_top_corner_note(buf, area, Line::styled(format!("{header}{count}"), view.theme.dim));
    match Drawing::of(&tree, inner) {
        Drawing::Upright(boxes) => graph::render(buf, inner, &tree, &boxes, view, &header),
        Drawing::Side(boxes) => {
            // Its boxes have no line for where a timeline forked off, but the lower frame is free.
            let below = if header.is_empty() {
                describe_timeline_history(tree.model, usize::from(inner.width) - 3)
            } else {
                String::new()
            };
            if let Some(text) = below.strip_suffix(" · ") {
                widgets::draw_bottom_corner_note(buf, area, Line::styled(text, view.theme.dim));
            }
            side::render(buf, inner, &tree, &boxes, view, &(header + &below));
        }
        Drawing::List => list::render(buf, inner, &tree, view, &header),
    }
}

/// How the nodes of one group are drawn; boxes are in the order of the tree.
enum Drawing {
    Upright(Vec<Rect>),
    Side(Vec<Rect>),
    List,
}

impl Drawing {
    fn of(tree: &NodeTree, inner: Rect) -> Self {
        let side = || side::layout(tree, inner).map(Self::Side);
        let upright = || graph::layout(tree, inner).map(Self::Upright);
        // A narrow panel keeps its kind of drawing when a lesson's text gives it more lines or fewer.
        let drawn = if inner.width < graph::PAIR {
            side().or_else(upright)
        } else {
            upright().or_else(side)
        };
        drawn.unwrap_or(Self::List)
    }
}

/// The last timelines that fit, with where each forked off: "tl 1→2 at 0/3000060 · "; where two histories parted: "1→2 at ..., 1→2 at ...".
fn describe_timeline_history(model: Model, width: usize) -> String {
    let forks: Vec<&Timeline> = model.timelines.iter().filter(|t| t.parent.is_some()).collect();
    let texts = (0..forks.len()).map(|first| format!("tl {} · ", describe_forks(model, &forks[first..])));
    prose::first_fitting(texts, width).unwrap_or_default()
}

fn describe_forks(model: Model, forks: &[&Timeline]) -> String {
    let mut text = String::new();
    let mut last: Option<&Timeline> = None;
    for fork in forks {
        let off = fork.parent_index.and_then(|at| model.timelines.get(at));
        let continues =
            last.is_some_and(|last| off.map_or(fork.parent == Some(last.id), |off| std::ptr::eq(off, last)));
        if !continues {
            let comma = if last.is_some() { ", " } else { "" };
            let parent = off.map_or_else(
                || fork.parent.unwrap_or_default().to_string(),
                |off| timeline_name(model, off),
            );
            text += &format!("{comma}{parent}");
        }
        let at = fork.fork.map_or("?".to_owned(), |lsn| lsn.to_string());
        text += &format!("→{} at {at}", timeline_name(model, fork));
        last = Some(fork);
    }
    text
}

/// A timeline by its number; with the node that started it, where another timeline has that number too.
fn timeline_name(model: Model, timeline: &Timeline) -> String {
    let alone = model.timelines.iter().filter(|t| t.id == timeline.id).count() == 1;
    if alone {
        timeline.id.to_string()
    } else {
        format!("{} of {}", timeline.id, timeline.node)
    }
}

/// Where the timeline that this primary started forked off, unless the panel's header shows it.
fn describe_node_fork(model: Model, node: &Node, header: &str) -> Option<String> {
    let timeline = node.sample.as_ref().filter(|s| s.role == Role::Primary)?.timeline;
    let began = model
        .timelines
        .iter()
        .rev()
        .find(|t| t.id == timeline && t.node == node.name)?;
    let fork = format!("fork {}", began.fork?);
    (!header.contains(&format!("→{} at ", timeline_name(model, began)))).then_some(fork)
}

/// The node drawn at this point of the panel, and the number of its group.
pub(super) fn node_at(area: Rect, lab: &Lab, view: &View, x: u16, y: u16) -> Option<(usize, NodeName)> {
    let found = node_areas(area, lab, view)
        .into_iter()
        .rfind(|(.., at)| at.contains((x, y).into()));
    found.map(|(group, name, _)| (group, name.clone()))
}

pub(super) fn node_area(area: Rect, lab: &Lab, view: &View, name: &NodeName) -> Option<Rect> {
    node_areas(area, lab, view)
        .into_iter()
        .find(|(_, found, _)| *found == name)
        .map(|(.., at)| at)
}

/// Every node that is drawn, with the number of its group.
fn node_areas<'a>(area: Rect, lab: &'a Lab, view: &View) -> Vec<(usize, &'a NodeName, Rect)> {
    if area.height == 1 {
        return strip::layout(area, lab, view)
            .into_iter()
            .map(|node| (node.group, node.name, node.area))
            .collect();
    }
    let inner = widgets::inside_border(area);
    let of_group = |tree: NodeTree<'a>, area: Rect, boxes: Vec<Rect>| {
        let found = if boxes.is_empty() {
            list::layout(&tree, area, view)
        } else {
            (0..).zip(boxes).collect()
        };
        found
            .into_iter()
            .map(move |(at, rect)| (tree.model.number, &tree.node(at).name, rect))
    };
    if lab.group_count() > 1 {
        let parts = lab.iter().zip(mesh::group_and_error_areas(inner, lab, view).0);
        return parts
            .flat_map(|(model, part)| of_group(NodeTree::of(model), part.area, part.boxes))
            .collect();
    }
    let tree = NodeTree::of(lab.first_group());
    let boxes = match Drawing::of(&tree, inner) {
        Drawing::Upright(boxes) | Drawing::Side(boxes) => boxes,
        Drawing::List => Vec::new(),
    };
    of_group(tree, inner, boxes).collect()
}

/// The nodes in the panel's order, each with the number of its group: for moving from one to the next.
pub(super) fn nodes_in_display_order(lab: &Lab) -> Vec<(usize, &NodeName)> {
    let branches = lab
        .iter()
        .flat_map(|model| NodeTree::of(model).branches.into_iter().map(move |b| (model.number, b)));
    branches.map(|(group, branch)| (group, &branch.node.name)).collect()
}

struct Branch<'a> {
    node: &'a Node,
    /// Index in `NodeTree::branches`.
    parent: Option<usize>,
    depth: usize,
    /// Whether it is its parent's last child.
    last: bool,
}

/// The nodes of a group as a forest, parents before children. The drawings name a node by its index here.
struct NodeTree<'a> {
    model: Model<'a>,
    branches: Vec<Branch<'a>>,
    /// The standbys' replication status. Only drawing needs it; layout doesn't.
    standbys: OnceCell<Vec<StandbyStatus>>,
}

impl<'a> NodeTree<'a> {
    fn of(model: Model<'a>) -> Self {
        let nodes = &model.group.nodes;
        let mut tree = Self {
            model,
            branches: Vec::with_capacity(nodes.len()),
            standbys: OnceCell::new(),
        };
        let roots = nodes
            .iter()
            .filter(|node| upstream(node).is_none_or(|up| model.node(up).is_none()));
        // The nodes that are left in the end follow each other in circles, which shouldn't be.
        for root in model.group.primary_node().into_iter().chain(roots).chain(nodes) {
            tree.add_subtree(root, None);
        }
        tree
    }

    fn add_subtree(&mut self, node: &'a Node, parent: Option<usize>) {
        if self.branches.iter().any(|branch| std::ptr::eq(branch.node, node)) {
            return;
        }
        let (model, me) = (self.model, self.branches.len());
        let depth = parent.map_or(0, |p| self.branches[p].depth + 1);
        self.branches.push(Branch {
            node,
            parent,
            depth,
            last: false,
        });
        for child in model
            .group
            .nodes
            .iter()
            .filter(|child| upstream(child) == Some(&node.name))
        {
            self.add_subtree(child, Some(me));
        }
        if let Some(last) = self.child_indices(me).last() {
            self.branches[last].last = true;
        }
    }

    fn node(&self, branch_index: usize) -> &'a Node {
        self.branches[branch_index].node
    }

    /// Nodes without standbys: a drawing has a column for each.
    fn leaf_count(&self) -> u16 {
        (0..self.branches.len())
            .filter(|i| self.child_indices(*i).next().is_none())
            .count() as u16
    }

    fn root_indices(&self) -> impl Iterator<Item = usize> {
        (0..self.branches.len()).filter(|i| self.branches[*i].parent.is_none())
    }

    fn child_indices(&self, parent_index: usize) -> impl Iterator<Item = usize> {
        (0..self.branches.len()).filter(move |i| self.branches[*i].parent == Some(parent_index))
    }

    fn standby_status(&self, branch_index: usize) -> Option<&StandbyStatus> {
        self.standbys
            .get_or_init(|| self.model.lags())
            .iter()
            .find(|status| status.name == self.node(branch_index).name)
    }

    /// A standby's `sync_state`, if commits may wait for it: "sync" or "quorum".
    fn sync_word(&self, branch_index: usize) -> Option<&'static str> {
        let state = self.standby_status(branch_index)?.sync_state?;
        matches!(state, SyncState::Sync | SyncState::Quorum).then(|| state.word())
    }

    fn is_selected(&self, branch_index: usize, view: &View) -> bool {
        view.selected_node_in_group(self.model) == Some(&self.node(branch_index).name)
    }

    fn is_link_cut(&self, one: usize, other: usize) -> bool {
        self.model.is_link_cut(&self.node(one).name, &self.node(other).name)
    }

    /// The state of a node's link to its upstream.
    fn upstream_stream_state(&self, branch_index: usize) -> StreamState {
        let (model, node) = (self.model, self.node(branch_index));
        let Some(standby) = self.standby_status(branch_index) else {
            return StreamState::Gone;
        };
        match (&standby.link, &node.upstream) {
            (_, Some(up)) if model.is_link_cut(up, &node.name) => StreamState::Cut,
            (LinkStatus::Connected(_), _) => StreamState::Live(!standby.idle && model.writer.pulse.commits > 0),
            (LinkStatus::LastKnown { .. }, _) => StreamState::Silent,
            _ => StreamState::Gone,
        }
    }

    /// What is wrong with a node's link to its upstream; else the distance, while the link is live.
    fn upstream_link_label(&self, branch_index: usize, width: usize) -> Option<String> {
        let node = self.node(branch_index);
        let (up, own) = (LinkEnd::Node(node.upstream.clone()?), LinkEnd::Node(node.name.clone()));
        link_annotation(
            self.model,
            &up,
            &own,
            width,
            matches!(self.upstream_stream_state(branch_index), StreamState::Live(_)),
        )
    }

    /// What is wrong between the clients and a node; else the distance, where they write there.
    fn client_link_label(&self, branch_index: usize, width: usize) -> Option<String> {
        let name = &self.node(branch_index).name;
        link_annotation(
            self.model,
            &LinkEnd::Client,
            &LinkEnd::Node(name.clone()),
            width,
            self.model.writer.writes_to(name),
        )
    }

    /// The sign and colour of the clients at a node, where they write there or their route has a remark.
    fn client_link_glyph(
        &self,
        branch_index: usize,
        arrow: char,
        has_remark: bool,
        theme: &Theme,
    ) -> Option<(char, Style)> {
        let (writer, name) = (&self.model.writer, &self.node(branch_index).name);
        let is_served = writer.writes_to(name) && !writer.plan.paused && writer.plan.clients > 0;
        (has_remark || is_served).then(|| match has_remark {
            _ if self
                .model
                .shared
                .links
                .is_cut(&LinkEnd::Client, &LinkEnd::Node(name.clone())) =>
            {
                ('╳', theme.bad)
            }
            true => (arrow, theme.warn),
            false => (arrow, theme.good),
        })
    }
}

/// The node that this one follows, unless it is a primary.
pub(super) fn upstream(node: &Node) -> Option<&NodeName> {
    node.upstream.as_ref().filter(|_| !node.is_primary())
}

/// The state of a replication link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StreamState {
    /// Connected; whether more than the heartbeat is written.
    Live(bool),
    /// Connected as far as is known, but silent.
    Silent,
    /// Cut by a command.
    Cut,
    Gone,
}

impl StreamState {
    fn label(self) -> &'static str {
        match self {
            Self::Live(_) | Self::Cut => "",
            Self::Silent => "silent",
            Self::Gone => "no link",
        }
    }

    fn style(self, theme: &Theme) -> Style {
        match self {
            Self::Live(_) => theme.good,
            Self::Silent => theme.warn,
            Self::Cut => theme.bad,
            Self::Gone => theme.dim,
        }
    }
}

/// The faults of a link; without any, its distance if it `is_used`.
fn link_annotation(
    model: Model,
    upper_end: &LinkEnd,
    lower_end: &LinkEnd,
    width: usize,
    is_used: bool,
) -> Option<String> {
    let distance = || {
        model
            .shared
            .regions
            .distance_between(upper_end, lower_end)
            .filter(|_| is_used)
            .map(|away| away.to_string())
    };
    Some(describe_link_faults(model, upper_end, lower_end, width))
        .filter(|text| !text.is_empty())
        .or_else(distance)
}

/// What is wrong with a link, worst first. A fault of one direction has an arrow: down from the upper end, or up to it. With a cut, the
/// others are shown only if all fit: they matter when the cut is healed.
fn describe_link_faults(model: Model, upper_end: &LinkEnd, lower_end: &LinkEnd, max_width: usize) -> String {
    let (down, back) = (
        model.shared.links.direction_faults(upper_end, lower_end),
        model.shared.links.direction_faults(lower_end, upper_end),
    );
    let downward = down.active_faults_worst_first().map(|fault_kind| {
        format!(
            "{}{}",
            fault_kind.badge_text(),
            if back.has(fault_kind) { "" } else { "↓" }
        )
    });
    let upward = back
        .active_faults_worst_first()
        .filter(|fault_kind| !down.has(*fault_kind))
        .map(|fault_kind| format!("{}↑", fault_kind.badge_text()));
    let text = downward.chain(upward).collect::<Vec<_>>().join(" + ");
    if down.has(LinkFaultKind::Cut) && back.has(LinkFaultKind::Cut) && prose::width(&text) > max_width {
        "cut".to_owned()
    } else {
        text
    }
}

/// A node's state with its `sync_state`, and a shorter form: "sync standby" and "sync", or "frozen, sync" and "frozen".
fn state_words(word: &str, sync: Option<&str>) -> [String; 2] {
    match sync {
        Some(sync) if word == "standby" => [format!("{sync} {word}"), sync.to_owned()],
        Some(sync) => [format!("{word}, {sync}"), word.to_owned()],
        None => [word.to_owned(), word.to_owned()],
    }
}

/// What every drawing shows of a node.
struct NodeCard {
    name: String,
    badge: NodeBadge,
    /// "sync" or "quorum" for a synchronous standby.
    sync: Option<&'static str>,
    lsn: String,
    timeline: String,
    /// The node that began the timeline, where another timeline has the same number.
    began_by: String,
    note: String,
    /// Whether the node doesn't answer, so that its position is the one last seen.
    is_stale: bool,
    /// The style of its values: dimmed if they are stale.
    value: Style,
    /// Whether the note is about a subscription or a restore, which no other panel shows.
    is_note_unique: bool,
    /// The style of the note, where the values are stale or commits wait there.
    warning: Option<Style>,
}

impl NodeCard {
    fn of(tree: &NodeTree, branch_index: usize, theme: &Theme) -> Self {
        let (model, node, standby) = (tree.model, tree.node(branch_index), tree.standby_status(branch_index));
        let stale = !node.is_responding() || model.shared.engine_down.is_some();
        let sample = node.sample.as_ref();
        // The upstream's sample has both positions of one moment. By a sample of its own, a standby would seem to be ahead of its primary.
        let streams = standby
            .filter(|r| matches!(r.link, LinkStatus::Connected(_)))
            .and_then(|r| r.stages[3]);
        let own = |s: &Sample| {
            if s.role == Role::Primary {
                s.wal
            } else {
                s.replayed.unwrap_or(s.wal)
            }
        };
        let lsn = streams.or_else(|| sample.map(own));
        let waits = if model.write_target_name() == Some(&node.name) {
            model.blocked_commits().len()
        } else {
            0
        };
        // A node that is named after its region needs no suffix.
        let region = model
            .shared
            .regions
            .region(&node.name)
            .filter(|region| **region != node.name);
        let region = region.map_or(String::new(), |region| format!(" ({region})"));
        let lacks_writes = model.restored_writes(node).is_some_and(|writes| writes.missing > 0);
        Self {
            name: format!("{}{region}", node.name),
            badge: node_badge::badge_for_node(model, node, theme),
            sync: tree.sync_word(branch_index),
            lsn: lsn.map(|l| l.to_string()).unwrap_or_default(),
            timeline: sample.map(|s| format!("tl {}", s.timeline)).unwrap_or_default(),
            began_by: model
                .ambiguous_timeline_creator(node)
                .map(|by| format!(" of {by}"))
                .unwrap_or_default(),
            note: node_card_note(model, node, standby, waits),
            is_stale: !node.is_responding(),
            is_note_unique: node.is_restored
                || (model.worst_subscription(node).is_some() && !model.writer.writes_to(&node.name)),
            value: if stale { theme.dim } else { Style::new() },
            warning: if lacks_writes {
                Some(theme.bad)
            } else {
                (stale || waits > 0).then_some(theme.warn)
            },
        }
    }

    /// For a box that has no line for the note: a position that is only the one last seen, called so, or else a note that no other panel shows.
    fn instead_of_position(&self, max_width: usize) -> Option<String> {
        if self.is_note_unique && !self.is_stale {
            return Some(prose::clip(&self.note, max_width));
        }
        let words = ["last seen", "last", "was"]
            .into_iter()
            .filter(|_| self.is_stale && !self.lsn.is_empty());
        prose::first_fitting(words.map(|word| format!("{word} {}", self.lsn)), max_width)
    }
}

fn node_card_note(model: Model, node: &Node, standby: Option<&StandbyStatus>, waiting_commits: usize) -> String {
    let text = describe_node_activity(model, node, standby, waiting_commits);
    match (model.has_diverged_from_primary(node), text.as_str()) {
        // The text says so itself, or the node is shown as a second primary.
        _ if standby.is_some_and(|r| r.link == LinkStatus::Forked)
            || model.rival_primaries().any(|n| n.name == node.name) =>
        {
            text
        }
        (true, "") => "diverged".to_owned(),
        (true, text) => format!("diverged · {text}"),
        (false, _) => text,
    }
}

fn describe_node_activity(
    model: Model,
    node: &Node,
    standby: Option<&StandbyStatus>,
    waiting_commits: usize,
) -> String {
    if let Some(phase) = &node.phase {
        return format!("{} {phase}", spinner_frame(model.shared.now));
    }
    if let Some(ms) = model.stale_sample_age_ms(node).filter(|_| node.sample.is_some()) {
        return format!("seen {} ago", metrics::format_elapsed(ms));
    }
    if node.is_restored {
        return match model.restored_writes(node) {
            Some(writes) if writes.missing > 0 => format!("lacks {}", count_with_noun(writes.missing, "write")),
            Some(writes) => format!("has {}", count_with_noun(writes.present, "write")),
            None => "restored copy".to_owned(),
        };
    }
    let is_foreign = node
        .sample
        .as_ref()
        .is_some_and(|s| model.system_identifier.is_some_and(|id| id != s.system_identifier));
    let subscription = model.worst_subscription(node);
    match (node.role(), standby) {
        (Some(Role::Primary), _)
            if let Some((row, state)) = subscription.filter(|_| !model.writer.writes_to(&node.name)) =>
        {
            let from = row.publisher.node.as_ref().map_or("?", NodeName::as_str);
            format!("←{from} {state}")
        }
        (Some(Role::Standby), _) if node.upstream.is_none() && node.source().is_some() => {
            let is_set = node.source().is_some_and(|source| !source.peer.address.is_empty());
            if is_set { "upstream unknown" } else { "no upstream" }.to_owned()
        }
        (Some(Role::Primary), _) if is_foreign => "another cluster".to_owned(),
        (Some(Role::Primary), _) if model.writer.writes_to(&node.name) => describe_write_load(model, waiting_commits),
        (Some(Role::Standby), Some(status)) => describe_lag(status),
        _ => String::new(),
    }
}

/// Of the primary that the clients write to.
fn describe_write_load(model: Model, waiting_commits: usize) -> String {
    match waiting_commits {
        // Only the lab's own writes are counted: "0 writes/s" would be wrong while an application writes.
        0 if model.writer.plan.clients == 0 || (model.shared.has_external_clients && model.writer.plan.paused) => {
            String::new()
        }
        // "0 writes/s" alone would not say why.
        1.. if writes::commits_per_second(model) < 1.0 => {
            metrics::plural(waiting_commits, "commit") + singular_or_plural(waiting_commits as u64, " waits", " wait")
        }
        _ => writes::describe_rate(model),
    }
}

fn describe_lag(standby: &StandbyStatus) -> String {
    match (&standby.link, standby.behind) {
        _ if standby.from_archive => "from archive".to_owned(),
        (LinkStatus::Disconnected, _) => "disconnected".to_owned(),
        (LinkStatus::Forked, _) => "can't follow: forked".to_owned(),
        _ if standby.idle => "idle, up to date".to_owned(),
        (LinkStatus::LastKnown { ms, .. }, _) => format!("silent {}", metrics::format_elapsed(*ms)),
        (_, Some(bytes)) => format!("{} behind", metrics::format_bytes(bytes)),
        _ => String::new(),
    }
}
