//! Per-region write and read latency, replication delay from other regions, and the window of unreplicated writes.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::drive::compare::load::{Client, SEEN, WRITE, flat_out};
use crate::drive::compare::{Comparing, ask};
use crate::drive::{Context, Result};
use crate::model::NodeName;
use crate::model::network::places::Places;
use crate::model::nodes::topology::PlaceName;
use crate::model::work::comparison::Column;
use crate::pg::control::Control;
use crate::pg::sql::compare;
use crate::runtime::Power;

const LENGTH: Duration = Duration::from_millis(900);
/// A write that has not arrived within this won't arrive.
const LIMIT: Duration = Duration::from_secs(5);
const ARRIVAL_EVERY: Duration = Duration::from_millis(2);

struct Server {
    name: NodeName,
    place: PlaceName,
    control: Control,
    is_primary: bool,
}

pub async fn measure(comparing: &mut Comparing<'_, impl Power>) -> Result<()> {
    let places = comparing.lab.conditions().places.clone();
    let servers = servers(comparing.lab, &places).await;
    // The primaries of other groups have no table yet.
    let others: Vec<&Server> =
        servers.iter().filter(|one| one.is_primary && one.name != comparing.bench.primary).collect();
    for server in &others {
        comparing.run(&server.name, compare::CREATE).await?;
    }
    comparing.note("Clients write to the nearest primary and read from the nearest server. Abroad: from the nearest server of another region.");
    comparing.note("Behind: how late the region sees a write of another region. At risk: writes younger than this have not reached any other region.");
    let mut done = measure_regions(comparing, &places, &servers).await;
    for server in &others {
        done = done.and(ask(comparing.lab, &server.name, &[compare::DROP]).await.map(drop));
    }
    done
}

async fn servers(lab: &Context<impl Power>, places: &Places) -> Vec<Server> {
    let mut found = Vec::new();
    for place in places.all() {
        for name in places.nodes_at(place) {
            let Ok(control) = lab.control(name) else { continue };
            let Ok(recovers) = control.is_in_recovery().await else { continue };
            found.push(Server { name: name.clone(), place: place.clone(), control, is_primary: !recovers });
        }
    }
    found
}

async fn measure_regions(comparing: &mut Comparing<'_, impl Power>, places: &Places, servers: &[Server]) -> Result<()> {
    for (n, place) in places.all().into_iter().enumerate() {
        let nearest = |fits: &dyn Fn(&Server) -> bool| {
            let all = servers.iter().filter(|server| fits(server));
            all.min_by_key(|server| places.apart_us(place, &server.place))
        };
        let number = n as i32 + 1;
        let mut figures = Vec::new();
        for (column, server, job) in [
            (Column::Write, nearest(&|server| server.is_primary), WRITE),
            (Column::Read, nearest(&|_| true), SEEN),
            (Column::Abroad, nearest(&|server| server.place != *place), SEEN),
        ] {
            let Some(server) = server else { continue };
            let link = comparing.link_to(&server.name).await?;
            let client = Client::open(link.relay.address(), &comparing.lab.passwords.lesson, "on", job, number).await?;
            link.set_round_trip(places.apart_us(place, &server.place));
            figures.push((column, flat_out(&[client], LENGTH).await?.median));
        }
        let (here, abroad): (Vec<&Server>, Vec<&Server>) = servers.iter().partition(|server| server.place == *place);
        if let Some(source) = abroad.iter().find(|server| server.is_primary) {
            figures.extend(arrival_ms(source, &here).await?.map(|ms| (Column::Behind, ms)));
        }
        let risk = match here.iter().find(|server| server.is_primary) {
            Some(own) => arrival_ms(own, &abroad).await?,
            None => Some(0.0),
        };
        figures.extend(risk.map(|ms| (Column::AtRisk, ms)));
        comparing.add(place.as_str(), place.as_str(), figures).await?;
    }
    Ok(())
}

/// Milliseconds until the first of these servers has a write made on the source now; None on timeout.
async fn arrival_ms(source: &Server, to: &[&Server]) -> Result<Option<f64>> {
    let mark = source.control.mark(&source.name).await?;
    let began = Instant::now();
    while began.elapsed() < LIMIT {
        let looks = join_all(to.iter().map(|server| server.control.has(&source.name, &mark))).await;
        if looks.into_iter().any(|has| has.is_ok_and(|has| has)) {
            return Ok(Some(began.elapsed().as_secs_f64() * 1e3));
        }
        sleep(ARRIVAL_EVERY).await;
    }
    Ok(None)
}
