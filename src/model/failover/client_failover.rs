//! Client failover: if a group's primary is gone and can't be replaced, its clients write to the nearest group that
//! exchanges writes with theirs, as a driver does that knows several servers. These writes go into that group's ledger.

use crate::model::basics::text::plural;
use crate::model::commands::Rate;
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::{Effect, WriterPlan};
use crate::model::network::links::End;
use crate::model::nodes::sample::NodeState;
use crate::model::nodes::topology::GroupName;
use crate::model::primaries::subscriptions::SubscriptionStatus;
use crate::model::{Guests, Model, ModelMut, Node, Stage};

/// A server that is back sooner was only restarted.
const GIVE_UP_MS: u64 = 1_000;

/// Updates where each group's clients write, and reports what has changed.
pub fn move_clients(lab: &mut Lab) -> Vec<Effect> {
    if lab.shared.subscriptions.is_empty() || lab.shared.stage != Stage::Live || lab.shared.is_resetting() {
        return Vec::new();
    }
    let wanted: Vec<Option<GroupName>> = lab.iter().map(|group| find_host(lab, group)).collect();
    for (number, to) in wanted.into_iter().enumerate() {
        send_clients(&mut lab.nth_mut(number), to);
    }
    let guests: Vec<Option<Guests>> = lab.iter().map(|host| guests(lab, host)).collect();
    let has_changed = lab.iter().zip(&guests).any(|(group, guests)| group.writer.guests != *guests);
    for (number, guests) in guests.into_iter().enumerate().filter(|_| has_changed) {
        lab.groups[number].writer.guests = guests;
    }
    lab.each(|group| if has_changed { vec![Effect::Writer(group.writer.plan.clone())] } else { Vec::new() })
}

fn guests(lab: &Lab, host: Model) -> Option<Guests> {
    let guests = lab.iter().filter(|guest| guest.writer.away.is_some() && guest.writer.away == host.called);
    let plans = guests.map(|guest| &guest.group.writer.plan).filter(|plan| !plan.paused && plan.clients > 0);
    plans
        .map(|plan| Guests { clients: plan.clients, rate: plan.rate })
        .reduce(|a, b| Guests { clients: a.clients + b.clients, rate: add_rates(a.rate, b.rate) })
}

fn add_rates(a: Rate, b: Rate) -> Rate {
    match (a, b) {
        (Rate::PerSecond(a), Rate::PerSecond(b)) => Rate::PerSecond(a + b),
        _ => Rate::Max,
    }
}

fn send_clients(group: &mut ModelMut, to: Option<GroupName>) {
    if group.writer.away == to {
        return;
    }
    let clients = plural(group.writer.plan.clients.into(), "client");
    let (tone, text) = match &to {
        Some(host) => (Tone::Warn, format!("no server of this group runs. The writes of {clients} go to {host} now")),
        None if takes_writes(group.view()) => (Tone::Good, format!("the primary takes the writes of {clients} again")),
        None => (Tone::Warn, format!("no group takes the writes of {clients} now")),
    };
    group.say(Who::Lab, tone, text);
    group.writer.away = to;
}

/// The group to which the clients of this one go; None if they have a server of their own, or may soon have one.
fn find_host(lab: &Lab, group: Model) -> Option<GroupName> {
    let node = group.primary_node().filter(|_| group.writer.follows)?;
    let is_open = |to: &GroupName| lab.named(to).is_some_and(|host| takes_writes(lab.nth(host)));
    if takes_writes(group) {
        return None;
    }
    if let Some(host) = group.writer.away.as_ref().filter(|host| is_open(host)) {
        return Some(host.clone());
    }
    let gone = matches!(node.state, NodeState::Exited(_)) && lab.shared.now.ms_since(node.state_since) >= GIVE_UP_MS;
    if !gone || group.nodes.iter().any(Node::answers) {
        return None;
    }
    let own = group.called.as_ref()?;
    let both = |flow: &&SubscriptionStatus| {
        flow.from == *own && lab.shared.subscription_status.iter().any(|back| back.from == flow.to && back.to == *own)
    };
    let distance_us = |flow: &&SubscriptionStatus| {
        lab.shared.places.round_trip_us(&End::Node(node.name.clone()), &End::Node(flow.subscriber.clone()))
    };
    lab.shared
        .subscription_status
        .iter()
        .filter(both)
        .filter(|flow| is_open(&flow.to))
        .min_by_key(distance_us)
        .map(|flow| flow.to.clone())
}

fn takes_writes(group: Model) -> bool {
    group.primary_node().is_some_and(|node| node.answers() && node.is_primary_now())
}

/// Adapts writer orders of groups whose clients are elsewhere, or that have clients of others.
pub fn direct(lab: &Lab, effects: &mut [Effect]) {
    for effect in effects {
        match effect {
            Effect::Writer(plan) => adapt_plan(lab, 0, plan),
            Effect::Of(group, effect) => {
                if let Effect::Writer(plan) = &mut **effect {
                    adapt_plan(lab, *group, plan);
                }
            }
            Effect::Run(..)
            | Effect::Readers(_)
            | Effect::Burst(_)
            | Effect::Heartbeat(_)
            | Effect::Probe(_)
            | Effect::Answer(..)
            | Effect::Exam(..)
            | Effect::CloseSql => {}
        }
    }
}

fn adapt_plan(lab: &Lab, group: usize, plan: &mut WriterPlan) {
    let host = lab.nth(group);
    if host.writer.away.is_some() {
        plan.clients = 0;
    }
    // `pause` holds back a group's own clients only, not its guests.
    match host.writer.guests {
        None => {}
        Some(Guests { clients, rate }) if host.writer.plan.paused || plan.clients == 0 => {
            (plan.clients, plan.rate, plan.paused) = (clients, rate, plan.paused && !host.writer.plan.paused);
        }
        Some(Guests { clients, rate }) => {
            (plan.clients, plan.rate) = (plan.clients + clients, add_rates(plan.rate, rate));
        }
    }
    plan.clients =
        crate::model::work::client_limit::for_clients(host).map_or(plan.clients, |room| plan.clients.min(room));
}
