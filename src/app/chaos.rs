//! `replab chaos`: runs rounds of seeded faults on a real lab, repairs and checks each round, and saves the steps that led to a failure.
//!
//! With one primary, each round is planned for the node that is the primary by then, and each repair for the state that the faults left. A
//! scenario can't express that, so `Run` issues these commands itself. With several primaries all steps are known upfront and run as a scenario.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use color_eyre::eyre::{Result, bail};

use crate::app::plain::RunMode;
use crate::app::print::{self, complain};
use crate::app::session::{Session, TICK};
use crate::app::setup::Needs;
use crate::app::signals::{self, Ended};
use crate::app::{LabSpec, Purpose, leave, open};
use crate::chaos::scenario::{COMMAND_WITHIN_MS, Diary};
use crate::chaos::{Cast, Chaos, judge, mend, primaries, with_settings};
use crate::cli::{ChaosArgs, Common, UsageError, exit};
use crate::model::basics::text::plural;
use crate::model::commands::admit::admit;
use crate::model::commands::{Command, HandoverCommand, Origin, Rate, RuleCommand, WorkloadCommand};
use crate::model::failover::lineage::Road;
use crate::model::lab::messages::WriterPlan;
use crate::model::nodes::topology::Topology;
use crate::model::work::ledger;
use crate::model::{Model, Op, OpId, Shared, Stage};
use crate::report::Report;
use crate::report::chaos::{ActReport, ChaosReport, RoundReport};
use crate::runtime::Runtime;

/// A command that takes longer counts as hung.
const COMMAND_WITHIN: Duration = Duration::from_millis(COMMAND_WITHIN_MS);
const UNDER_WAY: &str = "under way";

/// The command-line options, with the seed and the file for a failed run's scenario resolved.
pub(super) struct Orders {
    pub chaos: Chaos,
    args: ChaosArgs,
    file: PathBuf,
}

pub fn topology(standbys: u32) -> Topology {
    with_settings(Topology::primary_with(standbys))
}

/// The writer, paused until the first round starts.
pub fn writer() -> WriterPlan {
    WriterPlan { rate: Rate::PerSecond(100), paused: true, ..WriterPlan::default() }
}

pub(super) async fn run(common: &Common, args: ChaosArgs) -> Result<u8> {
    if common.read_only {
        bail!(UsageError("chaos changes its lab, and --read-only refuses every action: omit --read-only".to_owned()));
    }
    let seed = args.seed.unwrap_or_else(|| fastrand::u32(..).into());
    let file = args.write.clone().unwrap_or_else(|| format!("chaos-{seed}.toml").into());
    let mode = RunMode { reports: args.reports.clone(), ..RunMode::of(common, true) };
    if let Some(masters) = args.masters {
        let text = primaries::draft(seed, (masters.into(), 0), args.length.as_millis() as u64).text();
        let code = open(common, LabSpec::generated("chaos", &text)?, &mode).await?;
        if code == exit::FAILED
            && let Some(name) = save_scenario(&file, &text)
        {
            complain(&format!("`replab play {name} --headless` plays the same steps again"))?;
        }
        return Ok(code);
    }
    let chaos = Chaos::new(seed, args.faults.clone());
    let links = chaos.kinds.iter().any(|kind| kind.faults_links());
    let needs = Needs { links, freezer: chaos.kinds.iter().any(|kind| kind.freezes()), ..Needs::default() };
    let sandbox = LabSpec::sandbox(topology(args.standbys));
    let purpose = Purpose::Chaos(Orders { chaos, args, file });
    open(common, LabSpec { purpose, writer: writer(), needs, ..sandbox }, &mode).await
}

/// Writes the scenario of a failed run. Returns the file's name, or prints why it can't be written.
fn save_scenario(file: &Path, text: &str) -> Option<String> {
    let name = file.display().to_string();
    std::fs::write(file, text).map_err(|why| complain(&format!("can't write {name}: {why}"))).ok()?;
    Some(name)
}

/// Runs rounds until the time is up or an invariant fails, closes the lab and returns the exit code.
pub(super) async fn play<R: Runtime>(
    session: Session<R>,
    orders: &Orders,
    mode: &RunMode,
    ended: &mut Ended,
) -> Result<u8> {
    let mut run = Run::new(session, orders, mode);
    let played = signals::unless_ended(run.run_rounds(), ended).await;
    let Run { session, diary, mut report, first_entry, .. } = run;
    report.replay = report.failure.as_ref().and_then(|why| save_scenario(&orders.file, &diary.text(why)));
    let failed = report.failure.is_some();
    let report = Report { chaos: Some(report), ..Report::of_lab(&session.model) };
    let printed = print_summary(&session.model.shared, &report, mode, first_entry);
    leave(session, false, &report, mode).await?;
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
            print::print(&format!("\nwhat happened in that round:\n{}", journal(lab, first_entry)))?;
        }
        let (writes, lost) = (report.writes.in_words(), report.writes.lost);
        print::print(&format!("\n{}\n{writes}; {lost} acknowledged writes missing on the primary\n", chaos.summary()))?;
    }
    if let Some(why) = report.broke_off() {
        complain(&why)?;
    }
    if let Some(why) = &chaos.failure {
        complain(&format!("chaos failed: {why}"))?;
    }
    if let Some(file) = &chaos.replay {
        complain(&format!("the commands are in {file}; `replab play {file} --headless` plays them again"))?;
    }
    Ok(())
}

fn journal(lab: &Shared, first_entry: usize) -> String {
    lab.journal.since(first_entry).map(print::line).collect()
}

/// The error says which invariant was violated.
type Held<T = ()> = Result<T, String>;

struct Run<'a, R: Runtime> {
    session: Session<R>,
    orders: &'a Orders,
    silent: bool,
    diary: Diary,
    report: ChaosReport,
    /// When the last command ended.
    idle_since: Instant,
    /// This round's repairs in progress: their index in the round's `mends`, and their operations.
    mending: Vec<(usize, Vec<OpId>)>,
    /// The first journal entry of this round.
    first_entry: usize,
}

impl<'a, R: Runtime> Run<'a, R> {
    fn new(session: Session<R>, orders: &'a Orders, mode: &RunMode) -> Self {
        let Orders { chaos, args, .. } = orders;
        let report = ChaosReport {
            seed: chaos.seed,
            kinds: chaos.kinds.iter().map(|kind| kind.name.to_owned()).collect(),
            standbys: args.standbys as usize,
            for_ms: args.length.as_millis() as u64,
            within_ms: args.within.as_millis() as u64,
            ..ChaosReport::default()
        };
        let diary = Diary::new(chaos.seed, session.model.shared.topology.settings.clone(), writer());
        let silent = mode.is_silent();
        Self { session, orders, silent, diary, report, idle_since: Instant::now(), mending: Vec::new(), first_entry: 0 }
    }

    /// A chaos lab has exactly one group.
    fn model(&self) -> Model<'_> {
        self.session.model.first()
    }

    fn round_report(&mut self) -> &mut RoundReport {
        self.report.rounds.last_mut().expect("a round has started")
    }

    fn say(&self, text: &str) -> Result<()> {
        if self.silent { Ok(()) } else { print::print_for_reader(&format!("{text}\n")) }
    }

    /// Runs the lab until `holds` is true, or until the time limit (false).
    async fn until(&mut self, limit: Duration, holds: impl Fn(Model) -> bool) -> bool {
        self.session.run_until(Some(limit), |lab| holds(lab.first())).await
    }

    async fn pass(&mut self, time: Duration) {
        self.until(time, |_| false).await;
    }

    async fn run_rounds(&mut self) -> Result<()> {
        self.session.run_until(None, |lab| lab.shared.stage != Stage::Starting).await;
        if self.model().broken_off().is_some() {
            return Ok(());
        }
        let standbys = plural(self.report.standbys as u64, "standby");
        self.say(&format!("chaos with seed {}: a primary, {standbys}", self.report.seed))?;
        let began = Instant::now();
        for number in 1.. {
            let held = self.round(number).await;
            if let Some(round) = self.report.rounds.last_mut() {
                let ledger = &self.session.model.groups[0].ledger;
                (round.acked, round.promised) = (ledger.counts().acked, ledger::count(&ledger.promised));
                let line = round.line();
                if self.orders.args.journal {
                    self.say(&journal(&self.session.model.shared, self.first_entry))?;
                }
                self.say(&line)?;
            }
            self.report.failure = held.err().map(|why| format!("round {number}: {why}"));
            let is_time_up = began.elapsed() >= self.orders.args.length;
            if self.report.failure.is_some() || is_time_up || self.model().broken_off().is_some() {
                break;
            }
        }
        Ok(())
    }

    async fn round(&mut self, number: u32) -> Held {
        let cast = Cast::of(self.model()).ok_or("there is no primary")?;
        let round = self.orders.chaos.round(number, &cast);
        self.first_entry = self.model().shared.journal.written();
        self.report.rounds.push(RoundReport {
            number,
            at_ms: now_ms(&self.session),
            primary: cast.primary.to_string(),
            rule: round.rule.to_string(),
            level: round.level.to_string(),
            kinds: round.kinds.iter().map(|k| (*k).to_owned()).collect(),
            lost: self.model().verification.as_ref().map_or(0, |v| v.lost),
            ..RoundReport::default()
        });
        let heading = format!("{}, {}; {}.", round.rule, round.level, round.kinds.join(", "));
        self.diary.round(number, &heading, cast);
        self.idle_since = Instant::now();
        // Set the rule while all standbys are caught up: a change under load would void the previous rule's durability guarantee.
        for command in [
            RuleCommand::Sync(round.rule).into(),
            WorkloadCommand::Commit(round.level).into(),
            WorkloadCommand::Resume.into(),
        ] {
            let done = self.command(&command).await?;
            if done.outcome != "done" {
                return Err(format!("`{command}` on a healthy lab: {}", done.why.unwrap_or_default()));
            }
        }
        for act in round.acts {
            self.pass(Duration::from_millis(act.after_ms)).await;
            self.until(Duration::from_millis(act.patience_ms), |m| admit(m, &act.command).is_ok()).await;
            let done = self.command(&act.command).await?;
            self.round_report().acts.push(done);
        }
        self.pass(Duration::from_millis(round.hold_ms)).await;
        self.mend().await?;
        self.judge().await
    }

    /// Runs a command to completion. A refused command changes nothing.
    async fn command(&mut self, command: &Command) -> Held<ActReport> {
        Ok(self.give(command, |_, _| false).await?.0)
    }

    /// Like `command`, but returns the operations too, and doesn't wait for those in the background.
    async fn give(&mut self, command: &Command, is_background: fn(Model, &Op) -> bool) -> Held<(ActReport, Vec<OpId>)> {
        let mut done = ActReport { at_ms: now_ms(&self.session), command: command.to_string(), ..ActReport::default() };
        if let Err(why) = admit(self.model(), command) {
            return Ok((ActReport { outcome: "refused".to_owned(), why: Some(why), ..done }, Vec::new()));
        }
        if self.mending.is_empty() {
            self.diary.paused(self.idle_since.elapsed().as_millis() as u64);
            self.diary.commanded(command);
        } else {
            self.diary.commanded_beside(command);
        }
        let first = self.model().shared.next_op;
        self.session.ask(command.clone(), Origin::Script);
        let ids: Vec<OpId> = (first..self.model().shared.next_op).map(OpId).collect();
        if !self
            .until(COMMAND_WITHIN, |m| ids.iter().all(|id| m.shared.ops.get(id).is_none_or(|op| is_background(m, op))))
            .await
        {
            return Err(format!("`{command}` has not finished after {} s", COMMAND_WITHIN.as_secs()));
        }
        self.idle_since = Instant::now();
        update_report(&mut done, &ids, &self.session);
        Ok((done, ids))
    }

    /// Heals the faults and rejoins nodes that don't recover automatically, within the time limits.
    async fn mend(&mut self) -> Held {
        if self.model().detector.auto.is_some() {
            self.mend_by(&HandoverCommand::AutoFailover(None).into()).await?;
        }
        if !self.until(COMMAND_WITHIN, |m| m.shared.ops.is_empty()).await {
            return Err(format!("an operation is still running after {} s", COMMAND_WITHIN.as_secs()));
        }
        let (began, rejoins) = (Instant::now(), self.model().rejoins.len());
        // When the last repair was issued, and when the last one finished: only later samples count.
        let mut last = Instant::now();
        let (mut since, mut acked) = (self.session.now(), self.model().ledger.counts().acked);
        loop {
            let still = last.elapsed().as_millis() as u64;
            let next = mend::next(self.model(), still).filter(|command| admit(self.model(), command).is_ok());
            if let Some(command) = &next {
                self.mend_by(command).await?;
                last = Instant::now();
            }
            if next.is_some() || !self.model().shared.ops.is_empty() {
                (since, acked) = (self.session.now(), self.model().ledger.counts().acked);
            }
            if let Some(round) = self.report.rounds.last_mut() {
                self.mending.retain(|(at, ids)| !update_report(&mut round.mends[*at], ids, &self.session));
            }
            let mut whole = mend::whole(self.model(), since);
            if whole.is_ok() && self.model().ledger.counts().acked <= acked {
                whole = Err("no write is acknowledged".to_owned());
            }
            let rebuilt = self.model().rejoins.iter().skip(rejoins).any(|(_, _, how)| how.road == Road::Rebuilt);
            let (took, limit) = (began.elapsed(), self.orders.args.within * if rebuilt { 2 } else { 1 });
            if whole.is_ok() || took > limit {
                self.diary.must_be_whole(self.report.standbys, limit.as_millis() as u64);
                return judge_repair(self.round_report(), whole, rebuilt, took, limit);
            }
            self.pass(TICK).await;
        }
    }

    async fn mend_by(&mut self, command: &Command) -> Held {
        let (done, ids) = self.give(command, mend::is_background).await?;
        if done.outcome == UNDER_WAY {
            let at = self.round_report().mends.len();
            self.mending.push((at, ids));
        }
        self.round_report().mends.push(done);
        Ok(())
    }

    /// Reads all nodes, and again if one doesn't answer in time: the machine may only be busy.
    async fn read_all(&mut self) -> Held {
        let began = Instant::now();
        loop {
            self.command(&Command::VERIFY).await?;
            let read = self.model().verification.as_ref().is_some_and(|v| v.unread.is_empty());
            if read || began.elapsed() >= self.orders.args.within {
                return Ok(());
            }
        }
    }

    /// Pauses the writer, waits until every standby has replayed everything, reads all nodes and checks the invariants.
    async fn judge(&mut self) -> Held {
        self.command(&WorkloadCommand::Pause.into()).await?;
        let (since, within) = (self.session.now(), self.orders.args.within);
        self.until(within, |m| m.writer.has_booked(since) && mend::level(m, since).is_ok()).await;
        self.diary.must_be_level(within.as_millis() as u64);
        mend::level(self.model(), since)
            .map_err(|why| format!("{} s after the writer paused {why}", within.as_secs()))?;
        let since = self.session.now();
        self.read_all().await?;
        self.diary.must_be_sound();
        if let (Some(round), Some(v)) = (self.report.rounds.last_mut(), &self.session.model.groups[0].verification) {
            (round.lost, round.verdict) = (v.lost, Some(v.verdict.word().to_owned()));
        }
        let findings = judge::findings(self.model(), since);
        if findings.is_empty() { Ok(()) } else { Err(findings.join("; ")) }
    }
}

fn now_ms<R: Runtime>(session: &Session<R>) -> u64 {
    session.now().0 / 1_000
}

/// Updates the report of a command with these operations; true when the command has finished.
fn update_report<R: Runtime>(act: &mut ActReport, ids: &[OpId], session: &Session<R>) -> bool {
    let over = !ids.iter().any(|id| session.model.shared.ops.contains_key(id));
    act.ms = now_ms(session) - act.at_ms;
    act.why = ids.iter().find_map(|id| session.model.shared.ended.get(id).cloned().flatten());
    let outcome = if act.why.is_some() { "failed" } else { "done" };
    (if over { outcome } else { UNDER_WAY }).clone_into(&mut act.outcome);
    over
}

/// Records how long the repair took. Fails unless the lab was healthy within the limit.
fn judge_repair(round: &mut RoundReport, whole: Held, rebuilt: bool, took: Duration, limit: Duration) -> Held {
    let slowest = round.mends.iter().max_by_key(|m| m.ms);
    let slowest = slowest.map(|m| format!(" (`{}` {} and took {:.1} s)", m.command, m.outcome, m.ms as f64 / 1e3));
    let (seconds, slowest) = (took.as_secs_f64(), slowest.unwrap_or_default());
    whole.map_err(|why| format!("{seconds:.1} s after the heal {why}{slowest}"))?;
    (round.whole_after_ms, round.rebuilt) = (Some(took.as_millis() as u64), rebuilt);
    if took <= limit { Ok(()) } else { Err(format!("all standbys were streaming only {seconds:.1} s after the heal{slowest}")) }
}
