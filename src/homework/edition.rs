//! One edition of a lesson, and how closely it resembles a hand-in or another edition.

use std::cmp::Reverse;
use std::iter::once;

use replab_data::nodes::topology::Topology;
use replab_data::passwords::without_passwords;
use replab_data::work::writer::WriterPlan;
use replab_lesson::condition::Metric;
use replab_lesson::script::{Drill, ScriptFile, StepKind};
use replab_scenario::{Consent, Edition, LoadError, SHIPPED, Scenario, StudentCopy};

use crate::pairing::{Outline, Pair, shared_words_percent};
use crate::steps::{first_changed_step, shared_steps};
use crate::{ReplayedHandIn, built_in};

/// Two editions of a lesson have at least this percentage of their words in common.
pub(super) const SAME_LESSON_PERCENT: usize = 67;

/// A teacher's file, or a built-in lesson as one release has it.
#[derive(Clone, Debug)]
pub(super) struct LessonEdition {
    pub scenario: Scenario,
    /// For a drill: the scenario of each variant.
    variants: Vec<Scenario>,
    pub fingerprint: String,
    /// The name of the built-in lesson that a teacher's file was made from.
    based_on: Option<&'static str>,
    /// Whether it is built in, or a copy in which at most the points and hints were changed.
    pub is_released: bool,
}

impl LessonEdition {
    /// Loads a lesson by number, name or path. It needs no consent, because nothing of it is run.
    pub(crate) fn load(name: &str) -> Result<Self, LoadError> {
        let load = |edition| replab_scenario::load_with(name, edition, Consent::Given);
        let scenario = load(Edition::default())?;
        let mut edition = Self {
            variants: variant_editions(&scenario).map(load).collect::<Result<_, _>>()?,
            scenario,
            fingerprint: StudentCopy::load(name, None)?.fingerprint,
            based_on: None,
            is_released: true,
        };

        if !edition.is_built_in() {
            let script = &edition.scenario.script;
            let original = built_in::editions_titled(&script.title)
                .find(|original| original.shared_words_percent(script) >= SAME_LESSON_PERCENT);
            edition.based_on = original.map(Self::name);
            let is_released = built_in::editions_titled(&script.title).any(|original| edition.is_copy_of(original));
            edition.is_released = is_released;
        }
        Ok(edition)
    }

    /// A built-in lesson of this release or an earlier one; None if the text isn't valid.
    pub(crate) fn built_in(name: &str, text: &str) -> Option<Self> {
        let parse = |edition| replab_scenario::parse_with(name, text, edition, Consent::Withheld).ok();
        let scenario = parse(Edition::default())?;
        Some(Self {
            variants: variant_editions(&scenario).map(parse).collect::<Option<_>>()?,
            scenario,
            fingerprint: StudentCopy::of_text(name, text, None).ok()?.fingerprint,
            based_on: None,
            is_released: true,
        })
    }

    /// Its file name, without `.toml`.
    pub(crate) fn name(&self) -> &str {
        self.scenario.script.file_stem()
    }

    /// Its path as the teacher has named it, or its name if it is built in.
    pub(crate) fn file_name(&self) -> &str {
        &self.scenario.script.name
    }

    pub(crate) fn title(&self) -> &str {
        &self.scenario.script.title
    }

    pub(crate) fn is_student_copy(&self) -> bool {
        self.scenario.script.is_student_copy
    }

    /// Whether it comes with replab, and not from a teacher's file.
    pub(crate) fn is_built_in(&self) -> bool {
        SHIPPED.iter().any(|(name, _)| *name == self.scenario.script.name)
    }

    /// Whether it is an edition of the built-in lesson with this name.
    pub(crate) fn is_edition_of(&self, name: &str) -> bool {
        self.name() == name || self.based_on == Some(name)
    }

    /// A student's copy keeps its fingerprint when it is edited, so the steps are compared too.
    fn is_copy_of(&self, original: &Self) -> bool {
        let mut scripts = original.scripts().zip(self.scripts());
        self.fingerprint == original.fingerprint
            && self.scenario.topology == original.scenario.topology
            && self.scenario.writer == original.scenario.writer
            && scripts.all(|(original, copy)| first_changed_step(original, copy).is_none())
    }

    /// Its scripts for all variants and all versions of PostgreSQL.
    pub(crate) fn scripts(&self) -> impl Iterator<Item = &ScriptFile> {
        let scenarios = once(&self.scenario).chain(&self.variants);
        scenarios.flat_map(|scenario| once(&scenario.script).chain(scenario.by_version.values()))
    }

    /// How much of its wording the other lesson has.
    pub(crate) fn shared_words_percent(&self, other: &ScriptFile) -> usize {
        let other = texts_of(other);
        let percentages = self
            .scripts()
            .map(|script| shared_words_percent(&texts_of(script), &other));
        percentages.max().unwrap_or(0)
    }

    /// Its script for the student's version of PostgreSQL, and for the variant that they drew.
    pub(crate) fn script_for(&self, played: &ReplayedHandIn) -> &ScriptFile {
        // The teacher may have renamed the variant since, so its fault counts for more than its name.
        let likeness = |ours: &&ScriptFile| {
            let theirs = &played.script;
            Reverse([
                !Outline::of(ours).pair_goals(&played.outline).is_empty(),
                ours.drill.as_ref().map(Drill::variant) == theirs.drill.as_ref().map(Drill::variant),
                cause_of(ours) == cause_of(theirs),
            ])
        };

        let variants = self
            .variants
            .iter()
            .map(|variant| script_for_version(variant, played.major));
        variants
            .min_by_key(likeness)
            .unwrap_or_else(|| script_for_version(&self.scenario, played.major))
    }

    /// Whether the hand-in was played with this lesson's cluster and writer.
    pub(crate) fn has_cluster_of(&self, played: &ReplayedHandIn) -> bool {
        let [ours, theirs] = [&self.scenario.topology, &played.topology].map(with_hidden_passwords);
        // A hand-in may spell out the level that its lesson leaves to the server.
        let with_level = |plan: &WriterPlan| WriterPlan {
            level: Some(plan.level.unwrap_or_default()),
            ..plan.clone()
        };
        ours == theirs && with_level(&self.scenario.writer) == with_level(&played.writer)
    }

    /// Whether the hand-in was played with this lesson's cluster and steps.
    pub(crate) fn matches_exactly(&self, played: &ReplayedHandIn) -> bool {
        self.has_cluster_of(played) && first_changed_step(self.script_for(played), &played.script).is_none()
    }

    pub(crate) fn has_points_of(&self, played: &ReplayedHandIn) -> bool {
        points_of(self.script_for(played)).eq(points_of(&played.script))
    }

    /// The tasks that the hand-in has unchanged.
    pub(crate) fn pair_goals(&self, played: &ReplayedHandIn) -> Vec<Pair> {
        if self.has_cluster_of(played) {
            Outline::of(self.script_for(played)).pair_goals(&played.outline)
        } else {
            Vec::new()
        }
    }

    pub(crate) fn count_shared_questions(&self, played: &ReplayedHandIn) -> usize {
        let pairs = Outline::of(self.script_for(played)).pair_questions(&played.outline);
        pairs.iter().filter(|pair| !pair.is_doubtful).count()
    }

    /// Whether the hand-in has all its questions and tasks, and nothing that could make them easier.
    pub(crate) fn has_work_of(&self, played: &ReplayedHandIn) -> bool {
        let script = self.script_for(played);
        let outline = Outline::of(script);
        let mut pairs = outline.pair_questions(&played.outline);
        pairs.extend(self.pair_goals(played));
        outline.is_same_work(&played.outline, &pairs) && views_of_tasks(script).eq(views_of_tasks(&played.script))
    }
}

/// A hand-in has placeholders for the passwords in its settings.
fn with_hidden_passwords(topology: &Topology) -> Topology {
    let mut topology = topology.clone();
    for value in topology.settings.values_mut() {
        *value = without_passwords(value);
    }
    topology
}

/// What the screen gives away during each task.
fn views_of_tasks(script: &ScriptFile) -> impl Iterator<Item = (&[Metric], [bool; 3])> {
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

fn texts_of(script: &ScriptFile) -> String {
    let mut texts = vec![script.title.clone()];
    for (_, step) in shared_steps(script) {
        match step.kind.clone() {
            StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => texts.push(text),
            StepKind::Ask(question) => texts.extend([question.text, question.choices.join(" "), question.why]),
            _ => {}
        }
    }
    texts.join(" ")
}

fn script_for_version(scenario: &Scenario, major: Option<u32>) -> &ScriptFile {
    let Some(major) = major else {
        return &scenario.script;
    };

    let editions = &scenario.by_version;
    let edition = editions.range(..=major).next_back().or(editions.first_key_value());
    edition.map_or(&scenario.script, |(_, script)| script)
}

/// The right answer to the question that follows a drill's goal.
fn cause_of(drill: &ScriptFile) -> Option<&str> {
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

fn points_of(script: &ScriptFile) -> impl Iterator<Item = Option<u32>> {
    let graded = script
        .steps
        .iter()
        .filter(|step| matches!(step.kind, StepKind::Ask(_) | StepKind::Task(_)));
    graded.map(|step| step.points)
}
