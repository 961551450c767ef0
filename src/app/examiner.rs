//! Runs a program through trials in a running lab, for `replab exam` and the lesson command `exam`.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cli::{ExamArgs, ExamLimits, exit};
use crate::exam::TrialReport;
use crate::exam::judge::Evidence;
use crate::model::basics::text::{micros, plural};
use crate::model::commands::{Command, SubscriptionCommand};
use crate::model::work::exam::{Grade, Trial};
use crate::model::{Lab, NodeName};
use crate::pg::sql;
use addresses::Addresses;
use cluster::{nodes, sql_on};
use program::Program;
use trials::Cast;

mod addresses;
mod cluster;
mod program;
pub mod shop;
mod trials;

pub use cluster::Cluster;

const LOOK: Duration = Duration::from_millis(20);
/// A program that has changed its schema within this time is still in its migrations.
const MIGRATION_MS: u64 = 2_000;

/// Why an exam can't continue, with the exit code.
#[derive(Debug)]
pub struct Stop(pub u8, pub String);

impl From<String> for Stop {
    /// The lab has failed, and not the program.
    fn from(why: String) -> Self {
        Self(exit::ENGINE, why)
    }
}

pub struct Orders {
    pub args: ExamArgs,
    /// The trials, each with the pause before it in milliseconds.
    pub plan: Vec<(Trial, u64)>,
    /// SQL that creates the program's tables.
    pub schema: Option<String>,
}

/// Runs the trials and reports each result. After a failure the program is restarted and the cluster reset, so that failures don't cascade.
pub async fn examine(cluster: &Cluster, orders: &Orders, mut graded: impl FnMut(TrialReport)) -> Result<(), Stop> {
    let mut running: Option<Examiner<'_>> = None;
    for (number, (trial, pause_ms)) in orders.plan.iter().enumerate() {
        let (pause, mut remark) = (Duration::from_millis(*pause_ms), String::new());
        let (examiner, mut report) = 'tried: {
            // An earlier trial may have promoted the standby of a reader that keeps its connection.
            if let Some(mut examiner) = running.take().filter(|before| *trial != Trial::Promotion || !before.has_reader)
            {
                examiner.mend().await?;
                match examiner.try_out(*trial, pause).await {
                    Err(Stop(exit::USAGE, why)) => remark = format!("\nIt was restarted for this trial: {why}"),
                    tried => break 'tried (examiner, tried?),
                }
            }
            if number > 0 {
                cluster.order(Command::RESET).await?;
            }
            let addresses = Addresses::open(cluster, &orders.args.functions).await?;
            prepare(cluster, orders.schema.as_deref()).await?;
            let mut examiner = Examiner::start(cluster, addresses, &orders.args.words, orders.args.limits)?;
            let report = examiner.try_out(*trial, pause).await?;
            (examiner, report)
        };
        report.why += &remark;
        cluster.report_grade(*trial, report.grade, &report.why).await;
        running = (report.grade != Grade::Failed).then_some(examiner);
        graded(report);
    }
    Ok(())
}

/// Grants the program the privileges it would have on its own cluster, and creates its tables.
async fn prepare(cluster: &Cluster, schema: Option<&str>) -> Result<(), Stop> {
    let primaries: Vec<NodeName> = cluster.lab().groups.iter().filter_map(|group| group.primary.clone()).collect();
    if let Some(schema) = schema {
        let made = match &primaries[..] {
            [only] => cluster.ask(sql_on(only, schema)).await,
            _ => cluster.ask(SubscriptionCommand::Ddl(schema.to_owned())).await,
        };
        made.map_err(|why| Stop(exit::USAGE, format!("the SQL of --schema failed: {why}")))?;
    }
    for primary in primaries {
        cluster.order(sql_on(&primary, &format!("{}; {}", sql::OWN_CLUSTER.join("; "), sql::SHARE_TABLES))).await?;
    }
    Ok(())
}

/// One run of the program.
struct Examiner<'a> {
    cluster: &'a Cluster,
    program: Program,
    addresses: Addresses,
    limits: ExamLimits,
    /// Whether the program was seen to use a standby.
    has_reader: bool,
}

impl<'a> Examiner<'a> {
    fn start(cluster: &'a Cluster, addresses: Addresses, words: &[String], limits: ExamLimits) -> Result<Self, Stop> {
        let program = Program::start(words, &addresses.variables);
        let program = program.map_err(|why| Stop(exit::USAGE, format!("can't run {}: {why}", words[0])))?;
        Ok(Self { cluster, program, addresses, limits, has_reader: false })
    }

    async fn try_out(&mut self, trial: Trial, pause: Duration) -> Result<TrialReport, Stop> {
        let taps = self.addresses.taps.clone();
        let since = taps.now();
        self.next_commit().await?;
        // Ignore those of a migration at startup.
        taps.evidence().has_transactions = false;
        taps.evidence().inserts = false;
        sleep(pause).await;
        if trial == Trial::Promotion {
            self.until_seen(|seen| !seen.uses_standby || standby_read(&self.cluster.lab(), seen, since).is_some())
                .await;
        }
        let primary = self.next_commit().await?;
        let lab = self.cluster.lab();
        let read = standby_read(&lab, &taps.evidence(), since);
        self.has_reader |= read.is_some() || taps.evidence().uses_standby;
        let cast = match Cast::of(trial, &lab, primary, read.as_ref()) {
            Ok(cast) => cast,
            Err(why) => return Ok(TrialReport::skipped(trial, why)),
        };
        self.cluster.report_grade(trial, Grade::Running, trial.description()).await;
        taps.evidence().begin(taps.now(), &cast.old, read.as_ref());
        self.strike(trial, &cast).await?;
        taps.evidence().ready(taps.now(), &cast.new);
        let limit_ms = self.limits.recover.as_millis() as u64;
        loop {
            let ended = self.program.ended().await;
            let verdict = taps.evidence().verdict(trial, taps.now(), limit_ms, ended.as_deref());
            match verdict {
                // It may have done all its work: that says nothing of the trial.
                Some(report) if report.figures.recovered_ms.is_some() && self.program.has_succeeded() => {
                    return Err(too_short(&ended.unwrap_or_default()));
                }
                Some(report) => return Ok(report),
                None => sleep(LOOK).await,
            }
        }
    }

    /// Waits until the evidence satisfies the condition, at most for the start timeout.
    async fn until_seen(&self, holds: impl Fn(&Evidence) -> bool) {
        let end = Instant::now() + self.limits.start;
        while Instant::now() < end && !holds(&self.addresses.taps.evidence()) {
            sleep(LOOK).await;
        }
    }

    /// Waits for the program's next commit, and returns its node. The error says what the program does instead.
    async fn next_commit(&mut self) -> Result<NodeName, Stop> {
        let taps = &self.addresses.taps;
        let (since, limit_ms) = (taps.now(), self.limits.start.as_millis() as u64);
        let mut elsewhere = None;
        loop {
            sleep(LOOK).await;
            let ended = self.program.ended().await;
            if taps.evidence().opened == 0 && elsewhere.is_none() {
                elsewhere = self.program.peers().into_iter().find(|peer| !self.addresses.has(*peer));
            }
            let seen = taps.evidence();
            let hint = "It must use DATABASE_URL, or PGHOST and PGPORT.";
            let limit = format!("within {} (--start)", micros(limit_ms * 1_000));
            let is_late = taps.now() >= since + limit_ms;
            let from = since.max(seen.altered.filter(|_| !is_late).map_or(0, |at| at + MIGRATION_MS));
            let why = match (&seen.committed, &ended, elsewhere) {
                (Some((at, node)), None, _) if *at >= from => return Ok(node.clone()),
                (_, None, _) if !is_late => continue,
                (None, ..) if seen.needs_encryption == Some(true) => {
                    "the program requires encryption. The exam can't inspect encrypted traffic, so the lab's \
                     servers offer none. Set sslmode=disable or prefer for the exam."
                        .to_owned()
                }
                (.., Some(peer)) if seen.opened == 0 => format!("the program connects to {peer}, and not to the lab. {hint}"),
                (_, Some(how), _) => return Err(too_short(how)),
                _ if seen.opened == 0 => format!("the program did not connect to the lab {limit}. {hint}"),
                _ => {
                    let errors: String = seen.errors.keys().map(|state| format!(" It got SQLSTATE {state}.")).collect();
                    format!("the program opened {}, and wrote nothing {limit}.{errors} Name functions that write with --writes.", plural(seen.opened, "connection"))
                }
            };
            return Err(Stop(exit::USAGE, why + &self.program.last_words()));
        }
    }
}

fn too_short(how: &str) -> Stop {
    Stop(exit::USAGE, format!("a program must write until the exam stops it. This one {how}"))
}

/// A standby that the program has read from at or after `since`.
fn standby_read(lab: &Lab, seen: &Evidence, since: u64) -> Option<NodeName> {
    let standbys = nodes(lab).filter(|node| !node.is_primary_now());
    standbys.map(|node| &node.name).find(|name| seen.reads.get(*name).is_some_and(|(at, _)| *at >= since)).cloned()
}
