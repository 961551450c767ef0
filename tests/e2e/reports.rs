//! Report formats: snapshots, escaping, and output of a real run.

use proptest::prelude::*;
use replab_chaos::report::{ActionReport, ChaosReport, RoundReport};
use replab_cluster::LogEntry;
use replab_cluster::fault_log::FaultSpan;
use replab_cluster::journal::Actor;
use replab_cluster::work::history::{ChartPoint, StandbyLag};
use replab_cluster::work::verdict::{Verdict, Verification};
use replab_data::Stamp;
use replab_data::nodes::sample::LogLine;
use replab_data::tone::Tone;
use replab_exam::report::render_exam_report;
use replab_exam::{ExamReport, TrialReport};
use replab_lab::Lab;
use replab_lesson::script::{QuizQuestion, Script, ScriptFile, Step, StepKind, StepResult};
use replab_report::{EXTENSIONS, Report, ReportFormat};
use roxmltree::{Document, Node, ParsingOptions};

use crate::support::env::{Backend, TestEnv};

fn step(name: &str, kind: StepKind) -> Step {
    Step::new(name, kind)
}

fn result(ok: bool, ms: u64, detail: &str) -> StepResult {
    StepResult {
        ok,
        ms,
        detail: detail.into(),
        wording: String::new(),
        log_line: None,
        after: 1,
    }
}

/// A lesson that ended badly, with charts, a fault and logs; `text` stands wherever a server, a file or a user may put
/// one.
fn model(text: &str) -> Lab {
    let mut model = crate::support::models::promoted();
    let steps = vec![
        step("say", StepKind::Say("# Read this".into())),
        step(
            text,
            StepKind::Expect {
                condition: "acked > 0".parse().unwrap(),
                within_ms: 0,
                during_ms: 0,
            },
        ),
        step(
            "wait",
            StepKind::Wait {
                condition: "state(s1) = frozen".parse().unwrap(),
                within_ms: 5_000,
            },
        ),
        step("the rest", StepKind::Pause(1_000)),
    ];
    let mut script = Script::from(ScriptFile::new("07-lesson", "A lesson", "What one sees", steps));
    let evidence = format!("state(s1) = frozen: is only running after 5003 ms; s1 logged last: LOG {text}");
    script.playback.results = vec![
        result(true, 0, ""),
        result(true, 12, "acked > 0: is 48203"),
        result(false, 5_003, &evidence),
    ];
    script.playback.at = 4;
    model.set_lesson(Some(script));
    model.groups[0].fault_log = vec![FaultSpan {
        kind: "down".into(),
        what: format!("p is down {text}"),
        from: Stamp(190_000_000),
        to: None,
    }];

    let line = LogLine::new("LOG", text);
    model.groups[0].nodes[1].logs.push_back(LogEntry {
        at: Stamp(191_500_000),
        line,
    });
    crate::support::models::log(&mut model, 191.0, Actor::Lab, Tone::Bad, text, &[text, "p: SELECT 1"]);

    for n in 0..8 {
        let stopped = (n == 5).then_some(());
        model.groups[0].history.push(ChartPoint {
            at: Stamp(184_000_000 + n * 1_000_000),
            commits_per_s: 20.0 * n as f64,
            p50_us: stopped.is_none().then_some(900),
            p99_us: stopped.is_none().then_some(2_000 * n),
            oldest_us: 0,
            is_blocked: false,
            largest_lag: Some(512 * n),
            lags: [("s1", 512 * n), ("s2", 0)]
                .map(|(name, bytes)| StandbyLag {
                    standby: name.parse().unwrap(),
                    bytes: Some(bytes),
                    us: None,
                })
                .into(),
            stale: Some(n as f64 * 3.0),
        });
    }
    model
}

fn report(model: &Lab) -> Report {
    Report {
        replab: "VERSION".into(),
        ..Report::from_group(model.first_group())
    }
}

fn text(form: ReportFormat, model: &Lab) -> String {
    form.render(&report(model), model)
}

#[lab_test]
fn every_format_matches_its_snapshot() {
    let model = model("a <b> & \"c\" \x1b[31m|d|");
    assert_snapshot!("report_junit", text(ReportFormat::Junit, &model));
    assert_snapshot!("report_markdown", text(ReportFormat::Markdown, &model));
    assert_snapshot!("report_html", text(ReportFormat::Html, &model));
}

fn parsed(page: &str) -> Document<'_> {
    Document::parse_with_options(
        page,
        ParsingOptions {
            allow_dtd: true,
            ..ParsingOptions::default()
        },
    )
    .unwrap_or_else(|e| panic!("{e}\n{page}"))
}

fn attribute<'a>(node: Node<'a, '_>, name: &str) -> &'a str {
    node.attribute(name).unwrap_or_default()
}

#[lab_test]
fn junit_reports_failures_with_reasons() {
    let page = text(ReportFormat::Junit, &model("plain"));
    let document = parsed(&page);
    let suite = document.descendants().find(|n| n.has_tag_name("testsuite")).unwrap();
    let numbers = ["tests", "failures", "errors", "skipped"].map(|name| attribute(suite, name));
    assert_eq!(numbers, ["6", "1", "0", "1"]);
    let cases: Vec<Node<'_, '_>> = document.descendants().filter(|n| n.has_tag_name("testcase")).collect();
    assert_eq!(
        cases.len(),
        6,
        "one for the bring-up, for each step and for the verdict"
    );

    let failed = cases
        .iter()
        .find(|n| attribute(**n, "name") == "03 wait: wait")
        .unwrap();
    let failure = failed.first_element_child().unwrap();
    let printed = failure.text().unwrap();
    assert!(attribute(failure, "message").contains("state(s1) = frozen: is only running after 5003 ms"));
    assert!(printed.contains("s1 logged last: LOG"), "{printed}");
    assert!(
        !printed.contains("191.500s"),
        "that was logged later, at the end of the run: {printed}"
    );
}

/// What junit-10.xsd of Jenkins' xUnit plugin allows: an element, its parent, its required attributes, and those
/// optional ones that replab needs.
const XUNIT_ELEMENTS: [(&str, &str, &str, &str); 9] = [
    ("testsuites", "", "", "name time tests failures errors"),
    ("testsuite", "testsuites", "name tests failures errors", "time skipped"),
    ("properties", "testsuite", "", ""),
    ("property", "properties", "name value", ""),
    ("testcase", "testsuite", "name", "time classname"),
    ("system-out", "testsuite", "", ""),
    ("skipped", "testcase", "", "type message"),
    ("error", "testcase", "", "type message"),
    ("failure", "testcase", "", "type message"),
];

#[lab_test]
fn junit_follows_the_xunit_schema() {
    let trials = vec![TrialReport::skipped("cut".parse().unwrap(), "no links".into())];
    let exam = ExamReport {
        trials,
        error: Some("why".into()),
        output: Some("a.log".into()),
        ..ExamReport::default()
    };
    let labs = [model("plain"), crate::support::models::failed()].map(|lab| text(ReportFormat::Junit, &lab));

    for page in labs.into_iter().chain([render_exam_report(&exam, ReportFormat::Junit)]) {
        for node in parsed(&page).descendants().filter(Node::is_element) {
            let place = (node.tag_name().name(), node.parent().unwrap().tag_name().name());
            let (.., required, optional) = XUNIT_ELEMENTS
                .iter()
                .find(|row| (row.0, row.1) == place)
                .expect(place.0);
            let is_allowed = |name: &str| {
                required
                    .split(' ')
                    .chain(optional.split(' '))
                    .any(|known| known == name)
            };

            assert!(
                required.split_whitespace().all(|name| node.has_attribute(name)),
                "{node:?}"
            );
            assert!(
                node.attributes().all(|attribute| is_allowed(attribute.name())),
                "{node:?}"
            );
        }
    }
}

#[lab_test]
fn violated_guarantee_and_failed_startup_fail_in_junit() {
    let mut broken = crate::support::models::promoted();
    broken.groups[0].verification.as_mut().unwrap().verdict = Verdict::Broken(vec!["7 writes".into()]);
    let page = text(ReportFormat::Junit, &broken);
    let failure = parsed(&page)
        .descendants()
        .find(|n| n.has_tag_name("failure"))
        .map(|n| attribute(n, "message").to_owned());
    assert_eq!(failure.as_deref(), Some("7 writes"));
    let page = text(ReportFormat::Junit, &crate::support::models::failed());
    let document = parsed(&page);
    let error = document.descendants().find(|n| n.has_tag_name("error")).unwrap();
    assert!(attribute(error, "message").contains("postgres:18 is not on this machine"));
    assert_eq!(attribute(error, "type"), "bring-up");
}

/// Startup succeeded, so every format attributes the error to the run.
#[lab_test]
fn aborted_run_is_reported_as_aborted() {
    let mut model = crate::support::models::promoted();
    model.groups[0].foreign_node = Some("p is a different cluster now".into());
    let page = text(ReportFormat::Junit, &model);
    let document = parsed(&page);
    let error = document.descendants().find(|n| n.has_tag_name("error")).unwrap();
    assert_eq!(
        (attribute(error, "message"), attribute(error, "type")),
        ("p is a different cluster now", "run")
    );

    for form in [ReportFormat::Markdown, ReportFormat::Html] {
        assert!(
            text(form, &model).contains("the run was aborted: p is a different cluster now"),
            "{form:?}"
        );
    }
}

/// The rows of the table of writes that speak of losses: what is in them, and whether they are marked as bad.
fn loss_rows(change: impl FnOnce(&mut Verification)) -> Vec<(String, bool)> {
    let mut model = crate::support::models::split_brain();
    change(model.groups[0].verification.as_mut().unwrap());
    let markdown = text(ReportFormat::Markdown, &model);
    let page = text(ReportFormat::Html, &model);
    let document = parsed(&page);
    let rows = document.descendants().filter(|n| n.has_tag_name("tr"));
    let cells = |row: Node<'_, '_>| -> Vec<String> {
        let cells = row.children().filter(|n| n.has_tag_name("td"));
        cells.map(|n| n.text().unwrap_or_default().trim().to_owned()).collect()
    };
    let summary = |words: &str| words.starts_with("lost: acknowledged, not") || words.starts_with("of those");
    let of_losses = rows.filter(|row| cells(*row).first().is_some_and(|words| summary(words)));
    let summary: Vec<(String, bool)> = of_losses
        .map(|row| (cells(row).join(": "), attribute(row, "class") == "bad"))
        .collect();

    for (row, _) in &summary {
        let (words, count) = row.rsplit_once(": ").unwrap();
        assert!(
            markdown.contains(&format!("| {words} | {count} |")),
            "{row}\n{markdown}"
        );
    }

    assert!(!page.contains("acknowledged, and lost"));
    summary
}

/// The report only says that they are on no node if every node has been read.
#[lab_test]
fn writes_that_the_primary_lacks_are_called_lost() {
    let row = |words: &str, bad: bool| (words.to_owned(), bad);
    let missing = "lost: acknowledged, not on the primary";
    let stranded = "of those, still on another node";
    assert_eq!(
        loss_rows(|v| v.stranded = 5),
        [
            row(&format!("{missing}: 7"), true),
            row(&format!("{stranded}: 5"), false),
            row("of those, on no node: 2", true)
        ]
    );

    assert_eq!(
        loss_rows(|v| v.unread.push(crate::support::models::name("s2"))),
        [
            row(&format!("{missing}: 7"), true),
            row(&format!("{stranded}: 7"), false)
        ]
    );
    assert_eq!(loss_rows(|_| ())[2], row("of those, on no node: 0", false));
}

#[lab_test]
fn chaos_reports_where_writes_are_missing() {
    let line = RoundReport {
        acked: 90,
        lost: 3,
        guaranteed: 80,
        ..RoundReport::default()
    }
    .summary_line();
    assert!(
        line.contains("90 acknowledged, 3 of them not on the primary") && !line.contains("lost"),
        "{line}"
    );
}

#[lab_test]
fn failed_chaos_round_is_in_every_format() {
    let model = crate::support::models::loaded();
    let action = ActionReport {
        at_ms: 2_000,
        command: "kill p".into(),
        ms: 30,
        outcome: replab_chaos::report::ActionOutcome::Done,
        why: None,
    };

    let round = |number, verdict: &str| RoundReport {
        number,
        rule: "FIRST 1 (s1)".into(),
        level: "on".into(),
        kinds: vec!["kill".into()],
        actions: vec![action.clone()],
        verdict: Some(verdict.into()),
        ..RoundReport::default()
    };

    let chaos = ChaosReport {
        seed: 7,
        rounds: vec![round(1, "sound"), round(2, "broken")],
        failure: Some("round 2: the verdict is broken".into()),
        ..ChaosReport::default()
    };

    let report = Report {
        chaos: Some(chaos),
        ..report(&model)
    };
    for (_, form) in EXTENSIONS {
        let page = form.render(&report, &model);
        assert!(
            page.contains("the verdict is broken") && page.contains("kill p"),
            "{form:?}\n{page}"
        );
    }

    let page = ReportFormat::Junit.render(&report, &model);
    let document = parsed(&page);
    let failed: Vec<&str> = document
        .descendants()
        .filter(|n| n.has_tag_name("failure"))
        .map(|n| attribute(n.parent_element().unwrap(), "name"))
        .collect();
    assert_eq!(failed, ["round 2 of seed 7: kill"]);
}

/// A report as it has always been, with one of everything that it may hold.
const FULL_REPORT: &str = r#"{
    "report_version": 1, "replab": "0.1.0", "scenario": "07-lesson", "verdict": "sound", "findings": ["all is there"],
    "writes": {
        "tried": 9, "acked": 3, "acked_with_warning": 2, "failed": 1, "unknown": 1, "lost": 2, "stranded": 1
    },
    "expectations": {"passed": 1, "failed": 1},
    "bring_up_ms": 700, "postgres": "18.6", "runtime": "docker",
    "steps": [{"name": "acked > 0", "kind": "expect", "ok": true, "ms": 12, "detail": "is 3"}],
    "acked_ids": {"1": [[1, 5]]}, "lost_ids": {"1": [[4, 5]]}, "stranded_ids": {"1": [[4, 4]]}, "unknown_ids": {"2": [[1, 1]]},
    "losses": "2 lost",
    "faults": [{"kind": "down", "what": "p is down", "from_ms": 190000, "to_ms": null}],
    "timelines": [{"id": 2, "parent": 1, "fork": "0/3000148", "node": "s1", "at_ms": 191000}],
    "handovers": [{
        "kind": "failover", "cause": "refused", "old": "p", "new": "s1", "from": "fault",
        "detection_ms": 1.5, "election_ms": 2.5, "promotion_ms": 3.5, "first_ack_ms": 4.5, "repoint_ms": 5.5, "rto_ms": 12.0,
        "failed": null
    }],
    "rejoins": [{
        "node": "p", "at_ms": 195000, "road": "rewound", "detour": null, "fork": "0/3000148", "end": "0/30001A0",
        "thrown_away": {"1": [[4, 4]]}
    }],
    "read_at_ms": 199000,
    "nodes": [{"node": "s2", "rows": 0, "present": 0, "missing": 0, "unreadable": "refused"}],
    "sides": [{"node": "p", "only": {"1": [[4, 4]]}, "lost_if_it_loses": 1}],
    "chaos": {
        "seed": 7, "kinds": ["kill"], "standbys": 2, "for_ms": 60000, "within_ms": 10000,
        "rounds": [{
            "number": 1, "at_ms": 900, "primary": "p", "rule": "FIRST 1 (s1)", "level": "on", "kinds": ["kill"],
            "acts": [{"at_ms": 950, "command": "kill p", "ms": 30, "outcome": "done", "why": null}],
            "mends": [{"at_ms": 1950, "command": "heal", "ms": 40, "outcome": "failed", "why": "so"}],
            "whole_after_ms": 450, "rebuilt": false, "acked": 3, "lost": 0, "promised": 2, "verdict": "sound"
        }],
        "failure": null, "replay": "chaos-7.toml"
    },
    "error": null
}"#;

/// The verdict for users matches the screen: lost writes are never green, and "sound" appears only in machine-readable
/// output.
#[lab_test]
fn verdict_states_the_outcome_of_guarantees() {
    let outdated = crate::support::models::promoted();
    let mut lossy = outdated.clone();
    let counts = lossy.groups[0].ledger.counts();
    let read = lossy.groups[0].verification.as_mut().unwrap();
    read.acked_count = counts.acked + counts.acked_with_warning;
    let at = read.at;
    let acked_count = read.acked_count;
    let mut healthy = lossy.clone();
    healthy.groups[0].primary_changes.clear();
    healthy.groups[0].verification = Some(Verification {
        at,
        acked_count,
        evaluated: true,
        are_changes_lossless: true,
        primary: Some(crate::support::models::name("s1")),
        ..Verification::default()
    });
    let mut unread = lossy.clone();
    unread.groups[0].verification = None;
    let loss_first = "7 acknowledged writes are not on s1, so they are lost; p could not be read and may still hold them; \
                      8 writes have an unknown outcome, 2 of them are there. \
                      The settings allowed this loss: no rule guaranteed the missing writes";
    let with_age = format!(
        "{loss_first}, as far as is known: the nodes were last read at 03:12, before 48225 more writes were acknowledged"
    );

    for (model, class, words) in [
        (&lossy, "verdict warn", loss_first),
        (&outdated, "verdict warn", &with_age),
        (&healthy, "verdict good", "No guarantee was broken"),
        (
            &unread,
            "verdict warn",
            "Unknown whether writes are lost: the nodes were not read",
        ),
    ] {
        let page = text(ReportFormat::Html, model);
        assert!(
            page.contains(&format!("<p class=\"{class}\">{words}</p>")),
            "{words}\n{page}"
        );
        assert!(
            text(ReportFormat::Markdown, model).contains(&format!("**{words}**")),
            "{words}"
        );
        assert_eq!(
            report(model).verdict,
            if model.groups[0].verification.is_some() {
                "sound"
            } else {
                "unknown"
            }
        );
    }
}

/// The names of all fields, at any depth; ids per client have none.
fn fields(value: &serde_json::Value) -> Vec<&str> {
    match value {
        serde_json::Value::Object(map) => {
            let named = map.iter().filter(|(name, _)| name.parse::<u32>().is_err());
            named
                .flat_map(|(name, inner)| [vec![name.as_str()], fields(inner)].concat())
                .collect()
        }
        serde_json::Value::Array(all) => all.iter().flat_map(fields).collect(),
        _ => Vec::new(),
    }
}

/// Programs read it: fields are added, never changed or removed. Where this fails because of a new field, the field
/// joins [`FULL_REPORT`] and docs/reference/report-format.md.
#[lab_test]
fn json_format_keeps_every_field() {
    let text: serde_json::Value = serde_json::from_str(FULL_REPORT).unwrap();
    let read: Report = serde_json::from_str(FULL_REPORT).unwrap();
    assert_eq!(serde_json::to_value(&read).unwrap(), text);
    let page = include_str!("../../docs/reference/report-format.md");
    for field in fields(&text) {
        assert!(
            page.contains(&format!("`{field}`")),
            "docs/reference/report-format.md doesn't document {field}"
        );
    }
}

/// The elements of a page, in order: what a text must not change.
fn skeleton(page: &str) -> Vec<String> {
    parsed(page)
        .descendants()
        .filter(Node::is_element)
        .map(|n| n.tag_name().name().to_owned())
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    /// Whatever a server logs: the page is well-formed, has the same elements, holds no control character, and the text
    /// is in it.
    #[lab_test]
    fn no_text_becomes_markup(evil in "(\\PC|[<>&\"'\\\\|`*_\\[\\]\\x00-\\x1f\\x7f\u{202e}\u{fffe}]|</td>|<!--|]]>|<script>){1,40}") {
        let (model, plain) = (model(&evil), model("plain"));
        for form in [ReportFormat::Junit, ReportFormat::Html] {
            let page = text(form, &model);
            prop_assert_eq!(skeleton(&page), skeleton(&text(form, &plain)));
            let bad = page.chars().find(|c| (c.is_control() && *c != '\n') || u32::from(*c) == 0x202e);
            prop_assert_eq!(bad, None);
        }
        let page = text(ReportFormat::Markdown, &model);
        prop_assert!(!page.contains('<') && !page.contains('>'));
        prop_assert_eq!(page.lines().count(), text(ReportFormat::Markdown, &plain).lines().count());
    }
}

/// A lesson writes markdown: its emphasis and code are shown as such, in its own texts and nowhere else.
#[lab_test]
fn a_lessons_own_prose_is_rendered() {
    let mut model = model("**no** `emphasis` here");
    let question = QuizQuestion {
        text: "Q".into(),
        choices: vec!["a".into(), "b".into()],
        answer: 0,
        why: "W".into(),
    };

    model.edit_lesson(|script| {
        script.file.summary = "What *one* sees".into();
        script.file.steps[0] = step("**s1** will be `killed_now` & <b>gone</b>", StepKind::Ask(question));
    });

    let page = text(ReportFormat::Html, &model);
    assert!(
        page.contains("<strong>s1</strong> will be <code>killed_now</code> &amp; &lt;b&gt;gone&lt;/b&gt;"),
        "{page}"
    );
    assert!(
        page.contains("What <em>one</em> sees") && page.contains(">**no** `emphasis` here<"),
        "{page}"
    );
    let markdown = text(ReportFormat::Markdown, &model);
    assert!(
        markdown.contains("| **s1** will be `killed_now` &amp; &lt;b&gt;gone&lt;/b&gt; |"),
        "{markdown}"
    );
    assert!(
        markdown.contains("| \\*\\*no\\*\\* \\`emphasis\\` here |"),
        "{markdown}"
    );
}

/// The page must not load or run anything external.
#[lab_test]
fn html_report_is_self_contained() {
    let page = text(ReportFormat::Html, &model("plain"));
    let document = parsed(&page);
    for node in document.descendants().filter(Node::is_element) {
        let name = node.tag_name().name();
        assert!(
            !["script", "link", "img", "iframe", "object", "embed", "base"].contains(&name),
            "{name}"
        );
        for attribute in node.attributes() {
            assert!(
                !["src", "href"].contains(&attribute.name()) && !attribute.name().starts_with("on"),
                "{attribute:?}"
            );
        }
    }

    assert!(!page.contains("url(") && !page.contains("@import"));
    let charts = document.descendants().filter(|n| n.has_tag_name("figure")).count();
    assert_eq!(charts, 4, "lag, latency, throughput and stale reads");
    let lines = document.descendants().filter(|n| n.has_tag_name("polyline"));
    assert!(lines.filter(|n| attribute(*n, "points").contains(' ')).count() >= 4);
}

/// The whole program, on a recording of a real run: all four forms at once.
#[lab_test(ci)]
fn replay_writes_every_format() {
    let env = TestEnv::prepared(Backend::Process);
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let mut words = ["replay", "07", "--headless"].map(str::to_owned).to_vec();
    words.extend(
        EXTENSIONS
            .iter()
            .flat_map(|(ending, _)| ["--report".to_owned(), path(&format!("out.{ending}"))]),
    );
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let played = env.replab(&words).output().unwrap();
    assert!(played.status.success(), "{played:?}");
    let read = |name: &str| std::fs::read_to_string(path(name)).unwrap();
    let json: Report = serde_json::from_str(&read("out.json")).unwrap();
    let junit = read("out.xml");
    let cases = parsed(&junit)
        .descendants()
        .filter(|n| n.has_tag_name("testcase"))
        .count();
    assert_eq!(cases, json.steps.len() + 2);
    assert!(!junit.contains("<failure"), "{junit}");
    let html = read("out.html");
    let figures = |class: &str| {
        parsed(&html)
            .descendants()
            .filter(|n| n.has_tag_name("figure") && attribute(*n, "class") == class)
            .count()
    };
    assert_eq!(figures(""), 3, "lag, latency and throughput");
    assert!(figures("timeline") >= 2, "both failovers");
    assert!(json.verdict == "sound" && json.writes.lost > 0, "{json:?}");
    let verdict = ". The settings allowed this loss: ";
    assert!(html.contains(verdict), "{html}");
    let markdown = read("out.md");
    assert!(
        markdown
            .lines()
            .any(|line| line.contains("**") && line.contains(verdict)),
        "{markdown}"
    );
}
