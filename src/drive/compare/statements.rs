//! Writes and reads the same 100 rows with different methods and latencies. Each method has its own connection and a relay that counts its traffic.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use crate::drive::Result;
use crate::drive::compare::Comparing;
use crate::model::work::comparison::Column;
use crate::pg::driver::{Driver, TECHNIQUES, Technique};
use crate::relay::Reading;
use crate::runtime::Power;

/// Round trips in milliseconds, and their columns.
const LINKS: [(u64, Column); 3] = [(0, Column::Near), (10, Column::Mid), (80, Column::Far)];

#[derive(Clone, Copy)]
struct Taken {
    time: Duration,
    trips: u64,
    messages: Option<u64>,
    bytes: u64,
}

pub async fn measure(comparing: &mut Comparing<'_, impl Power>) -> Result<()> {
    comparing.note("Each method has its own connection. Commits wait for no standby. Expected: round trips × 80 ms, plus the time on the server's own machine.");
    let [near, mid, far] = LINKS.map(|(ms, _)| ms * 1_000);
    let mut all = vec![one_by_one(comparing, near).await?];
    show_ways(comparing, &all).await?;
    // Over the longer links they mostly wait, so they can run at once without disturbing each other.
    let (mid, far) = tokio::try_join!(
        one_by_one(comparing, mid),
        try_join_all(TECHNIQUES.map(|(way, ..)| measure_way(comparing, way, far)))
    )?;
    all.extend([mid, far]);
    show_ways(comparing, &all).await
}

async fn one_by_one(comparing: &Comparing<'_, impl Power>, round_trip_us: u64) -> Result<Vec<Taken>> {
    let mut taken = Vec::new();
    for (way, ..) in TECHNIQUES {
        taken.push(measure_way(comparing, way, round_trip_us).await?);
    }
    Ok(taken)
}

async fn show_ways(comparing: &mut Comparing<'_, impl Power>, all: &[Vec<Taken>]) -> Result<()> {
    comparing.found.cases.clear();
    for (n, (_, name, label)) in TECHNIQUES.into_iter().enumerate() {
        comparing.add(name, label, figures(all, n)).await?;
    }
    Ok(())
}

/// The metrics of one method, over the links that are measured. The counts are those of the first link: they are the same over all.
fn figures(all: &[Vec<Taken>], way: usize) -> Vec<(Column, f64)> {
    let ms = |taken: &Taken| taken.time.as_secs_f64() * 1e3;
    let first = &all[0][way];
    let mut times = all.iter().zip(LINKS).map(|(taken, (_, column))| (column, ms(&taken[way]))).rev();
    let mut figures: Vec<(Column, f64)> = times.next().into_iter().collect();
    figures.push((Column::Trips, first.trips as f64));
    if all.len() == LINKS.len() {
        figures.push((Column::Expected, first.trips as f64 * LINKS[2].0 as f64 + ms(first)));
    }
    figures.extend(times);
    figures.push((Column::Bytes, first.bytes as f64));
    figures.extend(first.messages.map(|count| (Column::Messages, count as f64)));
    figures
}

async fn measure_way(comparing: &Comparing<'_, impl Power>, way: Technique, round_trip_us: u64) -> Result<Taken> {
    let link = comparing.link_to(&comparing.bench.primary).await?;
    let driver = Driver::connect(link.relay.address(), &comparing.lab.passwords.lesson, "local").await?;
    link.set_round_trip(round_trip_us);
    let (before, began) = (link.relay.whole_reading().await, Instant::now());
    let _prepared = driver.go(way).await?;
    let (time, after) = (began.elapsed(), link.relay.whole_reading().await);
    let messages = |reading: &Reading| Some(reading.up.messages? + reading.down.messages?);
    Ok(Taken {
        time,
        trips: after.round_trips - before.round_trips,
        messages: messages(&after).zip(messages(&before)).map(|(after, before)| after - before),
        bytes: (after.up.bytes + after.down.bytes) - (before.up.bytes + before.down.bytes),
    })
}
