//! Logs a run's commands and pauses as a scenario, so that a failing seed can be replayed, watched on the screen, and minimised by hand.

use std::collections::BTreeMap;

use crate::chaos::Cast;
use crate::model::commands::Command;
use crate::model::lab::messages::WriterPlan;
use crate::model::nodes::topology::{NodePlan, Topology};
use crate::scenario::draft::{Draft, Entry};

/// The step limit, below that of scenarios in general. The oldest rounds are dropped.
const STEPS_MAX: usize = 900;
/// A command that takes longer counts as hung, both in chaos and on replay.
pub const COMMAND_WITHIN_MS: u64 = 30_000;
/// Shorter pauses are not worth a step.
const PAUSE_MIN_MS: u64 = 5;

#[derive(Clone, Debug, PartialEq)]
struct Chapter {
    cast: Cast,
    entries: Vec<Entry>,
}

/// The command log of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Diary {
    seed: u64,
    settings: BTreeMap<String, String>,
    writer: WriterPlan,
    chapters: Vec<Chapter>,
}

impl Diary {
    pub fn new(seed: u64, settings: BTreeMap<String, String>, writer: WriterPlan) -> Self {
        Self { seed, settings, writer, chapters: Vec::new() }
    }

    /// Starts a round, on a cluster without faults.
    pub fn round(&mut self, number: u32, heading: &str, cast: Cast) {
        let entries = vec![Entry::Say(format!("# Round {number}\n{heading}"))];
        self.chapters.push(Chapter { cast, entries });
        let kept = |chapters: &[Chapter]| chapters.iter().map(|c| c.entries.len()).sum::<usize>();
        while self.chapters.len() > 1 && kept(&self.chapters) > STEPS_MAX / 2 {
            self.chapters.remove(0);
        }
    }

    fn add(&mut self, entry: Entry) {
        if let Some(chapter) = self.chapters.last_mut() {
            chapter.entries.push(entry);
        }
    }

    /// Adds a pause between two commands.
    pub fn paused(&mut self, ms: u64) {
        if ms >= PAUSE_MIN_MS {
            self.add(Entry::Pause(ms));
        }
    }

    /// Adds a command that the lab accepted.
    pub fn commanded(&mut self, command: &Command) {
        // On replay the cluster may be in another state and refuse the command; the run continues anyway.
        self.add(Entry::Do { commands: vec![command.clone()], together: false, may_fail: true });
    }

    /// Adds a command issued while other nodes were still rejoining. Consecutive rejoins become one step.
    pub fn commanded_beside(&mut self, command: &Command) {
        let returns = |c: &Command| c.facts().is_return();
        match self.chapters.last_mut().and_then(|chapter| chapter.entries.last_mut()) {
            Some(Entry::Do { commands, together, .. }) if returns(command) && commands.iter().all(returns) => {
                commands.push(command.clone());
                *together = true;
            }
            _ => self.commanded(command),
        }
    }

    /// Expects that many standbys to stream, and writes to continue. Names no nodes, since a replay may elect another one.
    pub fn must_be_whole(&mut self, standbys: usize, within_ms: u64) {
        self.add(Entry::Wait { condition: format!("streaming = {standbys}"), within_ms });
        self.add(Entry::Wait { condition: "commits_per_s > 0".to_owned(), within_ms });
    }

    /// Expects that every standby catches up.
    pub fn must_be_level(&mut self, within_ms: u64) {
        self.add(Entry::Wait { condition: "lagging = 0".to_owned(), within_ms });
    }

    /// Expects a sound verdict from the preceding `verify`, and the other invariants (chaos/invariants.rs).
    pub fn must_be_sound(&mut self) {
        for condition in ["verdict = sound", "elections_safe = yes", "strays = 0", "differing = 0"] {
            self.add(Entry::Expect(condition.to_owned()));
        }
    }

    /// The text of the scenario's file. `why`: what went wrong at the end.
    pub fn text(&self, why: &str) -> String {
        let Some(first) = self.chapters.first() else { return String::new() };
        let entries = self.chapters.iter().flat_map(|c| &c.entries);
        let draft = Draft {
            title: format!("Chaos, seed {}", self.seed),
            summary: why.to_owned(),
            topology: Topology { nodes: first.cast.plan(), settings: self.settings.clone(), ..Topology::default() },
            writer: self.writer.clone(),
            entries: entries.take(STEPS_MAX).cloned().collect(),
            command_within_ms: Some(COMMAND_WITHIN_MS),
        };
        draft.text()
    }
}

impl Cast {
    fn plan(&self) -> Vec<NodePlan> {
        let primary = NodePlan::of(self.primary.clone());
        let standby = |name| NodePlan { upstream: Some(self.primary.clone()), ..NodePlan::of(name) };
        std::iter::once(primary).chain(self.standbys.iter().cloned().map(standby)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::Chaos;
    use crate::model::NodeName;
    use crate::model::lessons::script::StepKind;
    use proptest::prelude::*;

    fn cast() -> Cast {
        Cast { primary: "s1".parse().unwrap(), standbys: ["p", "s2"].map(|n| n.parse().unwrap()).into() }
    }

    fn diary(seed: u64, rounds: u32) -> Diary {
        let settings = BTreeMap::from([("wal_sender_timeout".to_owned(), "2s".to_owned())]);
        let mut diary = Diary::new(seed, settings, WriterPlan::default());
        let chaos = Chaos::new(seed, Vec::new());
        for number in 1..=rounds {
            let round = chaos.round(number, &cast());
            diary.round(number, "a \"heading\"\nof two lines", cast());
            for act in &round.acts {
                diary.paused(act.after_ms);
                diary.commanded(&act.command);
            }
            diary.must_be_whole(2, 5_000);
            diary.must_be_level(10_000);
            diary.commanded(&Command::VERIFY);
            diary.must_be_sound();
        }
        diary
    }

    proptest! {
        /// The log parses as a scenario, with every command in order.
        #[test]
        fn a_diary_is_a_scenario(seed: u64, rounds in 1u32..40) {
            let diary = diary(seed, rounds);
            let lesson = crate::scenario::parse("chaos", &diary.text("s1 \"broke\"\n it\\")).map_err(|e| TestCaseError::fail(e.to_string()))?;
            prop_assert_eq!(lesson.topology.primary().map(NodeName::as_str), Some("s1"));
            prop_assert_eq!(lesson.topology.nodes.len(), 3);
            prop_assert_eq!(&lesson.writer, &WriterPlan::default());
            prop_assert_eq!(&lesson.topology.settings["wal_sender_timeout"], "2s");
            let done: Vec<Command> = lesson.script.steps.iter().filter_map(|s| match &s.kind {
                StepKind::Do(commands) => { assert!(s.may_fail && s.within_ms == Some(30_000)); commands.first().cloned() }
                _ => None,
            }).collect();
            let wanted: Vec<Command> = diary.chapters.iter().flat_map(|c| &c.entries).filter_map(|e| match e {
                Entry::Do { commands, .. } => commands.first().cloned(),
                _ => None,
            }).collect();
            prop_assert_eq!(done, wanted);
        }
    }

    #[test]
    fn who_comes_back_beside_others_goes_with_them() {
        let mut diary = Diary::new(1, BTreeMap::new(), WriterPlan::default());
        diary.round(1, "heading", cast());
        diary.commanded(&Command::HEAL);
        for command in ["rejoin p", "rejoin s1", "follow s2 p"] {
            diary.commanded_beside(&command.parse().unwrap());
        }
        diary.commanded(&"rejoin s2".parse().unwrap());
        let text = diary.text("why");
        let steps: Vec<&str> = text.lines().filter(|line| line.starts_with("do = ")).collect();
        let one = |command: &str| format!("do = \"{command}\"\nmay_fail = true\nwithin = \"30000ms\"");
        assert!(text.contains("do = [\"rejoin p\", \"rejoin s1\"]\ntogether = true\nmay_fail = true"), "{text}");
        assert!(["heal", "follow s2 p", "rejoin s2"].iter().all(|c| text.contains(&one(c))), "{text}");
        assert_eq!(steps.len(), 4, "{text}");
    }

    #[test]
    fn a_long_one_keeps_its_last_rounds() {
        let diary = diary(3, 500);
        assert!(crate::scenario::parse("chaos", &diary.text("why")).is_ok());
        let text = diary.text("why");
        assert!(text.contains("Round 500") && text.contains("Round 499") && !text.contains("Round 1\n"), "{text}");
        let judged = ["verdict = sound", "elections_safe = yes", "strays = 0", "differing = 0"];
        let wanted: String = judged.iter().map(|c| format!("[[step]]\nexpect = \"{c}\"\n\n")).collect();
        assert!(text.ends_with(&wanted), "{text}");
    }
}
