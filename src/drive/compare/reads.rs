//! Read throughput of one, two and three servers with equal CPU limits, and the effect on writes.

use std::time::Duration;

use crate::drive::Result;
use crate::drive::compare::Comparing;
use crate::drive::compare::load::{Client, Job, WRITE, flat_out};
use crate::model::NodeName;
use crate::model::work::comparison::Column;
use crate::pg::sql::compare;
use crate::runtime::Power;

/// CPU limit per server, in thousandths of a core: three servers and their clients fit on two cores.
const SHARE: u32 = 100;
const READERS: i32 = 6;
const WRITERS: i32 = 2;
const LENGTH: Duration = Duration::from_millis(1_200);
const CASES: [(&str, &str); 3] =
    [("one_server", "1 server"), ("two_servers", "2 servers"), ("three_servers", "3 servers")];

const READ: Job = Job { text: compare::READ, numbers: |_, run| [run % 7, 0] };

pub async fn measure(comparing: &mut Comparing<'_, impl Power>) -> Result<()> {
    let (lab, bench) = (comparing.lab, comparing.bench);
    comparing.run(&bench.primary, compare::FILL).await?;
    comparing.until_caught_up().await?;
    let servers: Vec<NodeName> =
        std::iter::once(&bench.primary).chain(&bench.standbys).take(CASES.len()).cloned().collect();
    let mut shared = true;
    for server in &servers {
        shared &= lab.runtime.share(server, Some(SHARE)).await?;
    }
    comparing.note(notes(shared));
    for (count, (name, label)) in CASES.into_iter().enumerate().take(servers.len()) {
        let readers = clients(comparing, &servers[..=count], READERS, READ).await?;
        let read = flat_out(&readers, LENGTH).await?;
        let writers = clients(comparing, &servers[..1], WRITERS, WRITE).await?;
        let written = flat_out(&writers, LENGTH / 2).await?;
        let alone = comparing.found.cases.first().and_then(|case| case.get(Column::Rate)).unwrap_or(read.per_second);
        let figures = vec![
            (Column::Rate, read.per_second),
            (Column::Times, read.per_second / alone),
            (Column::Writes, written.per_second),
            (Column::Median, read.median),
            (Column::Slowest, read.p99),
        ];
        comparing.add(name, label, figures).await?;
    }
    Ok(())
}

fn notes(shared: bool) -> String {
    let limit = if shared {
        format!("Limit: {} % of one processor for each server.", SHARE / 10)
    } else {
        "The servers have no limit of their own and share all processors, so more servers help little here.".to_owned()
    };
    format!(
        "{READERS} clients read. After that, {WRITERS} clients write. {limit} Every write goes to the primary, and every standby repeats it."
    )
}

async fn clients(
    comparing: &Comparing<'_, impl Power>,
    servers: &[NodeName],
    count: i32,
    job: Job,
) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for (number, server) in (1..=count).zip(servers.iter().cycle()) {
        clients.push(comparing.client(server, "local", job, number).await?);
    }
    Ok(clients)
}
