//! Chaos between groups that subscribe to each other and change the same rows: seeded rounds of faults, written as the
//! steps of a scenario, each with the invariants that must hold once the faults are healed. Conflicts may leave the
//! copies different: the lab must find those rows and make both servers converge. Which writes conflict depends on the
//! cluster.

use replab_cluster::command::Command;
use replab_data::nodes::topology::Topology;
use replab_data::primaries::shared_rows::ConflictPolicy;
use replab_data::primaries::write_mix::WriteMix;
use replab_data::rng::SeededRng;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_scenario::draft::{Draft, DraftStep};

use crate::steps::{command_step, may_fail_step, must_succeed_step};
use crate::{FAULTS_PER_ROUND, parse_generated_command, with_chaos_settings};

/// About how long a round takes.
const ROUND_MS: u64 = 8_000;
/// Subscriptions must stream again within this after a `heal`.
const WITHIN_MS: u64 = 30_000;
/// Milliseconds after each fault.
const HOLD_MS: (u64, u64) = (300, 1_500);

/// The faults; `{a}` and `{b}` are two of the primaries, and `{n}` is a random number.
const KINDS: [&str; 9] = [
    "kill {a}",
    "stop {a}",
    "freeze {a}",
    "cut {a} {b}",
    "cut {a} -> {b}",
    "refuse {a} -> {b}",
    "slow {a} {b} {n}0ms",
    "throttle {a} {b} {n}0kB/s",
    "isolate {a}",
];

/// A scenario of about `length_ms`, with the given number of primaries and of standbys for each.
pub fn generate_scenario_draft(seed: u64, (primaries, standbys_each): (usize, usize), length_ms: u64) -> Draft {
    let topology = with_chaos_settings(Topology::with_primaries(primaries, standbys_each));
    let names: Vec<String> = topology
        .groups()
        .into_iter()
        .flatten()
        .map(|group| group.to_string())
        .collect();

    let mut entries: Vec<DraftStep> = names
        .iter()
        .map(|name| await_peer_writes_step(name, names.len()))
        .collect();
    let mix = WriteMix {
        updates: 30,
        deletes: 5,
        rows: 50,
    };
    entries.push(writer_step_for_each_group(&format!("mix {mix}"), &names));

    let rounds = length_ms.div_ceil(ROUND_MS).clamp(1, 25) as u32;
    for number in 1..=rounds {
        append_round_steps(&mut entries, &mut SeededRng::new(seed, number), number, &names);
    }

    Draft {
        title: format!("Chaos, seed {seed}, {primaries} primaries"),
        summary: "Faults between primaries that replicate to each other. After each round no acknowledged write may be missing, and the copies must be equal".to_owned(),
        topology,
        writer: WriterPlan {
            rate: Rate::PerSecond(40),
            ..WriterPlan::default()
        },
        entries,
        command_within_ms: Some(WITHIN_MS),
    }
}

fn append_round_steps(entries: &mut Vec<DraftStep>, rng: &mut SeededRng, number: u32, names: &[String]) {
    let policy = rng.pick(&ConflictPolicy::ALL).copied().unwrap_or_default();
    let fault_count = rng.between(FAULTS_PER_ROUND.0, FAULTS_PER_ROUND.1);
    let faults: Vec<String> = (0..fault_count)
        .filter_map(|_| random_fault_command(rng, names))
        .collect();

    entries.push(DraftStep::Say(format!(
        "# Round {number}\nConflict policy: {policy}. Faults: {}.",
        faults.join(", ")
    )));
    entries.push(command_step(&format!("conflict-policy {policy}")));

    for fault in &faults {
        // A primary that is down already can't be killed: the round continues anyway.
        entries.push(may_fail_step(fault));
        entries.push(DraftStep::Pause(rng.between(HOLD_MS.0, HOLD_MS.1)));
    }

    entries.push(must_succeed_step(vec![Command::HEAL]));
    entries.extend(names.iter().map(|name| await_peer_writes_step(name, names.len())));
    entries.push(writer_step_for_each_group("pause", names));

    let first = &names[0];
    for other in &names[1..] {
        entries.push(command_step(&format!("diff {first} {other}")));
        entries.push(DraftStep::Expect("copies != unknown".to_owned()));
        entries.push(command_step(&format!("resolve {first} {other} keep {first}")));
        entries.push(DraftStep::Expect("copies = converged".to_owned()));
    }

    entries.push(must_succeed_step(vec![Command::VERIFY]));
    for name in names {
        for condition in ["verdict(@) = sound", "lost(@) = 0", "not_arrived(@) = 0"] {
            entries.push(DraftStep::Expect(condition.replace('@', name)));
        }
    }

    entries.push(writer_step_for_each_group("resume", names));
}

fn random_fault_command(rng: &mut SeededRng, names: &[String]) -> Option<String> {
    let kind = rng.pick(&KINDS)?;
    let [a, b] = <[String; 2]>::try_from(rng.sample(names, 2)).ok()?;
    let amount = rng.between(2, 15).to_string();
    Some(kind.replace("{a}", &a).replace("{b}", &b).replace("{n}", &amount))
}

/// Waits until the writes of all other groups reach this one.
fn await_peer_writes_step(name: &str, group_count: usize) -> DraftStep {
    DraftStep::Wait {
        condition: format!("streaming_subscriptions({name}) = {}", group_count - 1),
        within_ms: WITHIN_MS,
    }
}

/// A step that gives `command` to the writer of each group.
fn writer_step_for_each_group(command: &str, groups: &[String]) -> DraftStep {
    let for_group = |group| parse_generated_command(&format!("{command} by {group}"));
    must_succeed_step(groups.iter().map(for_group).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Every seed gives a valid scenario, and the same seed gives the same one.
        #[test]
        fn every_seed_gives_a_scenario(seed: u64, primaries in 2_usize..5, standbys_each in 0_usize..2) {
            let text = generate_scenario_draft(seed, (primaries, standbys_each), 30_000).to_toml();
            prop_assert_eq!(&text, &generate_scenario_draft(seed, (primaries, standbys_each), 30_000).to_toml());
            let read = replab_scenario::parse("chaos", &text);
            prop_assert!(read.is_ok(), "{}", read.err().map_or_default(|e| e.to_string()));
            prop_assert_eq!(read.unwrap().topology.subscriptions.len(), primaries * (primaries - 1));
        }
    }
}
