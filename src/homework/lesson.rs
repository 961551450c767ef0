//! The teacher's lesson: finds the one that a hand-in belongs to, compares the two, and evaluates the hand-in by it.
//!
//! A hand-in's messages only make sense with the steps that the student played, so it is replayed with these. Its
//! results count for the questions and tasks that the teacher's lesson still has, with the teacher's right answers and
//! points.

use std::cmp::Reverse;

use replab_model::Stamp;
use replab_model::lessons::condition::Metric;
use replab_model::lessons::script::{Drill, Script, Step, StepKind};
use replab_model::vocabulary::text::clip_chars;
use replab_report::learner::LearnerReport;
use replab_scenario::{Consent, Edition, LoadError, SHIPPED, Scenario, StudentCopy};

use crate::attempts::{GradedStep, Outcome};
use crate::pairing::{Outline, Pair, shared_steps, shared_words_percent};
use crate::{Flag, FlagKind, ReplayedHandIn};

/// A lesson with another title is taken for a corrected version only if it has kept this percentage of its words.
const SAME_LESSON_PERCENT: usize = 67;

/// A hand-in's results by the teacher's lesson.
pub(super) struct Evaluation {
    pub learner: LearnerReport,
    pub outcomes: Vec<Outcome>,
    /// How the played lesson differs.
    pub change: Option<Flag>,
}

/// A lesson to grade by.
#[derive(Clone, Debug)]
pub struct TeacherLesson {
    /// The heading of its column.
    pub name: String,
    pub scenario: Scenario,
    /// For a drill: the scenario of each variant.
    variants: Vec<Scenario>,
    pub fingerprint: String,
}

impl TeacherLesson {
    /// Loads a lesson by number, name or path. It needs no consent, because nothing of it is run.
    pub fn load(name: &str) -> Result<Self, LoadError> {
        let load = |edition| replab_scenario::load_with(name, edition, Consent::Given);
        let scenario = load(Edition::default())?;
        let fingerprint = StudentCopy::load(name, None)?.fingerprint;
        Ok(Self {
            name: scenario.script.file_stem().to_owned(),
            variants: variant_editions(&scenario).map(load).collect::<Result<_, _>>()?,
            scenario,
            fingerprint,
        })
    }

    /// A built-in lesson of this release or an earlier one; None if the text isn't valid.
    pub fn built_in(name: &str, text: &str) -> Option<Self> {
        let parse = |edition| replab_scenario::parse_with(name, text, edition, Consent::Withheld).ok();
        let scenario = parse(Edition::default())?;
        Some(Self {
            name: name.to_owned(),
            variants: variant_editions(&scenario).map(parse).collect::<Option<_>>()?,
            scenario,
            fingerprint: StudentCopy::of_text(name, text, None).ok()?.fingerprint,
        })
    }

    /// Whether it comes with replab, and not from a teacher's file.
    pub fn is_built_in(&self) -> bool {
        SHIPPED.iter().any(|(name, _)| *name == self.scenario.script.name)
    }

    /// The lesson that a hand-in belongs to: one with the same steps, else with its fingerprint, else with its title.
    /// Of several that fit equally well, it is the first that has the played points.
    pub fn find<'a>(lessons: impl Iterator<Item = &'a Self>, played: &ReplayedHandIn) -> Option<&'a Self> {
        let likeness = |lesson: &Self| {
            let has_fingerprint = lesson.fingerprint == played.hand_in.fingerprint;
            [
                lesson.matches_exactly(played),
                has_fingerprint,
                lesson.scenario.script.title == played.script.title,
            ]
        };
        let has_points = |lesson: &Self| points_of(lesson.script_for(played)).eq(points_of(&played.script));
        lessons
            .map(|lesson| (likeness(lesson), lesson))
            .filter(|(likeness, _)| likeness.contains(&true))
            .min_by_key(|(likeness, lesson)| Reverse((*likeness, has_points(lesson))))
            .map(|(_, best)| best)
    }

    /// The lesson whose title and texts have both been corrected since the hand-in was played. It has nearly the same
    /// words, and either the same file name or the same questions and tasks.
    pub fn find_retitled<'a>(lessons: impl Iterator<Item = &'a Self>, played: &ReplayedHandIn) -> Option<&'a Self> {
        let played_texts = texts_of(&played.script);
        let may_be_same = |lesson: &&Self| {
            let change = lesson.evaluate(played).change;
            lesson.name == played.script.file_stem() || change.is_none_or(|flag| !flag.needs_attention)
        };
        lessons
            .filter(may_be_same)
            .map(|lesson| {
                (
                    shared_words_percent(&texts_of(lesson.script_for(played)), &played_texts),
                    lesson,
                )
            })
            .filter(|(percent, _)| *percent >= SAME_LESSON_PERCENT)
            .max_by_key(|(percent, _)| *percent)
            .map(|(_, lesson)| lesson)
    }

    /// Whether the hand-in was played with this lesson's cluster and steps.
    pub fn matches_exactly(&self, played: &ReplayedHandIn) -> bool {
        self.describe_change(played).is_none()
    }

    pub fn max_points(&self) -> u32 {
        LearnerReport::from_script(&self.scenario.script, Stamp(0)).max_points
    }

    /// The lesson's edition for the student's version of PostgreSQL, and for the variant that they drew.
    fn script_for(&self, played: &ReplayedHandIn) -> &Script {
        // The teacher may have renamed the variant since, so its fault counts for more than its name.
        let likeness = |ours: &&Script| {
            let theirs = &played.script;
            Reverse([
                !Outline::of(ours).pair_goals(&played.outline).is_empty(),
                ours.drill.as_ref().map(Drill::variant) == theirs.drill.as_ref().map(Drill::variant),
                cause_of(ours) == cause_of(theirs),
            ])
        };

        let variants = self.variants.iter().map(|variant| edition_for(variant, played.major));
        variants
            .min_by_key(likeness)
            .unwrap_or_else(|| edition_for(&self.scenario, played.major))
    }

    /// Whether the hand-in was played with this lesson's cluster and writer.
    fn has_cluster_of(&self, played: &ReplayedHandIn) -> bool {
        self.scenario.topology == played.topology && self.scenario.writer == played.writer
    }

    /// The first difference from the lesson that was played; None if there is none.
    fn describe_change(&self, played: &ReplayedHandIn) -> Option<String> {
        if !self.has_cluster_of(played) {
            return Some("the cluster, its settings or its writer".to_owned());
        }

        let mut ours = shared_steps(self.script_for(played)).map(|(_, step)| step);
        let mut theirs = shared_steps(&played.script).map(|(_, step)| step);
        let mut last_text = String::new();
        loop {
            match (ours.next(), theirs.next()) {
                (None, None) => return None,
                (Some(ours), Some(theirs)) if is_same_step(&ours, &theirs) => {
                    if ours.is_text() {
                        last_text = ours.name;
                    }
                }
                (Some(ours), _) if matches!(ours.kind, StepKind::Goal { .. }) => {
                    return Some(format!("the goal or hints of \"{last_text}\""));
                }
                (ours, theirs) => return Some(format!("the step \"{}\"", clip_chars(&ours.or(theirs)?.name, 60))),
            }
        }
    }

    pub(super) fn evaluate(&self, played: &ReplayedHandIn) -> Evaluation {
        let mut script = self.script_for(played).clone();
        let outline = Outline::of(&script);
        let mut pairs = outline.pair_questions(&played.outline);
        if self.has_cluster_of(played) {
            pairs.extend(outline.pair_goals(&played.outline));
        }

        let record = &played.script.learner;
        script.learner = record.clone();
        script.learner.attempt = None;
        script.learner.steps.clear();
        for pair in &pairs {
            let result = pair.translate(record.of_step(pair.theirs, played.now));
            script.learner.steps.insert(pair.ours, result);
        }

        script.drill.clone_from(&played.script.drill);
        script.hand_in = Some(played.hand_in.clone());
        let hints = record.steps.values().map(|step| step.hints).sum();
        let report = LearnerReport {
            hints,
            ..LearnerReport::from_script(&script, played.now)
        };

        let effect = match (report.questions.len() + report.tasks.len()).saturating_sub(pairs.len()) {
            0 => "all questions and tasks were graded".to_owned(),
            1 => "1 question or task is affected, and earns no points".to_owned(),
            unpaired => format!("{unpaired} questions or tasks are affected, and earn no points"),
        };
        let is_same_work =
            outline.is_same_work(&played.outline, &pairs) && views_of_tasks(&script).eq(views_of_tasks(&played.script));
        let change = self.describe_change(played).map(|what| Flag {
            kind: FlagKind::ChangedLesson,
            why: format!("it differs from {} in {what}; {effect}", self.name),
            needs_attention: !is_same_work,
        });
        Evaluation {
            outcomes: outcomes(&script, &report, &pairs, played),
            learner: report,
            change,
        }
    }
}

/// The questions and tasks of our `script` whose points are decided.
fn outcomes(script: &Script, report: &LearnerReport, pairs: &[Pair], played: &ReplayedHandIn) -> Vec<Outcome> {
    let mut questions = report.questions.iter().enumerate();
    let mut tasks = report.tasks.iter().enumerate();
    let outcome_of = |(at, step): (usize, &Step)| {
        let (step, effort) = match step.kind {
            StepKind::Ask(_) => questions
                .next()
                .map(|(n, question)| (GradedStep::Question(n), question.effort))?,
            StepKind::Goal { .. } => tasks.next().map(|(n, task)| (GradedStep::Task(n), task.effort))?,
            _ => return None,
        };
        let pair = pairs.iter().find(|pair| pair.ours == at)?;
        let decision = played.decisions.get(&pair.theirs)?;
        Some(Outcome {
            step,
            points: effort.points,
            at: played.time_of(decision.at),
            is_carried: decision.is_carried,
            is_doubtful: pair.is_doubtful,
        })
    };
    script.steps.iter().enumerate().filter_map(outcome_of).collect()
}

/// What the screen gives away during each task.
fn views_of_tasks(script: &Script) -> impl Iterator<Item = (&[Metric], [bool; 3])> {
    let tasks = script
        .steps
        .iter()
        .filter(|step| matches!(step.kind, StepKind::Task(_)));
    tasks.map(|task| {
        (
            &task.show[..],
            [task.hides_journal, task.hides_panels, task.reveals_causes],
        )
    })
}

fn texts_of(script: &Script) -> String {
    let mut texts = vec![script.title.clone()];
    for (_, step) in shared_steps(script) {
        match step.kind {
            StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => texts.push(text),
            StepKind::Ask(question) => texts.extend([question.text, question.choices.join(" "), question.why]),
            _ => {}
        }
    }
    texts.join(" ")
}

fn edition_for(scenario: &Scenario, major: Option<u32>) -> &Script {
    let Some(major) = major else {
        return &scenario.script;
    };

    let editions = &scenario.by_version;
    let edition = editions.range(..=major).next_back().or(editions.first_key_value());
    edition.map_or(&scenario.script, |(_, script)| script)
}

/// The right answer to the question that follows a drill's goal.
fn cause_of(drill: &Script) -> Option<&str> {
    let question = drill.question_at_step(drill.goal_step_of_task(0) + 1)?;
    Some(question.correct_choice())
}

/// An edition for each variant of a drill; none for another lesson.
fn variant_editions(scenario: &Scenario) -> impl Iterator<Item = Edition> + use<> {
    let count = scenario.script.drill.as_ref().map_or(0, |drill| drill.variants.len());
    (1..=count as u64).map(|seed| Edition {
        seed,
        ..Edition::default()
    })
}

fn points_of(script: &Script) -> impl Iterator<Item = Option<u32>> {
    let graded = script
        .steps
        .iter()
        .filter(|step| matches!(step.kind, StepKind::Ask(_) | StepKind::Task(_)));
    graded.map(|step| step.points)
}

/// Whether the student played our step. A student's copy may lack the last hints, and the texts of older hand-ins have
/// indentation that lessons no longer keep.
fn is_same_step(ours: &Step, theirs: &Step) -> bool {
    let hints = ours.hints.iter().take(theirs.hints.len()).cloned().collect();
    let ours = Step { hints, ..ours.clone() };
    ours == *theirs || without_blanks(&ours) == without_blanks(theirs)
}

/// A step as text, without its blanks. Its name is left out, because by default that is the start of its text, blanks
/// included.
fn without_blanks(step: &Step) -> String {
    let unnamed = Step {
        name: String::new(),
        ..step.clone()
    };
    format!("{unnamed:?}").replace(' ', "").replace("\\t", "")
}
