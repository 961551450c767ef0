//! Cluster membership: repointing a standby, adding one from a base backup, adding a fresh server, and removal.

pub(crate) mod rejoin;
mod slots;
pub(crate) mod standby;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use replab_data::outcome::OpOutput;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::control::Control;
use replab_pg::secret::Secret;
use replab_pg::{archive, conf, programs, sql};
use replab_runtime::DataOrigin;

use crate::subscriptions::failover;
use crate::{ActionResult, Context, Failure, NodeHandle, Operation, Result, link, node};

/// A standby connects within moments, and tries again twice a second.
const FOLLOW_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Repoints a standby, and waits a moment for it to stream; false if it doesn't. Fails if the upstream refuses it. A
/// fault, a delay or its history is no failure, because a lesson may want to show that.
async fn repoint(op: &Operation, standby: &NodeName, upstream: &NodeName) -> Result<bool> {
    op.run_and_show_sql(upstream, &sql::create_slots(&[standby.as_str()]))
        .await?;

    let from = link::open_link_to_upstream(&op.lab, standby, upstream).await?;
    for (name, value) in standby::set_primary_conninfo(&op.lab, standby, &from).await? {
        op.steps.record_setting_change(standby, name, Some(&value));
    }

    standby::change_upstream(op, standby, upstream).await;
    failover::spawn_slot_sync(&op.lab, upstream);
    let result = match standby::wait_for_streaming(&op.lab, standby, upstream, FOLLOW_TIMEOUT).await {
        Ok(()) => Ok(reaches_timeline_of(&op.lab, standby, upstream).await.is_ok()),
        Err(why @ Failure::BrokenStandby(_)) => Err(why),
        Err(_) => Ok(false),
    };
    op.lab.sample_all_nodes().await;
    result
}

/// A standby that is past its upstream's fork streams the old timeline for a moment, again and again.
async fn reaches_timeline_of(lab: &Context, standby: &NodeName, upstream: &NodeName) -> Result<()> {
    let timeline = lab.control_connection(upstream)?.sample().await?.timeline;
    let control = lab.control_connection(standby)?;
    crate::polling::sample_until(&control, FOLLOW_TIMEOUT, |sample| sample.timeline >= timeline).await?;
    Ok(())
}

pub(crate) async fn follow_upstream(op: &Operation, standby: &NodeName, upstream: &NodeName) -> ActionResult {
    match repoint(op, standby, upstream).await {
        Ok(true) => Ok(OpOutput::Plain),
        Ok(false) => Ok(OpOutput::NotStreaming),
        Err(why @ Failure::BrokenStandby(_)) => Ok(standby::checked_output(
            OpOutput::NotStreaming,
            &[(standby.clone(), why)],
        )),
        Err(why) => Err(why),
    }
}

pub(crate) async fn make_standbys_follow(op: &Operation, standbys: &[NodeName], upstream: &NodeName) -> ActionResult {
    let mut failures = Vec::new();
    let mut waiting = Vec::new();
    for standby in standbys {
        match repoint(op, standby, upstream).await {
            Ok(true) => {}
            Ok(false) => waiting.push(standby.clone()),
            Err(why) => failures.push((standby.clone(), why)),
        }
    }

    let missed = standby::describe_failures(&failures);
    Ok(standby::checked_output(
        OpOutput::Followed { missed, waiting },
        &failures,
    ))
}

pub(crate) async fn add_standby(op: &Operation, name: &NodeName, upstream: &NodeName) -> ActionResult {
    op.lab.control_connection(upstream)?;
    lock_ignoring_poison(&op.lab.cluster.own_slots).insert(name.to_string());
    op.lab.network_conditions().regions.place_with_upstream(name, upstream);
    op.run_and_show_sql(upstream, &sql::create_slots(&[name.as_str()]))
        .await?;

    if let Err(failure) = create_standby(op, name, upstream).await {
        clean_up_failed_add(&op.lab, name, Some(upstream)).await;
        return Err(failure);
    }

    link::clients::update_client_relays(op).await?;
    op.lab.sample_all_nodes().await;
    Ok(OpOutput::Plain)
}

async fn create_standby(op: &Operation, name: &NodeName, upstream: &NodeName) -> Result<()> {
    let lab = &op.lab;
    lab.show_node_activity(name, "pg_basebackup").await;
    lab.runtime
        .create(name, DataOrigin::Empty, &[conf::passfile(&lab.passwords.replication)])
        .await?;

    let from = link::open_link_to_upstream(lab, name, upstream).await?;
    let earlier_connections = link::connection_count(lab, name, upstream);
    let copied = standby::run_postgres_program(op, name, &programs::base_backup_job(&from)).await;

    // The program may have failed before it tried to connect, so its own error stays.
    if let Err(why) = copied {
        return Err(match link::firewall_failure(lab, name, upstream, earlier_connections) {
            Some(firewall) if why.to_string().contains("connection to server") => {
                Failure::Other(format!("{why}; {firewall}"))
            }
            _ => why,
        });
    }

    let needed = standby::settings_to_follow(lab, upstream, Vec::new()).await?;
    let files = standby::build_config_files(lab, name, &from, &needed)?;
    op.steps.record_written_files(name, &files);
    lab.runtime.write_files(name, &files).await?;

    lab.show_node_activity(name, "starting").await;
    let control = tokio::select! {
        started = launch_and_wait_until_ready(lab, name, Some(upstream)) => started?,
        why = standby::detect_blocked_startup(lab, name, upstream) => return Err(why),
    };
    spawn_sampler(lab, name);

    link::point_relays_at_node(lab, name).await?;
    standby::wait_for_streaming(lab, name, upstream, standby::STREAM_TIMEOUT).await?;
    failover::spawn_slot_sync(lab, upstream);
    Ok(control.alter_system(standby::RETRY_INTERVAL, None).await?)
}

pub(crate) async fn add_initdb_node(op: &Operation, name: &NodeName) -> ActionResult {
    if let Err(failure) = create_initdb_node(op, name).await {
        clean_up_failed_add(&op.lab, name, None).await;
        return Err(failure);
    }
    op.lab.sample_all_nodes().await;
    Ok(OpOutput::Plain)
}

async fn create_initdb_node(op: &Operation, name: &NodeName) -> Result<()> {
    let lab = &op.lab;
    lab.show_node_activity(name, "initdb").await;
    lab.runtime
        .create(
            name,
            DataOrigin::Empty,
            &[programs::superuser_password_file(&lab.passwords)?],
        )
        .await?;

    standby::run_postgres_program(op, name, &programs::initdb_job(&lab.key)).await?;

    // It must not archive: its WAL segments have the same names as the cluster's.
    let settings = archive::without_archiving(lab.settings());
    lab.runtime
        .write_files(name, &conf::files_after_initdb(name, &lab.passwords, &settings, &[]))
        .await?;

    lab.show_node_activity(name, "starting").await;
    let control = launch_without_waiting(lab, name, None, lab.control_passwords()).await?;
    control.note_missing_lab_database();
    node::wait_until_ready(lab, name, &control).await?;
    spawn_sampler(lab, name);
    link::point_relays_at_node(lab, name).await
}

/// Creates a node without data. It is sampled from now on, so the lab sees the server that the user starts there.
pub(crate) async fn add_empty_node(op: &Operation, name: &NodeName) -> ActionResult {
    let lab = &op.lab;
    op.steps.record_note(format!("{name}: an empty data directory"));
    lab.runtime
        .create(name, DataOrigin::Empty, &[conf::passfile(&lab.passwords.replication)])
        .await?;
    register_node(lab, name, None, lab.control_passwords()).await?;
    spawn_sampler(lab, name);
    Ok(OpOutput::Plain)
}

/// Starts a new node, and doesn't wait until it answers. New links to the node stay closed until
/// [`link::point_relays_at_node`].
pub(crate) async fn launch_without_waiting(
    lab: &Context,
    node: &NodeName,
    upstream: Option<&NodeName>,
    passwords: Vec<Secret>,
) -> Result<Control> {
    lock_ignoring_poison(&lab.cluster.own_slots).insert(node.to_string());
    lab.runtime.start(node).await?;
    register_node(lab, node, upstream, passwords).await
}

async fn register_node(
    lab: &Context,
    node: &NodeName,
    upstream: Option<&NodeName>,
    passwords: Vec<Secret>,
) -> Result<Control> {
    let control = Control::new(lab.runtime.control_address(node).await?, passwords);
    control.set_application_login(lab.application_login(node).await);
    let handle = NodeHandle {
        control: control.clone(),
        sampler_token: lab.shutdown.child_token(),
        upstream: upstream.cloned(),
        shell_passfile: Arc::default(),
    };
    if let Some(old) = lab.nodes().insert(node.clone(), handle) {
        old.sampler_token.cancel();
    }

    lab.note_direct_address(node).await;
    Ok(control)
}

/// Like [`launch_without_waiting`], but waits until the node responds.
async fn launch_and_wait_until_ready(lab: &Context, node: &NodeName, upstream: Option<&NodeName>) -> Result<Control> {
    let control = launch_without_waiting(lab, node, upstream, lab.control_passwords()).await?;
    node::wait_until_ready(lab, node, &control).await?;
    Ok(control)
}

pub(crate) fn spawn_sampler(lab: &Context, node: &NodeName) {
    if let Some(handle) = lab.nodes().get(node) {
        let sampling = replab_observe::Sampling {
            addresses: lab.cluster.addresses.clone(),
            controls: lab.cluster.controls.clone(),
            with_subscriptions: lab.cluster.has_groups.load(Ordering::Relaxed),
            archives: Arc::clone(&lab.cluster.store.is_used),
            idle_mode: lab.idle_mode.clone(),
            out: lab.out.clone(),
        };
        let stop = handle.sampler_token.clone();
        replab_observe::sample_until_stopped(node.clone(), handle.control.clone(), sampling, stop);
    }
}

pub(crate) async fn clean_up_failed_add(lab: &Context, name: &NodeName, upstream: Option<&NodeName>) {
    if let Err(why) = remove_node(lab, name, upstream).await {
        tracing::warn!(%name, %why, "could not clean up after a failed add");
    }
}

pub(crate) async fn run_remove_action(op: &Operation, node: &NodeName, upstream: Option<&NodeName>) -> ActionResult {
    op.steps
        .record_container_command(node, "rm -f -v", "stopped and its directory removed");
    if let Some(upstream) = upstream {
        op.steps.record_sql(upstream, sql::drop_slot(node.as_str()));
    }

    let output = remove_node(&op.lab, node, upstream).await?;
    op.lab.sample_all_nodes().await;
    Ok(output)
}

/// Fails only if the node still exists. A slot that can't be dropped is reported in the output.
async fn remove_node(lab: &Context, node: &NodeName, upstream: Option<&NodeName>) -> ActionResult {
    lab.runtime.destroy(node).await?;
    if let Some(handle) = lab.nodes().remove(node) {
        handle.sampler_token.cancel();
    }

    link::remove_links_of_node(lab, node);
    lab.cluster.addresses.forget(node);
    if let Some(upstream) = upstream
        && let Ok(control) = lab.control_connection(upstream)
        && let Err(why) = standby::drop_slot(&control, node.as_str()).await
    {
        tracing::debug!(%node, %upstream, %why, "its slot could not be dropped");
        return Ok(OpOutput::SlotLeft(upstream.clone()));
    }
    Ok(OpOutput::Plain)
}
