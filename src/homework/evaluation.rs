//! Evaluates a hand-in by the editions that `lessons.rs` has chosen.
//!
//! A hand-in's messages only make sense with the steps that the student played, so it is replayed with these. Its
//! results count for the questions and tasks that the chosen edition has too. Nothing else of the student's lesson is
//! trusted, because they can edit their copy.

use replab_data::Stamp;
use replab_lesson::script::{Script, ScriptFile, Step, StepKind};
use replab_report::learner::LearnerReport;

use crate::attempts::{GradedStep, Outcome};
use crate::edition::LessonEdition;
use crate::lessons::Choice;
use crate::merged_files::Regrade;
use crate::pairing::{Outline, Pair, task_of_goal};
use crate::{Flag, ReplayedHandIn, changes};

pub(super) struct Evaluation {
    pub learner: LearnerReport,
    pub steps: Vec<GradedStep>,
    pub outcomes: Vec<Outcome>,
    pub outline: Outline,
    /// The position in the main edition of each of the report's questions.
    pub question_positions: Vec<usize>,
    pub summary: EditionSummary,
    /// Whether the questions and tasks were those that the teacher has set.
    pub is_same_work: bool,
    pub flags: Vec<Flag>,
    pub regrade: Regrade,
}

/// What a lesson's column says about it. Of the editions that were played, the greatest is shown.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EditionSummary {
    pub max_points: u32,
    pub fingerprint: String,
    pub title: String,
}

impl EditionSummary {
    pub(crate) fn of(edition: &LessonEdition) -> Self {
        Self {
            max_points: max_points_of(&edition.scenario.script),
            fingerprint: edition.fingerprint.clone(),
            title: edition.title().to_owned(),
        }
    }
}

fn max_points_of(script: &ScriptFile) -> u32 {
    LearnerReport::from_script(&script.clone().into(), Stamp(0)).max_points
}

impl Choice<'_> {
    pub(crate) fn evaluate(&self, played: &ReplayedHandIn) -> Evaluation {
        let main = self.main.script_for(played);
        let mut script = Script::from(self.corrected(self.edition.script_for(played), main));
        let outline = Outline::of(&script);
        let mut pairs = outline.pair_questions(&played.outline);
        pairs.extend(self.edition.pair_goals(played));
        enter_results(&mut script, &pairs, played);
        let learner = LearnerReport {
            hints: played.script.step_records().map(|(_, step)| step.hints).sum(),
            ..LearnerReport::from_script(&script, played.now)
        };

        let main = Outline::of(main);
        let question_positions = main.question_positions(&outline);
        let questions = question_positions.iter().zip(&learner.questions);
        let questions = questions.map(|(at, question)| (GradedStep::Question(*at), question.effort.points));
        let tasks = main.task_positions(&outline).into_iter().zip(&learner.tasks);
        let tasks = tasks.map(|(at, task)| (GradedStep::Task(at), task.effort.points));
        let graded: Vec<(GradedStep, u32)> = questions.chain(tasks).collect();

        let unchanged = main.certain_pairs(&outline);
        let mut outcomes = Vec::new();
        for (at, &(step, points)) in outline.steps().zip(&graded) {
            if let Some(pair) = pairs.iter().find(|pair| pair.ours == at)
                && let Some(decision) = played.decisions.get(&pair.theirs)
            {
                outcomes.push(Outcome {
                    step,
                    edition_step: at,
                    points,
                    choice: script.step_record(at).and_then(|record| record.first_answer),
                    at: played.time_of(decision.at),
                    is_carried: decision.is_carried,
                    is_doubtful: pair.is_doubtful,
                    is_replaced: !self.main.is_built_in() && unchanged.iter().all(|pair| pair.theirs != at),
                });
            }
        }

        Evaluation {
            summary: self.summary(&learner),
            is_same_work: !self.is_substitute && self.edition.has_work_of(played),
            flags: changes::flags(self, &script, &pairs, played),
            regrade: self.regrade(&script, &learner, played),
            learner,
            steps: graded.iter().map(|(step, _)| *step).collect(),
            outcomes,
            outline,
            question_positions,
        }
    }

    /// Compares a hand-in's results with those that its own edition would give it.
    fn regrade(&self, script: &Script, corrected: &LearnerReport, played: &ReplayedHandIn) -> Regrade {
        if !self.is_teachers_other_edition() {
            return Regrade::default();
        }
        let as_played = Choice {
            main: self.edition,
            ..*self
        };
        let kept = changes::questions_with_kept_answers(self, script, played);
        let kept = kept.iter().map(|at| script.steps[*at].name.clone()).collect();
        Regrade::between(&as_played.evaluate(played).learner, corrected, kept)
    }

    fn summary(&self, learner: &LearnerReport) -> EditionSummary {
        if self.is_substitute {
            return EditionSummary::of(self.main);
        }

        let shown = if self.main.is_built_in() {
            self.edition
        } else {
            self.main
        };
        // The student's version of PostgreSQL may have other steps than the default one.
        let script = self.corrected(&self.edition.scenario.script, &self.main.scenario.script);
        EditionSummary {
            max_points: max_points_of(&script).max(learner.max_points),
            ..EditionSummary::of(shown)
        }
    }

    /// A script of the chosen edition, with the teacher's corrections to the answers and points.
    fn corrected(&self, original: &ScriptFile, main: &ScriptFile) -> ScriptFile {
        let mut script = original.clone();
        if self.main.is_built_in() || std::ptr::eq(self.edition, self.main) {
            return script;
        }
        if self.is_substitute {
            // Steps that the teacher has removed must not raise the maximum of the class.
            for step in &mut script.steps {
                step.points = Some(0);
            }
        }

        let corrects_answers = !self.main.is_released;
        if corrects_answers {
            take_answers_by_text(&mut script, main);
        }

        let ours = Outline::of(main);
        let theirs = Outline::of(original);
        // Between releases, a step with quite different words has only been rewritten.
        let are_releases = self.edition.is_built_in() && !self.is_substitute;
        let takes_points = |pair: &&Pair| !pair.is_doubtful || are_releases;
        for pair in ours.pair_goals_across_editions(&theirs).iter().filter(takes_points) {
            script.steps[task_of_goal(original, pair.theirs)].points = main.steps[task_of_goal(main, pair.ours)].points;
        }
        for pair in ours.pair_questions(&theirs).iter().filter(takes_points) {
            let Step { name, kind, points, .. } = &main.steps[pair.ours];
            let step = &mut script.steps[pair.theirs];
            step.points = *points;

            let is_certain = !pair.is_doubtful && !pair.has_guessed_choices;
            let keeps_answer = asks_for_cause(original, pair.theirs)
                || (self.is_teachers_other_edition() && pair.asks_something_else(main, original));
            if is_certain && corrects_answers && !keeps_answer {
                step.name.clone_from(name);
                step.kind.clone_from(kind);
            }
        }
        script
    }
}

/// Corrects the answers even of those questions whose other choices have changed too much to be paired.
fn take_answers_by_text(script: &mut ScriptFile, main: &ScriptFile) {
    let keys: Vec<_> = (0..main.steps.len())
        .filter_map(|at| main.question_at_step(at))
        .collect();
    for at in 0..script.steps.len() {
        if !asks_for_cause(script, at)
            && let StepKind::Ask(question) = &mut script.steps[at].kind
            && let [key] = keys.iter().filter(|key| key.text == question.text).collect::<Vec<_>>()[..]
            && let Some(answer) = question
                .choices
                .iter()
                .position(|choice| choice == key.correct_choice())
        {
            question.answer = answer;
        }
    }
}

/// The answer to this question follows from the fault that was played, so no other edition can correct it.
fn asks_for_cause(script: &ScriptFile, question: usize) -> bool {
    let previous = script.steps[..question].last();
    script.drill.is_some() && previous.is_some_and(|step| matches!(step.kind, StepKind::Goal { .. }))
}

fn enter_results(script: &mut Script, pairs: &[Pair], played: &ReplayedHandIn) {
    let result_of = |pair: &Pair| pair.translate(played.script.step_record_until(pair.theirs, played.now));
    script.learner = played.script.learner.clone();
    script.learner.attempt = None;
    script.set_step_records(pairs.iter().map(|pair| (pair.ours, result_of(pair))));

    script.file.drill.clone_from(&played.script.drill);
    script.file.hand_in = Some(played.hand_in.clone());
}
