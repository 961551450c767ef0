//! The `learner` part of a report: first answers, hints, who solved each task, and the commands given.

use replab_cluster::decisions::step_record::{Solver, StepRecord};
use replab_data::Stamp;
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_lesson::script::{LearnerCommand, Script, StepKind};
use serde::{Deserialize, Serialize};

use crate::sections::{ReportRow, ReportSection, section};

/// What the learner did in a lesson. Jumps and restarts erase nothing of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LearnerReport {
    /// From `--name`.
    pub name: Option<String>,
    /// Whether the lesson's end was reached.
    pub finished: bool,
    /// Milliseconds from the lab's start until then, or until the lab's end.
    pub ms: u64,
    /// The different hints that were shown, of all steps.
    pub hints: usize,
    pub points: u32,
    pub max_points: u32,
    pub questions: Vec<QuestionReport>,
    pub tasks: Vec<TaskReport>,
    /// The first thousand commands before the lesson's end.
    pub commands: Vec<LearnerCommand>,
    /// How many more there were.
    pub commands_omitted: usize,
    /// How many shells were opened. What is typed there isn't recorded.
    pub shells: usize,
    /// None unless the lesson is a drill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<DrillReport>,
}

/// What a play of a drill has drawn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillReport {
    seed: u64,
    /// The name of the variant.
    variant: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuestionReport {
    /// The name of its step.
    pub question: String,
    /// The text of the choice that was given first.
    pub first_answer: Option<String>,
    /// Whether that was right, and not given after the answer could be seen.
    pub right: bool,
    /// Whether a jump passed the question before its first answer.
    pub skipped: bool,
    #[serde(flatten)]
    pub effort: Effort,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// The name of its step.
    task: String,
    /// Who reached the goal first; None if nobody did.
    pub solved_by: Option<Solver>,
    /// Whether the lab ran its solution before that.
    solution_shown: bool,
    /// Whether the learner gave it up instead.
    #[serde(default)]
    pub given_up: bool,
    #[serde(flatten)]
    pub effort: Effort,
}

/// What a question or task took, and what it earned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effort {
    pub hints: usize,
    /// How often it was put to the learner.
    pub attempts: usize,
    /// The time of all attempts, in milliseconds.
    pub ms: u64,
    pub points: u32,
    pub max_points: u32,
}

impl Effort {
    fn new(record: StepRecord, points: Option<u32>, is_earned: bool) -> Self {
        let max_points = points.unwrap_or(1);
        // A goal that holds at once has no recorded attempt, but counts as one.
        let attempts = if is_earned {
            record.attempts.max(1)
        } else {
            record.attempts
        };
        Self {
            hints: record.hints,
            attempts,
            ms: record.ms,
            points: if is_earned { max_points } else { 0 },
            max_points,
        }
    }

    fn cells(self) -> [String; 4] {
        let points = format!("{} of {}", self.points, self.max_points);
        [
            self.hints.to_string(),
            self.attempts.to_string(),
            format_time(self.ms),
            points,
        ]
    }
}

/// Milliseconds as `03:12`.
pub fn format_time(ms: u64) -> String {
    Stamp(0).plus_ms(ms).format_elapsed()
}

impl LearnerReport {
    /// Evaluates a lesson's record by its right answers and points.
    pub fn from_script(script: &Script, now: Stamp) -> Self {
        let learner = &script.learner;
        let mut questions = Vec::new();
        let mut tasks = Vec::new();
        for (at, step) in script.steps.iter().enumerate() {
            if let StepKind::Ask(question) = &step.kind {
                let record = script.step_record_until(at, now);
                let right = record.first_answer == Some(question.answer) && !record.is_given_away;
                questions.push(QuestionReport {
                    question: step.name.clone(),
                    first_answer: record
                        .first_answer
                        .and_then(|choice| question.choices.get(choice))
                        .cloned(),
                    right,
                    skipped: record.is_given_away,
                    effort: Effort::new(record, step.points, right),
                });
            } else if matches!(step.kind, StepKind::Task(_)) {
                let record = script.step_record_until(script.goal_step_of_task(at), now);
                tasks.push(TaskReport {
                    task: step.name.clone(),
                    solved_by: record.solved_by,
                    solution_shown: record.is_given_away,
                    given_up: record.is_given_up,
                    effort: Effort::new(record, step.points, record.solved_by == Some(Solver::Learner)),
                });
            }
        }

        let efforts = || {
            questions
                .iter()
                .map(|one| one.effort)
                .chain(tasks.iter().map(|one| one.effort))
        };
        let points = efforts().map(|effort| effort.points).fold(0, u32::saturating_add);
        let max_points = efforts().map(|effort| effort.max_points).fold(0, u32::saturating_add);

        Self {
            name: script.hand_in.as_ref().map(|hand_in| hand_in.name.clone()),
            finished: learner.finished_at.is_some() || learner.has_reached_last_text,
            ms: learner.finished_at.unwrap_or(now).0 / 1_000,
            hints: script.step_records().map(|(_, record)| record.hints).sum(),
            points,
            max_points,
            questions,
            tasks,
            commands: learner.commands.clone(),
            commands_omitted: learner.commands_omitted,
            shells: learner.shells,
            drill: script.drill.as_ref().map(|drill| DrillReport {
                seed: drill.seed,
                variant: drill.variant().to_owned(),
            }),
        }
    }

    pub fn count_tasks_solved_by(&self, solver: Solver) -> usize {
        self.tasks.iter().filter(|task| task.solved_by == Some(solver)).count()
    }

    /// The parts of "2 of 3 tasks solved by you, 1 hint, 1 of 2 questions right", as far as they apply. `who` stands
    /// for "you".
    pub fn summary_parts(&self, who: &str) -> Vec<String> {
        let tasks = self.tasks.len();
        let questions = self.questions.len();
        let solved = self.count_tasks_solved_by(Solver::Learner);
        let right = self.questions.iter().filter(|question| question.right).count();

        let mut parts = Vec::new();
        if tasks > 0 {
            parts.push(format!("{solved} of {tasks} tasks solved by {who}"));
        }
        if self.hints > 0 {
            parts.push(count_with_noun(self.hints as u64, "hint"));
        }
        if questions > 0 {
            parts.push(format!("{right} of {questions} questions right"));
        }
        parts
    }

    /// The result in a sentence; None if the lesson has no question and no task.
    pub(super) fn verdict(&self) -> Option<(Tone, String)> {
        if self.tasks.is_empty() && self.questions.is_empty() {
            return None;
        }

        let mut parts = self.summary_parts(self.name.as_deref().unwrap_or("the learner"));
        // Only the part about tasks names the learner, so without tasks the name is put in front.
        if self.tasks.is_empty()
            && let Some(first) = parts.first_mut()
        {
            *first = format!("{}: {first}", self.name.as_deref().unwrap_or("The learner"));
        }
        if !self.finished {
            parts.push("lesson not finished".to_owned());
        }

        let tone = if self.finished && self.points == self.max_points {
            Tone::Good
        } else {
            Tone::Warn
        };
        Some((tone, parts.join(", ")))
    }

    /// The tables of tasks, questions and commands, as far as they have rows.
    pub fn sections(&self) -> Vec<ReportSection> {
        let row = |is_good: bool, first: [&str; 3], effort: Effort| {
            let cells = first.into_iter().map(str::to_owned).chain(effort.cells());
            ReportRow::new(if is_good { Tone::Good } else { Tone::Warn }, cells)
        };

        let tasks = self.tasks.iter().map(|task| {
            let solver = match task.solved_by {
                Some(Solver::Learner) => "the learner",
                Some(Solver::Lab) => "the lab",
                None if task.given_up => "nobody: given up",
                None => "nobody",
            };
            let shown = if task.solution_shown { "shown" } else { "not shown" };
            row(
                task.solved_by == Some(Solver::Learner),
                [&task.task, solver, shown],
                task.effort,
            )
        });

        let questions = self.questions.iter().map(|question| {
            let result = match question.first_answer {
                _ if question.skipped => "skipped by a jump",
                None => "not answered",
                Some(_) if question.right => "right",
                Some(_) => "wrong",
            };
            let answer = question.first_answer.as_deref().unwrap_or("–");
            ReportRow {
                prose: true,
                ..row(question.right, [&question.question, answer, result], question.effort)
            }
        });

        let head = |first: [&'static str; 3]| [&first[..], &["Hints", "Attempts", "Time", "Points"][..]].concat();
        let all = [
            section("Tasks", &head(["Task", "Solved by", "The lab's solution"]), tasks),
            section(
                "First answers",
                &head(["Question", "First answer", "Result"]),
                questions,
            ),
            self.commands_section(),
        ];
        all.into_iter().filter(|section| !section.rows.is_empty()).collect()
    }

    fn commands_section(&self) -> ReportSection {
        let commands = self.commands.iter().map(|given| {
            let (tone, result) = if given.refused {
                (Tone::Warn, "refused")
            } else {
                (Tone::Plain, "")
            };
            ReportRow::new(
                tone,
                [format_time(given.at_ms), given.command.clone(), result.to_owned()],
            )
        });

        let notes = [
            (self.commands_omitted, "command", "more, not listed"),
            (self.shells, "shell", "opened; what was typed there isn't recorded"),
        ];
        let notes = notes
            .into_iter()
            .filter(|(count, ..)| *count > 0)
            .map(|(count, noun, text)| {
                let note = format!("{} {text}", count_with_noun(count as u64, noun));
                ReportRow::new(Tone::Plain, ["", note.as_str(), ""])
            });
        section("Commands entered", &["At", "Command", ""], commands.chain(notes))
    }
}
