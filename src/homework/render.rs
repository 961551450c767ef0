//! The results of a class as text for a terminal, as CSV and as HTML.

use std::iter::once;

use replab_model::cluster::journal::Tone;
use replab_model::lessons::script::Solver;
use replab_model::vocabulary::text::{count_with_noun, escape_control_chars, joined};
use replab_report::html;
use replab_report::learner::format_time;
use replab_report::markup::Markup;
use replab_report::sections::{ReportDocument, ReportRow, section};
use unicode_width::UnicodeWidthStr as _;

use crate::{Flag, GradedHandIn, Grades, LessonResults, QuestionResults, Student};

/// The terminal lists so many of the files that are plainly no hand-ins.
const LISTED_STRAY_FILES: usize = 5;

fn table_head(grades: &Grades) -> Vec<String> {
    let lessons = grades.lessons.iter().map(|lesson| lesson.lesson.clone());
    once("Student".to_owned())
        .chain(lessons)
        .chain(["Total".to_owned()])
        .collect()
}

fn table_row(grades: &Grades, student: &Student) -> Vec<String> {
    let cells = grades
        .lessons
        .iter()
        .map(|lesson| result_cell(student.result_for(&lesson.lesson)));
    let mark = if flags(student).next().is_some() { " !" } else { "" };
    once(student.label())
        .chain(cells)
        .chain([format!("{}/{}{mark}", student.points, grades.max_points)])
        .collect()
}

/// "1/3 (2 hints, 1 task by the lab)".
fn result_cell(result: Option<&GradedHandIn>) -> String {
    let Some(learner) = result.and_then(|result| result.learner.as_ref()) else {
        return "-".to_owned();
    };

    let mut notes = Vec::new();
    if learner.hints > 0 {
        notes.push(count_with_noun(learner.hints as u64, "hint"));
    }

    let by_lab = learner.count_tasks_solved_by(Solver::Lab);
    if by_lab > 0 {
        notes.push(format!("{} by the lab", count_with_noun(by_lab as u64, "task")));
    }

    let given_up = learner.tasks.iter().filter(|task| task.given_up).count();
    if given_up > 0 {
        notes.push(format!("{} given up", count_with_noun(given_up as u64, "task")));
    }

    if !learner.finished {
        notes.push("not finished".to_owned());
    }

    let points = format!("{}/{}", learner.points, learner.max_points);
    if notes.is_empty() {
        points
    } else {
        format!("{points} ({})", notes.join(", "))
    }
}

/// The path and the flags of each of a student's files.
fn files(student: &Student) -> impl Iterator<Item = (&str, &Vec<Flag>)> {
    let hand_ins = student
        .hand_ins
        .iter()
        .map(|hand_in| (hand_in.file.as_str(), &hand_in.flags));
    hand_ins.chain(
        student
            .ungraded
            .iter()
            .map(|upload| (upload.file.as_str(), &upload.flags)),
    )
}

/// Each of a student's flags, with the path of its file.
fn flags(student: &Student) -> impl Iterator<Item = (&str, &Flag)> {
    files(student).flat_map(|(file, flags)| flags.iter().map(move |flag| (file, flag)))
}

fn questions(grades: &Grades) -> impl Iterator<Item = (&LessonResults, &QuestionResults)> {
    grades
        .lessons
        .iter()
        .flat_map(|lesson| lesson.questions.iter().map(move |question| (lesson, question)))
}

fn is_mostly_wrong(question: &QuestionResults) -> bool {
    question.wrong * 2 > question.answered
}

fn summary(grades: &Grades) -> String {
    let hand_ins = grades.students.iter().flat_map(|student| &student.hand_ins);
    format!(
        "{} of {}, {} flagged; {} not graded",
        count_with_noun(hand_ins.count() as u64, "hand-in"),
        count_with_noun(grades.students.len() as u64, "student"),
        grades
            .students
            .iter()
            .flat_map(files)
            .filter(|(_, flags)| !flags.is_empty())
            .count(),
        count_with_noun(grades.skipped.len() as u64, "file")
    )
}

/// The table, the questions that most got wrong, the flags and the skipped files. Safe for a terminal.
pub fn render_text(grades: &Grades) -> String {
    let mut text = String::new();
    if !grades.students.is_empty() {
        text += &text_table(grades);
    }

    let lists = [
        ("Questions that most got wrong", mostly_wrong_question_lines(grades)),
        ("Flags (!)", flag_lines(grades)),
        ("Not graded", skipped_file_lines(grades)),
    ];

    for (heading, lines) in lists.iter().filter(|(_, lines)| !lines.is_empty()) {
        text += &format!("\n{heading}\n");
        text.extend(lines.iter().map(|line| format!("  {}\n", escape_control_chars(line))));
    }

    format!("{text}\n{}\n", summary(grades)).trim_start().to_owned()
}

/// The table of points, with aligned columns.
fn text_table(grades: &Grades) -> String {
    let rows = once(table_head(grades)).chain(grades.students.iter().map(|student| table_row(grades, student)));
    let rows: Vec<Vec<String>> = rows
        .map(|row| row.iter().map(|cell| escape_control_chars(cell)).collect())
        .collect();
    let widths: Vec<usize> = (0..rows[0].len())
        .map(|column| rows.iter().map(|row| row[column].width()).max().unwrap_or(0))
        .collect();

    let mut text = String::new();
    for row in &rows {
        let padded = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell}{}", " ".repeat(width - cell.width())));
        text += &format!("{}\n", joined(padded, "  ").trim_end());
    }
    text
}

fn mostly_wrong_question_lines(grades: &Grades) -> Vec<String> {
    let mut lines = Vec::new();
    for (lesson, results) in questions(grades).filter(|(_, results)| is_mostly_wrong(results)) {
        let answer = results.common_wrong_answer.as_deref().unwrap_or_default();
        lines.push(format!(
            "{}: {} {} of {} wrong, most often \"{answer}\"",
            lesson.lesson, results.question, results.wrong, results.answered
        ));
    }
    lines
}

fn flag_lines(grades: &Grades) -> Vec<String> {
    let mut lines = Vec::new();
    for student in &grades.students {
        for (file, flag) in flags(student) {
            lines.push(format!(
                "{}, {}: {}: {}",
                student.label(),
                file,
                flag.kind.label(),
                flag.why
            ));
        }
    }
    lines
}

/// All skipped files that need attention, and the first few of the others.
fn skipped_file_lines(grades: &Grades) -> Vec<String> {
    let (urgent, stray): (Vec<_>, Vec<_>) = grades.skipped.iter().partition(|file| file.needs_attention);
    let listed = urgent.iter().chain(stray.iter().take(LISTED_STRAY_FILES));
    let mut lines: Vec<String> = listed.map(|file| format!("{}: {}", file.file, file.why)).collect();

    let unlisted = stray.len().saturating_sub(LISTED_STRAY_FILES);
    if unlisted > 0 {
        lines.push(format!("and {unlisted} more; the HTML and JSON reports list them"));
    }
    lines
}

/// One row for each student, as RFC 4180 has it. Excel needs the byte order mark to read UTF-8, and would take "2/3"
/// for a date.
pub fn render_csv(grades: &Grades, separator: char) -> String {
    let rows = once(csv_head(grades)).chain(grades.students.iter().map(|student| csv_row(grades, student)));

    let mut text = "\u{feff}".to_owned();
    for cells in rows {
        text += &cells.join(&separator.to_string());
        text += "\r\n";
    }
    text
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
    names.iter().map(|name| csv_text(name)).collect()
}

fn csv_row(grades: &Grades, student: &Student) -> Vec<String> {
    let mut cells = vec![csv_text(&student.name)];
    for lesson in &grades.lessons {
        let learner = student
            .result_for(&lesson.lesson)
            .and_then(|hand_in| hand_in.learner.as_ref());
        let results = learner.map(|learner| {
            let finished = if learner.finished { "yes" } else { "no" };
            [
                learner.points.to_string(),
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
    cells.extend([
        student.points.to_string(),
        csv_text(&flagged),
        csv_text(&files),
        csv_text(student.platform_name.as_deref().unwrap_or_default()),
        csv_text(student.platform_id.as_deref().unwrap_or_default()),
    ]);
    cells
}

/// A quoted cell that a spreadsheet takes as text: an apostrophe precedes what would be a formula, a date, or a number
/// that loses digits. A spreadsheet that expects the other separator splits the cell there, so each part is guarded.
fn csv_text(text: &str) -> String {
    let text = escape_control_chars(text);
    let is_plain_number = text.len() <= 11 && !text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_numeric = text.starts_with(|c: char| c.is_ascii_digit()) && !text.contains(char::is_alphabetic);
    let guarded = text.split_inclusive([',', ';']).map(|part| {
        let is_formula = part
            .trim_start_matches([' ', '"'])
            .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        format!("{}{part}", if is_formula { "'" } else { "" })
    });
    let prefix = if is_numeric && !is_plain_number { "'" } else { "" };
    format!("\"{prefix}{}\"", guarded.collect::<String>().replace('"', "\"\""))
}

/// A self-contained page: the table, all questions, the flags, and what each student did.
pub fn render_html(grades: &Grades) -> String {
    let is_flagged = |student: &Student| flags(student).next().is_some();
    let needs_attention =
        grades.students.iter().any(is_flagged) || grades.skipped.iter().any(|file| file.needs_attention);
    let tone = |is_marked: bool| if is_marked { Tone::Warn } else { Tone::Plain };
    let describe = |lesson: &LessonResults| {
        format!(
            "{}: {} (fingerprint {})",
            lesson.lesson, lesson.title, lesson.fingerprint
        )
    };
    let sheet = ReportDocument {
        title: "Grades".to_owned(),
        learner: None,
        verdict: (tone(needs_attention), summary(grades)),
        findings: grades.lessons.iter().map(describe).collect(),
        sections: Vec::new(),
    };
    let mut page = html::start_page(&sheet, "");

    let rows = grades
        .students
        .iter()
        .map(|student| ReportRow::new(tone(is_flagged(student)), table_row(grades, student)));
    let mut table = section("Points", &[], rows);
    table.head = table_head(grades);

    let questions = questions(grades).map(|(lesson, results)| {
        let cells = [
            lesson.lesson.clone(),
            results.question.clone(),
            format!("{} of {}", results.wrong, results.answered),
            results.common_wrong_answer.clone().unwrap_or_default(),
        ];
        ReportRow::new(tone(is_mostly_wrong(results)), cells)
    });

    let mut flagged = Vec::new();
    for student in &grades.students {
        let label = student.label();
        for (file, flag) in flags(student) {
            let cells = [label.as_str(), file, flag.kind.label(), flag.why.as_str()];
            flagged.push(ReportRow::new(Tone::Warn, cells));
        }
    }

    let skipped = grades
        .skipped
        .iter()
        .map(|file| ReportRow::new(tone(file.needs_attention), [&file.file, &file.why]));

    let sections = [
        table,
        section(
            "Questions",
            &["Lesson", "Question", "Wrong", "Most common wrong answer"],
            questions,
        ),
        section("Flags (!)", &["Student", "File", "Flag", "Why"], flagged.into_iter()),
        section("Not graded", &["File", "Why"], skipped),
    ];
    for section in sections.iter().filter(|section| !section.rows.is_empty()) {
        html::write_section_table(&mut page, section);
    }

    page.text_element("h2", &[], "Each hand-in");
    for student in &grades.students {
        for hand_in in &student.hand_ins {
            write_hand_in(&mut page, &student.label(), hand_in);
        }
    }
    page.finish()
}

/// Adds a collapsed section with what the student did in one hand-in, unless its lesson is unknown.
fn write_hand_in(page: &mut Markup, student: &str, hand_in: &GradedHandIn) {
    let Some(lesson) = &hand_in.lesson else { return };
    let Some(learner) = &hand_in.learner else { return };

    let note = if hand_in.counts {
        ""
    } else {
        "; this attempt doesn't count"
    };
    let summary = format!("{student}, {lesson}: {}{note}", result_cell(Some(hand_in)));
    page.open("details", &[]).text_element("summary", &[], &summary);

    let origin = format!(
        "{}, started {}, time {}",
        hand_in.file,
        hand_in.started,
        format_time(learner.ms)
    );
    page.text_element("p", &[], &origin);
    for section in learner.sections() {
        html::write_section_table(page, &section);
    }
    page.close();
}
