//! Creates and drops subscriptions between groups: first slots, then subscriptions, then waits for streaming.

pub(crate) mod ddl;
pub(crate) mod failover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use futures_util::future::try_join_all;
use replab_data::event::Event;
use replab_data::nodes::topology::{GroupName, Subscription, Topology};
use replab_data::outcome::OpOutput;
use replab_data::primaries::ResolvedSubscription;
use replab_data::primaries::shared_rows::{ConflictPolicy, ITEMS};
use replab_data::{Lsn, NodeName, lock_ignoring_poison};
use replab_pg::conf::{self, Setting};
use replab_pg::sql::{self, shared_rows, waits};
use tokio::time::Instant;

use crate::member::standby::{STREAM_TIMEOUT, drop_slot};
use crate::polling::{POLL_INTERVAL, poll_until_true};
use crate::session::{self, LOCK_PATIENCE, Session};
use crate::shared_rows::tables::read_tables;
use crate::{ActionResult, Context, Failure, Operation, Result, link};

/// What the lab keeps of the subscriptions between groups.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    placed: Mutex<Vec<ResolvedSubscription>>,
    /// Subscribers that moved to a new primary without a slot for them, until that is reported.
    moved_without_slot: Mutex<Vec<GroupName>>,
    /// The subscriptions that a switchover couldn't move, by name, with their new publisher.
    missed_switchover: Mutex<BTreeMap<String, NodeName>>,
    /// Standbys that may not copy slots yet, with their own setting from before ([`failover::spawn_slot_sync`]).
    held_slot_sync: Mutex<BTreeMap<NodeName, Option<Setting>>>,
}

impl Subscriptions {
    /// Forgets what a failover or a rejoin had yet to do when a reset cancelled it.
    pub(crate) fn forget_pending_changes(&self) {
        lock_ignoring_poison(&self.moved_without_slot).clear();
        lock_ignoring_poison(&self.missed_switchover).clear();
        lock_ignoring_poison(&self.held_slot_sync).clear();
    }

    pub(crate) fn all(&self) -> Vec<ResolvedSubscription> {
        lock_ignoring_poison(&self.placed).clone()
    }

    pub(crate) fn published_by(&self, publisher: &NodeName) -> Vec<ResolvedSubscription> {
        self.all()
            .into_iter()
            .filter(|subscription| subscription.publisher == *publisher)
            .collect()
    }
}

/// Creates all subscriptions of a topology. Nothing has been written yet, so there are no rows to copy.
pub(crate) async fn create_all(op: &Operation, topology: &Topology) -> Result<()> {
    let locate = |plan: &Subscription| {
        let publisher = topology.primary_of(&plan.from)?.clone();
        let subscriber = topology.primary_of(&plan.to)?.clone();
        Some(ResolvedSubscription {
            plan: plan.clone(),
            publisher,
            subscriber,
        })
    };
    let placed: Vec<ResolvedSubscription> = topology.subscriptions.iter().filter_map(locate).collect();
    lock_ignoring_poison(&op.lab.subscriptions.placed).clone_from(&placed);
    if placed.is_empty() {
        return Ok(());
    }

    op.lab
        .send_to_model(Event::Phase(None, "joining the groups".to_owned()))
        .await;
    create_slots_and_subscribe(op, &placed).await
}

/// Creates subscriptions between running groups.
pub(crate) async fn subscribe_running_groups(
    op: &Operation,
    subscriptions: &[ResolvedSubscription],
    policy: ConflictPolicy,
) -> ActionResult {
    for ResolvedSubscription { plan, publisher, .. } in subscriptions {
        // An old slot would send old changes.
        drop_slot(&op.lab.control_connection(publisher)?, &plan.name()).await?;
    }

    set_conflict_policy(op, &endpoint_nodes(subscriptions), policy).await?;
    if let Err(failure) = create_slots_and_subscribe(op, subscriptions).await {
        // A slot without its subscription would keep WAL for ever.
        for subscription in subscriptions {
            drop_and_list_leftovers(op, subscription).await;
        }
        return Err(failure);
    }

    lock_ignoring_poison(&op.lab.subscriptions.placed).extend_from_slice(subscriptions);
    for subscription in subscriptions {
        failover::spawn_slot_sync(&op.lab, &subscription.publisher);
    }

    Ok(OpOutput::Plain)
}

/// The servers at the ends of these subscriptions, each once.
fn endpoint_nodes(subscriptions: &[ResolvedSubscription]) -> Vec<NodeName> {
    let ends: BTreeSet<&NodeName> = subscriptions
        .iter()
        .flat_map(|one| [&one.publisher, &one.subscriber])
        .collect();
    ends.into_iter().cloned().collect()
}

async fn create_slots_and_subscribe(op: &Operation, subscriptions: &[ResolvedSubscription]) -> Result<()> {
    let lab = &op.lab;
    let synced = op.lab.syncs_failover_slots();
    lock_ignoring_poison(&lab.cluster.own_slots).extend(subscriptions.iter().map(|one| one.plan.name()));

    run_serially_per_server(subscriptions, |one| &one.publisher, |one| create_slot(lab, one)).await?;
    run_serially_per_server(subscriptions, |one| &one.subscriber, |one| subscribe(lab, one)).await?;

    for ResolvedSubscription {
        plan,
        publisher,
        subscriber,
    } in subscriptions
    {
        op.steps
            .record_sql(publisher, sql::create_logical_slot(&plan.name(), synced));
        op.steps.record_sql(
            subscriber,
            sql::create_subscription(&plan.name(), "...", plan.origin_option(), synced),
        );
    }

    run_serially_per_server(subscriptions, |one| &one.publisher, |one| wait_for_streaming(lab, one)).await
}

/// Runs concurrently across servers but sequentially on each: a new slot waits for running transactions.
async fn run_serially_per_server<'a, F: Future<Output = Result<()>>>(
    subscriptions: &'a [ResolvedSubscription],
    server: fn(&ResolvedSubscription) -> &NodeName,
    work: impl Fn(&'a ResolvedSubscription) -> F,
) -> Result<()> {
    let mut servers: BTreeMap<&NodeName, Vec<F>> = BTreeMap::new();
    for subscription in subscriptions {
        servers
            .entry(server(subscription))
            .or_default()
            .push(work(subscription));
    }

    let in_turn = |works: Vec<F>| async {
        for work in works {
            work.await?;
        }
        Ok(())
    };
    try_join_all(servers.into_values().map(in_turn)).await.map(drop)
}

async fn create_slot(lab: &Context, subscription: &ResolvedSubscription) -> Result<()> {
    let text = sql::create_logical_slot(&subscription.plan.name(), lab.syncs_failover_slots());
    session::run_apart(lab, &subscription.publisher, &text).await.map(drop)
}

async fn subscribe(lab: &Context, subscription: &ResolvedSubscription) -> Result<()> {
    let ResolvedSubscription { plan, subscriber, .. } = subscription;
    let conninfo = publisher_conninfo(lab, subscription).await?;
    let text = sql::create_subscription(
        &plan.name(),
        &conninfo,
        plan.origin_option(),
        lab.syncs_failover_slots(),
    );
    session::run_apart(lab, subscriber, &text).await.map(drop)
}

async fn publisher_conninfo(lab: &Context, subscription: &ResolvedSubscription) -> Result<String> {
    let from = link::open_link_to_upstream(lab, &subscription.subscriber, &subscription.publisher).await?;
    Ok(conf::subscription_conninfo(
        &from,
        &lab.passfile_path(&subscription.subscriber),
    ))
}

async fn wait_for_streaming(lab: &Context, subscription: &ResolvedSubscription) -> Result<()> {
    let ResolvedSubscription {
        plan,
        publisher: from,
        subscriber: to,
    } = subscription;
    let control = lab.control_connection(from)?;
    let names = [plan.name()];

    // A subscriber that can't apply its first change is connected too briefly to be seen streaming.
    let has_sent_changes = sql::has_sent_changes(&plan.name());
    let has_started = || async {
        if control.is_streaming_to_all(&names).await? {
            return Ok(true);
        }
        control.has_row(&has_sent_changes).await
    };

    if !poll_until_true(STREAM_TIMEOUT, POLL_INTERVAL, has_started).await? {
        let limit = STREAM_TIMEOUT.as_secs();
        return Err(Failure::Other(format!(
            "{to} has received no changes from {from} after {limit} s; its log says why"
        )));
    }
    Ok(())
}

/// Drops subscriptions. An unresponsive server blocks nothing: leftovers are reported and can be dropped later.
pub(crate) async fn drop_subscriptions(op: &Operation, subscriptions: &[ResolvedSubscription]) -> ActionResult {
    let mut missed = Vec::new();
    for subscription in subscriptions {
        let name = subscription.plan.name();
        let leftovers = drop_and_list_leftovers(op, subscription).await;
        if leftovers.is_empty() {
            lock_ignoring_poison(&op.lab.subscriptions.placed).retain(|kept| kept.plan.name() != name);
        }
        missed.extend(leftovers.into_iter().map(|why| (name.clone(), why)));
    }

    let still_joined = endpoint_nodes(&op.lab.subscriptions.all());
    for node in endpoint_nodes(subscriptions) {
        if !still_joined.contains(&node) {
            // A server without subscriptions needs no conflict policy.
            drop(set_conflict_policy(op, &[node], ConflictPolicy::Off).await);
        }
    }

    Ok(OpOutput::Reconnected {
        moved: Vec::new(),
        new_slots: Vec::new(),
        missed,
    })
}

/// Drops a subscription without contacting its publisher, which may be gone, and then drops its slot. Says what is
/// left, and why.
async fn drop_and_list_leftovers(op: &Operation, subscription: &ResolvedSubscription) -> Vec<String> {
    let ResolvedSubscription {
        plan,
        publisher,
        subscriber,
    } = subscription;
    let name = plan.name();
    let mut leftovers = Vec::new();

    op.steps
        .record_sql(subscriber, sql::drop_subscription(&name).join("; "));
    if let Err(why) = drop_subscription_if_exists(&op.lab, subscriber, &name).await {
        leftovers.push(format!("{subscriber} still has {name}: {why}"));
    }
    link::remove_link(&op.lab, subscriber, publisher);

    op.steps.record_sql(publisher, sql::drop_slot(&name));
    let slot_dropped = async { drop_slot(&op.lab.control_connection(publisher)?, &name).await };
    if let Err(why) = slot_dropped.await {
        leftovers.push(format!("{publisher} is still keeping WAL for {name}: {why}"));
    }
    leftovers
}

async fn drop_subscription_if_exists(lab: &Context, subscriber: &NodeName, name: &str) -> Result<()> {
    let exists = lab
        .control_connection(subscriber)?
        .has_row(&sql::has_subscription(name))
        .await?;
    if !exists {
        return Ok(());
    }

    let mut session = Session::open(lab, subscriber, false).await?;
    for statement in sql::drop_subscription(name) {
        session.query(&statement).await?;
    }
    Ok(())
}

/// Sets the conflict policy on all of these servers; if one of them refuses it, none gets it. Reports what their
/// publications leave out of the table that the policy applies to.
pub(crate) async fn set_conflict_policy(op: &Operation, nodes: &[NodeName], policy: ConflictPolicy) -> ActionResult {
    let text = shared_rows::set_conflict_policy(policy);
    let deadline = Instant::now() + LOCK_PATIENCE;
    let mut sessions = session::open_all(&op.lab, nodes, false, waits::SHORT_LOCK_TIMEOUT).await?;
    while let Err(failure) = session::query_all(&mut sessions, &format!("BEGIN; {text}")).await {
        // A session that has ended is rolled back too.
        drop(session::query_all(&mut sessions, "ROLLBACK").await);
        session::pause_if_locked(failure, deadline).await?;
    }
    session::query_all(&mut sessions, "COMMIT").await?;

    let mut unsent = BTreeSet::new();
    for session in &mut sessions {
        op.steps.record_sql(&session.node, &text);
        let Some(items) = read_tables(session).await?.remove(ITEMS) else {
            continue;
        };

        let columns = items.columns.iter().filter(|column| !column.is_sent);
        let mut omitted: Vec<String> = columns.map(|column| format!("the column {}", column.name)).collect();
        let sends_all_rows = items.is_published && items.filters.is_empty();
        if omitted.is_empty() && !sends_all_rows {
            omitted.push("some rows".to_owned());
        }

        unsent.extend(omitted);
    }

    Ok(if unsent.is_empty() {
        OpOutput::Plain
    } else {
        OpOutput::Unpublished(unsent.into_iter().collect())
    })
}

/// Makes a subscription skip a transaction that it can't apply.
pub(crate) async fn skip_failing_transaction(
    op: &Operation,
    subscription_name: &str,
    node: &NodeName,
    finish_lsn: Lsn,
) -> ActionResult {
    op.run_apart_and_show_sql(node, &sql::skip_transaction(subscription_name, finish_lsn))
        .await?;
    let control = op.lab.control_connection(node)?;
    let has_skipped = sql::is_skip_done(subscription_name);

    // `disable_on_error` may have disabled the subscription.
    session::run_apart(&op.lab, node, &sql::enable_subscription(subscription_name, true)).await?;
    if !poll_until_true(STREAM_TIMEOUT, POLL_INTERVAL, || control.has_row(&has_skipped)).await? {
        let limit = STREAM_TIMEOUT.as_secs();
        return Err(Failure::Other(format!(
            "{node} has not skipped the transaction after {limit} s; its log says why"
        )));
    }

    Ok(OpOutput::Plain)
}

/// Sets whether subscriptions are disabled when a change can't be applied, or try again.
pub(crate) async fn set_disable_on_error(
    op: &Operation,
    subscriptions: &[ResolvedSubscription],
    on: bool,
) -> ActionResult {
    for ResolvedSubscription { plan, subscriber, .. } in subscriptions {
        op.run_apart_and_show_sql(subscriber, &sql::disable_on_error(&plan.name(), on))
            .await?;
    }
    Ok(OpOutput::Plain)
}
