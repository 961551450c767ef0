//! The content of a report for people, whatever its form: sections of texts and tables.

use crate::model::lab::journal::{Entry, Tone};
use crate::model::lessons::script::{Question, Script, Step, StepKind};
use crate::model::work::comparison::{Case, Comparison};
use crate::model::work::readers::Tally;
use crate::model::work::verdict::{Verdict, Verification};
use crate::model::{Lab, Model, Node, NodeName, Shared, Stamp};
use crate::report::chaos::ChaosReport;
use crate::report::{FaultReport, HandoverReport, NodeReport, Report};

const LOG_LINES: usize = 20;

pub(super) struct Sheet {
    /// Its heading.
    pub title: String,
    /// The verdict and its colour.
    pub verdict: (Tone, String),
    /// The sentences that explain it.
    pub findings: Vec<String>,
    /// The tables.
    pub sections: Vec<Section>,
}

pub(super) struct Section {
    /// The heading.
    pub title: String,
    /// The columns.
    pub head: Vec<&'static str>,
    /// The rows.
    pub rows: Vec<Row>,
}

pub(super) struct Row {
    /// Its colour.
    pub tone: Tone,
    /// Its cells.
    pub cells: Vec<String>,
    /// Whether the cells are a lesson's Markdown.
    pub prose: bool,
    /// The exact steps behind it, one a line.
    pub more: Vec<String>,
}

impl Row {
    fn new(cells: Vec<String>) -> Self {
        Self { tone: Tone::Plain, cells, prose: false, more: Vec::new() }
    }
}

pub(super) fn of(report: &Report, lab: &Lab) -> Sheet {
    let script = lab.shared.lesson();
    let title = match (script, &report.chaos) {
        (Some(script), _) => script.title.clone(),
        (None, Some(chaos)) => format!("Chaos of seed {}", chaos.seed),
        (None, None) => "A lab".to_owned(),
    };
    let failed = report.steps.iter().filter(|s| !s.ok).map(|s| format!("failed: {} ({})", s.name, s.detail));
    let mut findings: Vec<String> = failed.chain(report.broke_off()).collect();
    findings.extend(Some(report.losses.clone()).filter(|l| !l.is_empty()));
    let mut all = vec![to_remember(lab), questions(lab), about(report, lab), chapters(lab)];
    all.extend([steps(report), rounds(report.chaos.as_ref())]);
    all.extend(report.each().iter().zip(lab.iter()).map(|(of_group, model)| writes(of_group, model)));
    all.extend(lab.iter().map(reads));
    all.extend(lab.shared.measured.iter().map(compared));
    all.extend([
        nodes(&report.nodes),
        handovers(&report.handovers),
        faults(&report.faults),
        timelines(report),
        rejoins(report),
        sides(report),
        story(&lab.shared),
        logs(lab),
    ]);
    let sections = all.into_iter().filter(|s| !s.rows.is_empty()).collect();
    Sheet { title, verdict: verdicts(lab), findings, sections }
}

fn verdicts(lab: &Lab) -> (Tone, String) {
    let of = |model: Model| {
        let (tone, text) = verdict(model.verification.as_ref());
        (tone, model.called.as_ref().map_or(text.clone(), |group| format!("{group}: {text}")))
    };
    let all: Vec<(Tone, String)> = lab.iter().map(of).collect();
    let has = |tone: Tone| all.iter().any(|(t, _)| *t == tone);
    let worst = [Tone::Bad, Tone::Warn].into_iter().find(|tone| has(*tone)).unwrap_or(Tone::Good);
    (worst, all.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("; "))
}

/// The durability promises, in the words and colours of the screen: lost writes are never shown in green.
fn verdict(verification: Option<&Verification>) -> (Tone, String) {
    let Some(v) = verification else {
        return (Tone::Warn, "Not known whether a promise was broken: the nodes were not read".to_owned());
    };
    let tone = match v.verdict {
        Verdict::Sound if v.is_well() => Tone::Good,
        Verdict::Sound | Verdict::Unknown(_) => Tone::Warn,
        Verdict::Broken(_) => Tone::Bad,
    };
    (tone, v.promises_in_words())
}

pub(super) fn journal(lab: &Shared) -> Vec<String> {
    lab.journal.entries().map(|e| format!("{}  {}  {}", moment(e.at.0 / 1_000), e.who.word(), e.text)).collect()
}

fn moment(ms: u64) -> String {
    format!("{:.3} s", ms as f64 / 1e3)
}

fn section<const N: usize>(title: &str, head: [&'static str; N], rows: Vec<Row>) -> Section {
    Section { title: title.to_owned(), head: head.into(), rows }
}

fn about(report: &Report, lab: &Lab) -> Section {
    let e = &report.expectations;
    let nodes = lab.iter().flat_map(|model| &model.group.nodes).map(|n| n.name.as_str()).collect::<Vec<_>>().join(", ");
    let up = report.bring_up_ms.map_or("not at all".to_owned(), |ms| format!("in {}", moment(ms)));
    let expectations = match e.passed + e.failed {
        0 => String::new(),
        _ => format!("{} held, {} did not", e.passed, e.failed),
    };
    let all = [
        ("Lesson", report.scenario.clone().unwrap_or_default()),
        ("Summary", lab.shared.lesson().map(|s| s.summary.clone()).unwrap_or_default()),
        ("PostgreSQL", format!("{}, {}, {}", report.postgres, report.runtime, lab.shared.source)),
        ("Nodes", nodes),
        ("Came up", up),
        ("Lasted", moment(lab.shared.now.0 / 1_000)),
        ("Expectations", expectations),
        ("replab", report.replab.clone()),
    ];
    let rows = all.into_iter().filter(|(_, value)| !value.is_empty());
    let row =
        |(name, value): (&str, String)| Row { prose: name == "Summary", ..Row::new(vec![name.to_owned(), value]) };
    section("The lab", ["", ""], rows.map(row).collect())
}

/// The rules at the lesson's end, if it got so far.
fn to_remember(lab: &Lab) -> Section {
    const TITLE: &str = "What to remember";
    let reached = lab.shared.lesson().into_iter().flat_map(|script| script.steps.iter().take(script.stands_at() + 1));
    let texts = reached.filter(|step| step.headline() == TITLE).filter_map(|step| match &step.kind {
        StepKind::Say(text) => Some(text.split_once('\n')?.1),
        _ => None,
    });
    let rules = texts.flat_map(|text| text.split("\n- ")).map(str::trim).filter(|rule| !rule.is_empty());
    section(TITLE, [""], rules.map(|rule| Row { prose: true, ..Row::new(vec![rule.to_owned()]) }).collect())
}

fn chapters(lab: &Lab) -> Section {
    let script = lab.shared.lesson();
    let begun = script
        .into_iter()
        .flat_map(|script| script.chapters_begun.iter().zip(&script.scenes).map(move |(c, s)| (script, c, s)));
    let row = |(script, (at, when), scene): (&Script, &(usize, Stamp), &String)| {
        let name = script.chapter_of(*at).map_or("", |(_, name)| name);
        Row::new(vec![name.to_owned(), moment(when.0 / 1_000), scene.clone()])
    };
    section("Chapters", ["Chapter", "Began at", "The cluster then"], begun.map(row).collect())
}

/// The questions whose answers were shown, with what the learner answered.
fn questions(lab: &Lab) -> Section {
    let told = |script: &Script, step: &Step| match step.kind {
        StepKind::Reveal(of) => Some((of, script.question(of)?.clone())),
        _ => None,
    };
    let row = |(answered, question): (Option<usize>, Question)| {
        let choice = |n: usize| question.choices.get(n).cloned().unwrap_or_default();
        let tone = match answered {
            Some(n) if n == question.answer => Tone::Good,
            Some(_) => Tone::Warn,
            None => Tone::Plain,
        };
        let answer = answered.map_or("–".to_owned(), choice);
        let asked = question.text.trim_start_matches(['#', ' ']).to_owned();
        Row { tone, prose: true, ..Row::new(vec![asked, answer, choice(question.answer), question.why.clone()]) }
    };
    let rows = lab.shared.lesson().map_or_else(Vec::new, |script| {
        let reached = script.steps.iter().take(script.results.len());
        let asked = reached.filter_map(|step| told(script, step));
        asked.map(|(of, question)| row((script.answers.get(&of).copied(), question))).collect()
    });
    section("Questions and answers", ["Question", "Answered", "Right", "Why"], rows)
}

fn steps(report: &Report) -> Section {
    let told = report.steps.iter().enumerate().filter(|(_, s)| s.kind != "say" || !s.ok);
    let row = |(n, step): (usize, &crate::report::StepReport)| Row {
        tone: if step.ok { Tone::Good } else { Tone::Bad },
        cells: vec![
            (n + 1).to_string(),
            step.kind.clone(),
            step.name.clone(),
            if step.ok { "ok" } else { "FAILED" }.to_owned(),
            moment(step.ms),
            step.detail.clone(),
        ],
        prose: ["say", "ask", "reveal"].contains(&step.kind.as_str()),
        more: Vec::new(),
    };
    section("Steps and expectations", ["#", "Kind", "Step", "Result", "Took", "Evidence"], told.map(row).collect())
}

/// Lost writes are on no node. Those that only the primary lacks may still be on a node that wasn't read.
fn writes(report: &Report, model: Model) -> Section {
    let w = &report.writes;
    let mut all = vec![
        ("tried", w.tried, Tone::Plain),
        ("acknowledged", w.acked, Tone::Plain),
        ("acknowledged with a warning", w.acked_with_warning, Tone::Warn),
        ("failed", w.failed, Tone::Plain),
        ("without an answer", w.unknown, Tone::Warn),
        ("acknowledged, not on the primary", w.lost, Tone::Warn),
        ("of those, still on another node", w.stranded, Tone::Warn),
    ];
    let gone = model.verification.as_ref().and_then(Verification::gone);
    all.extend(gone.map(|gone| ("of those, lost, on no node", gone, Tone::Bad)));
    let row = |(name, count, tone): (&str, u64, Tone)| Row {
        tone: if count > 0 { tone } else { Tone::Plain },
        ..Row::new(vec![name.to_owned(), count.to_string()])
    };
    let group_suffix = report.group.as_ref().map_or(String::new(), |group| format!(" of group {group}"));
    section(&format!("Writes{group_suffix}"), ["", "Writes"], all.into_iter().map(row).collect())
}

fn reads(model: Model) -> Section {
    let ms = |us: u64| format!("{:.1} ms", us as f64 / 1e3);
    let row = |(node, t): (&NodeName, &Tally)| {
        let shown = t.shown_after(99).map_or("–".to_owned(), ms);
        let counts = [t.reads, t.stale, t.own, t.back, t.most].map(|n| n.to_string());
        let tone = if t.stale > 0 { Tone::Warn } else { Tone::Plain };
        let cells = std::iter::once(node.to_string()).chain(counts).chain([ms(t.oldest_us), shown]);
        Row { tone, ..Row::new(cells.collect()) }
    };
    let head = [
        "Server",
        "Reads",
        "Stale",
        "Own write missing",
        "Back in time",
        "Most writes missing",
        "Oldest of them",
        "99 of 100 show all writes after",
    ];
    let reads_suffix = model.called.as_ref().map_or(String::new(), |group| format!(" of group {group}"));
    section(&format!("Reads{reads_suffix}"), head, model.readers.nodes.iter().map(row).collect())
}

/// A table of `compare`. Notes on how to read the figures come last.
fn compared(table: &Comparison) -> Section {
    let columns = table.columns();
    let row = |case: &Case| {
        Row::new(std::iter::once(case.told.clone()).chain(columns.iter().map(|column| case.shown(*column))).collect())
    };
    let blanks = || std::iter::repeat_n(String::new(), columns.len());
    let note = |note: &String| Row::new(std::iter::once(note.clone()).chain(blanks()).collect());
    let rows = table.cases.iter().map(row).chain(table.notes.iter().map(note)).collect();
    let head = std::iter::once("").chain(columns.iter().map(|column| column.told())).collect();
    Section { title: format!("Compared: {}", table.subject.told()), head, rows }
}

fn nodes(all: &[NodeReport]) -> Section {
    let row = |n: &NodeReport| {
        let figure = |count: u64| if n.unreadable.is_some() { "–".to_owned() } else { count.to_string() };
        let tone = if n.missing > 0 || n.unreadable.is_some() { Tone::Warn } else { Tone::Plain };
        let cells = [n.node.clone(), figure(n.rows), figure(n.present), figure(n.missing)];
        Row { tone, ..Row::new(cells.into_iter().chain(Some(n.unreadable.clone().unwrap_or_default())).collect()) }
    };
    let head = ["Node", "Rows of the writer", "Acknowledged ones there", "Missing", "Could not be read"];
    section("Each node at the last reading", head, all.iter().map(row).collect())
}

fn part(ms: Option<f64>) -> String {
    ms.map_or("–".to_owned(), |ms| format!("{ms:.0} ms"))
}

fn handovers(all: &[HandoverReport]) -> Section {
    let row = |h: &HandoverReport| {
        let who = |name: &Option<String>| name.clone().unwrap_or_else(|| "nobody".to_owned());
        let s = &h.split;
        let mut cells =
            vec![h.kind.clone(), h.cause.clone(), format!("{} → {}", who(&h.old), who(&h.new)), h.from.clone()];
        cells.extend([s.detection_ms, s.election_ms, s.promotion_ms, s.first_ack_ms, s.rto_ms, s.repoint_ms].map(part));
        cells.push(h.failed.clone().unwrap_or_default());
        Row { tone: if h.failed.is_some() { Tone::Bad } else { Tone::Plain }, ..Row::new(cells) }
    };
    let head = [
        "Kind",
        "Cause",
        "Primary",
        "Counted from",
        "Detection",
        "Election",
        "Promotion",
        "First write",
        "RTO",
        "Others follow",
        "Failed",
    ];
    section("Handovers", head, all.iter().map(row).collect())
}

fn faults(all: &[FaultReport]) -> Section {
    let row = |f: &FaultReport| {
        let to = f.to_ms.map_or("to the end".to_owned(), moment);
        Row::new(vec![f.kind.clone(), f.what.clone(), moment(f.from_ms), to])
    };
    section("Faults", ["Kind", "What", "From", "To"], all.iter().map(row).collect())
}

fn timelines(report: &Report) -> Section {
    let row = |t: &crate::report::TimelineReport| {
        let parent = t.parent.map(|p| p.to_string()).unwrap_or_default();
        Row::new(vec![t.id.to_string(), parent, t.fork.clone().unwrap_or_default(), t.node.clone(), moment(t.at_ms)])
    };
    let rows = if report.timelines.len() > 1 { report.timelines.iter().map(row).collect() } else { Vec::new() };
    section("Timelines", ["Timeline", "Parent", "Forked at", "Node", "At"], rows)
}

fn rejoins(report: &Report) -> Section {
    let thrown = |ids: &std::collections::BTreeMap<u32, Vec<(u64, u64)>>| {
        ids.values().flatten().map(|(first, last)| last - first + 1).sum::<u64>().to_string()
    };
    let row = |r: &crate::report::RejoinReport| {
        let away = r.thrown_away.as_ref().map_or("could not be counted".to_owned(), thrown);
        Row::new(vec![r.node.clone(), moment(r.at_ms), r.road.clone(), away, r.detour.clone().unwrap_or_default()])
    };
    section(
        "Nodes that came back",
        ["Node", "At", "How", "Rows of the writer thrown away", "Why not shorter"],
        report.rejoins.iter().map(row).collect(),
    )
}

fn sides(report: &Report) -> Section {
    let row = |s: &crate::report::SideReport| {
        let only: u64 = s.only.values().flatten().map(|(first, last)| last - first + 1).sum();
        Row { tone: Tone::Warn, ..Row::new(vec![s.node.clone(), only.to_string(), s.lost_if_it_loses.to_string()]) }
    };
    let head = ["Primary", "Rows of the writer only it has", "Acknowledged ones lost if another wins"];
    section("Two primaries", head, report.sides.iter().map(row).collect())
}

fn rounds(chaos: Option<&ChaosReport>) -> Section {
    let row = |r: &crate::report::chaos::RoundReport, bad: bool| Row {
        tone: if bad { Tone::Bad } else { Tone::Good },
        cells: vec![
            r.number.to_string(),
            moment(r.at_ms),
            format!("{}, {}", r.rule, r.level),
            r.acts.iter().map(|a| format!("{} ({})", a.command, a.outcome)).collect::<Vec<_>>().join("; "),
            r.whole_after_ms.map_or("not again".to_owned(), moment),
            r.verdict.clone().unwrap_or_default(),
        ],
        prose: false,
        more: r.mends.iter().map(|a| format!("{} {}: {}", moment(a.at_ms), a.command, a.outcome)).collect(),
    };
    let rows = chaos.map_or_else(Vec::new, |c| {
        let last = c.rounds.len().saturating_sub(1);
        let mut rows: Vec<Row> =
            c.rounds.iter().enumerate().map(|(n, r)| row(r, n == last && c.failure.is_some())).collect();
        if let Some(why) = &c.failure {
            rows.push(Row {
                tone: Tone::Bad,
                ..Row::new(vec![
                    "failed".to_owned(),
                    String::new(),
                    String::new(),
                    why.clone(),
                    String::new(),
                    String::new(),
                ])
            });
        }
        rows
    });
    section("Rounds of chaos", ["Round", "At", "Rule", "Faults", "Whole after", "Verdict"], rows)
}

fn story(lab: &Shared) -> Section {
    let row = |e: &Entry| Row {
        tone: e.tone,
        cells: vec![moment(e.at.0 / 1_000), e.who.word().to_owned(), e.text.clone()],
        prose: false,
        more: e.steps.iter().map(ToString::to_string).collect(),
    };
    section("What happened", ["At", "Who", "What"], lab.journal.entries().map(row).collect())
}

fn logs(lab: &Lab) -> Section {
    let of = |node: &Node| {
        let name = node.name.to_string();
        let first = node.logs.len().saturating_sub(LOG_LINES);
        let row = move |l: &crate::model::Logged| {
            Row::new(vec![name.clone(), moment(l.at.0 / 1_000), l.line.severity.clone(), l.line.text.clone()])
        };
        node.logs.iter().skip(first).map(row).collect::<Vec<_>>()
    };
    section(
        "What the nodes logged last",
        ["Node", "At", "Severity", "Line"],
        lab.iter().flat_map(|model| &model.group.nodes).flat_map(of).collect(),
    )
}
