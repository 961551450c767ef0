//! Moves a group's subscriptions, in both directions, to its new primary.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::{Context, Done, Failure, Handle, Steps, link};
use crate::model::lab::messages::Happened;
use crate::model::nodes::sample::Role;
use crate::model::primaries::subscriptions::PlacedSubscription;
use crate::model::{Lsn, NodeName};
use crate::pg::conf::{self, PASSFILE, Setting};
use crate::pg::control::Control;
use crate::pg::sql;
use crate::runtime::{Nodes, Place};

/// PostgreSQL doesn't report when a subscription's worker has ended: the lab looks this often.
const ASK_EVERY: Duration = Duration::from_millis(5);
const WORKER_LIMIT: Duration = Duration::from_secs(5);
/// How long [`ripen`] works: a standby that comes back may have much to replay first.
const RIPE_LIMIT: Duration = Duration::from_mins(10);
/// How often it looks: the worker that copies slots looks five times a second.
const RIPEN_EVERY: Duration = Duration::from_millis(250);

pub(crate) async fn conninfo<R: Nodes>(
    lab: &Arc<Context<R>>,
    publisher: &NodeName,
    subscriber: &NodeName,
) -> Result<String, Failure> {
    let from = link::link(lab, subscriber, publisher).await?;
    let passfile = lab.runtime.path(subscriber, &Place::Private(PASSFILE.to_owned()));
    Ok(conf::subscription_conninfo(&from, &passfile))
}

/// The subscriptions to this node's group. Their publisher is this node, or one that it follows, perhaps through other standbys.
fn published<R: Nodes>(lab: &Context<R>, node: &NodeName) -> Vec<String> {
    let ways = lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let (mut at, count) = (Some(node.clone()), lab.nodes().len());
    for _ in 0..=count {
        let Some(here) = at else { break };
        let names: Vec<String> =
            ways.iter().filter(|(_, from, _)| *from == here).map(|(plan, ..)| plan.name()).collect();
        if !names.is_empty() {
            return names;
        }
        at = lab.nodes().get(&here).and_then(|handle| handle.upstream.clone());
    }
    Vec::new()
}

/// Makes the slots of other groups' subscriptions on a promoted standby before clients write there, so that subscribers miss nothing.
pub async fn take_slots<R: Nodes>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Result<(), Failure> {
    let (synced, published) = (lab.copies_slots(), published(lab, node));
    if !published.is_empty() {
        lab.execute(node, sql::shared_rows::LEAVE_KEYS_OUT, steps).await?;
    }
    for name in published {
        let text = sql::create_logical_slot(&name, synced);
        if lab.control(node)?.patient().has_row(&text).await? {
            steps.sql(node, text);
        }
    }
    Ok(())
}

/// Drops the subscriptions' slots on a former primary: they would keep it from copying those of its new upstream.
pub async fn forget_slots<R: Nodes>(lab: &Context<R>, node: &NodeName) -> Result<(), Failure> {
    let control = lab.control(node)?;
    let ways = lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner).clone();
    for (plan, ..) in ways {
        control.execute(&sql::drop_slot(&plan.name())).await?;
    }
    Ok(())
}

/// Helps the standbys of a primary, in the background, to get copies of its slots that outlast a promotion.
pub fn ripen<R: Nodes>(lab: &Arc<Context<R>>, primary: &NodeName) {
    if !lab.copies_slots() {
        return;
    }
    let (lab, primary) = (Arc::clone(lab), primary.clone());
    tokio::spawn(async move {
        let (end, mut goals) = (Instant::now() + RIPE_LIMIT, BTreeMap::new());
        while Instant::now() < end && !lab.end.is_cancelled() {
            match ripen_once(&lab, &primary, &mut goals).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(Failure(why)) => tracing::debug!(%primary, %why, "its standbys have no copies of its slots yet"),
            }
            sleep(RIPEN_EVERY).await;
        }
    });
}

/// Lets standbys copy slots once they have replayed what the primary had when they were first seen here. True when all have what they need.
async fn ripen_once<R: Nodes>(
    lab: &Arc<Context<R>>,
    primary: &NodeName,
    goals: &mut BTreeMap<NodeName, Option<Lsn>>,
) -> Result<bool, Failure> {
    let follows = |(name, handle): (&NodeName, &Handle)| {
        (handle.upstream.as_ref() == Some(primary)).then(|| (name.clone(), handle.control.clone()))
    };
    let standbys: Vec<(NodeName, Control)> = lab.nodes().iter().filter_map(follows).collect();
    let (control, wanted) = (lab.control(primary)?, published(lab, primary));
    let now = control.sample().await?;
    if now.role != Role::Primary {
        // Standbys copy slots only from a primary.
        return Ok(true);
    }
    let mut all = true;
    for (name, standby) in standbys {
        let goal = goals.entry(name.clone()).or_insert(Some(now.wal));
        // A standby that doesn't answer doesn't hold up the others.
        let slots = copied(lab, &name, &standby, goal).await.unwrap_or_default();
        all &= slots.is_some_and(|slots| wanted.iter().all(|slot| slots.contains(slot)));
    }
    if !all && !wanted.is_empty() {
        control.execute(sql::LOG_RUNNING).await?;
    }
    Ok(all)
}

/// The slots that a standby has copied. It may begin to copy once it has replayed up to `goal`, which is None from then on.
async fn copied<R: Nodes>(
    lab: &Context<R>,
    name: &NodeName,
    standby: &Control,
    goal: &mut Option<Lsn>,
) -> Result<Option<Vec<String>>, Failure> {
    if let Some(goal_at) = *goal {
        if standby.sample().await?.replayed.is_none_or(|at| at < goal_at) {
            return Ok(None);
        }
        let held = || lab.held_copying.lock().unwrap_or_else(PoisonError::into_inner);
        let before = held().get(name).cloned();
        if let Some(before) = before {
            standby.alter_system(conf::SYNC_SLOTS, before.as_ref().map(Setting::value)).await?;
            held().remove(name);
        }
        *goal = None;
    }
    Ok(Some(standby.texts(sql::RIPE_SLOTS).await?))
}

/// Moves all subscriptions from and to a group to its new primary.
pub async fn reconnect<R: Nodes>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    placed: &[PlacedSubscription],
    steps: &mut Steps,
) -> Done {
    let (mut led, mut missed) = (Vec::new(), Vec::new());
    let mut anew = std::mem::take(&mut *lab.led_anew.lock().unwrap_or_else(PoisonError::into_inner));
    for subscription in placed {
        match repoint_subscription(lab, node, subscription, steps).await {
            Ok(had_no_slot) => {
                led.push(subscription.clone());
                anew.extend(had_no_slot.then(|| subscription.plan.to.clone()));
            }
            Err(Failure(why)) => missed.push((subscription.plan.name(), why)),
        }
    }
    ripen(lab, node);
    Ok(Happened::Reconnected { led, anew, missed })
}

/// Moves subscribers from a former primary to its successor before the former one starts as a standby: that would send them the
/// successor's writes, and they would get them twice. A subscriber that doesn't answer now is moved with the others ([`reconnect`]).
pub async fn lead_away<R: Nodes>(lab: &Arc<Context<R>>, old: &NodeName, node: &NodeName) {
    let ways = lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner).clone();
    for (plan, _, subscriber) in ways.into_iter().filter(|(_, from, _)| from == old) {
        let subscription = PlacedSubscription { plan, publisher: node.clone(), subscriber };
        match repoint_subscription(lab, node, &subscription, &mut Steps::new(lab.runtime.containers())).await {
            Ok(true) => lab.led_anew.lock().unwrap_or_else(PoisonError::into_inner).push(subscription.plan.to),
            Ok(false) => {}
            Err(Failure(why)) => {
                tracing::debug!(subscription = subscription.plan.name(), %why, "it is led to the new primary later");
            }
        }
    }
}

/// Moves one subscription. True where its slot had to be made, now or at the promotion.
async fn repoint_subscription<R: Nodes>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    subscription: &PlacedSubscription,
    steps: &mut Steps,
) -> Result<bool, Failure> {
    let PlacedSubscription { plan, publisher, subscriber } = subscription;
    let (name, there) = (plan.name(), lab.control(subscriber)?);
    let is_led = {
        let all = lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().any(|(kept, from, _)| kept == plan && from == publisher)
    };
    let mut anew = false;
    // The other group may have a new primary, too: then the subscription is moved in that one's turn.
    if publisher == node || !is_led {
        let control = lab.control(publisher)?;
        let text = sql::create_logical_slot(&name, lab.copies_slots());
        if control.patient().has_row(&text).await? {
            steps.sql(publisher, text);
        }
        anew = !is_led && !control.has_row(&sql::is_copy(&name)).await?;
        let fork = control.fork_point(control.sample().await?.timeline).await?;
        // Only once: a subscriber that is turned back a second time gets again what it has.
        if let Some(fork) = fork.filter(|_| !is_led) {
            turn_back(lab, subscriber, &name, fork, steps).await?;
        }
    }
    let conninfo = conninfo(lab, publisher, subscriber).await?;
    lab.execute(subscriber, &sql::move_subscription(&name, &conninfo), steps).await?;
    there.execute(&sql::enable_subscription(&name, true)).await?;
    let mut all = lab.subscriptions.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(kept) = all.iter_mut().find(|(kept, ..)| kept == plan) {
        let old = std::mem::replace(kept, (plan.clone(), publisher.clone(), subscriber.clone()));
        if (&old.1, &old.2) != (publisher, subscriber) {
            link::drop_link(lab, &old.2, &old.1);
        }
    }
    Ok(anew)
}

/// Turns a subscriber back to `fork`, if it has received more of the old primary's WAL than the new one has. It asks for changes
/// from an LSN on, and past the fork the same LSN is another place in the new history: it would miss that much of the new writes.
async fn turn_back<R: Nodes>(
    lab: &Context<R>,
    subscriber: &NodeName,
    name: &str,
    fork: Lsn,
    steps: &mut Steps,
) -> Result<(), Failure> {
    // A running worker may still advance.
    let control = lab.control(subscriber)?;
    control.execute(&sql::enable_subscription(name, false)).await?;
    let end = Instant::now() + WORKER_LIMIT;
    while control.has_row(&sql::end_worker(name)).await? {
        if Instant::now() >= end {
            return Err(Failure(format!("the worker of {name} on {subscriber} does not end")));
        }
        sleep(ASK_EVERY).await;
    }
    if !control.has_row(&sql::has_passed(name, fork)).await? {
        return Ok(());
    }
    lab.execute(subscriber, &sql::turn_back(name, fork), steps).await
}
