//! Turns a former primary or a broken standby into a standby of the current primary, which is called the *source*.
//!
//! Rejoining discards whatever only this node has, so the lab first counts the writer's rows that will be lost.
//! `model/commands/member/rejoin.rs` validates the command, chooses the source and describes the result.
//!
//! # Phases
//!
//! 1. **Stop.** If the node is running, the lab tries to read its rows first, because a broken standby may never start
//!    again. Once the node has stopped, the source runs a checkpoint and creates a slot for it.
//! 2. **Count.** The node starts as a standby that has no upstream, and accepts only the lab's connections. It replays
//!    all of its own WAL, its rows are compared with the source's, and it stops again.
//! 3. **Choose a method** (`RejoinedBy`). If the node has no WAL outside the source's history, it only needs new
//!    settings (`Straight`). Otherwise `pg_rewind` takes it back to the fork point (`Rewound`). `pg_basebackup`
//!    replaces its data (`Rebuilt`) if those methods fail, if the data is unusable, or if the histories can't be
//!    compared.
//! 4. **Follow.** The node starts, and the rejoin succeeds once it is streaming on the source's timeline.
//!
//! `rejoin NODE rebuild` always takes a base backup, and `rejoin NODE rewind` fails instead of falling back to one.
//!
//! # Invariants
//!
//! - The node is never started as a primary. `standby.signal` is written before its first start, and again after every
//!   program that may remove it: `pg_rewind` copies its source, which is a primary.
//! - If the rows can be counted, they are reported (`Milestone::Counted`) before they are discarded. If counting fails
//!   although the data may be fine, for example because the server was killed, the node stays down with its data
//!   intact. Only `rejoin NODE rebuild` continues in that case.
//! - The node's own settings are saved outside the data directory before either program overwrites it.
//! - A marker file records that `pg_rewind` has started, and is cleared when the data is complete again. A later rejoin
//!   that finds the marker treats the data as unusable.
//!
//! # Example
//!
//! p writes 12 rows that never reach s1, and is killed. s1 is promoted to timeline 2. `rejoin p` starts p in isolation,
//! and reports the 12 rows as stranded. p's WAL continues past the point where timeline 2 forked, so p is rewound. If
//! it then can't stream because s1 has already removed the WAL that it needs, p is rebuilt, and the journal says why.

use std::ops::RangeInclusive;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::{try_join, try_join3};
use replab_model::cluster::command::RejoinMethod;
use replab_model::cluster::failover::lineage::{Divergence, HistoryPair, Rejoined, RejoinedBy};
use replab_model::cluster::messages::{Milestone, OpOutput};
use replab_model::cluster::nodes::inspection::Wait;
use replab_model::cluster::nodes::sample::{Role, Sample};
use replab_model::cluster::work::ledger::{self, WriteIds};
use replab_model::cluster::work::node_rows::NodeReading;
use replab_model::vocabulary::terms::Stream;
use replab_model::{Lsn, NodeName};
use replab_pg::conf::{self, Setting, Upstream};
use replab_pg::control::Control;
use replab_pg::{programs, sql};
use replab_runtime::{NodeFile, NodeJob, NodePath};
use tokio::time::{Instant, sleep, timeout};

use crate::member::{slots, standby};
use crate::polling::poll_until_accepted;
use crate::subscriptions::failover;
use crate::{ActionResult, Context, Failure, Operation, Result, link, node};

const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Replay may hold a lock on the rows of a running node.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A rewound node that doesn't stream after this won't: its source lacks the WAL.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);
/// A standby has replayed all of its own WAL when its position is unchanged for this long.
const QUIET_PERIOD: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub struct Rejoin<'a> {
    pub node: &'a NodeName,
    /// The node that it will follow.
    pub source: &'a NodeName,
    /// Rewind or rebuild, if the command says which.
    pub method: Option<RejoinMethod>,
    /// Their histories, as far as the lab saw them.
    pub histories: &'a HistoryPair,
    /// The clients whose rows are counted: rows of others come from other groups, which still have them.
    pub clients: &'a RangeInclusive<u32>,
}

/// What was found on the node.
struct LocalData {
    /// The rows that the source doesn't have.
    diverged_rows: WriteIds,
    timeline: u32,
    /// The end of its WAL.
    end: Lsn,
}

/// The rows that a node showed before it was stopped.
struct RunningRows {
    reading: NodeReading,
    /// Whether it is a standby whose replay stood still, so that no rows were being added.
    is_final: bool,
}

/// What was found, or why the node has no rows that can be read.
type CountResult = Result<LocalData, String>;

/// What is left of a node's old data when a base backup fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RemainingData {
    Intact,
    /// `pg_rewind` has changed it, in part or completely.
    Changed,
    Nothing,
}

impl RemainingData {
    fn describe(self, node: &NodeName) -> String {
        match self {
            Self::Intact => format!("{node}'s data is unchanged"),
            Self::Changed => {
                format!("pg_rewind already ran on {node}, so its data has changed")
            }
            Self::Nothing => format!("{node} had no complete database before, and still doesn't have one"),
        }
    }
}

/// What a node's files say before it rejoins.
struct StoredState {
    node_settings: Vec<Setting>,
    /// Why it has no complete database, if so.
    damage: Option<String>,
}

/// A rejoin in progress.
struct RejoinRun<'a> {
    op: &'a Operation,
    node: &'a NodeName,
    source: &'a NodeName,
    histories: &'a HistoryPair,
    /// The node's link to its source.
    upstream: Upstream,
    /// The settings of this server alone.
    node_settings: Vec<Setting>,
    /// Why it has no complete database, if so.
    damage: Option<String>,
    /// The slots of other programs that the node had when its rows were counted.
    other_slots: OnceLock<Vec<String>>,
}

pub async fn rejoin(op: &Operation, request: Rejoin<'_>) -> ActionResult {
    let done = run_rejoin(op, request).await;
    op.lab.show_node_activity(request.node, "").await;
    let done = done?;
    failover::spawn_slot_sync(&op.lab, request.source);
    op.lab.sample_all_nodes().await;
    Ok(OpOutput::Rejoined(done))
}

/// Makes a cleanly stopped primary follow its successor, which has everything, without a rewind.
pub async fn follow_without_rewind(op: &Operation, node: &NodeName, source: &NodeName) -> Result<()> {
    let histories = HistoryPair::default();
    let stored = read_stored_state(&op.lab, node).await?;
    let run = RejoinRun::new(op, node, source, &histories, stored).await?;
    // Nothing has overwritten its pg_hba.conf, so it keeps that.
    let files = standby::build_config_files(&op.lab, node, &run.upstream, &run.node_settings)?;
    op.lab.runtime.write_files(node, &files).await?;

    let done = run.start_and_wait_for_streaming().await;
    op.lab.show_node_activity(node, "").await;
    done
}

async fn run_rejoin(op: &Operation, request: Rejoin<'_>) -> Result<Rejoined> {
    let Rejoin {
        node,
        source,
        method,
        histories,
        clients,
    } = request;
    require_login(&op.lab, node, source).await?;
    // A standby that can't follow may never start again.
    let rows_while_running = read_running_node(&op.lab, node).await;
    op.lab.show_node_activity(node, "stopping").await;
    stop_node(op, node).await?;

    let source_control = op.lab.control_connection(source)?;
    let create_slot = sql::create_slots(&[node.as_str()]);
    op.steps.record_sql(source, sql::CHECKPOINT);
    op.steps.record_sql(source, &create_slot);
    let prepare_source = async {
        source_control.checkpoint().await?;
        Ok(source_control.execute(&create_slot).await?)
    };
    let with_retry_advice =
        |why: Failure| Failure::Other(format!("{why}; {node} is down now, and `rejoin {node}` tries again"));

    // The node will be started and stopped several times. In a container, preparing that and reading a file each take a
    // while, so all three happen at once.
    let hold_node = async { Ok(op.lab.runtime.hold(node).await?) };
    let (_hold, stored, ()) = try_join3(hold_node, read_stored_state(&op.lab, node), prepare_source)
        .await
        .map_err(with_retry_advice)?;
    let run = RejoinRun::new(op, node, source, histories, stored)
        .await
        .map_err(with_retry_advice)?;

    let is_counted = rows_while_running.as_ref().is_some_and(|rows| rows.is_final);
    let found = match run.count_diverged_rows(clients, is_counted).await {
        Ok(found) => found,
        Err(why) if method == Some(RejoinMethod::Rebuild) => Err(why.to_string()),
        // The rows may be fine though they could not be counted: only `rejoin NODE rebuild` may discard them.
        Err(why) => {
            return Err(Failure::Other(format!(
                "its rows could not be counted: {why}; {node} stays down with its data intact. `rejoin {node}` tries \
                 again, `rejoin {node} rebuild` discards its rows without counting them"
            )));
        }
    };

    // These rows can still be inspected now; the next steps may discard them.
    let discarded_rows = match (&found, rows_while_running) {
        (Ok(found), _) => Ok(found.diverged_rows.clone()),
        (Err(_), Some(rows)) => run.rows_missing_on_source(rows.reading, clients).await?,
        (Err(why), None) => Err(why.clone()),
    };
    if let Ok(rows) = &discarded_rows {
        op.report_progress(Milestone::Counted(rows.clone())).await;
    }

    let (source_end, divergence) = find_divergence(&source_control, histories, &found)
        .await
        .map_err(with_retry_advice)?;
    let fork = match divergence {
        Ok(Divergence::SourceSwitched(at) | Divergence::Diverged(at)) => at,
        _ => None,
    };

    let (rejoined_by, fallback_reason) = run
        .rejoin_by_best_method(&found, divergence, source_end, method)
        .await?;
    let end = found.as_ref().ok().map(|found| found.end);
    Ok(Rejoined {
        method: rejoined_by,
        fallback_reason,
        source: source.clone(),
        fork,
        end,
        discarded_rows,
    })
}

/// Returns the end of the source's WAL, and where the two histories diverge, or why that can't be known. If the source
/// has left the node's timeline, its history file says where.
async fn find_divergence(
    source: &Control,
    histories: &HistoryPair,
    found: &CountResult,
) -> Result<(Lsn, Result<Divergence, String>)> {
    let sample = source.sample().await?;
    let divergence = match found {
        Ok(found) => match histories.divergence(found.timeline, sample.timeline) {
            Ok(Divergence::SourceSwitched(_)) => {
                let forks = source.ancestor_fork_points(sample.timeline).await?;
                let fork = forks.into_iter().find(|(timeline, _)| *timeline == found.timeline);
                Ok(Divergence::SourceSwitched(fork.map(|(_, at)| at)))
            }
            known => known,
        },
        Err(why) => Err(why.clone()),
    };
    Ok((sample.wal, divergence))
}

/// The file in the node's private directory that names the program modifying its data directory; empty: none.
fn running_program_file(program: &str) -> NodeFile {
    NodeFile {
        path: NodePath::Private("half-way".to_owned()),
        text: program.to_owned(),
    }
}

/// Fails if the source refuses the login of a running node, which then needn't be stopped. This is tried only after a
/// node has logged an error of its stream.
async fn require_login(lab: &Context, node: &NodeName, source: &NodeName) -> Result<()> {
    if !lab.has_recent_stream_error(node) || !lab.runtime.is_up(node).await? {
        return Ok(());
    }

    let script = programs::replication_login_script(&link::open_link_to_upstream(lab, node, source).await?);
    let tried = lab.runtime.run_script(node, &script, READ_TIMEOUT).await;
    let output = tried.map(|job| job.output).unwrap_or_default();
    match output.lines().find_map(|line| line.split_once("FATAL:  ")) {
        Some((_, refusal)) => Err(Failure::Other(format!(
            "{source} refuses {node}: {refusal}; {node} was not stopped"
        ))),
        None => Ok(()),
    }
}

/// The rows that a node shows now. None if it doesn't answer, or if a pause, a delay or a recovery conflict may hide rows
/// that it has received.
async fn read_running_node(lab: &Context, node: &NodeName) -> Option<RunningRows> {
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

async fn stop_node(op: &Operation, node: &NodeName) -> Result<()> {
    let runtime = &op.lab.runtime;
    if !runtime.is_up(node).await? {
        return Ok(());
    }

    op.steps.record_container_command(node, "stop", "pg_ctl stop -m fast");
    if runtime.stop(node, STOP_TIMEOUT).await.is_err() {
        op.steps
            .record_container_command(node, "kill", "kill -9: it did not stop in time");
        runtime.kill(node).await?;
    }
    Ok(())
}

async fn read_stored_state(lab: &Context, node: &NodeName) -> Result<StoredState> {
    let settings = NodePath::Data(conf::AUTO_CONF.to_owned());
    let marker = running_program_file("").path;
    let main_file = NodePath::Data("postgresql.conf".to_owned());
    let read = |path| lab.runtime.read(node, path);
    let (text, program, main_text) = try_join3(read(&settings), read(&marker), read(&main_file)).await?;

    let main_settings = conf::parse_own_settings(&main_text.unwrap_or_default());
    let parse_settings = |text: &str| {
        let own = conf::settings_for_standby(conf::parse_own_settings(text), &main_settings);
        failover::settings_without_sync_pause(lab, node, own)
    };
    let damage = match (&text, program.filter(|program| !program.is_empty())) {
        (None, _) => "there is no database in it".to_owned(),
        (_, Some(program)) => {
            format!(
                "{program} was interrupted and may have changed part of the node's data, so its rows will no \
                 longer be read"
            )
        }
        (Some(text), None) => {
            return Ok(StoredState {
                node_settings: parse_settings(text),
                damage: None,
            });
        }
    };

    // By now the data directory may have its source's settings, or none.
    let saved = lab.runtime.read(node, &conf::saved_settings_file(&[]).path).await?;
    let node_settings = match saved.or(text) {
        Some(text) => parse_settings(&text),
        None => Vec::new(),
    };
    Ok(StoredState {
        node_settings,
        damage: Some(damage),
    })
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

impl<'a> RejoinRun<'a> {
    /// Adapts the node's own settings to the source, and opens its link.
    async fn new(
        op: &'a Operation,
        node: &'a NodeName,
        source: &'a NodeName,
        histories: &'a HistoryPair,
        stored: StoredState,
    ) -> Result<Self> {
        let node_settings = standby::settings_to_follow(&op.lab, source, stored.node_settings).await?;
        let upstream = link::open_link_to_upstream(&op.lab, node, source).await?;
        Ok(Self {
            op,
            node,
            source,
            histories,
            upstream,
            node_settings,
            damage: stored.damage,
            other_slots: OnceLock::new(),
        })
    }

    /// Starts the node as a standby without an upstream, reads its rows, and stops it. The outer error says nothing
    /// about the rows. `is_counted` says that all its rows were read before it was stopped.
    async fn count_diverged_rows(&self, clients: &RangeInclusive<u32>, is_counted: bool) -> Result<CountResult> {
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
    async fn rows_missing_on_source(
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
                let mut diverged_rows = ledger::ids_difference(&node_rows, &source_rows);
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

    /// Rejoins the node with the fastest method that works, or the requested one. The text says why a faster method
    /// failed.
    async fn rejoin_by_best_method(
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
                        let rows = ledger::count(&found.diverged_rows);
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

    async fn write_standby_config_files(&self) -> Result<()> {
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
            let remaining_data = if is_data_gone {
                RemainingData::Nothing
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
    async fn start_and_wait_for_streaming(&self) -> Result<()> {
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
