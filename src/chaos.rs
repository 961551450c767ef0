//! Chaos: seeded rounds of random faults built from the lab's own commands, the repair after each round, the
//! invariant checks, and a replayable command log. Pure: a seed, names and a model go in, commands come out.
//!
//! The same seed, kinds and number of standbys give the same rounds (rule, level, faults and their times).
//! Which node a fault hits depends on which one is the primary at that time, and an election on a real cluster
//! decides that. What a fault interrupts (a write or a reply in flight) also depends on that cluster.

pub mod dice;
pub mod judge;
pub mod kinds;
pub mod mend;
pub mod primaries;
pub mod scenario;

use crate::model::basics::terms::CommitLevel;
use crate::model::commands::Command;
use crate::model::nodes::topology::Topology;
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{Model, NodeName};

use dice::Dice;
use kinds::Kind;

/// Commits at these levels wait for standbys, so they can violate a durability guarantee. They are chosen twice as often as the others.
const WAITING_LEVELS: [CommitLevel; 3] = [CommitLevel::RemoteWrite, CommitLevel::On, CommitLevel::RemoteApply];
/// Settings of every node, so that a silent connection is noticed within a round.
const SETTINGS: [(&str, &str); 3] =
    [("wal_sender_timeout", "2s"), ("wal_receiver_timeout", "2s"), ("wal_receiver_status_interval", "1s")];
const FAULTS: (u64, u64) = (1, 3);
const APART_MS: (u64, u64) = (0, 800);
const BEFORE_MS: (u64, u64) = (200, 600);
/// Milliseconds after the last fault before the lab is repaired; the failure detector's timeouts must fit in.
const HOLD_MS: (u64, u64) = (200, 1_800);

/// Adds the settings that chaos needs.
pub fn with_settings(mut topology: Topology) -> Topology {
    topology.settings.extend(SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    topology
}

/// Parses a generated command.
fn command(text: &str) -> Command {
    text.parse().unwrap_or_else(|e| unreachable!("`{text}` is a command: {e}"))
}

/// The nodes of a round, by their roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cast {
    pub primary: NodeName,
    /// Its standbys, in the order they are shown.
    pub standbys: Vec<NodeName>,
}

impl Cast {
    /// The roles in this model; None without a primary.
    pub fn of(model: Model) -> Option<Self> {
        let primary = model.primary.clone()?;
        let standbys = model.names().filter(|n| **n != primary).cloned().collect();
        Some(Self { primary, standbys })
    }
}

/// A command of a round.
#[derive(Clone, Debug, PartialEq)]
pub struct Act {
    /// The pause after the previous command finishes.
    pub after_ms: u64,
    /// How long the command is retried while the lab refuses it.
    pub patience_ms: u64,
    pub command: Command,
}

/// What one round does before the lab is repaired and checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Round {
    /// The synchronous replication rule at its start.
    pub rule: SyncRule,
    /// The `synchronous_commit` level of its writes.
    pub level: CommitLevel,
    /// The kinds of its faults.
    pub kinds: Vec<&'static str>,
    /// The faults, in order.
    pub acts: Vec<Act>,
    /// How long the faults stay in force after the last one.
    pub hold_ms: u64,
}

#[derive(Clone, Debug)]
pub struct Chaos {
    /// The seed of all random choices.
    pub seed: u64,
    /// The faults to choose from.
    pub kinds: Vec<&'static Kind>,
}

impl Chaos {
    /// `kinds`: the faults to choose from; all if it is empty.
    pub fn new(seed: u64, kinds: Vec<&'static Kind>) -> Self {
        let kinds = if kinds.is_empty() { kinds::KINDS.iter().collect() } else { kinds };
        Self { seed, kinds }
    }

    /// A round, numbered from 1. Each has its own generator, so that no round depends on what happened in another.
    pub fn round(&self, number: u32, cast: &Cast) -> Round {
        let mut dice = Dice::new(self.seed, number);
        let (rule, level) = (rule(&mut dice, &cast.standbys), level(&mut dice));
        let kinds = self.faults(&mut dice);
        let mut acts: Vec<Act> = Vec::new();
        for kind in &kinds {
            let (low, high) = if acts.is_empty() { BEFORE_MS } else { APART_MS };
            let mut more = (kind.plan)(&mut dice, cast);
            if let Some(first) = more.first_mut() {
                first.after_ms += dice.between(low, high);
            }
            acts.append(&mut more);
        }
        let hold_ms = dice.between(HOLD_MS.0, HOLD_MS.1);
        Round { rule, level, kinds: kinds.iter().map(|k| k.name).collect(), acts, hold_ms }
    }

    /// At most one of them changes the primary.
    fn faults(&self, dice: &mut Dice) -> Vec<&'static Kind> {
        let mut chosen: Vec<&'static Kind> = Vec::new();
        for _ in 0..dice.between(FAULTS.0, FAULTS.1) {
            let open: Vec<&'static Kind> =
                self.kinds.iter().copied().filter(|k| !k.moves || !chosen.iter().any(|c| c.moves)).collect();
            chosen.extend(dice.pick(&open));
        }
        chosen
    }
}

fn rule(dice: &mut Dice, standbys: &[NodeName]) -> SyncRule {
    if standbys.is_empty() || dice.chance(15) {
        return SyncRule::Off;
    }
    let listed = dice.between(1, standbys.len() as u64) as usize;
    let names: Vec<String> = dice.some(standbys, listed).iter().map(ToString::to_string).collect();
    let needed = dice.between(1, names.len().min(2) as u64) as u32;
    if dice.chance(50) { SyncRule::First(needed, names) } else { SyncRule::Any(needed, names) }
}

fn level(dice: &mut Dice) -> CommitLevel {
    let all: Vec<CommitLevel> = CommitLevel::ALL.iter().chain(&WAITING_LEVELS).copied().collect();
    dice.pick(&all).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn cast(primary: &str, standbys: usize) -> Cast {
        let nodes = (0..=standbys).map(|i| if i == 0 { "p".to_owned() } else { format!("s{i}") });
        let names: Vec<NodeName> = nodes.map(|n| n.parse().unwrap()).collect();
        let primary: NodeName = primary.parse().unwrap();
        Cast { standbys: names.into_iter().filter(|n| *n != primary).collect(), primary }
    }

    proptest! {
        #[test]
        fn the_same_seed_gives_the_same_round(seed: u64, number in 1u32..500, standbys in 1usize..16) {
            let cast = cast("p", standbys);
            let round = Chaos::new(seed, Vec::new()).round(number, &cast);
            prop_assert_eq!(&round, &Chaos::new(seed, Vec::new()).round(number, &cast));
            prop_assert!((1..=3).contains(&round.kinds.len()) && !round.acts.is_empty());
        }

        /// Every generated command round-trips through the parser and names only existing nodes.
        #[test]
        fn every_act_is_a_command_about_the_cast(seed: u64, number in 1u32..500, standbys in 1usize..16) {
            let cast = cast("s1", standbys);
            let round = Chaos::new(seed, Vec::new()).round(number, &cast);
            for act in &round.acts {
                let text = act.command.to_string();
                prop_assert_eq!(text.parse::<Command>(), Ok(act.command.clone()));
                for word in text.split_whitespace().filter(|w| w.len() < 4 && w.starts_with(['p', 's'])) {
                    let known = cast.standbys.iter().chain([&cast.primary]).any(|n| n.as_str() == word);
                    prop_assert!(known, "{} in {}", word, text);
                }
            }
            let rule = round.rule;
            prop_assert!(rule.names().iter().all(|n| cast.standbys.iter().any(|s| s.as_str() == n)), "{}", rule);
            prop_assert!(rule.needed() as usize <= rule.names().len());
            prop_assert_eq!(format!("sync {rule}").parse::<Command>(), Ok(crate::model::commands::RuleCommand::Sync(rule).into()));
        }

        /// Faults follow roles, not names: after an election the same faults hit the node that now has the role.
        #[test]
        fn another_primary_means_the_same_faults(seed: u64, number in 1u32..500) {
            let chaos = Chaos::new(seed, Vec::new());
            let (one, other) = (chaos.round(number, &cast("p", 3)), chaos.round(number, &cast("s2", 3)));
            prop_assert_eq!(&one.kinds, &other.kinds);
            prop_assert_eq!(one.hold_ms, other.hold_ms);
            let shape = |r: &Round| r.acts.iter().map(|a| (a.after_ms, a.command.to_string().split(' ').next().map(str::to_owned))).collect::<Vec<_>>();
            prop_assert_eq!(shape(&one), shape(&other));
        }

        #[test]
        fn one_primary_is_lost_a_round_at_most(seed: u64, number in 1u32..500) {
            let round = Chaos::new(seed, Vec::new()).round(number, &cast("p", 3));
            let moves = round.kinds.iter().filter(|name| Kind::named(name).is_some_and(|k| k.moves)).count();
            prop_assert!(moves <= 1, "{:?}", round.kinds);
        }
    }

    /// A kind declares that it freezes nodes exactly if it does.
    #[test]
    fn kinds_that_freeze_say_so() {
        for kind in kinds::KINDS {
            let chaos = Chaos::new(1, vec![kind]);
            let acts = (1..200).flat_map(|n| chaos.round(n, &cast("p", 3)).acts);
            let freezes = acts.into_iter().any(|act| {
                act.command.facts().fate.is_some_and(|(fate, _)| fate == crate::model::commands::Fate::Freezes)
            });
            assert_eq!(kind.freezes(), freezes, "{}", kind.name);
        }
    }

    #[test]
    fn every_kind_rule_and_level_has_its_turn() {
        let chaos = Chaos::new(1, Vec::new());
        let rounds: Vec<Round> = (1..400).map(|n| chaos.round(n, &cast("p", 3))).collect();
        for kind in kinds::KINDS {
            assert!(rounds.iter().any(|r| r.kinds.contains(&kind.name)), "{} was never chosen", kind.name);
        }
        for level in CommitLevel::ALL {
            assert!(rounds.iter().any(|r| r.level == level), "{level} was never chosen");
        }
        for part in ["off", "first 1 (", "first 2 (", "any 1 (", "any 2 ("] {
            assert!(rounds.iter().any(|r| r.rule.to_string().starts_with(part)), "{part} was never chosen");
        }
    }

    #[test]
    fn only_the_faults_asked_for_come() {
        let chaos = Chaos::new(5, vec![Kind::named("cut").unwrap(), Kind::named("slow").unwrap()]);
        assert!(chaos.kinds.iter().map(|kind| kind.name).eq(["cut", "slow"]));
        let verbs: std::collections::BTreeSet<String> = (1..100)
            .flat_map(|n| chaos.round(n, &cast("p", 2)).acts)
            .map(|a| a.command.to_string().split(' ').next().unwrap().to_owned())
            .collect();
        assert_eq!(verbs.into_iter().collect::<Vec<_>>(), ["cut", "slow"]);
    }
}
