//! One file's result, before it is compared with the others.

use replab_data::text::clip_chars;
use replab_lesson::script::Drill;
use unicode_normalization::UnicodeNormalization as _;

use crate::assignment::Assignment;
use crate::evaluation::EditionSummary;
use crate::lessons::Choice;
use crate::submitter::{Submitter, is_placeholder_name};
use crate::{AttemptPart, Flag, FlagKind, GradedHandIn, Lessons, ReplayedHandIn, SkippedFile, login_of_seat};

#[derive(Clone, Debug, Default)]
pub struct GradedFile {
    /// The name that was typed.
    pub student: String,
    pub(super) submitter: Option<Submitter>,
    pub(super) identity: Vec<u8>,
    pub(super) edition: EditionSummary,
    /// See [`replab_recording::Header::account`].
    pub(super) account: Option<String>,
    pub result: GradedHandIn,
}

impl GradedFile {
    /// Evaluates a hand-in by the lesson that it belongs to, if that is known.
    pub fn new(file: String, played: &ReplayedHandIn, lessons: &Lessons) -> Self {
        let mut graded = Self::without_results(file, played);
        if graded.submitter.is_none() && is_placeholder_name(&graded.student) {
            let why = format!("\"{}\" is not a real name: ask who sent this file", graded.student);
            graded.add_flag(FlagKind::NoName, why);
        }

        let Some(choice) = lessons.choose(played) else {
            let title = clip_chars(&played.script.title, 80);
            graded.add_flag(
                FlagKind::UnknownLesson,
                format!("pass the file for \"{title}\" with --lesson"),
            );
            graded.flag_damage(played);
            return graded;
        };

        graded.evaluate(&choice, played);
        graded.flag_contradicted_goals(played);
        graded.flag_damage(played);
        match choice.lesson.map(|lesson| &lesson.assignment) {
            Some(Some(assignment)) => graded.check_seed(assignment, played),
            None if !lessons.0.is_empty() => graded.flag_as_unassigned(choice.name()),
            _ => {}
        }
        graded
    }

    fn without_results(file: String, played: &ReplayedHandIn) -> Self {
        let part = AttemptPart {
            first_lab: played.first_lab.clone(),
            is_resumed: played.is_resumed,
            started: played.started,
            work_began: played.work_began.map(|at| played.time_of(at)),
            damaged_at: played.damage.as_ref().map(|_| played.time_of(played.ended)),
            ..AttemptPart::default()
        };
        Self {
            student: played.hand_in.name.nfc().collect(),
            submitter: Submitter::from_path(&file),
            identity: played.identity.clone(),
            edition: EditionSummary::default(),
            account: played.account.clone(),
            result: GradedHandIn {
                file,
                started: played.started.map_or_default(|at| at.to_string()),
                replab: played.version.clone(),
                part,
                ..GradedHandIn::default()
            },
        }
    }

    fn evaluate(&mut self, choice: &Choice, played: &ReplayedHandIn) {
        let evaluation = choice.evaluate(played);
        self.edition = evaluation.summary;

        let result = &mut self.result;
        result.lesson = Some(choice.name().to_owned());
        result.flags.extend(evaluation.flags);
        result.regrade = evaluation.regrade;
        result.outline = evaluation.outline;
        result.question_positions = evaluation.question_positions;
        result.part.steps = evaluation.steps;
        result.part.outcomes = evaluation.outcomes;
        result.part.is_same_work = evaluation.is_same_work;
        result.part.is_substitute = choice.is_substitute;
        result.part.max_points = evaluation.learner.max_points;
        result.learner = Some(evaluation.learner);
    }

    /// The points stay, because another version of replab may have judged the goal differently.
    fn flag_contradicted_goals(&mut self, played: &ReplayedHandIn) {
        for &goal in &played.contradicted_goals {
            let why = format!(
                "the task at text {} is recorded as solved, but its goal never held in the replay. It keeps its points: \
                 watch the file with `replab replay`",
                played.script.page_number_of_step(goal)
            );
            self.add_flag(FlagKind::GoalNeverHeld, why);
        }
    }

    fn flag_damage(&mut self, played: &ReplayedHandIn) {
        let Some(why) = &played.damage else { return };
        let kind = if played.is_newer {
            FlagKind::NewerReplab
        } else {
            FlagKind::DamagedFile
        };
        self.result.flags.push(Flag {
            // A lab that was killed has written all that the student did until then.
            leaves_work_ungraded: !played.is_unclosed,
            ..Flag::new(kind, format!("{why}; graded up to {}", played.now.format_elapsed()))
        });

        // A seat writes each result at once, and no upload can have cut its file off.
        if played.is_unclosed && login_of_seat(&self.result.file).is_some() {
            self.result.excuse_damage();
        }
    }

    /// Flags a drill that was played with another fault than the assigned one.
    fn check_seed(&mut self, assignment: &Assignment, played: &ReplayedHandIn) {
        if let (Some(seed), Some(drill)) = (assignment.seed, &played.script.drill) {
            let variant_of = |seed| Drill::index_for_seed(seed, drill.variants.len());
            if variant_of(seed) != variant_of(drill.seed) {
                let why = format!("it was played with seed {}, but the course uses {seed}", drill.seed);
                self.add_flag(FlagKind::OtherSeed, why);
            }
        }
    }

    /// Flags a hand-in of a built-in lesson that the teacher didn't name.
    fn flag_as_unassigned(&mut self, lesson: &str) {
        let why = format!(
            "{lesson} doesn't count towards the total. If you assigned it, name it with --lesson or in the course"
        );
        self.result.flags.push(Flag {
            // A seat hands in whatever is played, but a student who uploads a file expects it to count.
            needs_attention: login_of_seat(&self.result.file).is_none(),
            ..Flag::new(FlagKind::UnassignedLesson, why)
        });
    }

    pub(super) fn add_flag(&mut self, kind: FlagKind, why: impl Into<String>) {
        self.result.flags.push(Flag::new(kind, why));
    }

    pub(super) fn has_flag(&self, kind: FlagKind) -> bool {
        self.result.has_flag(kind)
    }

    /// Stands for a file that a platform's student has uploaded in place of a hand-in.
    pub(super) fn without_hand_in(file: &SkippedFile, student: String, submitter: Submitter) -> Self {
        let mut stand_in = Self {
            student,
            submitter: Some(submitter),
            ..Self::default()
        };
        stand_in.result.file.clone_from(&file.file);
        stand_in.add_flag(FlagKind::NoHandIn, &file.why);
        stand_in
    }
}
