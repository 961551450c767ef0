//! Standby setup: configuration files, upstream, slot, and waiting for streaming.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::nodes::sample::NodeObservation;
use replab_data::outcome::OpOutput;
use replab_pg::conf::{self, Setting, Upstream};
use replab_pg::control::{Control, sanitized_statement};
use replab_pg::polling::Polling;
use replab_pg::sql;
use replab_runtime::{NodeFile, NodeJob};
use tokio::time::{Instant, sleep};

use crate::polling::{POLL_INTERVAL, poll_until_true};
use crate::subscriptions::failover;
use crate::{Context, Failure, Operation, Result, link, stream_errors};

pub(crate) const STREAM_TIMEOUT: Duration = Duration::from_secs(30);
/// A standby that doesn't stream yet is asked at this interval whether its replay is held.
const HOLD_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const CONNINFO: &str = "primary_conninfo";
const SLOT_NAME: &str = "primary_slot_name";
pub(crate) const RETRY_INTERVAL: &str = "wal_retrieve_retry_interval";
/// While starting, a standby that finds its upstream not ready tries again after this long.
const STARTUP_RETRY_INTERVAL: &str = "20ms";
/// The SQLSTATE for a slot that something is connected to.
pub(crate) const OBJECT_IN_USE: &str = "55006";
const SLOT_RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// If a new standby accepts no connections for so long, a transaction may be the cause. After [`BLOCKED_TIMEOUT`] the
/// lab gives up.
const BLOCKED_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(50);

/// Settings that were changed on a server, with their new values.
pub(crate) type Changes = Vec<(&'static str, String)>;

/// The files of a standby that is about to start. `node_settings` are the settings of this server alone.
pub(crate) fn build_config_files(
    lab: &Context,
    node: &NodeName,
    upstream: &Upstream,
    node_settings: &[Setting],
) -> Result<Vec<NodeFile>> {
    let mut node_settings = failover::settings_with_slot_sync_paused(lab, node, node_settings.to_vec());
    node_settings.push(Setting::new(RETRY_INTERVAL, STARTUP_RETRY_INTERVAL)?);
    Ok(conf::standby_files(
        node,
        upstream,
        &lab.passfile_path(node),
        &lab.passwords,
        &lab.settings(),
        &node_settings,
    ))
}

/// The settings that a node needs to be a standby of `source`, whose files it may get: its own ones, with limits as
/// high as the source's, and without a recovery target of either.
pub(crate) async fn settings_to_follow(lab: &Context, source: &NodeName, own: Vec<Setting>) -> Result<Vec<Setting>> {
    let control = lab.control_connection(source)?;
    let (limits, target) = tokio::try_join!(control.altered_limit_settings(), control.recovery_target_settings())?;
    Ok(conf::settings_for_standby(conf::raise_limits_to(own, &limits), &target))
}

/// Runs a PostgreSQL program for a node, and shows it among the steps.
pub(crate) async fn run_postgres_program(op: &Operation, node: &NodeName, job: &NodeJob) -> Result<()> {
    op.steps.record_program_run(node, job);
    let done = op.lab.runtime.run(node, job).await?;
    if done.code == Some(0) {
        return Ok(());
    }

    let lines: Vec<&str> = done.output.lines().collect();
    let last_lines = lines[lines.len().saturating_sub(3)..].join(" ");
    Err(Failure::Other(format!("{}: {last_lines}", job.program)))
}

/// Points a standby to an upstream; returns the settings that this changed. It keeps its `application_name`, which a
/// rule may list. The lab's slots have one name on every upstream, so `primary_slot_name` changes only on a standby
/// that was set up by hand.
pub(crate) async fn set_primary_conninfo(lab: &Context, standby: &NodeName, upstream: &Upstream) -> Result<Changes> {
    let control = lab.control_connection(standby)?;
    let source = control.sample().await?.setup.and_then(|setup| setup.source);

    let mut changes = Changes::new();
    let uses_other_slot = source.as_ref().is_some_and(|source| source.slot != upstream.slot);
    if uses_other_slot && let Some(slot) = &upstream.slot {
        control.execute(&sql::alter_system(SLOT_NAME, Some(slot))).await?;
        changes.push((SLOT_NAME, slot.clone()));
    }

    let name = source
        .as_ref()
        .map_or(standby.as_str(), |source| &source.application_name);
    let conninfo = conf::primary_conninfo_named(name, upstream, &lab.passfile_path(standby));
    crate::polling::change_until_confirmed(|| control.alter_system(CONNINFO, Some(&conninfo))).await?;
    changes.push((CONNINFO, conninfo));
    Ok(changes)
}

/// Records a standby's new upstream, and drops its link and its slot on the old one, which would
/// keep WAL for it. If that server is down, the slot is dropped when it rejoins as a standby.
pub(crate) async fn change_upstream(op: &Operation, standby: &NodeName, upstream: &NodeName) {
    let Some(old) = op.lab.set_upstream(standby, Some(upstream)) else {
        return;
    };

    link::remove_link(&op.lab, standby, &old);
    let Ok(control) = op.lab.control_connection(&old) else {
        return;
    };

    op.steps.record_sql(&old, sql::drop_slot(standby.as_str()));
    if let Err(why) = drop_slot(&control, standby.as_str()).await {
        op.steps
            .record_note(format!("{old} still has the slot {standby}: {why}"));
    }
}

/// Drops a slot, once its WAL sender has ended: that takes moments when the node is gone.
/// A subscriber keeps reconnecting until it knows the new primary, so its connection is ended here.
pub(crate) async fn drop_slot(control: &Control, slot: &str) -> Result<()> {
    let polling = Polling::new(SLOT_RELEASE_TIMEOUT, POLL_INTERVAL);
    loop {
        match control.execute(&sql::drop_slot(slot)).await {
            Err(error) if error.sqlstate() == Some(OBJECT_IN_USE) && polling.retry().await => {
                control.execute(&sql::terminate_slot_holder(slot)).await?;
            }
            done => return Ok(done?),
        }
    }
}

/// Waits until a standby streams. The error names a cause only if the standby shows it.
pub(crate) async fn wait_for_streaming(
    lab: &Context,
    standby: &NodeName,
    upstream: &NodeName,
    limit: Duration,
) -> Result<()> {
    let control = lab.control_connection(upstream)?;
    let streams = sql::streams_through_slot(standby.as_str());
    let connections_before = link::connection_count(lab, standby, upstream);
    let started = Instant::now();
    let mut end = started + limit;
    loop {
        if poll_until_true(HOLD_CHECK_INTERVAL, POLL_INTERVAL, || control.has_row(&streams)).await? {
            return Ok(());
        }

        if let Some(hold) = hold_before_streaming(lab, standby, limit).await {
            return Err(Failure::Other(format!(
                "PostgreSQL connects only after it has replayed the WAL that it has, and {hold}"
            )));
        }

        if let Some(error) = lab.lasting_stream_error(standby, started) {
            let why = format!("{standby} can't stream from {upstream}");
            // A forked history and removed WAL are expected results of a failover, which lessons show.
            return Err(if error.needs_rebuild() {
                Failure::Other(why)
            } else {
                Failure::BrokenStandby(why)
            });
        }
        if has_ended(lab, standby).await {
            return Err(Failure::Other(format!("{standby} has exited")));
        }
        if is_primary(lab, standby).await {
            return Err(Failure::Other(format!(
                "{standby} has left recovery and is now a primary"
            )));
        }

        // An early error may be from before the change. The standby's next attempt shows whether it still applies.
        if lab.has_recent_stream_error(standby) {
            end = started + limit + stream_errors::RETRY_TIME;
        }
        if Instant::now() >= end {
            break;
        }
    }

    let is_connecting = link::firewall_check::is_connecting_to_relay(lab, standby, upstream).await;
    match link::firewall_failure(lab, standby, upstream, connections_before) {
        Some(failure) if is_connecting => Err(failure),
        _ => Err(stream_timeout_error(standby, upstream, limit)),
    }
}

/// The result of an action that has repointed standbys, of which these have failed. It is incomplete if one of them is
/// broken.
pub(crate) fn checked_output(output: OpOutput, failures: &[(NodeName, Failure)]) -> OpOutput {
    let is_broken = |(_, why): &&(NodeName, Failure)| matches!(why, Failure::BrokenStandby(_));
    let broken = describe_failures(failures.iter().filter(is_broken));
    if broken.is_empty() {
        return output;
    }
    OpOutput::Incomplete {
        output: Box::new(output),
        broken,
    }
}

pub(crate) fn describe_failures<'a>(
    failures: impl IntoIterator<Item = &'a (NodeName, Failure)>,
) -> Vec<(NodeName, String)> {
    let describe = |(node, why): &(NodeName, Failure)| (node.clone(), why.to_string());
    failures.into_iter().map(describe).collect()
}

pub(crate) async fn has_ended(lab: &Context, node: &NodeName) -> bool {
    !lab.runtime.is_up(node).await.unwrap_or(true)
}

/// Whether a node answers as a primary.
pub(crate) async fn is_primary(lab: &Context, node: &NodeName) -> bool {
    match lab.control_connection(node) {
        Ok(control) => control.is_in_recovery().await == Ok(false),
        Err(_) => false,
    }
}

/// What keeps a standby from starting a WAL receiver within `limit`: its startup process does that, once it needs more
/// WAL.
async fn hold_before_streaming(lab: &Context, standby: &NodeName, limit: Duration) -> Option<String> {
    let control = lab.control_connection(standby).ok()?;
    let is_held = control.has_row(sql::HELD_WITHOUT_RECEIVER).await.ok()?;
    if !is_held {
        return None;
    }

    let sample = lab.read_sample(standby).await?;
    let hold = sample.describe_replay_hold(standby, limit.as_millis() as u64)?;
    lab.report_observation(standby, NodeObservation::Sample(Box::new(sample)))
        .await;
    Some(hold)
}

pub(crate) fn stream_timeout_error(standby: &NodeName, upstream: &NodeName, limit: Duration) -> Failure {
    Failure::Other(format!(
        "{standby} still isn't streaming from {upstream} after {} s; its log says why",
        limit.as_secs_f32()
    ))
}

/// Returns when a new standby has accepted no connections for long, because of an open transaction on its upstream:
/// with many subtransactions it can't tell which rows are visible before that has ended (manual, "Hot Standby").
/// Reports such a transaction early; without one it never returns.
pub(crate) async fn detect_blocked_startup(lab: &Context, name: &NodeName, upstream: &NodeName) -> Failure {
    let started = Instant::now();
    loop {
        sleep(BLOCKED_CHECK_INTERVAL).await;
        let Ok(control) = lab.control_connection(upstream) else {
            continue;
        };
        let Ok(writer) = control.query_value::<String>(sql::OPEN_WRITER).await else {
            continue;
        };

        let writer = sanitized_statement(&writer);
        let why = format!("{name} won't accept connections until a transaction on {upstream} has ended: {writer}");
        if started.elapsed() >= BLOCKED_TIMEOUT {
            return Failure::Other(why);
        }

        lab.show_node_activity(name, &why).await;
    }
}
