//! The kinds of faults, one row each, as lab commands. `admit` decides whether the lab accepts a command when it is due.

use super::rng::SeededRng;
use super::{ChaosAction, NodeRoles, parse_generated_command};
use crate::model::NodeName;

#[derive(Debug)]
pub struct ChaosFaultKind {
    /// Its name, for `--faults`.
    pub name: &'static str,
    /// Its description in `--help`.
    pub help: &'static str,
    /// Whether it may change the primary: a round has at most one such kind, because a durability guarantee covers the loss of one primary.
    pub changes_primary: bool,
    /// Its commands for one round.
    pub(super) plan: fn(&mut SeededRng, &NodeRoles) -> Vec<ChaosAction>,
}

macro_rules! kinds {
    ($($name:literal $changes_primary:literal $help:literal => $plan:expr;)*) => {
        pub const KINDS: &[ChaosFaultKind] = &[$(ChaosFaultKind { name: $name, help: $help, changes_primary: $changes_primary, plan: $plan }),*];
    };
}

kinds! {
    "kill" false "SIGKILL of a standby, sometimes of the primary" => |d, c| vec![immediate_action(format!("kill {}", random_node(d, c, 30)))];
    "stop" false "a clean shutdown of a standby" => |d, c| vec![immediate_action(format!("stop {}", random_standby(d, c)))];
    "freeze" false "a standby is frozen, sometimes the primary" => |d, c| vec![immediate_action(format!("freeze {}", random_node(d, c, 30)))];
    "replay" false "replay is paused on a standby" => |d, c| vec![immediate_action(format!("replay pause {}", random_standby(d, c)))];
    "cut" false "a link is cut: in both directions, in one, from the clients, or between the primary and several standbys" => random_link_cut;
    "isolate" false "a node, or the clients, are cut off from everything else" => |d, c| vec![immediate_action(format!("isolate {}", random_node_or_clients(d, c)))];
    "refuse" false "connections to the primary are refused" => |d, c| vec![immediate_action(format!("refuse {} {}", random_standby_or_clients(d, c), c.primary))];
    "slow" false "a link is slow, with jitter" => random_link_delay;
    "throttle" false "a link's bandwidth is limited" => |d, c| vec![immediate_action(format!("throttle {} {} {}kB/s", c.primary, random_standby_or_clients(d, c), 64 << d.below(4)))];
    "release" false "commits that wait for a standby are cancelled, or their sessions terminated" => |d, _| vec![immediate_action((if d.chance(60) { "cancel" } else { "terminate" }).to_owned())];
    "failover" true "the primary is killed, frozen or cut off, and replaced by an election" => manual_failover_actions;
    "switchover" true "a planned switchover to a standby" => |d, c| vec![delayed_action(format!("switchover {}", random_standby(d, c)), 0, 1_000)];
    "auto" true "automatic failover is enabled, and the primary is killed, frozen or cut off" => auto_failover_actions;
}

impl ChaosFaultKind {
    pub fn find_by_name(name: &str) -> Option<&'static Self> {
        KINDS.iter().find(|k| k.name == name)
    }

    /// Whether it affects only links.
    pub fn affects_only_links(&self) -> bool {
        matches!(self.name, "cut" | "isolate" | "refuse" | "slow" | "throttle")
    }

    /// Whether it may freeze a node.
    pub fn may_freeze_node(&self) -> bool {
        matches!(self.name, "freeze" | "failover" | "auto")
    }
}

fn immediate_action(command_text: String) -> ChaosAction {
    delayed_action(command_text, 0, 0)
}

/// A command after a pause; it is retried for `retry_ms` while the lab refuses it.
fn delayed_action(command_text: String, after_ms: u64, retry_ms: u64) -> ChaosAction {
    ChaosAction {
        after_ms,
        retry_ms,
        command: parse_generated_command(&command_text),
    }
}

fn random_standby<'a>(rng: &mut SeededRng, roles: &'a NodeRoles) -> &'a str {
    rng.pick(&roles.standbys).unwrap_or(&roles.primary).as_str()
}

/// The primary with a probability of `percent` in 100, else a standby.
fn random_node<'a>(rng: &mut SeededRng, roles: &'a NodeRoles, primary_percent: u64) -> &'a str {
    if rng.chance(primary_percent) {
        roles.primary.as_str()
    } else {
        random_standby(rng, roles)
    }
}

fn random_node_or_clients<'a>(rng: &mut SeededRng, roles: &'a NodeRoles) -> &'a str {
    if rng.chance(15) {
        "client"
    } else {
        random_node(rng, roles, 30)
    }
}

fn random_standby_or_clients<'a>(rng: &mut SeededRng, roles: &'a NodeRoles) -> &'a str {
    if rng.chance(20) {
        "client"
    } else {
        random_standby(rng, roles)
    }
}

fn random_link_cut(rng: &mut SeededRng, roles: &NodeRoles) -> Vec<ChaosAction> {
    let (p, other) = (&roles.primary, random_standby_or_clients(rng, roles).to_owned());
    vec![immediate_action(match rng.below(5) {
        0 => format!("cut {p} -> {other}"),
        1 => format!("cut {other} -> {p}"),
        2 => format!("cut {p} | {}", random_standby_names(rng, roles)),
        _ => format!("cut {p} {other}"),
    })]
}

fn random_standby_names(rng: &mut SeededRng, roles: &NodeRoles) -> String {
    let count = rng.between(2, roles.standbys.len().max(2) as u64) as usize;
    join_names(&rng.sample(&roles.standbys, count))
}

fn join_names(names: &[NodeName]) -> String {
    names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ")
}

fn random_link_delay(rng: &mut SeededRng, roles: &NodeRoles) -> Vec<ChaosAction> {
    let delay = 10 * rng.between(1, 15);
    let jitter = rng.below(delay / 2 + 1);
    let jitter = if jitter > 0 {
        format!(" ±{jitter}ms")
    } else {
        String::new()
    };
    vec![immediate_action(format!(
        "slow {} {} {delay}ms{jitter}",
        roles.primary,
        random_standby_or_clients(rng, roles)
    ))]
}

fn random_primary_fault_command(rng: &mut SeededRng, roles: &NodeRoles) -> String {
    match rng.below(5) {
        0 => format!("freeze {}", roles.primary),
        1 => format!("isolate {}", roles.primary),
        2 => format!("cut {} | {}", roles.primary, join_names(&roles.standbys)),
        _ => format!("kill {}", roles.primary),
    }
}

fn manual_failover_actions(rng: &mut SeededRng, roles: &NodeRoles) -> Vec<ChaosAction> {
    vec![
        immediate_action(random_primary_fault_command(rng, roles)),
        delayed_action("failover".to_owned(), rng.between(0, 900), 2_000),
    ]
}

fn auto_failover_actions(rng: &mut SeededRng, roles: &NodeRoles) -> Vec<ChaosAction> {
    let timeout = rng.pick(&["300ms", "500ms", "1s"]).copied().unwrap_or("1s");
    let watch = immediate_action(format!("auto-failover on timeout {timeout}"));
    // The detector must have seen the primary healthy once.
    vec![
        watch,
        delayed_action(random_primary_fault_command(rng, roles), rng.between(400, 900), 0),
    ]
}
