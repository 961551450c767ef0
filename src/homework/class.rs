//! Collects graded files into the results of a class: one row for each student, whose attempts are compared.

use std::collections::BTreeMap;

use replab_model::lessons::script::Drill;
use replab_model::vocabulary::text::{clip_chars, joined};
use replab_report::learner::QuestionReport;
use replab_scenario::course::DueDate;
use unicode_normalization::UnicodeNormalization as _;

use crate::submitter::{Submitter, is_placeholder_name};
use crate::{
    Assignment, AttemptPart, Flag, FlagKind, GradedHandIn, Grades, GradingRules, LessonResults, QuestionResults,
    ReplayedHandIn, SkippedFile, Student, TeacherLesson, login_of_seat, scores, students,
};

/// A flag names at most so many other files.
const NAMED_FILES: usize = 3;

/// One file's result, before it is compared with the others.
#[derive(Clone, Debug, Default)]
pub struct GradedFile {
    /// The name that was typed.
    pub student: String,
    pub(super) submitter: Option<Submitter>,
    identity: Vec<u8>,
    pub result: GradedHandIn,
}

impl GradedFile {
    /// Evaluates a hand-in by the teacher's lesson, if that is known.
    pub fn new(file: String, played: &ReplayedHandIn, lesson: Option<&TeacherLesson>) -> Self {
        let student: String = played.hand_in.name.nfc().collect();
        let submitter = Submitter::from_path(&file);
        let (learner, outcomes, change) = match lesson.map(|lesson| lesson.evaluate(played)) {
            Some(evaluation) => (Some(evaluation.learner), evaluation.outcomes, evaluation.change),
            None => (None, Vec::new(), None),
        };
        let part = AttemptPart {
            first_lab: played.first_lab.clone(),
            is_resumed: played.is_resumed,
            started: played.started,
            work_began: played.work_began.map(|at| played.time_of(at)),
            is_intact: played.damage.is_none() && change.as_ref().is_none_or(|flag| !flag.needs_attention),
            outcomes,
        };

        let mut flags = Vec::new();
        let mut flag = |kind, why: String| flags.push(Flag::new(kind, why));
        if submitter.is_none() && is_placeholder_name(&student) {
            flag(
                FlagKind::NoName,
                format!("\"{student}\" is not a real name: ask who sent this file"),
            );
        }
        if lesson.is_none() {
            let title = clip_chars(&played.script.title, 80);
            flag(
                FlagKind::UnknownLesson,
                format!("pass the file for \"{title}\" with --lesson"),
            );
        }
        flags.extend(change);
        if let Some(why) = &played.damage {
            let why = format!("{why}; graded up to {}", played.now.format_elapsed());
            flags.push(Flag::new(FlagKind::DamagedFile, why));
        }

        let mut result = GradedHandIn {
            file,
            lesson: lesson.map(|lesson| lesson.name.clone()),
            started: played.started.map(|at| at.to_string()).unwrap_or_default(),
            replab: played.version.clone(),
            counts: false,
            flags,
            points_on_time: learner.as_ref().map_or(0, |learner| learner.points),
            learner,
            part,
        };
        // A seat writes each result at once, and no upload can have cut its file off.
        if played.is_unclosed && login_of_seat(&result.file).is_some() {
            result.excuse_damage();
        }

        Self {
            student,
            submitter,
            identity: played.identity.clone(),
            result,
        }
    }

    /// Flags a drill that was played with another fault than the assigned one.
    pub fn check_seed(&mut self, assignment: &Assignment, played: &ReplayedHandIn) {
        if let (Some(seed), Some(drill)) = (assignment.seed, &played.script.drill) {
            let variant_of = |seed| Drill::index_for_seed(seed, drill.variants.len());
            if variant_of(seed) != variant_of(drill.seed) {
                let why = format!("it was played with seed {}, but the course uses {seed}", drill.seed);
                self.add_flag(FlagKind::OtherSeed, why);
            }
        }
    }

    /// Flags a hand-in of a built-in lesson that the teacher didn't name.
    pub fn flag_as_unassigned(&mut self, lesson: &TeacherLesson) {
        let why = format!(
            "{} doesn't count towards the total. If you assigned it, name it with --lesson or in the course",
            lesson.name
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
        rules: &GradingRules,
    ) -> Self {
        files.sort_by(|a, b| (a.result.part.started, &a.result.file).cmp(&(b.result.part.started, &b.result.file)));
        flag_identical_recordings(&mut files);
        for lesson in lessons {
            flag_other_editions(&mut files, lesson);
        }

        let mut students = students::collect(files, &skipped, &rules.enrolled);
        for extension in &rules.extensions {
            for student in students
                .iter_mut()
                .filter(|student| student.is_called(&extension.student))
            {
                student
                    .extensions
                    .insert(extension.part.clone(), extension.due.timestamp());
            }
        }

        let lessons: Vec<LessonResults> = lessons
            .iter()
            .map(|lesson| score_lesson(lesson, &mut students, rules))
            .collect();
        let assigned = lessons.iter().filter(|lesson| lesson.assigned);
        Self {
            replab_grades: 1,
            attempt: rules.attempt,
            max_points: lessons.iter().map(|lesson| lesson.max_points).sum(),
            max_points_assigned: assigned.map(|lesson| lesson.max_points).sum(),
            lessons,
            students,
            skipped,
        }
    }
}

/// Adds a lesson's points to each student, and returns its column.
fn score_lesson(lesson: &TeacherLesson, students: &mut [Student], rules: &GradingRules) -> LessonResults {
    let assignment = rules.assignments.get(&lesson.name);
    let column = LessonResults {
        lesson: lesson.name.clone(),
        title: lesson.scenario.script.title.clone(),
        fingerprint: lesson.fingerprint.clone(),
        max_points: lesson.max_points(),
        assigned: assignment.is_some() || rules.assignments.is_empty(),
        part: assignment.and_then(|terms| terms.part.clone()),
        due: assignment.and_then(|terms| terms.due.as_ref()).map(DueDate::timestamp),
        questions: question_results(students, &lesson.name),
    };

    for student in students {
        let due = student.due_date(&column);
        let Some(score) = scores::score_and_mark(student, &lesson.name, due, rules.attempt) else {
            continue;
        };
        student.points += score.points;
        if column.assigned {
            student.points_on_time += score.points_on_time;
            student.points_late += score.points_late;
        }
        student.scores.push(score);
    }
    column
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

            files[*at].add_flag(FlagKind::IdenticalRecordings, why);
        }
    }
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
