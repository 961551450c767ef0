//! What follows from every message, once its own module has stored it.

use crate::Lab;
use crate::messages::Msg;
use crate::update::follow;
use replab_cluster::Cluster;
use replab_cluster::effect::Effect;
use replab_cluster::failover::{client_failover, downtime};
use replab_cluster::nodes::disk;
use replab_cluster::primaries::{delivery, subscription_status};
use replab_cluster::work::{client_limit, crash, marked_write, read_routing};
use replab_cluster::{fault_log, incident};
use replab_control::commands::requests;
use replab_control::diagnosis::health::share_badges;
use replab_data::nodes::sample::{NodeObservation, Observation};
use replab_lesson::playing;

/// How often messages of a kind arrive. The more often, the less is derived after each; the next tick makes up for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MessageRate {
    Writes,
    Samples,
    Tick,
    Rare,
}

impl MessageRate {
    pub(super) fn of(msg: &Msg) -> Self {
        let is_sample = matches!(msg, Msg::Observed(Observation::Node(_, NodeObservation::Sample(_))));
        if matches!(msg, Msg::Tried(_) | Msg::Wrote(_) | Msg::Of(..)) {
            Self::Writes
        } else if is_sample || matches!(msg, Msg::Pulse(_) | Msg::Reads(_)) {
            Self::Samples
        } else if matches!(msg, Msg::Tick) {
            Self::Tick
        } else {
            Self::Rare
        }
    }
}

/// Derives what follows from a message, and adds that work to the message's own. Each phase reads what the earlier ones
/// have changed. Recordings hold decisions in this order, so the phases that start commands can't be rearranged.
pub(super) fn follow_changes(lab: &mut Lab, rate: MessageRate, mut effects: Vec<Effect>) -> Vec<Effect> {
    if rate != MessageRate::Writes {
        effects.extend(follow_subscriptions(lab));
        effects.extend(direct_clients(lab));
        effects.extend(request_readings(lab));
    }
    if rate == MessageRate::Tick {
        share_badges(lab);
        lab.shared.drop_outdated_conflict_row();
    }

    // A deferred statement must find out that its session has ended.
    lab.close_dead_sessions();
    effects.extend(lab.for_each_group(requests::resume_deferred));
    if matches!(rate, MessageRate::Tick | MessageRate::Rare) {
        for group in 0..lab.group_count() {
            incident::record_changes(&mut lab.nth_mut(group));
        }
    }

    // The lesson's conditions may ask about anything above.
    effects.extend(advance_lesson(lab));
    follow::follow_remaining_decisions(lab);

    // No command starts after this, so the faults and the writers' plans are final.
    record_fault_periods(lab);
    client_failover::adapt_writer_plans(lab, &mut effects);
    disk::pause_writer_if_disk_low(lab, &mut effects);
    effects
}

/// Shares what each group knows with the others, and moves the subscriptions to any new primary.
fn follow_subscriptions(cluster: &mut Cluster) -> Vec<Effect> {
    cluster.share_node_faults();
    subscription_status::refresh_subscriptions(cluster);
    delivery::follow_deliveries(cluster);
    cluster.for_each_group(|model| {
        let command = subscription_status::repoint_subscriptions(model);
        command.map_or_else(Vec::new, |command| requests::run_lab_issued_command(model, command))
    })
}

/// Tells the writers and readers where to connect, and how many of them can.
fn direct_clients(cluster: &mut Cluster) -> Vec<Effect> {
    let mut effects = client_failover::update_client_destinations(cluster);
    effects.extend(client_limit::limit_clients(cluster));
    effects.extend(cluster.for_each_group(read_routing::route_reads));
    effects
}

/// Starts and stops the queries that go beyond the samples. They don't depend on each other.
fn request_readings(cluster: &mut Cluster) -> Vec<Effect> {
    let mut effects = marked_write::follow(cluster);
    effects.extend(cluster.shared.check_rows());
    effects.extend(cluster.for_each_group(crash::follow_crash));
    effects
}

pub(super) fn advance_lesson(lab: &mut Lab) -> Vec<Effect> {
    // A deferred `why` may have run.
    if lab.shared.lesson.was_asked_why {
        lab.update_lesson_policy();
    }
    let lesson = lab.lesson.as_mut();
    lesson.map_or_default(|lesson| playing::advance_lesson(lesson, &mut lab.cluster))
}

fn record_fault_periods(cluster: &mut Cluster) {
    for group in 0..cluster.group_count() {
        let mut model = cluster.nth_mut(group);
        fault_log::record_faults(&mut model);
        downtime::update_downtime(&mut model);
    }
}
