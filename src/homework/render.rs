//! The results of a class as text for a terminal, as CSV and as HTML.

use std::iter::once;

use replab_cluster::decisions::step_record::Solver;
use replab_data::escape_control_chars;
use replab_data::text::{count_with_noun, joined};
use replab_data::tone::Tone;
use replab_report::html;
use replab_report::learner::{LearnerReport, format_time};
use replab_report::markup::Markup;
use replab_report::sections::{ReportDocument, ReportRow, section};
use unicode_width::UnicodeWidthStr as _;

use crate::{Flag, GradedHandIn, Grades, LessonResults, LessonScore, QuestionResults, Student};

mod csv;

pub use csv::{render_csv, render_gradebook};

/// The terminal lists so many of the files that are plainly no hand-ins.
const LISTED_STRAY_FILES: usize = 5;

/// The assigned lessons, and the others that somebody has played.
fn shown_lessons(grades: &Grades) -> impl Iterator<Item = &LessonResults> {
    let was_played = |lesson: &str| grades.students.iter().any(|student| student.score_in(lesson).is_some());
    grades
        .lessons
        .iter()
        .filter(move |lesson| lesson.assigned || was_played(&lesson.lesson))
}

fn table_head(grades: &Grades) -> Vec<String> {
    let lessons = shown_lessons(grades).map(|lesson| {
        let remark = if lesson.assigned { "" } else { " (not assigned)" };
        format!("{}{remark}", lesson.lesson)
    });
    ["Student", "Total"]
        .map(str::to_owned)
        .into_iter()
        .chain(lessons)
        .collect()
}

fn table_row(grades: &Grades, student: &Student) -> Vec<String> {
    let mut total = format!("{}/{}", student.points_on_time, grades.max_points_assigned);
    if student.points_late > 0 {
        total += &format!(" (+{} late)", student.points_late);
    }
    if !student.extensions.is_empty() {
        total += " (extension)";
    }
    if needs_attention(student) {
        total += " !";
    }

    let cell = |lesson: &LessonResults| {
        let learner = student.result_for(&lesson.lesson)?.learner.as_ref()?;
        Some(result_cell(
            student.score_in(&lesson.lesson)?,
            lesson.max_points,
            learner,
        ))
    };
    let cells = shown_lessons(grades).map(|lesson| cell(lesson).unwrap_or_else(|| "-".to_owned()));
    [student.label(), total].into_iter().chain(cells).collect()
}

/// "1/3 (+1 late, 2 hints, 1 task by the lab)".
fn result_cell(score: &LessonScore, max_points: u32, learner: &LearnerReport) -> String {
    let mut notes = Vec::new();
    if score.points_late > 0 {
        notes.push(format!("+{} late", score.points_late));
    }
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

    if !score.finished {
        notes.push("not finished".to_owned());
    }

    let points = format!("{}/{max_points}", score.points_on_time);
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

/// The flags that need the teacher's attention.
fn urgent_flags(student: &Student) -> impl Iterator<Item = (&str, &Flag)> {
    flags(student).filter(|(_, flag)| flag.needs_attention)
}

fn needs_attention(student: &Student) -> bool {
    urgent_flags(student).next().is_some() || !student.withheld.is_empty()
}

/// The student, the lessons and the cause of the grades that are withheld. Those with one cause are listed together.
pub fn withheld_grades(grades: &Grades) -> Vec<[String; 3]> {
    let mut rows = Vec::new();
    for student in &grades.students {
        for group in student.withheld.chunk_by(|a, b| a.why == b.why) {
            let lessons = joined(group.iter().map(|grade| &grade.lesson), ", ");
            rows.push([student.label(), lessons, group[0].why.clone()]);
        }
    }
    rows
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
            .filter(|(_, flags)| flags.iter().any(|flag| flag.needs_attention))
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
        ("Most-missed questions", mostly_wrong_question_lines(grades)),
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
        for (file, flag) in urgent_flags(student) {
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

/// A self-contained page: the table, all questions, the flags, and what each student did.
pub fn render_html(grades: &Grades) -> String {
    let has_warning =
        grades.students.iter().any(needs_attention) || grades.skipped.iter().any(|file| file.needs_attention);
    let tone = |is_marked: bool| if is_marked { Tone::Warn } else { Tone::Plain };
    let sheet = ReportDocument {
        title: "Grades".to_owned(),
        learner: None,
        verdict: (tone(has_warning), summary(grades)),
        findings: Vec::new(),
        sections: Vec::new(),
    };
    let mut page = html::start_page(&sheet, "");

    let rows = grades
        .students
        .iter()
        .map(|student| ReportRow::new(tone(needs_attention(student)), table_row(grades, student)));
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
        for (file, flag) in urgent_flags(student) {
            let cells = [label.as_str(), file, flag.kind.label(), flag.why.as_str()];
            flagged.push(ReportRow::new(Tone::Warn, cells));
        }
    }

    let withheld = withheld_grades(grades).into_iter();
    let withheld = withheld.map(|cells| ReportRow::new(Tone::Warn, cells));
    let skipped = grades
        .skipped
        .iter()
        .map(|file| ReportRow::new(tone(file.needs_attention), [&file.file, &file.why]));

    let lessons = shown_lessons(grades).map(|lesson| {
        let due = lesson.due.map_or("-".to_owned(), |due| due.to_string());
        ReportRow::new(
            Tone::Plain,
            [lesson.lesson.as_str(), &lesson.title, &due, &lesson.fingerprint],
        )
    });

    let sections = [
        table,
        section("Left empty in the gradebook", &["Student", "Lessons", "Why"], withheld),
        section("Flags (!)", &["Student", "File", "Flag", "Why"], flagged.into_iter()),
        section(
            "Questions",
            &["Lesson", "Question", "Wrong", "Most common wrong answer"],
            questions,
        ),
        section("Not graded", &["File", "Why"], skipped),
        section("Lessons", &["Lesson", "Title", "Due (UTC)", "Fingerprint"], lessons),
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

    let score = LessonScore {
        lesson: lesson.clone(),
        points: learner.points,
        points_on_time: hand_in.points_on_time,
        points_late: learner.points.saturating_sub(hand_in.points_on_time),
        finished: learner.finished,
    };
    let note = if hand_in.part.is_resumed { "; resumed" } else { "" };
    let summary = format!(
        "{student}, {lesson}: {}{note}",
        result_cell(&score, learner.max_points, learner)
    );
    page.open("details", &[]).text_element("summary", &[], &summary);

    let origin = format!(
        "{}, started {}, time {}",
        hand_in.file,
        hand_in.started,
        format_time(learner.ms)
    );
    page.text_element("p", &[], &origin);
    for flag in &hand_in.flags {
        page.text_element("p", &[], &format!("{}: {}", flag.kind.label(), flag.why));
    }
    for section in learner.sections() {
        html::write_section_table(page, &section);
    }
    page.close();
}
