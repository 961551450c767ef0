//! Tries one rule: clients write as fast as they are answered, then all replicas are cut off as if the primary had lost
//! its power, and the acknowledged writes that no replica has are counted. After that one replica stays away while
//! clients write.

use std::collections::BTreeMap;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::nodes::sample::Role;
use replab_data::work::comparison::ComparisonColumn;
use replab_pg::sql::compare;
use tokio::time::{Instant, sleep};

use crate::compare::load::{BenchClient, READ_BACK, WRITE, run_load, run_load_then};
use crate::compare::{ComparisonRun, query_with_local_commit};
use crate::polling::poll_until_true;
use crate::{Context, Result, link};

const WRITERS: i32 = 4;
const DURATION: Duration = Duration::from_secs(1);
const OUTAGE_DURATION: Duration = Duration::from_millis(600);
/// The measurement continues without replicas that are not back within this.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A subscriber has applied all that it received when no new row comes for so long.
const QUIET_PERIOD: Duration = Duration::from_millis(150);
/// The client numbers of each trial: no two trials share one.
const CLIENT_IDS_PER_TRIAL: i32 = 20;

/// The number of each client's last write, by the client's number.
type LastWrites = BTreeMap<i32, i32>;

/// A server that receives the writes.
pub(super) struct Replica {
    pub node: NodeName,
    /// The `application_name` of its connection, as `pg_stat_replication` on the primary shows it.
    pub sender: String,
}

struct RuleTrial<'a> {
    comparing: &'a ComparisonRun<'a>,
    primary: &'a NodeName,
    replicas: &'a [Replica],
    first_client: i32,
    level: &'a str,
}

/// Measures the rule that is in force. Each trial needs its own `trial_number`, which keeps its rows apart from those
/// of other trials.
pub(super) async fn measure_sync_rule(
    comparing: &ComparisonRun<'_>,
    replicas: &[Replica],
    trial_number: usize,
    commit_level: &str,
) -> Result<Vec<(ComparisonColumn, f64)>> {
    let first_client = trial_number as i32 * CLIENT_IDS_PER_TRIAL + 1;
    let trial = RuleTrial {
        comparing,
        primary: &comparing.bench.primary,
        replicas,
        first_client,
        level: commit_level,
    };

    let writers = trial.connect_writers(first_client).await?;
    let mut reads = 0;
    let mut missing = 0;
    let commits = tokio::select! {
        done = run_load_then(&writers, DURATION, || trial.set_replica_links_severed(replicas, true)) => done?,
        Err(why) = trial.count_stale_reads(&mut reads, &mut missing) => return Err(why),
    };

    // No response was read since the cut, so every counted write was acknowledged before it.
    let acknowledged = writers
        .into_iter()
        .map(|writer| (writer.number, writer.last_completed_run()))
        .collect();
    let unseen = if reads > 0 {
        f64::from(missing) * 100.0 / f64::from(reads)
    } else {
        f64::NAN
    };

    Ok(vec![
        (ComparisonColumn::Median, commits.median),
        (ComparisonColumn::Lost, trial.count_lost_writes(&acknowledged).await?),
        (
            ComparisonColumn::WithoutOne,
            trial.commit_rate_without_first_replica().await?,
        ),
        (ComparisonColumn::Unseen, unseen),
        (ComparisonColumn::Rate, commits.per_second),
        (ComparisonColumn::Slowest, commits.p99),
    ])
}

impl RuleTrial<'_> {
    fn set_replica_links_severed(&self, replicas: &[Replica], severed: bool) {
        for replica in replicas {
            link::set_link_severed(self.comparing.lab, &replica.node, self.primary, severed);
        }
    }

    async fn connect_writers(&self, first_client_number: i32) -> Result<Vec<BenchClient>> {
        let mut writers = Vec::new();
        for number in first_client_number..first_client_number + WRITERS {
            writers.push(
                self.comparing
                    .connect_bench_client(self.primary, self.level, WRITE, number)
                    .await?,
            );
        }
        Ok(writers)
    }

    /// Reads each write back on the first replica as soon as it is acknowledged; counts the reads and the misses.
    async fn count_stale_reads(&self, reads: &mut i32, missing: &mut i32) -> Result<()> {
        let number = self.first_client + WRITERS;
        let writer = self
            .comparing
            .connect_bench_client(self.primary, self.level, WRITE, number)
            .await?;
        let reader = self
            .comparing
            .connect_bench_client(&self.replicas[0].node, self.level, READ_BACK, number)
            .await?;

        loop {
            writer.run_once().await?;
            if reader.run_once().await? == 0 {
                *missing += 1;
            }
            *reads += 1;
        }
    }

    /// Acknowledged writes that even the most complete replica lacks, once each has replayed all that it has.
    async fn count_lost_writes(&self, acknowledged: &LastWrites) -> Result<f64> {
        let mut least = f64::INFINITY;
        for replica in self.replicas {
            let applied = last_writes_once_applied(self.comparing.lab, &replica.node).await?;
            let missing = acknowledged
                .iter()
                .map(|(client, last)| (last - applied.get(client).unwrap_or(&0)).max(0));
            least = least.min(f64::from(missing.sum::<i32>()));
        }
        Ok(least)
    }

    /// Commits per second while the first replica is away and the others are back.
    async fn commit_rate_without_first_replica(&self) -> Result<f64> {
        let (away, others) = self.replicas.split_at(1);
        self.set_replica_links_severed(others, false);
        self.wait_for_streaming(others).await?;
        let writers = self.connect_writers(self.first_client + WRITERS + 1).await?;
        let commits = run_load(&writers, OUTAGE_DURATION).await?;

        self.set_replica_links_severed(away, false);
        drop(writers);
        self.wait_for_streaming(self.replicas).await?;
        self.comparing.wait_for_catch_up().await?;
        Ok(commits.per_second)
    }

    async fn wait_for_streaming(&self, replicas: &[Replica]) -> Result<()> {
        let control = self.comparing.lab.control_connection(self.primary)?;
        let senders: Vec<String> = replicas.iter().map(|replica| replica.sender.clone()).collect();
        poll_until_true(RECONNECT_TIMEOUT, POLL_INTERVAL, || {
            control.is_streaming_to_all(&senders)
        })
        .await?;
        Ok(())
    }
}

/// The last writes that a server has, once it has applied all that it received. A standby knows what it still has to
/// replay; a subscriber doesn't, so its rows must stop changing.
async fn last_writes_once_applied(lab: &Context, node: &NodeName) -> Result<LastWrites> {
    let number = |cell: Option<&Option<String>>| cell?.as_ref()?.parse().ok();
    let end = Instant::now() + RECONNECT_TIMEOUT;
    let mut previous = None;
    loop {
        let sample = lab.control_connection(node)?.sample().await?;
        let rows = query_with_local_commit(lab, node, &[compare::LAST]).await?;
        let current: LastWrites = rows
            .iter()
            .filter_map(|row| number(row.first()).zip(number(row.get(1))))
            .collect();

        let (is_complete, pause) = match sample.role {
            Role::Standby => (sample.replayed >= Some(sample.wal), POLL_INTERVAL),
            Role::Primary => (previous.as_ref() == Some(&current), QUIET_PERIOD),
        };
        if is_complete || Instant::now() >= end {
            return Ok(current);
        }

        previous = Some(current);
        sleep(pause).await;
    }
}
