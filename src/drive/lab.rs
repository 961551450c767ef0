//! The lab as a whole: bring-up from the template, reset, the rows for the verdict, the end.

pub mod consoles;
pub mod keep_running;
mod startup;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use futures_util::future::{join_all, try_join, try_join_all};
use tokio::time::Instant;

use crate::drive::lab::startup::Climb;
use crate::drive::subscriptions::{self, failover};
use crate::drive::{Context, Done, Failure, Steps, link, member};
use crate::model::NodeName;
use crate::model::lab::messages::{Happened, Platform};
use crate::model::nodes::limits::ORIGINS;
use crate::model::nodes::topology::{NodePlan, Topology};
use crate::model::work::node_rows::{NodeReading, Reading};
use crate::pg::conf::{self, Setting};
use crate::runtime::{Nodes, Runtime, Template};

/// With this setting a server knows when a row was written, and by which origin (manual 19.6.1).
const TIMES_OF_COMMITS: &str = "track_commit_timestamp";
/// PostgreSQL's default is ten. Other limits are in the template, but versions before 18 don't know this one.
const ORIGINS_ALLOWED: &str = "40";
/// What a standby needs to copy its primary's slots (manual 47.2.3), besides a slot of its own and a database in `primary_conninfo`.
const SYNCED_SLOTS: [&str; 2] = [conf::SYNC_SLOTS, "hot_standby_feedback"];

pub async fn bring_up<R: Runtime>(lab: &Arc<Context<R>>, topology: &Topology, steps: &mut Steps) -> Done {
    lab.rising.store(true, Ordering::Relaxed);
    let done = start_cluster(lab, topology, steps).await;
    lab.rising.store(false, Ordering::Relaxed);
    done
}

async fn start_cluster<R: Runtime>(lab: &Arc<Context<R>>, topology: &Topology, steps: &mut Steps) -> Done {
    // The lab reads the servers' logs, so the language that is set is for sessions only (`Climb`).
    let settings = topology.settings.iter().filter(|(name, _)| *name != conf::LANGUAGE);
    let settings = settings.map(|(name, value)| Setting::new(name, value));
    let mut settings = settings.collect::<Result<Vec<_>, _>>().map_err(|e| Failure(e.to_string()))?;
    let groups = topology.groups();
    let several = groups.len() > 1;
    lab.groups.store(groups.len(), Ordering::Relaxed);
    if several && !settings.iter().any(|s| s.name() == TIMES_OF_COMMITS) {
        // Without it PostgreSQL 18 doesn't see that another origin wrote a row last.
        settings.extend(Setting::new(TIMES_OF_COMMITS, "on"));
    }
    if several && lab.is_since(18) && !settings.iter().any(|s| s.name() == ORIGINS) {
        settings.extend(Setting::new(ORIGINS, ORIGINS_ALLOWED));
    }
    if lab.copies_slots() {
        settings.extend(SYNCED_SLOTS.iter().flat_map(|name| Setting::new(name, "on")));
    }
    *lab.settings.lock().unwrap_or_else(PoisonError::into_inner) = settings;
    link::settle(lab, topology);
    prepare_templates(lab, groups.len()).await?;
    let began = Instant::now();
    let climb = Climb::new(lab, topology)?;
    let standbys = climb.standbys.iter().map(|plan| climb.standby(plan));
    let primaries = topology.nodes.iter().filter(|plan| plan.upstream.is_none()).map(|plan| climb.primary(plan));
    let (identifiers, _) = try_join(try_join_all(primaries), try_join_all(standbys)).await?;
    let Some((first, others)) = identifiers.split_first() else {
        return Err(Failure("the topology has no primary".to_owned()));
    };
    for primary in topology.primaries() {
        steps.node(primary, "run", "postgres on a copy of the template");
    }
    for plan in &climb.standbys {
        steps.node(&plan.name, "run", "postgres on a copy of the template, with standby.signal and primary_conninfo");
    }
    subscriptions::join(lab, topology, steps).await?;
    topology.primaries().for_each(|primary| failover::ripen(lab, primary));
    let ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    reset_retry_interval(lab, &climb.standbys);
    // The next command may name any node, and needs to know its role.
    lab.look_around().await;
    topology.nodes.iter().for_each(|plan| member::watch(lab, &plan.name));
    lab.reroute_clients(steps).await?;
    Ok(Happened::BroughtUp {
        ms,
        postgres: lab.runtime.postgres(),
        system_identifier: *first,
        others: others.to_vec(),
        platform: Platform {
            direct_links: link::direct(lab),
            relays_beside: lab.runtime.beside(),
            no_freezer: lab.runtime.no_freezer(),
        },
    })
}

async fn prepare_templates<R: Runtime>(lab: &Arc<Context<R>>, groups: usize) -> Result<(), Failure> {
    let (progress, mut phases) = tokio::sync::mpsc::unbounded_channel::<String>();
    let telling = {
        let lab = Arc::clone(lab);
        tokio::spawn(async move {
            while let Some(text) = phases.recv().await {
                lab.phase(None, &text).await;
            }
        })
    };
    let templates: Vec<Template> = (0..groups).map(|group| conf::template(&lab.key, group)).collect();
    let done = lab.runtime.prepare(&templates, &progress).await;
    drop(progress);
    telling.abort();
    Ok(done?)
}

/// Bring-up is over: standbys no longer need to retry every 20 ms. Nothing waits for this change.
fn reset_retry_interval<R: Runtime>(lab: &Arc<Context<R>>, standbys: &[&NodePlan]) {
    for plan in standbys {
        let Ok(control) = lab.control(&plan.name) else { continue };
        let name = plan.name.clone();
        tokio::spawn(async move {
            if let Err(why) = control.alter_system("wal_retrieve_retry_interval", None).await {
                tracing::warn!(%name, %why, "wal_retrieve_retry_interval stays short");
            }
        });
    }
}

pub async fn reset<R: Runtime>(lab: &Arc<Context<R>>, topology: &Topology, steps: &mut Steps) -> Done {
    lab.stop_writers().await;
    crate::drive::close_sql(lab);
    let names: Vec<NodeName> = lab.nodes().keys().cloned().collect();
    for handle in std::mem::take(&mut *lab.nodes()).into_values() {
        handle.watched.cancel();
    }
    link::clear(lab).await;
    let gone = join_all(names.iter().map(|name| lab.runtime.destroy(name))).await;
    gone.into_iter().collect::<Result<Vec<()>, _>>()?;
    for name in &names {
        steps.node(name, "rm -f -v", "stopped and its folder removed");
    }
    let done = bring_up(lab, topology, steps).await;
    lab.start_writers(topology.groups().len())?;
    done
}

pub async fn verify<R: Nodes>(lab: &Arc<Context<R>>, nodes: &[NodeName], steps: &mut Steps) -> Done {
    steps.note("every node: the rows of replab.writes as unbroken runs; its system_identifier and the marker row");
    let read = join_all(nodes.iter().map(|node| async {
        let read = async { Ok::<_, Failure>(lab.control(node)?.read_rows().await?) };
        (node.clone(), read.await.unwrap_or_else(|Failure(why)| NodeReading::Unreadable(why)))
    }));
    let read = read.await;
    let mut written = BTreeMap::new();
    for (node, reading) in &read {
        if matches!(reading, NodeReading::Rows { .. })
            && let Ok(own) = lab.control(node)?.written().await
        {
            written.insert(node.clone(), own);
        }
    }
    Ok(Happened::Verified(Reading { nodes: read.into_iter().collect(), written }))
}

/// Removes everything of the lab, when it closes.
pub async fn close<R: Runtime>(lab: &Arc<Context<R>>) -> Result<(), Failure> {
    lab.end.cancel();
    lab.stop_writers().await;
    lab.relays().clear();
    Ok(lab.runtime.destroy_all().await?)
}
