//! Collects graded files into the results of a class: one row for each student, whose attempts are compared.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use replab_model::vocabulary::text::{clip_chars, count_with_noun, joined};
use replab_report::learner::QuestionReport;
use serde::Serialize;
use unicode_normalization::UnicodeNormalization as _;

use crate::submitter::{Submitter, is_placeholder_name};
use crate::{
    Flag, FlagKind, GradedHandIn, Grades, LessonResults, QuestionResults, ReplayedHandIn, SkippedFile, Student,
    TeacherLesson, students,
};

/// A flag names at most so many other files.
const NAMED_FILES: usize = 3;

/// Which of a student's hand-ins for one lesson counts. Those with a damaged file or a changed lesson count only if
/// there is no other, except with [`Self::Highest`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AttemptRule {
    /// The one that was started first.
    First,
    /// The one that was started last.
    #[default]
    Last,
    /// The one with the most points; of several, the first.
    Best,
    /// The same, even if its file is damaged or its lesson was changed.
    Highest,
}

impl AttemptRule {
    fn word(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Last => "last",
            Self::Best => "best",
            Self::Highest => "highest",
        }
    }
}

/// One file's result, before it is compared with the others.
#[derive(Clone, Debug, Default)]
pub struct GradedFile {
    /// The name that was typed.
    pub(super) student: String,
    pub(super) submitter: Option<Submitter>,
    started: Option<jiff::Timestamp>,
    identity: Vec<u8>,
    pub(super) result: GradedHandIn,
}

impl GradedFile {
    /// Evaluates a hand-in by the teacher's lesson, if that is known.
    pub fn new(file: String, played: &ReplayedHandIn, lesson: Option<&TeacherLesson>) -> Self {
        let student: String = played.hand_in.name.nfc().collect();
        let submitter = Submitter::from_path(&file);
        let (learner, change) = match lesson {
            Some(lesson) => {
                let (learner, change) = lesson.evaluate(played);
                (Some(learner), change)
            }
            None => (None, None),
        };

        let mut flags = Vec::new();
        let mut flag = |kind, why| flags.push(Flag { kind, why });
        if submitter.is_none() && is_placeholder_name(&student) {
            flag(
                FlagKind::NoName,
                format!("\"{student}\" is nobody's name: ask who sent this file"),
            );
        }
        if lesson.is_none() {
            let title = clip_chars(&played.script.title, 80);
            flag(
                FlagKind::UnknownLesson,
                format!("name the file of \"{title}\" with --lesson"),
            );
        }
        if let Some(change) = change {
            flag(FlagKind::ChangedLesson, change);
        }
        if let Some(why) = &played.damage {
            flag(
                FlagKind::DamagedFile,
                format!("{why}; graded up to {}", played.now.format_elapsed()),
            );
        }

        let result = GradedHandIn {
            file,
            lesson: lesson.map(|lesson| lesson.name.clone()),
            started: played.started.map(|at| at.to_string()).unwrap_or_default(),
            replab: played.version.clone(),
            counts: false,
            flags,
            learner,
        };

        Self {
            student,
            submitter,
            started: played.started,
            identity: played.identity.clone(),
            result,
        }
    }

    /// Flags a hand-in of a built-in lesson that the teacher didn't name.
    pub fn flag_as_unassigned(&mut self, lesson: &TeacherLesson) {
        let why = format!(
            "{} adds {} to everybody's maximum. If you assigned it, name it with --lesson; otherwise remove this file",
            lesson.name,
            count_with_noun(lesson.max_points().into(), "point")
        );
        self.add_flag(FlagKind::UnassignedLesson, why);
    }

    pub(super) fn add_flag(&mut self, kind: FlagKind, why: impl Into<String>) {
        self.result.flags.push(Flag { kind, why: why.into() });
    }

    pub(super) fn has_flag(&self, kind: FlagKind) -> bool {
        self.result.flags.iter().any(|flag| flag.kind == kind)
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

impl Grades {
    /// The results of these files, with a column for each of these lessons.
    pub fn new(
        lessons: &[&TeacherLesson],
        mut files: Vec<GradedFile>,
        skipped: Vec<SkippedFile>,
        attempt: AttemptRule,
    ) -> Self {
        files.sort_by(|a, b| (a.started, &a.result.file).cmp(&(b.started, &b.result.file)));
        flag_identical_recordings(&mut files);
        for lesson in lessons {
            flag_other_editions(&mut files, lesson);
        }

        let mut students = students::collect(files, &skipped);
        for student in &mut students {
            for lesson in lessons {
                student.points += choose_attempt(student, &lesson.name, attempt);
            }
        }

        let results = |lesson: &&TeacherLesson| LessonResults {
            lesson: lesson.name.clone(),
            title: lesson.scenario.script.title.clone(),
            fingerprint: lesson.fingerprint.clone(),
            max_points: lesson.max_points(),
            questions: question_results(&students, &lesson.name),
        };
        let lessons: Vec<LessonResults> = lessons.iter().map(results).collect();
        let max_points = lessons.iter().map(|lesson| lesson.max_points).sum();
        Self {
            replab_grades: 1,
            attempt,
            max_points,
            lessons,
            students,
            skipped,
        }
    }
}

/// Flags the hand-ins of a built-in lesson whose edition has another maximum than the lesson's column.
fn flag_other_editions(files: &mut [GradedFile], column: &TeacherLesson) {
    let maximum = column.max_points();
    for file in files {
        if column.is_built_in()
            && file.result.lesson.as_ref() == Some(&column.name)
            && let Some(learner) = &file.result.learner
            && learner.max_points != maximum
        {
            let why = format!(
                "in this student's release, the lesson's maximum is {}, not {maximum}",
                learner.max_points
            );
            file.add_flag(FlagKind::OtherEdition, why);
        }
    }
}

fn flag_identical_recordings(files: &mut [GradedFile]) {
    let mut groups: BTreeMap<Vec<u8>, Vec<usize>> = BTreeMap::new();
    for (at, file) in files.iter().enumerate() {
        groups.entry(file.identity.clone()).or_default().push(at);
    }

    for group in groups.values().filter(|group| group.len() > 1) {
        for at in group {
            let others = group.iter().filter(|other| *other != at).take(NAMED_FILES);
            let others = others.map(|other| format!("{} ({})", files[*other].result.file, files[*other].student));
            let mut why = format!("the same run as {}", joined(others, ", "));
            if group.len() - 1 > NAMED_FILES {
                why += &format!(" and {} more", group.len() - 1 - NAMED_FILES);
            }

            files[*at].result.flags.push(Flag {
                kind: FlagKind::IdenticalRecordings,
                why,
            });
        }
    }
}

/// Marks the hand-in that counts for a lesson, and returns its points.
fn choose_attempt(student: &mut Student, lesson: &str, rule: AttemptRule) -> u32 {
    let points = |hand_in: &GradedHandIn| hand_in.learner.as_ref().map_or(0, |learner| learner.points);
    let is_intact = |hand_in: &GradedHandIn| {
        !hand_in
            .flags
            .iter()
            .any(|flag| matches!(flag.kind, FlagKind::DamagedFile | FlagKind::ChangedLesson))
    };

    let attempts: Vec<&mut GradedHandIn> = student
        .hand_ins
        .iter_mut()
        .filter(|hand_in| hand_in.lesson.as_deref() == Some(lesson))
        .collect();
    let all_points: Vec<u32> = attempts.iter().map(|hand_in| points(hand_in)).collect();

    let chosen = attempts.into_iter().enumerate().max_by_key(|(number, hand_in)| {
        let rank = match rule {
            AttemptRule::First => 0,
            AttemptRule::Last => *number,
            AttemptRule::Best | AttemptRule::Highest => all_points[*number] as usize,
        };
        let is_preferred = rule == AttemptRule::Highest || is_intact(hand_in);
        (is_preferred, rank, Reverse(*number))
    });
    let Some((number, chosen)) = chosen else { return 0 };
    chosen.counts = true;

    if all_points.len() > 1 {
        let all = joined(&all_points, ", ");
        let rule = rule.word();
        let why = format!(
            "their points are {all}; attempt {} counts (--attempt {rule})",
            number + 1
        );
        chosen.flags.push(Flag {
            kind: FlagKind::SeveralAttempts,
            why,
        });
    }

    all_points[number]
}

fn question_results(students: &[Student], lesson: &str) -> Vec<QuestionResults> {
    /// How many answered a question, and how often each wrong choice was given.
    type Tally<'a> = (usize, BTreeMap<&'a str, usize>);
    let mut answers: BTreeMap<(usize, &str), Tally> = BTreeMap::new();
    for student in students {
        for (number, question) in first_answers(student, lesson) {
            let (answered, wrong) = answers.entry((number, question.question.as_str())).or_default();
            *answered += 1;
            if !question.right {
                let answer = question.first_answer.as_deref().unwrap_or_default();
                *wrong.entry(answer).or_default() += 1;
            }
        }
    }

    let results = answers
        .into_iter()
        .map(|((_, question), (answered, wrong))| QuestionResults {
            question: question.to_owned(),
            answered,
            wrong: wrong.values().sum(),
            common_wrong_answer: wrong
                .into_iter()
                .max_by_key(|(_, count)| *count)
                .map(|(answer, _)| answer.to_owned()),
        });
    let mut results: Vec<QuestionResults> = results.collect();

    // The highest share of wrong answers comes first. Multiplying crosswise compares the shares without a division.
    results.sort_by(|a, b| (b.wrong * a.answered).cmp(&(a.wrong * b.answered)));
    results
}

/// Each question that the student has answered, by its number, from the first hand-in with an answer. In later attempts
/// the student knew the right answer.
fn first_answers<'a>(student: &'a Student, lesson: &str) -> BTreeMap<usize, &'a QuestionReport> {
    let attempts = student
        .hand_ins
        .iter()
        .filter(|hand_in| hand_in.lesson.as_deref() == Some(lesson));
    let mut answers = BTreeMap::new();
    for learner in attempts.filter_map(|hand_in| hand_in.learner.as_ref()) {
        for (number, question) in learner.questions.iter().enumerate() {
            if question.first_answer.is_some() && !question.skipped {
                answers.entry(number).or_insert(question);
            }
        }
    }
    answers
}
