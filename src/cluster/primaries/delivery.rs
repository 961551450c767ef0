//! Follows what each subscriber has confirmed to its publisher's slot.
//!
//! A publisher never sends a confirmed change again. So the subscriber's group loses such a row if it fails over to a
//! standby that doesn't have it yet, and a confirmed row that is missing will never arrive.

use replab_data::nodes::sample::SlotRow;
use replab_data::work::write_ids::{WriteIds, ids_union};
use replab_data::{Lsn, NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::primaries::subscriptions::SubscriptionStatus;
use crate::work::other_writers::WAL_WRITER_MS;
use crate::{Cluster, Model, Node};

/// How far a subscription has come in the WAL of its current publisher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    publisher: NodeName,
    /// The slot's `confirmed_flush_lsn`.
    confirmed: Lsn,
    /// The publisher's writes that it won't send again.
    pub(super) passed: WritesUntil,
    /// What replaces `passed`, once the subscriber has confirmed `next_end`.
    next: WritesUntil,
    /// A position in the WAL after all of `next`; None until a sample has shown one.
    next_end: Option<Lsn>,
}

/// The writes of a group's clients that had ended without an error at some time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WritesUntil {
    pub(crate) at: Stamp,
    pub(crate) ids: WriteIds,
}

impl WritesUntil {
    fn now(source: Model) -> Self {
        let ledger = &source.ledger;
        Self {
            at: source.shared.now,
            ids: ids_union(&ids_union(&ledger.acked, &ledger.warned), &ledger.unknown),
        }
    }
}

impl Delivery {
    fn advance(&mut self, source: Model, publisher: &Node) {
        let delay_ms = if source.ledger.had_unflushed_commits {
            WAL_WRITER_MS
        } else {
            0
        };
        if self.next_end.is_none()
            && publisher
                .sample_started_at()
                .is_some_and(|at| at.ms_since(self.next.at) > delay_ms)
        {
            self.next_end = publisher.sample.as_ref().map(|sample| sample.wal);
        }

        // A reading may not have seen what is confirmed while it runs.
        let is_being_read = source.shared.ops.values().any(|op| op.command == Some(Command::VERIFY));
        if !is_being_read && self.next_end.take_if(|end| *end <= self.confirmed).is_some() {
            self.passed = std::mem::replace(&mut self.next, WritesUntil::now(source));
        }
    }
}

/// Updates all deliveries from the publishers' last samples.
pub fn follow_deliveries(cluster: &mut Cluster) {
    let mut earlier = std::mem::take(&mut cluster.shared.deliveries);
    for index in 0..cluster.shared.subscriptions.len() {
        let plan = &cluster.shared.subscriptions[index];
        let name = plan.name();
        if let Some(from) = cluster.group_index_by_name(&plan.from)
            && let Some(to) = cluster.group_index_by_name(&plan.to)
            && let Some(delivery) = follow_delivery(cluster, &name, [from, to], earlier.remove(&name))
        {
            cluster.shared.deliveries.insert(name, delivery);
        }
    }
}

/// Adds the newly confirmed rows to the subscriber's writes. None while the publishing group's primary has no such slot.
fn follow_delivery(
    cluster: &mut Cluster,
    name: &str,
    [from, to]: [usize; 2],
    earlier: Option<Delivery>,
) -> Option<Delivery> {
    let source = cluster.group_at(from);
    let publisher = source.group.primary_node().filter(|node| node.is_primary())?;
    let confirmed = slot_named(publisher, name)?.confirmed?;
    let Some(mut delivery) = earlier.filter(|delivery| delivery.publisher == publisher.name) else {
        return Some(Delivery {
            publisher: publisher.name.clone(),
            confirmed,
            passed: WritesUntil::default(),
            next: WritesUntil::now(source),
            next_end: None,
        });
    };

    let before = std::mem::replace(&mut delivery.confirmed, confirmed);
    delivery.advance(source, publisher);
    if confirmed > before {
        let rows = source.ledger.acked_wal.own_writes_between(before, confirmed);
        let may_have_other_rows = source.ledger.acked_wal.has_local_uncounted_writes_after(before);
        cluster.groups[to]
            .ledger
            .acked_wal
            .record_incoming(rows, may_have_other_rows);
    }
    Some(delivery)
}

fn slot_named<'a>(node: &'a Node, name: &str) -> Option<&'a SlotRow> {
    node.sample.as_ref()?.slots.iter().find(|slot| slot.name == name)
}

impl<'a> Model<'a> {
    /// The subscriptions of other groups to this one.
    fn outgoing_subscriptions(self) -> impl Iterator<Item = &'a SubscriptionStatus> {
        let all = self.shared.subscription_status.iter();
        all.filter(move |status| Some(&status.from) == self.group_name.as_ref())
    }

    pub(super) fn delivery_to(self, subscriber: Model) -> Option<&'a Delivery> {
        let mut outgoing = self.outgoing_subscriptions();
        let status = outgoing.find(|status| Some(&status.to) == subscriber.group_name.as_ref())?;
        self.shared.deliveries.get(&status.name())
    }

    /// The position that each outgoing subscription has confirmed, with its name.
    pub(crate) fn confirmed_positions(self) -> impl Iterator<Item = (String, Lsn)> {
        self.outgoing_subscriptions().filter_map(move |status| {
            let name = status.name();
            let confirmed = self.shared.deliveries.get(&name)?.confirmed;
            Some((name, confirmed))
        })
    }

    /// The position after which another primary would miss rows if this standby were promoted, because the standby has
    /// no copy of that subscription's slot.
    pub(crate) fn oldest_position_without_slot(self, standby: &Node) -> Option<Lsn> {
        let has_copy = |name: &str| slot_named(standby, name).is_some_and(|slot| slot.copy == Some(true));
        let without_copy = self.confirmed_positions().filter(|(name, _)| !has_copy(name));
        without_copy.map(|(_, confirmed)| confirmed).min()
    }

    /// Whether the primary has a subscription whose commits don't wait for a standby, which is the default.
    pub fn has_asynchronous_subscription(self) -> bool {
        let mut subscriptions = self.primary_node().into_iter().flat_map(Node::subscriptions);
        subscriptions.any(|row| row.enabled && !row.waits_for_standbys)
    }

    /// Whether rows may arrive that no other group's ledger accounts for.
    pub(crate) fn has_uncounted_subscription(self) -> bool {
        let is_counted = |name: &str| {
            self.shared
                .subscriptions
                .iter()
                .any(|plan| !plan.forwards && plan.name() == name)
        };
        let mut subscriptions = self.primary_node().into_iter().flat_map(Node::subscriptions);
        subscriptions.any(|row| row.enabled && !is_counted(&row.name))
    }
}
