//! Client failover: if a group's primary is gone and can't be replaced, its clients write to the nearest group that
//! exchanges writes with theirs, like a driver with a multi-host connection string. These writes go into that group's
//! ledger.

use replab_data::nodes::topology::GroupName;
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_data::work::writer::{Rate, WriterPlan};

use crate::effect::Effect;
use crate::journal::EntryKind;
use crate::work::client_limit;
use crate::{Cluster, GuestClients, LabStage, Model, ModelMut, Node};

/// Clients fail over only after their primary has been down for this long: one that is back sooner was only restarted.
const FAILOVER_DELAY_MS: u64 = 1_000;

/// Updates where each group's clients write, and reports what has changed.
pub fn update_client_destinations(cluster: &mut Cluster) -> Vec<Effect> {
    if cluster.shared.subscriptions.is_empty()
        || cluster.shared.stage != LabStage::Live
        || cluster.shared.is_resetting()
    {
        return Vec::new();
    }

    for number in 0..cluster.group_count() {
        let host = find_fallback_group(cluster, cluster.group_at(number));
        redirect_clients(&mut cluster.nth_mut(number), host);
    }

    let mut has_changed = false;
    for number in 0..cluster.group_count() {
        let guests = clients_failed_over_to(cluster, cluster.group_at(number));
        let writer = &mut cluster.groups[number].writer;
        has_changed |= writer.guests != guests;
        writer.guests = guests;
    }

    cluster.for_each_group(|group| {
        if has_changed {
            vec![Effect::Writer(group.writer.plan.clone())]
        } else {
            Vec::new()
        }
    })
}

fn clients_failed_over_to(cluster: &Cluster, host: Model) -> Option<GuestClients> {
    let guests = cluster
        .iter()
        .filter(|guest| guest.writer.away.is_some() && guest.writer.away == host.group_name);
    let plans = guests
        .map(|guest| &guest.group.writer.plan)
        .filter(|plan| !plan.paused && plan.clients > 0);
    plans
        .map(|plan| GuestClients {
            clients: plan.clients,
            rate: plan.rate,
        })
        .reduce(|a, b| GuestClients {
            clients: a.clients + b.clients,
            rate: add_rates(a.rate, b.rate),
        })
}

fn add_rates(a: Rate, b: Rate) -> Rate {
    match (a, b) {
        (Rate::PerSecond(a), Rate::PerSecond(b)) => Rate::PerSecond(a + b),
        _ => Rate::Max,
    }
}

fn redirect_clients(group: &mut ModelMut, to: Option<GroupName>) {
    if group.writer.away == to {
        return;
    }

    let clients = count_with_noun(group.writer.plan.clients.into(), "client");
    let (tone, text) = match &to {
        Some(host) => (
            Tone::Warn,
            format!("this group has no running server. Writes from {clients} now go to {host}"),
        ),
        None if takes_writes(group.view()) => (
            Tone::Good,
            format!("the primary is accepting writes from {clients} again"),
        ),
        None => (Tone::Warn, format!("no group is accepting writes from {clients} now")),
    };
    group.log(EntryKind::WriterTarget, tone, text);
    group.writer.away = to;
}

/// The group to which the clients of this one go; None if they have a server of their own, or may soon have one.
fn find_fallback_group(cluster: &Cluster, group: Model) -> Option<GroupName> {
    if !group.writer.follows {
        return None;
    }

    let node = group.primary_node()?;
    let is_available = |to: &GroupName| {
        cluster
            .group_index_by_name(to)
            .is_some_and(|host| takes_writes(cluster.group_at(host)))
    };
    if takes_writes(group) {
        return None;
    }
    if let Some(host) = group.writer.away.as_ref().filter(|host| is_available(host)) {
        return Some(host.clone());
    }

    let gone = node.is_down() && cluster.shared.now.ms_since(node.state_since) >= FAILOVER_DELAY_MS;
    if !gone || group.nodes.iter().any(Node::is_responding) {
        return None;
    }

    let home = group.group_name.as_ref()?;
    let subscriptions = &cluster.shared.subscription_status;
    let sends_back = |host: &GroupName| subscriptions.iter().any(|back| back.from == *host && back.to == *home);
    let hosts = subscriptions
        .iter()
        .filter(|out| out.from == *home && sends_back(&out.to) && is_available(&out.to));
    let nearest = hosts.min_by_key(|out| cluster.shared.regions.node_round_trip_us(&node.name, &out.subscriber))?;
    Some(nearest.to.clone())
}

fn takes_writes(group: Model) -> bool {
    group.primary_node().is_some_and(Node::accepts_writes)
}

/// Adjusts the writer plans of groups whose clients have failed over, or that host other groups' clients.
pub fn adapt_writer_plans(cluster: &Cluster, effects: &mut [Effect]) {
    for (group, plan) in effects.iter_mut().filter_map(client_limit::writer_plan_in_effect) {
        adapt_plan_to_client_failover(cluster.group_at(group), plan);
    }
}

fn adapt_plan_to_client_failover(host: Model, plan: &mut WriterPlan) {
    if host.writer.away.is_some() {
        plan.clients = 0;
    }

    // `pause` holds back a group's own clients only, not its guests.
    match host.writer.guests {
        None => {}
        Some(GuestClients { clients, rate }) if host.writer.plan.paused || plan.clients == 0 => {
            plan.clients = clients;
            plan.rate = rate;
            if host.writer.plan.paused {
                plan.paused = false;
            }
        }
        Some(GuestClients { clients, rate }) => {
            plan.clients += clients;
            plan.rate = add_rates(plan.rate, rate);
        }
    }

    if let Some(free) = client_limit::available_connection_count(host) {
        plan.clients = plan.clients.min(free);
    }
}
