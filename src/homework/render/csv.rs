//! The results of a class as CSV: in full for a spreadsheet, and as points for a course platform's gradebook.

use std::iter::once;

use csv::{Terminator, WriterBuilder};
use replab_cluster::decisions::step_record::Solver;
use replab_data::escape_control_chars;
use replab_data::text::joined;

use super::{files, flags};
use crate::{Grades, LessonResults, Student};

/// Canvas requires these first columns. Moodle lets the teacher choose among any.
const GRADEBOOK_HEAD: [&str; 4] = ["Student", "ID", "SIS Login ID", "Section"];

/// The points earned on time, with a column for each assigned part of the course, or for each lesson outside a course.
/// It has no row of maximum points, because Moodle would take that for an unknown student.
pub fn render_gradebook(grades: &Grades, now: jiff::Timestamp) -> String {
    let mut assigned: Vec<&LessonResults> = grades.lessons.iter().filter(|lesson| lesson.assigned).collect();
    // The files of `--lesson` come first, wherever the course has them.
    assigned.sort_by_key(|lesson| grades.lessons.iter().rposition(|other| other.part == lesson.part));
    let columns = || assigned.chunk_by(|a, b| a.part.is_some() && a.part == b.part);

    let mut head = GRADEBOOK_HEAD.map(str::to_owned).to_vec();
    head.extend(columns().map(|lessons| without_formulas(lessons[0].part.as_ref().unwrap_or(&lessons[0].lesson))));

    let rows = grades.students.iter().map(|student| {
        let mut cells = vec![
            without_formulas(&unique_name(grades, student)),
            canvas_id(grades, student).unwrap_or_default().to_owned(),
            without_formulas(login_of(student)),
            String::new(),
        ];
        cells.extend(columns().map(|lessons| gradebook_cell(student, lessons, now)));
        cells
    });
    write_rows(once(head).chain(rows), b',')
}

fn write_rows(rows: impl Iterator<Item = Vec<String>>, separator: u8) -> String {
    let mut format = WriterBuilder::new();
    let mut writer = format
        .delimiter(separator)
        .terminator(Terminator::CRLF)
        .from_writer(Vec::new());
    for cells in rows {
        writer.write_record(cells).expect("every row has the head's columns");
    }
    let bytes = writer.into_inner().expect("writing to memory can't fail");
    String::from_utf8(bytes).expect("the cells are text")
}

fn login_of(student: &Student) -> &str {
    student.platform_name.as_ref().unwrap_or(&student.name)
}

/// The login, with the platform's ID if a classmate has the same one.
fn unique_name(grades: &Grades, student: &Student) -> String {
    let login = login_of(student);
    let namesakes = grades.students.iter().filter(|other| login_of(other) == login);
    match &student.platform_id {
        Some(id) if namesakes.count() > 1 => format!("{login} ({id})"),
        _ => login.to_owned(),
    }
}

/// Canvas trusts this column more than the name, so an ID that several rows share is left out.
fn canvas_id<'a>(grades: &Grades, student: &'a Student) -> Option<&'a str> {
    let rows = grades
        .students
        .iter()
        .filter(|other| other.platform_id == student.platform_id);
    if student.has_canvas_id && rows.count() == 1 {
        student.platform_id.as_deref()
    } else {
        None
    }
}

/// Empty if a grade is withheld, or if the student hasn't begun a course's part and still has time, because any number
/// would be posted as a grade.
fn gradebook_cell(student: &Student, lessons: &[&LessonResults], now: jiff::Timestamp) -> String {
    let has_time = lessons[0].part.is_some() && student.due_date(lessons[0]).is_none_or(|due| due > now);
    let has_begun = student.hand_ins.iter().any(|hand_in| {
        let is_in_part = lessons
            .iter()
            .any(|lesson| hand_in.lesson.as_ref() == Some(&lesson.lesson));
        is_in_part && hand_in.part.work_began.is_some()
    });
    let is_withheld = lessons.iter().any(|lesson| student.is_withheld(lesson));
    if is_withheld || (has_time && !has_begun) {
        return String::new();
    }

    let scores = lessons.iter().filter_map(|lesson| student.score_in(&lesson.lesson));
    scores.map(|score| score.points_on_time).sum::<u32>().to_string()
}

/// One row for each student, as RFC 4180 has it. Excel needs the byte order mark to read UTF-8, and would take "2/3"
/// for a date.
pub fn render_csv(grades: &Grades, separator: u8) -> String {
    let rows = once(csv_head(grades)).chain(grades.students.iter().map(|student| csv_row(grades, student)));
    format!("\u{feff}{}", write_rows(rows, separator))
}

fn csv_head(grades: &Grades) -> Vec<String> {
    let mut names = vec!["Student".to_owned()];
    for LessonResults { lesson, max_points, .. } in &grades.lessons {
        let points = format!("points (of {max_points})");
        for column in [points.as_str(), "hints", "tasks by the lab", "finished"] {
            names.push(format!("{lesson}: {column}"));
        }
    }

    names.push(format!("Total (of {})", grades.max_points));
    names.extend(["Flags", "Files", "Platform name", "Platform ID"].map(str::to_owned));

    // Teachers' formulas refer to the positions of the columns above.
    names.push(format!("Assigned, on time (of {})", grades.max_points_assigned));
    names.push("Assigned, late".to_owned());
    names.iter().map(|name| csv_text(name)).collect()
}

fn csv_row(grades: &Grades, student: &Student) -> Vec<String> {
    let mut cells = vec![csv_text(&student.name)];
    for lesson in &grades.lessons {
        let learner = student
            .result_for(&lesson.lesson)
            .and_then(|hand_in| hand_in.learner.as_ref());
        let results = learner.map(|learner| {
            let score = student.score_in(&lesson.lesson);
            let finished = if score.is_some_and(|score| score.finished) {
                "yes"
            } else {
                "no"
            };
            [
                score.map_or(0, |score| score.points).to_string(),
                learner.hints.to_string(),
                learner.count_tasks_solved_by(Solver::Lab).to_string(),
                finished.to_owned(),
            ]
        });
        // Without a hand-in, the lesson's four cells are empty.
        cells.extend(results.unwrap_or_default());
    }

    let flagged = joined(flags(student).map(|(_, flag)| flag.kind.label()), " | ");
    let files = joined(files(student).map(|(file, _)| file), " | ");
    let grade = if student.withheld.is_empty() {
        student.points_on_time.to_string()
    } else {
        String::new()
    };
    cells.extend([
        student.points.to_string(),
        csv_text(&flagged),
        csv_text(&files),
        csv_text(student.platform_name.as_deref().unwrap_or_default()),
        csv_text(student.platform_id.as_deref().unwrap_or_default()),
        grade,
        student.points_late.to_string(),
    ]);
    cells
}

/// A cell that a spreadsheet takes as text: an apostrophe precedes what would be a formula, a date, or a number
/// that loses digits.
fn csv_text(text: &str) -> String {
    let is_plain_number = text.len() <= 11 && !text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_numeric = text.starts_with(|c: char| c.is_ascii_digit()) && !text.contains(char::is_alphabetic);
    let prefix = if is_numeric && !is_plain_number { "'" } else { "" };
    without_formulas(&format!("{prefix}{text}"))
}

/// A spreadsheet that expects the other separator splits the cell there, so each part is guarded.
fn without_formulas(text: &str) -> String {
    let text = escape_control_chars(text);
    let guarded = text.split_inclusive([',', ';']).map(|part| {
        let is_formula = part
            .trim_start_matches([' ', '"'])
            .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        format!("{}{part}", if is_formula { "'" } else { "" })
    });
    guarded.collect()
}
