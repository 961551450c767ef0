//! Creates and drops subscriptions between groups: first slots, then subscriptions, then waits for streaming.

pub mod ddl;
pub mod failover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use futures_util::future::try_join_all;

use crate::drive::member::standby::{STREAM_LIMIT, drop_slot};
use crate::drive::polling::{ASK_EVERY, until};
use crate::drive::{Context, Done, Failure, Operation, Result, link};
use crate::model::lab::messages::{Happened, Msg};
use crate::model::nodes::topology::{GroupName, Subscription, Topology};
use crate::model::primaries::shared_rows::Settling;
use crate::model::primaries::subscriptions::PlacedSubscription;
use crate::model::{Lsn, NodeName, locked};
use crate::pg::conf::{self, Setting};
use crate::pg::sql::{self, shared_rows};
use crate::runtime::Nodes;

/// What the lab keeps of the subscriptions between groups.
#[derive(Debug, Default)]
pub struct Subscriptions {
    placed: Mutex<Vec<PlacedSubscription>>,
    /// Subscribers that moved to a new primary without a slot for them, until that is reported.
    moved_without_slot: Mutex<Vec<GroupName>>,
    /// Standbys that may not copy slots yet, with their own setting from before ([`failover::sync_slots`]).
    held_slot_sync: Mutex<BTreeMap<NodeName, Option<Setting>>>,
}

impl Subscriptions {
    pub fn all(&self) -> Vec<PlacedSubscription> {
        locked(&self.placed).clone()
    }

    pub fn published_by(&self, publisher: &NodeName) -> Vec<PlacedSubscription> {
        self.all().into_iter().filter(|subscription| subscription.publisher == *publisher).collect()
    }
}

/// Creates all subscriptions of a topology. Nothing has been written yet, so there are no rows to copy.
pub async fn create_all(op: &Operation<impl Nodes>, topology: &Topology) -> Result<()> {
    let place = |plan: &Subscription| {
        let (publisher, subscriber) =
            (topology.primary_of(&plan.from)?.clone(), topology.primary_of(&plan.to)?.clone());
        Some(PlacedSubscription { plan: plan.clone(), publisher, subscriber })
    };
    let placed: Vec<PlacedSubscription> = topology.subscriptions.iter().filter_map(place).collect();
    locked(&op.lab.subscriptions.placed).clone_from(&placed);
    if placed.is_empty() {
        return Ok(());
    }
    op.lab.tell(Msg::Phase(None, "joining the groups".to_owned())).await;
    create(op, &placed).await
}

/// Creates subscriptions between running groups.
pub async fn join(op: &Operation<impl Nodes>, placed: &[PlacedSubscription], settling: Settling) -> Done {
    for PlacedSubscription { plan, publisher, .. } in placed {
        // An old slot would send old changes.
        drop_slot(&op.lab.control(publisher)?, &plan.name()).await?;
    }
    settle(op, &servers(placed), settling).await?;
    if let Err(failure) = create(op, placed).await {
        // A slot without its subscription would keep WAL for ever.
        for subscription in placed {
            drop_subscription(op, subscription).await;
        }
        return Err(failure);
    }
    locked(&op.lab.subscriptions.placed).extend_from_slice(placed);
    for subscription in placed {
        failover::sync_slots(&op.lab, &subscription.publisher);
    }
    Ok(Happened::Plain)
}

/// The servers at the ends of these subscriptions, each once.
fn servers(placed: &[PlacedSubscription]) -> Vec<NodeName> {
    let ends: BTreeSet<&NodeName> = placed.iter().flat_map(|one| [&one.publisher, &one.subscriber]).collect();
    ends.into_iter().cloned().collect()
}

async fn create(op: &Operation<impl Nodes>, placed: &[PlacedSubscription]) -> Result<()> {
    let (lab, synced) = (&op.lab, op.lab.copies_slots());
    locked(&lab.cluster.own_slots).extend(placed.iter().map(|one| one.plan.name()));
    for_all(placed, |one| &one.publisher, |one| create_slot(lab, one)).await?;
    for_all(placed, |one| &one.subscriber, |one| subscribe(lab, one)).await?;
    for PlacedSubscription { plan, publisher, subscriber } in placed {
        op.steps.sql(publisher, sql::create_logical_slot(&plan.name(), synced));
        op.steps.sql(subscriber, sql::create_subscription(&plan.name(), "...", plan.origin(), synced));
    }
    for_all(placed, |one| &one.publisher, |one| until_streaming(lab, one)).await
}

/// Runs concurrently across servers but sequentially on each: a new slot waits for running transactions.
async fn for_all<'a, F: Future<Output = Result<()>>>(
    placed: &'a [PlacedSubscription],
    server: fn(&PlacedSubscription) -> &NodeName,
    work: impl Fn(&'a PlacedSubscription) -> F,
) -> Result<()> {
    let mut servers: BTreeMap<&NodeName, Vec<F>> = BTreeMap::new();
    for subscription in placed {
        servers.entry(server(subscription)).or_default().push(work(subscription));
    }
    let in_turn = |works: Vec<F>| async {
        for work in works {
            work.await?;
        }
        Ok(())
    };
    try_join_all(servers.into_values().map(in_turn)).await.map(drop)
}

async fn create_slot(lab: &Context<impl Nodes>, subscription: &PlacedSubscription) -> Result<()> {
    let text = sql::create_logical_slot(&subscription.plan.name(), lab.copies_slots());
    Ok(lab.control(&subscription.publisher)?.patient().execute(&text).await?)
}

async fn subscribe(lab: &Context<impl Nodes>, subscription: &PlacedSubscription) -> Result<()> {
    let PlacedSubscription { plan, subscriber, .. } = subscription;
    let conninfo = conninfo(lab, subscription).await?;
    let text = sql::create_subscription(&plan.name(), &conninfo, plan.origin(), lab.copies_slots());
    Ok(lab.control(subscriber)?.patient().execute(&text).await?)
}

async fn conninfo(lab: &Context<impl Nodes>, subscription: &PlacedSubscription) -> Result<String> {
    let from = link::open(lab, &subscription.subscriber, &subscription.publisher).await?;
    Ok(conf::subscription_conninfo(&from, &lab.passfile(&subscription.subscriber)))
}

async fn until_streaming(lab: &Context<impl Nodes>, subscription: &PlacedSubscription) -> Result<()> {
    let PlacedSubscription { plan, publisher: from, subscriber: to } = subscription;
    let (control, names) = (lab.control(from)?, [plan.name()]);
    if !until(STREAM_LIMIT, ASK_EVERY, || control.streams_to(&names)).await? {
        let limit = STREAM_LIMIT.as_secs();
        return Err(Failure(format!("{to} has received no changes from {from} after {limit} s; its log says why")));
    }
    Ok(())
}

/// Drops subscriptions. An unresponsive server blocks nothing: leftovers are reported and can be dropped later.
pub async fn leave(op: &Operation<impl Nodes>, placed: &[PlacedSubscription]) -> Done {
    let mut missed = Vec::new();
    for subscription in placed {
        let name = subscription.plan.name();
        let left = drop_subscription(op, subscription).await;
        if left.is_empty() {
            locked(&op.lab.subscriptions.placed).retain(|kept| kept.plan.name() != name);
        }
        missed.extend(left.into_iter().map(|why| (name.clone(), why)));
    }
    let still_joined = servers(&op.lab.subscriptions.all());
    for node in servers(placed).into_iter().filter(|node| !still_joined.contains(node)) {
        // A server without subscriptions needs no conflict policy.
        drop(settle(op, &[node], Settling::Off).await);
    }
    Ok(Happened::Reconnected { led: Vec::new(), anew: Vec::new(), missed })
}

/// Drops a subscription without contacting its publisher, which may be gone, and then drops its slot. Says what is left, and why.
async fn drop_subscription(op: &Operation<impl Nodes>, subscription: &PlacedSubscription) -> Vec<String> {
    let PlacedSubscription { plan, publisher, subscriber } = subscription;
    let (name, mut left) = (plan.name(), Vec::new());
    op.steps.sql(subscriber, sql::end_subscription(&name));
    let dropped = async { Ok::<_, Failure>(op.lab.control(subscriber)?.end_subscription(&name).await?) };
    left.extend(dropped.await.err().map(|why| format!("{subscriber} still has {name}: {why}")));
    link::remove(&op.lab, subscriber, publisher);
    op.steps.sql(publisher, sql::drop_slot(&name));
    let freed = async { drop_slot(&op.lab.control(publisher)?, &name).await };
    left.extend(freed.await.err().map(|why| format!("{publisher} still keeps WAL for {name}: {why}")));
    left
}

/// Sets the conflict policy of these servers.
pub async fn settle(op: &Operation<impl Nodes>, nodes: &[NodeName], settling: Settling) -> Done {
    for node in nodes {
        op.execute(node, &shared_rows::settle(settling)).await?;
    }
    Ok(Happened::Plain)
}

/// Makes a subscription skip a transaction that it can't apply.
pub async fn skip(op: &Operation<impl Nodes>, name: &str, node: &NodeName, end: Lsn) -> Done {
    op.execute(node, &sql::skip_transaction(name, end)).await?;
    let (control, has_skipped) = (op.lab.control(node)?, sql::has_skipped(name));
    // `disable_on_error` may have disabled it.
    control.execute(&sql::enable_subscription(name, true)).await?;
    if !until(STREAM_LIMIT, ASK_EVERY, || control.has_row(&has_skipped)).await? {
        let limit = STREAM_LIMIT.as_secs();
        return Err(Failure(format!("{node} has not skipped the transaction after {limit} s; its log says why")));
    }
    Ok(Happened::Plain)
}

/// Sets whether subscriptions are disabled when a change can't be applied, or try again.
pub async fn disable_on_error(op: &Operation<impl Nodes>, placed: &[PlacedSubscription], on: bool) -> Done {
    for PlacedSubscription { plan, subscriber, .. } in placed {
        op.execute(subscriber, &sql::disable_on_error(&plan.name(), on)).await?;
    }
    Ok(Happened::Plain)
}
