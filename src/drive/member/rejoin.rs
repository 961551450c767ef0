//! Turns a former primary or a broken standby into a standby of the current primary, which is called the *source*.
//!
//! Rejoining discards whatever only this node has, so the lab first counts what will be lost. The user's own rows have
//! been saved by then (`dump.rs`).
//! `control/commands/member/rejoin.rs` validates the command, chooses the source and describes the result.
//!
//! # Phases
//!
//! 1. **Stop.** If the node is running, the lab tries to read its rows first, because a broken standby may never start
//!    again. Once the node has stopped, the source runs a checkpoint and creates a slot for it.
//! 2. **Count** (`count`). The transactions in its WAL are counted (`wal_count`). Then the node starts as
//!    a standby that has no upstream, and accepts only the lab's connections.
//!    It replays all of its own WAL, its rows are compared with the source's, and it stops again.
//! 3. **Choose a method** (`methods`). If the node has no WAL outside the source's history, it only needs new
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

use count::{CountResult, read_running_node};
use futures_util::future::try_join3;
use replab_data::action::RejoinMethod;
use replab_data::failover::histories::{Divergence, HistoryPair, Rejoined};
use replab_data::failover::wal_reading::WalWork;
use replab_data::outcome::{Milestone, OpOutput};
use replab_data::{Lsn, NodeName};
use replab_pg::conf::{Setting, Upstream};
use replab_pg::control::Control;
use replab_pg::{programs, sql};
use stored_state::{StoredState, read_stored_state};

use crate::member::standby;
use crate::subscriptions::failover;
use crate::{ActionResult, Context, Failure, Operation, Result, boxed, link, wal_count};

mod count;
mod methods;
mod stored_state;

const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Replay may hold a lock on the rows of a running node.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A standby has replayed all of its own WAL when its position is unchanged for this long.
const QUIET_PERIOD: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(crate) struct Rejoin<'a> {
    pub node: &'a NodeName,
    /// The node that it will follow.
    pub source: &'a NodeName,
    /// Rewind or rebuild, if the command says which.
    pub method: Option<RejoinMethod>,
    /// Their histories, as far as the lab saw them.
    pub histories: &'a HistoryPair,
    /// The clients whose rows are counted: rows of others come from other groups, which still have them.
    pub clients: &'a RangeInclusive<u32>,
    /// Counts all other transactions.
    pub wal: &'a WalWork,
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

pub(crate) async fn rejoin(op: &Operation, request: Rejoin<'_>) -> ActionResult {
    let done = run_rejoin(op, request).await;
    op.lab.show_node_activity(request.node, "").await;
    let done = done?;
    failover::spawn_slot_sync(&op.lab, request.source);
    op.lab.sample_all_nodes().await;
    Ok(OpOutput::Rejoined(done))
}

/// Makes a cleanly stopped primary follow its successor, which has everything, without a rewind.
pub(crate) async fn follow_without_rewind(op: &Operation, node: &NodeName, source: &NodeName) -> Result<()> {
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
        wal,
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
    boxed(|| wal_count::run(op, wal)).await;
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
                 again, `rejoin {node} rebuild` goes ahead without counting them"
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
        discarded_transactions: None,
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

/// Fails if the source refuses the login of a running node, which then needn't be stopped. This is tried only after a
/// node has logged an error of its stream.
async fn require_login(lab: &Context, node: &NodeName, source: &NodeName) -> Result<()> {
    if !lab.has_recent_stream_error(node) || !lab.runtime.is_up(node).await? {
        return Ok(());
    }

    let script = programs::replication_login_script(&link::open_link_to_upstream(lab, node, source).await?);
    let tried = lab.runtime.run_script(node, &script, READ_TIMEOUT).await;
    let output = tried.map_or_default(|job| job.output);
    match output.lines().find_map(|line| line.split_once("FATAL:  ")) {
        Some((_, refusal)) => Err(Failure::Other(format!(
            "{source} refuses {node}: {refusal}; {node} was not stopped"
        ))),
        None => Ok(()),
    }
}

/// False if the node's data directory is empty, or if an earlier rejoin has been interrupted while it changed the files.
pub(crate) async fn has_complete_data(lab: &Context, node: &NodeName) -> Result<bool> {
    Ok(read_stored_state(lab, node).await?.damage.is_none())
}

pub(crate) async fn stop_node(op: &Operation, node: &NodeName) -> Result<()> {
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
}
