//! Chaos: seeded rounds of random faults built from the lab's own commands, the repair after each round, the
//! invariant checks, and a replayable command log. Pure: a seed, names and a model go in, commands come out.
//!
//! The same seed, kinds and number of standbys give the same rounds (rule, level, faults and their times).
//! Which node a fault hits depends on which one is the primary at that time, and an election on a real cluster
//! decides that. What a fault interrupts (a write or a reply in flight) also depends on that cluster.

pub mod invariants;
pub mod kinds;
pub mod patroni;
pub mod primaries;
pub mod repair;
pub mod report;
pub mod scenario;
mod steps;

use kinds::ChaosFaultKind;
use replab_cluster::command::Command;
use replab_data::NodeName;
use replab_data::nodes::topology::Topology;
use replab_data::rng::SeededRng;
use replab_data::sync_rule::SyncRule;
use replab_data::terms::CommitLevel;
use replab_lab::LabModel;

/// Commits at these levels wait for standbys, so they can violate a durability guarantee. They are chosen twice as
/// often as the others.
const WAITING_LEVELS: [CommitLevel; 3] = [CommitLevel::RemoteWrite, CommitLevel::On, CommitLevel::RemoteApply];
/// Settings of every node, so that a silent connection is noticed within a round.
const SETTINGS: [(&str, &str); 3] = [
    ("wal_sender_timeout", "2s"),
    ("wal_receiver_timeout", "2s"),
    ("wal_receiver_status_interval", "1s"),
];
/// This and the next three are the least and the greatest value of a random number.
const FAULTS_PER_ROUND: (u64, u64) = (1, 3);
const FAULT_GAP_MS: (u64, u64) = (0, 800);
const FIRST_FAULT_DELAY_MS: (u64, u64) = (200, 600);
/// Milliseconds after the last fault before the lab is repaired; the failure detector's timeouts must fit in.
const HOLD_MS: (u64, u64) = (200, 1_800);

/// Adds the settings that chaos needs.
pub fn with_chaos_settings(mut topology: Topology) -> Topology {
    topology
        .settings
        .extend(SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    topology
}

/// Parses a command that chaos has generated. It panics if the text is not valid.
fn parse_generated_command(text: &str) -> Command {
    text.parse()
        .unwrap_or_else(|e| unreachable!("`{text}` is a command: {e}"))
}

/// The nodes of a round, by their roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRoles {
    pub primary: NodeName,
    /// Its standbys, in the order they are shown.
    pub standbys: Vec<NodeName>,
}

impl NodeRoles {
    /// The roles in this model; None without a primary.
    pub fn from_model(model: LabModel) -> Option<Self> {
        let primary = model.primary.clone()?;
        let standbys = model.node_names().filter(|n| **n != primary).cloned().collect();
        Some(Self { primary, standbys })
    }
}

/// A command of a round.
#[derive(Clone, Debug, PartialEq)]
pub struct ChaosAction {
    /// The pause after the previous command finishes.
    pub after_ms: u64,
    /// How long the command is retried while the lab refuses it.
    pub retry_ms: u64,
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
    pub actions: Vec<ChaosAction>,
    /// How long the faults stay in force after the last one.
    pub hold_ms: u64,
}

#[derive(Clone, Debug)]
pub struct Chaos {
    /// The seed of all random choices.
    pub seed: u64,
    /// The faults to choose from.
    pub kinds: Vec<&'static ChaosFaultKind>,
}

impl Chaos {
    /// `kinds`: the faults to choose from; all if it is empty.
    pub fn new(seed: u64, kinds: Vec<&'static ChaosFaultKind>) -> Self {
        let kinds = if kinds.is_empty() {
            kinds::KINDS.iter().collect()
        } else {
            kinds
        };
        Self { seed, kinds }
    }

    /// A round, numbered from 1. Each has its own generator, so that no round depends on what happened in another.
    pub fn generate_round(&self, number: u32, roles: &NodeRoles) -> Round {
        let mut rng = SeededRng::new(self.seed, number);
        let rule = random_sync_rule(&mut rng, &roles.standbys);
        let level = random_commit_level(&mut rng);
        let kinds = self.pick_fault_kinds(&mut rng);

        let mut actions: Vec<ChaosAction> = Vec::new();
        for kind in &kinds {
            let (low, high) = if actions.is_empty() {
                FIRST_FAULT_DELAY_MS
            } else {
                FAULT_GAP_MS
            };
            let mut fault_actions = (kind.plan)(&mut rng, roles);
            if let Some(first) = fault_actions.first_mut() {
                first.after_ms += rng.between(low, high);
            }

            actions.append(&mut fault_actions);
        }

        let hold_ms = rng.between(HOLD_MS.0, HOLD_MS.1);
        Round {
            rule,
            level,
            kinds: kinds.iter().map(|kind| kind.name).collect(),
            actions,
            hold_ms,
        }
    }

    /// The kinds of one round's faults. At most one of them changes the primary.
    fn pick_fault_kinds(&self, rng: &mut SeededRng) -> Vec<&'static ChaosFaultKind> {
        let mut chosen: Vec<&'static ChaosFaultKind> = Vec::new();
        for _ in 0..rng.between(FAULTS_PER_ROUND.0, FAULTS_PER_ROUND.1) {
            let has_primary_change = chosen.iter().any(|kind| kind.changes_primary);
            let candidates: Vec<&'static ChaosFaultKind> = self
                .kinds
                .iter()
                .copied()
                .filter(|kind| !(kind.changes_primary && has_primary_change))
                .collect();
            if let Some(kind) = rng.pick(&candidates) {
                chosen.push(kind);
            }
        }
        chosen
    }
}

fn random_sync_rule(rng: &mut SeededRng, standbys: &[NodeName]) -> SyncRule {
    if standbys.is_empty() || rng.chance(15) {
        return SyncRule::Off;
    }

    let listed = rng.between(1, standbys.len() as u64) as usize;
    let names: Vec<String> = rng.sample(standbys, listed).iter().map(ToString::to_string).collect();
    let needed = rng.between(1, names.len().min(2) as u64) as u32;
    if rng.chance(50) {
        SyncRule::First(needed, names)
    } else {
        SyncRule::Any(needed, names)
    }
}

fn random_commit_level(rng: &mut SeededRng) -> CommitLevel {
    let all: Vec<CommitLevel> = CommitLevel::ALL.iter().chain(&WAITING_LEVELS).copied().collect();
    rng.pick(&all).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn roles(primary: &str, standbys: usize) -> NodeRoles {
        let nodes = (0..=standbys).map(|i| if i == 0 { "p".to_owned() } else { format!("s{i}") });
        let names: Vec<NodeName> = nodes.map(|n| n.parse().unwrap()).collect();
        let primary: NodeName = primary.parse().unwrap();
        NodeRoles {
            standbys: names.into_iter().filter(|n| *n != primary).collect(),
            primary,
        }
    }

    proptest! {
        #[test]
        fn same_seed_gives_same_round(seed: u64, number in 1u32..500, standbys in 1usize..16) {
            let roles = roles("p", standbys);
            let round = Chaos::new(seed, Vec::new()).generate_round(number, &roles);
            prop_assert_eq!(&round, &Chaos::new(seed, Vec::new()).generate_round(number, &roles));
            prop_assert!((1..=3).contains(&round.kinds.len()) && !round.actions.is_empty());
        }

        /// Every generated command round-trips through the parser and names only existing nodes.
        #[test]
        fn actions_parse_and_name_known_nodes(seed: u64, number in 1u32..500, standbys in 1usize..16) {
            let roles = roles("s1", standbys);
            let round = Chaos::new(seed, Vec::new()).generate_round(number, &roles);
            for action in &round.actions {
                let text = action.command.to_string();
                prop_assert_eq!(text.parse::<Command>(), Ok(action.command.clone()));
                for word in text.split_whitespace().filter(|w| w.len() < 4 && w.starts_with(['p', 's'])) {
                    let known = roles.standbys.iter().chain([&roles.primary]).any(|n| n.as_str() == word);
                    prop_assert!(known, "{} in {}", word, text);
                }
            }
            let rule = round.rule;
            prop_assert!(rule.names().iter().all(|n| roles.standbys.iter().any(|s| s.as_str() == n)), "{}", rule);
            prop_assert!(rule.required_confirmations() as usize <= rule.names().len());
            prop_assert_eq!(format!("sync {rule}").parse::<Command>(), Ok(replab_cluster::command::RuleCommand::Sync(rule).into()));
        }

        /// Faults follow roles, not names: after an election the same faults hit the node that now has the role.
        #[test]
        fn faults_follow_roles_not_names(seed: u64, number in 1u32..500) {
            let chaos = Chaos::new(seed, Vec::new());
            let one = chaos.generate_round(number, &roles("p", 3));
            let other = chaos.generate_round(number, &roles("s2", 3));
            prop_assert_eq!(&one.kinds, &other.kinds);
            prop_assert_eq!(one.hold_ms, other.hold_ms);
            let shape = |r: &Round| r.actions.iter().map(|a| (a.after_ms, a.command.to_string().split(' ').next().map(str::to_owned))).collect::<Vec<_>>();
            prop_assert_eq!(shape(&one), shape(&other));
        }

        #[test]
        fn primary_changes_at_most_once_per_round(seed: u64, number in 1u32..500) {
            let round = Chaos::new(seed, Vec::new()).generate_round(number, &roles("p", 3));
            let moves = round.kinds.iter().filter(|name| ChaosFaultKind::find_by_name(name).is_some_and(|k| k.changes_primary)).count();
            prop_assert!(moves <= 1, "{:?}", round.kinds);
        }
    }

    #[test]
    fn every_kind_rule_and_level_is_chosen() {
        let chaos = Chaos::new(1, Vec::new());
        let rounds: Vec<Round> = (1..400).map(|n| chaos.generate_round(n, &roles("p", 3))).collect();
        for kind in kinds::KINDS {
            assert!(
                rounds.iter().any(|r| r.kinds.contains(&kind.name)),
                "{} was never chosen",
                kind.name
            );
        }

        for level in CommitLevel::ALL {
            assert!(rounds.iter().any(|r| r.level == level), "{level} was never chosen");
        }

        for part in ["off", "first 1 (", "first 2 (", "any 1 (", "any 2 ("] {
            assert!(
                rounds.iter().any(|r| r.rule.to_string().starts_with(part)),
                "{part} was never chosen"
            );
        }
    }

    #[test]
    fn only_requested_faults_are_injected() {
        let chaos = Chaos::new(
            5,
            vec![
                ChaosFaultKind::find_by_name("cut").unwrap(),
                ChaosFaultKind::find_by_name("slow").unwrap(),
            ],
        );
        assert!(chaos.kinds.iter().map(|kind| kind.name).eq(["cut", "slow"]));
        let verbs: std::collections::BTreeSet<String> = (1..100)
            .flat_map(|n| chaos.generate_round(n, &roles("p", 2)).actions)
            .map(|a| a.command.to_string().split(' ').next().unwrap().to_owned())
            .collect();
        assert_eq!(verbs.into_iter().collect::<Vec<_>>(), ["cut", "slow"]);
    }
}
