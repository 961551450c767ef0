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
use crate::drive::{Context, Done, Failure, Operation, Result};
use crate::model::lab::messages::{Happened, Reached};
use crate::model::work::comparison::{Bench, Case, Column, Comparison, Subject};
use crate::model::{NodeName, locked};
use crate::pg::console::{Limits, Rights};
use crate::pg::control::ServerError;
use crate::pg::sql::compare;
use crate::pg::sql::rows::Texts;
use crate::runtime::{Nodes, Power};
use load::{Client, Job};

/// Standbys that are still behind after this time are measured as they are.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(5);
const CATCH_UP_EVERY: Duration = Duration::from_millis(10);

/// A comparison in progress.
struct Comparing<'a, R: Power> {
    op: &'a Operation<R>,
    lab: &'a Context<R>,
    bench: &'a Bench,
    found: Comparison,
}

impl<R: Power> Comparing<'_, R> {
    async fn measure(&mut self) -> Result<()> {
        self.run(&self.bench.primary, compare::CREATE).await?;
        match self.found.subject {
            Subject::Reads => reads::measure(self).await,
            Subject::Statements => statements::measure(self).await,
            Subject::Wal => wal::measure(self).await,
            Subject::Rules => rules::measure(self).await,
            Subject::Regions => regions::measure(self).await,
        }
    }

    /// Adds a result and shows it. Metrics that could not be measured are omitted.
    async fn add(&mut self, name: &str, label: &str, mut figures: Vec<(Column, f64)>) -> Result<()> {
        figures.retain(|(_, value)| value.is_finite());
        let name = name.parse().map_err(|error| Failure(format!("{name}: {error}")))?;
        self.found.cases.push(Case { name, label: label.to_owned(), figures });
        self.op.reached(Reached::Compared(self.found.clone())).await;
        Ok(())
    }

    fn note(&mut self, text: impl Into<String>) {
        self.found.notes.push(text.into());
    }

    /// Runs SQL as [`ask`] does, and shows it among the steps.
    async fn run(&self, node: &NodeName, text: &str) -> Result<()> {
        self.op.steps.sql(node, text);
        ask(self.lab, node, &[text]).await.map(drop)
    }

    /// A separate relay to a node.
    async fn link_to(&self, node: &NodeName) -> Result<Link> {
        let link = Link::local()?;
        link.dial(self.lab.runtime.peer_address(node).await?);
        Ok(link)
    }

    /// A client that connects as the lab's writers do; `level` is its `synchronous_commit`.
    async fn client(&self, node: &NodeName, level: &str, job: Job, number: i32) -> Result<Client> {
        Client::open(self.lab.client_address(node).await?, &self.lab.passwords.lesson, level, job, number).await
    }

    /// Waits until the standbys have replayed what the primary has written by now.
    async fn until_caught_up(&self) -> Result<()> {
        let end = Instant::now() + CATCH_UP_LIMIT;
        let written = self.lab.control(&self.bench.primary)?.insert_position().await?;
        for standby in &self.bench.standbys {
            let control = self.lab.control(standby)?;
            while control.sample().await?.replayed < Some(written) && Instant::now() < end {
                sleep(CATCH_UP_EVERY).await;
            }
        }
        Ok(())
    }
}

/// Measures all cases of one subject.
pub async fn measure(op: &Operation<impl Power>, subject: Subject, bench: &Bench) -> Done {
    let (lab, found) = (&op.lab, Comparison { subject, cases: Vec::new(), notes: Vec::new() });
    let mut comparing = Comparing { op, lab, bench, found };
    if subject == Subject::Rules && lab.runtime.relays_beside().is_some() {
        comparing.note("the relays run in a sidecar, which applies a cut slightly later: a few more writes may be lost than the table says");
    }
    op.reached(Reached::Compared(comparing.found.clone())).await;
    *locked(&lab.comparison) = Some((subject, bench.clone()));
    let done = comparing.measure().await;
    op.steps.sql(&bench.primary, compare::DROP);
    let undone = cleanup::undo(lab).await;
    if let (Err(why), Err(_)) = (&done, &undone) {
        let left = if subject == Subject::Rules { ", and the rule that was tried stays until then" } else { "" };
        return Err(Failure(format!("{why}; {} is cleaned up when it restarts{left}", bench.primary)));
    }
    done.and(undone)?;
    Ok(Happened::Compared(comparing.found))
}

/// Runs each text in its own transaction, in a separate session whose commits wait for no standby. Returns the rows of the last result.
async fn ask(lab: &Context<impl Nodes>, node: &NodeName, texts: &[&str]) -> Result<Texts> {
    let mut console = lab.control(node)?.console(Rights::Owner, Limits::default().time).await?;
    let mut rows = Texts::new();
    for text in [compare::LOCAL].iter().chain(texts) {
        let results = console.run(text, Limits::default()).await?.results();
        let why = |error: Option<ServerError>| error.map_or("no answer in time".to_owned(), |error| error.message);
        rows = results.map_err(|error| Failure(why(error)))?.pop().unwrap_or_default();
    }
    Ok(rows)
}
