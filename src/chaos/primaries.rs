//! Chaos between groups that subscribe to each other and change the same rows: seeded rounds of faults, written as the
//! steps of a scenario, each with the invariants that must hold once the faults are healed. Conflicts may leave the copies
//! different: the lab must find those rows and make both servers converge. Which writes conflict depends on the cluster.

use crate::chaos::dice::Dice;
use crate::chaos::{FAULTS, command, with_settings};
use crate::model::commands::{Command, Rate};
use crate::model::lab::messages::WriterPlan;
use crate::model::nodes::topology::Topology;
use crate::model::primaries::row_changes::Mix;
use crate::model::primaries::shared_rows::Settling;
use crate::scenario::draft::{Draft, Entry};

/// About how long a round takes.
const ROUND_MS: u64 = 8_000;
/// Subscriptions must stream again within this after a `heal`.
const WITHIN_MS: u64 = 30_000;
/// Milliseconds after each fault.
const HOLD_MS: (u64, u64) = (300, 1_500);

/// The faults; `{a}` and `{b}` are two of the primaries.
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
pub fn draft(seed: u64, (primaries, followers): (usize, usize), length_ms: u64) -> Draft {
    let topology = with_settings(Topology::with_primaries(primaries, followers));
    let names: Vec<String> = topology.groups().into_iter().flatten().map(|group| group.to_string()).collect();
    let mut entries: Vec<Entry> = names.iter().map(|name| arrives(name, names.len())).collect();
    entries.push(by_each(&format!("mix {}", Mix { updates: 30, deletes: 5, rows: 50 }), &names));
    for number in 1..=u32::try_from(length_ms.div_ceil(ROUND_MS)).unwrap_or(u32::MAX).clamp(1, 25) {
        round(&mut entries, &mut Dice::new(seed, number), number, &names);
    }
    Draft {
        title: format!("Chaos, seed {seed}, {primaries} primaries"),
        summary: "Faults between primaries that replicate to each other. After each round no acknowledged write may be missing, and the copies must be equal".to_owned(),
        topology,
        writer: WriterPlan { rate: Rate::PerSecond(40), ..WriterPlan::default() },
        entries,
        command_within_ms: Some(WITHIN_MS),
    }
}

fn round(entries: &mut Vec<Entry>, dice: &mut Dice, number: u32, names: &[String]) {
    let settling = dice.pick(&Settling::ALL).copied().unwrap_or_default();
    let faults: Vec<String> = (0..dice.between(FAULTS.0, FAULTS.1)).filter_map(|_| fault(dice, names)).collect();
    entries.push(Entry::Say(format!("# Round {number}\nConflict policy: {settling}. Faults: {}.", faults.join(", "))));
    entries.push(must(vec![command(&format!("settle {settling}"))]));
    for fault in &faults {
        // A primary that is down already can't be killed: the round continues anyway.
        entries.push(Entry::Do { commands: vec![command(fault)], together: false, may_fail: true });
        entries.push(Entry::Pause(dice.between(HOLD_MS.0, HOLD_MS.1)));
    }
    entries.push(must(vec![Command::HEAL]));
    entries.extend(names.iter().map(|name| arrives(name, names.len())));
    entries.push(by_each("pause", names));
    let first = &names[0];
    for other in &names[1..] {
        entries.push(must(vec![command(&format!("diff {first} {other}"))]));
        entries.push(Entry::Expect("copies != unknown".to_owned()));
        entries.push(must(vec![command(&format!("resolve {first} {other} keep {first}"))]));
        entries.push(Entry::Expect("copies = converged".to_owned()));
    }
    entries.push(must(vec![Command::VERIFY]));
    for name in names {
        for condition in ["verdict(@) = sound", "lost(@) = 0", "not_arrived(@) = 0"] {
            entries.push(Entry::Expect(condition.replace('@', name)));
        }
    }
    entries.push(by_each("resume", names));
}

fn fault(dice: &mut Dice, names: &[String]) -> Option<String> {
    let kind = dice.pick(&KINDS)?;
    let [a, b] = <[String; 2]>::try_from(dice.some(names, 2)).ok()?;
    Some(kind.replace("{a}", &a).replace("{b}", &b).replace("{n}", &dice.between(2, 15).to_string()))
}

/// Waits until the writes of all other groups reach this one.
fn arrives(name: &str, groups: usize) -> Entry {
    Entry::Wait { condition: format!("inflows({name}) = {}", groups - 1), within_ms: WITHIN_MS }
}

fn must(commands: Vec<Command>) -> Entry {
    Entry::Do { commands, together: false, may_fail: false }
}

/// A command for the writer of each group.
fn by_each(words: &str, groups: &[String]) -> Entry {
    must(groups.iter().map(|group| command(&format!("{words} by {group}"))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Every seed gives a valid scenario, and the same seed gives the same one.
        #[test]
        fn every_seed_gives_a_scenario(seed: u64, primaries in 2_usize..5, followers in 0_usize..2) {
            let text = draft(seed, (primaries, followers), 30_000).text();
            prop_assert_eq!(&text, &draft(seed, (primaries, followers), 30_000).text());
            let read = crate::scenario::parse("chaos", &text);
            prop_assert!(read.is_ok(), "{}", read.err().map(|e| e.to_string()).unwrap_or_default());
            prop_assert_eq!(read.unwrap().topology.subscriptions.len(), primaries * (primaries - 1));
        }
    }
}
