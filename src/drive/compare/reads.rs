//! Read throughput of one, two and three servers with equal CPU limits, and the effect on writes.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::work::comparison::ComparisonColumn;
use replab_pg::sql::compare;

use crate::Result;
use crate::compare::ComparisonRun;
use crate::compare::load::{BenchClient, BenchStatement, WRITE, run_load};

/// CPU limit per server, in thousandths of a core: three servers and their clients fit on two cores.
const CPU_LIMIT_MILLICORES: u32 = 100;
const READERS: i32 = 6;
const WRITERS: i32 = 2;
const DURATION: Duration = Duration::from_millis(1_200);
const CASES: [(&str, &str); 3] = [
    ("one_server", "1 server"),
    ("two_servers", "2 servers"),
    ("three_servers", "3 servers"),
];

const READ: BenchStatement = BenchStatement {
    text: compare::READ,
    params: |_, run| [run % 7, 0],
};

pub(super) async fn measure_read_scaling(comparing: &mut ComparisonRun<'_>) -> Result<()> {
    let lab = comparing.lab;
    let bench = comparing.bench;
    comparing.run_and_show_sql(&bench.primary, compare::FILL).await?;
    comparing.wait_for_catch_up().await?;

    let servers: Vec<NodeName> = std::iter::once(&bench.primary)
        .chain(&bench.standbys)
        .take(CASES.len())
        .cloned()
        .collect();

    let mut has_cpu_limits = true;
    for server in &servers {
        has_cpu_limits &= lab.runtime.try_limit_cpu(server, Some(CPU_LIMIT_MILLICORES)).await?;
    }
    comparing.add_note(cpu_limit_note(has_cpu_limits));

    for (index, (name, label)) in CASES.into_iter().enumerate().take(servers.len()) {
        let readers = connect_clients_round_robin(comparing, &servers[..=index], READERS, READ).await?;
        let read = run_load(&readers, DURATION).await?;
        let writers = connect_clients_round_robin(comparing, &servers[..1], WRITERS, WRITE).await?;
        let written = run_load(&writers, DURATION / 2).await?;

        let one_server_rate = comparing
            .results
            .cases
            .first()
            .and_then(|case| case.get(ComparisonColumn::Rate))
            .unwrap_or(read.per_second);

        let metrics = vec![
            (ComparisonColumn::Rate, read.per_second),
            (ComparisonColumn::Times, read.per_second / one_server_rate),
            (ComparisonColumn::Writes, written.per_second),
            (ComparisonColumn::Median, read.median),
            (ComparisonColumn::Slowest, read.p99),
        ];
        comparing.add_case_result(name, label, metrics).await?;
    }
    Ok(())
}

fn cpu_limit_note(has_cpu_limits: bool) -> String {
    let limit = if has_cpu_limits {
        format!(
            "Limit: {} % of one processor for each server.",
            CPU_LIMIT_MILLICORES / 10
        )
    } else {
        "The servers have no CPU limit and share all processors, so more servers don't help much here.".to_owned()
    };
    format!(
        "{READERS} clients read. After that, {WRITERS} clients write. {limit} Every write goes to the primary, \
         and every standby replays it."
    )
}

async fn connect_clients_round_robin(
    comparing: &ComparisonRun<'_>,
    servers: &[NodeName],
    count: i32,
    job: BenchStatement,
) -> Result<Vec<BenchClient>> {
    let mut clients = Vec::new();
    for (number, server) in (1..=count).zip(servers.iter().cycle()) {
        clients.push(comparing.connect_bench_client(server, "local", job, number).await?);
    }
    Ok(clients)
}
