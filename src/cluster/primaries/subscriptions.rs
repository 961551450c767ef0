//! Subscriptions between groups. The heartbeat shows how late one is, as it is published too: the newest beat
//! that is visible at the subscriber is as old as the last change that has surely arrived. WAL positions
//! don't show that: they move with what isn't published, too. `subscription_status` keeps the statuses up to date.

use replab_data::nodes::topology::{GroupName, Subscription};
use replab_data::{Lsn, NodeName, Stamp, worded};
use serde::{Deserialize, Serialize};

use crate::{Model, Shared};

/// A subscription that has been silent for less than this may only be late.
const BRIEFLY_LATE_MS: u64 = 3_000;

worded! {
    /// The state of a subscription.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub enum SubscriptionState {
        /// Not known yet, or no longer: the subscriber doesn't answer.
        #[default]
        Unseen = "unknown",
        Streaming = "streaming",
        /// Its worker is connected; without a heartbeat nothing more is known.
        Connected = "connected",
        /// It copies the existing rows of a table.
        Copying = "copying",
        /// Nothing new arrives.
        Silent = "silent",
        /// A change can't be applied: PostgreSQL keeps retrying, and holds all later ones back.
        Failing = "fails",
        /// It has no worker.
        Idle = "no worker",
        Disabled = "disabled",
        /// The subscriber doesn't have it.
        Missing = "missing",
    }
}

impl SubscriptionState {
    /// Whether writes at one end can be relied on to reach the other.
    pub fn is_healthy(self) -> bool {
        matches!(self, Self::Streaming | Self::Connected)
    }
}

/// A subscription of one group to another, and its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionStatus {
    /// The group that publishes.
    pub from: GroupName,
    /// The group that subscribes.
    pub to: GroupName,
    pub publisher: NodeName,
    pub subscriber: NodeName,
    pub state: SubscriptionState,
    /// Whether the publisher's server is stopped or killed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub publisher_is_down: bool,
    /// When `state` last changed.
    pub since: Stamp,
    /// Age of the newest change that has arrived, in microseconds; None if that can't be known.
    pub age_us: Option<u64>,
    /// How late changes arrive, in microseconds: `age_us` without the time between two beats, or since the last sample.
    pub lag_us: Option<u64>,
    /// How often PostgreSQL counted an error: a change that couldn't be applied, or a publisher that went away.
    pub errors: u64,
    /// When an error was last counted.
    pub(crate) failed_at: Option<Stamp>,
    /// All conflicts that PostgreSQL counted: failed attempts, and those of the next two fields; None before
    /// PostgreSQL 18.
    pub conflicts: Option<u64>,
    /// Changes that PostgreSQL skipped, as their row isn't there.
    pub no_row: Option<u64>,
    /// Changes of rows that another server had written last. The writer of the change may have seen that.
    pub origin_differs: Option<u64>,
    /// When both ends were last asked to be read, and how many acknowledged writes hadn't arrived then.
    pub missing: Option<(Stamp, u64)>,
    /// The last error in the subscriber's log, while the subscription fails.
    pub last_error: Option<String>,
    /// Where the transaction ends that can't be applied, as the subscriber's log says.
    pub stuck_at: Option<Lsn>,
    /// The primaries of the publishing and of the subscribing group that the lab has repointed it to.
    pub repointed_to: [Option<NodeName>; 2],
}

impl SubscriptionStatus {
    /// The subscription's name in PostgreSQL.
    pub fn name(&self) -> String {
        Subscription {
            from: self.from.clone(),
            to: self.to.clone(),
            forwards: false,
        }
        .name()
    }

    /// Whether nothing arrives because the publisher is down. Its worker then keeps starting and ending, so `state`
    /// alternates.
    pub fn waits_for_publisher(&self) -> bool {
        use SubscriptionState::{Connected, Idle, Silent};
        self.publisher_is_down && matches!(self.state, Connected | Silent | Idle)
    }

    /// Whether changes arrive, or did until a moment ago. On a busy machine a single late heartbeat makes a
    /// subscription silent.
    pub fn is_delivering(&self, now: Stamp) -> bool {
        let is_briefly_late = self.state == SubscriptionState::Silent
            && !self.publisher_is_down
            && now.ms_since(self.since) < BRIEFLY_LATE_MS;
        self.state.is_healthy() || is_briefly_late
    }

    /// Whether it uses the link between these two nodes.
    pub fn uses_link_between(&self, a: &NodeName, b: &NodeName) -> bool {
        (&self.publisher, &self.subscriber) == (a, b) || (&self.publisher, &self.subscriber) == (b, a)
    }
}

impl Shared {
    /// The subscriptions between groups that the screen draws: the planned ones, then those that were created by hand.
    pub fn drawn_subscriptions(&self) -> impl Iterator<Item = &SubscriptionStatus> {
        self.subscription_status.iter().chain(&self.unplanned_status)
    }
}

impl<'a> Model<'a> {
    /// The subscriptions of this group to others.
    pub fn incoming_subscriptions(self) -> impl Iterator<Item = &'a SubscriptionStatus> {
        self.shared
            .subscription_status
            .iter()
            .filter(move |status| Some(&status.to) == self.group_name.as_ref())
    }

    /// The nodes that this group's nodes have links with, its own first. etcd counts as one.
    pub fn linked_nodes(self) -> Vec<&'a NodeName> {
        let mut nodes: Vec<&NodeName> = self.group.node_names().collect();
        nodes.extend(self.group.patroni.as_ref().map(|patroni| &patroni.etcd_name));
        for status in self.shared.drawn_subscriptions() {
            for (one, other) in [
                (&status.publisher, &status.subscriber),
                (&status.subscriber, &status.publisher),
            ] {
                if self.node(one).is_some() && !nodes.contains(&other) {
                    nodes.push(other);
                }
            }
        }
        nodes
    }
}
