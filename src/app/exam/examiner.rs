//! Runs a program through trials in a running lab, for `replab exam` and the lesson command `exam`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use addresses::ExamAddresses;
use cluster::{all_nodes, sql_command};
use program::ExaminedProgram;
use replab_cluster::command::Command;
use replab_data::durations::format_micros;
use replab_data::text::count_with_noun;
use replab_data::work::exam::{Grade, Trial};
use replab_data::{NodeName, escape_control_chars};
use replab_exam::audit::sql::TEMPLATE_DATABASE;
use replab_exam::evidence::Evidence;
use replab_exam::{TrialReport, WriteEffect};
use replab_lab::Lab;
use replab_pg::polling::Polling;
use replab_pg::sql;
use replab_relay::packet_drop;
use tokio::time::sleep;
use trials::TrialRoles;

use crate::app::cmd::run::environment;
use crate::app::exam::schema::{Schema, SchemaError};
use crate::cli::{ExamArgs, ExamLimits, exit};

mod addresses;
mod cluster;
mod data;
mod output;
mod pooler;
mod program;
pub(crate) mod shop;
mod trials;

pub(crate) use cluster::LabHandle;
pub(crate) use data::read_check;
pub(crate) use output::create_output_file;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A program that has started or changed its schema within this time is still in its migrations.
const MIGRATION_MS: u64 = 2_000;
/// A message names at most this many of the databases that the program has connected to.
const NAMED_LOGINS: usize = 4;
const WRITE_MORE: &str = "Make the program write more often, or raise --start.";

/// Why an exam can't continue.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExamAbort {
    /// The program can't be examined, or an option of the exam is wrong.
    #[error("{0}")]
    Usage(String),
    /// The lab has failed, and not the program.
    #[error("{0}")]
    Lab(String),
}

impl ExamAbort {
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => exit::USAGE,
            Self::Lab(_) => exit::ENGINE,
        }
    }
}

impl From<String> for ExamAbort {
    fn from(why: String) -> Self {
        Self::Lab(why)
    }
}

impl From<SchemaError> for ExamAbort {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::File(why) => Self::Usage(why),
            SchemaError::Lab(why) => Self::Lab(why),
        }
    }
}

pub(crate) struct ExamOptions {
    pub args: ExamArgs,
    /// The trials, each with the pause before it in milliseconds.
    pub plan: Vec<(Trial, u64)>,
    /// The queries of `--check`.
    pub check: Option<String>,
    /// Creates the program's tables.
    pub schema: Option<Schema>,
    /// The file that gets the program's output.
    pub output: PathBuf,
}

/// Runs the trials and reports each result. After a failure the program is restarted and the cluster reset, so that
/// failures don't cascade.
pub(crate) async fn run_all_trials(
    cluster: &LabHandle,
    options: &ExamOptions,
    mut on_result: impl FnMut(TrialReport),
) -> Result<(), ExamAbort> {
    let mut running: Option<Examiner<'_>> = None;
    for (number, (trial, pause_ms)) in options.plan.iter().enumerate() {
        let pause = Duration::from_millis(*pause_ms);
        let mut remark = String::new();
        let (examiner, mut report) = 'tried: {
            // An earlier trial may have promoted the standby of a reader that keeps its connection, so such a program
            // is restarted for the trial `promotion`.
            let reusable = running
                .take()
                .filter(|examiner| *trial != Trial::Promotion || !examiner.has_reader);
            if let Some(mut examiner) = reusable {
                examiner.repair_cluster().await?;
                match examiner.run_trial(*trial, pause).await {
                    Err(ExamAbort::Usage(why)) => remark = format!("\nIt was restarted for this trial: {why}"),
                    tried => break 'tried (examiner, tried?),
                }
            }

            if number > 0 {
                cluster.execute(Command::RESET).await?;
            }

            let mut examiner = start_examiner(cluster, options).await?;
            let report = examiner.run_trial(*trial, pause).await?;
            (examiner, report)
        };

        report.why += &remark;
        pooler::adapt_advice(&mut report, &examiner.addresses);
        cluster.report_grade(*trial, report.grade, &report.why).await;
        running = (report.grade != Grade::Failed).then_some(examiner);
        on_result(report);
    }
    Ok(())
}

/// Prepares the cluster for the program, and starts the program.
async fn start_examiner<'a>(cluster: &'a LabHandle, options: &'a ExamOptions) -> Result<Examiner<'a>, ExamAbort> {
    let mut addresses = ExamAddresses::open(cluster).await?;
    addresses.variables.extend(environment::user_options());
    prepare_grants_and_schema(cluster, options.schema.as_ref()).await?;
    cluster.install_audit(&[sql::DATABASE, TEMPLATE_DATABASE]).await?;

    let args = &options.args;
    let mut examiner = Examiner::start(cluster, addresses, &args.argv, args.limits, Some(&options.output))?;
    examiner.check = options.check.as_deref();
    examiner.ignored_columns = &args.ignored_columns;
    Ok(examiner)
}

/// Grants the program the privileges it would have on its own cluster, and creates its tables.
async fn prepare_grants_and_schema(cluster: &LabHandle, schema: Option<&Schema>) -> Result<(), ExamAbort> {
    let lab = cluster.lab();
    let primaries: Vec<NodeName> = lab.groups.iter().filter_map(|group| group.primary.clone()).collect();
    if let Some(schema) = schema {
        schema
            .load_for_exam(&lab.shared.lab, &lab.shared.postgres, &primaries)
            .await?;
    }

    for primary in primaries {
        cluster
            .execute(sql_command(&primary, &sql::OWN_CLUSTER.join("; ")))
            .await?;
    }
    Ok(())
}

/// One run of the program.
struct Examiner<'a> {
    cluster: &'a LabHandle,
    program: ExaminedProgram,
    addresses: ExamAddresses,
    limits: ExamLimits,
    /// Whether the program was seen to use a standby.
    has_reader: bool,
    /// The queries of `--check`.
    check: Option<&'a str>,
    ignored_columns: &'a [String],
}

impl<'a> Examiner<'a> {
    fn start(
        cluster: &'a LabHandle,
        addresses: ExamAddresses,
        argv: &[String],
        limits: ExamLimits,
        output: Option<&Path>,
    ) -> Result<Self, ExamAbort> {
        let program = ExaminedProgram::start(argv, &addresses.variables, output)
            .map_err(|why| ExamAbort::Usage(format!("can't run {}: {why}", argv[0])))?;
        Ok(Self {
            cluster,
            program,
            addresses,
            limits,
            has_reader: false,
            check: None,
            ignored_columns: &[],
        })
    }

    async fn run_trial(&mut self, trial: Trial, pause: Duration) -> Result<TrialReport, ExamAbort> {
        let taps = self.addresses.taps.clone();
        let since = taps.now_ms();
        taps.evidence().start_trial(since);
        let primary = self.wait_for_next_commit().await?;
        if let Some(check) = self.check {
            // An error in its SQL shouldn't wait for the end of the trial.
            self.cluster.run_check(&primary, check).await?;
        }

        if taps.evidence().is_before_first_fault() {
            self.validate_ignored_columns(&primary).await?;
            self.warm_up().await;
        }

        // Forget the transactions and writes of a migration at startup.
        taps.evidence().has_transactions = false;
        taps.evidence().effect = WriteEffect::None;
        sleep(pause).await;
        if trial == Trial::Promotion {
            self.wait_for_evidence(|evidence| {
                !evidence.uses_standby || standby_read_from_since(&self.cluster.lab(), evidence, since).is_some()
            })
            .await;
        }

        if trial == Trial::Cut
            && let Err(why) = packet_drop::probe().await
        {
            return Ok(TrialReport::skipped(
                trial,
                format!("Packets can't be dropped here: {why}."),
            ));
        }

        let primary = self.wait_for_next_commit().await?;
        let lab = self.cluster.lab();
        let standby_being_read = standby_read_from_since(&lab, &taps.evidence(), since);
        self.has_reader |= standby_being_read.is_some() || taps.evidence().uses_standby;
        let roles = match TrialRoles::assign_for_trial(trial, &lab, primary, standby_being_read.as_ref()) {
            Ok(roles) => roles,
            Err(why) => return Ok(TrialReport::skipped(trial, why)),
        };

        self.cluster
            .report_grade(trial, Grade::Running, trial.description())
            .await;
        let limit_ms = self.limits.recover.as_millis() as u64;
        taps.evidence().start_fault(taps.now_ms(), &roles.old, limit_ms);

        if !self.await_fault_point(trial, &roles.old).await {
            if let Some(exit_summary) = self.program.exit_summary().await {
                return Err(early_exit_error(&exit_summary));
            }

            let mut report = TrialReport::skipped(trial, String::new());
            let why = format!(
                "The fault was not injected: the program had stopped writing to {}.",
                roles.old
            );
            report.mark_inconclusive(&why, WRITE_MORE);
            return Ok(report);
        }

        let injected = self.inject_trial_fault(trial, &roles).await?;
        taps.evidence()
            .record_cluster_writable(taps.now_ms(), &roles.new, roles.takeover);
        let mut report = self.wait_for_recovery(trial, limit_ms).await?;
        if let Some(why) = taps.take_cut_error() {
            return Err(format!("can't drop the program's packets: {why}").into());
        }
        if let Some((why, advice)) = injected.missed {
            report.mark_inconclusive(&format!("The fault never reached the program: {why}."), advice);
        }

        let seldom_statements = taps.evidence().describe_seldom_statements();
        self.evaluate_data(&roles, injected.saved_changes, &mut report).await?;
        if let Some(sentence) = seldom_statements {
            report.add_to_pass(&sentence);
        }
        Ok(report)
    }

    /// Lets the program work undisturbed, counted from its first commit or its last migration. Returns early if it
    /// exits.
    async fn warm_up(&mut self) {
        let taps = &self.addresses.taps;
        let warm_up_ms = self.limits.warm_up.as_millis() as u64;
        // A program that never stops changing its schema must get its fault too.
        let latest_start = taps.now_ms() + self.limits.start.as_millis() as u64;

        while self.program.exit_summary().await.is_none() {
            let migrated_at = taps.evidence().altered.unwrap_or(0);
            let start = migrated_at.min(latest_start);
            if taps.now_ms() >= start + warm_up_ms {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the program has recovered, or has failed to.
    async fn wait_for_recovery(&mut self, trial: Trial, limit_ms: u64) -> Result<TrialReport, ExamAbort> {
        let taps = &self.addresses.taps;
        loop {
            let ended = self.program.exit_summary().await;
            let verdict = taps
                .evidence()
                .verdict(trial, taps.now_ms(), limit_ms, ended.as_deref());
            match verdict {
                // The program may have exited because it has done all its work, which says nothing about the trial.
                Some(report) if report.metrics.recovered_ms.is_some() && self.program.has_succeeded() => {
                    return Err(early_exit_error(&ended.unwrap_or_default()));
                }
                Some(report) => return Ok(report),
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Waits until the evidence satisfies the condition, at most for the start timeout.
    async fn wait_for_evidence(&self, condition: impl Fn(&Evidence) -> bool) {
        let polling = Polling::new(self.limits.start, POLL_INTERVAL);
        while !condition(&self.addresses.taps.evidence()) && polling.retry().await {}
    }

    /// Waits for the program's next commit, and returns its node. The error says what the program does instead.
    async fn wait_for_next_commit(&mut self) -> Result<NodeName, ExamAbort> {
        let taps = &self.addresses.taps;
        let since = taps.now_ms();
        let limit_ms = self.limits.start.as_millis() as u64;
        let mut elsewhere = None;
        loop {
            sleep(POLL_INTERVAL).await;
            let ended = self.program.exit_summary().await;
            if taps.evidence().opened == 0 && elsewhere.is_none() {
                elsewhere = self.other_server();
            }

            let is_late = taps.now_ms() >= since + limit_ms;
            if ended.is_none() {
                let evidence = taps.evidence();
                let migrated_at = if is_late {
                    0
                } else {
                    evidence.altered.map_or(0, |at| at + MIGRATION_MS)
                };

                match &evidence.committed {
                    Some((at, node)) if *at >= since.max(migrated_at) => return Ok(node.clone()),
                    _ if !is_late => continue,
                    _ => {}
                }
            }

            if ended.is_some() {
                // A tap learns that the program has given up for lack of encryption only when it notices the close.
                self.wait_for_evidence(|seen| seen.needs_encryption.is_some() || !seen.has_open_connections())
                    .await;
            }
            return Err(self.explain_missing_commit(ended, elsewhere).await);
        }
    }

    /// `ended` says how the program exited, if it has. `elsewhere` is a server other than the lab's that it has
    /// connected to.
    async fn explain_missing_commit(&self, ended: Option<String>, elsewhere: Option<SocketAddr>) -> ExamAbort {
        let opened;
        let lacks_encryption;
        {
            let evidence = self.addresses.taps.evidence();
            opened = evidence.opened;
            lacks_encryption = evidence.committed.is_none() && evidence.needs_encryption == Some(true);
        }

        let hint = "It must use DATABASE_URL, or PGHOST and PGPORT.";
        let limit = format!(
            "within {} (--start)",
            format_micros(self.limits.start.as_micros() as u64)
        );
        let why = match (ended, elsewhere) {
            _ if lacks_encryption => {
                "the program requires encryption. The exam can't inspect encrypted traffic, so the lab's \
                                      servers offer none. Set sslmode=disable or prefer for the exam."
                    .to_owned()
            }
            (_, Some(peer)) if opened == 0 => format!("the program connects to {peer} instead of the lab. {hint}"),
            (Some(exit_summary), _) => return early_exit_error(&exit_summary),
            _ if opened == 0 => format!("the program did not connect to the lab {limit}. {hint}"),
            _ => {
                let connections = count_with_noun(opened, "connection");
                format!(
                    "the program opened {connections}, but wrote nothing to a table {limit}.{}",
                    self.describe_connections().await
                )
            }
        };
        ExamAbort::Usage(why + &self.program.output_tail())
    }

    /// Sentences on where the program has connected, and which errors it got.
    async fn describe_connections(&self) -> String {
        let logins = self.addresses.taps.evidence().logins.clone();
        let mut text = String::new();
        for (node, database) in logins.iter().take(NAMED_LOGINS) {
            text += &format!(
                " It connected to the database {} on {node}",
                escape_control_chars(database)
            );
            text += if self.cluster.lacks_audit(node, database).await {
                ", where the exam sees no writes: use the database lab, or one that is created from template1."
            } else {
                "."
            };
        }

        if let Some(peer) = self.other_server() {
            text += &format!(" It is also connected to {peer}, which is not the lab.");
        }
        for state in self.addresses.taps.evidence().errors.keys() {
            text += &format!(" It got SQLSTATE {state}.");
        }
        text
    }

    /// An address outside the lab that the program has a connection to.
    fn other_server(&self) -> Option<SocketAddr> {
        self.program
            .tcp_peer_addresses()
            .into_iter()
            .find(|peer| !self.addresses.contains(*peer))
    }
}

fn early_exit_error(exit_summary: &str) -> ExamAbort {
    ExamAbort::Usage(format!(
        "a program must write until the exam stops it. This one {exit_summary}"
    ))
}

/// A standby that the program has read from at or after `since`.
fn standby_read_from_since(lab: &Lab, evidence: &Evidence, since: u64) -> Option<NodeName> {
    let standbys = all_nodes(lab).filter(|node| !node.is_primary_now());
    standbys
        .map(|node| &node.name)
        .find(|name| evidence.reads.get(*name).is_some_and(|at| *at >= since))
        .cloned()
}
