//! The ways to make the node a standby: new settings alone, `pg_rewind`, or a new base backup.

use std::time::Duration;

use replab_data::action::RejoinMethod;
use replab_data::failover::histories::{Divergence, RejoinedBy};
use replab_data::nodes::sample::Sample;
use replab_data::terms::Stream;
use replab_data::work::write_ids::count_ids;
use replab_data::{Lsn, NodeName};
use replab_pg::control::Control;
use replab_pg::{conf, programs, sql};
use replab_runtime::{NodeFile, NodeJob, NodePath};

use super::count::CountResult;
use super::stored_state::running_program_file;
use super::{QUIET_PERIOD, RejoinRun, stop_node};
use crate::member::{slots, standby};
use crate::polling::poll_until_accepted;
use crate::{Failure, Result, link, node};

/// A rewound node that doesn't stream after this won't: its source lacks the WAL.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);

/// What is left of a node's old data when a base backup fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RemainingData {
    Intact,
    /// `pg_rewind` has changed it, in part or completely.
    Changed,
    /// It was being replaced.
    Deleted,
    Nothing,
}

impl RemainingData {
    fn describe(self, node: &NodeName) -> String {
        match self {
            Self::Intact => format!("{node}'s data is unchanged"),
            Self::Changed => {
                format!("pg_rewind already ran on {node}, so its data has changed")
            }
            Self::Deleted => format!("{node}'s old data is already deleted"),
            Self::Nothing => format!("{node} had no complete database before, and still doesn't have one"),
        }
    }
}

impl RejoinRun<'_> {
    /// Rejoins the node with the fastest method that works, or the requested one. The text says why a faster method
    /// failed.
    pub(super) async fn rejoin_by_best_method(
        &self,
        found: &CountResult,
        divergence: Result<Divergence, String>,
        source_end: Lsn,
        method: Option<RejoinMethod>,
    ) -> Result<(RejoinedBy, Option<String>)> {
        let data_before = if self.damage.is_none() {
            RemainingData::Intact
        } else {
            RemainingData::Nothing
        };

        let (fallback_reason, remaining_data) = match (found, divergence, method) {
            (_, _, Some(RejoinMethod::Rebuild)) => (None, data_before),
            (Err(why), _, Some(RejoinMethod::Rewind)) => return Err(self.stays_down_error(why)),
            (Err(why), _, None) => (Some(why.clone()), data_before),
            // Where the histories diverged is unknown: neither streaming nor pg_rewind can be trusted.
            (_, Err(why), Some(RejoinMethod::Rewind)) => return Err(self.stays_down_error(&why)),
            (_, Err(why), None) => (Some(why), data_before),
            (Ok(found), Ok(divergence), method) => {
                let diverged = match divergence {
                    Divergence::Identical => found.end > source_end,
                    Divergence::SourceSwitched(at) => at.is_none_or(|at| found.end > at),
                    Divergence::Diverged(_) => true,
                };

                let rejoined_by = if diverged {
                    RejoinedBy::Rewound
                } else {
                    RejoinedBy::Straight
                };

                match self.rewind_and_follow(rejoined_by).await {
                    Ok(()) => return Ok((rejoined_by, None)),
                    Err(why) if method == Some(RejoinMethod::Rewind) => {
                        let rows = count_ids(&found.diverged_rows);
                        return Err(self.stays_down_error(&format!("{rows} rows existed only there; {why}")));
                    }
                    Err(why) if diverged => (Some(why.to_string()), RemainingData::Changed),
                    Err(why) => (Some(why.to_string()), RemainingData::Intact),
                }
            }
        };

        self.op.require_no_later_halt(self.node)?;
        self.rebuild_from_base_backup(remaining_data).await?;
        Ok((RejoinedBy::Rebuilt, fallback_reason))
    }

    fn stays_down_error(&self, why: &str) -> Failure {
        Failure::Other(format!(
            "{why}; {0} stays down, `rejoin {0} rebuild` rebuilds it",
            self.node
        ))
    }

    /// Rewinds the node if necessary, and makes it follow its source. Whatever fails, the node is no primary
    /// afterwards.
    async fn rewind_and_follow(&self, rejoined_by: RejoinedBy) -> Result<()> {
        if rejoined_by == RejoinedBy::Rewound {
            self.op.lab.show_node_activity(self.node, "pg_rewind").await;
            // The data directory is overwritten: the node's own settings may exist nowhere else then.
            let before = vec![
                running_program_file("pg_rewind"),
                conf::saved_settings_file(&self.node_settings),
            ];
            let job = NodeJob {
                before,
                after: self.config_files_after_program()?,
                ..programs::rewind_job(&self.upstream)
            };

            if let Err(failure) = standby::run_postgres_program(self.op, self.node, &job).await {
                // pg_rewind may have removed standby.signal and copied the source's settings, even if it failed
                // half-way.
                self.write_standby_config_files().await?;
                return Err(failure);
            }
        }

        let started = self.start_and_wait_for_streaming().await;
        if started.is_err() {
            stop_node(self.op, self.node).await?;
        }
        started
    }

    /// The files of a normal standby.
    fn standby_config_files(&self) -> Result<Vec<NodeFile>> {
        let mut files = standby::build_config_files(&self.op.lab, self.node, &self.upstream, &self.node_settings)?;
        files.push(conf::hba_file(self.op.lab.has_test_database()));
        Ok(files)
    }

    fn config_files_after_program(&self) -> Result<Vec<NodeFile>> {
        Ok([self.standby_config_files()?, vec![running_program_file("")]].concat())
    }

    pub(super) async fn write_standby_config_files(&self) -> Result<()> {
        let files = self.standby_config_files()?;
        Ok(self.op.lab.runtime.write_files(self.node, &files).await?)
    }

    async fn rebuild_from_base_backup(&self, remaining_data: RemainingData) -> Result<()> {
        let lab = &self.op.lab;
        let node = self.node;
        lab.show_node_activity(node, "pg_basebackup").await;

        // The slot may have been lost while another method was tried.
        lab.control_connection(self.source)?
            .execute(&sql::create_slots(&[node.as_str()]))
            .await?;

        let before = vec![conf::saved_settings_file(&self.node_settings)];
        let after = self.config_files_after_program()?;
        let job = NodeJob {
            before,
            after,
            replaces_data: true,
            ..programs::base_backup_job(&self.upstream)
        };

        if let Err(why) = standby::run_postgres_program(self.op, node, &job).await {
            // The job may have failed while the copy replaced the old data directory.
            let auto_conf = NodePath::Data(conf::AUTO_CONF.to_owned());
            let is_data_gone = lab.runtime.read(node, &auto_conf).await?.is_none();
            let remaining_data = if is_data_gone && remaining_data != RemainingData::Nothing {
                RemainingData::Deleted
            } else {
                remaining_data
            };
            let left = remaining_data.describe(node);
            return Err(Failure::Other(format!(
                "{why}; {left}. {node} stays down, `rejoin {node}` tries again"
            )));
        }

        self.op
            .steps
            .record_note(format!("{node}: the copy replaces its data directory"));
        self.start_and_wait_for_streaming().await
    }

    /// Starts the node as a standby; returns when it streams.
    pub(super) async fn start_and_wait_for_streaming(&self) -> Result<()> {
        let Self { op, node, source, .. } = *self;
        let lab = &op.lab;
        lab.show_node_activity(node, "starting").await;
        op.steps.record_note(format!(
            "{node}: standby.signal, its own name and settings, primary_conninfo to {source}; started"
        ));

        self.op.launch(node).await?;
        let control = lab.refresh_control(node).await?;
        link::point_relays_at_node(lab, node).await?;
        node::wait_until_ready(lab, node, &control).await?;

        if let Err(why) = standby::wait_for_streaming(lab, node, source, STREAM_TIMEOUT).await {
            // If it still runs, it would log its error fifty times a second.
            control.alter_system(standby::RETRY_INTERVAL, None).await.ok();
            return Err(why);
        }
        self.wait_for_timeline(&control).await?;

        standby::change_upstream(op, node, source).await;
        control.alter_system(standby::RETRY_INTERVAL, None).await?;
        let other_slots = self.other_slots.get().map_or(&[][..], Vec::as_slice);
        slots::drop_stale_standby_slots(lab, node, source, other_slots).await
    }

    /// Waits until the node streams on the source's timeline. Right after a promotion, `pg_rewind` may wrongly do
    /// nothing (docs/reference/facts.md, "Rejoining the old primary"), and such a node also streams for a moment.
    async fn wait_for_timeline(&self, control: &Control) -> Result<()> {
        let Self {
            op,
            node,
            source,
            histories,
            ..
        } = *self;
        let wanted = op.lab.control_connection(source)?.sample().await?.timeline;
        let streams = |sample: &Sample| {
            sample
                .receiver
                .as_ref()
                .is_some_and(|receiver| receiver.status == Stream::Streaming)
        };
        let follows = |sample: &Sample| sample.timeline == wanted && streams(sample);
        let sample = poll_until_accepted(STREAM_TIMEOUT, QUIET_PERIOD / 5, || control.sample(), follows).await?;
        let current = histories.describe_timeline(sample.timeline);

        if sample.timeline != wanted {
            let wanted = histories.describe_timeline(wanted);
            return Err(Failure::Other(format!(
                "{node} is still on {current} and isn't following {source} to {wanted}"
            )));
        }

        if !streams(&sample) {
            return Err(Failure::Other(format!(
                "{node} is on {current} and isn't streaming from {source}"
            )));
        }
        Ok(())
    }
}
