//! Tries one rule: clients write as fast as they are answered, then all replicas are cut off as if the primary had lost its
//! power, and the acknowledged writes that no replica has are counted. After that one replica stays away while clients write.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::compare::load::{Client, SEEN, WRITE, flat_out, flat_out_until};
use crate::drive::compare::{Comparing, ask};
use crate::drive::polling::until;
use crate::drive::{Context, Result, link};
use crate::model::NodeName;
use crate::model::nodes::sample::Role;
use crate::model::work::comparison::Column;
use crate::pg::sql::compare;
use crate::runtime::Power;

const WRITERS: i32 = 4;
const LENGTH: Duration = Duration::from_secs(1);
const AWAY: Duration = Duration::from_millis(600);
/// The measurement continues without replicas that are not back within this.
const BACK_LIMIT: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(20);
/// A subscriber has applied all that it received when no new row comes for so long.
const STILL: Duration = Duration::from_millis(150);
/// The client numbers of each trial: no two trials share one.
const NUMBERS: i32 = 20;

/// The last write of each client.
type Last = BTreeMap<i32, i32>;

/// A server that receives the writes.
pub struct Replica {
    pub node: NodeName,
    /// The `application_name` of its connection, as `pg_stat_replication` on the primary shows it.
    pub sender: String,
}

struct Trial<'a, R: Power> {
    comparing: &'a Comparing<'a, R>,
    primary: &'a NodeName,
    replicas: &'a [Replica],
    first_client: i32,
    level: &'a str,
}

/// `number`: the trial's own, so that its clients have other numbers than those of other trials.
pub async fn run(
    comparing: &Comparing<'_, impl Power>,
    replicas: &[Replica],
    number: usize,
    level: &str,
) -> Result<Vec<(Column, f64)>> {
    let first_client = number as i32 * NUMBERS + 1;
    let trial = Trial { comparing, primary: &comparing.bench.primary, replicas, first_client, level };
    let writers = trial.writers(first_client).await?;
    let (mut looks, mut missing) = (0, 0);
    let commits = tokio::select! {
        done = flat_out_until(&writers, LENGTH, || trial.cut(replicas, true)) => done?,
        Err(why) = trial.look_for_writes(&mut looks, &mut missing) => return Err(why),
    };
    // No response was read since the cut, so every counted write was acknowledged before it.
    let answered = writers.into_iter().map(|writer| (writer.number, writer.answered())).collect();
    let unseen = if looks > 0 { f64::from(missing) * 100.0 / f64::from(looks) } else { f64::NAN };
    Ok(vec![
        (Column::Median, commits.median),
        (Column::Lost, trial.lost(&answered).await?),
        (Column::WithoutOne, trial.without_one().await?),
        (Column::Unseen, unseen),
        (Column::Rate, commits.per_second),
        (Column::Slowest, commits.p99),
    ])
}

impl<R: Power> Trial<'_, R> {
    fn cut(&self, replicas: &[Replica], severed: bool) {
        for replica in replicas {
            link::sever(self.comparing.lab, &replica.node, self.primary, severed);
        }
    }

    async fn writers(&self, first: i32) -> Result<Vec<Client>> {
        let mut writers = Vec::new();
        for number in first..first + WRITERS {
            writers.push(self.comparing.client(self.primary, self.level, WRITE, number).await?);
        }
        Ok(writers)
    }

    /// Reads each write back on the first replica as soon as it is acknowledged; counts the reads and the misses.
    async fn look_for_writes(&self, looks: &mut i32, missing: &mut i32) -> Result<()> {
        let number = self.first_client + WRITERS;
        let writer = self.comparing.client(self.primary, self.level, WRITE, number).await?;
        let reader = self.comparing.client(&self.replicas[0].node, self.level, SEEN, number).await?;
        loop {
            writer.once().await?;
            *missing += i32::from(reader.once().await? == 0);
            *looks += 1;
        }
    }

    /// Acknowledged writes that even the most complete replica lacks, once each has replayed all that it has.
    async fn lost(&self, answered: &Last) -> Result<f64> {
        let mut least = f64::INFINITY;
        for replica in self.replicas {
            let there = all_that_came(self.comparing.lab, &replica.node).await?;
            let missing = answered.iter().map(|(client, last)| (last - there.get(client).unwrap_or(&0)).max(0));
            least = least.min(f64::from(missing.sum::<i32>()));
        }
        Ok(least)
    }

    /// Commits per second while the first replica is away and the others are back.
    async fn without_one(&self) -> Result<f64> {
        let (away, others) = self.replicas.split_at(1);
        self.cut(others, false);
        self.until_streaming(others).await?;
        let writers = self.writers(self.first_client + WRITERS + 1).await?;
        let commits = flat_out(&writers, AWAY).await?;
        self.cut(away, false);
        drop(writers);
        self.until_streaming(self.replicas).await?;
        self.comparing.until_caught_up().await?;
        Ok(commits.per_second)
    }

    async fn until_streaming(&self, replicas: &[Replica]) -> Result<()> {
        let control = self.comparing.lab.control(self.primary)?;
        let senders: Vec<String> = replicas.iter().map(|replica| replica.sender.clone()).collect();
        until(BACK_LIMIT, ASK_EVERY, || control.streams_to(&senders)).await?;
        Ok(())
    }
}

/// A server's rows once it has applied all it received. A standby knows what it still has to replay; a subscriber doesn't, so its rows must stop changing.
async fn all_that_came(lab: &Context<impl Power>, node: &NodeName) -> Result<Last> {
    let number = |cell: Option<&Option<String>>| cell?.as_ref()?.parse().ok();
    let end = Instant::now() + BACK_LIMIT;
    let mut before = None;
    loop {
        let sample = lab.control(node)?.sample().await?;
        let rows = ask(lab, node, &[compare::LAST]).await?;
        let now: Last = rows.iter().filter_map(|row| number(row.first()).zip(number(row.get(1)))).collect();
        let (is_complete, pause) = match sample.role {
            Role::Standby => (sample.replayed >= Some(sample.wal), ASK_EVERY),
            Role::Primary => (before.as_ref() == Some(&now), STILL),
        };
        if is_complete || Instant::now() >= end {
            return Ok(now);
        }
        before = Some(now);
        sleep(pause).await;
    }
}
