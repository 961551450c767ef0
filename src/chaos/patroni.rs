//! Chaos under Patroni: seeded rounds of faults, written as the steps of a scenario. Patroni alone must repair the
//! cluster once the faults are healed, and keep what its synchronous mode promises.

use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::rng::SeededRng;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_scenario::draft::{Draft, DraftStep};

use crate::steps::{command_step, may_fail_step};
use crate::with_chaos_settings;

/// About how long a round takes.
const ROUND_MS: u64 = 30_000;
/// The cluster must be healthy within this after a `heal`: a lease may have to expire, and a node be rewound.
const WITHIN_MS: u64 = 90_000;
const FAULTS_PER_ROUND: (u64, u64) = (1, 2);
/// Milliseconds after each fault.
const GAP_MS: (u64, u64) = (300, 3_000);
/// In half of the rounds the faults last this much longer, so that a lease expires.
const BEYOND_LEASE_MS: u64 = 22_000;

const NODES: [&str; 3] = ["p", "s1", "s2"];

/// `synchronous_mode` and `synchronous_mode_strict`.
const MODES: [(&str, &str); 5] = [
    ("off", "off"),
    ("on", "off"),
    ("on", "on"),
    ("quorum", "off"),
    ("quorum", "on"),
];

/// The commands of each fault. `{a}` and `{b}` are the standbys, and `{n}` is a random number.
const KINDS: &[&[&str]] = &[
    &["kill {leader}"],
    &["kill {leader}", "lease skip"],
    &["stop {leader}"],
    &["freeze {leader}"],
    &["isolate {leader}"],
    &["patroni kill {leader}"],
    &["patroni freeze {leader}"],
    &["postgres kill {leader}"],
    &["postgres freeze {leader}"],
    &["cut {leader} etcd"],
    &["slow {leader} etcd {n}0ms"],
    &["cut {leader} | {a} {b}"],
    &["cut {leader} {a}"],
    &["kill {a}"],
    &["patroni kill {a}"],
    &["cut {a} etcd"],
    &["etcd kill 1"],
    &["etcd kill 2", "etcd freeze 3"],
    &["etcd freeze all"],
];

/// A scenario of about `length_ms`.
pub fn generate_scenario_draft(seed: u64, length_ms: u64) -> Draft {
    let rounds = length_ms.div_ceil(ROUND_MS).clamp(1, 25) as u32;
    let plan = PatroniPlan {
        etcd_members: 3,
        haproxy: false,
    };

    Draft {
        title: format!("Chaos, seed {seed}, under Patroni"),
        summary: "Faults in nodes, Patroni, etcd and links. After each round Patroni must have repaired the cluster, \
            and no guaranteed write may be missing"
            .to_owned(),
        topology: with_chaos_settings(Topology::under_patroni(plan)),
        writer: WriterPlan {
            rate: Rate::PerSecond(40),
            ..WriterPlan::default()
        },
        entries: (1..=rounds).flat_map(|number| round_steps(seed, number)).collect(),
        command_within_ms: Some(WITHIN_MS),
    }
}

fn round_steps(seed: u64, number: u32) -> Vec<DraftStep> {
    let rng = &mut SeededRng::new(seed, number);
    let nodes = rng.sample(&NODES, NODES.len());
    let (mode, strict) = rng.pick(&MODES).copied().unwrap_or(MODES[0]);
    let mut on_or_off = || if rng.chance(30) { "on" } else { "off" };
    let settings = [
        format!("patroni set synchronous_mode_strict {strict}"),
        format!("patroni set synchronous_mode {mode}"),
        format!("patroni set failsafe_mode {}", on_or_off()),
        format!("watchdog {}", on_or_off()),
    ];
    let fault_count = rng.between(FAULTS_PER_ROUND.0, FAULTS_PER_ROUND.1);
    let faults: Vec<String> = (0..fault_count).flat_map(|_| random_fault(rng, &nodes)).collect();

    // The scenario can't know who has won the last election, so it chooses the leader itself. A synchronous mode would
    // restrict that choice.
    let leader = nodes[0];
    let mut steps = vec![
        DraftStep::Say(format!(
            "# Round {number}\nLeader: {leader}. synchronous_mode: {mode}, strict: {strict}. Faults: {}.",
            faults.join(", ")
        )),
        command_step("patroni set synchronous_mode off"),
        may_fail_step(&format!("switchover {leader}")),
        wait_step(&format!("leader = {leader}")),
    ];
    steps.extend(health_steps());
    steps.extend(settings.iter().map(|command| command_step(command)));
    if mode != "off" {
        steps.push(wait_step("rule != off"));
    }

    for fault in &faults {
        // An earlier fault may make the lab refuse this one.
        steps.push(may_fail_step(fault));
        steps.push(DraftStep::Pause(rng.between(GAP_MS.0, GAP_MS.1)));
    }
    if rng.chance(50) {
        steps.push(DraftStep::Pause(BEYOND_LEASE_MS));
    }

    // Patroni may have repaired everything already.
    steps.push(may_fail_step("heal"));
    steps.extend(health_steps());
    steps.extend([command_step("pause"), wait_step("lagging = 0"), command_step("verify")]);
    let invariants = ["verdict = sound", "unexpected_rows = 0", "differing = 0"];
    steps.extend(invariants.map(|condition| DraftStep::Expect(condition.to_owned())));
    steps.push(command_step("resume"));
    steps
}

/// `nodes` has the leader first.
fn random_fault(rng: &mut SeededRng, nodes: &[&str]) -> Vec<String> {
    let commands = rng.pick(KINDS).copied().unwrap_or_default();
    let amount = rng.between(2, 30).to_string();
    let fill_in = |command: &&str| {
        let command = command.replace("{leader}", nodes[0]).replace("{n}", &amount);
        command.replace("{a}", nodes[1]).replace("{b}", nodes[2])
    };
    commands.iter().map(fill_in).collect()
}

/// Waits until there is one primary, which both standbys and the clients use.
fn health_steps() -> [DraftStep; 5] {
    [
        "lease > 15s",
        "faults = 0",
        "primaries = 1",
        "streaming = 2",
        "commits_per_s > 0",
    ]
    .map(wait_step)
}

fn wait_step(condition: &str) -> DraftStep {
    DraftStep::Wait {
        condition: condition.to_owned(),
        within_ms: WITHIN_MS,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Every seed gives a valid scenario, and the same seed gives the same one.
        #[test]
        fn every_seed_gives_a_scenario(seed: u64) {
            let text = generate_scenario_draft(seed, 90_000).to_toml();
            prop_assert_eq!(&text, &generate_scenario_draft(seed, 90_000).to_toml());
            let read = replab_scenario::parse("chaos", &text);
            prop_assert!(read.is_ok(), "{}", read.err().map_or_default(|e| e.to_string()));
            prop_assert_eq!(read.unwrap().topology.patroni.map(|plan| plan.etcd_members), Some(3));
        }
    }
}
