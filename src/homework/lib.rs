//! Homework: replays hand-ins, evaluates them by the teacher's lessons, and collects the results of a class. Nothing of
//! a hand-in is run.
//!
//! A hand-in is the recording of a lesson whose first message has the student's name. The JSON form of [`Grades`] is in
//! docs/reference/report-format.md.

mod assignment;
mod attempts;
mod built_in;
mod changes;
mod class;
mod edition;
mod evaluation;
mod extensions;
mod graded_file;
mod lessons;
mod merged_files;
mod pairing;
pub mod render;
mod replay;
mod saved_attempt;
mod scores;
mod steps;
mod students;
mod submitter;
mod withheld;
mod work;

use std::collections::BTreeMap;

pub use assignment::GradingRules;
pub use attempts::{AttemptPart, Score, score};
pub use extensions::UnclearExtension;
pub use graded_file::GradedFile;
pub use lessons::Lessons;
use replab_report::learner::LearnerReport;
use replab_scenario::course::AttemptRule;
pub use replay::{MAX_FILE_BYTES, ReplayedHandIn, normalize_name, replay_hand_in};
pub use saved_attempt::SavedAttempt;
use serde::Serialize;
use submitter::Submitter;
pub use submitter::{is_placeholder_name, login_of_seat};
pub use withheld::WithheldGrade;

/// The results of a class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Grades {
    /// The version of the JSON form.
    #[expect(clippy::struct_field_names, reason = "it is the name in the JSON form")]
    replab_grades: u32,
    /// Which of a student's hand-ins for one lesson counts.
    attempt: AttemptRule,
    /// Whether the students' points are scaled from their editions to each lesson's maximum.
    scale_editions: bool,
    /// The sum over the lessons.
    max_points: u32,
    /// The sum over the assigned lessons.
    max_points_assigned: u32,
    lessons: Vec<LessonResults>,
    /// In the order of their names.
    pub students: Vec<Student>,
    /// The files that were not graded.
    skipped: Vec<SkippedFile>,
    pub unclear_extensions: Vec<UnclearExtension>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LessonResults {
    /// The heading of its column.
    lesson: String,
    title: String,
    fingerprint: String,
    max_points: u32,
    /// Whether it counts towards [`Student::points_on_time`].
    assigned: bool,
    /// The title of its part, if a course assigns it.
    part: Option<String>,
    due: Option<jiff::Timestamp>,
    /// The questions that were answered, the one with the highest share of wrong answers first.
    questions: Vec<QuestionResults>,
}

/// The first answers of the class to one question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QuestionResults {
    question: String,
    answered: usize,
    wrong: usize,
    /// The wrong choice that was given most often.
    common_wrong_answer: Option<String>,
}

/// A student's result in a lesson, over all attempts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LessonScore {
    /// `LessonResults::lesson`.
    lesson: String,
    /// Whenever they were earned.
    points: u32,
    /// The points that were earned by the due date; without one, all.
    points_on_time: u32,
    /// What later work would add.
    points_late: u32,
    /// Whether any attempt reached the end.
    finished: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Student {
    /// What they typed after `--name`, in their first hand-in. Without a hand-in it is the platform's name.
    name: String,
    /// Their name on the course platform, from the name of a folder or file; None if there is none.
    platform_name: Option<String>,
    /// Their number there. Moodle has one for each assignment, and this is the first.
    platform_id: Option<String>,
    /// Whether `platform_id` is a user ID of Canvas.
    #[serde(skip)]
    has_canvas_id: bool,
    /// Their own due dates, by the title of the part.
    extensions: BTreeMap<String, jiff::Timestamp>,
    /// The sum over all lessons.
    points: u32,
    /// The points that were earned in the assigned lessons by their due dates.
    points_on_time: u32,
    /// What later work on them would add.
    points_late: u32,
    /// One for each lesson that has a hand-in.
    scores: Vec<LessonScore>,
    /// Oldest first.
    hand_ins: Vec<GradedHandIn>,
    /// What they uploaded in assignments for which they have no hand-in.
    ungraded: Vec<UngradedUpload>,
    /// The assigned lessons in which their grade isn't certain. The points above only cover what could be graded.
    withheld: Vec<WithheldGrade>,
}

/// A file that a student has uploaded in place of a hand-in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UngradedUpload {
    file: String,
    flags: Vec<Flag>,
}

impl Student {
    /// What a table calls them: the platform's name and number, if there are any, and the name that they typed, if that
    /// is another.
    fn label(&self) -> String {
        let Some(name) = &self.platform_name else {
            return self.name.clone();
        };
        let Some(id) = &self.platform_id else {
            return self.name.clone();
        };

        let typed_name = self.name.to_lowercase();
        let platform_name = name.to_lowercase();
        let is_same_person = typed_name.split(' ').all(|word| platform_name.contains(word));

        let label = if id == name {
            name.clone()
        } else {
            format!("{name} ({id})")
        };
        if is_same_person {
            label
        } else {
            format!("{label} as {}", self.name)
        }
    }

    /// Whether a teacher means this student by a login, an ID, a name or the table's label. Anybody can type a name, so
    /// that only counts without a platform.
    pub fn is_called(&self, name: &str) -> bool {
        let own_name = self.platform_name.as_ref().unwrap_or(&self.name);
        let mut names = vec![own_name.clone()];
        if let Some(id) = &self.platform_id {
            names.extend([id.clone(), format!("{own_name} ({id})"), self.label()]);
        }

        let without_spacing = |name: &str| students::comparable_name(name).replace(' ', "");
        let wanted = without_spacing(name);
        names.iter().any(|own| without_spacing(own) == wanted)
    }

    /// Whether the path of this file names them. Moodle gives them another ID in each assignment.
    fn has_uploaded(&self, file: &SkippedFile) -> bool {
        let Some(submitter) = Submitter::from_path(&file.file) else {
            return false;
        };
        let hand_ins = self.hand_ins.iter().map(|hand_in| &hand_in.file);
        let paths = hand_ins.chain(self.ungraded.iter().map(|upload| &upload.file));
        let mut own = paths.filter_map(|path| Submitter::from_path(path));
        own.any(|own| own.id == submitter.id && own.name == submitter.name)
    }

    /// Whether the gradebook leaves their grade in this lesson empty.
    fn is_withheld(&self, lesson: &LessonResults) -> bool {
        self.withheld.iter().any(|grade| grade.lesson == lesson.lesson)
    }

    /// When this lesson is due for them.
    fn due_date(&self, lesson: &LessonResults) -> Option<jiff::Timestamp> {
        let extended = self.extensions.get(lesson.part.as_ref()?);
        lesson.due.max(extended.copied())
    }

    /// None without a hand-in for this lesson.
    fn score_in(&self, lesson: &str) -> Option<&LessonScore> {
        self.scores.iter().find(|score| score.lesson == lesson)
    }

    /// The latest hand-in that counts for a lesson.
    fn result_for(&self, lesson: &str) -> Option<&GradedHandIn> {
        self.hand_ins
            .iter()
            .rfind(|hand_in| hand_in.counts && hand_in.lesson.as_deref() == Some(lesson))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GradedHandIn {
    file: String,
    /// `LessonResults::lesson`; None if the lesson is unknown.
    pub lesson: Option<String>,
    /// When its lab started, by the student's clock, in RFC 3339.
    started: String,
    /// The version of replab that wrote it.
    replab: String,
    /// Whether it is the student's attempt that counts for the lesson.
    counts: bool,
    flags: Vec<Flag>,
    /// By the teacher's lesson; None if that is unknown.
    learner: Option<LearnerReport>,
    /// The points that it had at the due date; without one, all.
    points_on_time: u32,
    #[serde(skip)]
    pub part: AttemptPart,
    /// The edition that it was graded by.
    #[serde(skip)]
    outline: pairing::Outline,
    /// The position in the lesson's main edition of each question of `learner`.
    #[serde(skip)]
    question_positions: Vec<usize>,
    #[serde(skip)]
    regrade: merged_files::Regrade,
}

impl GradedHandIn {
    fn is_of(&self, lesson: &LessonResults) -> bool {
        self.lesson.as_ref() == Some(&lesson.lesson)
    }

    fn has_flag(&self, kind: FlagKind) -> bool {
        self.flags.iter().any(|flag| flag.kind == kind)
    }

    /// Notes that the file's damage, if it has any, has cost no result.
    fn excuse_damage(&mut self) {
        for flag in &mut self.flags {
            if flag.kind == FlagKind::DamagedFile {
                flag.needs_attention = false;
                flag.leaves_work_ungraded = false;
            }
        }
    }
}

/// Something unusual about a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Flag {
    kind: FlagKind,
    why: String,
    /// Whether the grade may be wrong or unfair unless the teacher acts.
    needs_attention: bool,
    /// Whether some of the file's work couldn't be read or matched, so that its points may be too low.
    #[serde(skip)]
    leaves_work_ungraded: bool,
}

impl Flag {
    fn new(kind: FlagKind, why: impl Into<String>) -> Self {
        Self {
            kind,
            why: why.into(),
            needs_attention: true,
            leaves_work_ungraded: false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FlagKind {
    ChangedLesson,
    UnknownLesson,
    DamagedFile,
    IdenticalRecordings,
    SeveralAttempts,
    NoName,
    SameName,
    SeveralNames,
    NoHandIn,
    UnassignedLesson,
    OtherEdition,
    OtherSeed,
    UnconfirmedResults,
    GoalNeverHeld,
    NewerReplab,
}

impl FlagKind {
    fn label(self) -> &'static str {
        match self {
            Self::ChangedLesson => "changed lesson",
            Self::UnknownLesson => "unknown lesson",
            Self::DamagedFile => "damaged file",
            Self::IdenticalRecordings => "identical recordings",
            Self::SeveralAttempts => "several attempts",
            Self::NoName => "no name",
            Self::SameName => "same name",
            Self::SeveralNames => "several names",
            Self::NoHandIn => "no hand-in",
            Self::UnassignedLesson => "unassigned lesson",
            Self::OtherEdition => "other edition",
            Self::OtherSeed => "other seed",
            Self::UnconfirmedResults => "unconfirmed results",
            Self::GoalNeverHeld => "goal never held",
            Self::NewerReplab => "newer replab",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SkippedFile {
    pub file: String,
    /// What it is, and what to do about it.
    pub why: String,
    /// Whether a student's work may be in it, as in an archive or a damaged file.
    pub needs_attention: bool,
}
