//! Per-region write and read latency, replication delay from other regions, and the window of unreplicated writes.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use replab_data::NodeName;
use replab_data::network::regions::Regions;
use replab_data::nodes::topology::RegionName;
use replab_data::work::comparison::ComparisonColumn;
use replab_pg::control::Control;
use replab_pg::polling::Polling;
use replab_pg::sql::compare;

use crate::compare::load::{BenchClient, READ_BACK, WRITE, run_load};
use crate::compare::{ComparisonRun, query_with_local_commit};
use crate::{Context, Result};

const DURATION: Duration = Duration::from_millis(900);
/// A write that has not arrived within this won't arrive.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);
const ARRIVAL_POLL_INTERVAL: Duration = Duration::from_millis(2);

struct RegionServer {
    name: NodeName,
    region: RegionName,
    control: Control,
    is_primary: bool,
}

pub(super) async fn run_region_comparison(comparing: &mut ComparisonRun<'_>) -> Result<()> {
    let regions = comparing.lab.network_conditions().regions.clone();
    let servers = list_region_servers(comparing.lab, &regions).await;

    // The primaries of other groups have no table yet.
    let others: Vec<&RegionServer> = servers
        .iter()
        .filter(|server| server.is_primary && server.name != comparing.bench.primary)
        .collect();
    for server in &others {
        comparing.run_and_show_sql(&server.name, compare::CREATE).await?;
    }

    comparing.add_note("Clients write to the nearest primary and read from the nearest server. Abroad: from the nearest server of another region.");
    comparing.add_note(
        "Behind: how long the region takes to see a write from another region. At risk: writes newer \
        than this have not reached any other region.",
    );

    let mut done = measure_regions(comparing, &regions, &servers).await;
    for server in &others {
        let dropped = query_with_local_commit(comparing.lab, &server.name, &[compare::DROP]).await;
        done = done.and(dropped.map(drop));
    }
    done
}

async fn list_region_servers(lab: &Context, regions: &Regions) -> Vec<RegionServer> {
    let mut found = Vec::new();
    for region in regions.region_names() {
        for name in regions.nodes_in(region) {
            let Ok(control) = lab.control_connection(name) else {
                continue;
            };
            let Ok(is_in_recovery) = control.is_in_recovery().await else {
                continue;
            };

            found.push(RegionServer {
                name: name.clone(),
                region: region.clone(),
                control,
                is_primary: !is_in_recovery,
            });
        }
    }
    found
}

async fn measure_regions(comparing: &mut ComparisonRun<'_>, regions: &Regions, servers: &[RegionServer]) -> Result<()> {
    for (n, region) in regions.region_names().into_iter().enumerate() {
        let nearest = |fits: &dyn Fn(&RegionServer) -> bool| {
            let all = servers.iter().filter(|server| fits(server));
            all.min_by_key(|server| regions.region_round_trip_us(region, &server.region))
        };
        let number = n as i32 + 1;
        let mut metrics = Vec::new();

        for (column, server, job) in [
            (ComparisonColumn::Write, nearest(&|server| server.is_primary), WRITE),
            (ComparisonColumn::Read, nearest(&|_| true), READ_BACK),
            (
                ComparisonColumn::Abroad,
                nearest(&|server| server.region != *region),
                READ_BACK,
            ),
        ] {
            let Some(server) = server else { continue };
            let link = comparing.start_relay_to(&server.name).await?;
            let client =
                BenchClient::open(link.relay.address(), &comparing.lab.passwords.lesson, "on", job, number).await?;
            link.set_round_trip(regions.region_round_trip_us(region, &server.region));
            metrics.push((column, run_load(&[client], DURATION).await?.median));
        }

        let (here, abroad): (Vec<&RegionServer>, Vec<&RegionServer>) =
            servers.iter().partition(|server| server.region == *region);
        if let Some(source) = abroad.iter().find(|server| server.is_primary)
            && let Some(ms) = measure_write_arrival_ms(source, &here).await?
        {
            metrics.push((ComparisonColumn::Behind, ms));
        }

        let at_risk_ms = match here.iter().find(|server| server.is_primary) {
            Some(local_primary) => measure_write_arrival_ms(local_primary, &abroad).await?,
            None => Some(0.0),
        };
        if let Some(ms) = at_risk_ms {
            metrics.push((ComparisonColumn::AtRisk, ms));
        }

        comparing
            .add_case_result(region.as_str(), region.as_str(), metrics)
            .await?;
    }
    Ok(())
}

/// Writes on `source`, and returns the milliseconds until the first of `targets` has that write; None on timeout.
async fn measure_write_arrival_ms(source: &RegionServer, targets: &[&RegionServer]) -> Result<Option<f64>> {
    // On a busy machine the reply to the commit can be late, and the write is then already on its way.
    let started = Instant::now();
    let token = source.control.write_catch_up_token(&source.name).await?;
    let polling = Polling::new(ARRIVAL_TIMEOUT, ARRIVAL_POLL_INTERVAL);
    loop {
        let checks = targets
            .iter()
            .map(|server| server.control.has_catch_up_token(&source.name, &token));
        let answers = join_all(checks).await;
        if answers.contains(&Ok(true)) {
            return Ok(Some(started.elapsed().as_secs_f64() * 1e3));
        }
        if !polling.retry().await {
            return Ok(None);
        }
    }
}
