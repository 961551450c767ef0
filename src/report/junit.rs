//! The report as JUnit's XML for CI systems: a test case for each step, for the bring-up, the verdict, and an aborted
//! run.

use replab_chaos::report::ChaosReport;
use replab_lab::Lab;

use super::Report;
use super::markup::{Attribute, Markup};
use super::sections::format_stamp;

pub enum TestStatus {
    Passed,
    Skipped(String),
    Failed { message: String, details: String },
    Error(String),
}

pub struct JunitCase {
    name: String,
    pub seconds: f64,
    status: TestStatus,
    /// The `type` of its failure.
    failure_type: &'static str,
}

impl JunitCase {
    pub fn new(name: impl Into<String>, ms: u64, status: TestStatus) -> Self {
        Self {
            name: name.into(),
            seconds: ms as f64 / 1e3,
            status,
            failure_type: "expectation",
        }
    }
}

pub(super) fn render_xml(report: &Report, lab: &Lab) -> String {
    let suite = match &report.scenario {
        Some(name) => name.as_str(),
        None if report.chaos.is_some() => "chaos",
        None => "lab",
    };
    let mut page = start_suite(
        suite,
        &test_cases(report, lab),
        lab.shared.now.0 as f64 / 1e6,
        &suite_properties(report),
    );

    let journal = lab
        .shared
        .journal
        .entries()
        .map(|e| format!("{}  {}  {}", format_stamp(e.at), e.actor.word(), e.text));
    page.text_element("system-out", &[], &journal.collect::<Vec<_>>().join("\n"));
    page.finish()
}

/// Starts a page with a suite and its cases. The suite's element stays open, so that the caller can add its output.
pub fn start_suite(suite: &str, cases: &[JunitCase], seconds: f64, properties: &[(&str, String)]) -> Markup {
    let count = |is_counted: fn(&TestStatus) -> bool| cases.iter().filter(|case| is_counted(&case.status)).count();
    let mut page = Markup::with_prologue("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");

    // The schema of Jenkins' xUnit plugin (junit-10.xsd) allows `skipped` only on a `testsuite`.
    for (element, name, has_skipped) in [("testsuites", "replab", false), ("testsuite", suite, true)] {
        let totals: [Attribute<'_>; 6] = [
            ("name", &name),
            ("tests", &cases.len()),
            ("failures", &count(|status| matches!(status, TestStatus::Failed { .. }))),
            ("errors", &count(|status| matches!(status, TestStatus::Error(_)))),
            ("skipped", &count(|status| matches!(status, TestStatus::Skipped(_)))),
            ("time", &format!("{seconds:.3}")),
        ];

        let totals: Vec<_> = totals
            .into_iter()
            .filter(|(name, _)| has_skipped || *name != "skipped")
            .collect();
        page.open(element, &totals);
    }

    page.open("properties", &[]);
    for (name, value) in properties {
        page.empty_element("property", &[("name", name), ("value", value)]);
    }

    page.close();
    for case in cases {
        write_test_case(&mut page, suite, case);
    }
    page
}

fn suite_properties(report: &Report) -> [(&'static str, String); 11] {
    let w = &report.writes;
    let lost_transactions = match &report.lost_transactions {
        Some(lost) if lost.exact => lost.count.to_string(),
        Some(lost) if lost.count > 0 => format!("at least {}", lost.count),
        _ => "unknown".to_owned(),
    };
    [
        ("replab", report.replab.clone()),
        ("postgres", report.postgres.clone()),
        ("runtime", report.runtime.clone()),
        ("verdict", report.verdict.clone()),
        ("writes.tried", w.tried.to_string()),
        ("writes.acked", w.acked.to_string()),
        ("writes.acked_with_warning", w.acked_with_warning.to_string()),
        ("writes.unknown", w.unknown.to_string()),
        ("writes.lost", w.lost.to_string()),
        ("writes.stranded", w.stranded.to_string()),
        ("lost_transactions", lost_transactions),
    ]
}

fn test_cases(report: &Report, lab: &Lab) -> Vec<JunitCase> {
    let bring_up_status = match &report.error {
        Some(why) if report.bring_up_ms.is_none() => TestStatus::Error(why.clone()),
        _ => TestStatus::Passed,
    };
    let mut cases = vec![JunitCase::new(
        "bring-up",
        report.bring_up_ms.unwrap_or(0),
        bring_up_status,
    )];

    for (n, step) in (1..).zip(&report.steps) {
        // `detail` has what was logged at that moment.
        let status = if step.ok {
            TestStatus::Passed
        } else {
            TestStatus::Failed {
                message: step.detail.clone(),
                details: String::new(),
            }
        };
        cases.push(JunitCase::new(
            format!("{n:02} {}: {}", step.kind, step.name),
            step.ms,
            status,
        ));
    }

    if let Some(script) = lab.lesson() {
        for (at, step) in script.steps.iter().enumerate().skip(report.steps.len()) {
            let status = TestStatus::Skipped("the lesson ended before this step".to_owned());
            let name = format!("{:02} {}: {}", at + 1, step.kind_name(), script.reported_step_name(at));
            cases.push(JunitCase::new(name, 0, status));
        }
    }

    if let Some(chaos) = &report.chaos {
        cases.extend(chaos_round_cases(chaos));
    }
    if report.bring_up_ms.is_some()
        && let Some(why) = &report.error
    {
        cases.push(JunitCase::new("run", 0, TestStatus::Error(why.clone())));
    }

    cases.push(verdict_case(report));
    cases
}

fn chaos_round_cases(chaos: &ChaosReport) -> impl Iterator<Item = JunitCase> {
    chaos.rounds_with_failure().map(|(round, failure)| {
        let name = format!(
            "round {} of seed {}: {}",
            round.number,
            chaos.seed,
            round.kinds.join(", ")
        );

        let status = match failure {
            Some(why) => TestStatus::Failed {
                message: why.to_owned(),
                details: round.summary_line(),
            },
            None => TestStatus::Passed,
        };
        JunitCase::new(name, round.recovered_after_ms.unwrap_or(0), status)
    })
}

fn verdict_case(report: &Report) -> JunitCase {
    let found = report.findings.join("; ");
    let status = match report.verdict.as_str() {
        "broken" => TestStatus::Failed {
            message: found,
            details: report.losses.clone(),
        },
        "sound" => TestStatus::Passed,
        other => TestStatus::Skipped(format!("{other}: {found}")),
    };
    JunitCase {
        failure_type: "promise",
        ..JunitCase::new("verdict", 0, status)
    }
}

fn write_test_case(page: &mut Markup, suite: &str, case: &JunitCase) {
    let seconds = format!("{:.3}", case.seconds);
    page.open(
        "testcase",
        &[
            ("classname", &format!("replab.{suite}")),
            ("name", &case.name),
            ("time", &seconds),
        ],
    );

    match &case.status {
        TestStatus::Passed => {}
        TestStatus::Skipped(why) => {
            page.empty_element("skipped", &[("message", why)]);
        }
        TestStatus::Error(why) => {
            page.text_element("error", &[("message", why), ("type", &case.name)], why);
        }
        TestStatus::Failed { message, details } => {
            page.text_element(
                "failure",
                &[("message", message), ("type", &case.failure_type)],
                &format!("{message}\n{details}"),
            );
        }
    }
    page.close();
}
