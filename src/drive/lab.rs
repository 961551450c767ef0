//! Lab lifecycle: startup from the template, reset, verification and shutdown.

pub(crate) mod consoles;
pub(crate) mod keep_running;
mod startup;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join_all, try_join, try_join_all};
use replab_data::event::Event;
use replab_data::network::regions::Regions;
use replab_data::nodes::limits::ORIGINS;
use replab_data::nodes::topology::Topology;
use replab_data::outcome::{OpOutput, Platform};
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::conf::{self, Setting};
use replab_pg::sql::application;
use replab_runtime::TemplateSpec;
use startup::Startup;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::member::{self, standby};
use crate::patroni::takeover;
use crate::polling::{POLL_INTERVAL, poll_until_true};
use crate::subscriptions::{self, failover};
use crate::{ActionResult, Context, Failure, Operation, Result, archive, boxed, link};

/// With this setting a server knows when a row was written, and by which origin (manual, "Replication").
const TRACK_COMMIT_TIMESTAMP: &str = "track_commit_timestamp";
/// PostgreSQL's default is ten. Other limits are in the template, but versions before 18 don't know this one.
const MAX_ORIGINS: &str = "40";
/// What a standby needs to copy its primary's slots (manual, "Replication Slot Synchronization"), besides a slot of its
/// own and a database in `primary_conninfo`.
const SLOT_SYNC_SETTINGS: [&str; 2] = [conf::SYNC_SLOTS, "hot_standby_feedback"];
/// How long a standby may take to replay what a new cluster was filled with.
const REPLAY_TIMEOUT: Duration = Duration::from_mins(2);

pub(crate) async fn bring_up_cluster(op: &Operation, topology: &Topology) -> ActionResult {
    op.lab.cluster.is_starting.store(true, Ordering::Relaxed);
    let done = start_cluster(op, topology).await;
    op.lab.cluster.is_starting.store(false, Ordering::Relaxed);
    done
}

async fn start_cluster(op: &Operation, topology: &Topology) -> ActionResult {
    let lab = &op.lab;
    store_settings_and_regions(lab, topology)?;
    prepare_templates(lab, topology).await?;

    let started = Instant::now();
    let startup = Startup::new(lab, topology)?;
    let standbys = startup.standbys.iter().map(|plan| startup.bring_up_standby(plan));
    let primaries = topology
        .nodes
        .iter()
        .filter(|plan| plan.upstream.is_none())
        .map(|plan| startup.bring_up_primary(plan));
    let (identifiers, _) = try_join(try_join_all(primaries), try_join_all(standbys)).await?;
    let Some((first, others)) = identifiers.split_first() else {
        return Err(Failure::Other("the topology has no primary".to_owned()));
    };

    for primary in topology.primaries() {
        op.steps
            .record_container_command(primary, "run", "postgres on a copy of the template");
    }

    for plan in &startup.standbys {
        op.steps.record_container_command(
            &plan.name,
            "run",
            "postgres on a copy of the template, with standby.signal and primary_conninfo",
        );
    }

    subscriptions::create_all(op, topology).await?;
    for primary in topology.primaries() {
        failover::spawn_slot_sync(lab, primary);
    }

    for plan in &startup.standbys {
        reset_retry_interval(lab, plan.name.clone());
    }
    if let Some((plan, primary)) = topology.patroni.zip(topology.primary()) {
        boxed(|| takeover::take_over(op, plan, primary)).await?;
    }

    let ms = started.elapsed().as_millis() as u64;

    // The next command may name any node, and needs to know its role.
    let reads = topology
        .nodes
        .iter()
        .map(|plan| async { Some((plan.name.clone(), lab.read_sample(&plan.name).await?)) });
    let samples = join_all(reads).await.into_iter().flatten().collect();
    for plan in &topology.nodes {
        // A standby may have accepted the template's password just before it replayed the change.
        lab.control_connection(&plan.name)?
            .prefer_password(&lab.passwords.control);
        member::spawn_sampler(lab, &plan.name);
    }

    link::clients::update_client_relays(op).await?;
    let direct_links = lab.no_relay_reason().clone();
    Ok(OpOutput::BroughtUp {
        ms,
        postgres: lab.runtime.postgres_version(),
        system_identifier: *first,
        others: others.to_vec(),
        samples,
        platform: Platform {
            direct_links,
            sidecar_reason: lab.runtime.sidecar_reason(),
            ..Platform::default()
        },
    })
}

/// Records the settings of all servers and the regions of nodes and clients.
fn store_settings_and_regions(lab: &Context, topology: &Topology) -> Result<()> {
    // The lab reads the servers' logs, so the language that is set is for sessions only (`Startup`).
    let settings = topology.settings.iter().filter(|(name, _)| *name != conf::LANGUAGE);
    let mut settings = settings
        .map(|(name, value)| Setting::new(name, value))
        .collect::<Result<Vec<_>, _>>()?;

    let has_groups = topology.groups().len() > 1;
    lab.cluster.has_groups.store(has_groups, Ordering::Relaxed);
    lab.cluster
        .has_test_database
        .store(topology.test_database, Ordering::Relaxed);

    if has_groups && !settings.iter().any(|setting| setting.name() == TRACK_COMMIT_TIMESTAMP) {
        // Without it PostgreSQL 18 doesn't see that another origin wrote a row last.
        settings.push(Setting::new(TRACK_COMMIT_TIMESTAMP, "on")?);
    }

    if has_groups && lab.version_at_least(18) && !settings.iter().any(|setting| setting.name() == ORIGINS) {
        settings.push(Setting::new(ORIGINS, MAX_ORIGINS)?);
    }
    if lab.syncs_failover_slots() {
        for name in SLOT_SYNC_SETTINGS {
            settings.push(Setting::new(name, "on")?);
        }
    }

    *lock_ignoring_poison(&lab.cluster.settings) = settings;
    if !topology.archive.is_off() {
        archive::set_lab_mode(lab, topology.archive)?;
    }

    lab.network_conditions().regions = Regions::from_topology(topology);
    Ok(())
}

async fn prepare_templates(lab: &Arc<Context>, topology: &Topology) -> Result<()> {
    let (progress, mut phases) = mpsc::unbounded_channel();
    let listener = Arc::clone(lab);
    let showing = tokio::spawn(async move {
        while let Some(text) = phases.recv().await {
            listener.send_to_model(Event::Phase(None, text)).await;
        }
    });

    let templates: Vec<TemplateSpec> = if topology.test_database {
        vec![conf::test_template_spec(&lab.key)]
    } else {
        (0..topology.groups().len())
            .map(|group| conf::template_spec(&lab.key, group))
            .collect()
    };

    let done = lab.runtime.prepare_templates(&templates, &progress).await;
    showing.abort();
    Ok(done?)
}

/// Bring-up is over: the standby no longer needs to retry every 20 ms. Nothing waits for this change.
fn reset_retry_interval(lab: &Context, name: NodeName) {
    let Ok(control) = lab.control_connection(&name) else {
        return;
    };
    tokio::spawn(async move {
        if let Err(why) = control.alter_system(standby::RETRY_INTERVAL, None).await {
            tracing::warn!(%name, %why, "wal_retrieve_retry_interval stays short");
        }
    });
}

/// Waits until all other nodes have replayed what the primary has written so far. Fails after two minutes.
pub async fn wait_for_standbys_to_replay(lab: &Context, primary: &NodeName) -> Result<()> {
    let written: String = lab
        .control_connection(primary)?
        .with_long_timeout()
        .query_value(application::WAL_POSITION)
        .await?;
    let has_replayed = application::has_replayed(&written);

    for name in lab.node_names().iter().filter(|name| *name != primary) {
        let control = lab.control_connection(name)?.with_long_timeout();
        if !poll_until_true(REPLAY_TIMEOUT, POLL_INTERVAL, || control.has_row(&has_replayed)).await? {
            let limit = REPLAY_TIMEOUT.as_secs();
            return Err(Failure::Other(format!(
                "{name} did not replay {primary}'s WAL within {limit} s"
            )));
        }
    }
    Ok(())
}

pub(crate) async fn reset_cluster(op: &Operation, topology: &Topology) -> ActionResult {
    let lab = &op.lab;
    // This waits for a running experiment, which would otherwise go on with the new nodes.
    drop(lab.baseline.lock().await);

    lab.stop_writers().await;
    consoles::close_all_sessions(lab);
    lab.remove_patroni().await?;
    let names = lab.node_names();
    for handle in std::mem::take(&mut *lab.nodes()).into_values() {
        handle.sampler_token.cancel();
    }

    link::remove_all_links(lab);
    lab.clients.configs.lock().await.clear();
    // The changes of a cancelled comparison go away with the nodes, and mustn't be reverted on the new ones.
    lock_ignoring_poison(&lab.comparison).take();
    lab.subscriptions.forget_pending_changes();
    lab.runtime.destroy_nodes().await?;
    archive::store::empty(lab).await?;
    for name in &names {
        op.steps
            .record_container_command(name, "rm -f -v", "stopped and its directory removed");
    }

    let done = bring_up_cluster(op, topology).await;
    lab.start_writers(topology.groups().len())?;
    done
}

/// Reads the rows of every node, for the verdict.
pub(crate) async fn read_rows_for_verification(op: &Operation, nodes: &[NodeName]) -> ActionResult {
    op.steps.record_note(
        "every node: the rows of replab.writes as unbroken runs; its system_identifier and the marker row",
    );
    let readings = join_all(nodes.iter().map(|node| read_writes_of_node(&op.lab, node))).await;

    let mut written = BTreeMap::new();
    let mut deleted = BTreeMap::new();
    for (node, reading) in nodes.iter().zip(&readings) {
        if reading.rows().is_none() {
            continue;
        }

        let control = op.lab.control_connection(node)?;
        if let Ok(changes) = control.changes_per_writer().await {
            written.insert(node.clone(), changes);
        }
        if let Ok(rows @ 1..) = control.query_value::<u64>(replab_pg::sql::DELETED_WRITES).await {
            deleted.insert(node.clone(), rows);
        }
    }

    Ok(OpOutput::Verified(ClusterReading {
        nodes: nodes.iter().cloned().zip(readings).collect(),
        written,
        deleted,
    }))
}

async fn read_writes_of_node(lab: &Context, node: &NodeName) -> NodeReading {
    let control = match lab.control_connection(node) {
        Ok(control) => control,
        Err(why) => return NodeReading::Unreadable(why.to_string()),
    };

    let reading = control.read_visible_writes().await;
    reading.unwrap_or_else(|why| NodeReading::Unreadable(why.to_string()))
}

/// Removes everything of the lab, when it closes.
pub async fn tear_down_lab(lab: &Arc<Context>) -> Result<()> {
    lab.shutdown.cancel();
    lab.stop_writers().await;
    lab.links().clear();
    lock_ignoring_poison(&lab.patroni).take();
    Ok(lab.runtime.destroy_all().await?)
}
