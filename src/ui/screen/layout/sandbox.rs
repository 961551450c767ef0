//! The screen without a lesson: as many panels as fit, and tabs for the others.
//!
//! "Commits waiting" has a pane only while commits wait. Otherwise it is a tab, and the graphs and the timeline have
//! its space.

use ratatui::layout::Rect;
use replab_model::Model;
use replab_model::cluster::command::{Command, LinkCommand, NodeCommand, WorkloadCommand};
use replab_model::cluster::journal::EntryKind;
use replab_model::cluster::network::links::LinkFaultKind;

use crate::panels::{patroni, rule_text, subscriptions};
use crate::screen::layout::{PaneAllocator, split_columns, split_rows};
use crate::view::{Panel, View};
use crate::widgets::pane::Pane;

/// Lines of a graph at least, and of a panel that the user asked for.
const GRAPH_HEIGHT: u16 = 8;
const REQUESTED_HEIGHT: u16 = 14;
/// Lines of the cluster's drawing with two standbys, of a short text, of the counts of writes, and of a trace.
const CLUSTER_HEIGHT: u16 = 8;
const TEXT_HEIGHT: u16 = 6;
const WRITES_HEIGHT: u16 = 4;
const TRACE_HEIGHT: u16 = 12;

/// From this size up, a screen shows a graph without being asked.
const SIZE_WITH_GRAPH: (u16, u16) = (100, 30);

/// The graph that shows the effect of the last action. None on a screen that is too small for it.
pub(super) fn affected_graph(screen: Rect, model: Model, view: &View) -> Option<Panel> {
    if screen.width < SIZE_WITH_GRAPH.0 || screen.height < SIZE_WITH_GRAPH.1 || model.shared.script.is_some() {
        return None;
    }
    if model.nodes.len() == 1 {
        return Some(Panel::Latency);
    }

    let affected = model
        .shared
        .journal
        .entries()
        .rev()
        .find_map(|entry| match &entry.kind {
            EntryKind::Command(command) => graph_affected_by(command.split_group().1, model),
            _ => None,
        });
    // A sandbox that opens with a diagram keeps it until an action affects a graph.
    let has_own_diagram = view.opening_panel.is_some_and(Panel::is_diagram);
    affected.or((!has_own_diagram).then_some(Panel::Latency))
}

/// None for a command that affects neither graph, or that only ends a fault.
fn graph_affected_by(command: &Command, model: Model) -> Option<Panel> {
    let is_synchronous = || model.write_target_rule().is_some_and(|rule| rule.is_on());
    match command {
        Command::Rule(_) | Command::Workload(WorkloadCommand::Commit(_) | WorkloadCommand::Clients(_)) => {
            Some(Panel::Latency)
        }
        Command::Link(LinkCommand::Inject(LinkFaultKind::Slow(_), _)) | Command::Region(_) if is_synchronous() => {
            Some(Panel::Latency)
        }
        Command::Link(LinkCommand::Inject(..))
        | Command::Node(NodeCommand::PauseReplay(_) | NodeCommand::PowerAction(..))
        | Command::Workload(WorkloadCommand::Rate(_)) => Some(Panel::Lag),
        _ => None,
    }
}

impl PaneAllocator<'_> {
    pub(super) fn lay_out_wide(&mut self, body: Rect) {
        let (upper, foot) = split_rows(body, body.height - (body.height / 6).clamp(7, 14));
        self.place_panel(Panel::Journal, foot);

        // The cluster panel is wider where it shows several groups.
        let (share, widest) = if self.has_groups() { (47, 110) } else { (38, 76) };
        let (mut left, right) = split_columns(upper, (body.width * share / 100).clamp(46, widest));
        let nodes = self.model.nodes.len() as u16;

        // The writes are on the left if that leaves the cluster its drawing, or a line for each node.
        if left.height >= (nodes + 18).max(30) && !self.has_groups() {
            let writes_height = if self.model.verification.is_some() { 10 } else { 6 };
            let (above, writes) = split_rows(left, left.height - writes_height);
            self.place_panel(Panel::Writes, writes);
            left = above;
        }

        let (panel_below, height) = if Panel::Patroni.is_available(self.model) {
            (Panel::Patroni, patroni::NEEDED_HEIGHT)
        } else if left.height < 26 {
            (Panel::Words, 6)
        } else {
            (Panel::Words, 8)
        };
        let (cluster, below) = split_rows(left, left.height - height);
        self.place_panel(Panel::Cluster, cluster);
        self.place_panel(panel_below, below);

        // Without standbys there are only subscriptions.
        let standbys = nodes.saturating_sub(1);
        let table = subscriptions::table_height(self.model);
        let wanted = if standbys == 0 && table > 0 {
            table + 2
        } else {
            table + standbys.max(1) * 2 + 4
        };

        // A line for each standby comes before the graphs.
        let least = (standbys + table + 3).min(right.height.saturating_sub(GRAPH_HEIGHT + 5));
        let (replication, rest) = split_rows(right, wanted.min((right.height * 40 / 100).max(least)));
        self.place_panel(Panel::Replication, replication);

        // A trace needs a line for each message.
        if self.view.focus == Panel::Trace {
            return self.place_other_panels(rest);
        }

        let rest = self.place_writes_and_waiting_commits(rest);
        self.place_graphs(rest);
    }

    /// Gives one row to the writes, unless they have a pane already, and to the waiting commits, if there are any.
    /// Returns the area below it.
    fn place_writes_and_waiting_commits(&mut self, area: Rect) -> Rect {
        let needs_writes = !self.is_placed(Panel::Writes);
        let needs_commits = self.has_waiting_commits;
        let lines = match (needs_writes, needs_commits) {
            (_, true) => 8,
            (true, false) if self.model.verification.is_some() => 9,
            (true, false) => 6,
            (false, false) => return area,
        };
        let (row, rest) = split_rows(area, lines.min(area.height.saturating_sub(GRAPH_HEIGHT).max(5)));

        let writes_width = if !needs_writes {
            0
        } else if needs_commits {
            row.width / 2
        } else {
            row.width
        };
        let (writes, commits) = split_columns(row, writes_width);
        for (panel, area) in [(Panel::Writes, writes), (Panel::Commits, commits)] {
            if !area.is_empty() {
                self.place_panel(panel, area);
            }
        }
        rest
    }

    /// The timeline and the graphs, one below the other so that they share their time axis. The last pane has the tabs.
    fn place_graphs(&mut self, mut area: Rect) {
        let last_pane_height = if self.requested_panels().next().is_some() {
            REQUESTED_HEIGHT
        } else {
            GRAPH_HEIGHT
        };

        for panel in [Panel::Timeline, Panel::Lag, Panel::Latency] {
            let wanted = panel.wanted_height(self.model).unwrap_or_default();
            let free = area.height.saturating_sub(last_pane_height);
            let lines = if panel == Panel::Timeline {
                wanted
            } else {
                wanted.min(free).min(area.height / 2).max(GRAPH_HEIGHT)
            };
            if lines > free {
                break;
            }

            let (pane, below) = split_rows(area, lines);
            self.place_panel(panel, pane);
            area = below;
        }

        let mut deck = self.deck();
        deck.sort_by_key(|panel| Some(*panel) != self.graph && self.requested_panels().all(|other| other != *panel));
        self.place_deck(deck, area);
    }

    pub(super) fn lay_out_medium(&mut self, body: Rect) {
        // Boxes and lag bars take two lines for each standby, and a subscription takes one.
        let wanted = (self.model.nodes.len() as u16 * 2 + 1).max(subscriptions::table_height(self.model) + 2);
        let usual = (body.height * 40 / 100).max(CLUSTER_HEIGHT);
        let (upper, mut rest) = split_rows(body, wanted.clamp(usual, usual + 1));

        // A trace needs a line for each message, so the cluster may have to do with a single one.
        if rest.height < TRACE_HEIGHT && self.front_panel(&self.deck()) == Some(Panel::Trace) {
            let (strip, below) = split_rows(body, 1);
            self.place_panel(Panel::Cluster, strip);
            return self.place_other_panels(below);
        }

        // Side-by-side boxes need more width than a list; the subscriptions of several groups need the area next to
        // them.
        let share = if self.has_groups() { 43 } else { 45 };
        let (cluster, replication) = split_columns(upper, upper.width * share / 100);
        self.place_panel(Panel::Cluster, cluster);
        self.place_panel(Panel::Replication, replication);

        rest = self.place_graph_beside(rest);

        // Waiting commits get a pane of their own, if there is room for two.
        let deck = self.deck();
        if self.has_waiting_commits && rest.height >= 2 * TEXT_HEIGHT && !deck.contains(&self.view.focus) {
            let (commits, below) = split_rows(rest, rest.height / 2);
            self.place_panel(Panel::Commits, commits);
            rest = below;
        }

        // The rule in words is usually short enough to leave room for the count of writes.
        if self.front_panel(&deck) == Some(Panel::Words) && self.view.focus != Panel::Words {
            let (words, below) = split_rows(rest, rule_text::needed_height(rest.width, self.model));
            if below.height >= WRITES_HEIGHT {
                self.place_panel(Panel::Words, words);
                rest = below;
            }
        }
        self.place_other_panels(rest);
    }

    /// Gives half of the area to the affected graph, unless the user has chosen a panel for it. Returns the rest.
    fn place_graph_beside(&mut self, area: Rect) -> Rect {
        let deck = self.deck();
        let is_narrow = |panel| matches!(panel, Panel::Words | Panel::Writes | Panel::Commits | Panel::Patroni);
        let is_chosen =
            |panel| self.view.recent.contains(&panel) || self.requested_panels().any(|other| other == panel);
        let needs_area = |panel| self.view.focus == panel || (is_chosen(panel) && !is_narrow(panel));
        match self.graph {
            Some(graph) if !self.front_panel(&deck).is_some_and(needs_area) => {
                let (left, right) = split_columns(area, area.width / 2);
                self.place_panel(graph, right);
                left
            }
            _ => area,
        }
    }

    pub(super) fn lay_out_narrow(&mut self, body: Rect) {
        let lines = (self.model.nodes.len() + self.model.shared.group_names.len()) as u16 + 2;
        let (cluster, rest) = split_rows(body, lines.clamp(3, body.height.max(6) / 2));
        self.place_panel(Panel::Cluster, cluster);
        self.place_other_panels(rest);
    }

    /// Gives all panels that have no pane this one, with a tab for each.
    fn place_other_panels(&mut self, area: Rect) {
        self.place_deck(self.deck(), area);
    }

    fn place_deck(&mut self, deck: Vec<Panel>, area: Rect) {
        if let Some(panel) = self.front_panel(&deck) {
            self.panes.push(Pane { panel, area, deck });
        }
    }

    /// The panels that have no pane, in the order of their tabs.
    fn deck(&self) -> Vec<Panel> {
        let mut deck = self.unplaced_panels();
        // A recording has nobody to bring its verdict to the front.
        if self.model.verification.is_some() {
            deck.sort_by_key(|panel| *panel == Panel::Words);
        }
        if self.model.nodes.len() == 1 {
            deck.sort_by_key(|panel| *panel == Panel::Lag);
        }
        if !self.has_waiting_commits {
            deck.sort_by_key(|panel| *panel == Panel::Commits);
        }
        deck
    }

    /// Waiting commits matter more than any panel that the user hasn't asked for, except Patroni's countdown.
    fn front_panel(&self, deck: &[Panel]) -> Option<Panel> {
        if deck.contains(&self.view.focus) {
            return Some(self.view.focus);
        }

        let last = self.view.last_focused_panel(deck)?;
        let is_kept = last == Panel::Patroni || self.requested_panels().any(|panel| panel == last);
        if !is_kept && deck.contains(&Panel::Commits) && self.has_waiting_commits {
            Some(Panel::Commits)
        } else {
            Some(last)
        }
    }
}
