//! Follows what the lab observes of Patroni and etcd, and reports the changes.

use replab_data::NodeName;
use replab_data::patroni::{
    DynamicConfig, EtcdKeys, PatroniObservation, Service, ServiceState, SynchronousMode, WatchdogEvent,
};
use replab_data::tone::Tone;

use super::{ExitReason, clients, handovers, recent_log};
use crate::effect::Effect;
use crate::failover::primary_change::ChangeKind;
use crate::failover::promotion;
use crate::journal::{Actor, EntryKind, JournalEntry};
use crate::{LabStage, Model, ModelMut};

/// Applies an observation. While the lab starts, the journal reports none.
pub fn on_observation(model: &mut ModelMut, observation: PatroniObservation) -> Vec<Effect> {
    match observation {
        PatroniObservation::Process(service, state) => on_process_state(model, &service, state),
        PatroniObservation::Failed(name, error) => on_failure(model, &name, error),
        PatroniObservation::Status(name, status) => {
            let now = model.shared.now;
            if let Some(member) = model.patroni.as_mut().and_then(|patroni| patroni.member_mut(&name)) {
                // An answer may arrive after its process has ended.
                member.status = if member.is_running() { status } else { None };
                member.changed_at = now;
            }
        }
        PatroniObservation::Keys(Ok(keys)) => on_keys(model, keys),
        PatroniObservation::Keys(Err(why)) => {
            if let Some(patroni) = &mut model.patroni {
                patroni.etcd_error = Some(why);
            }
        }
        PatroniObservation::Log(name, lines) => recent_log::follow_log(model, &name, lines),
        PatroniObservation::Watchdog(name, event) => on_watchdog(model, &name, event),
    }
    follow(model)
}

/// Follows the samples and the time: records a handover, and moves the clients.
pub fn follow(model: &mut ModelMut) -> Vec<Effect> {
    if model.patroni.is_none() || !is_live(model.view()) {
        return Vec::new();
    }

    let mut effects = adopt_leader(model);
    handovers::record_handover(model);
    effects.extend(clients::route_clients(model));
    effects
}

/// Makes a second primary the lab's primary once it has got the leader key.
fn adopt_leader(model: &mut ModelMut) -> Vec<Effect> {
    let is_rival = |leader: &&NodeName| model.rival_primaries().any(|rival| rival.name == **leader);
    match model.writable_leader().filter(is_rival).cloned() {
        Some(leader) if model.seen_promotion.is_none() => {
            model.log(
                EntryKind::PrimaryChanged,
                Tone::Warn,
                format!("{leader} is the primary: it has the leader key"),
            );
            let kind = model.kind_of_patronis_handover().unwrap_or(ChangeKind::Kept);
            promotion::become_primary(
                model,
                &leader,
                kind,
                Some(format!("{leader} was promoted without Patroni")),
            )
        }
        _ => Vec::new(),
    }
}

pub(super) fn is_live(model: Model) -> bool {
    model.shared.stage == LabStage::Live && !model.shared.is_resetting()
}

fn on_failure(model: &mut ModelMut, name: &NodeName, error: Vec<String>) {
    let mut text = format!("Patroni on {name} has exited with an error");
    if !model.shared.disclosure().hides_causes {
        text += &format!(": \"{}\"", error.join(" "));
    }
    // A command that starts the node fails with the same words.
    if is_live(model.view()) && model.view().pending_start_of(name).is_none() {
        model.log(EntryKind::PatroniFailed(name.clone()), Tone::Warn, text);
    }

    if let Some(member) = model.patroni.as_mut().and_then(|patroni| patroni.member_mut(name)) {
        member.exit_reason = Some(ExitReason::Error(error));
    }
}

fn on_process_state(model: &mut ModelMut, service: &Service, state: ServiceState) {
    let now = model.shared.now;
    let Some(patroni) = &mut model.patroni else { return };
    if patroni.state_of(service) == Some(state) {
        return;
    }

    let had_quorum = patroni.has_quorum();
    match service {
        Service::Etcd(number) => {
            let mut members = (1..).zip(&mut patroni.etcd);
            if let Some((_, member)) = members.find(|(known, _)| known == number) {
                *member = state;
            }
        }
        Service::Patroni(name) => {
            if let Some(member) = patroni.member_mut(name) {
                // The last messages of a Patroni that has ended may say why.
                if member.process == ServiceState::Down && state != ServiceState::Down {
                    member.messages.clear();
                    member.exit_reason = None;
                }
                member.process = state;
                member.status = None;
                member.changed_at = now;
            }
        }
    }

    let (tone, text) = match (had_quorum, patroni.has_quorum()) {
        (true, false) => (Tone::Bad, "etcd has no quorum: no key can be read or renewed"),
        (false, true) => (Tone::Good, "etcd has a quorum again"),
        _ => return,
    };
    if is_live(model.view()) {
        model.log(EntryKind::EtcdQuorum, tone, text);
    }
}

fn on_keys(model: &mut ModelMut, keys: EtcdKeys) {
    let Some(patroni) = &mut model.patroni else { return };
    patroni.etcd_error = None;
    patroni.is_strict_in_force &= keys.config.is_strict && keys.config.is_synchronous();
    let previous = std::mem::replace(&mut patroni.keys, keys);
    let config = patroni.keys.config.clone();
    if !is_live(model.view()) {
        return;
    }

    handovers::follow_leader_key(model, &previous);
    for change in describe_changes(&previous.config, &config) {
        model.add_entry(JournalEntry::new(EntryKind::PatroniConfig, Tone::Plain, change).by(Actor::Patroni));
    }
}

/// The settings that have changed, each with what it means.
fn describe_changes(old: &DynamicConfig, new: &DynamicConfig) -> Vec<String> {
    let mut changes = Vec::new();
    if old.synchronous_mode != new.synchronous_mode {
        changes.push(match new.synchronous_mode {
            SynchronousMode::Off => "synchronous_mode is off: a failover may lose acknowledged writes".to_owned(),
            mode @ (SynchronousMode::On | SynchronousMode::Quorum) => {
                format!("synchronous_mode is {mode}: only a standby with all acknowledged writes is promoted")
            }
        });
    }

    let flags = [
        ("synchronous_mode_strict", old.is_strict, new.is_strict),
        ("failsafe_mode", old.has_failsafe_mode, new.has_failsafe_mode),
    ];
    for (name, was_on, is_on) in flags {
        if was_on != is_on {
            changes.push(format!("{name} is {}", if is_on { "on" } else { "off" }));
        }
    }

    match (old.is_paused, new.is_paused) {
        (false, true) => {
            changes.push("the cluster is paused: Patroni won't fail over or restart any server".to_owned());
        }
        (true, false) => changes.push("the cluster is no longer paused".to_owned()),
        _ => {}
    }
    if old.ttl_s != new.ttl_s {
        changes.push(format!("ttl is {} s", new.ttl_s));
    }
    changes
}

fn on_watchdog(model: &mut ModelMut, name: &NodeName, event: WatchdogEvent) {
    let now = model.shared.now;
    if let Some(member) = model.patroni.as_mut().and_then(|patroni| patroni.member_mut(name)) {
        member.watchdog_deadline = match event {
            WatchdogEvent::Fed { timeout_s } => Some(now.plus_ms(timeout_s.saturating_mul(1_000))),
            WatchdogEvent::Disarmed | WatchdogEvent::Fired { .. } => None,
        };
        if let WatchdogEvent::Fired { timeout_s } = event {
            member.exit_reason = Some(ExitReason::Watchdog { timeout_s });
        }
    }

    if let WatchdogEvent::Fired { timeout_s } = event {
        let text = format!("{name}'s watchdog got no keepalive for {timeout_s} s, and is killing the whole node");
        model.log(EntryKind::WatchdogFired(name.clone()), Tone::Warn, text);
    }
}
