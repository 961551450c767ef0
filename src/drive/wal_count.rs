//! Reads a server's WAL files through a shell, which also works while the server is down, and has them counted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join};
use replab_data::NodeName;
use replab_data::archive::segment::{SEGMENT_BYTES, Segment};
use replab_data::event::Event;
use replab_data::failover::wal_reading::{CountedWal, WalRange, WalReading, WalRequest, WalWork};
use replab_data::nodes::sample::{NodeObservation, Observation};
use replab_data::text::joined;
use replab_observe::wal::{Scan, ScanPlan, ScanResult};
use replab_pg::versions::major_of;
use replab_runtime::{Shell, ShellInput, ShellOutput, ShellSpec};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::{Context, Failure, Operation, Result};

/// The reading fails if the shell is silent for this long.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// Lists the WAL files, and then prints those that it is asked for. After a rewind or a base backup, which leave a
/// `backup_label`, the files are another server's.
const SCRIPT: &str = r#"cd "$PGDATA/pg_wal" && [ ! -e "$PGDATA/backup_label" ] && ls
echo .
read -r files && exec cat $files"#;
const END_OF_LISTING: &[u8] = b".\n";

/// Answers `Effect::CountTransactions`.
pub async fn count_transactions_in_background(lab: Arc<Context>, request: WalRequest) {
    lab.shutdown
        .run_until_cancelled(count_transactions(&lab, &request))
        .await;
}

/// Answers `Effect::ListUnloggedTables`. If that fails, the server is down again, and its next recovery repeats this.
pub async fn list_emptied_tables(lab: Arc<Context>, node: NodeName) {
    let list = async {
        let control = lab.control_connection(&node).ok()?;
        control.with_long_timeout().unlogged_tables().await.ok()
    };
    if let Some(Some(tables)) = lab.shutdown.run_until_cancelled(list).await {
        let observation = Observation::Node(node, NodeObservation::EmptiedTables(tables));
        lab.send_to_model(Event::Observed(observation)).await;
    }
}

/// Does the counting that is a part of a command.
pub(crate) async fn run(op: &Operation, work: &WalWork) {
    join_all(work.requests.iter().map(|request| count_transactions(&op.lab, request))).await;
    for step in &work.steps {
        op.steps.push(step.clone());
    }
}

/// Reads the ranges, and reports their counts to the model.
pub(crate) async fn count_transactions(lab: &Context, request: &WalRequest) -> WalReading {
    let started = Instant::now();
    let mut reading = WalReading {
        was_server_up: lab.runtime.is_up(&request.node).await.unwrap_or(true),
        ..WalReading::default()
    };
    for range in &request.ranges {
        let result = count_range(lab, request, range).await;
        reading
            .ranges
            .push((range.clone(), result.map_err(|why| why.to_string())));
    }

    reading.took_us = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
    let observation = NodeObservation::Wal(Box::new(reading.clone()));
    lab.report_observation(&request.node, observation).await;
    reading
}

async fn count_range(lab: &Context, request: &WalRequest, range: &WalRange) -> Result<CountedWal> {
    let read_catalogs = async {
        let control = lab.control_connection(&request.catalog_node)?.with_long_timeout();
        Ok(control.database_catalogs().await?)
    };
    let (catalogs, directory) = try_join(read_catalogs, WalDirectory::open(lab, &request.node)).await?;
    let plan = ScanPlan {
        range: range.clone(),
        major_version: major_of(&lab.runtime.postgres_version()).unwrap_or_default(),
        catalogs,
        catalog_fork: request.catalog_fork,
        overwritten_since_us: request.overwritten_since_us,
    };

    let [recent, all] = [false, true].map(|from_oldest| plan.select_segments(&directory.files, from_oldest));
    if recent.is_empty() && !all.is_empty() {
        return Ok(CountedWal::ending_before(range));
    }

    let result = directory.scan(&plan, &recent).await?;
    if !result.needs_earlier_wal || all.len() == recent.len() {
        return Ok(result.wal);
    }

    let directory = WalDirectory::open(lab, &request.node).await?;
    let all = plan.select_segments(&directory.files, true);
    Ok(directory.scan(&plan, &all).await?.wal)
}

/// A shell that has listed a node's `pg_wal`.
struct WalDirectory {
    files: Vec<Segment>,
    shell: Shell,
    /// The output that hasn't been used yet.
    buffer: Vec<u8>,
}

impl WalDirectory {
    async fn open(lab: &Context, node: &NodeName) -> Result<Self> {
        let spec = ShellSpec {
            argv: ["sh", "-c", SCRIPT].map(str::to_owned).to_vec(),
            ..ShellSpec::default()
        };
        let mut directory = Self {
            files: Vec::new(),
            shell: lab.runtime.open_shell(node, &spec).await?,
            buffer: Vec::new(),
        };
        while !directory.buffer.ends_with(END_OF_LISTING) {
            if !directory.receive().await? {
                return Err(Failure::Other(format!("{node}'s pg_wal couldn't be listed")));
            }
        }

        let listing = String::from_utf8_lossy(&directory.buffer);
        directory.files = listing.lines().filter_map(|name| name.parse().ok()).collect();
        directory.buffer.clear();
        Ok(directory)
    }

    /// Adds the shell's next output to the buffer. Returns false once it has ended.
    async fn receive(&mut self) -> Result<bool> {
        let output = timeout(SILENCE_TIMEOUT, self.shell.output.recv()).await;
        match output.map_err(|_| Failure::Other("reading the WAL has timed out".to_owned()))? {
            Some(ShellOutput::Stdout(bytes)) => self.buffer.extend_from_slice(&bytes),
            Some(ShellOutput::Stderr(_)) => {}
            Some(ShellOutput::Exit(0)) | None => return Ok(false),
            Some(ShellOutput::Exit(_)) => return Err(Failure::Other("a WAL file couldn't be read".to_owned())),
            Some(ShellOutput::Lost(why)) => return Err(Failure::Other(why)),
        }
        Ok(true)
    }

    /// The shell is hung up at the end of the WAL, so the recycled segments after it aren't transferred.
    async fn scan(mut self, plan: &ScanPlan, segments: &[Segment]) -> Result<ScanResult> {
        let mut scan = Scan::new(plan);
        let names = joined(segments, " ") + "\n";
        // If this fails, the output says why the shell has ended.
        let _ = self.shell.input.send(ShellInput::Stdin(names.into_bytes())).await;

        let segment_bytes = SEGMENT_BYTES as usize;
        for &Segment { number, .. } in segments {
            while self.buffer.len() < segment_bytes {
                if !self.receive().await? {
                    return Err(Failure::Other("a WAL file is too short".to_owned()));
                }
            }

            let mut buffer = std::mem::take(&mut self.buffer);
            let read = spawn_blocking(move || {
                let flow = scan.read_segment(number, &buffer[..segment_bytes]);
                buffer.drain(..segment_bytes);
                (scan, buffer, flow)
            });
            let flow;
            (scan, self.buffer, flow) = read.await.map_err(|why| Failure::Other(why.to_string()))?;
            if flow.is_break() {
                break;
            }
        }
        Ok(scan.finish())
    }
}
