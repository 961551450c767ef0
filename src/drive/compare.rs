//! `compare`: ways to do one thing, tried in turn on the lab's own servers, in a table that exists only meanwhile. Each result is shown at once.

use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::handover::promotion::Telling;
use crate::drive::link::Link;
use crate::drive::{Context, Done, Failure, Steps};
use crate::model::NodeName;
use crate::model::lab::messages::{Happened, Reached};
use crate::model::work::comparison::{Bench, Case, Column, Comparison, Subject};
use crate::pg::sql::compare;
use crate::relay::Door;
use crate::runtime::Power;
use cleanup::{ask, ask_all, undo};

pub(crate) mod cleanup;
mod load;
mod reads;
mod regions;
mod rules;
mod statements;
mod trial;
mod wal;

/// Standbys that are still behind after this time are measured as they are.
const LEVEL_LIMIT: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(10);

struct Table<'a, R: Power> {
    telling: &'a Telling<'a, R>,
    bench: &'a Bench,
    found: Comparison,
}

impl<R: Power> Table<'_, R> {
    fn lab(&self) -> &Context<R> {
        self.telling.lab
    }

    /// Adds a result and shows it. What could not be measured has no figure.
    async fn add(&mut self, name: &str, told: &str, mut figures: Vec<(Column, f64)>) -> Result<(), Failure> {
        figures.retain(|(_, value)| value.is_finite());
        let name = name.parse().map_err(|error| Failure(format!("{name}: {error}")))?;
        self.found.cases.push(Case { name, told: told.to_owned(), figures });
        self.tell().await;
        Ok(())
    }

    /// A separate relay to a node.
    async fn way_to(&self, node: &NodeName) -> Result<Link, Failure> {
        let link = Link::start(Door::at((Ipv4Addr::LOCALHOST, 0).into()))?;
        link.dial(self.lab().runtime.peer_address(node).await?);
        Ok(link)
    }

    async fn tell(&self) {
        self.telling.reached(Reached::Compared(self.found.clone())).await;
    }

    fn note(&mut self, text: impl Into<String>) {
        self.found.notes.push(text.into());
    }
}

/// Measures all cases of one subject.
pub async fn measure<R: Power>(telling: &Telling<'_, R>, subject: Subject, bench: &Bench, steps: &mut Steps) -> Done {
    let lab = telling.lab;
    let found = Comparison { subject, cases: Vec::new(), notes: Vec::new() };
    let mut table = Table { telling, bench, found };
    if subject == Subject::Rules && lab.runtime.beside().is_some() {
        table.note("a container carries the links, and hears of a cut a moment later: a few more writes may be lost than the table says");
    }
    table.tell().await;
    *cleanup::trial(lab) = Some((subject, bench.clone()));
    steps.sql(&bench.primary, compare::CREATE);
    let done = match ask(&lab.control(&bench.primary)?, compare::CREATE).await {
        Ok(_) => measure_subject(&mut table, steps).await,
        Err(why) => Err(why),
    };
    steps.sql(&bench.primary, compare::DROP);
    let undone = undo(lab).await;
    if let (Err(Failure(why)), Err(_)) = (&done, &undone) {
        let left = if subject == Subject::Rules { ", and the rule that was tried stays until then" } else { "" };
        return Err(Failure(format!("{why}; {0} is put in order when it starts again{left}", bench.primary)));
    }
    done?;
    undone?;
    Ok(Happened::Compared(table.found))
}

async fn measure_subject<R: Power>(table: &mut Table<'_, R>, steps: &mut Steps) -> Result<(), Failure> {
    match table.found.subject {
        Subject::Reads => reads::measure(table, steps).await,
        Subject::Statements => statements::measure(table).await,
        Subject::Wal => wal::measure(table, steps).await,
        Subject::Rules => rules::measure(table, steps).await,
        Subject::Regions => regions::measure(table, steps).await,
    }
}

/// Waits until the standbys have replayed what the primary has written by now.
async fn level<R: Power>(lab: &Context<R>, bench: &Bench) -> Result<(), Failure> {
    let end = Instant::now() + LEVEL_LIMIT;
    let there = lab.control(&bench.primary)?.insert_position().await?;
    for standby in &bench.standbys {
        let control = lab.control(standby)?;
        while control.sample().await?.replayed.is_none_or(|at| at < there) && Instant::now() < end {
            sleep(ASK_EVERY).await;
        }
    }
    Ok(())
}
