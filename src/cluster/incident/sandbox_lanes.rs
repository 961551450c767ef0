//! The lanes that only a sandbox's timeline has: the readers, the servers that receive nothing, and the rows that the
//! primaries share. Their changes begin no incident.

use replab_data::NodeName;

use crate::Model;
use crate::incident::IncidentLog;
use crate::incident::lanes::{Lane, LaneOwner, LaneState};
use crate::primaries::conflict_row::ConflictRow;
use crate::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use crate::work::stale_share::StaleShare;

impl IncidentLog {
    pub(super) fn follow_sandbox_lanes(&mut self, model: Model) {
        self.enter_sandbox_state(&LaneOwner::Readers, readers_state(model), None);

        let stopped: Vec<&SubscriptionStatus> = model
            .incoming_subscriptions()
            .filter(|status| has_stopped(status, model))
            .collect();
        for node in &model.nodes {
            let owner = LaneOwner::Node(node.name.clone());
            let looks_healthy = self.state_of(&owner) == LaneState::Standby;
            let own: Vec<_> = stopped.iter().filter(|status| status.subscriber == node.name).collect();
            let (state, source) = match own[..] {
                [] if looks_healthy && model.gets_no_wal(node) => (LaneState::NotReceiving, node.upstream.as_ref()),
                [] => (LaneState::Absent, None),
                [only] => (LaneState::NotReceiving, Some(&only.publisher)),
                [_, _, ..] => (LaneState::NotReceiving, None),
            };
            self.enter_sandbox_state(&owner, state, source);
        }

        // The shared rows have one lane for the whole lab.
        let is_first_of_several_groups = model.number == 0 && model.group_name.is_some();
        if is_first_of_several_groups {
            self.enter_sandbox_state(&LaneOwner::Rows, rows_state(model), None);
        }
    }

    fn enter_sandbox_state(&mut self, owner: &LaneOwner, state: LaneState, peer: Option<&NodeName>) {
        if let Some(lane) = self.sandbox_lanes.iter_mut().find(|lane| lane.owner == *owner) {
            lane.enter(self.now, state, peer);
        } else if state != LaneState::Absent {
            let mut lane = Lane {
                owner: owner.clone(),
                spans: Vec::new(),
            };
            lane.enter(self.now, state, peer);
            self.sandbox_lanes.push(lane);
        }
    }
}

fn readers_state(model: Model) -> LaneState {
    match model.readers.last_seconds.share() {
        Some(StaleShare::None) => LaneState::FreshReads,
        Some(StaleShare::Few) => LaneState::FewStaleReads,
        Some(_) => LaneState::StaleReads,
        None if model.readers.totals_by_node.is_empty() => LaneState::Absent,
        None => LaneState::NoAnswer,
    }
}

/// A subscription that is only late is in the lag graph, and a publisher that is down has a lane of its own.
fn has_stopped(status: &SubscriptionStatus, model: Model) -> bool {
    match status.state {
        SubscriptionState::Unseen => false,
        _ if model.lacks_tables(status) => true,
        SubscriptionState::Failing | SubscriptionState::Disabled | SubscriptionState::Missing => true,
        SubscriptionState::Streaming
        | SubscriptionState::Connected
        | SubscriptionState::Copying
        | SubscriptionState::Silent
        | SubscriptionState::Idle => model.is_link_cut(&status.publisher, &status.subscriber),
    }
}

fn rows_state(model: Model) -> LaneState {
    let has_differing_row = model.shared.conflict_row.as_ref().is_some_and(ConflictRow::differs);
    if has_differing_row || !model.shared.differences.is_empty() {
        LaneState::RowsDiffer
    } else {
        LaneState::Absent
    }
}
