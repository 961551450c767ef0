//! The status of the subscriptions between groups, updated after each message that may have changed it.

use replab_data::Stamp;
use replab_data::log::logged_errors::{Activity, LoggedError};
use replab_data::nodes::topology::{GroupName, Subscription};
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_data::work::write_ids::{count_ids, ids_difference, ids_union};

use crate::command::{Command, SubscriptionCommand};
use crate::failover::handover::HandoverKind;
use crate::journal::EntryKind;
use crate::nodes::subscribers;
use crate::primaries::row_gaps;
use crate::primaries::subscriptions::{SubscriptionState as State, SubscriptionStatus};
use crate::replication::silence::HEARTBEAT_WARMUP_MS;
use crate::{Cluster, LabStage, Model, ModelMut, Node, Op};

/// A heartbeat older than this plus the round trip is late: there are ten beats and four samples per second.
const LATE_US: u64 = 1_000_000;
/// The time between two beats.
const BEAT_US: u64 = 100_000;
/// A failure is seen at the next sample, which may come this much later than the line in the log.
const SEEN_AFTER_MS: u64 = 2_000;
/// PostgreSQL retries a change that can't be applied within this time.
const RETRY_US: u64 = 3_000_000;
/// PostgreSQL's names for a change whose row isn't there; it skips the change (manual, Logical Replication, Conflicts).
const NO_ROW: [&str; 3] = ["update_missing", "delete_missing", "update_deleted"];
/// PostgreSQL's names for a change of a row that another server had written last. PostgreSQL can't know whether the
/// writer of the change had seen that row.
const ORIGIN_DIFFERS: [&str; 2] = ["update_origin_differs", "delete_origin_differs"];

/// Updates all subscriptions.
pub fn refresh_subscriptions(cluster: &mut Cluster) {
    cluster.shared.primaries = cluster
        .iter()
        .filter_map(|group| group.group_name.clone().zip(group.primary.clone()))
        .collect();
    cluster.shared.unplanned_status = subscribers::unplanned_status(cluster);
    if cluster.shared.subscriptions.is_empty() || cluster.shared.is_resetting() {
        return;
    }

    let statuses: Vec<_> = cluster
        .shared
        .subscriptions
        .iter()
        .filter_map(|plan| status_of(cluster, plan))
        .collect();

    if cluster.shared.stage == LabStage::Live {
        report_new_readings(cluster, &statuses);
    }

    cluster.shared.subscription_status = statuses;
}

fn last_status<'a>(cluster: &'a Cluster, from: &GroupName, to: &GroupName) -> Option<&'a SubscriptionStatus> {
    cluster
        .shared
        .subscription_status
        .iter()
        .find(|status| status.from == *from && status.to == *to)
}

/// Reports what a new `verify` has found: first the writes in transit, and then those that will never arrive.
fn report_new_readings(cluster: &mut Cluster, statuses: &[SubscriptionStatus]) {
    let mut pairs = Vec::new();
    for status in statuses {
        let SubscriptionStatus { from, to, missing, .. } = status;
        if missing.is_none() || last_status(cluster, from, to).is_none_or(|old| old.missing == *missing) {
            continue;
        }

        if let Some(writes @ 1..) = count_writes_in_transit(cluster, status) {
            let writes = count_with_noun(writes, "acknowledged write");
            let text = format!("{writes} from {from} had not yet reached {to} when {to} was read");
            cluster.shared.log(EntryKind::Subscription, Tone::Warn, text);
        }
        if !pairs.contains(&[to, from]) {
            pairs.push([from, to]);
        }
    }

    for pair in pairs {
        row_gaps::record_reading(cluster, pair);
    }
}

fn count_writes_in_transit(cluster: &Cluster, status: &SubscriptionStatus) -> Option<u64> {
    let from = cluster.group_at(cluster.group_index_by_name(&status.from)?);
    let to = cluster.group_at(cluster.group_index_by_name(&status.to)?);
    let sent = from.verification.as_ref()?;
    let absent = ids_difference(&sent.acked, &to.verification.as_ref()?.foreign);
    let gone = ids_union(&sent.lost_ids, &row_gaps::skipped_writes(from, to).unwrap_or_default());
    Some(count_ids(&ids_difference(&absent, &gone)))
}

/// Whether the group's primary is another server than its subscriptions lead to, and they haven't been repointed to it
/// yet.
fn needs_repointing(group: Model) -> bool {
    let Some(node) = group.primary_node().filter(|node| node.accepts_writes()) else {
        return false;
    };

    let group_name = group.group_name.as_ref();
    let leads_elsewhere = |status: &SubscriptionStatus| {
        let ends = [
            (&status.from, &status.publisher, &status.repointed_to[0]),
            (&status.to, &status.subscriber, &status.repointed_to[1]),
        ];
        ends.into_iter().any(|(end_group, server, repointed_to)| {
            Some(end_group) == group_name && *server != node.name && repointed_to.as_ref() != Some(&node.name)
        })
    };

    let uses_subscriptions = |op: &Op| {
        op.command
            .as_ref()
            .is_some_and(|command| command.facts().uses_subscriptions)
    };

    group.shared.stage == LabStage::Live
        && !group.shared.subscriptions.is_empty()
        && !group.shared.is_resetting()
        && !group.primary_may_change()
        && !group.shared.ops.values().any(uses_subscriptions)
        && group.shared.subscription_status.iter().any(leads_elsewhere)
}

/// The command that repoints the group's subscriptions to its primary. It is returned once for each new primary; a user
/// can request a retry.
pub fn repoint_subscriptions(group: &mut ModelMut) -> Option<Command> {
    if !needs_repointing(group.view()) {
        return None;
    }

    let group_name = group.group_name.clone();
    let primary = group.primary.clone();
    for status in &mut group.shared.subscription_status {
        for (end_group, repointed_to) in [&status.from, &status.to].into_iter().zip(&mut status.repointed_to) {
            if Some(end_group) == group_name.as_ref() {
                repointed_to.clone_from(&primary);
            }
        }
    }

    if let Some(name) = &group_name
        && !has_switched_over(group.view())
    {
        group.shared.suspect_gaps(name, Some(name));
    }
    Some(SubscriptionCommand::Reconnect.into())
}

/// Whether the group's primary took over in a switchover, so that it has all of its predecessor's rows.
fn has_switched_over(group: Model) -> bool {
    group.handovers.last().is_some_and(|last| {
        let promotions = group.timelines.iter().filter(|timeline| timeline.at >= last.started_at);
        last.kind == HandoverKind::Switchover && last.new == group.primary && promotions.count() <= 1
    })
}

/// The present status of a planned subscription, from the subscriber's last sample and its log. None while a group has
/// no primary, or the subscriber is unknown.
fn status_of(cluster: &Cluster, plan: &Subscription) -> Option<SubscriptionStatus> {
    let now = cluster.shared.now;
    let old = last_status(cluster, &plan.from, &plan.to);
    let primaries = (
        cluster.shared.primaries.get(&plan.from)?,
        cluster.shared.primaries.get(&plan.to)?,
    );
    let (publisher, subscriber) = old.map_or(primaries, |old| (&old.publisher, &old.subscriber));
    let source = cluster.group_at(cluster.group_index_by_name(&plan.from)?);
    let target = cluster.group_at(cluster.group_index_of_node(subscriber)?);
    let node = target.node(subscriber)?;

    // A sample from before the node went away, or before replab was stalled, says nothing about now.
    let seen = node
        .subscribed
        .as_ref()
        .filter(|(at, _)| node.is_responding() && now.us_since(*at) < LATE_US);
    let row = seen.and_then(|(_, found)| found.rows.iter().find(|row| row.name == plan.name()));
    let counts_conflicts = seen.is_some_and(|(_, found)| found.counts_conflicts);
    let counted = if counts_conflicts { row } else { None };

    let is_heartbeat_warm = now.ms_since(source.heartbeat_since) > HEARTBEAT_WARMUP_MS;
    let age_us = seen.and_then(|(at, found)| Some(found.beats_us.get(&source.number)? + now.us_since(*at)));
    let age_us = age_us.filter(|age| source.heartbeat && (is_heartbeat_warm || *age < LATE_US));
    let lag_us = age_us.zip(seen).map(|(age_us, (at, _))| {
        let sampled_age_us = age_us - now.us_since(*at);
        steady_lag_us(old.and_then(|old| old.lag_us), sampled_age_us)
    });

    let errors = row.map_or(old.map_or(0, |old| old.errors), |row| row.errors);
    let failed_at = old.and_then(|old| if errors > old.errors { Some(now) } else { old.failed_at });

    let errors_logged = failed_at.map_or_default(|at| logged_worker_errors(node, at));
    let origin = row.map(|row| row.origin.as_str()).filter(|origin| !origin.is_empty());
    let attributed = errors_logged
        .iter()
        .find(|error| error.replication_origin().is_some() && error.replication_origin() == origin);
    let unattributed = errors_logged
        .iter()
        .find(|error| error.replication_origin().is_none() || origin.is_none());

    // An error without an origin is this subscription's only if the server has no other.
    let is_only_subscription = seen.is_some_and(|(_, found)| found.rows.len() == 1);
    let failure = if is_only_subscription {
        attributed.or(unattributed)
    } else {
        attributed
    };

    // PostgreSQL counts an unreachable publisher as an error, too.
    let publisher_is_down = source.node(publisher).is_some_and(Node::is_down);
    let is_unreachable =
        attributed.is_none() && (publisher_is_down || unattributed.is_some_and(|error| error.is_connection_error()));

    // A failure is over once a change has arrived that was sent after it.
    let last_arrival_sent_at = Stamp(now.0.saturating_sub(age_us.unwrap_or(RETRY_US)));
    let has_recent_error = failed_at > Some(last_arrival_sent_at);
    let fails = has_recent_error && !is_unreachable;
    // PostgreSQL doesn't count every failure to start streaming, so a worker may only run until its next one.
    let is_connecting = row.is_some_and(|row| row.is_connecting);
    let is_restarting = (has_recent_error || is_connecting) && !source.heartbeat;

    let late_us = LATE_US + cluster.shared.regions.node_round_trip_us(publisher, subscriber);
    let state = match (row, age_us) {
        _ if seen.is_none() => State::Unseen,
        (None, _) => State::Missing,
        (Some(row), _) if !row.enabled => State::Disabled,
        _ if fails => State::Failing,
        (_, Some(age)) if age < late_us => State::Streaming,
        (Some(row), _) if !row.running || is_restarting => State::Idle,
        (_, None) => State::Connected,
        (_, Some(_)) => State::Silent,
    };
    let last_error = match failure {
        Some(error) if state == State::Failing => Some(error.message().to_owned()),
        _ => None,
    };

    Some(SubscriptionStatus {
        from: plan.from.clone(),
        to: plan.to.clone(),
        publisher: publisher.clone(),
        subscriber: subscriber.clone(),
        state,
        publisher_is_down,
        age_us,
        lag_us,
        errors,
        failed_at,
        conflicts: counted.map(|row| row.conflicts.values().sum()),
        no_row: counted.map(|row| row.conflict_count(&NO_ROW)),
        origin_differs: counted.map(|row| row.conflict_count(&ORIGIN_DIFFERS)),
        missing: count_unreplicated_writes(source, target, old.and_then(|old| old.missing)),
        last_error,
        since: old.filter(|old| old.state == state).map_or(now, |old| old.since),
        stuck_at: failure.and_then(|error| error.transaction_end()),
        repointed_to: old.map_or_default(|old| old.repointed_to.clone()),
    })
}

/// A beat's age is the lag plus up to one interval. The previous estimate stays for as long as it agrees with that.
fn steady_lag_us(previous_us: Option<u64>, beat_age_us: u64) -> u64 {
    let least_us = beat_age_us.saturating_sub(BEAT_US);
    previous_us.unwrap_or(0).clamp(least_us, beat_age_us)
}

/// When both groups were last asked to be read, and how many acknowledged writes of `from` had not arrived at `to`
/// then. `last_count` is reused until there is another reading.
fn count_unreplicated_writes(from: Model, to: Model, last_count: Option<(Stamp, u64)>) -> Option<(Stamp, u64)> {
    let sent = from.verification.as_ref()?;
    let received = to.verification.as_ref()?;
    if !received.evaluated || received.asked != sent.asked {
        return None;
    }

    match last_count {
        Some((asked, _)) if asked == sent.asked => last_count,
        _ => Some((sent.asked, count_ids(&ids_difference(&sent.acked, &received.foreign)))),
    }
}

/// The errors of workers that may belong to a failure seen at `failed_at`, the newest first.
fn logged_worker_errors(node: &Node, failed_at: Stamp) -> Vec<&LoggedError> {
    let errors = node.errors.all(Activity::Apply);
    errors
        .filter(|error| failed_at.ms_since(error.at) <= SEEN_AFTER_MS)
        .collect()
}

/// Why a subscription is late if the servers send each other's changes on for ever, and what ends that; None if they
/// don't.
pub fn describe_forwarding_loop(subscriptions: &[Subscription], status: &SubscriptionStatus) -> Option<String> {
    let subscription = forwarding_subscriptions(subscriptions, &status.from).find(|plan| plan.to == status.to)?;

    let mut reached = vec![&status.to];
    let mut next = 0;
    while let Some(from) = reached.get(next).copied() {
        for plan in forwarding_subscriptions(subscriptions, from) {
            if !reached.contains(&&plan.to) {
                reached.push(&plan.to);
            }
        }
        next += 1;
    }

    let SubscriptionStatus {
        from, to, subscriber, ..
    } = status;
    reached.contains(&from).then(|| {
        format!(
            "What {from} writes is forwarded back to {from} in an endless loop, so {to} is lagging. Subscriptions \
             with `origin = none` send only what was written at their publisher: `sql {subscriber} ALTER \
             SUBSCRIPTION {} SET (origin = none)`.",
            subscription.name()
        )
    })
}

/// The subscriptions that also send on what the group got from others.
fn forwarding_subscriptions<'a>(
    subscriptions: &'a [Subscription],
    from: &'a GroupName,
) -> impl Iterator<Item = &'a Subscription> {
    subscriptions
        .iter()
        .filter(move |plan| plan.forwards && plan.from == *from)
}
