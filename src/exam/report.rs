//! Renders an exam result in each report format.

use replab_data::durations::format_seconds;
use replab_data::tone::Tone;
use replab_data::work::exam::Grade;
use replab_report::junit::{self, JunitCase, TestStatus};
use replab_report::sections::{ReportDocument, ReportRow, section};
use replab_report::{ReportFormat, html, markdown};

use crate::{ExamReport, TrialReport};

/// The heads of the columns of [`trial_row_cells`].
pub const HEAD: [&str; 5] = ["trial", "result", "outage", "recovery time", "errors"];

/// A trial's row in the table.
pub fn trial_row_cells(report: &TrialReport) -> [String; 5] {
    let metrics = &report.metrics;
    let errors: Vec<String> = metrics
        .errors
        .iter()
        .map(|(state, count)| format!("{state} ({count})"))
        .collect();

    let mut outage = String::new();
    let mut recovered = String::new();
    let had_fault = report.grade == Grade::Failed || metrics.recovered_ms.is_some();
    if had_fault {
        outage = format_seconds(metrics.outage_ms);
        recovered = metrics.recovered_ms.map_or("never".to_owned(), format_seconds);
    }

    [
        report.trial.to_string(),
        report.grade.word().to_owned(),
        outage,
        recovered,
        errors.join(", "),
    ]
}

/// How many trials were passed, failed, skipped and, if any, inconclusive.
pub fn summary(report: &ExamReport) -> String {
    let counts: Vec<String> = [Grade::Passed, Grade::Failed, Grade::Skipped, Grade::Inconclusive]
        .into_iter()
        .map(|grade| (report.count_trials_with_grade(grade), grade))
        .filter(|(count, grade)| *count > 0 || *grade != Grade::Inconclusive)
        .map(|(count, grade)| format!("{count} {}", grade.word()))
        .collect();
    format!(
        "{} (seed {}, PostgreSQL {})",
        counts.join(", "),
        report.seed,
        report.postgres
    )
}

/// The report in this format.
pub fn render_exam_report(report: &ExamReport, format: ReportFormat) -> String {
    match format {
        ReportFormat::Json => format!("{:#}\n", serde_json::json!(report)),
        ReportFormat::Junit => junit_page(report),
        ReportFormat::Markdown => markdown::render_page(&build_document(report)),
        ReportFormat::Html => {
            let document = build_document(report);
            let mut page = html::start_page(&document, "");
            html::write_section_table(&mut page, &document.sections[0]);
            page.finish()
        }
    }
}

fn build_document(report: &ExamReport) -> ReportDocument {
    let row = |trial: &TrialReport| {
        let words = [
            trial.trial.description().to_owned(),
            format!("{} {}", trial.why, trial.advice),
        ];
        ReportRow::new(trial.grade.tone(), trial_row_cells(trial).into_iter().chain(words))
    };
    let head = [&HEAD[..], &["what happens", "why"]].concat();
    let tone = if report.error.is_some() || report.has_failure() {
        Tone::Bad
    } else if report.count_trials_with_grade(Grade::Inconclusive) > 0 {
        Tone::Warn
    } else {
        Tone::Good
    };

    ReportDocument {
        title: format!("Exam of {}", report.program),
        learner: None,
        verdict: (tone, summary(report)),
        findings: report.error.iter().cloned().chain(report.output_note()).collect(),
        sections: vec![section("Trials", &head, report.trials.iter().map(row))],
    }
}

fn junit_case(report: &ExamReport, trial: &TrialReport) -> JunitCase {
    let why = trial.why.clone();
    let status = match trial.grade {
        Grade::Passed => TestStatus::Passed,
        Grade::Failed => TestStatus::Failed {
            message: why,
            details: trial.advice.clone(),
        },
        Grade::Inconclusive if report.strict => TestStatus::Failed {
            message: format!("inconclusive: {why}"),
            details: trial.advice.clone(),
        },
        Grade::Inconclusive => TestStatus::Skipped(format!("inconclusive: {why}")),
        Grade::Running | Grade::Skipped => TestStatus::Skipped(why),
    };

    // A failed trial without a recovery has waited for the whole time limit.
    let waited_ms = if trial.grade == Grade::Failed {
        report.recover_ms
    } else {
        0
    };
    let ms = trial.metrics.outage_ms + trial.metrics.recovered_ms.unwrap_or(waited_ms);
    JunitCase::new(trial.trial.to_string(), ms, status)
}

fn junit_page(report: &ExamReport) -> String {
    let mut cases: Vec<JunitCase> = report.trials.iter().map(|trial| junit_case(report, trial)).collect();
    if let Some(why) = &report.error {
        cases.push(JunitCase::new("exam", 0, TestStatus::Error(why.clone())));
    }

    let properties = [
        ("program", report.program.clone()),
        ("postgres", report.postgres.clone()),
        ("seed", report.seed.to_string()),
    ];
    let mut page = junit::start_suite("exam", &cases, cases.iter().map(|case| case.seconds).sum(), &properties);
    if let Some(note) = report.output_note() {
        page.text_element("system-out", &[], &note);
    }
    page.finish()
}
