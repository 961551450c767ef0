//! `replab chaos`: runs rounds of seeded faults on a real lab, repairs and checks each round, and saves the steps that
//! led to a failure.
//!
//! With one primary, each round is planned for the node that is the primary by then, and each repair for the state that
//! the faults left. A scenario can't express that, so `ChaosRun` issues these commands itself. With several primaries,
//! and under Patroni, all steps are known upfront and run as a scenario.

pub(crate) mod args;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use color_eyre::eyre::Result;
use replab_chaos::report::{ActionOutcome, ActionReport, ChaosReport, RoundReport};
use replab_chaos::scenario::{COMMAND_TIMEOUT_MS, CommandLog};
use replab_chaos::{Chaos, NodeRoles, invariants, patroni, primaries, repair, with_chaos_settings};
use replab_cluster::command::{Command, CommandOrigin, HandoverCommand, RuleCommand, WorkloadCommand};
use replab_cluster::{LabStage, Op, Shared};
use replab_control::commands::admit::check_admission;
use replab_data::OpId;
use replab_data::failover::histories::RejoinedBy;
use replab_data::nodes::topology::Topology;
use replab_data::text::count_with_noun;
use replab_data::work::write_ids::count_ids;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_report::Report;

use crate::app::headless::RunMode;
use crate::app::print::{self, print_message};
use crate::app::session::{LabSession, TICK};
use crate::app::setup::RuntimeNeeds;
use crate::app::signals::{self, ShutdownSignal};
use crate::app::{LabSpec, Purpose, close_lab, open_lab_then_start_screen};
use crate::cli::output_file::{self, FileKind};
use crate::cli::{ChaosArgs, GlobalOptions, exit};

/// A command that takes longer counts as hung.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(COMMAND_TIMEOUT_MS);

/// The command-line options, with the seed and the file for a failed run's scenario resolved.
pub(in crate::app) struct ChaosOptions {
    pub chaos: Chaos,
    args: ChaosArgs,
    file: PathBuf,
}

pub fn chaos_topology(standbys: u32) -> Topology {
    with_chaos_settings(Topology::primary_with_standbys(standbys))
}

/// The writer, paused until the first round starts.
pub fn paused_writer_plan() -> WriterPlan {
    WriterPlan {
        rate: Rate::PerSecond(100),
        paused: true,
        ..WriterPlan::default()
    }
}

pub(in crate::app) async fn run(common: &GlobalOptions, args: ChaosArgs) -> Result<u8> {
    let seed = args.seed.unwrap_or_else(|| fastrand::u32(..).into());
    let file = args
        .write
        .clone()
        .unwrap_or_else(|| format!("chaos-{seed}.toml").into());
    output_file::check(&file, FileKind::Lesson)?;

    let mode = RunMode {
        reports: args.reports.clone(),
        ..RunMode::from_args(common, true)
    };

    let length_ms = args.length.as_millis() as u64;
    let draft = match args.masters {
        Some(masters) => Some(primaries::generate_scenario_draft(seed, (masters.into(), 0), length_ms)),
        None if args.patroni => Some(patroni::generate_scenario_draft(seed, length_ms)),
        None => None,
    };
    if let Some(draft) = draft {
        let text = draft.to_toml();
        let code = open_lab_then_start_screen(common, LabSpec::from_generated_scenario("chaos", &text)?, &mode).await?;
        if code == exit::FAILED
            && let Some(name) = save_scenario(&file, &text)
        {
            print_message(&format!("`replab play {name} --headless` plays the same steps again"))?;
        }
        return Ok(code);
    }

    let chaos = Chaos::new(seed, args.faults.clone());
    let needs = RuntimeNeeds {
        links: chaos.kinds.iter().any(|kind| kind.affects_only_links()),
        ..RuntimeNeeds::default()
    };
    let sandbox = LabSpec::sandbox(chaos_topology(args.standbys));
    let spec = LabSpec {
        purpose: Purpose::Chaos(ChaosOptions { chaos, args, file }),
        writer: paused_writer_plan(),
        needs,
        ..sandbox
    };
    open_lab_then_start_screen(common, spec, &mode).await
}

/// Writes the scenario of a failed run. Returns the file's name, or prints why it can't be written.
fn save_scenario(file: &Path, text: &str) -> Option<String> {
    let name = file.display().to_string();
    if let Err(why) = output_file::write(file, FileKind::Lesson, text) {
        let _ = print_message(&format!("can't write {name}: {why}"));
        return None;
    }
    Some(name)
}

/// Runs rounds until the time is up or an invariant fails, closes the lab and returns the exit code.
pub(in crate::app) async fn play(
    session: LabSession,
    options: &ChaosOptions,
    mode: &RunMode,
    shutdown: &mut ShutdownSignal,
) -> Result<u8> {
    let mut run = ChaosRun::new(session, options, mode);
    let played = signals::run_until_shutdown(run.run_rounds(), shutdown).await;
    let ChaosRun {
        session,
        command_log,
        mut report,
        first_entry,
        ..
    } = run;

    report.replay = match &report.failure {
        Some(why) => save_scenario(&options.file, &command_log.to_scenario_text(why)),
        None => None,
    };
    let failed = report.failure.is_some();
    let report = Report {
        chaos: Some(report),
        ..Report::from_lab(&session.lab)
    };

    let printed = print_summary(&session.lab.shared, &report, mode, first_entry);
    close_lab(session, false, &report, mode).await?;
    played.and(printed)?;

    Ok(match report.error {
        Some(_) => exit::ENGINE,
        None if failed => exit::FAILED,
        None => exit::OK,
    })
}

fn print_summary(lab: &Shared, report: &Report, mode: &RunMode, first_entry: usize) -> Result<()> {
    let Some(chaos) = &report.chaos else { return Ok(()) };
    if mode.json {
        print::print(&report.json())?;
    } else if !mode.quiet {
        if chaos.failure.is_some() {
            print::print(&format!(
                "\nwhat happened in that round:\n{}",
                format_journal_since(lab, first_entry)
            ))?;
        }

        let writes = report.writes.summary();
        let lost = report.writes.lost;
        print::print(&format!(
            "\n{}\n{writes}; {lost} acknowledged writes missing on the primary\n",
            chaos.summary()
        ))?;
    }

    if let Some(why) = report.error_message() {
        print_message(&why)?;
    }
    if let Some(why) = &chaos.failure {
        print_message(&format!("chaos failed: {why}"))?;
    }

    if let Some(file) = &chaos.replay {
        print_message(&format!(
            "the commands are in {file}; `replab play {file} --headless` plays them again"
        ))?;
    }
    Ok(())
}

fn format_journal_since(lab: &Shared, first_entry: usize) -> String {
    lab.journal
        .entries_since(first_entry)
        .map(print::journal_line)
        .collect()
}

/// The error says which invariant was violated.
type InvariantResult<T = ()> = Result<T, String>;

struct ChaosRun<'a> {
    session: LabSession,
    options: &'a ChaosOptions,
    silent: bool,
    command_log: CommandLog,
    report: ChaosReport,
    /// When the last command ended.
    idle_since: Instant,
    /// This round's repairs in progress: their index in the round's `repairs`, and their operations.
    pending_repairs: Vec<(usize, Vec<OpId>)>,
    /// The first journal entry of this round.
    first_entry: usize,
}

impl<'a> ChaosRun<'a> {
    fn new(session: LabSession, options: &'a ChaosOptions, mode: &RunMode) -> Self {
        let ChaosOptions { chaos, args, .. } = options;
        let report = ChaosReport {
            seed: chaos.seed,
            kinds: chaos.kinds.iter().map(|kind| kind.name.to_owned()).collect(),
            standbys: args.standbys as usize,
            for_ms: args.length.as_millis() as u64,
            within_ms: args.within.as_millis() as u64,
            ..ChaosReport::default()
        };

        let command_log = CommandLog::new(
            chaos.seed,
            session.lab.shared.topology.settings.clone(),
            paused_writer_plan(),
        );
        let silent = mode.is_silent();
        Self {
            session,
            options,
            silent,
            command_log,
            report,
            idle_since: Instant::now(),
            pending_repairs: Vec::new(),
            first_entry: 0,
        }
    }

    /// A chaos lab has exactly one group.
    fn model(&self) -> LabModel<'_> {
        self.session.lab.first_group()
    }

    fn current_round_report(&mut self) -> &mut RoundReport {
        self.report.rounds.last_mut().expect("a round has started")
    }

    fn print_line(&self, text: &str) -> Result<()> {
        if self.silent {
            Ok(())
        } else {
            print::print_or_exit(&format!("{text}\n"))
        }
    }

    /// Runs the lab until `condition` holds (true), or until the time limit (false).
    async fn wait_until(&mut self, limit: Duration, condition: impl Fn(LabModel) -> bool) -> bool {
        self.session
            .run_until(Some(limit), |lab| condition(lab.first_group()))
            .await
    }

    async fn run_for(&mut self, time: Duration) {
        self.wait_until(time, |_| false).await;
    }

    async fn run_rounds(&mut self) -> Result<()> {
        self.session
            .run_until(None, |lab| lab.shared.stage != LabStage::Starting)
            .await;
        if self.model().abort_reason().is_some() {
            return Ok(());
        }

        let standbys = count_with_noun(self.report.standbys as u64, "standby");
        self.print_line(&format!("chaos with seed {}: a primary, {standbys}", self.report.seed))?;
        let started = Instant::now();
        for number in 1.. {
            let checked = self.run_round(number).await;
            if let Some(round) = self.report.rounds.last_mut() {
                let ledger = &self.session.lab.groups[0].ledger;
                round.acked = ledger.counts().acked;
                round.guaranteed = count_ids(&ledger.guaranteed);
                let line = round.summary_line();
                if self.options.args.journal {
                    self.print_line(&format_journal_since(&self.session.lab.shared, self.first_entry))?;
                }
                self.print_line(&line)?;
            }

            self.report.failure = checked.err().map(|why| format!("round {number}: {why}"));
            let is_time_up = started.elapsed() >= self.options.args.length;
            if self.report.failure.is_some() || is_time_up || self.model().abort_reason().is_some() {
                break;
            }
        }
        Ok(())
    }

    async fn run_round(&mut self, number: u32) -> InvariantResult {
        let roles = NodeRoles::from_model(self.model()).ok_or("there is no primary")?;
        let round = self.options.chaos.generate_round(number, &roles);
        self.first_entry = self.model().shared.journal.total_entries_written();

        self.report.rounds.push(RoundReport {
            number,
            at_ms: now_ms(&self.session),
            primary: roles.primary.to_string(),
            rule: round.rule.to_string(),
            level: round.level.to_string(),
            kinds: round.kinds.iter().map(|k| (*k).to_owned()).collect(),
            lost: self.model().verification.as_ref().map_or(0, |v| v.lost),
            ..RoundReport::default()
        });

        let heading = format!("{}, {}; {}.", round.rule, round.level, round.kinds.join(", "));
        self.command_log.start_round(number, &heading, roles);
        self.idle_since = Instant::now();

        // Set the rule while all standbys are caught up: a change under load would void the previous rule's durability
        // guarantee.
        for command in [
            RuleCommand::Sync(round.rule).into(),
            WorkloadCommand::Commit(Some(round.level)).into(),
            WorkloadCommand::Resume.into(),
        ] {
            let report = self.run_command(&command).await?;
            if report.outcome != ActionOutcome::Done {
                return Err(format!(
                    "`{command}` on a healthy lab: {}",
                    report.why.unwrap_or_default()
                ));
            }
        }

        for action in round.actions {
            self.run_for(Duration::from_millis(action.after_ms)).await;
            let is_admitted = |model: LabModel| check_admission(model.state(), &action.command).is_ok();
            self.wait_until(Duration::from_millis(action.retry_ms), is_admitted)
                .await;
            let report = self.run_command(&action.command).await?;
            self.current_round_report().actions.push(report);
        }

        self.run_for(Duration::from_millis(round.hold_ms)).await;
        self.repair_cluster().await?;
        self.check_invariants().await
    }

    /// Runs a command to completion. A refused command changes nothing.
    async fn run_command(&mut self, command: &Command) -> InvariantResult<ActionReport> {
        let (report, _) = self.issue_command(command, |_, _| false).await?;
        Ok(report)
    }

    /// Like [`Self::run_command`], but returns the operations too, and doesn't wait for those that `is_background`
    /// selects.
    async fn issue_command(
        &mut self,
        command: &Command,
        is_background: fn(LabModel, &Op) -> bool,
    ) -> InvariantResult<(ActionReport, Vec<OpId>)> {
        let mut report = ActionReport {
            at_ms: now_ms(&self.session),
            command: command.to_string(),
            ..ActionReport::default()
        };

        if let Err(why) = check_admission(self.model().state(), command) {
            report.outcome = ActionOutcome::Refused;
            report.why = Some(why);
            return Ok((report, Vec::new()));
        }

        if self.pending_repairs.is_empty() {
            self.command_log.add_pause(self.idle_since.elapsed().as_millis() as u64);
            self.command_log.add_command(command);
        } else {
            self.command_log.add_concurrent_command(command);
        }

        let first_op = self.model().shared.next_op;
        _ = self.session.submit(command.clone(), CommandOrigin::Script);
        let ids: Vec<OpId> = (first_op..self.model().shared.next_op).map(OpId).collect();

        let is_done = |model: LabModel| {
            let mut running = ids.iter().filter_map(|id| model.shared.ops.get(id));
            running.all(|op| is_background(model, op))
        };
        if !self.wait_until(COMMAND_TIMEOUT, is_done).await {
            return Err(format!(
                "`{command}` has not finished after {} s",
                COMMAND_TIMEOUT.as_secs()
            ));
        }

        self.idle_since = Instant::now();
        update_report_if_finished(&mut report, &ids, &self.session);
        Ok((report, ids))
    }

    /// Heals the faults and rejoins nodes that don't recover automatically, within the time limits.
    async fn repair_cluster(&mut self) -> InvariantResult {
        if self.model().detector.auto.is_some() {
            self.run_repair_command(&HandoverCommand::AutoFailover(None).into())
                .await?;
        }

        if !self.wait_until(COMMAND_TIMEOUT, |m| m.shared.ops.is_empty()).await {
            return Err(format!(
                "an operation is still running after {} s",
                COMMAND_TIMEOUT.as_secs()
            ));
        }

        let started = Instant::now();
        let earlier_rejoins = self.model().rejoins.len();
        let mut last_repair_at = Instant::now();

        // Only samples and acknowledgements from after the last operation show that the cluster is healthy.
        let mut idle_since = self.session.now();
        let mut acked_before = self.model().ledger.counts().acked;
        loop {
            let idle_ms = last_repair_at.elapsed().as_millis() as u64;
            let next = repair::next_repair_command(self.model(), idle_ms)
                .filter(|command| check_admission(self.model().state(), command).is_ok());
            if let Some(command) = &next {
                self.run_repair_command(command).await?;
                last_repair_at = Instant::now();
            }

            if next.is_some() || !self.model().shared.ops.is_empty() {
                idle_since = self.session.now();
                acked_before = self.model().ledger.counts().acked;
            }

            if let Some(round) = self.report.rounds.last_mut() {
                self.pending_repairs
                    .retain(|(index, ids)| !update_report_if_finished(&mut round.repairs[*index], ids, &self.session));
            }

            let mut health = repair::check_healthy(self.model(), idle_since);
            if health.is_ok() && self.model().ledger.counts().acked <= acked_before {
                health = Err("no writes are being acknowledged".to_owned());
            }

            let rebuilt = self
                .model()
                .rejoins
                .iter()
                .skip(earlier_rejoins)
                .any(|(_, _, how)| how.method == RejoinedBy::Rebuilt);
            let took = started.elapsed();
            let within = self.options.args.within;
            let limit = if rebuilt { within * 2 } else { within };
            if health.is_ok() || took > limit {
                self.command_log
                    .expect_healthy(self.report.standbys, limit.as_millis() as u64);
                return evaluate_repair(self.current_round_report(), health, rebuilt, took, limit);
            }

            self.run_for(TICK).await;
        }
    }

    async fn run_repair_command(&mut self, command: &Command) -> InvariantResult {
        let (report, ids) = self.issue_command(command, repair::may_run_in_background).await?;
        if report.outcome == ActionOutcome::InProgress {
            let index = self.current_round_report().repairs.len();
            self.pending_repairs.push((index, ids));
        }
        self.current_round_report().repairs.push(report);
        Ok(())
    }

    /// Reads all nodes, and again if one doesn't answer in time: the machine may only be busy.
    async fn read_rows_of_all_nodes(&mut self) -> InvariantResult {
        let started = Instant::now();
        loop {
            self.run_command(&Command::VERIFY).await?;
            let all_read = self
                .model()
                .verification
                .as_ref()
                .is_some_and(|verification| verification.unread.is_empty());
            if all_read || started.elapsed() >= self.options.args.within {
                return Ok(());
            }
        }
    }

    /// Pauses the writer, waits until every standby has replayed everything, reads all nodes and checks the invariants.
    async fn check_invariants(&mut self) -> InvariantResult {
        self.run_command(&WorkloadCommand::Pause.into()).await?;
        let since = self.session.now();
        let within = self.options.args.within;
        self.wait_until(within, |m| {
            m.writer.has_recorded_writes_until(since) && repair::check_caught_up(m, since).is_ok()
        })
        .await;
        self.command_log.expect_caught_up(within.as_millis() as u64);
        repair::check_caught_up(self.model(), since)
            .map_err(|why| format!("{} s after the writer paused {why}", within.as_secs()))?;

        let since = self.session.now();
        self.read_rows_of_all_nodes().await?;
        self.command_log.expect_invariants_hold();

        if let Some(round) = self.report.rounds.last_mut()
            && let Some(verification) = &self.session.lab.groups[0].verification
        {
            round.lost = verification.lost;
            round.verdict = Some(verification.verdict.word().to_owned());
        }

        let violations = invariants::violations(self.model(), since);
        if violations.is_empty() {
            Ok(())
        } else {
            Err(violations.join("; "))
        }
    }
}

fn now_ms(session: &LabSession) -> u64 {
    session.now().0 / 1_000
}

/// Updates the report of a command with these operations; true when the command has finished.
fn update_report_if_finished(action: &mut ActionReport, ids: &[OpId], session: &LabSession) -> bool {
    let finished = !ids.iter().any(|id| session.lab.shared.ops.contains_key(id));
    action.ms = now_ms(session) - action.at_ms;
    action.why = ids
        .iter()
        .find_map(|id| session.lab.shared.finished_ops.get(id).cloned().flatten());

    action.outcome = if !finished {
        ActionOutcome::InProgress
    } else if action.why.is_some() {
        ActionOutcome::Failed
    } else {
        ActionOutcome::Done
    };
    finished
}

/// Records how long the repair took. Fails unless the lab was healthy within the limit.
fn evaluate_repair(
    round: &mut RoundReport,
    health: InvariantResult,
    rebuilt: bool,
    took: Duration,
    limit: Duration,
) -> InvariantResult {
    let slowest = match round.repairs.iter().max_by_key(|repair| repair.ms) {
        Some(repair) => format!(
            " (`{}` {} and took {:.1} s)",
            repair.command,
            repair.outcome,
            repair.ms as f64 / 1e3
        ),
        None => String::new(),
    };
    let seconds = took.as_secs_f64();
    health.map_err(|why| format!("{seconds:.1} s after the heal {why}{slowest}"))?;

    round.recovered_after_ms = Some(took.as_millis() as u64);
    round.rebuilt = rebuilt;

    if took <= limit {
        Ok(())
    } else {
        Err(format!(
            "it took {seconds:.1} s after the heal until all standbys were streaming{slowest}"
        ))
    }
}
