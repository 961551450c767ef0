//! Headless mode: plays a lesson to the end, or runs until interrupted, and prints plain lines.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use color_eyre::eyre::Result;
use replab_cluster::command::{Command, CommandOrigin, CompareCommand, WorkloadCommand};
use replab_cluster::replication::status::{LinkStatus, StandbyStatus};
use replab_cluster::work::verdict::Verification;
use replab_cluster::{LabStage, Node};
use replab_data::primaries::row_changes;
use replab_data::text::{capitalize, escape_keeping_newlines, pluralize};
use replab_data::work::comparison::ComparisonTable;
use replab_data::{Lsn, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::script::{Script, Step, StepKind, StepResult};
use replab_report::Report;
use replab_ui::class::Schedule;
use replab_ui::class::agenda::Agenda;

use crate::app::class::share::Classroom;
use crate::app::print::{journal_line, print, print_message, print_or_exit};
use crate::app::session::LabSession;
use crate::app::signals::{self, ShutdownSignal};
use crate::cli::{EarlyExit, GlobalOptions, exit};

/// After the last step: time for all standbys to stream and catch up before the rows are read.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// Patroni repairs a healed cluster within a lease and a rewind.
const PATRONI_TIMEOUT: Duration = Duration::from_secs(45);

/// How a lab is run: with or without a screen, what is printed, and where reports go.
#[derive(Clone, Debug, Default)]
pub struct RunMode {
    /// Only errors are printed.
    pub quiet: bool,
    /// The report as JSON on standard output, instead of lines.
    pub json: bool,
    /// Files for the report; the extension of each selects its format.
    pub reports: Vec<PathBuf>,
    pub headless: bool,
    /// Whether a lesson on the screen starts in autoplay.
    pub autoplay: bool,
    /// The text or chapter at which a lesson on the screen starts, as `--from` takes it.
    pub from: Option<String>,
    /// Leave the servers running at exit.
    pub keep: bool,
    /// Only the tables of `compare` are printed.
    pub table: bool,
    /// The lesson's position in its class, if it is part of one.
    pub class: Option<Schedule>,
    /// What the screen shows first, if the lesson opens a lecture.
    pub agenda: Option<Agenda>,
    /// Whether the next lesson is that of the core path.
    pub on_core_path: bool,
    /// Whether the lesson's hand-in reaches the teacher by itself.
    pub hands_in_automatically: bool,
    /// The viewers and the teacher's list, which persist across labs.
    pub classroom: Classroom,
}

impl RunMode {
    /// Builds the mode from the command line. Without a terminal it is headless.
    pub(crate) fn from_args(common: &GlobalOptions, headless: bool) -> Self {
        let headless = headless || common.json || !super::is_interactive_terminal();
        Self {
            quiet: common.quiet,
            json: common.json,
            headless,
            ..Self::default()
        }
    }

    /// Headless, with no output.
    pub fn silent() -> Self {
        Self {
            quiet: true,
            headless: true,
            ..Self::default()
        }
    }

    /// Whether progress lines are suppressed.
    pub(super) fn is_silent(&self) -> bool {
        self.quiet || self.json
    }
}

/// Plays until the lesson is over (without one: until a signal), closes the lab and returns the exit code.
pub async fn run_lab_to_end(mut session: LabSession, mode: &RunMode, shutdown: &mut ShutdownSignal) -> Result<u8> {
    let mut printer = ProgressPrinter::new(mode);
    let to_the_end = async {
        let is_over =
            |lab: &Lab| lab.first_group().abort_reason().is_some() || lab.script().is_some_and(Script::is_over);
        printer.run_and_print_until(&mut session, None, is_over).await?;
        verify_acknowledged_writes(&mut session, &mut printer).await
    };
    let played = signals::run_until_shutdown(to_the_end, shutdown).await;
    let verified = match &played {
        Err(why) if why.is::<EarlyExit>() => verify_for_reports(&mut session, mode).await,
        _ => Ok(()),
    };

    let report = Report::from_lab(&session.lab);
    let output_result = printer
        .print_new_progress(&session.lab)
        .and_then(|()| Ok(printer.print_final_summary(&session.lab, &report)?));

    // Errors are returned only after the lab is closed.
    super::close_lab(session, mode.keep, &report, mode).await?;
    verified.and(played).and(output_result)?;
    Ok(exit_code(&report))
}

/// The exit code of a finished run.
pub(crate) fn exit_code(report: &Report) -> u8 {
    if report.error.is_some() {
        exit::ENGINE
    } else if report.is_success() {
        exit::OK
    } else {
        exit::FAILED
    }
}

/// Verifies a lab that the user has quit, if a report was requested. A signal ends the wait. Skipped mid-lesson, since
/// the lesson would continue.
pub(crate) async fn verify_for_reports(session: &mut LabSession, mode: &RunMode) -> Result<()> {
    let wants_report = mode.json || !mode.reports.is_empty();
    let is_mid_lesson = session.lab.script().is_some_and(|script| !script.is_over());
    if !wants_report || is_mid_lesson || session.lab.shared.stage != LabStage::Live {
        return Ok(());
    }
    if !mode.quiet {
        print_message("reading the nodes for the report")?;
    }

    let silent = RunMode::silent();
    let mut printer = ProgressPrinter::new(&silent);
    tokio::select! {
        _ = signals::install_shutdown_handlers() => Ok(()),
        done = verify_acknowledged_writes(session, &mut printer) => done,
    }
}

/// Pauses the writers, heals all faults, waits for the standbys to catch up, and then runs `verify`.
async fn verify_acknowledged_writes(session: &mut LabSession, printer: &mut ProgressPrinter<'_>) -> Result<()> {
    if session.lab.first_group().abort_reason().is_some() {
        return Ok(());
    }

    let paused_at = session.now();
    let groups: Vec<_> = session.lab.iter().map(|model| model.group_name.clone()).collect();
    for group in groups {
        _ = session.submit(
            Command::from(WorkloadCommand::Pause).for_group(group.as_ref()),
            CommandOrigin::Lab,
        );
    }

    if session.lab.iter().any(|model| !model.faults().is_empty()) {
        _ = session.submit(Command::HEAL, CommandOrigin::Lab);
    }

    if session.lab.first_group().patroni.is_some() {
        let is_repaired = |lab: &Lab| lab.shared.ops.is_empty() && lab.first_group().problems().is_empty();
        printer
            .run_and_print_until(session, Some(PATRONI_TIMEOUT), is_repaired)
            .await?;
    }

    let has_all_answers = |group: LabModel| {
        group.writer.has_recorded_writes_until(paused_at)
            && group.ledger.counts().pending == 0
            && primary_sampled_since(group, paused_at)
    };
    printer
        .run_and_print_until(session, Some(CATCH_UP_TIMEOUT), |lab| {
            lab.shared.ops.is_empty() && lab.iter().all(has_all_answers)
        })
        .await?;

    // Heartbeats continue, and on a high-latency link one is always in flight: wait only for the WAL written so far.
    let written: Vec<_> = session
        .lab
        .iter()
        .map(|group| Some(group.primary_node()?.sample.as_ref()?.wal))
        .collect();

    let all_caught_up = |lab: &Lab| {
        lab.iter()
            .zip(&written)
            .all(|(group, written)| is_caught_up(group, *written))
    };

    printer
        .run_and_print_until(session, Some(CATCH_UP_TIMEOUT), |lab| {
            lab.shared.ops.is_empty() && all_caught_up(lab)
        })
        .await?;

    _ = session.submit(Command::VERIFY, CommandOrigin::Lab);
    printer
        .run_and_print_until(session, Some(CATCH_UP_TIMEOUT * 6), |lab| lab.shared.ops.is_empty())
        .await
}

/// Whether the primary was sampled at or after `since`. Also true if it doesn't respond, since no sample will come.
fn primary_sampled_since(model: LabModel, since: Stamp) -> bool {
    model
        .primary_node()
        .is_none_or(|node| !node.is_responding() || node.sample_started_at().is_some_and(|started| started >= since))
}

/// Whether every direct standby streams and has replayed `written`, and no write is in flight. Standbys that stay
/// behind on purpose aren't awaited.
fn is_caught_up(model: LabModel, written: Option<Lsn>) -> bool {
    let has_replayed = |status: &StandbyStatus| {
        let replayed = status.stages.replayed;
        matches!(status.link, LinkStatus::Connected(_)) && replayed >= written
    };
    let stays_behind = |node: &Node| {
        node.is_at_recovery_target()
            || node
                .apply_delay_ms()
                .is_some_and(|ms| Duration::from_millis(ms) >= CATCH_UP_TIMEOUT)
    };
    let is_awaited = |status: &&StandbyStatus| {
        status.upstream == model.primary && !model.node(&status.name).is_some_and(stays_behind)
    };

    model.ledger.counts().pending == 0 && model.replication_status().iter().filter(is_awaited).all(has_replayed)
}

const INDENT: &str = "            ";

/// Prints a lab's progress, tracking how many journal entries and steps are already printed.
pub(super) struct ProgressPrinter<'a> {
    mode: &'a RunMode,
    printed_entries: usize,
    printed_steps: usize,
    phase: String,
    /// The `compare` tables that are complete and already printed.
    printed_tables: Vec<ComparisonTable>,
}

impl<'a> ProgressPrinter<'a> {
    pub(super) fn new(mode: &'a RunMode) -> Self {
        Self {
            mode,
            printed_entries: 0,
            printed_steps: 0,
            phase: String::new(),
            printed_tables: Vec::new(),
        }
    }

    /// Runs the lab and prints what happens, until `is_over` returns true or until the time limit.
    async fn run_and_print_until(
        &mut self,
        session: &mut LabSession,
        limit: Option<Duration>,
        is_over: impl Fn(&Lab) -> bool,
    ) -> Result<()> {
        let mut printed = Ok(());
        let print_and_check = |lab: &Lab| {
            printed = self.print_new_progress(lab);
            printed.is_err() || is_over(lab)
        };
        session.run_until(limit, print_and_check).await;
        printed
    }

    /// Prints what is new since the last call. For a lesson a closed pipe is an error: its output has no reader.
    pub(super) fn print_new_progress(&mut self, lab: &Lab) -> Result<()> {
        if self.mode.is_silent() {
            return Ok(());
        }

        if self.mode.table {
            let text: String = self
                .take_new_comparison_tables(lab)
                .iter()
                .map(|line| format!("{line}\n"))
                .collect();
            return Ok(print(&escape_keeping_newlines(&text))?);
        }

        let mut text = String::new();
        if lab.shared.phase != self.phase {
            self.phase.clone_from(&lab.shared.phase);
            if !self.phase.is_empty() {
                text.push_str(&format!("  {}\n", self.phase));
            }
        }

        if let Some(script) = lab.script() {
            for (step, result) in script
                .steps
                .iter()
                .zip(&script.playback.results)
                .skip(self.printed_steps)
            {
                self.append_journal_entries(lab, result.after, &mut text);
                if let Some(name) = &step.chapter {
                    text.push_str(&format!("\n== {name} ==\n"));
                }
                text.push_str(&format_step_result(script, step, result));
            }
        }

        self.printed_steps = lab.script().map_or(0, |script| script.playback.results.len());
        self.append_journal_entries(lab, lab.shared.journal.total_entries_written(), &mut text);
        for line in self.take_new_comparison_tables(lab) {
            text.push_str(&format!("{INDENT}{line}\n"));
        }

        let text = escape_keeping_newlines(&text);
        if lab.script().is_some() {
            print_or_exit(&text)
        } else {
            Ok(print(&text)?)
        }
    }

    /// The lines of the `compare` tables that were completed since the last call.
    fn take_new_comparison_tables(&mut self, lab: &Lab) -> Vec<String> {
        let is_running = |table: &ComparisonTable| {
            let command = Some(CompareCommand(table.subject).into());
            lab.shared.ops.values().any(|op| op.command == command)
        };
        let complete: Vec<ComparisonTable> = lab
            .shared
            .comparisons
            .iter()
            .filter(|table| !is_running(table))
            .cloned()
            .collect();

        let lines = complete
            .iter()
            .filter(|table| !self.printed_tables.contains(table))
            .flat_map(ComparisonTable::lines)
            .collect();
        self.printed_tables = complete;
        lines
    }

    /// Appends the journal entries that are not printed yet, up to a total of `until` entries.
    fn append_journal_entries(&mut self, lab: &Lab, until: usize, text: &mut String) {
        let count = until.saturating_sub(self.printed_entries);
        text.extend(
            lab.shared
                .journal
                .entries_since(self.printed_entries)
                .take(count)
                .map(journal_line),
        );
        self.printed_entries = self.printed_entries.max(until);
    }

    pub(super) fn print_final_summary(&self, lab: &Lab, report: &Report) -> io::Result<()> {
        if self.mode.json {
            let json = if self.mode.table {
                report.comparison_tables_json()
            } else {
                report.json()
            };
            return print(&json);
        }

        let mut text: String = lab
            .iter()
            .zip(report.group_reports())
            .map(|(model, report)| group_summary(model, report))
            .collect();
        if lab.script().is_some() && lab.group_count() > 1 {
            text.push_str(&format!("\n{}", format_check_counts(report)));
        }

        if let Some(why) = report.error_message() {
            print_message(&why)?;
        } else if !self.mode.is_silent() && !self.mode.table {
            print(&escape_keeping_newlines(&text))?;
        }

        for step in report.steps.iter().filter(|step| !step.ok) {
            print_message(&format!("failed: {} ({})", step.name, step.detail))?;
        }
        Ok(())
    }
}

/// The final summary of one group's writes.
fn group_summary(model: LabModel, report: &Report) -> String {
    let heading = report
        .group
        .as_ref()
        .map_or(String::new(), |name| format!("Group {name}\n"));
    let mut text = format!("\n{heading}{}\n", report.writes.summary());
    if let Some(age) = &report.outdated {
        text.push_str(&format!(
            "{}. The results below are from that time; the current losses are unknown\n",
            capitalize(age)
        ));
    }

    if !report.losses.is_empty() {
        text.push_str(&format!("{}\n", report.losses));
    }

    let nodes: Vec<String> = model
        .verification
        .iter()
        .flat_map(Verification::describe_writes_per_node)
        .map(|(_, text)| text)
        .collect();

    if !nodes.is_empty() {
        text.push_str(&format!("acknowledged writes on each node: {}\n", nodes.join("; ")));
        for name in model.standbys_that_stay_behind() {
            text.push_str(&format!(
                "{name} has a delay or a recovery target, so it may have received writes that aren't visible yet\n"
            ));
        }
    }

    if let Some(verification) = &model.verification
        && let Some(written) = verification.written.as_deref()
        && let Some(lost) = row_changes::describe_lost_changes(written)
    {
        text.push_str(&format!("{}\n", capitalize(&lost)));
    }

    if model.script().is_some() && model.group_name.is_none() {
        text.push_str(&format_check_counts(report));
    }

    match &model.verification {
        Some(v) if report.outdated.is_some() => {
            text.push_str(&format!("{} (at {})\n", v.describe_guarantee(), v.at.format_elapsed()));
        }
        Some(v) => text.push_str(&format!("{}\n", v.describe_guarantee())),
        None => text.push_str("The nodes were not read, so the durability guarantees were not checked\n"),
    }
    text
}

fn format_check_counts(report: &Report) -> String {
    let checks = &report.expectations;
    let noun = pluralize(checks.passed as u64, "check");
    format!("{} {noun} passed, {} failed\n", checks.passed, checks.failed)
}

fn format_step_result(script: &Script, step: &Step, result: &StepResult) -> String {
    match &step.kind {
        _ if result.ok && step.is_solution && !step.commands().is_empty() => String::new(),
        StepKind::Say(text) | StepKind::Task(text) => format!("\n{text}\n\n"),
        StepKind::Observe(text) if result.ok => format!("\n{text}\n\n"),
        StepKind::Ask(question) => {
            let choices = question
                .choices
                .iter()
                .enumerate()
                .map(|(n, choice)| format!("  {}. {choice}\n", n + 1));
            format!("\n{}\n\n{}\n", question.text, choices.collect::<String>())
        }
        StepKind::Reveal(asked) if result.ok && script.hides_answer(*asked) => format!("\n  {}\n", result.detail),
        StepKind::Reveal(asked) if result.ok => {
            let why = script.question_at_step(*asked).map_or("", |q| &q.why);
            format!("\n  {}\n\n{why}\n", result.detail)
        }
        StepKind::Do(_) | StepKind::Together(_) | StepKind::Pause(_) if result.ok => String::new(),
        StepKind::Sql(query) if result.ok && query.background => String::new(),
        _ if result.ok => format!("  ok         {}\n", result.describe(step)),
        _ => {
            let name = if result.detail.is_empty() || result.detail.starts_with(&step.name) {
                ""
            } else {
                &step.name
            };

            let separator = if name.is_empty() || result.detail.is_empty() {
                ""
            } else {
                ": "
            };
            format!("  FAILED     {name}{separator}{}\n", result.detail)
        }
    }
}
