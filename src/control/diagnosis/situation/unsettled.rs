//! What keeps the state line from being green, although there is no fault and no finding. A finding needs a grace period,
//! and what a command in progress causes is none. The picture shows such things at once, and the line mustn't contradict
//! it.

use replab_cluster::nodes::watch::comparison::Comparison;
use replab_cluster::primaries::row_checks::RowCheck;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::work::loss_status::{Doubt, Loss};
use replab_cluster::{Cluster, Node};
use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;

use crate::Diagnoser;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unsettled {
    Starting(NodeName),
    NotResponding(NodeName),
    NotStreaming(NodeName),
    NotReceiving {
        subscriber: NodeName,
        publisher: NodeName,
    },
    RowsDiffer,
    ComparingRows,
    /// The primaries' rows may differ, and the lab can't tell.
    RowsUnknown(Doubt),
    ClientsHeldUp,
}

/// Whether the Rows panel shows different rows on the primaries of two groups.
pub(super) fn do_watched_primaries_differ(cluster: &Cluster) -> bool {
    let Some(watch) = &cluster.shared.watch else {
        return false;
    };
    if cluster.group_count() < 2 {
        return false;
    }

    let comparison = Comparison::of(cluster, watch);
    let mut cells = comparison
        .rows
        .iter()
        .flat_map(|row| row.cells.iter().zip(&comparison.servers));
    cells.any(|(cell, server)| cell.differs && server.node.accepts_writes())
}

impl Diagnoser<'_> {
    /// The first such thing in this group.
    pub(super) fn unsettled(self) -> Option<Unsettled> {
        let mut nodes = self.members();
        if let Some(found) = nodes.find_map(|node| self.unsettled_node(node)) {
            return Some(found);
        }

        let mut subscriptions = self.shared.drawn_subscriptions();
        if let Some(status) = subscriptions.find(|status| !status.state.is_healthy()) {
            return Some(Unsettled::NotReceiving {
                subscriber: status.subscriber.clone(),
                publisher: status.publisher.clone(),
            });
        }

        // A lesson may ask what became of a conflict's row.
        let row = self.shared.current_conflict_row();
        let is_row_marked = !self.shared.lesson.is_playing && row.is_some_and(|row| row.differs());
        if is_row_marked || !self.shared.differences.is_empty() {
            return Some(Unsettled::RowsDiffer);
        }
        if let Some(found) = self
            .shared
            .row_checks
            .iter()
            .find_map(|check| self.unsettled_pair(check))
        {
            return Some(found);
        }
        self.clients_state().is_held_up().then_some(Unsettled::ClientsHeldUp)
    }

    fn unsettled_pair(self, check: &RowCheck) -> Option<Unsettled> {
        match self.shared.loss_between(check.sides.each_ref())? {
            Loss::Lost(_) => Some(Unsettled::RowsDiffer),
            // A lesson may part them on purpose.
            Loss::Unknown(Doubt::NotSubscribed) if self.shared.lesson.is_playing => None,
            Loss::Unknown(doubt) => Some(Unsettled::RowsUnknown(doubt)),
            // The first comparison has no cause for concern.
            Loss::Counting => check.is_suspect.then_some(Unsettled::ComparingRows),
            Loss::Nothing(_) => None,
        }
    }

    fn unsettled_node(self, node: &Node) -> Option<Unsettled> {
        let name = || node.name.clone();
        let is_pending = self.pending_start_of(&node.name).is_some();
        let is_empty_machine = node.state == NodeState::Created && node.sample.is_none() && node.upstream.is_none();
        if is_empty_machine && !is_pending {
            return None;
        }
        if node.sample.is_none() || self.is_starting(node) {
            return Some(Unsettled::Starting(name()));
        }
        if !node.is_responding() {
            return Some(Unsettled::NotResponding(name()));
        }
        if !node.is_standby() || self.is_just_promoted(node) {
            return None;
        }

        let status = self.standby_status(node);
        let gets_wal = matches!(status.link, LinkStatus::Connected(_) | LinkStatus::Unseen) || status.from_archive;
        (!gets_wal).then(|| Unsettled::NotStreaming(name()))
    }
}
