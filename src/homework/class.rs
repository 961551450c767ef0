//! Collects graded files into the results of a class: one row for each student, whose attempts are compared.

use std::collections::BTreeMap;

use replab_data::text::joined;
use replab_report::learner::QuestionReport;
use replab_scenario::course::DueDate;

use crate::assignment::Assignment;
use crate::evaluation::EditionSummary;
use crate::{
    Flag, FlagKind, GradedFile, Grades, GradingRules, LessonResults, Lessons, QuestionResults, SkippedFile, Student,
    extensions, scores, students, withheld,
};

/// A flag names at most so many other files.
const NAMED_FILES: usize = 3;

impl Grades {
    /// The results of these files, with a column for each of these lessons and for any other that was played.
    pub fn new(lessons: &Lessons, mut files: Vec<GradedFile>, skipped: Vec<SkippedFile>, rules: &GradingRules) -> Self {
        files.sort_by(|a, b| (a.result.part.started, &a.result.file).cmp(&(b.result.part.started, &b.result.file)));
        flag_identical_recordings(&mut files);
        let mut lessons = columns(lessons, &files);
        for lesson in &lessons {
            handle_other_editions(&mut files, lesson, rules);
        }

        let mut students = students::collect(files, &skipped, &rules.enrolled);
        let unclear_extensions = extensions::grant(&mut students, &lessons, &rules.extensions);

        for lesson in &mut lessons {
            lesson.questions = question_results(&students, &lesson.lesson);
            score_lesson(lesson, &mut students, rules);
        }
        let assigned = lessons.iter().filter(|lesson| lesson.assigned);
        let mut grades = Self {
            replab_grades: 1,
            attempt: rules.attempt,
            scale_editions: rules.scales_editions,
            max_points: lessons.iter().map(|lesson| lesson.max_points).sum(),
            max_points_assigned: assigned.map(|lesson| lesson.max_points).sum(),
            lessons,
            students,
            skipped,
            unclear_extensions,
        };
        withheld::withhold_uncertain_grades(&mut grades, rules.now);
        grades
    }
}

/// The named lessons, and then the others that were played.
fn columns(Lessons(named): &Lessons, files: &[GradedFile]) -> Vec<LessonResults> {
    let mut played: BTreeMap<&str, &EditionSummary> = BTreeMap::new();
    for file in files {
        if let Some(lesson) = &file.result.lesson {
            let greatest = played.entry(lesson).or_insert(&file.edition);
            *greatest = (*greatest).max(&file.edition);
        }
    }

    let mut columns = Vec::new();
    for lesson in named {
        let main = EditionSummary::of(lesson.main());
        let edition = played.remove(lesson.name.as_str()).unwrap_or(&main);
        columns.push(column(&lesson.name, edition, lesson.assignment.as_ref()));
    }

    // If the teacher has named no lesson, all of them count.
    let assignment = named.is_empty().then(Assignment::default);
    for (name, edition) in played {
        columns.push(column(name, edition, assignment.as_ref()));
    }
    columns
}

fn column(name: &str, edition: &EditionSummary, assignment: Option<&Assignment>) -> LessonResults {
    LessonResults {
        lesson: name.to_owned(),
        title: edition.title.clone(),
        fingerprint: edition.fingerprint.clone(),
        max_points: edition.max_points,
        assigned: assignment.is_some(),
        part: assignment.and_then(|terms| terms.part.clone()),
        due: assignment.and_then(|terms| terms.due.as_ref()).map(DueDate::timestamp),
        questions: Vec::new(),
    }
}

/// Adds a lesson's points to each student.
fn score_lesson(column: &LessonResults, students: &mut [Student], rules: &GradingRules) {
    for student in students {
        let due = student.due_date(column);
        let Some(score) = scores::score_and_mark(student, &column.lesson, due, rules.attempt) else {
            continue;
        };
        student.points += score.points;
        if column.assigned {
            student.points_on_time += score.points_on_time;
            student.points_late += score.points_late;
        }
        student.scores.push(score);
    }
}

/// Flags the hand-ins whose edition has a lower maximum than the lesson's column, and scales them unless the teacher
/// wants the raw points.
fn handle_other_editions(files: &mut [GradedFile], column: &LessonResults, rules: &GradingRules) {
    let maximum = column.max_points;
    for file in files {
        let part = &mut file.result.part;
        let own = part.max_points;
        if file.result.lesson.as_ref() != Some(&column.lesson) || own == maximum {
            continue;
        }

        if rules.scales_editions {
            part.scale_to(maximum);
        }
        let is_scaled = part.scaled_max_points.is_some();
        let effect = if is_scaled { "are scaled" } else { "are not scaled" };
        let why =
            format!("in this student's edition, the lesson's maximum is {own}, not {maximum}; the points {effect}");
        file.result.flags.push(Flag {
            needs_attention: !is_scaled,
            ..Flag::new(FlagKind::OtherEdition, why)
        });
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
    for hand_in in attempts {
        let questions = hand_in.learner.iter().flat_map(|learner| &learner.questions);
        for (&number, question) in hand_in.question_positions.iter().zip(questions) {
            if question.first_answer.is_some() && !question.skipped {
                answers.entry(number).or_insert(question);
            }
        }
    }
    answers
}
