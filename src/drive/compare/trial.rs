//! Tries one rule: clients write as fast as they are answered, then all replicas are cut off as if the primary had lost its
//! power, and the acknowledged writes that no replica has are counted. After that one replica stays away while clients write.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::Failure;
use crate::drive::compare::load::{Client, Figures, Job, SEEN, WRITE, flat_out, flat_out_until};
use crate::drive::compare::{Table, ask};
use crate::drive::link::sever;
use crate::model::NodeName;
use crate::model::nodes::sample::Role;
use crate::model::work::comparison::Column;
use crate::pg::control::Control;
use crate::pg::sql::{self, compare};
use crate::runtime::Power;

const WRITERS: i32 = 4;
const LENGTH: Duration = Duration::from_secs(1);
const AWAY: Duration = Duration::from_millis(600);
/// The measurement goes on without replicas that are not back within this.
const BACK_LIMIT: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(20);
/// A subscriber has applied all that it received when no new row comes for so long.
const STILL: Duration = Duration::from_millis(150);
/// The client numbers of each trial: no two trials share one.
const NUMBERS: i32 = 20;

/// The last write of each client.
type Last = BTreeMap<i32, i32>;

/// A server that receives the writes.
#[derive(Clone, Debug)]
pub struct Replica {
    pub node: NodeName,
    /// The `application_name` of its connection, as `pg_stat_replication` on the primary shows it.
    pub sender: String,
}

impl Replica {
    pub fn standby(node: &NodeName) -> Self {
        Self { node: node.clone(), sender: node.to_string() }
    }
}

/// One trial.
pub struct Trial<'a, R: Power> {
    table: &'a Table<'a, R>,
    replicas: &'a [Replica],
    first: i32,
    level: &'a str,
}

impl<'a, R: Power> Trial<'a, R> {
    /// `number`: the trial's own, so that its clients have other numbers than those of other trials.
    pub fn new(table: &'a Table<'a, R>, replicas: &'a [Replica], number: usize, level: &'a str) -> Self {
        Self { table, replicas, first: number as i32 * NUMBERS + 1, level }
    }

    pub async fn run(&self) -> Result<Vec<(Column, f64)>, Failure> {
        let writers = self.writers(self.first).await?;
        let seen = [AtomicI32::new(0), AtomicI32::new(0)];
        // Nothing is awaited between these two steps: a write counted as answered was answered before the cut.
        let cut_all = || -> Last {
            let answered = writers.iter().map(|writer| (writer.number, writer.answered())).collect();
            self.cut(self.replicas, true);
            answered
        };
        let (commits, answered) = tokio::select! {
            done = flat_out_until(&writers, LENGTH, cut_all) => done?,
            Err(why) = self.look_for_writes(&seen) => return Err(why),
        };
        drop(writers);
        let [looks, missing] = seen.map(|count| f64::from(count.into_inner()));
        let unseen = if looks > 0.0 { missing * 100.0 / looks } else { f64::NAN };
        let lost = self.lost(&answered).await?;
        let without_one = self.without_one().await?;
        let Figures { per_second, median, p99 } = commits;
        Ok(vec![
            (Column::Median, median),
            (Column::Lost, lost),
            (Column::WithoutOne, without_one),
            (Column::Unseen, unseen),
            (Column::Rate, per_second),
            (Column::Slowest, p99),
        ])
    }

    fn cut(&self, replicas: &[Replica], severed: bool) {
        for replica in replicas {
            sever(self.table.lab(), &replica.node, &self.table.bench.primary, severed);
        }
    }

    async fn writers(&self, first: i32) -> Result<Vec<Client>, Failure> {
        let mut writers = Vec::new();
        for number in first..first + WRITERS {
            writers.push(self.open(&self.table.bench.primary, WRITE, number).await?);
        }
        Ok(writers)
    }

    async fn open(&self, node: &NodeName, job: Job, number: i32) -> Result<Client, Failure> {
        let lab = self.table.lab();
        Client::open(lab.client_address(node).await?, &lab.passwords.lesson, self.level, job, number).await
    }

    /// Looks for each write of a client on the first replica as soon as it is acknowledged; counts the looks, and the writes that were missing.
    async fn look_for_writes(&self, [looks, missing]: &[AtomicI32; 2]) -> Result<(), Failure> {
        let number = self.first + WRITERS;
        let writer = self.open(&self.table.bench.primary, WRITE, number).await?;
        let reader = self.open(&self.replicas[0].node, SEEN, number).await?;
        loop {
            writer.once().await?;
            missing.fetch_add(i32::from(reader.once().await? == 0), Ordering::Relaxed);
            looks.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Answered writes that even the most complete replica lacks, once each has replayed all that it has.
    async fn lost(&self, answered: &Last) -> Result<f64, Failure> {
        let mut least = f64::INFINITY;
        for replica in self.replicas {
            let there = all_that_came(&self.table.lab().control(&replica.node)?).await?;
            let missing = answered.iter().map(|(client, last)| (last - there.get(client).unwrap_or(&0)).max(0));
            least = least.min(f64::from(missing.sum::<i32>()));
        }
        Ok(least)
    }

    /// Commits per second while the first replica is away and the others are back.
    async fn without_one(&self) -> Result<f64, Failure> {
        let (away, others) = self.replicas.split_at(1);
        self.cut(others, false);
        self.until_streaming(others).await?;
        let writers = self.writers(self.first + WRITERS + 1).await?;
        let commits = flat_out(&writers, AWAY).await?;
        self.cut(away, false);
        drop(writers);
        self.until_streaming(self.replicas).await?;
        crate::drive::compare::level(self.table.lab(), self.table.bench).await?;
        Ok(commits.per_second)
    }

    async fn until_streaming(&self, replicas: &[Replica]) -> Result<(), Failure> {
        let control = self.table.lab().control(&self.table.bench.primary)?;
        let end = Instant::now() + BACK_LIMIT;
        loop {
            let streaming = control.texts(sql::STREAMING).await?;
            if replicas.iter().all(|replica| streaming.contains(&replica.sender)) || Instant::now() >= end {
                return Ok(());
            }
            sleep(ASK_EVERY).await;
        }
    }
}

/// What a server has when nothing more comes. A standby knows what it still has to replay; a subscriber doesn't, so its rows must stop changing.
async fn all_that_came(control: &Control) -> Result<Last, Failure> {
    let end = Instant::now() + BACK_LIMIT;
    let mut before = None;
    loop {
        let sample = control.sample().await?;
        let now = last(control).await?;
        let level = sample.role == Role::Standby && sample.replayed >= Some(sample.wal);
        let still = sample.role == Role::Primary && before.as_ref() == Some(&now);
        if level || still || Instant::now() >= end {
            return Ok(now);
        }
        before = Some(now);
        sleep(if sample.role == Role::Primary { STILL } else { ASK_EVERY }).await;
    }
}

async fn last(control: &Control) -> Result<Last, Failure> {
    let number = |cell: &Option<String>| cell.as_ref().and_then(|text| text.parse::<i32>().ok());
    let rows = ask(control, compare::LAST).await?;
    Ok(rows.iter().filter_map(|row| Some((number(row.first()?)?, number(row.get(1)?)?))).collect())
}
