//! `compare`: benchmarks alternatives in turn on the lab's servers, using a temporary table. Each result is shown immediately.

pub mod cleanup;
mod load;
mod reads;
mod regions;
mod rules;
mod statements;
mod trial;
mod wal;

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::link::Link;
use crate::drive::{ActionResult, Context, Failure, Operation, Result};
use crate::model::lab::messages::{Milestone, OpOutput};
use crate::model::work::comparison::{
    BenchTarget, ComparisonCase, ComparisonColumn, ComparisonSubject, ComparisonTable,
};
use crate::model::{NodeName, locked};
use crate::pg::console::{Privileges, QueryLimits};
use crate::pg::control::ServerError;
use crate::pg::sql::compare;
use crate::pg::sql::rows::TextRows;
use crate::runtime::{Nodes, Power};
use load::{BenchClient, BenchStatement};

/// Standbys that are still behind after this time are measured as they are.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A comparison in progress.
struct ComparisonRun<'a, R: Power> {
    op: &'a Operation<R>,
    lab: &'a Context<R>,
    bench: &'a BenchTarget,
    results: ComparisonTable,
}

impl<R: Power> ComparisonRun<'_, R> {
    async fn measure(&mut self) -> Result<()> {
        self.run(&self.bench.primary, compare::CREATE).await?;
        match self.results.subject {
            ComparisonSubject::Reads => reads::measure(self).await,
            ComparisonSubject::Statements => statements::measure(self).await,
            ComparisonSubject::Wal => wal::measure(self).await,
            ComparisonSubject::Rules => rules::measure(self).await,
            ComparisonSubject::Regions => regions::measure(self).await,
        }
    }

    /// Adds a result and shows it. Metrics that could not be measured are omitted.
    async fn add(&mut self, name: &str, label: &str, mut metrics: Vec<(ComparisonColumn, f64)>) -> Result<()> {
        metrics.retain(|(_, value)| value.is_finite());
        let name = name.parse().map_err(|error| Failure(format!("{name}: {error}")))?;
        self.results.cases.push(ComparisonCase { name, label: label.to_owned(), values: metrics });
        self.op.report_progress(Milestone::Compared(self.results.clone())).await;
        Ok(())
    }

    fn note(&mut self, text: impl Into<String>) {
        self.results.notes.push(text.into());
    }

    /// Runs SQL as [`query_local`] does, and shows it among the steps.
    async fn run(&self, node: &NodeName, text: &str) -> Result<()> {
        self.op.steps.sql(node, text);
        query_local(self.lab, node, &[text]).await.map(drop)
    }

    /// A separate relay to a node.
    async fn link_to(&self, node: &NodeName) -> Result<Link> {
        let link = Link::local()?;
        link.dial(self.lab.runtime.peer_address(node).await?);
        Ok(link)
    }

    /// A client that connects as the lab's writers do; `level` is its `synchronous_commit`.
    async fn client(&self, node: &NodeName, level: &str, job: BenchStatement, number: i32) -> Result<BenchClient> {
        BenchClient::open(self.lab.client_address(node).await?, &self.lab.passwords.lesson, level, job, number).await
    }

    /// Waits until the standbys have replayed what the primary has written by now.
    async fn wait_for_catch_up(&self) -> Result<()> {
        let end = Instant::now() + CATCH_UP_TIMEOUT;
        let written = self.lab.control(&self.bench.primary)?.insert_position().await?;
        for standby in &self.bench.standbys {
            let control = self.lab.control(standby)?;
            while control.sample().await?.replayed < Some(written) && Instant::now() < end {
                sleep(CATCH_UP_POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// Measures all cases of one subject.
pub async fn measure(op: &Operation<impl Power>, subject: ComparisonSubject, bench: &BenchTarget) -> ActionResult {
    let (lab, found) = (&op.lab, ComparisonTable { subject, cases: Vec::new(), notes: Vec::new() });
    let mut comparing = ComparisonRun { op, lab, bench, results: found };
    if subject == ComparisonSubject::Rules && lab.runtime.sidecar_reason().is_some() {
        comparing.note("the relays run in a sidecar, which applies a cut slightly later: a few more writes may be lost than the table says");
    }
    op.report_progress(Milestone::Compared(comparing.results.clone())).await;
    *locked(&lab.comparison) = Some((subject, bench.clone()));
    let done = comparing.measure().await;
    op.steps.sql(&bench.primary, compare::DROP);
    let undone = cleanup::undo(lab).await;
    if let (Err(why), Err(_)) = (&done, &undone) {
        let left =
            if subject == ComparisonSubject::Rules { ", and the rule that was tried stays until then" } else { "" };
        return Err(Failure(format!("{why}; {} is cleaned up when it restarts{left}", bench.primary)));
    }
    done.and(undone)?;
    Ok(OpOutput::Compared(comparing.results))
}

/// Runs each text in its own transaction, in a separate session whose commits wait for no standby. Returns the rows of the last result.
async fn query_local(lab: &Context<impl Nodes>, node: &NodeName, texts: &[&str]) -> Result<TextRows> {
    let mut console = lab.control(node)?.console(Privileges::Owner, QueryLimits::default().time).await?;
    let mut rows = TextRows::new();
    for text in [compare::LOCAL].iter().chain(texts) {
        let results = console.run(text, QueryLimits::default()).await?.results();
        let why = |error: Option<ServerError>| error.map_or("no answer in time".to_owned(), |error| error.message);
        rows = results.map_err(|error| Failure(why(error)))?.pop().unwrap_or_default();
    }
    Ok(rows)
}
