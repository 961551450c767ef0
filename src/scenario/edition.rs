//! Chooses and orders the steps of each edition of a lesson. An edition is a version of PostgreSQL with one of the
//! built-in solutions, and in a drill with one of the variants.

use std::collections::BTreeSet;
use std::iter::once;
use std::mem::take;

use replab_data::POSTGRES;
use replab_lesson::script::{Step, StepKind};

use crate::drill::TaskAdditions;
use crate::fields::SOLUTIONS_MAX;
use crate::spanned::SpannedStep;
use crate::steps::{self, Annotations, ParsedStep, STEPS_MAX};
use crate::table::{Span, TomlTable};
use crate::tree::FileReader;
use crate::vars::Vars;

/// At most this many versions of PostgreSQL may change a lesson's steps.
const CHANGES_MAX: usize = 4;
/// Bytes of text that a lesson may have, each repetition of a step counted: four times what a file may have.
const TEXT_MAX: usize = 4 << 20;

/// What a lesson's steps depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edition {
    /// The major version of PostgreSQL.
    pub major: u32,
    /// The number of the built-in solution, from 1.
    pub solution: u32,
    /// What draws the variant of a drill; 1 draws the first.
    pub seed: u64,
}

impl Default for Edition {
    fn default() -> Self {
        Self {
            major: POSTGRES,
            solution: 1,
            seed: 1,
        }
    }
}

impl Edition {
    fn includes_step(self, step: &TomlTable<'_>) -> bool {
        step.number("since").is_none_or(|since| since <= self.major)
            && step.number("until").is_none_or(|until| self.major <= until)
            && (!step.has("solution") || step.numbers("solution").contains(&self.solution))
    }

    /// This edition first, and then all other combinations of these major versions with the solutions 1 to
    /// `solution_total`.
    pub(super) fn all_editions_self_first(self, majors: &BTreeSet<u32>, solution_total: u32) -> Vec<Self> {
        let majors = once(self.major).chain(majors.iter().copied().filter(|major| *major != self.major));
        let solutions = once(self.solution).chain((1..=solution_total).filter(|solution| *solution != self.solution));
        solutions
            .flat_map(|solution| {
                majors.clone().map(move |major| Self {
                    major,
                    solution,
                    ..self
                })
            })
            .collect()
    }
}

/// The major versions of PostgreSQL at which the steps change, and the one before the first change.
pub(super) fn majors_where_steps_differ(reader: &mut FileReader<'_>, steps: &[TomlTable<'_>]) -> BTreeSet<u32> {
    let mut majors = BTreeSet::new();
    for step in steps {
        let since = step.number("since");
        let until = step.number("until");
        let span = step
            .key_span(if until.is_some() { "until" } else { "since" })
            .unwrap_or(0..0);
        if since.zip(until).is_some_and(|(since, until)| since > until) {
            reader.error(span, "this step never runs: `until` is earlier than `since`");
            continue;
        }

        // A number that is not a version was already reported by `check_shape`.
        let is_version = |number: u32| (10..100).contains(&number);
        if let Some(first) = since
            && is_version(first)
        {
            majors.insert(first);
        }
        if let Some(last) = until
            && is_version(last)
        {
            majors.insert(last + 1);
        }

        if majors.len() > CHANGES_MAX {
            reader.error(
                span,
                format!("`since` and `until` use too many version boundaries; a lesson can have at most {CHANGES_MAX}"),
            );
            return BTreeSet::new();
        }
    }

    if let Some(&first_change) = majors.first() {
        majors.insert(first_change - 1);
    }
    majors
}

/// The number of built-in solutions. Reports an error if one of them has no steps.
pub(super) fn solution_count(reader: &mut FileReader<'_>, steps: &[TomlTable<'_>], is_student_copy: bool) -> u32 {
    let first_key_span = |field| steps.iter().find_map(|step| step.key_span(field));
    let numbers: BTreeSet<u32> = steps.iter().flat_map(|step| step.numbers("solution")).collect();
    let last = numbers.last().copied().unwrap_or(0).min(SOLUTIONS_MAX);
    if let Some(missing) = (1..last).find(|solution| !numbers.contains(solution)) {
        reader.error(
            first_key_span("solution").unwrap_or(0..0),
            format!("there is a solution {last} but no solution {missing}"),
        );
    }

    if first_key_span("solution").is_none()
        && !is_student_copy
        && let Some(task) = first_key_span("task")
    {
        reader.warning(
            task,
            "this task has no solution: add the steps that solve it, with solution = 1",
        );
    }
    last
}

/// Parses each step once, and gives it to the editions that have it. Returns no edition if the lesson is too long.
pub(super) fn read_steps_per_edition(
    reader: &mut FileReader<'_>,
    tables: &[TomlTable<'_>],
    vars: &Vars,
    editions: Vec<Edition>,
    additions: Option<TaskAdditions>,
) -> Vec<(Edition, Vec<SpannedStep>)> {
    let too_many = format!("a lesson can have at most {STEPS_MAX} steps");
    if let Some(first_excess) = tables.get(2 * STEPS_MAX) {
        reader.error(first_excess.heading.clone(), too_many);
        return Vec::new();
    }

    let empty_sequence = || StepSequence {
        additions: additions.clone(),
        ..StepSequence::default()
    };
    let mut sequences: Vec<_> = editions.iter().map(|edition| (*edition, empty_sequence())).collect();
    for table in tables {
        if !editions.iter().any(|edition| edition.includes_step(table)) {
            continue;
        }

        for repetition in steps::read_repetitions(reader, table) {
            let first_sequence = sequences.iter().find(|(edition, _)| edition.includes_step(table));
            let open_goal = first_sequence.and_then(|(_, sequence)| sequence.goal.as_ref());
            let follows_unreadable = first_sequence.is_some_and(|(_, sequence)| sequence.unreadable.is_some());
            if table.has("solution") && open_goal.is_none() && follows_unreadable {
                // The unreadable step is probably its task.
                continue;
            }

            let task_hints: &[String] = open_goal.map_or(&[], |goal| &goal.step.hints);
            let parsed = steps::parse(reader, table, vars, repetition, task_hints);

            for (_, sequence) in sequences.iter_mut().filter(|(edition, _)| edition.includes_step(table)) {
                sequence.push(reader, parsed.clone());
                if sequence.steps.len() > STEPS_MAX {
                    reader.error(table.heading.clone(), too_many);
                    return Vec::new();
                }

                if sequence.bytes > TEXT_MAX {
                    let why = format!(
                        "a lesson can have at most {} MiB of text, including repeated steps",
                        TEXT_MAX >> 20
                    );
                    reader.error(table.heading.clone(), why);
                    return Vec::new();
                }
            }
        }
    }

    sequences
        .into_iter()
        .map(|(edition, sequence)| (edition, sequence.finish(reader)))
        .collect()
}

/// The steps of one edition so far, and the items still to be inserted.
#[derive(Default)]
struct StepSequence {
    steps: Vec<SpannedStep>,
    bytes: usize,
    /// The chapter, hints and notes that belong to the next step with an action.
    annotations: Annotations,
    /// The index of a question. Its answer comes right before the next text, so that the learner sees the fault and its
    /// evidence first.
    question: Option<usize>,
    /// The goal of a task. It comes after the built-in solution, and takes the task's hints.
    goal: Option<SpannedStep>,
    /// The position of the steps that were dropped because of an error, since the last valid one.
    unreadable: Option<Span>,
    /// In a drill: what its variant adds to the task.
    additions: Option<TaskAdditions>,
}

impl StepSequence {
    fn push(&mut self, reader: &mut FileReader<'_>, parsed: ParsedStep) {
        self.bytes += parsed.bytes;
        self.annotations.merge(parsed.annotations);
        if !parsed.has_action {
            return;
        }

        let Annotations {
            chapter, hints, notes, ..
        } = take(&mut self.annotations);
        let Some(mut spanned) = parsed.spanned else {
            let start = self.unreadable.as_ref().unwrap_or(&parsed.span).start;
            self.unreadable = Some(start..parsed.span.end);
            return;
        };
        spanned.unreadable_before = self.unreadable.take();
        let step = &mut spanned.step;
        step.chapter = chapter;
        step.hints = hints;
        step.note = (!notes.is_empty()).then(|| notes.join("\n\n"));

        if !step.is_solution {
            self.close_task();
        } else if self.goal.is_none() {
            reader.error(
                spanned.span.clone(),
                "this step is part of a solution, but there is no task before it",
            );
        }

        if step.is_text() {
            if step.is_solution {
                reader.error(
                    spanned.span.clone(),
                    "text in a solution is never shown: put it after the goal",
                );
            }
            self.reveal(Some(&spanned.span));
        }

        if matches!(step.kind, StepKind::Ask(_)) {
            self.question = Some(self.steps.len());
        }

        if self.goal.is_none()
            && let Some(mut goal) = parsed.goal
        {
            goal.step.hints = take(&mut step.hints);
            if let Some(additions) = &self.additions {
                goal.step.hints.extend_from_slice(&additions.hints);
                step.hides_panels = true;
            }
            if step.hides_panels {
                step.hides_journal = true;
                goal.step.shell_only = true;
            }
            self.goal = Some(goal);
        }

        self.steps.push(spanned);
    }

    /// Adds the goal of the open task, if there is one. In a drill the question about the cause follows.
    fn close_task(&mut self) {
        let Some(goal) = self.goal.take() else { return };
        let span = goal.span.clone();
        self.steps.push(goal);

        if let Some(TaskAdditions {
            question,
            evidence,
            debrief,
            ..
        }) = self.additions.take()
        {
            self.question = Some(self.steps.len());
            self.steps.push(SpannedStep::implied_by_text(question, &span));
            self.reveal(None);
            self.steps.push(SpannedStep::implied_by_text(evidence, &span));
            if let Some(debrief) = debrief {
                self.steps.push(SpannedStep::implied_by_text(debrief, &span));
            }
        }
    }

    /// Adds the answer to the open question, if there is one. The answer gets the position `next_text`, or else that of
    /// the question.
    fn reveal(&mut self, next_text: Option<&Span>) {
        let Some(asked) = self.question.take() else { return };
        let SpannedStep {
            step: question,
            text_spans,
            span,
            ..
        } = &mut self.steps[asked];

        let step = Step {
            show: question.show.clone(),
            // What the question points at is shown only after the fault.
            highlights: take(&mut question.highlights),
            holds: take(&mut question.holds),
            ..Step::new(format!("answer to: {}", question.name), StepKind::Reveal(asked))
        };

        let answer = SpannedStep {
            text_spans: text_spans.clone(),
            ..SpannedStep::implied_by_text(step, next_text.unwrap_or(span))
        };
        self.steps.push(answer);
    }

    fn finish(mut self, reader: &mut FileReader<'_>) -> Vec<SpannedStep> {
        self.close_task();
        self.reveal(None);

        let Annotations {
            chapter,
            hints,
            notes,
            heading,
        } = self.annotations;

        if chapter.is_some() || !hints.is_empty() || !notes.is_empty() {
            reader.error(
                heading,
                "a chapter, hint or note belongs to the step after it, but no step follows",
            );
        }
        self.steps
    }
}
