//! The status of the subscriptions between groups, updated after each message that may have changed it.

use crate::model::basics::text::plural;
use crate::model::commands::SubscriptionCommand;
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::Effect;
use crate::model::network::links::End;
use crate::model::nodes::sample::{LogLine, SubscriptionRow};
use crate::model::nodes::topology::{GroupName, Subscription};
use crate::model::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use crate::model::replication::status::HEART_WARM_MS;
use crate::model::work::ledger::{count, minus};
use crate::model::{Logged, Lsn, Model, ModelMut, Node, Op, Stage, Stamp};

/// A heartbeat that is older than this and the round trip is late: ten come in a second, and four samples of them.
const LATE_US: u64 = 1_000_000;
/// The log explains a failure this soon after the counters show it, in milliseconds.
const WHY_MS: u64 = 300;
/// A failure is seen at the next sample, which may come this much later than the line in the log.
const SEEN_AFTER_MS: u64 = 2_000;
/// A change that can't be applied is tried again sooner than this.
const AGAIN_US: u64 = 3_000_000;
/// PostgreSQL's names for a change whose row isn't there; it skips the change (manual, Logical Replication, Conflicts).
const NO_ROW: [&str; 3] = ["update_missing", "delete_missing", "update_deleted"];
/// Its names for a change of a row that another server had written last. It can't know whether the writer had seen that.
const ORIGIN_DIFFERS: [&str; 2] = ["update_origin_differs", "delete_origin_differs"];

/// A worker that restarts is back sooner.
const LASTS_MS: u64 = 1_000;
/// Severities of log lines that belong to the line before them.
const BESIDE: [&str; 6] = ["DETAIL", "HINT", "CONTEXT", "STATEMENT", "QUERY", ""];
/// What a worker logs that has lost its publisher, or can't reach it.
const OF_THE_WAY: [&str; 5] = [
    "terminating logical replication worker due to timeout",
    "could not connect to the publisher",
    "could not receive data from WAL stream",
    "could not start WAL streaming",
    "could not send",
];

/// Updates all subscriptions, reports what has changed, and repoints them to the current primaries.
pub fn refresh_subscriptions(lab: &mut Lab) -> Vec<Effect> {
    let heads = lab.iter().filter_map(|group| group.called.clone().zip(group.primary.clone())).collect();
    if lab.shared.heads != heads {
        lab.shared.heads = heads;
    }
    if lab.shared.subscriptions.is_empty() || lab.shared.is_resetting() {
        return Vec::new();
    }
    let mut flows: Vec<SubscriptionStatus> =
        lab.shared.subscriptions.iter().filter_map(|plan| status_of(lab, plan)).collect();
    let before = std::mem::take(&mut lab.shared.subscription_status);
    if lab.shared.stage == Stage::Live {
        let now = lab.shared.now;
        for flow in &mut flows {
            let old = before.iter().find(|old| old.from == flow.from && old.to == flow.to);
            // During a handover a group's clients get no answers, and the other groups get no changes.
            let source = lab.named(&flow.from);
            let moves = source
                .map(|number| lab.nth(number))
                .is_some_and(|group| group.is_unsettled() || group.is_trying_rules());
            let led = lab.shared.heads.get(&flow.from) == Some(&flow.publisher)
                && lab.shared.heads.get(&flow.to) == Some(&flow.subscriber);
            let circle = circle(&lab.shared.subscriptions, flow);
            let news = if (moves || !led) && flow.state != SubscriptionState::Fails {
                None
            } else {
                state_sentence(flow, now, circle)
            };
            for (tone, text) in [news, old.and_then(|old| missing_writes_sentence(old, flow))].into_iter().flatten() {
                lab.say(Who::Lab, tone, text);
            }
        }
    }
    lab.shared.subscription_status = flows;
    lab.each(|group| if has_moved(group.view()) { reconnect(group) } else { Vec::new() })
}

/// Whether the group's primary is another server than its subscriptions lead to, and they haven't been repointed to it yet.
fn has_moved(group: Model) -> bool {
    let Some(node) = group.primary_node().filter(|node| node.is_primary_now() && node.answers()) else { return false };
    let own = group.called.as_ref();
    let elsewhere = |flow: &SubscriptionStatus| {
        let ends = [(&flow.from, &flow.publisher, &flow.led_to[0]), (&flow.to, &flow.subscriber, &flow.led_to[1])];
        ends.into_iter().any(|(of, now, led)| Some(of) == own && *now != node.name && led.as_ref() != Some(&node.name))
    };
    let busy = |op: &Op| op.command.as_ref().is_some_and(|command| command.facts().shares);
    group.shared.stage == Stage::Live
        && !group.is_unsettled()
        && !group.shared.ops.values().any(busy)
        && group.shared.subscription_status.iter().any(elsewhere)
}

/// Only once for each new primary: a user can order another try.
fn reconnect(group: &mut ModelMut) -> Vec<Effect> {
    let (own, node) = (group.called.clone(), group.primary.clone());
    for flow in &mut group.shared.subscription_status {
        for (of, led) in [&flow.from, &flow.to].into_iter().zip(&mut flow.led_to) {
            if Some(of) == own.as_ref() {
                led.clone_from(&node);
            }
        }
    }
    crate::model::commands::requests::order(group, SubscriptionCommand::Reconnect.into())
}

fn status_of(lab: &Lab, plan: &Subscription) -> Option<SubscriptionStatus> {
    let old = lab.shared.subscription_status.iter().find(|flow| flow.from == plan.from && flow.to == plan.to);
    let first = (lab.shared.heads.get(&plan.from)?, lab.shared.heads.get(&plan.to)?);
    let (publisher, subscriber) = old.map_or(first, |old| (&old.publisher, &old.subscriber));
    let source = lab.nth(lab.named(&plan.from)?);
    let node = lab.iter().find_map(|group| group.group.node(subscriber))?;
    // A sample from before the node went away, or before replab stood still, says nothing about now.
    let is_fresh = |at: Stamp| node.answers() && lab.shared.now.0.saturating_sub(at.0) < LATE_US;
    let seen = node.subscribed.as_ref().filter(|(at, _)| is_fresh(*at));
    let warm = lab.shared.now.ms_since(source.heart_since) > HEART_WARM_MS;
    let row = seen.and_then(|(_, found)| found.rows.iter().find(|row| row.name == plan.name()));
    let age_us = seen.filter(|_| source.heartbeat).and_then(|(at, found)| {
        let since = lab.shared.now.0.saturating_sub(at.0);
        found.beats_us.get(&source.number).map(|age| age + since).filter(|age| warm || *age < LATE_US)
    });
    let counted = row.filter(|_| seen.is_some_and(|(_, found)| found.counts_conflicts));
    let errors = row.map_or(old.map_or(0, |old| old.errors), |row| row.errors);
    let fails_again = old.is_some_and(|old| errors > old.errors);
    let failed_at = if fails_again { Some(lab.shared.now) } else { old.and_then(|old| old.failed_at) };
    // What arrived last was sent then: nothing has come through since.
    let sent = age_us.map(|age| Stamp(lab.shared.now.0.saturating_sub(age)));
    let since = sent.unwrap_or(Stamp(lab.shared.now.0.saturating_sub(AGAIN_US)));
    let way_us = lab.shared.places.round_trip_us(&End::Node(publisher.clone()), &End::Node(subscriber.clone()));
    let failure = failed_at.and_then(|at| failure(node, row.map_or("", |row| &row.origin), at));
    // PostgreSQL counts an unreachable publisher as an error, too.
    let is_connection_error = failure.as_ref().is_some_and(|(why, at)| at.is_none() && is_connection_error(why));
    let fails = failed_at > Some(since) && !is_connection_error;
    let state = match (seen, row) {
        (None, _) => SubscriptionState::Unseen,
        (Some(_), None) => SubscriptionState::Missing,
        (Some(_), Some(row)) => state(row, age_us, LATE_US + way_us, fails),
    };
    Some(SubscriptionStatus {
        from: plan.from.clone(),
        to: plan.to.clone(),
        publisher: publisher.clone(),
        subscriber: subscriber.clone(),
        state,
        age_us,
        errors,
        failed_at,
        conflicts: counted.map(|row| row.conflicts.values().sum()),
        no_row: counted.map(|row| row.counted(&NO_ROW)),
        origin_differs: counted.map(|row| row.counted(&ORIGIN_DIFFERS)),
        missing: missing(source, lab.nth(lab.home(subscriber)?), old.and_then(|old| old.missing)),
        trouble: failure.as_ref().filter(|_| state == SubscriptionState::Fails).map(|(why, _)| why.clone()),
        since: old.filter(|old| old.state == state).map_or(lab.shared.now, |old| old.since),
        stuck_at: failure.and_then(|(_, at)| at),
        led_to: old.map(|old| old.led_to.clone()).unwrap_or_default(),
        told: old.map_or(SubscriptionState::Unseen, |old| old.told),
    })
}

fn state(row: &SubscriptionRow, age_us: Option<u64>, late_us: u64, failed: bool) -> SubscriptionState {
    match age_us {
        _ if !row.enabled => SubscriptionState::Disabled,
        _ if failed => SubscriptionState::Fails,
        Some(age) if age < late_us => SubscriptionState::Flows,
        _ if !row.running => SubscriptionState::Idle,
        None => SubscriptionState::Connected,
        Some(_) => SubscriptionState::Silent,
    }
}

/// Counted again only after another reading.
fn missing(from: Model, to: Model, known: Option<(Stamp, u64)>) -> Option<(Stamp, u64)> {
    let sent = from.verification.as_ref()?;
    let came = to.verification.as_ref().filter(|v| v.judged && v.asked == sent.asked)?;
    let counted = || (sent.asked, count(&minus(&sent.acked, &came.foreign)));
    Some(known.filter(|(asked, _)| *asked == sent.asked).unwrap_or_else(counted))
}

fn is_connection_error(why: &str) -> bool {
    OF_THE_WAY.iter().any(|words| why.contains(words))
}

/// What the node's log says of that failure: the error, and where the transaction ends ("processing remote data for replication origin
/// "pg_16412" ... in transaction 742, finished at 0/14F3EE8", manual 29.7). If no error has the subscription's origin: the last one.
fn failure(node: &Node, origin: &str, failed_at: Stamp) -> Option<(String, Option<Lsn>)> {
    let recent = |logged: &&Logged| failed_at.ms_since(logged.at) <= SEEN_AFTER_MS;
    let lines: Vec<&LogLine> = node.logs.iter().rev().filter(recent).map(|logged| &logged.line).collect();
    let own = format!("replication origin \"{origin}\"");
    let contexts = lines.iter().enumerate().filter(|(_, line)| !origin.is_empty() && line.text.contains(&own));
    // PostgreSQL 18 and later log conflicts that were applied in the same way: those are no errors.
    let mut errors = contexts.filter_map(|(at, context)| {
        let head = lines[at + 1..].iter().find(|line| !BESIDE.contains(&line.severity.as_str()))?;
        let end = context.text.rsplit_once(", finished at ").and_then(|(_, lsn)| lsn.trim().parse().ok());
        (head.severity == "ERROR").then(|| (head.text.clone(), end))
    });
    // A client's error has a STATEMENT line beside it; a worker's has none.
    let is_from_client = |at: usize| {
        let beside = lines[..at].iter().rev().take_while(|line| BESIDE.contains(&line.severity.as_str()));
        beside.into_iter().any(|line| line.severity == "STATEMENT")
    };
    let mut all = lines.iter().enumerate().filter(|(at, line)| line.severity == "ERROR" && !is_from_client(*at));
    let last = || all.next().map(|(_, line)| (line.text.clone(), None));
    errors.next().or_else(last)
}

/// Why a subscription is late if the servers send each other's changes on for ever, and what ends that; None if they don't.
fn circle(subscriptions: &[Subscription], flow: &SubscriptionStatus) -> Option<String> {
    let mut reached = vec![&flow.to];
    let own = forwards(subscriptions, &flow.from).find(|plan| plan.to == flow.to)?;
    let mut next = 0;
    while let Some(from) = reached.get(next).copied() {
        let more: Vec<&GroupName> =
            forwards(subscriptions, from).map(|plan| &plan.to).filter(|to| !reached.contains(to)).collect();
        reached.extend(more);
        next += 1;
    }
    let SubscriptionStatus { from, to, subscriber, .. } = flow;
    reached.contains(&from).then(|| {
        format!(
            "what {from} writes comes back to {from} and goes round for ever, so {to} is late. Subscriptions with `origin = none` send only what was \
             written at their publisher: `sql {subscriber} ALTER SUBSCRIPTION {} SET (origin = none)`",
            own.name()
        )
    })
}

/// The subscriptions that also send on what the group got from others.
fn forwards<'a>(subscriptions: &'a [Subscription], from: &'a GroupName) -> impl Iterator<Item = &'a Subscription> {
    subscriptions.iter().filter(move |plan| plan.forwards && plan.from == *from)
}

fn state_sentence(flow: &mut SubscriptionStatus, now: Stamp, circle: Option<String>) -> Option<(Tone, String)> {
    let (before, state) = (flow.told, flow.state);
    let waits_for_why = flow.trouble.is_none() && flow.failed_at.is_some_and(|at| now.ms_since(at) < WHY_MS);
    let is_new = before == SubscriptionState::Unseen && !state.is_well() && state != SubscriptionState::Fails;
    let may_pass = (is_new || [SubscriptionState::Idle, SubscriptionState::Missing].contains(&state))
        && now.ms_since(flow.since) < LASTS_MS;
    if state == before
        || state == SubscriptionState::Unseen
        || may_pass
        || (state == SubscriptionState::Fails && waits_for_why)
    {
        return None;
    }
    flow.told = state;
    let (from, to) = (&flow.from, &flow.to);
    Some(match state {
        SubscriptionState::Flows | SubscriptionState::Connected
            if before.is_well() || before == SubscriptionState::Unseen =>
        {
            return None;
        }
        SubscriptionState::Flows | SubscriptionState::Connected => {
            (Tone::Good, format!("{to} again gets what {from} writes"))
        }
        SubscriptionState::Fails => {
            let why = flow.trouble.as_ref().map_or(String::new(), |why| format!(" ({why})"));
            let then = format!("PostgreSQL tries it again and again, and no later change of {from} reaches {to}");
            (Tone::Bad, format!("{to} can't apply a change of {from}{why}: {then}"))
        }
        SubscriptionState::Silent => {
            (Tone::Warn, circle.unwrap_or_else(|| format!("nothing that {from} writes reaches {to} any more")))
        }
        SubscriptionState::Idle => (Tone::Warn, format!("{to} has no worker for what {from} writes: its log says why")),
        SubscriptionState::Disabled => (Tone::Warn, format!("{to} has switched off its subscription to {from}")),
        SubscriptionState::Missing => (Tone::Warn, format!("{to} has no subscription to {from}")),
        SubscriptionState::Unseen => return None,
    })
}

fn missing_writes_sentence(old: &SubscriptionStatus, new: &SubscriptionStatus) -> Option<(Tone, String)> {
    let (_, missing) = new.missing.filter(|read| *read != old.missing.unwrap_or_default())?;
    let (from, to) = (&new.from, &new.to);
    let writes = plural(missing, "acknowledged write");
    (missing > 0).then(|| (Tone::Warn, format!("{writes} of {from} had not reached {to} when {to} was read")))
}
