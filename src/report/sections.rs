//! The human-readable content of a report, independent of its format: sections of text and tables.

use std::iter::{once, repeat_n};

use replab_chaos::report::{ChaosReport, RoundReport};
use replab_cluster::LogEntry;
use replab_cluster::journal::JournalEntry;
use replab_cluster::work::loss_status::{LossState, LossStatus};
use replab_cluster::work::verdict::{Verdict, Verification};
use replab_data::failover::transactions::TableChanges;
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_data::work::comparison::{ComparisonCase, ComparisonTable};
use replab_data::work::reads::ReadStats;
use replab_data::work::write_ids::count_ids;
use replab_data::{NodeName, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::script::{Script, Step, StepKind};

use crate::learner::LearnerReport;
use crate::{
    FaultReport, HandoverReport, NodeReport, RejoinReport, Report, SideReport, StepReport, TimelineReport, archive,
};

const LOG_LINES: usize = 20;

pub struct ReportDocument {
    pub title: String,
    /// The learner's result and its colour. It stands above the verdict.
    pub learner: Option<(Tone, String)>,
    /// The verdict and its colour.
    pub verdict: (Tone, String),
    /// The sentences that explain it.
    pub findings: Vec<String>,
    pub sections: Vec<ReportSection>,
}

/// A table with a title.
pub struct ReportSection {
    pub title: String,
    pub head: Vec<String>,
    pub rows: Vec<ReportRow>,
    pub style: SectionStyle,
}

/// How a page shows a section.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SectionStyle {
    Open,
    /// It is open, and the lab's incidents and charts follow it.
    WithCharts,
    /// It is long, and shown on request.
    Folded,
    /// It is folded too, and its rows are lines of a log.
    Log,
}

impl ReportSection {
    fn with_style(self, style: SectionStyle) -> Self {
        Self { style, ..self }
    }
}

pub struct ReportRow {
    pub tone: Tone,
    pub cells: Vec<String>,
    /// Whether the cells are a lesson's Markdown.
    pub prose: bool,
    /// The exact steps behind it, one a line.
    pub details: Vec<String>,
}

impl ReportRow {
    pub fn new(tone: Tone, cells: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            tone,
            cells: cells.into_iter().map(Into::into).collect(),
            prose: false,
            details: Vec::new(),
        }
    }

    fn plain(cells: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::new(Tone::Plain, cells)
    }
}

pub fn section(title: &str, head: &[&str], rows: impl Iterator<Item = ReportRow>) -> ReportSection {
    ReportSection {
        title: title.to_owned(),
        head: head.iter().map(|name| (*name).to_owned()).collect(),
        rows: rows.collect(),
        style: SectionStyle::Open,
    }
}

pub(super) fn build_document(report: &Report, lab: &Lab) -> ReportDocument {
    let script = lab.lesson();
    let title = match (script, &report.chaos) {
        (Some(script), _) => script.title.clone(),
        (None, Some(chaos)) => format!("Chaos, seed {}", chaos.seed),
        (None, None) => "A lab".to_owned(),
    };

    ReportDocument {
        title,
        learner: report.learner.as_ref().and_then(LearnerReport::verdict),
        verdict: lab_durability_verdict(lab),
        findings: findings(report),
        sections: all_sections(report, lab),
    }
}

/// The sentences below the verdict: failed steps, the error, and lost writes.
fn findings(report: &Report) -> Vec<String> {
    let mut findings = Vec::new();
    for step in report.steps.iter().filter(|step| !step.ok) {
        findings.push(format!("failed: {} ({})", step.name, step.detail));
    }
    if let Some(error) = report.error_message() {
        findings.push(error);
    }
    if !report.losses.is_empty() {
        findings.push(report.losses.clone());
    }

    findings.extend(archive::findings(report));
    findings
}

/// The sections that have rows, in the order of the page. The learner's come first.
fn all_sections(report: &Report, lab: &Lab) -> Vec<ReportSection> {
    let script = lab.lesson();
    let mut sections = report.learner.as_ref().map_or_default(LearnerReport::sections);
    if let Some(script) = script {
        sections.push(takeaways_section(script));
        sections.push(questions_section(script));
    }

    sections.push(about_section(report, lab));
    if let Some(script) = script {
        sections.push(chapters_section(script));
    }
    sections.push(steps_section(report));
    if let Some(chaos) = &report.chaos {
        sections.push(chaos_rounds_section(chaos));
    }

    for (group_report, model) in report.group_reports().iter().zip(lab.iter()) {
        sections.push(writes_section(group_report, model));
        sections.push(transactions_section(group_report, model));
    }
    sections.extend(lab.iter().map(reads_section));
    sections.extend(lab.shared.comparisons.iter().map(comparison_section));

    sections.extend([
        losses_section(report),
        status_section(report),
        nodes_section(report),
        handovers_section(report),
        faults_section(report),
    ]);
    if report.timelines.len() > 1 {
        sections.push(timelines_section(report));
    }
    sections.extend(archive::sections(report));
    sections.extend([
        rejoins_section(report),
        split_brain_section(report),
        journal_section(lab),
        server_logs_section(lab),
    ]);

    sections.retain(|section| !section.rows.is_empty());
    sections
}

/// The verdicts of all groups in one line, with the colour of the worst.
fn lab_durability_verdict(lab: &Lab) -> (Tone, String) {
    let (mut tones, texts): (Vec<Tone>, Vec<String>) = lab.iter().map(group_durability_verdict).unzip();
    if lab.loss_statuses().iter().any(|loss| loss.state != LossState::Nothing) {
        tones.push(Tone::Warn);
    }
    let worst = [Tone::Bad, Tone::Warn]
        .into_iter()
        .find(|tone| tones.contains(tone))
        .unwrap_or(Tone::Good);
    (worst, texts.join("; "))
}

fn group_durability_verdict(model: LabModel) -> (Tone, String) {
    let (mut tone, mut text) = durability_verdict(model.verification.as_ref());
    if let Some(age) = model.describe_outdated_reading() {
        if tone == Tone::Good {
            tone = Tone::Warn;
        }
        text = format!("{text}, as far as is known: {age}");
    }

    if let Some(group) = &model.group_name {
        text = format!("{group}: {text}");
    }
    (tone, text)
}

/// The durability guarantees, in the words and colours of the screen: lost writes are never shown in green.
fn durability_verdict(verification: Option<&Verification>) -> (Tone, String) {
    let Some(v) = verification else {
        return (
            Tone::Warn,
            "Unknown whether writes are lost: the nodes were not read".to_owned(),
        );
    };

    let tone = match v.verdict {
        Verdict::Sound if v.is_healthy() => Tone::Good,
        Verdict::Sound | Verdict::Unknown(_) => Tone::Warn,
        Verdict::Broken(_) => Tone::Bad,
    };
    (tone, v.headline())
}

pub(super) fn format_seconds(ms: u64) -> String {
    format!("{:.3} s", ms as f64 / 1e3)
}

pub(super) fn format_stamp(at: Stamp) -> String {
    format_seconds(at.0 / 1_000)
}

fn to_string_or_empty(value: Option<&impl ToString>) -> String {
    value.map_or_default(ToString::to_string)
}

fn about_section(report: &Report, lab: &Lab) -> ReportSection {
    let nodes = lab
        .iter()
        .flat_map(|model| &model.group.nodes)
        .map(|n| n.name.as_str())
        .collect::<Vec<_>>()
        .join(", ");

    let expectations = match (report.expectations.passed, report.expectations.failed) {
        (0, 0) => String::new(),
        (passed, failed) => format!("{passed} held, {failed} did not"),
    };
    let facts = [
        (
            "PostgreSQL",
            format!("{}, {}, {}", report.postgres, report.runtime, lab.shared.source),
        ),
        ("Nodes", nodes),
        (
            "Startup",
            report
                .bring_up_ms
                .map_or("failed".to_owned(), |ms| format!("in {}", format_seconds(ms))),
        ),
        ("Duration", format_stamp(lab.shared.now)),
        ("Expectations", expectations),
        ("replab", report.replab.clone()),
    ];

    let lesson = to_string_or_empty(report.scenario.as_ref());
    let summary = to_string_or_empty(lab.lesson().map(|script| &script.summary));
    let mut rows = vec![
        ReportRow::plain(["Lesson", &lesson]),
        ReportRow {
            prose: true,
            ..ReportRow::plain(["Summary", &summary])
        },
    ];
    rows.extend(facts.map(|(name, value)| ReportRow::plain([name, &value])));
    rows.retain(|row| !row.cells[1].is_empty());
    section("The lab", &["", ""], rows.into_iter()).with_style(SectionStyle::WithCharts)
}

/// The items of the lesson's "What to remember" text, if the lesson got that far.
fn takeaways_section(script: &Script) -> ReportSection {
    const TITLE: &str = "What to remember";
    let reached = script.steps.iter().take(script.current_index() + 1);
    let texts = reached
        .filter(|step| step.headline() == TITLE)
        .filter_map(|step| match &step.kind {
            StepKind::Say(text) => Some(text.split_once('\n')?.1),
            _ => None,
        });

    let rules = texts
        .flat_map(|text| text.split("\n- "))
        .map(str::trim)
        .filter(|rule| !rule.is_empty());
    section(
        TITLE,
        &[""],
        rules.map(|rule| ReportRow {
            prose: true,
            ..ReportRow::plain([rule])
        }),
    )
}

fn chapters_section(script: &Script) -> ReportSection {
    let rows = script
        .playback
        .chapter_starts
        .iter()
        .zip(&script.playback.scenes)
        .map(|((step, began), scene)| {
            let name = script.chapter_of(*step).map_or("", |(_, name)| name);
            ReportRow::plain([name, &format_stamp(*began), scene])
        });
    section("Chapters", &["Chapter", "Started at", "Cluster state"], rows)
}

/// The questions whose answers were shown, with what the learner answered.
fn questions_section(script: &Script) -> ReportSection {
    let row = |step: usize| {
        if script.hides_answer(step) {
            return None;
        }

        let question = script.question_at_step(step)?;
        let tone = match script.is_first_answer_correct(step) {
            Some(true) => Tone::Good,
            Some(false) => Tone::Warn,
            None => Tone::Plain,
        };
        let answer = match script.first_answer(step) {
            Some(choice) => question.choices.get(choice).map_or("", String::as_str),
            None => "–",
        };
        let asked = question.text.trim_start_matches(['#', ' ']);

        Some(ReportRow {
            prose: true,
            ..ReportRow::new(tone, [asked, answer, question.correct_choice(), &question.why])
        })
    };

    let revealed = script
        .steps
        .iter()
        .take(script.playback.results.len())
        .filter_map(Step::revealed_question_index);

    section(
        "Questions and answers",
        &["Question", "Answered", "Correct", "Why"],
        revealed.filter_map(row),
    )
}

fn steps_section(report: &Report) -> ReportSection {
    let row = |(number, step): (usize, &StepReport)| {
        let (tone, result) = if step.ok {
            (Tone::Good, "ok")
        } else {
            (Tone::Bad, "FAILED")
        };

        let row = ReportRow::new(
            tone,
            [
                &number.to_string(),
                &step.kind,
                &step.name,
                result,
                &format_seconds(step.ms),
                &step.detail,
            ],
        );

        ReportRow {
            prose: ["say", "ask", "reveal"].contains(&step.kind.as_str()),
            ..row
        }
    };

    let shown = (1..)
        .zip(&report.steps)
        .filter(|(_, step)| step.kind != "say" || !step.ok);
    section(
        "Steps and expectations",
        &["#", "Kind", "Step", "Result", "Took", "Evidence"],
        shown.map(row),
    )
    .with_style(SectionStyle::Folded)
}

fn title_with_group_name(title: &str, model: LabModel) -> String {
    model
        .group_name
        .as_ref()
        .map_or(title.to_owned(), |group| format!("{title} of group {group}"))
}

/// The counts of one group's writes.
fn writes_section(report: &Report, model: LabModel) -> ReportSection {
    let w = &report.writes;
    let mut all = vec![
        ("tried", w.tried, Tone::Plain),
        ("acknowledged", w.acked, Tone::Plain),
        ("acknowledged with a warning", w.acked_with_warning, Tone::Warn),
        ("failed", w.failed, Tone::Plain),
        ("without an answer", w.unknown, Tone::Warn),
        ("lost: acknowledged, not on the primary", w.lost, Tone::Bad),
        ("of those, still on another node", w.stranded, Tone::Warn),
    ];

    if let Some(verification) = &model.verification
        && let Some(lost) = verification.count_writes_on_no_node()
    {
        all.push(("of those, on no node", lost, Tone::Bad));
    }

    let row = |(name, count, tone): (&str, u64, Tone)| {
        ReportRow::new(if count > 0 { tone } else { Tone::Plain }, [name, &count.to_string()])
    };
    section(
        &title_with_group_name("Writes", model),
        &["", "Writes"],
        all.into_iter().map(row),
    )
}

/// The rows of the other committed transactions that the primary lacks.
fn transactions_section(report: &Report, model: LabModel) -> ReportSection {
    let lost = report.lost_transactions.as_ref();
    let prefix = if lost.is_some_and(|lost| !lost.exact) {
        "At least "
    } else {
        ""
    };
    let count = count_with_noun(lost.map_or(0, |lost| lost.count), "lost transaction");
    let row = |table: &TableChanges| {
        let name = |name: &Option<String>| name.clone().unwrap_or_else(|| "unknown".to_owned());
        let cells = [
            name(&table.database),
            name(&table.table),
            table.rows.inserted.to_string(),
            table.rows.updated.to_string(),
            table.rows.deleted.to_string(),
        ];
        ReportRow::new(Tone::Bad, cells)
    };
    section(
        &title_with_group_name(&format!("{prefix}{count}"), model),
        &["Database", "Table", "Inserted", "Updated", "Deleted"],
        lost.iter().flat_map(|lost| &lost.tables).map(row),
    )
}

fn reads_section(model: LabModel) -> ReportSection {
    let ms = |us: u64| format!("{:.1} ms", us as f64 / 1e3);
    let row = |(node, stats): (&NodeName, &ReadStats)| {
        let visible_after = stats.visibility_delay_us(99).map_or("–".to_owned(), ms);
        let counts = [
            stats.reads,
            stats.stale,
            stats.missing_own_write,
            stats.went_back_in_time,
            stats.max_missing_writes,
        ]
        .map(|n| n.to_string());
        let tone = if stats.stale > 0 { Tone::Warn } else { Tone::Plain };
        ReportRow::new(
            tone,
            once(node.to_string())
                .chain(counts)
                .chain([ms(stats.oldest_us), visible_after]),
        )
    };

    let head = [
        "Server",
        "Reads",
        "Stale",
        "Own write missing",
        "Back in time",
        "Most writes missing",
        "Oldest of them",
        "All writes visible after (p99)",
    ];

    section(
        &title_with_group_name("Reads", model),
        &head,
        model.readers.totals_by_node.iter().map(row),
    )
}

/// A table of `compare`. Notes on how to read the numbers come last.
fn comparison_section(table: &ComparisonTable) -> ReportSection {
    let columns = table.columns();
    let row = |case: &ComparisonCase| {
        ReportRow::plain(once(case.label.clone()).chain(columns.iter().map(|column| case.format_value(*column))))
    };
    let note = |note: &String| ReportRow::plain(once(note.as_str()).chain(repeat_n("", columns.len())));
    let rows = table.cases.iter().map(row).chain(table.notes.iter().map(note));
    let head: Vec<&str> = once("")
        .chain(columns.iter().map(|column| column.description()))
        .collect();
    section(&format!("Compared: {}", table.subject.description()), &head, rows)
}

fn losses_section(report: &Report) -> ReportSection {
    let row = |loss: &LossStatus| {
        let tone = match loss.state {
            LossState::Nothing => Tone::Plain,
            LossState::Counting | LossState::Unknown => Tone::Warn,
            LossState::Lost => Tone::Bad,
        };
        ReportRow::new(tone, [&loss.summary])
    };
    section("Losses", &[""], report.loss_checks.iter().map(row))
}

fn status_section(report: &Report) -> ReportSection {
    let mut rows = Vec::new();
    for node in &report.status {
        for (tone, level, findings) in [
            (Tone::Bad, "problem", &node.problems),
            (Tone::Warn, "warning", &node.warnings),
        ] {
            rows.extend(
                findings
                    .iter()
                    .map(|finding| ReportRow::new(tone, [level, &finding.summary, &finding.explanation])),
            );
        }
    }
    section(
        "Problems and warnings at the end",
        &["", "What", "Why"],
        rows.into_iter(),
    )
}

fn nodes_section(report: &Report) -> ReportSection {
    let row = |n: &NodeReport| {
        let value = |count: u64| {
            if n.unreadable.is_some() {
                "–".to_owned()
            } else {
                count.to_string()
            }
        };

        let tone = if n.missing > 0 || n.unreadable.is_some() {
            Tone::Warn
        } else {
            Tone::Plain
        };
        let unreadable = to_string_or_empty(n.unreadable.as_ref());
        ReportRow::new(
            tone,
            [
                n.node.clone(),
                value(n.rows),
                value(n.present),
                value(n.missing),
                unreadable,
            ],
        )
    };

    let head = [
        "Node",
        "Writer's rows",
        "Acknowledged and present",
        "Missing",
        "Could not be read",
    ];
    section("Each node at the last reading", &head, report.nodes.iter().map(row))
}

fn handovers_section(report: &Report) -> ReportSection {
    let format_phase = |ms: Option<f64>| ms.map_or("–".to_owned(), |ms| format!("{ms:.0} ms"));
    let row = |handover: &HandoverReport| {
        let old = handover.old.as_deref().unwrap_or("none");
        let new = handover.new.as_deref().unwrap_or("none");
        let phases = &handover.split;
        let cells = [
            handover.kind.clone(),
            handover.cause.clone(),
            format!("{old} → {new}"),
            handover.from.clone(),
            format_phase(phases.detection_ms),
            format_phase(phases.election_ms),
            format_phase(phases.promotion_ms),
            format_phase(phases.first_ack_ms),
            format_phase(phases.rto_ms),
            format_phase(phases.repoint_ms),
            to_string_or_empty(handover.failed.as_ref()),
        ];

        let tone = if handover.failed.is_some() {
            Tone::Bad
        } else {
            Tone::Plain
        };
        ReportRow::new(tone, cells)
    };

    let times = [
        "Detection",
        "Election",
        "Promotion",
        "First write",
        "RTO",
        "Others follow",
    ];
    let head = [&["Kind", "Cause", "Primary", "Counted from"][..], &times, &["Failed"]].concat();
    section("Handovers", &head, report.handovers.iter().map(row))
}

fn faults_section(report: &Report) -> ReportSection {
    let row = |f: &FaultReport| {
        ReportRow::plain([
            &f.kind,
            &f.what,
            &format_seconds(f.from_ms),
            &f.to_ms.map_or("to the end".to_owned(), format_seconds),
        ])
    };
    section("Faults", &["Kind", "What", "From", "To"], report.faults.iter().map(row))
}

fn timelines_section(report: &Report) -> ReportSection {
    let row = |t: &TimelineReport| {
        let parent = to_string_or_empty(t.parent.as_ref());
        let fork = to_string_or_empty(t.fork.as_ref());
        ReportRow::plain([t.id.to_string(), parent, fork, t.node.clone(), format_seconds(t.at_ms)])
    };
    section(
        "Timelines",
        &["Timeline", "Parent", "Forked at", "Node", "At"],
        report.timelines.iter().map(row),
    )
}

fn rejoins_section(report: &Report) -> ReportSection {
    let row = |r: &RejoinReport| {
        let discarded = r
            .discarded
            .as_ref()
            .map_or("could not be counted".to_owned(), |ids| count_ids(ids).to_string());
        ReportRow::plain([
            &r.node,
            &format_seconds(r.at_ms),
            &r.method,
            &discarded,
            &to_string_or_empty(r.fallback_reason.as_ref()),
        ])
    };
    let head = ["Node", "At", "How", "Writer's rows discarded", "Fallback reason"];
    section("Rejoined nodes", &head, report.rejoins.iter().map(row))
}

fn split_brain_section(report: &Report) -> ReportSection {
    let row = |s: &SideReport| {
        ReportRow::new(
            Tone::Warn,
            [
                s.node.clone(),
                count_ids(&s.only).to_string(),
                s.lost_if_it_loses.to_string(),
            ],
        )
    };

    let head = [
        "Primary",
        "Writer's rows only on this node",
        "Acknowledged writes lost if another wins",
    ];
    section("Two primaries", &head, report.sides.iter().map(row))
}

fn chaos_rounds_section(chaos: &ChaosReport) -> ReportSection {
    let row = |(r, failure): (&RoundReport, Option<&str>)| ReportRow {
        tone: if failure.is_some() { Tone::Bad } else { Tone::Good },
        cells: vec![
            r.number.to_string(),
            format_seconds(r.at_ms),
            format!("{}, {}", r.rule, r.level),
            r.actions
                .iter()
                .map(|a| format!("{} ({})", a.command, a.outcome))
                .collect::<Vec<_>>()
                .join("; "),
            r.recovered_after_ms.map_or("never".to_owned(), format_seconds),
            to_string_or_empty(r.verdict.as_ref()),
        ],
        prose: false,
        details: r
            .repairs
            .iter()
            .map(|a| format!("{} {}: {}", format_seconds(a.at_ms), a.command, a.outcome))
            .collect(),
    };

    let failure = chaos
        .failure
        .as_deref()
        .map(|why| ReportRow::new(Tone::Bad, ["failed", "", "", why, "", ""]));
    let head = ["Round", "At", "Rule", "Faults", "Recovered after", "Verdict"];
    section(
        "Chaos rounds",
        &head,
        chaos.rounds_with_failure().map(row).chain(failure),
    )
}

fn journal_section(lab: &Lab) -> ReportSection {
    let row = |e: &JournalEntry| ReportRow {
        details: e.steps.iter().map(ToString::to_string).collect(),
        ..ReportRow::new(e.tone, [&format_stamp(e.at), e.actor.word(), &e.text])
    };
    section(
        "What happened",
        &["At", "Who", "What"],
        lab.shared.journal.entries().map(row),
    )
    .with_style(SectionStyle::Folded)
}

fn server_logs_section(lab: &Lab) -> ReportSection {
    let mut rows = Vec::new();
    for node in lab.iter().flat_map(|model| &model.group.nodes) {
        let older = node.logs.len().saturating_sub(LOG_LINES);
        for LogEntry { at, line, .. } in node.logs.iter().skip(older) {
            rows.push(ReportRow::plain([
                node.name.as_str(),
                &format_stamp(*at),
                &line.severity,
                &line.text,
            ]));
        }
    }

    section(
        "What the nodes logged last",
        &["Node", "At", "Severity", "Line"],
        rows.into_iter(),
    )
    .with_style(SectionStyle::Log)
}
