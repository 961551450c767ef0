//! A lab without a screen: plays a lesson to its end, or runs until interrupted, and prints plain lines.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use color_eyre::eyre::Result;
use tokio::time::interval;

use crate::app::print::{NobodyReads, complain, line, print, tell};
use crate::app::session::{Came, Session, TICK};
use crate::app::share::Classroom;
use crate::app::signals::Ended;
use crate::cli::{Common, exit};
use crate::model::basics::text::{first_up, safe_prose, things};
use crate::model::commands::{Command, CompareCommand, Origin, WorkloadCommand};
use crate::model::lab::groups::Lab;
use crate::model::lab::messages::Msg;
use crate::model::lessons::script::{Script, Step, StepKind, StepResult};
use crate::model::primaries::row_changes;
use crate::model::replication::status::Link;
use crate::model::work::comparison::Comparison;
use crate::model::work::verdict::Verification;
use crate::model::{Lsn, Model, Shared, Stage, Stamp};
use crate::report::Report;
use crate::runtime::Runtime;
use crate::ui::class::Schedule;

/// After the last step: time for all standbys to stream and catch up before the rows are read.
const SETTLE: Duration = Duration::from_secs(10);

/// What is printed, and where reports go.
#[derive(Clone, Debug, Default)]
pub struct Manner {
    /// Only errors are printed.
    pub quiet: bool,
    /// The report as JSON on standard output, instead of lines.
    pub json: bool,
    /// Files for the report; the extension of each tells its form.
    pub reports: Vec<PathBuf>,
    /// No screen.
    pub headless: bool,
    /// The servers go on running at the end.
    pub keep: bool,
    /// Only the tables of `compare` are printed.
    pub table: bool,
    /// Where the lesson stands in its class, if it is one.
    pub class: Option<Schedule>,
    /// The viewers and the teacher's list, which stay from one lab to the next.
    pub classroom: Classroom,
}

impl Manner {
    /// From the command line; without a terminal there is no screen.
    pub fn of(common: &Common, reports: Vec<PathBuf>, headless: bool, keep: bool) -> Self {
        let headless = headless || common.json || !super::on_terminal();
        Self { quiet: common.quiet, json: common.json, reports, headless, keep, ..Self::default() }
    }
}

/// Plays until the lesson is over (without one: until a signal), closes the lab and returns the exit code.
pub async fn play<R: Runtime>(mut session: Session<R>, manner: &Manner, ended: &mut Ended) -> Result<u8> {
    let mut lines = Lines::new(manner);
    let ended = tokio::select! {
        code = ended => Ok(Some(code)),
        done = to_the_end(&mut session, &mut lines) => done.map(|()| None),
    };
    let ended = ended.or_else(|why| if why.is::<NobodyReads>() { Ok(Some(exit::NOBODY_READS)) } else { Err(why) });
    let judged = if matches!(ended, Ok(Some(_))) { judge_for_reports(&mut session, manner).await } else { Ok(()) };
    let report = Report::of_lab(&session.model);
    let printed = lines.catch_up(&session.model.shared).and_then(|()| Ok(lines.end(&session.model, &report)?));
    // Remove the lab before any error is returned: nothing of it may stay behind.
    let keep = manner.keep && matches!(session.model.shared.stage, Stage::Live);
    super::leave(session, keep, &report, manner).await?;
    judged?;
    let ended = ended?;
    if ended.is_none() {
        printed?;
    }
    Ok(match ended {
        Some(code) => code,
        None => code_of(&report),
    })
}

/// The exit code of a finished run.
pub fn code_of(report: &Report) -> u8 {
    match (&report.error, report.good()) {
        (Some(_), _) => exit::ENGINE,
        (None, true) => exit::OK,
        (None, false) => exit::FAILED,
    }
}

async fn to_the_end<R: Runtime>(session: &mut Session<R>, lines: &mut Lines) -> Result<()> {
    let over = |m: &Lab| m.first().broken_off().is_some() || m.shared.script.as_ref().is_some_and(Script::over);
    loop_until(session, lines, None, over).await?;
    judge(session, lines).await
}

/// Judges a lab that its user has left, if a report is wanted. A signal ends the wait. Not in the middle of a lesson: it would go on meanwhile.
pub async fn judge_for_reports<R: Runtime>(session: &mut Session<R>, manner: &Manner) -> Result<()> {
    let wanted = manner.json || !manner.reports.is_empty();
    let between = session.model.shared.script.as_ref().is_none_or(Script::over);
    if !wanted || !between || session.model.shared.stage != Stage::Live {
        return Ok(());
    }
    if !manner.quiet {
        complain("reading the nodes for the report")?;
    }
    let mut lines = Lines::silent();
    tokio::select! {
        _ = super::signals::ended() => Ok(()),
        done = judge(session, &mut lines) => done,
    }
}

async fn judge<R: Runtime>(session: &mut Session<R>, lines: &mut Lines) -> Result<()> {
    if session.model.first().broken_off().is_some() {
        return Ok(());
    }
    let asked = session.now();
    let groups: Vec<_> = session.model.iter().map(|model| model.called.clone()).collect();
    for group in groups {
        session.ask(Command::from(WorkloadCommand::Pause).aimed_at(group.as_ref()), Origin::Lab);
    }
    if session.model.iter().any(|model| !model.faults().is_empty()) {
        session.ask(Command::HEAL, Origin::Lab);
    }
    let has_all_answers = |m: Model| m.writer.has_told(asked) && m.ledger.counts().pending == 0 && has_looked(m, asked);
    loop_until(session, lines, Some(SETTLE), |lab| lab.shared.ops.is_empty() && lab.iter().all(has_all_answers))
        .await?;
    // Heartbeats go on, and over a long distance one is always under way: wait only for the WAL written until now.
    let written: Vec<Option<Lsn>> = session.model.iter().map(written).collect();
    loop_until(session, lines, Some(SETTLE), |lab| {
        lab.shared.ops.is_empty() && lab.iter().zip(&written).all(|(m, written)| settled(m, *written))
    })
    .await?;
    session.ask(Command::VERIFY, Origin::Lab);
    loop_until(session, lines, Some(SETTLE * 6), |m| m.shared.ops.is_empty()).await
}

/// Whether the primary was sampled since then. True if it doesn't answer: it won't be sampled either.
fn has_looked(model: Model, since: Stamp) -> bool {
    model.primary_node().is_none_or(|node| !node.answers() || node.look_began().is_some_and(|began| began >= since))
}

/// The WAL position of a group's primary at its last sample.
fn written(model: Model) -> Option<Lsn> {
    model.primary_node()?.sample.as_ref().map(|sample| sample.wal)
}

/// Whether every direct standby streams and has replayed `written`, and no write is under way.
fn settled(model: Model, written: Option<Lsn>) -> bool {
    let level =
        |r: &crate::model::replication::status::Rung| matches!(r.link, Link::Connected(_)) && r.steps[3] >= written;
    let followers = model.ladder().into_iter().filter(|r| r.upstream == model.primary);
    model.ledger.counts().pending == 0 && followers.into_iter().all(|r| level(&r))
}

async fn loop_until<R: Runtime>(
    session: &mut Session<R>,
    lines: &mut Lines,
    limit: Option<Duration>,
    over: impl Fn(&Lab) -> bool,
) -> Result<()> {
    let began = Instant::now();
    let mut clock = interval(TICK);
    while !over(&session.model) && limit.is_none_or(|l| began.elapsed() < l) {
        tokio::select! {
            came = session.next() => if came == Came::Nothing { return Ok(()) },
            _ = clock.tick() => session.take(Msg::Tick),
        }
        lines.catch_up(&session.model.shared)?;
    }
    Ok(())
}

const INDENT: &str = "            ";

pub(super) struct Lines {
    silent: bool,
    json: bool,
    table: bool,
    entries: usize,
    steps: usize,
    phase: String,
    /// The tables of `compare` that are complete, and printed.
    measured: Vec<Comparison>,
}

impl Lines {
    fn silent() -> Self {
        Self::new(&Manner { quiet: true, ..Manner::default() })
    }

    pub(super) fn new(manner: &Manner) -> Self {
        let silent = manner.quiet || manner.json;
        Self {
            silent,
            json: manner.json,
            table: manner.table,
            entries: 0,
            steps: 0,
            phase: String::new(),
            measured: Vec::new(),
        }
    }

    /// Prints what is new since the last call. For a lesson a closed pipe is an error: nobody reads it any more.
    pub(super) fn catch_up(&mut self, lab: &Shared) -> Result<()> {
        if self.silent {
            return Ok(());
        }
        if self.table {
            let text: String = self.tables(lab).iter().map(|line| format!("{line}\n")).collect();
            return Ok(print(&safe_prose(&text))?);
        }
        let mut text = String::new();
        if lab.phase != self.phase {
            self.phase.clone_from(&lab.phase);
            if !self.phase.is_empty() {
                text.push_str(&format!("  {}\n", self.phase));
            }
        }
        let done = lab.script.as_ref().map_or(0, |s| s.results.len());
        for index in self.steps..done {
            let Some(script) = &lab.script else { break };
            self.entries_until(lab, script.results[index].after, &mut text);
            text.push_str(&step(script, index));
        }
        self.steps = done;
        self.entries_until(lab, lab.journal.written(), &mut text);
        text.extend(self.tables(lab).iter().map(|line| format!("{INDENT}{line}\n")));
        let text = safe_prose(&text);
        if lab.script.is_some() { tell(&text) } else { Ok(print(&text)?) }
    }

    /// The new tables of `compare`, each once it is complete.
    fn tables(&mut self, lab: &Shared) -> Vec<String> {
        let goes_on = |table: &Comparison| {
            let command = Some(CompareCommand(table.subject).into());
            lab.ops.values().any(|op| op.command == command)
        };
        let whole: Vec<Comparison> = lab.measured.iter().filter(|table| !goes_on(table)).cloned().collect();
        let lines = whole.iter().filter(|table| !self.measured.contains(table)).flat_map(Comparison::lines).collect();
        self.measured = whole;
        lines
    }

    fn entries_until(&mut self, lab: &Shared, until: usize, text: &mut String) {
        let count = until.saturating_sub(self.entries);
        text.extend(lab.journal.since(self.entries).take(count).map(line));
        self.entries = self.entries.max(until);
    }

    pub(super) fn end(&self, lab: &Lab, report: &Report) -> io::Result<()> {
        if self.json {
            return print(&if self.table { report.measured_json() } else { report.json() });
        }
        let mut text: String = lab.iter().zip(report.each()).map(|(model, report)| group(model, report)).collect();
        if lab.shared.script.is_some() && lab.count() > 1 {
            text.push_str(&format!("\n{}", checks(report)));
        }
        if let Some(why) = report.broke_off() {
            complain(&why)?;
        } else if !self.silent && !self.table {
            print(&safe_prose(&text))?;
        }
        let mut failed = report.steps.iter().filter(|s| !s.ok);
        failed.try_for_each(|s| complain(&format!("failed: {} ({})", s.name, s.detail)))
    }
}

/// The writes of one group, at the end.
fn group(model: Model, report: &Report) -> String {
    let heading = report.group.as_ref().map_or(String::new(), |name| format!("Group {name}\n"));
    let mut text = format!("\n{heading}{}\n", report.writes.in_words());
    if !report.losses.is_empty() {
        text.push_str(&format!("{}\n", report.losses));
    }
    let nodes: Vec<String> = model.verification.iter().flat_map(Verification::by_node).map(|(_, text)| text).collect();
    if !nodes.is_empty() {
        text.push_str(&format!("acknowledged writes on each node: {}\n", nodes.join("; ")));
    }
    if let Some(lost) = model.verification.as_ref().and_then(|v| row_changes::in_words(v.written.as_deref()?)) {
        text.push_str(&format!("{}\n", first_up(&lost)));
    }
    if model.shared.script.is_some() && model.called.is_none() {
        text.push_str(&checks(report));
    }
    match &model.verification {
        Some(v) => text.push_str(&format!("{}\n", v.promises_in_words())),
        None => text.push_str("The nodes were not read, so nothing is known of the promises\n"),
    }
    text
}

fn checks(report: &Report) -> String {
    let e = &report.expectations;
    format!("{} {} held, {} did not\n", e.passed, things(e.passed as u64, "check"), e.failed)
}

fn step(script: &Script, index: usize) -> String {
    let (step, result) = (&script.steps[index], &script.results[index]);
    let chapter = step.chapter.as_ref().map_or(String::new(), |name| format!("\n== {name} ==\n"));
    chapter + &what_it_gave(script, step, result)
}

fn what_it_gave(script: &Script, step: &Step, result: &StepResult) -> String {
    match &step.kind {
        _ if result.ok && step.solves && !step.commands().is_empty() => String::new(),
        StepKind::Say(text) | StepKind::Task(text) => format!("\n{text}\n\n"),
        StepKind::Look(text) if result.ok => format!("\n{text}\n\n"),
        StepKind::Ask(question) => {
            let choices = question.choices.iter().enumerate().map(|(n, choice)| format!("  {}. {choice}\n", n + 1));
            format!("\n{}\n\n{}\n", question.text, choices.collect::<String>())
        }
        StepKind::Reveal(of) if result.ok => {
            let why = script.question(*of).map_or("", |q| &q.why);
            format!("\n  {}\n\n{why}\n", result.detail)
        }
        StepKind::Do(_) | StepKind::Together(_) | StepKind::Pause(_) if result.ok => String::new(),
        StepKind::Sql(query) if result.ok && query.background => String::new(),
        _ if result.ok => format!("  ok         {}\n", result.in_words(step)),
        _ => {
            let name = if result.detail.is_empty() || result.detail.starts_with(&step.name) { "" } else { &step.name };
            let gap = if name.is_empty() || result.detail.is_empty() { "" } else { ": " };
            format!("  FAILED     {name}{gap}{}\n", result.detail)
        }
    }
}
