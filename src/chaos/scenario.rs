//! Logs a run's commands and pauses as a scenario, so that a failing seed can be replayed, watched on the screen, and
//! minimised by hand.

use std::collections::BTreeMap;

use replab_cluster::command::Command;
use replab_data::nodes::topology::{NodePlan, Topology};
use replab_data::work::writer::WriterPlan;
use replab_scenario::draft::{Draft, DraftStep};

use crate::NodeRoles;

/// The step limit, below that of scenarios in general. The oldest rounds are dropped.
const MAX_STEPS: usize = 900;
/// A command that takes longer counts as hung, both in chaos and on replay.
pub const COMMAND_TIMEOUT_MS: u64 = 30_000;
/// Shorter pauses are not worth a step.
const PAUSE_MIN_MS: u64 = 5;

#[derive(Clone, Debug, PartialEq)]
struct LoggedRound {
    roles: NodeRoles,
    entries: Vec<DraftStep>,
}

/// The command log of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandLog {
    seed: u64,
    settings: BTreeMap<String, String>,
    writer: WriterPlan,
    rounds: Vec<LoggedRound>,
}

impl CommandLog {
    pub fn new(seed: u64, settings: BTreeMap<String, String>, writer: WriterPlan) -> Self {
        Self {
            seed,
            settings,
            writer,
            rounds: Vec::new(),
        }
    }

    /// Starts a round, on a cluster without faults.
    pub fn start_round(&mut self, number: u32, heading: &str, roles: NodeRoles) {
        let entries = vec![DraftStep::Say(format!("# Round {number}\n{heading}"))];
        self.rounds.push(LoggedRound { roles, entries });

        let step_count = |rounds: &[LoggedRound]| rounds.iter().map(|round| round.entries.len()).sum::<usize>();
        while self.rounds.len() > 1 && step_count(&self.rounds) > MAX_STEPS / 2 {
            self.rounds.remove(0);
        }
    }

    fn add_step(&mut self, entry: DraftStep) {
        if let Some(round) = self.rounds.last_mut() {
            round.entries.push(entry);
        }
    }

    /// Adds a pause between two commands.
    pub fn add_pause(&mut self, ms: u64) {
        if ms >= PAUSE_MIN_MS {
            self.add_step(DraftStep::Pause(ms));
        }
    }

    /// Adds a command that the lab accepted.
    pub fn add_command(&mut self, command: &Command) {
        // On replay the cluster may be in another state and refuse the command; the run continues anyway.
        self.add_step(DraftStep::Do {
            commands: vec![command.clone()],
            together: false,
            may_fail: true,
        });
    }

    /// Adds a command issued while other nodes were still rejoining. Consecutive rejoins become one step.
    pub fn add_concurrent_command(&mut self, command: &Command) {
        let is_rejoin = |command: &Command| command.facts().is_rejoin();
        match self.rounds.last_mut().and_then(|round| round.entries.last_mut()) {
            Some(DraftStep::Do { commands, together, .. }) if is_rejoin(command) && commands.iter().all(is_rejoin) => {
                commands.push(command.clone());
                *together = true;
            }
            _ => self.add_command(command),
        }
    }

    /// Expects that many standbys to stream, and writes to continue. Names no nodes, since a replay may elect another
    /// one.
    pub fn expect_healthy(&mut self, standby_count: usize, within_ms: u64) {
        self.add_step(DraftStep::Wait {
            condition: format!("streaming = {standby_count}"),
            within_ms,
        });
        self.add_step(DraftStep::Wait {
            condition: "commits_per_s > 0".to_owned(),
            within_ms,
        });
    }

    /// Expects that every standby catches up.
    pub fn expect_caught_up(&mut self, within_ms: u64) {
        self.add_step(DraftStep::Wait {
            condition: "lagging = 0".to_owned(),
            within_ms,
        });
    }

    /// Expects a sound verdict from the preceding `verify`, and the other [invariants](crate::invariants).
    pub fn expect_invariants_hold(&mut self) {
        for condition in [
            "verdict = sound",
            "elections_safe = yes",
            "unexpected_rows = 0",
            "differing = 0",
        ] {
            self.add_step(DraftStep::Expect(condition.to_owned()));
        }
    }

    /// The text of the scenario's file. `failure_reason` says what went wrong at the end, and becomes its summary.
    pub fn to_scenario_text(&self, failure_reason: &str) -> String {
        let Some(first) = self.rounds.first() else {
            return String::new();
        };

        let entries = self.rounds.iter().flat_map(|round| &round.entries);
        let draft = Draft {
            title: format!("Chaos, seed {}", self.seed),
            summary: failure_reason.to_owned(),
            topology: Topology {
                nodes: first.roles.to_node_plans(),
                settings: self.settings.clone(),
                ..Topology::default()
            },
            writer: self.writer.clone(),
            entries: entries.take(MAX_STEPS).cloned().collect(),
            command_within_ms: Some(COMMAND_TIMEOUT_MS),
        };
        draft.to_toml()
    }
}

impl NodeRoles {
    fn to_node_plans(&self) -> Vec<NodePlan> {
        let primary = NodePlan::new_primary(self.primary.clone());
        let standby = |name| NodePlan {
            upstream: Some(self.primary.clone()),
            ..NodePlan::new_primary(name)
        };
        std::iter::once(primary)
            .chain(self.standbys.iter().cloned().map(standby))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use replab_data::NodeName;
    use replab_lesson::script::StepKind;

    use super::*;
    use crate::Chaos;

    fn roles() -> NodeRoles {
        NodeRoles {
            primary: "s1".parse().unwrap(),
            standbys: ["p", "s2"].map(|n| n.parse().unwrap()).into(),
        }
    }

    fn command_log(seed: u64, rounds: u32) -> CommandLog {
        let settings = BTreeMap::from([("wal_sender_timeout".to_owned(), "2s".to_owned())]);
        let mut command_log = CommandLog::new(seed, settings, WriterPlan::default());
        let chaos = Chaos::new(seed, Vec::new());
        for number in 1..=rounds {
            let round = chaos.generate_round(number, &roles());
            command_log.start_round(number, "a \"heading\"\nof two lines", roles());
            for action in &round.actions {
                command_log.add_pause(action.after_ms);
                command_log.add_command(&action.command);
            }

            command_log.expect_healthy(2, 5_000);
            command_log.expect_caught_up(10_000);
            command_log.add_command(&Command::VERIFY);
            command_log.expect_invariants_hold();
        }
        command_log
    }

    proptest! {
        /// The log parses as a scenario, with every command in order.
        #[test]
        fn log_parses_as_scenario(seed: u64, rounds in 1u32..40) {
            let command_log = command_log(seed, rounds);
            let lesson = replab_scenario::parse("chaos", &command_log.to_scenario_text("s1 \"broke\"\n it\\")).map_err(|e| TestCaseError::fail(e.to_string()))?;
            prop_assert_eq!(lesson.topology.primary().map(NodeName::as_str), Some("s1"));
            prop_assert_eq!(lesson.topology.nodes.len(), 3);
            prop_assert_eq!(&lesson.writer, &WriterPlan::default());
            prop_assert_eq!(&lesson.topology.settings["wal_sender_timeout"], "2s");

            let mut done: Vec<Command> = Vec::new();
            for step in &lesson.script.steps {
                if let StepKind::Do(commands) = &step.kind {
                    assert!(step.may_fail && step.within_ms == Some(30_000));
                    done.extend(commands.first().cloned());
                }
            }

            let mut wanted: Vec<Command> = Vec::new();
            for entry in command_log.rounds.iter().flat_map(|round| &round.entries) {
                if let DraftStep::Do { commands, .. } = entry {
                    wanted.extend(commands.first().cloned());
                }
            }
            prop_assert_eq!(done, wanted);
        }
    }

    #[test]
    fn concurrent_rejoins_share_a_step() {
        let mut command_log = CommandLog::new(1, BTreeMap::new(), WriterPlan::default());
        command_log.start_round(1, "heading", roles());
        command_log.add_command(&Command::HEAL);
        for command in ["rejoin p", "rejoin s1", "follow s2 p"] {
            command_log.add_concurrent_command(&command.parse().unwrap());
        }

        command_log.add_command(&"rejoin s2".parse().unwrap());
        let text = command_log.to_scenario_text("why");
        let steps: Vec<&str> = text.lines().filter(|line| line.starts_with("do = ")).collect();
        let one = |command: &str| format!("do = \"{command}\"\nmay_fail = true\nwithin = \"30000ms\"");
        assert!(
            text.contains("do = [\"rejoin p\", \"rejoin s1\"]\ntogether = true\nmay_fail = true"),
            "{text}"
        );
        assert!(
            ["heal", "follow s2 p", "rejoin s2"]
                .iter()
                .all(|c| text.contains(&one(c))),
            "{text}"
        );
        assert_eq!(steps.len(), 4, "{text}");
    }

    #[test]
    fn long_log_keeps_last_rounds() {
        let command_log = command_log(3, 500);
        assert!(replab_scenario::parse("chaos", &command_log.to_scenario_text("why")).is_ok());
        let text = command_log.to_scenario_text("why");
        assert!(
            text.contains("Round 500") && text.contains("Round 499") && !text.contains("Round 1\n"),
            "{text}"
        );
        let invariants = [
            "verdict = sound",
            "elections_safe = yes",
            "unexpected_rows = 0",
            "differing = 0",
        ];

        let wanted: String = invariants
            .iter()
            .map(|c| format!("[[step]]\nexpect = \"{c}\"\n\n"))
            .collect();
        assert!(text.ends_with(&wanted), "{text}");
    }
}
