//! What a recording must keep in every release: its operations, refusals, step ends, verdicts and points, but no prose.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use replab_cluster::decisions::step_record::StepRecord;
use replab_cluster::journal::EntryKind;
use replab_data::text::clip_chars;
use replab_data::{OpId, Stamp};
use replab_lab::Lab;
use replab_recording::Entry;
use replab_report::learner::LearnerReport;

/// A line for each outcome of a replay, with its time in milliseconds, and the lab at its end.
pub fn outcomes(entries: impl IntoIterator<Item = Entry>) -> (String, Lab) {
    let mut lab = Lab::default();
    let mut outcomes = Outcomes::default();
    for entry in entries {
        entry.apply_to(&mut lab);
        outcomes.observe(&lab);
    }
    (outcomes.finish(&lab), lab)
}

#[derive(Default)]
struct Outcomes {
    text: String,
    running: BTreeSet<OpId>,
    entries_seen: usize,
    steps_ended: usize,
    verified_at: BTreeMap<usize, Stamp>,
    scores: BTreeMap<usize, StepRecord>,
}

impl Outcomes {
    fn observe(&mut self, lab: &Lab) {
        let lines = [self.operations(lab), self.verdicts(lab), self.lesson(lab)];
        for line in lines.concat() {
            let line = clip_chars(&line, 100).replace('\n', " ");
            writeln!(self.text, "{} {}", lab.shared.now.0 / 1_000, line.trim_end()).unwrap();
        }
    }

    fn finish(mut self, lab: &Lab) -> String {
        if let Some(script) = lab.lesson().filter(|script| script.interactive) {
            let points = LearnerReport::from_script(script, lab.shared.now).points;
            writeln!(self.text, "points: {points}").unwrap();
        }
        self.text
    }

    fn operations(&mut self, lab: &Lab) -> Vec<String> {
        let shared = &lab.shared;
        let mut lines = Vec::new();
        for id in self.running.extract_if(.., |id| !shared.ops.contains_key(id)) {
            let has_failed = shared.finished_ops.get(&id).is_some_and(Option::is_some);
            lines.push(format!(
                "operation {} {}",
                id.0,
                if has_failed { "failed" } else { "ended" }
            ));
        }

        for (id, op) in shared.ops.iter().filter(|(_, op)| !op.deferred) {
            if self.running.insert(*id) {
                let command = op.command.as_ref().map_or("bring-up".to_owned(), ToString::to_string);
                lines.push(format!("operation {} started: {command}", id.0));
            }
        }

        for entry in shared.journal.entries_since(self.entries_seen) {
            if let EntryKind::CommandRefused(command) = &entry.kind {
                lines.push(format!("refused: {command}"));
            }
        }
        self.entries_seen = shared.journal.total_entries_written();
        lines
    }

    fn verdicts(&mut self, lab: &Lab) -> Vec<String> {
        let mut lines = Vec::new();
        for (number, group) in lab.groups.iter().enumerate() {
            if let Some(read) = &group.verification
                && self.verified_at.insert(number, read.at) != Some(read.at)
            {
                lines.push(format!("group {number} is {}, lost {}", read.verdict.word(), read.lost));
            }
        }
        lines
    }

    fn lesson(&mut self, lab: &Lab) -> Vec<String> {
        let Some(script) = lab.lesson() else {
            return Vec::new();
        };

        let mut lines = Vec::new();
        if script.playback.results.len() < self.steps_ended {
            lines.push(format!("back at step {}", script.playback.results.len()));
        }
        for (step, result) in script.playback.results.iter().enumerate().skip(self.steps_ended) {
            lines.push(format!("step {step} {}", if result.ok { "ended" } else { "failed" }));
        }
        self.steps_ended = script.playback.results.len();

        for (step, record) in script.step_records().filter(|(_, record)| record.has_outcome()) {
            if self.scores.insert(step, record.outcome()) != Some(record.outcome()) {
                lines.push(format!(
                    "step {step} scored: answer {:?}, solver {:?}, given away {}, given up {}",
                    record.first_answer, record.solved_by, record.is_given_away, record.is_given_up
                ));
            }
        }
        lines
    }
}
