//! Changes who belongs to the cluster: a standby from a base backup, a fresh server, another upstream, removal.

pub mod rejoin;
mod slots;
pub mod standby;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::drive::member::standby::{
    STREAM_LIMIT, UPSTREAM, drop_slot, forsake, launch, point, run_job, standby_files,
};
use crate::drive::subscriptions::failover;
use crate::drive::{Context, Done, Failure, Steps, link, node};
use crate::model::NodeName;
use crate::model::lab::messages::Happened;
use crate::observe;
use crate::pg::control::Control;
use crate::pg::secret::Secret;
use crate::pg::{conf, sql};
use crate::runtime::{Nodes, Origin, Runtime};

/// Starts a node, and returns its control connection once it answers. New links to the node stay closed until [`link::dial`].
async fn start<R: Runtime>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    upstream: Option<&NodeName>,
    keys: Vec<Secret>,
) -> Result<Control, Failure> {
    let control = launch(lab, node, upstream, keys).await?;
    node::ready(lab, node, &control).await?;
    Ok(control)
}

pub(super) fn watch<R: Runtime>(lab: &Arc<Context<R>>, node: &NodeName) {
    if let Some(handle) = lab.nodes().get(node) {
        let subscribes = lab.groups.load(Ordering::Relaxed) > 1;
        observe::watch(node.clone(), handle.control.clone(), subscribes, lab.out.clone(), handle.watched.clone());
    }
}

pub async fn add<R: Runtime>(lab: &Arc<Context<R>>, name: &NodeName, upstream: &NodeName, steps: &mut Steps) -> Done {
    lab.control(upstream)?;
    link::join(lab, name, upstream);
    lab.execute(upstream, &sql::create_slots(&[name.as_str()]), steps).await?;
    let made = make_standby(lab, name, upstream, steps).await;
    if made.is_err() {
        undo_add(lab, name, Some(upstream)).await;
    }
    made?;
    lab.reroute_clients(steps).await?;
    lab.look_around().await;
    Ok(Happened::Plain)
}

async fn make_standby<R: Runtime>(
    lab: &Arc<Context<R>>,
    name: &NodeName,
    upstream: &NodeName,
    steps: &mut Steps,
) -> Result<(), Failure> {
    lab.phase(Some(name), "pg_basebackup").await;
    lab.runtime.create(name, Origin::Empty, &[conf::passfile(&lab.passwords.replication)]).await?;
    let from = link::link(lab, name, upstream).await?;
    let job = conf::base_backup_job(&from);
    steps.program(name, &job);
    let came = link::arrivals(lab, name, upstream);
    run_job(lab, name, &job)
        .await
        .map_err(|failure| link::kept_away(lab, name, upstream, came).map_or(failure, Failure))?;
    let needed = lab.control(upstream)?.altered_limits().await?;
    let files = standby_files(lab, name, &from, &needed)?;
    steps.files(name, &files);
    lab.runtime.put(name, &files).await?;
    lab.phase(Some(name), "starting").await;
    let started = tokio::select! {
        started = start(lab, name, Some(upstream), lab.keys()) => started,
        why = standby::stays_closed(lab, name, upstream) => Err(why),
    };
    let control = started?;
    watch(lab, name);
    link::dial(lab, name).await?;
    standby::until_followed(lab, name, upstream, STREAM_LIMIT).await?;
    failover::ripen(lab, upstream);
    control.alter_system("wal_retrieve_retry_interval", None).await?;
    Ok(())
}

pub async fn add_fresh<R: Runtime>(lab: &Arc<Context<R>>, name: &NodeName, steps: &mut Steps) -> Done {
    let made = make_fresh(lab, name, steps).await;
    if made.is_err() {
        undo_add(lab, name, None).await;
    }
    made?;
    lab.look_around().await;
    Ok(Happened::Plain)
}

async fn make_fresh<R: Runtime>(lab: &Arc<Context<R>>, name: &NodeName, steps: &mut Steps) -> Result<(), Failure> {
    lab.phase(Some(name), "initdb").await;
    lab.runtime.create(name, Origin::Empty, &[conf::superuser_file(&lab.passwords)]).await?;
    let job = conf::initdb_job(&lab.key);
    steps.program(name, &job);
    run_job(lab, name, &job).await?;
    lab.runtime.put(name, &conf::fresh_files(name, &lab.passwords, &lab.settings(), &[])).await?;
    lab.phase(Some(name), "starting").await;
    start(lab, name, None, lab.keys()).await?;
    watch(lab, name);
    link::dial(lab, name).await?;
    Ok(())
}

async fn undo_add<R: Runtime>(lab: &Arc<Context<R>>, name: &NodeName, upstream: Option<&NodeName>) {
    if let Err(Failure(why)) = remove_node(lab, name, upstream).await {
        tracing::warn!(%name, %why, "what a failed add left could not be removed");
    }
}

pub async fn remove<R: Runtime>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    upstream: Option<&NodeName>,
    steps: &mut Steps,
) -> Done {
    steps.node(node, "rm -f -v", "stopped and its folder removed");
    if let Some(up) = upstream {
        steps.sql(up, sql::drop_slot(node.as_str()));
    }
    remove_node(lab, node, upstream).await?;
    lab.look_around().await;
    Ok(Happened::Plain)
}

async fn remove_node<R: Runtime>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    upstream: Option<&NodeName>,
) -> Result<(), Failure> {
    if let Some(handle) = lab.nodes().remove(node) {
        handle.watched.cancel();
    }
    lab.runtime.destroy(node).await?;
    link::forget(lab, node);
    if let Some(control) = upstream.and_then(|u| lab.control(u).ok()) {
        drop_slot(&control, node.as_str()).await?;
    }
    Ok(())
}

pub async fn follow<R: Nodes>(
    lab: &Arc<Context<R>>,
    standby: &NodeName,
    upstream: &NodeName,
    steps: &mut Steps,
) -> Done {
    lab.execute(upstream, &sql::create_slots(&[standby.as_str()]), steps).await?;
    let from = link::link(lab, standby, upstream).await?;
    let conninfo = point(lab, standby, &from).await?;
    steps.setting(standby, UPSTREAM, Some(&conninfo));
    let old = lab.nodes().get_mut(standby).and_then(|h| h.upstream.replace(upstream.clone()));
    if let Some(old) = old.filter(|o| o != upstream) {
        forsake(lab, standby, &old, steps).await;
    }
    failover::ripen(lab, upstream);
    lab.look_around().await;
    Ok(Happened::Plain)
}

/// `follow all`.
pub async fn follow_all<R: Nodes>(
    lab: &Arc<Context<R>>,
    standbys: &[NodeName],
    upstream: &NodeName,
    steps: &mut Steps,
) -> Done {
    let mut missed = Vec::new();
    for standby in standbys {
        if let Err(Failure(why)) = follow(lab, standby, upstream, steps).await {
            missed.push((standby.clone(), why));
        }
    }
    Ok(Happened::Followed { missed })
}
