//! Counts the rows that only the rejoining node has, before they are discarded.

use std::ops::RangeInclusive;

use futures_util::future::try_join;
use replab_data::nodes::inspection::Wait;
use replab_data::nodes::sample::{Role, Sample};
use replab_data::work::node_rows::NodeReading;
use replab_data::work::write_ids::{WriteIds, ids_difference};
use replab_data::{Lsn, NodeName};
use replab_pg::conf;
use replab_pg::control::Control;
use replab_runtime::NodeFile;
use tokio::time::{Instant, sleep, timeout};

use super::{QUIET_PERIOD, READ_TIMEOUT, RejoinRun, STOP_TIMEOUT};
use crate::member::slots;
use crate::subscriptions::failover;
use crate::{Context, Result, node};

/// What was found on the node.
pub(super) struct LocalData {
    /// The rows that the source doesn't have.
    pub diverged_rows: WriteIds,
    pub timeline: u32,
    /// The end of its WAL.
    pub end: Lsn,
}

/// The rows that a node showed before it was stopped.
pub(super) struct RunningRows {
    pub reading: NodeReading,
    /// Whether it is a standby whose replay stood still, so that no rows were being added.
    pub is_final: bool,
}

/// What was found, or why the node has no rows that can be read.
pub(super) type CountResult = Result<LocalData, String>;

/// The rows that a node shows now. None if it doesn't answer, or if a pause, a delay or a recovery conflict may hide rows
/// that it has received.
pub(super) async fn read_running_node(lab: &Context, node: &NodeName) -> Option<RunningRows> {
    if !lab.runtime.is_up(node).await.ok()? {
        return None;
    }

    let control = lab.control_connection(node).ok()?;
    let (before, (inspection, _)) = try_join(control.sample(), control.inspect()).await.ok()?;
    let has_conflict = inspection.waits.iter().any(Wait::is_recovery_conflict);
    if before.replay_paused || before.apply_delay_ms().is_some() || has_conflict {
        return None;
    }

    let reading = timeout(READ_TIMEOUT, control.read_visible_writes()).await.ok()?.ok()?;
    let after = control.sample().await.ok()?;
    let is_final = after.role == Role::Standby && after.replayed == before.replayed;
    Some(RunningRows { reading, is_final })
}

/// Samples a standby until its WAL position has not changed for [`QUIET_PERIOD`].
async fn sample_when_stable(control: &Control) -> Result<Sample> {
    let mut last = control.sample().await?;
    let mut since = Instant::now();
    while since.elapsed() < QUIET_PERIOD {
        sleep(QUIET_PERIOD / 5).await;
        let sample = control.sample().await?;
        if sample.wal != last.wal {
            since = Instant::now();
        }
        last = sample;
    }
    Ok(last)
}

impl RejoinRun<'_> {
    /// Starts the node as a standby without an upstream, reads its rows, and stops it. The outer error says nothing
    /// about the rows. `is_counted` says that all its rows were read before it was stopped.
    pub(super) async fn count_diverged_rows(
        &self,
        clients: &RangeInclusive<u32>,
        is_counted: bool,
    ) -> Result<CountResult> {
        if let Some(damage) = &self.damage {
            return Ok(Err(damage.clone()));
        }

        let lab = &self.op.lab;
        let node = self.node;
        lab.show_node_activity(node, "counting, cut off").await;
        let files = conf::isolated_standby_files(node, &lab.settings(), &self.node_settings);
        self.op.steps.record_written_files(node, &files);
        self.op.steps.record_note(format!(
            "{node}: started, as a standby with no upstream that accepts only the lab's connections"
        ));

        let found = self.compare_rows(&files, clients, is_counted).await;
        if lab.runtime.stop(node, STOP_TIMEOUT).await.is_err() {
            lab.runtime.kill(node).await?;
        }

        // If a later step fails and the user starts the node, it must be a normal standby.
        self.write_standby_config_files().await?;
        found
    }

    async fn compare_rows(
        &self,
        files: &[NodeFile],
        clients: &RangeInclusive<u32>,
        is_counted: bool,
    ) -> Result<CountResult> {
        let lab = &self.op.lab;
        let node = self.node;
        lab.runtime.write_files(node, files).await?;
        self.op.launch(node).await?;

        let control = lab.refresh_control(node).await?;
        let read = match node::wait_until_ready(lab, node, &control).await {
            Ok(()) => self.read_rejoining_node_rows(&control).await,
            // It runs and never opens, so the earlier reading is the only one that there will be.
            Err(why) if is_counted && lab.runtime.is_up(node).await? => return Ok(Err(why.to_string())),
            Err(why) => Err(why),
        };
        let (sample, node_reading) = match read {
            Ok(read) => read,
            // A server that ended with an error of its own has no rows to read. One that was killed, or lost its
            // container, still has them.
            Err(why) if lab.runtime.has_server_exited_with_error(node).await? => return Ok(Err(why.to_string())),
            Err(why) => return Err(why),
        };

        let diverged_rows = self.rows_missing_on_source(node_reading, clients).await?;
        Ok(diverged_rows.map(|diverged_rows| LocalData {
            diverged_rows,
            timeline: sample.timeline,
            end: sample.wal,
        }))
    }

    /// The rows of these clients in a reading of the node that the source lacks, or why they can't be compared.
    pub(super) async fn rows_missing_on_source(
        &self,
        node_reading: NodeReading,
        clients: &RangeInclusive<u32>,
    ) -> Result<Result<WriteIds, String>> {
        let source_control = self.op.lab.control_connection(self.source)?;
        let source_reading = source_control.read_visible_writes().await?;
        match (node_reading, source_reading) {
            (
                NodeReading::Rows {
                    present: node_rows,
                    system_identifier,
                    ..
                },
                NodeReading::Rows {
                    present: source_rows,
                    system_identifier: source_identifier,
                    ..
                },
            ) if system_identifier == source_identifier => {
                let mut diverged_rows = ids_difference(&node_rows, &source_rows);
                diverged_rows.retain(|client, _| clients.contains(client));
                Ok(Ok(diverged_rows))
            }
            _ => Ok(Err(
                "it is a different cluster: its system identifier differs".to_owned()
            )),
        }
    }

    async fn read_rejoining_node_rows(&self, control: &Control) -> Result<(Sample, NodeReading)> {
        let lab = &self.op.lab;
        let sample = sample_when_stable(control).await?;
        self.other_slots
            .get_or_init(|| slots::lab_and_foreign_slot_names(lab, &sample).1);
        failover::drop_subscriber_slots(lab, control).await?;
        Ok((sample, control.read_visible_writes().await?))
    }
}
