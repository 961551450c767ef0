//! The kinds of faults, and the lab commands of each. `check_admission` decides whether the lab accepts a command when
//! it is due.

use replab_data::NodeName;
use replab_data::rng::SeededRng;

use super::{ChaosAction, NodeRoles, parse_generated_command};

#[derive(Debug)]
pub struct ChaosFaultKind {
    /// Its name, for `--faults`.
    pub name: &'static str,
    /// Its description in `--help`.
    pub help: &'static str,
    /// Whether it may change the primary: a round has at most one such kind, because a durability guarantee covers the
    /// loss of one primary.
    pub changes_primary: bool,
    /// Its commands for one round.
    pub(super) plan: fn(&mut SeededRng, &NodeRoles) -> Vec<ChaosAction>,
}

/// All kinds. A seed chooses among them by position, so a change of their order changes the rounds of every seed.
pub const KINDS: &[ChaosFaultKind] = &[
    ChaosFaultKind {
        name: "kill",
        help: "SIGKILL of a standby, sometimes of the primary",
        changes_primary: false,
        plan: |rng, roles| vec![immediate_action(format!("kill {}", random_node(rng, roles, 30)))],
    },
    ChaosFaultKind {
        name: "stop",
        help: "a clean shutdown of a standby",
        changes_primary: false,
        plan: |rng, roles| vec![immediate_action(format!("stop {}", random_standby(rng, roles)))],
    },
    ChaosFaultKind {
        name: "freeze",
        help: "a standby is frozen, sometimes the primary",
        changes_primary: false,
        plan: |rng, roles| vec![immediate_action(format!("freeze {}", random_node(rng, roles, 30)))],
    },
    ChaosFaultKind {
        name: "replay",
        help: "replay is paused on a standby",
        changes_primary: false,
        plan: |rng, roles| vec![immediate_action(format!("replay pause {}", random_standby(rng, roles)))],
    },
    ChaosFaultKind {
        name: "cut",
        help: "a link is cut: in both directions, in one, from the clients, or between the primary and several standbys",
        changes_primary: false,
        plan: random_link_cut,
    },
    ChaosFaultKind {
        name: "isolate",
        help: "a node, or the clients, are cut off from everything else",
        changes_primary: false,
        plan: |rng, roles| {
            let isolated = random_node_or_clients(rng, roles);
            vec![immediate_action(format!("isolate {isolated}"))]
        },
    },
    ChaosFaultKind {
        name: "refuse",
        help: "connections to the primary are refused",
        changes_primary: false,
        plan: |rng, roles| {
            let refused = random_standby_or_clients(rng, roles);
            vec![immediate_action(format!("refuse {refused} {}", roles.primary))]
        },
    },
    ChaosFaultKind {
        name: "slow",
        help: "a link is slow, with jitter",
        changes_primary: false,
        plan: random_link_delay,
    },
    ChaosFaultKind {
        name: "throttle",
        help: "a link's bandwidth is limited",
        changes_primary: false,
        plan: |rng, roles| {
            let other = random_standby_or_clients(rng, roles);
            let rate = 64 << rng.below(4);
            vec![immediate_action(format!(
                "throttle {} {other} {rate}kB/s",
                roles.primary
            ))]
        },
    },
    ChaosFaultKind {
        name: "release",
        help: "commits that are waiting for a standby are cancelled, or their sessions terminated",
        changes_primary: false,
        plan: |rng, _| {
            let command = if rng.chance(60) { "cancel" } else { "terminate" };
            vec![immediate_action(command.to_owned())]
        },
    },
    ChaosFaultKind {
        name: "failover",
        help: "the primary is killed, frozen or cut off, and replaced by an election",
        changes_primary: true,
        plan: manual_failover_actions,
    },
    ChaosFaultKind {
        name: "switchover",
        help: "a planned switchover to a standby",
        changes_primary: true,
        plan: |rng, roles| {
            let standby = random_standby(rng, roles);
            vec![delayed_action(format!("switchover {standby}"), 0, 1_000)]
        },
    },
    ChaosFaultKind {
        name: "auto",
        help: "automatic failover is enabled, and the primary is killed, frozen or cut off",
        changes_primary: true,
        plan: auto_failover_actions,
    },
];

impl ChaosFaultKind {
    pub fn find_by_name(name: &str) -> Option<&'static Self> {
        KINDS.iter().find(|kind| kind.name == name)
    }

    /// Whether it affects only links.
    pub fn affects_only_links(&self) -> bool {
        matches!(self.name, "cut" | "isolate" | "refuse" | "slow" | "throttle")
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

/// The primary with a probability of `primary_percent` in 100, else a standby.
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
    let primary = &roles.primary;
    let other = random_standby_or_clients(rng, roles);
    let command = match rng.below(5) {
        0 => format!("cut {primary} -> {other}"),
        1 => format!("cut {other} -> {primary}"),
        2 => format!("cut {primary} | {}", random_standby_names(rng, roles)),
        _ => format!("cut {primary} {other}"),
    };
    vec![immediate_action(command)]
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

    let other = random_standby_or_clients(rng, roles);
    vec![immediate_action(format!(
        "slow {} {other} {delay}ms{jitter}",
        roles.primary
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
    let enable = immediate_action(format!("auto-failover on timeout {timeout}"));

    // The fault is delayed, because the detector must have seen the primary healthy once.
    vec![
        enable,
        delayed_action(random_primary_fault_command(rng, roles), rng.between(400, 900), 0),
    ]
}
