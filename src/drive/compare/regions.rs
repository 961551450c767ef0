//! Per-region write and read latency, replication delay from other regions, and the window of unreplicated writes.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::drive::compare::load::{BenchClient, READ_BACK, WRITE, run_load};
use crate::drive::compare::{ComparisonRun, query_with_local_commit};
use crate::drive::{Context, Result};
use crate::model::NodeName;
use crate::model::network::regions::Regions;
use crate::model::nodes::topology::RegionName;
use crate::model::work::comparison::ComparisonColumn;
use crate::pg::control::Control;
use crate::pg::sql::compare;
use crate::runtime::Power;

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

pub async fn run_region_comparison(comparing: &mut ComparisonRun<'_, impl Power>) -> Result<()> {
    let regions = comparing.lab.network_conditions().regions.clone();
    let servers = list_region_servers(comparing.lab, &regions).await;
    // The primaries of other groups have no table yet.
    let others: Vec<&RegionServer> = servers
        .iter()
        .filter(|one| one.is_primary && one.name != comparing.bench.primary)
        .collect();
    for server in &others {
        comparing.run_and_show_sql(&server.name, compare::CREATE).await?;
    }
    comparing.add_note("Clients write to the nearest primary and read from the nearest server. Abroad: from the nearest server of another region.");
    comparing.add_note("Behind: how late the region sees a write of another region. At risk: writes younger than this have not reached any other region.");
    let mut done = measure_regions(comparing, &regions, &servers).await;
    for server in &others {
        done = done.and(
            query_with_local_commit(comparing.lab, &server.name, &[compare::DROP])
                .await
                .map(drop),
        );
    }
    done
}

async fn list_region_servers(lab: &Context<impl Power>, regions: &Regions) -> Vec<RegionServer> {
    let mut found = Vec::new();
    for region in regions.region_names() {
        for name in regions.nodes_in(region) {
            let Ok(control) = lab.control_connection(name) else {
                continue;
            };
            let Ok(recovers) = control.is_in_recovery().await else {
                continue;
            };
            found.push(RegionServer {
                name: name.clone(),
                region: region.clone(),
                control,
                is_primary: !recovers,
            });
        }
    }
    found
}

async fn measure_regions(
    comparing: &mut ComparisonRun<'_, impl Power>,
    regions: &Regions,
    servers: &[RegionServer],
) -> Result<()> {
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
        if let Some(source) = abroad.iter().find(|server| server.is_primary) {
            metrics.extend(
                measure_write_arrival_ms(source, &here)
                    .await?
                    .map(|ms| (ComparisonColumn::Behind, ms)),
            );
        }
        let risk = match here.iter().find(|server| server.is_primary) {
            Some(own) => measure_write_arrival_ms(own, &abroad).await?,
            None => Some(0.0),
        };
        metrics.extend(risk.map(|ms| (ComparisonColumn::AtRisk, ms)));
        comparing
            .add_case_result(region.as_str(), region.as_str(), metrics)
            .await?;
    }
    Ok(())
}

/// Milliseconds until the first of these servers has a write made on the source now; None on timeout.
async fn measure_write_arrival_ms(source: &RegionServer, to: &[&RegionServer]) -> Result<Option<f64>> {
    let mark = source.control.write_catch_up_token(&source.name).await?;
    let started = Instant::now();
    while started.elapsed() < ARRIVAL_TIMEOUT {
        let checks = join_all(
            to.iter()
                .map(|server| server.control.has_catch_up_token(&source.name, &mark)),
        )
        .await;
        if checks.into_iter().any(|has| has.is_ok_and(|has| has)) {
            return Ok(Some(started.elapsed().as_secs_f64() * 1e3));
        }
        sleep(ARRIVAL_POLL_INTERVAL).await;
    }
    Ok(None)
}
