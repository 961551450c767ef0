//! Writes and reads the same 100 rows with different methods and latencies. Each method has its own connection and a
//! relay that counts its traffic.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use replab_data::work::comparison::ComparisonColumn;
use replab_pg::driver::{Driver, TECHNIQUES, Technique};
use replab_relay::RelayStats;

use crate::Result;
use crate::compare::ComparisonRun;

/// Round trips in milliseconds, and their columns.
const LINKS: [(u64, ComparisonColumn); 3] = [
    (0, ComparisonColumn::Near),
    (10, ComparisonColumn::Mid),
    (80, ComparisonColumn::Far),
];

#[derive(Clone, Copy)]
struct MethodMeasurement {
    time: Duration,
    trips: u64,
    messages: Option<u64>,
    bytes: u64,
}

pub(super) async fn run_statement_comparison(comparing: &mut ComparisonRun<'_>) -> Result<()> {
    comparing.add_note(
        "Each method has its own connection. Commits don't wait for a standby. Expected: round trips × \
        80 ms, plus the time on the server's own machine.",
    );

    let [near, mid, far] = LINKS.map(|(ms, _)| ms * 1_000);
    let mut all = vec![measure_each_technique(comparing, near).await?];
    show_technique_results(comparing, &all).await?;

    // Over the longer links they mostly wait, so they can run at once without disturbing each other.
    let (mid, far) = tokio::try_join!(
        measure_each_technique(comparing, mid),
        try_join_all(TECHNIQUES.map(|(method, ..)| measure_method(comparing, method, far)))
    )?;
    all.extend([mid, far]);
    show_technique_results(comparing, &all).await
}

async fn measure_each_technique(comparing: &ComparisonRun<'_>, round_trip_us: u64) -> Result<Vec<MethodMeasurement>> {
    let mut measurements = Vec::new();
    for (method, ..) in TECHNIQUES {
        measurements.push(measure_method(comparing, method, round_trip_us).await?);
    }
    Ok(measurements)
}

async fn show_technique_results(
    comparing: &mut ComparisonRun<'_>,
    measurements_by_link: &[Vec<MethodMeasurement>],
) -> Result<()> {
    comparing.results.cases.clear();
    for (n, (_, name, label)) in TECHNIQUES.into_iter().enumerate() {
        comparing
            .add_case_result(name, label, method_metrics(measurements_by_link, n))
            .await?;
    }
    Ok(())
}

/// The metrics of one method, over the links that are measured. The counts are those of the first link: they are the
/// same over all.
fn method_metrics(
    measurements_by_link: &[Vec<MethodMeasurement>],
    technique_index: usize,
) -> Vec<(ComparisonColumn, f64)> {
    let ms = |measurement: &MethodMeasurement| measurement.time.as_secs_f64() * 1e3;
    let first = &measurements_by_link[0][technique_index];
    let mut times = measurements_by_link
        .iter()
        .zip(LINKS)
        .map(|(measurements, (_, column))| (column, ms(&measurements[technique_index])))
        .rev();

    // The time over the longest link comes first.
    let mut metrics = Vec::new();
    if let Some(longest) = times.next() {
        metrics.push(longest);
    }
    metrics.push((ComparisonColumn::Trips, first.trips as f64));

    if measurements_by_link.len() == LINKS.len() {
        metrics.push((
            ComparisonColumn::Expected,
            first.trips as f64 * LINKS[2].0 as f64 + ms(first),
        ));
    }

    metrics.extend(times);
    metrics.push((ComparisonColumn::Bytes, first.bytes as f64));
    if let Some(count) = first.messages {
        metrics.push((ComparisonColumn::Messages, count as f64));
    }
    metrics
}

async fn measure_method(
    comparing: &ComparisonRun<'_>,
    method: Technique,
    round_trip_us: u64,
) -> Result<MethodMeasurement> {
    let link = comparing.start_relay_to(&comparing.bench.primary).await?;
    let driver = Driver::connect(link.relay.address(), &comparing.lab.passwords.lesson, "local").await?;
    link.set_round_trip(round_trip_us);

    let before = link.relay.synced_stats().await;
    let started = Instant::now();
    let _prepared = driver.run_technique(method).await?;
    let time = started.elapsed();
    let after = link.relay.synced_stats().await;

    let messages = |reading: &RelayStats| Some(reading.up.messages? + reading.down.messages?);
    Ok(MethodMeasurement {
        time,
        trips: after.round_trips - before.round_trips,
        messages: messages(&after)
            .zip(messages(&before))
            .map(|(after, before)| after - before),
        bytes: (after.up.bytes + after.down.bytes) - (before.up.bytes + before.down.bytes),
    })
}
