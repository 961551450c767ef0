//! Moves a group's subscriptions, in both directions, to its new primary.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use replab_data::nodes::sample::Role;
use replab_data::outcome::OpOutput;
use replab_data::primaries::ResolvedSubscription;
use replab_data::{Lsn, NodeName, lock_ignoring_poison};
use replab_pg::conf::{SYNC_SLOTS, Setting};
use replab_pg::control::Control;
use replab_pg::polling::Polling;
use replab_pg::sql;

use crate::polling::{POLL_INTERVAL, poll_until_true};
use crate::subscriptions::publisher_conninfo;
use crate::{ActionResult, Context, Failure, Operation, Result, link, session};

const WORKER_EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long [`spawn_slot_sync`] runs: a rejoining standby may have much to replay first.
const SYNC_TIMEOUT: Duration = Duration::from_mins(10);
/// Its polling interval: the slot sync worker polls five times a second.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The subscriptions to this node's group. Their publisher is this node, or one that it follows, perhaps through other
/// standbys.
fn subscription_names_to_group(lab: &Context, node: &NodeName) -> Vec<String> {
    // The limit ends the walk if the upstreams form a cycle.
    let max_nodes = lab.nodes().len() + 1;
    let upstreams = std::iter::successors(Some(node.clone()), |node| lab.upstream_of(node)).take(max_nodes);
    for upstream in upstreams {
        let published = lab.subscriptions.published_by(&upstream);
        if !published.is_empty() {
            return published.iter().map(|subscription| subscription.plan.name()).collect();
        }
    }
    Vec::new()
}

/// Creates the slots of other groups' subscriptions on a promoted standby before clients write there, so that
/// subscribers miss nothing.
pub(crate) async fn create_subscriber_slots(op: &Operation, node: &NodeName) -> Result<()> {
    let published = subscription_names_to_group(&op.lab, node);
    if !published.is_empty() {
        op.run_and_show_sql(node, sql::shared_rows::SKIP_ISSUED_KEYS).await?;
    }
    for name in published {
        create_missing_slot(op, node, &name).await?;
    }
    Ok(())
}

async fn create_missing_slot(op: &Operation, node: &NodeName, name: &str) -> Result<()> {
    let text = sql::create_logical_slot(name, op.lab.syncs_failover_slots());
    if !session::run_apart(&op.lab, node, &text).await?.is_empty() {
        op.steps.record_sql(node, text);
    }
    Ok(())
}

/// Drops the subscriptions' slots on a former primary: they would keep it from copying those of its new upstream.
pub(crate) async fn drop_subscriber_slots(lab: &Context, control: &Control) -> Result<()> {
    for subscription in lab.subscriptions.all() {
        control.execute(&sql::drop_slot(&subscription.plan.name())).await?;
    }
    Ok(())
}

/// Keeps a standby from copying slots until it has caught up ([`spawn_slot_sync`]); then its own setting is restored.
/// The slot sync worker waits for replay, and replay may wait for that worker's snapshot: for 30 seconds, where
/// catalogs have changed.
pub(crate) fn settings_with_slot_sync_paused(
    lab: &Context,
    node: &NodeName,
    mut settings: Vec<Setting>,
) -> Vec<Setting> {
    if lab.syncs_failover_slots() {
        let position = settings.iter().position(|setting| setting.name() == SYNC_SLOTS);
        let before = position.map(|index| settings.remove(index));
        if let Ok(paused) = Setting::new(SYNC_SLOTS, "off") {
            settings.push(paused);
        }
        lock_ignoring_poison(&lab.subscriptions.held_slot_sync).insert(node.clone(), before);
    }
    settings
}

/// A node's own settings without what [`settings_with_slot_sync_paused`] changed.
pub(crate) fn settings_without_sync_pause(lab: &Context, node: &NodeName, mut settings: Vec<Setting>) -> Vec<Setting> {
    if let Some(before) = lock_ignoring_poison(&lab.subscriptions.held_slot_sync).get(node) {
        settings.retain(|setting| setting.name() != SYNC_SLOTS);
        if let Some(setting) = before {
            settings.push(setting.clone());
        }
    }
    settings
}

/// Helps the standbys of a primary, in the background, to get copies of its slots that outlast a promotion.
pub(crate) fn spawn_slot_sync(lab: &Arc<Context>, primary: &NodeName) {
    if !lab.syncs_failover_slots() {
        return;
    }

    let lab = Arc::clone(lab);
    let primary = primary.clone();
    tokio::spawn(async move {
        let polling = Polling::new(SYNC_TIMEOUT, SYNC_POLL_INTERVAL);
        let mut goals = BTreeMap::new();
        while !lab.shutdown.is_cancelled() {
            match poll_slot_sync_complete(&lab, &primary, &mut goals).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(why) => tracing::debug!(%primary, %why, "its standbys have no copies of its slots yet"),
            }
            if !polling.retry().await {
                return;
            }
        }
    });
}

/// Lets standbys copy slots once they have replayed what the primary had when they were first seen here. True when all
/// have what they need.
async fn poll_slot_sync_complete(
    lab: &Context,
    primary: &NodeName,
    goals: &mut BTreeMap<NodeName, Option<Lsn>>,
) -> Result<bool> {
    let mut standbys = lab.nodes().clone();
    standbys.retain(|_, handle| handle.upstream.as_ref() == Some(primary));

    let control = lab.control_connection(primary)?;
    let wanted = subscription_names_to_group(lab, primary);
    let sample = control.sample().await?;
    if sample.role != Role::Primary {
        // Standbys copy slots only from a primary.
        return Ok(true);
    }

    let mut is_complete = true;
    for (name, standby) in standbys {
        let goal = goals.entry(name.clone()).or_insert(Some(sample.wal));
        // A standby that doesn't answer doesn't hold up the others.
        let slots = synced_slot_names(lab, &name, &standby.control, goal)
            .await
            .unwrap_or_default();
        is_complete &= slots.is_some_and(|slots| wanted.iter().all(|slot| slots.contains(slot)));
    }

    if !is_complete && !wanted.is_empty() {
        control.execute(sql::LOG_STANDBY_SNAPSHOT).await?;
    }
    Ok(is_complete)
}

/// The slots that a standby has copied, or None while it has not replayed up to `goal`. Once it has, this lets it start
/// copying, and sets `goal` to None.
async fn synced_slot_names(
    lab: &Context,
    name: &NodeName,
    standby: &Control,
    goal: &mut Option<Lsn>,
) -> Result<Option<Vec<String>>> {
    if goal.is_some() {
        if standby.sample().await?.replayed < *goal {
            return Ok(None);
        }

        let before = lock_ignoring_poison(&lab.subscriptions.held_slot_sync)
            .get(name)
            .cloned();
        if let Some(before) = before {
            standby
                .alter_system(SYNC_SLOTS, before.as_ref().map(Setting::value))
                .await?;
            lock_ignoring_poison(&lab.subscriptions.held_slot_sync).remove(name);
        }
        *goal = None;
    }
    Ok(Some(standby.query_column(sql::PERSISTENT_LOGICAL_SLOTS).await?))
}

/// Moves all subscriptions from and to a group to its new primary.
pub(crate) async fn reconnect_subscriptions(
    op: &Operation,
    node: &NodeName,
    subscriptions: &[ResolvedSubscription],
) -> ActionResult {
    let mut repointed = Vec::new();
    let mut missed = Vec::new();
    let mut recreated = std::mem::take(&mut *lock_ignoring_poison(&op.lab.subscriptions.moved_without_slot));
    for subscription in subscriptions {
        match repoint_creating_missing_slot(op, node, subscription).await {
            Ok(had_no_slot) => {
                repointed.push(subscription.clone());
                if had_no_slot {
                    recreated.push(subscription.plan.to.clone());
                }
            }
            Err(why) => missed.push((subscription.plan.name(), why.to_string())),
        }
    }

    spawn_slot_sync(&op.lab, node);
    Ok(OpOutput::Reconnected {
        moved: repointed,
        new_slots: recreated,
        missed,
    })
}

/// Moves subscribers from a former primary to its successor before the former one starts as a standby: that would send
/// them the successor's writes, and they would get them twice. A subscriber that doesn't answer now is moved with the
/// others ([`reconnect_subscriptions`]).
pub(crate) async fn move_subscribers(op: &Operation, old: &NodeName, node: &NodeName) {
    for subscription in op.lab.subscriptions.published_by(old) {
        let moved = ResolvedSubscription {
            publisher: node.clone(),
            ..subscription
        };
        match repoint_creating_missing_slot(op, node, &moved).await {
            Ok(true) => lock_ignoring_poison(&op.lab.subscriptions.moved_without_slot).push(moved.plan.to),
            Ok(false) => {}
            Err(why) => {
                tracing::debug!(subscription = moved.plan.name(), %why, "will be repointed to the new primary later");
                lock_ignoring_poison(&op.lab.subscriptions.missed_switchover).insert(moved.plan.name(), node.clone());
            }
        }
    }
}

/// Moves one subscription. True where its slot had to be created, now or at the promotion.
async fn repoint_creating_missing_slot(op: &Operation, node: &NodeName, moved: &ResolvedSubscription) -> Result<bool> {
    let lab = &op.lab;
    let ResolvedSubscription {
        plan,
        publisher,
        subscriber,
    } = moved;
    let name = plan.name();
    let is_moved = lab
        .subscriptions
        .published_by(publisher)
        .iter()
        .any(|kept| kept.plan == *plan);
    let mut recreated = false;

    // The other group may have a new primary, too: then the subscription is moved in that one's turn.
    if publisher == node || !is_moved {
        let control = lab.control_connection(publisher)?;
        create_missing_slot(op, publisher, &name).await?;
        recreated = !is_moved && !control.has_row(&sql::is_synced_slot(&name)).await?;

        let fork = control.fork_point(control.sample().await?.timeline).await?;
        // After a switchover, whatever the old primary has sent from beyond the fork is its successor's WAL.
        let has_same_history = lock_ignoring_poison(&lab.subscriptions.missed_switchover).get(&name) == Some(publisher);
        // Only once: a subscriber that is rewound twice receives duplicates.
        if !is_moved
            && !has_same_history
            && let Some(fork) = fork
        {
            rewind_replication_origin(op, subscriber, &name, fork).await?;
        }
    }

    let conninfo = publisher_conninfo(lab, moved).await?;
    op.run_apart_and_show_sql(subscriber, &sql::set_subscription_conninfo(&name, &conninfo))
        .await?;
    session::run_apart(lab, subscriber, &sql::enable_subscription(&name, true)).await?;
    lock_ignoring_poison(&lab.subscriptions.missed_switchover).remove(&name);

    if let Some(kept) = lock_ignoring_poison(&lab.subscriptions.placed)
        .iter_mut()
        .find(|kept| kept.plan == *plan)
        && kept != moved
    {
        link::remove_link(lab, &kept.subscriber, &kept.publisher);
        kept.clone_from(moved);
    }
    Ok(recreated)
}

/// Rewinds a subscriber's origin to `fork`, if it has received more of the old primary's WAL than the new one has. It
/// asks for changes from an LSN on, and past the fork the same LSN is a different position in the new history: it would
/// miss that much of the new writes.
async fn rewind_replication_origin(op: &Operation, subscriber: &NodeName, name: &str, fork: Lsn) -> Result<()> {
    // The subscription is stopped first: a running worker could still advance the origin.
    let control = op.lab.control_connection(subscriber)?;
    session::run_apart(&op.lab, subscriber, &sql::enable_subscription(name, false)).await?;
    let has_ended = || async { control.has_row(&sql::terminate_worker(name)).await.map(|runs| !runs) };
    if !poll_until_true(WORKER_EXIT_TIMEOUT, POLL_INTERVAL, has_ended).await? {
        return Err(Failure::Other(format!(
            "the worker for {name} on {subscriber} won't stop"
        )));
    }

    if control.has_row(&sql::subscription_passed_lsn(name, fork)).await? {
        op.run_and_show_sql(subscriber, &sql::rewind_origin(name, fork)).await?;
    }
    Ok(())
}
