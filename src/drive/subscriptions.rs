//! Makes and ends subscriptions between groups: slots, then subscriptions, then the wait until they stream.

pub mod ddl;
pub mod failover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use crate::drive::member::standby::{self, ASK_EVERY, STREAM_LIMIT};
use crate::drive::subscriptions::failover::conninfo;
use crate::drive::{Context, Done, Failure, Steps, link};
use crate::model::lab::messages::Happened;
use crate::model::nodes::topology::{Subscription, Topology};
use crate::model::primaries::shared_rows::Settling;
use crate::model::primaries::subscriptions::PlacedSubscription;
use crate::model::{Lsn, NodeName};
use crate::pg::conf::{self, PASSFILE, Upstream};
use crate::pg::sql;
use crate::runtime::{Nodes, Place};

/// A subscription, and the primaries at its ends.
struct Way<'a> {
    plan: &'a Subscription,
    publisher: &'a NodeName,
    subscriber: &'a NodeName,
}

impl<'a> Way<'a> {
    fn of(subscription: &'a PlacedSubscription) -> Self {
        Self { plan: &subscription.plan, publisher: &subscription.publisher, subscriber: &subscription.subscriber }
    }
}

/// Makes all subscriptions of a topology. Nothing has been written yet, so there are no rows to copy.
pub async fn join<R: Nodes>(lab: &Arc<Context<R>>, topology: &Topology, steps: &mut Steps) -> Result<(), Failure> {
    let way = |plan| -> Option<Way<'_>> {
        let plan: &Subscription = plan;
        Some(Way { plan, publisher: topology.primary_of(&plan.from)?, subscriber: topology.primary_of(&plan.to)? })
    };
    let ways: Vec<Way<'_>> = topology.subscriptions.iter().filter_map(way).collect();
    let kept = ways.iter().map(|way| (way.plan.clone(), way.publisher.clone(), way.subscriber.clone()));
    *lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner) = kept.collect();
    if ways.is_empty() {
        return Ok(());
    }
    lab.phase(None, "joining the groups").await;
    connect(lab, &ways, steps).await
}

async fn connect<R: Nodes>(lab: &Arc<Context<R>>, ways: &[Way<'_>], steps: &mut Steps) -> Result<(), Failure> {
    for way in ways {
        lab.name_slot(way.plan.name());
    }
    run_stage(lab, ways, Stage::Slots).await?;
    run_stage(lab, ways, Stage::Subscriptions).await?;
    for way in ways {
        let synced = lab.copies_slots();
        steps.sql(way.publisher, sql::create_logical_slot(&way.plan.name(), synced));
        steps.sql(way.subscriber, sql::create_subscription(&way.plan.name(), "...", way.plan.origin(), synced));
    }
    run_stage(lab, ways, Stage::Streams).await
}

/// Makes subscriptions between groups that already run.
pub async fn join_now<R: Nodes>(
    lab: &Arc<Context<R>>,
    placed: &[PlacedSubscription],
    settling: Settling,
    steps: &mut Steps,
) -> Done {
    for subscription in placed {
        // An old slot would send old changes.
        standby::drop_slot(&lab.control(&subscription.publisher)?, &subscription.plan.name()).await?;
    }
    let ends: BTreeSet<NodeName> = placed
        .iter()
        .flat_map(|subscription| [subscription.publisher.clone(), subscription.subscriber.clone()])
        .collect();
    crate::drive::shared_rows::settle(lab, &ends.into_iter().collect::<Vec<_>>(), settling, steps).await?;
    if let Err(failure) = connect(lab, &placed.iter().map(Way::of).collect::<Vec<_>>(), steps).await {
        // A slot without its subscription would keep WAL for ever.
        for subscription in placed {
            drop(drop_subscription(lab, subscription, steps).await);
        }
        return Err(failure);
    }
    let kept = placed.iter().map(|subscription| {
        (subscription.plan.clone(), subscription.publisher.clone(), subscription.subscriber.clone())
    });
    lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner).extend(kept);
    for subscription in placed {
        failover::ripen(lab, &subscription.publisher);
    }
    Ok(Happened::Plain)
}

/// Ends subscriptions. A server that doesn't answer holds up nothing: what is left there is reported, and can be ended later.
pub async fn leave<R: Nodes>(lab: &Arc<Context<R>>, placed: &[PlacedSubscription], steps: &mut Steps) -> Done {
    let mut missed = Vec::new();
    for subscription in placed {
        let name = subscription.plan.name();
        let left = drop_subscription(lab, subscription, steps).await;
        if left.is_empty() {
            lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner).retain(|(plan, ..)| plan.name() != name);
        }
        missed.extend(left.into_iter().map(|Failure(why)| (name.clone(), why)));
    }
    let kept = lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let ends: BTreeSet<&NodeName> =
        placed.iter().flat_map(|subscription| [&subscription.publisher, &subscription.subscriber]).collect();
    for node in ends.into_iter().filter(|node| !kept.iter().any(|(_, from, to)| from == *node || to == *node)) {
        // A server without subscriptions has no conflicts to settle.
        drop(crate::drive::shared_rows::settle(lab, std::slice::from_ref(node), Settling::Off, steps).await);
    }
    Ok(Happened::Reconnected { led: Vec::new(), anew: Vec::new(), missed })
}

/// Ends a subscription without asking its publisher, which may be gone, and then drops its slot.
async fn drop_subscription<R: Nodes>(
    lab: &Arc<Context<R>>,
    subscription: &PlacedSubscription,
    steps: &mut Steps,
) -> Vec<Failure> {
    let PlacedSubscription { plan, publisher, subscriber } = subscription;
    let name = plan.name();
    let dropped = async {
        steps.sql(subscriber, sql::end_subscription(&name));
        Ok::<_, Failure>(lab.control(subscriber)?.end_subscription(&name).await?)
    };
    let dropped = dropped.await.map_err(|Failure(why)| Failure(format!("{subscriber} still has {name}: {why}")));
    link::drop_link(lab, subscriber, publisher);
    steps.sql(publisher, sql::drop_slot(&name));
    let freed = async { standby::drop_slot(&lab.control(publisher)?, &name).await };
    let freed = freed.await.map_err(|Failure(why)| Failure(format!("{publisher} still keeps WAL for {name}: {why}")));
    [dropped, freed].into_iter().filter_map(Result::err).collect()
}

impl<R: Nodes> Context<R> {
    /// The subscriptions to this node: the subscriber and the subscription's name.
    pub(super) fn ways_from(&self, publisher: &NodeName) -> Vec<(NodeName, String)> {
        let all = self.subscriptions.lock().unwrap_or_else(PoisonError::into_inner);
        let own = all.iter().filter(|(_, from, _)| from == publisher);
        own.map(|(plan, _, subscriber)| (subscriber.clone(), plan.name())).collect()
    }
}

/// Each stage is done for all subscriptions before the next one begins.
#[derive(Clone, Copy)]
enum Stage {
    Slots,
    Subscriptions,
    Streams,
}

/// Works at once on different servers, and one after another on the same: a new slot waits for the transactions that run there.
async fn run_stage<R: Nodes>(lab: &Arc<Context<R>>, ways: &[Way<'_>], stage: Stage) -> Result<(), Failure> {
    let mut servers: BTreeMap<&NodeName, Vec<&Way<'_>>> = BTreeMap::new();
    for way in ways {
        let server = if matches!(stage, Stage::Subscriptions) { way.subscriber } else { way.publisher };
        servers.entry(server).or_default().push(way);
    }
    try_join_all(servers.into_values().map(|ways| in_turn(lab, ways, stage))).await.map(drop)
}

async fn in_turn<R: Nodes>(lab: &Arc<Context<R>>, ways: Vec<&Way<'_>>, stage: Stage) -> Result<(), Failure> {
    for way in ways {
        match stage {
            Stage::Slots => {
                let control = lab.control(way.publisher)?.patient();
                control.execute(&sql::create_logical_slot(&way.plan.name(), lab.copies_slots())).await?;
            }
            Stage::Subscriptions => subscribe(lab, way).await?,
            Stage::Streams => until_streamed(lab, way).await?,
        }
    }
    Ok(())
}

async fn subscribe<R: Nodes>(lab: &Arc<Context<R>>, way: &Way<'_>) -> Result<(), Failure> {
    let conninfo = conninfo(lab, way.publisher, way.subscriber).await?;
    let text = sql::create_subscription(&way.plan.name(), &conninfo, way.plan.origin(), lab.copies_slots());
    Ok(lab.control(way.subscriber)?.patient().execute(&text).await?)
}

/// Makes a subscription skip a transaction that it can't apply.
pub async fn skip<R: Nodes>(lab: &Arc<Context<R>>, name: &str, node: &NodeName, end: Lsn, steps: &mut Steps) -> Done {
    lab.execute(node, &sql::skip_transaction(name, end), steps).await?;
    let control = lab.control(node)?;
    // `disable_on_error` may have disabled it.
    control.execute(&sql::enable_subscription(name, true)).await?;
    let began = Instant::now();
    while !control.has_row(&sql::has_skipped(name)).await? {
        if began.elapsed() >= STREAM_LIMIT {
            let limit = STREAM_LIMIT.as_secs();
            return Err(Failure(format!("{node} has not skipped the transaction after {limit} s; its log says why")));
        }
        sleep(ASK_EVERY).await;
    }
    Ok(Happened::Plain)
}

/// Sets whether subscriptions are disabled when a change can't be applied, or try again.
pub async fn disable_on_error<R: Nodes>(
    lab: &Arc<Context<R>>,
    placed: &[PlacedSubscription],
    on: bool,
    steps: &mut Steps,
) -> Done {
    for PlacedSubscription { plan, subscriber, .. } in placed {
        lab.execute(subscriber, &sql::disable_on_error(&plan.name(), on), steps).await?;
    }
    Ok(Happened::Plain)
}

async fn until_streamed<R: Nodes>(lab: &Arc<Context<R>>, way: &Way<'_>) -> Result<(), Failure> {
    let (control, name, began) = (lab.control(way.publisher)?, way.plan.name(), Instant::now());
    while !control.texts(sql::STREAMING).await?.contains(&name) {
        if began.elapsed() >= STREAM_LIMIT {
            let (from, to, limit) = (way.publisher, way.subscriber, STREAM_LIMIT.as_secs());
            return Err(Failure(format!("{to} gets nothing of what {from} writes after {limit} s; its log says why")));
        }
        sleep(ASK_EVERY).await;
    }
    Ok(())
}

/// Connects each subscription directly to its publisher, because the relays are about to end. Gives a line for each that failed.
pub async fn straighten<R: Nodes>(lab: &Context<R>) -> Vec<String> {
    let ways = lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let mut lines = Vec::new();
    for (plan, publisher, subscriber) in ways {
        let told = async {
            let (host, port) = lab.runtime.direct_address(&publisher).await?;
            let passfile = lab.runtime.path(&subscriber, &Place::Private(PASSFILE.to_owned()));
            let conninfo = conf::subscription_conninfo(&Upstream { host, port, slot: None }, &passfile);
            Ok::<_, Failure>(lab.control(&subscriber)?.execute(&sql::move_subscription(&plan.name(), &conninfo)).await?)
        };
        if let Err(Failure(why)) = told.await {
            lines.push(format!(
                "{subscriber} could not be told where {publisher} is, and gets nothing more of it: {why}"
            ));
        }
    }
    lines
}
