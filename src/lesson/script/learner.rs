//! What the learner has done in a lesson. Unlike the lesson's progress, it survives jumps and restarts.

use std::collections::BTreeMap;

use replab_cluster::command::Command;
use replab_cluster::decisions::step_record::{Solver, StepRecord};
use replab_data::Stamp;
use replab_data::text::clip_chars;
use serde::{Deserialize, Serialize};

use crate::script::{Script, StepId, StepKind};

/// How many commands are recorded. Later ones are only counted.
const COMMANDS_MAX: usize = 1_000;
/// A recorded command is cut after so many characters.
const COMMAND_CHARS: usize = 500;

/// Whose homework a lesson is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandIn {
    /// The student's name.
    pub name: String,
    /// The fingerprint of the lesson's file, which a student's copy shares with its original.
    pub fingerprint: String,
}

/// A command of the learner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LearnerCommand {
    /// Milliseconds since the lab was opened.
    pub at_ms: u64,
    pub command: String,
    /// Whether the lab refused it at once.
    pub refused: bool,
}

/// The learner's work. It stays empty in a headless run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LearnerRecord {
    pub(crate) steps: BTreeMap<StepId, StepRecord>,
    /// The step of the attempt in progress, and when that began.
    pub attempt: Option<(StepId, Stamp)>,
    /// If the lesson was resumed, the ID of the lab in which the learner began it.
    pub first_lab: Option<String>,
    /// When the lesson's end was first reached.
    pub finished_at: Option<Stamp>,
    /// Whether the learner got to the last text, with nothing left to do but to close it.
    pub has_reached_last_text: bool,
    /// Whether the learner has given a command during a task, or had a shell then.
    pub(crate) has_worked_on_task: bool,
    pub commands: Vec<LearnerCommand>,
    /// How many more commands there were.
    pub commands_omitted: usize,
    /// How many shells were opened. What is typed there isn't recorded.
    pub shells: usize,
}

impl LearnerRecord {
    /// Whether the learner has done more than read, so that this counts as an attempt at the lesson.
    pub fn has_work(&self) -> bool {
        self.has_worked_on_task || self.steps.values().any(StepRecord::has_work)
    }
}

impl Script {
    /// What the learner has done in the step with this index.
    pub fn step_record(&self, step: usize) -> Option<&StepRecord> {
        self.learner.steps.get(&self.step_id(step)?)
    }

    /// The same, with the time of an attempt that is still in progress.
    pub fn step_record_until(&self, step: usize, now: Stamp) -> StepRecord {
        let record = self.step_record(step).copied().unwrap_or_default();
        let open_ms = match self.learner.attempt {
            Some((id, since)) if self.step_index(id) == Some(step) => now.ms_since(since),
            _ => 0,
        };
        StepRecord {
            ms: record.ms + open_ms,
            ..record
        }
    }

    /// All records, each with the index of its step.
    pub fn step_records(&self) -> impl Iterator<Item = (usize, StepRecord)> {
        let records = self.learner.steps.iter();
        records.filter_map(|(id, record)| Some((self.step_index(*id)?, *record)))
    }

    /// Does nothing if there is no step with this index.
    pub fn set_step_record(&mut self, step: usize, record: StepRecord) {
        if let Some(id) = self.step_id(step) {
            self.learner.steps.insert(id, record);
        }
    }

    /// Replaces all records.
    pub fn set_step_records(&mut self, records: impl IntoIterator<Item = (usize, StepRecord)>) {
        self.learner.steps.clear();
        for (step, record) in records {
            self.set_step_record(step, record);
        }
    }

    fn update_record(&mut self, step: usize, change: impl FnOnce(&mut StepRecord)) {
        if self.interactive
            && let Some(id) = self.step_id(step)
        {
            change(self.learner.steps.entry(id).or_default());
        }
    }

    /// Records the hints that the current step shows.
    pub(crate) fn record_hints(&mut self) {
        let shown = self.playback.hints;
        self.update_record(self.playback.at, |record| {
            record.hints = record.hints.max(shown + usize::from(record.asked_why));
        });
    }

    /// Records that the learner has asked for the causes that a task hides.
    pub(crate) fn record_why(&mut self) {
        let Some(goal) = self.goal_that_hides_causes() else {
            return;
        };

        self.playback.hints_taken += 1;
        self.update_record(goal, |record| {
            record.asked_why = true;
            record.hints += 1;
        });
    }

    /// Records an answer to the current question.
    pub(crate) fn record_answer(&mut self, choice: usize) {
        self.set_answer(self.playback.at, choice);
        self.update_record(self.playback.at, |record| {
            record.first_answer.get_or_insert(choice);
        });
    }

    /// Records that the lab passes the current question, or runs the current step of a solution.
    pub(crate) fn record_given_away(&mut self) {
        let is_question = self.question_at_step(self.playback.at).is_some();
        let step = if is_question {
            self.playback.at
        } else {
            self.goal_step_of_task(self.playback.at)
        };
        self.update_record(step, |record| {
            record.is_given_away |= record.first_answer.is_none() && record.solved_by.is_none();
        });
    }

    /// Records that the current goal is reached.
    pub(crate) fn record_goal_reached(&mut self) {
        let is_learners_attempt = self.is_interactive() && !self.playback.showing_solution;
        self.update_record(self.playback.at, |record| {
            let solver = if is_learners_attempt && !record.is_given_away {
                Solver::Learner
            } else {
                Solver::Lab
            };
            if !record.is_given_up {
                record.solved_by.get_or_insert(solver);
            }
        });
    }

    /// Records that the learner gives up the current task. A goal that was reached in an earlier attempt keeps its
    /// points.
    pub(crate) fn record_given_up(&mut self) {
        self.playback.has_given_up = true;
        self.update_record(self.playback.at, |record| {
            record.is_given_up = record.solved_by.is_none();
        });
    }

    /// Begins and ends attempts, and notes the lesson's end. Called whenever the lesson has to wait.
    pub(crate) fn record_attempts(&mut self, now: Stamp) {
        if !self.interactive {
            return;
        }

        let is_learners_attempt = self.playback.jump.is_none() && !self.playback.showing_solution;
        let is_open = is_learners_attempt && (self.is_awaiting_answer() || self.has_open_task());
        self.learner.has_worked_on_task |= is_open && self.has_open_task() && self.learner.shells > 0;
        let open = if is_open { self.current_step_id() } else { None };
        if open != self.learner.attempt.map(|(id, _)| id) {
            if let Some((id, since)) = self.learner.attempt {
                self.learner.steps.entry(id).or_default().ms += now.ms_since(since);
            }
            if let Some(id) = open {
                self.learner.steps.entry(id).or_default().attempts += 1;
            }
            self.learner.attempt = open.map(|id| (id, now));
        }

        if self.is_over() && self.playback.results.len() == self.steps.len() {
            self.learner.finished_at.get_or_insert(now);
        }
        self.learner.has_reached_last_text |= self.is_at_last_text();
    }

    fn is_at_last_text(&self) -> bool {
        let Some([current, later @ ..]) = self.steps.get(self.playback.at..) else {
            return false;
        };
        let is_only_read = matches!(
            current.kind,
            StepKind::Say(_) | StepKind::Observe(_) | StepKind::Reveal(_)
        );
        is_only_read && !later.iter().any(|step| step.is_text() || step.by_learner)
    }

    /// Records a command that the learner gave before the lesson's end.
    pub(crate) fn record_command(&mut self, now: Stamp, command: &Command, refused: bool) {
        if !self.interactive || self.learner.finished_at.is_some() {
            return;
        }

        self.learner.has_worked_on_task |= self.has_open_task();
        if self.learner.commands.len() == COMMANDS_MAX {
            self.learner.commands_omitted += 1;
            return;
        }

        let command = clip_chars(&command.to_string(), COMMAND_CHARS);
        self.learner.commands.push(LearnerCommand {
            at_ms: now.0 / 1_000,
            command,
            refused,
        });
    }

    /// The first step that a jump can't pass in a student's copy, and what it is. Even a solved task is one: a jump
    /// rebuilds the cluster, and the copy has no solution to run.
    pub fn jump_limit(&self) -> Option<(usize, &'static str)> {
        if !self.is_student_copy {
            return None;
        }

        let is_answered = |at: usize| self.step_record(at).is_some_and(|record| record.first_answer.is_some());
        for (at, step) in self.steps.iter().enumerate() {
            if matches!(step.kind, StepKind::Task(_)) {
                return Some((at, "a task"));
            }
            if matches!(step.kind, StepKind::Ask(_)) && !is_answered(at) {
                return Some((at, "an unanswered question"));
            }
        }
        None
    }
}
