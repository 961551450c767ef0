//! `compare`: benchmarks alternatives in turn on the lab's servers, using a temporary table. Each result is shown
//! immediately.

pub(crate) mod cleanup;
mod load;
mod reads;
mod regions;
mod rules;
mod statements;
mod trial;
mod wal;

use std::time::Duration;

use load::{BenchClient, BenchStatement};
use replab_data::outcome::{Milestone, OpOutput};
use replab_data::work::comparison::{
    BenchTarget, ComparisonCase, ComparisonColumn, ComparisonSubject, ComparisonTable,
};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::console::{Privileges, QueryLimits};
use replab_pg::polling::Polling;
use replab_pg::sql::compare;
use replab_pg::sql::rows::TextRows;

use crate::link::Link;
use crate::{ActionResult, Context, Failure, Operation, Result};

/// Standbys that are still behind after this time are measured as they are.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A comparison in progress.
struct ComparisonRun<'a> {
    op: &'a Operation,
    lab: &'a Context,
    bench: &'a BenchTarget,
    results: ComparisonTable,
}

impl ComparisonRun<'_> {
    async fn measure_all_cases(&mut self) -> Result<()> {
        self.run_and_show_sql(&self.bench.primary, compare::CREATE).await?;
        match self.results.subject {
            ComparisonSubject::Reads => reads::measure_read_scaling(self).await,
            ComparisonSubject::Statements => statements::run_statement_comparison(self).await,
            ComparisonSubject::Wal => wal::measure_wal_volume(self).await,
            ComparisonSubject::Rules => rules::run_sync_rule_comparison(self).await,
            ComparisonSubject::Regions => regions::run_region_comparison(self).await,
        }
    }

    /// Adds a result and shows it. Metrics that could not be measured are omitted.
    async fn add_case_result(
        &mut self,
        name: &str,
        label: &str,
        mut metrics: Vec<(ComparisonColumn, f64)>,
    ) -> Result<()> {
        metrics.retain(|(_, value)| value.is_finite());
        let name = name
            .parse()
            .map_err(|error| Failure::Other(format!("{name}: {error}")))?;
        self.results.cases.push(ComparisonCase {
            name,
            label: label.to_owned(),
            values: metrics,
        });
        self.op.report_progress(Milestone::Measured(self.results.clone())).await;
        Ok(())
    }

    fn add_note(&mut self, text: impl Into<String>) {
        self.results.notes.push(text.into());
    }

    /// Runs SQL as [`query_with_local_commit`] does, and shows it among the steps.
    async fn run_and_show_sql(&self, node: &NodeName, text: &str) -> Result<()> {
        self.op.steps.record_sql(node, text);
        query_with_local_commit(self.lab, node, &[text]).await.map(drop)
    }

    /// A separate relay to a node.
    async fn start_relay_to(&self, node: &NodeName) -> Result<Link> {
        let link = Link::start_on_localhost()?;
        link.set_target(self.lab.runtime.relay_dial_target(node).await?);
        Ok(link)
    }

    /// Connects a client in the same way as the lab's writers. `commit_level` is its `synchronous_commit`.
    async fn connect_bench_client(
        &self,
        node: &NodeName,
        commit_level: &str,
        job: BenchStatement,
        client_number: i32,
    ) -> Result<BenchClient> {
        BenchClient::open(
            self.lab.client_address(node).await?,
            &self.lab.passwords.lesson,
            commit_level,
            job,
            client_number,
        )
        .await
    }

    /// Waits until the standbys have replayed what the primary has written by now.
    async fn wait_for_catch_up(&self) -> Result<()> {
        let polling = Polling::new(CATCH_UP_TIMEOUT, CATCH_UP_POLL_INTERVAL);
        let written = self
            .lab
            .control_connection(&self.bench.primary)?
            .wal_insert_lsn()
            .await?;

        for standby in &self.bench.standbys {
            let control = self.lab.control_connection(standby)?;
            while control.sample().await?.replayed < Some(written) && polling.retry().await {}
        }
        Ok(())
    }
}

/// Measures all cases of one subject.
pub(crate) async fn run_comparison(op: &Operation, subject: ComparisonSubject, bench: &BenchTarget) -> ActionResult {
    let lab = &op.lab;
    let mut comparing = ComparisonRun {
        op,
        lab,
        bench,
        results: ComparisonTable {
            subject,
            cases: Vec::new(),
            notes: Vec::new(),
        },
    };
    if subject == ComparisonSubject::Rules && lab.runtime.sidecar_reason().is_some() {
        comparing.add_note(
            "the relays run in a sidecar, which takes slightly longer to cut a link, so a few more writes may be \
             lost than the table says",
        );
    }

    op.report_progress(Milestone::Measured(comparing.results.clone())).await;
    *lock_ignoring_poison(&lab.comparison) = Some((subject, bench.clone()));
    let measured = comparing.measure_all_cases().await;

    op.steps.record_sql(&bench.primary, compare::DROP);
    let undone = cleanup::undo_pending_comparison(lab).await;
    if let Err(why) = &measured
        && undone.is_err()
    {
        let rule_note = if subject == ComparisonSubject::Rules {
            ", and the rule being tested stays in force until then"
        } else {
            ""
        };
        return Err(Failure::Other(format!(
            "{why}; {} will be cleaned up when it restarts{rule_note}",
            bench.primary
        )));
    }

    measured?;
    undone?;
    Ok(OpOutput::Measured(comparing.results))
}

/// Runs each statement in its own transaction, in a separate session whose commits wait for no standby. Returns the
/// rows of the last result.
async fn query_with_local_commit(lab: &Context, node: &NodeName, statements: &[&str]) -> Result<TextRows> {
    let mut console = lab
        .control_connection(node)?
        .open_console(Privileges::Owner, QueryLimits::default().time)
        .await?;

    let mut rows = TextRows::new();
    for text in [compare::LOCAL].iter().chain(statements) {
        let results = console.run(text, QueryLimits::default()).await?.results();
        let mut results = match results {
            Ok(results) => results,
            Err(Some(error)) => return Err(Failure::Other(error.message)),
            Err(None) => return Err(Failure::Other("no answer in time".to_owned())),
        };
        rows = results.pop().unwrap_or_default();
    }
    Ok(rows)
}
