//! The results of a class as text for a terminal, as CSV and as HTML.

use std::iter::once;

use unicode_width::UnicodeWidthStr as _;

use crate::homework::{Flag, GradedHandIn, Grades, LessonResults, QuestionResults, Student};
use crate::model::basics::text::{count_with_noun, escape_control_chars, joined};
use crate::model::lab::journal::Tone;
use crate::model::lessons::script::Solver;
use crate::report::html;
use crate::report::learner::format_time;
use crate::report::markup::Markup;
use crate::report::sections::{ReportDocument, ReportRow, section};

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
    let count = |n: usize, noun: &str| (n > 0).then(|| count_with_noun(n as u64, noun));
    let notes = [
        count(learner.hints, "hint"),
        count(learner.count_tasks_solved_by(Solver::Lab), "task").map(|tasks| format!("{tasks} by the lab")),
        count(learner.tasks.iter().filter(|task| task.given_up).count(), "task")
            .map(|tasks| format!("{tasks} given up")),
        (!learner.finished).then(|| "not finished".to_owned()),
    ];
    let notes = joined(notes.into_iter().flatten(), ", ");
    let points = format!("{}/{}", learner.points, learner.max_points);
    if notes.is_empty() {
        points
    } else {
        format!("{points} ({notes})")
    }
}

fn flags(student: &Student) -> impl Iterator<Item = (&GradedHandIn, &Flag)> {
    student
        .hand_ins
        .iter()
        .flat_map(|one| one.flags.iter().map(move |flag| (one, flag)))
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
    let hand_ins = || grades.students.iter().flat_map(|student| &student.hand_ins);
    format!(
        "{} of {}, {} flagged; {} not graded",
        count_with_noun(hand_ins().count() as u64, "hand-in"),
        count_with_noun(grades.students.len() as u64, "student"),
        hand_ins().filter(|one| !one.flags.is_empty()).count(),
        count_with_noun(grades.skipped.len() as u64, "file")
    )
}

/// The table, the questions that most got wrong, the flags and the skipped files. Safe for a terminal.
pub fn render_text(grades: &Grades) -> String {
    let rows = once(table_head(grades)).chain(grades.students.iter().map(|student| table_row(grades, student)));
    let rows: Vec<Vec<String>> = rows
        .map(|row| row.iter().map(|cell| escape_control_chars(cell)).collect())
        .collect();
    let widths: Vec<usize> = (0..rows[0].len())
        .map(|column| rows.iter().map(|row| row[column].width()).max().unwrap_or(0))
        .collect();
    let mut text = String::new();
    for row in rows.iter().filter(|_| !grades.students.is_empty()) {
        let padded = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell}{}", " ".repeat(width - cell.width())));
        text += &format!("{}\n", joined(padded, "  ").trim_end());
    }
    let wrong = questions(grades)
        .filter(|(_, question)| is_mostly_wrong(question))
        .map(|(lesson, question)| {
            let QuestionResults {
                question,
                answered,
                wrong,
                common_wrong_answer,
            } = question;
            let answer = common_wrong_answer.as_deref().unwrap_or_default();
            format!(
                "{}: {question} {wrong} of {answered} wrong, most often \"{answer}\"",
                lesson.lesson
            )
        });
    let flagged = grades.students.iter().flat_map(|student| {
        flags(student)
            .map(move |(one, flag)| format!("{}, {}: {}: {}", student.label(), one.file, flag.kind.words(), flag.why))
    });
    let (urgent, stray): (Vec<_>, Vec<_>) = grades.skipped.iter().partition(|file| file.needs_attention);
    let skipped = urgent
        .iter()
        .chain(stray.iter().take(LISTED_STRAY_FILES))
        .map(|one| format!("{}: {}", one.file, one.why));
    let more = stray.len().saturating_sub(LISTED_STRAY_FILES);
    let more = (more > 0).then(|| format!("and {more} more; the HTML and JSON reports list them"));
    let lists: [(&str, Vec<String>); 3] = [
        ("Questions that most got wrong", wrong.collect()),
        ("Flags (!)", flagged.collect()),
        ("Not graded", skipped.chain(more).collect()),
    ];
    for (heading, lines) in lists.iter().filter(|(_, lines)| !lines.is_empty()) {
        text += &format!("\n{heading}\n");
        text.extend(lines.iter().map(|line| format!("  {}\n", escape_control_chars(line))));
    }
    format!("{text}\n{}\n", summary(grades)).trim_start().to_owned()
}

/// One row for each student, as RFC 4180 has it. Excel needs the byte order mark to read UTF-8, and would take "2/3" for a date.
pub fn render_csv(grades: &Grades, separator: char) -> String {
    let columns = grades
        .lessons
        .iter()
        .flat_map(|LessonResults { lesson, max_points, .. }| {
            let points = format!("points (of {max_points})");
            [points.as_str(), "hints", "tasks by the lab", "finished"].map(|column| format!("{lesson}: {column}"))
        });
    let total = format!("Total (of {})", grades.max_points);
    let last = [total.as_str(), "Flags", "Files", "Platform name", "Platform ID"].map(str::to_owned);
    let head: Vec<String> = once("Student".to_owned())
        .chain(columns)
        .chain(last)
        .map(|name| csv_text(&name))
        .collect();
    let row = |student: &Student| -> Vec<String> {
        let results = grades.lessons.iter().flat_map(|lesson| {
            let learner = student.result_for(&lesson.lesson).and_then(|one| one.learner.as_ref());
            let cells = learner.map(|one| {
                let by_lab = one.count_tasks_solved_by(Solver::Lab).to_string();
                [
                    one.points.to_string(),
                    one.hints.to_string(),
                    by_lab,
                    if one.finished { "yes" } else { "no" }.to_owned(),
                ]
            });
            cells.unwrap_or_default()
        });
        let flagged = joined(flags(student).map(|(_, flag)| flag.kind.words()), " | ");
        let files = joined(student.hand_ins.iter().map(|one| &one.file), " | ");
        let platform = |text: &Option<String>| csv_text(text.as_deref().unwrap_or_default());
        let last = [
            student.points.to_string(),
            csv_text(&flagged),
            csv_text(&files),
            platform(&student.platform_name),
            platform(&student.platform_id),
        ];
        once(csv_text(&student.name)).chain(results).chain(last).collect()
    };
    let lines = once(head)
        .chain(grades.students.iter().map(row))
        .map(|cells| joined(cells, &separator.to_string()) + "\r\n");
    once("\u{feff}".to_owned()).chain(lines).collect()
}

/// A quoted cell that a spreadsheet takes as text: an apostrophe precedes what would be a formula, a date, or a number that loses digits.
/// A spreadsheet that expects the other separator splits the cell there, so each part is guarded.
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
        grades.students.iter().any(is_flagged) || grades.skipped.iter().any(|one| one.needs_attention);
    let tone = |is_marked: bool| if is_marked { Tone::Warn } else { Tone::Plain };
    let describe = |one: &LessonResults| format!("{}: {} (fingerprint {})", one.lesson, one.title, one.fingerprint);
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
    let questions = questions(grades).map(|(lesson, one)| {
        let (wrong, answer) = (
            format!("{} of {}", one.wrong, one.answered),
            one.common_wrong_answer.clone(),
        );
        ReportRow::new(
            tone(is_mostly_wrong(one)),
            [
                lesson.lesson.clone(),
                one.question.clone(),
                wrong,
                answer.unwrap_or_default(),
            ],
        )
    });
    let flagged = grades.students.iter().flat_map(|student| {
        flags(student).map(move |(one, flag)| {
            ReportRow::new(
                Tone::Warn,
                [
                    student.label().as_str(),
                    one.file.as_str(),
                    flag.kind.words(),
                    flag.why.as_str(),
                ],
            )
        })
    });
    let skipped = grades
        .skipped
        .iter()
        .map(|one| ReportRow::new(tone(one.needs_attention), [&one.file, &one.why]));
    let sections = [
        table,
        section(
            "Questions",
            &["Lesson", "Question", "Wrong", "Most common wrong answer"],
            questions,
        ),
        section("Flags (!)", &["Student", "File", "Flag", "Why"], flagged),
        section("Not graded", &["File", "Why"], skipped),
    ];
    for section in sections.iter().filter(|section| !section.rows.is_empty()) {
        html::write_section_table(&mut page, section);
    }
    page.text_element("h2", &[], "Each hand-in");
    for student in &grades.students {
        for one in &student.hand_ins {
            write_hand_in(&mut page, &student.label(), one);
        }
    }
    page.finish()
}

fn write_hand_in(page: &mut Markup, student: &str, one: &GradedHandIn) {
    let (Some(lesson), Some(learner)) = (&one.lesson, &one.learner) else {
        return;
    };
    let note = if one.counts { "" } else { "; this attempt doesn't count" };
    page.open("details", &[]).text_element(
        "summary",
        &[],
        &format!("{student}, {lesson}: {}{note}", result_cell(Some(one))),
    );
    page.text_element(
        "p",
        &[],
        &format!(
            "{}, started {}, time {}",
            one.file,
            one.started,
            format_time(learner.ms)
        ),
    );
    for section in learner.sections() {
        html::write_section_table(page, &section);
    }
    page.close();
}
