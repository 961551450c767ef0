//! What the drawings show of a link: its state, its faults and its distance.

use ratatui::style::Style;
use replab_cluster::replication::status::LinkStatus;
use replab_data::NodeName;
use replab_data::network::links::{LinkEnd, LinkFaultKind};
use replab_lab::LabModel;

use crate::panels::topology::tree::NodeTree;
use crate::text::prose;
use crate::theme::Theme;

impl NodeTree<'_> {
    /// The state of a node's link to its upstream.
    pub(super) fn upstream_stream_state(&self, branch_index: usize) -> StreamState {
        let model = self.model;
        let node = self.node(branch_index);
        let Some(standby) = self.standby_status(branch_index) else {
            return StreamState::Gone;
        };

        match (&standby.link, &node.upstream) {
            (_, Some(up)) if model.is_link_cut(up, &node.name) => StreamState::Cut,
            (LinkStatus::Connected(_), _) => StreamState::Live {
                is_busy: !standby.idle && model.writer.pulse.commits > 0,
            },
            (LinkStatus::Unseen, None) => StreamState::Live { is_busy: false },
            (LinkStatus::LastKnown { .. }, _) => StreamState::Silent,
            _ => StreamState::Gone,
        }
    }

    /// Whether a node's link to its upstream has a fault.
    pub(super) fn has_upstream_link_fault(&self, branch_index: usize) -> bool {
        let node = self.node(branch_index);
        let links = &self.model.shared.links;
        let has_fault = |upstream: &NodeName| links.has_fault(&upstream.clone().into(), &node.name.clone().into());
        !links.is_healthy() && node.upstream.as_ref().is_some_and(has_fault)
    }

    /// What is wrong with a node's link to its upstream; else the distance, while the link is live.
    pub(super) fn upstream_link_label(&self, branch_index: usize, width: usize) -> Option<String> {
        let node = self.node(branch_index);
        let upper_end = LinkEnd::Node(node.upstream.clone()?);
        let lower_end = LinkEnd::Node(node.name.clone());
        let is_used = matches!(self.upstream_stream_state(branch_index), StreamState::Live { .. });
        link_annotation(self.model, &upper_end, &lower_end, width, is_used)
    }

    /// What is wrong between the clients and a node; else the distance, if they write to that node.
    pub(super) fn client_link_label(&self, branch_index: usize, width: usize) -> Option<String> {
        let name = &self.node(branch_index).name;
        let node_end = LinkEnd::Node(name.clone());
        let is_used = self.model.writer.writes_to(name);
        link_annotation(self.model, &LinkEnd::Client, &node_end, width, is_used)
    }
}

/// The state of a replication link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamState {
    /// Connected. It is busy while more than the heartbeat is written.
    Live {
        is_busy: bool,
    },
    /// Connected as far as is known, but silent.
    Silent,
    /// Cut by a command.
    Cut,
    Gone,
}

impl StreamState {
    pub(super) fn is_live(self) -> bool {
        matches!(self, Self::Live { .. })
    }

    pub(super) fn is_busy(self) -> bool {
        matches!(self, Self::Live { is_busy: true })
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Live { .. } | Self::Cut => "",
            Self::Silent => "silent",
            Self::Gone => "no link",
        }
    }

    pub(super) fn style(self, theme: &Theme) -> Style {
        match self {
            Self::Live { .. } => theme.good,
            Self::Silent => theme.warn,
            Self::Cut => theme.bad,
            Self::Gone => theme.dim,
        }
    }
}

/// The faults of a link; without any, its distance if it `is_used`.
pub(super) fn link_annotation(
    model: LabModel,
    upper_end: &LinkEnd,
    lower_end: &LinkEnd,
    width: usize,
    is_used: bool,
) -> Option<String> {
    let faults = describe_link_faults(model, upper_end, lower_end, width);
    if !faults.is_empty() {
        return Some(faults);
    }
    if !is_used {
        return None;
    }

    let distance = model.shared.regions.distance_between(upper_end, lower_end)?;
    Some(distance.to_string())
}

/// What is wrong with a link, worst first. A fault of one direction has an arrow: down from the upper end, or up to it.
/// With a cut, the others are shown only if all fit: they matter when the cut is healed.
fn describe_link_faults(model: LabModel, upper_end: &LinkEnd, lower_end: &LinkEnd, max_width: usize) -> String {
    let down = model.shared.links.direction_faults(upper_end, lower_end);
    let up = model.shared.links.direction_faults(lower_end, upper_end);

    let downward = down.active_faults_worst_first().map(|fault_kind| {
        let arrow = if up.has(fault_kind) { "" } else { "↓" };
        format!("{}{arrow}", fault_kind.badge_text())
    });
    let upward = up
        .active_faults_worst_first()
        .filter(|fault_kind| !down.has(*fault_kind))
        .map(|fault_kind| format!("{}↑", fault_kind.badge_text()));
    let text = downward.chain(upward).collect::<Vec<_>>().join(" + ");

    let is_cut = down.has(LinkFaultKind::Cut) && up.has(LinkFaultKind::Cut);
    if is_cut && prose::width(&text) > max_width {
        "cut".to_owned()
    } else {
        text
    }
}
