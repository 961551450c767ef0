//! Moves the role of the primary: failover and switchover. The model has decided; the order of the steps here loses no writes and no time.

pub mod poll_standbys;
pub mod promotion;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::drive::handover::promotion::{Telling, back_to};
use crate::drive::member::rejoin;
use crate::drive::member::standby::{self, until_followed};
use crate::drive::subscriptions::failover;
use crate::drive::{Context, Done, Failure, Steps, link, node};
use crate::model::lab::messages::{Happened, Reached, Taken};
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{Lsn, NodeName};
use crate::observe::probe;
use crate::pg::conf;
use crate::pg::control::Control;
use crate::runtime::{Nodes, Power, Runtime};

const ASK_EVERY: Duration = Duration::from_millis(1);
/// A standby that doesn't follow the new primary within this is reported.
const FOLLOW_LIMIT: Duration = Duration::from_secs(5);
/// Once the old primary has stopped, its standby has everything in moments.
const LEVEL_LIMIT: Duration = Duration::from_secs(10);

/// Runs a probe for every node of the lab, also for nodes that are added later, until `stop`.
pub async fn probe_all<R: Nodes>(lab: Arc<Context<R>>, every: Duration, stop: CancellationToken) {
    let mut probes: BTreeMap<NodeName, CancellationToken> = BTreeMap::new();
    loop {
        let names: Vec<NodeName> = lab.nodes().keys().cloned().collect();
        probes.retain(|name, token| {
            names.contains(name) || {
                token.cancel();
                false
            }
        });
        for name in names {
            probes.entry(name.clone()).or_insert_with(|| {
                let token = stop.child_token();
                let (shared, node) = (Arc::clone(&lab), name.clone());
                let address = move || {
                    let (lab, node) = (Arc::clone(&shared), node.clone());
                    async move { lab.client_address(&node).await.ok() }
                };
                let key = lab.passwords.control.clone();
                tokio::spawn(probe::probe(name, every, key, address, lab.out.clone(), token.clone()));
                token
            });
        }
        tokio::select! {
            () = sleep(every) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// Promotes the elected standby, and makes the others follow it.
pub async fn take_over<R: Power>(
    telling: &Telling<'_, R>,
    node: &NodeName,
    rule: Option<&SyncRule>,
    followers: &[NodeName],
    steps: &mut Steps,
) -> Done {
    let lab = telling.lab;
    // The links to the new primary are made during the promotion, so that nothing else is waited for.
    let routes = join_all(followers.iter().map(|f| link::link(lab, f, node)));
    let (routes, control) = tokio::join!(routes, telling.promote(node, rule, followers, steps));
    let control = control?;
    let repointed = join_all(
        followers.iter().zip(routes).map(|(f, route)| async { (f.clone(), repoint(lab, f, node, route).await) }),
    );
    let repointed = repointed.await;
    let (followed, missed) = split_followers(repointed, steps);
    telling.followed(&followed, &missed).await;
    handed_over(lab, node, &control, followed, missed).await
}

async fn handed_over<R: Nodes>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    control: &Control,
    followed: Vec<NodeName>,
    missed: Vec<(NodeName, String)>,
) -> Done {
    let sample = control.sample().await?;
    let fork = control.fork_point(sample.timeline).await.ok().flatten();
    lab.look(node).await;
    let names = sample.settings.synchronous_standby_names;
    Ok(Happened::HandedOver(Taken { timeline: sample.timeline, fork, names, missed, followed }))
}

/// A standby, and the `primary_conninfo` that it got by SQL (None: in its files), or why it doesn't follow.
type Told = (NodeName, Result<Option<String>, Failure>);

fn split_followers(repointed: Vec<Told>, steps: &mut Steps) -> (Vec<NodeName>, Vec<(NodeName, String)>) {
    let (mut followed, mut missed) = (Vec::new(), Vec::new());
    for (follower, done) in repointed {
        match done {
            Ok(conninfo) => {
                if conninfo.is_some() {
                    steps.setting(&follower, standby::UPSTREAM, conninfo.as_deref());
                }
                followed.push(follower);
            }
            Err(Failure(why)) => missed.push((follower, why)),
        }
    }
    (followed, missed)
}

/// Points a standby to its new upstream, and waits until it streams; gives its `primary_conninfo`.
async fn repoint<R: Nodes>(
    lab: &Arc<Context<R>>,
    standby: &NodeName,
    upstream: &NodeName,
    route: Result<conf::Upstream, Failure>,
) -> Result<Option<String>, Failure> {
    let conninfo = standby::point(lab, standby, &route?).await?;
    let old = lab.nodes().get_mut(standby).and_then(|h| h.upstream.replace(upstream.clone()));
    if let Some(old) = old.filter(|o| o != upstream) {
        link::drop_link(lab, standby, &old);
    }
    until_followed(lab, standby, upstream, FOLLOW_LIMIT).await?;
    Ok(Some(conninfo))
}

/// A planned change of primary: stops the old one, promotes the standby once it has replayed all, and makes the old one follow, without a rewind.
pub async fn switch_over<R: Runtime>(
    telling: &Telling<'_, R>,
    old: &NodeName,
    node: &NodeName,
    (rule, followers): (Option<&SyncRule>, &[NodeName]),
    steps: &mut Steps,
) -> Done {
    let lab = telling.lab;
    node::stop(lab, old, steps).await?;
    telling.reached(Reached::Stopped).await;
    if let Err(failure) = until_caught_up(lab, old, node, steps).await {
        return Err(back_to(lab, old, failure, steps).await);
    }
    telling.reached(Reached::Chosen(node.clone())).await;
    let all: Vec<NodeName> = followers.iter().chain([old]).cloned().collect();
    let routes = join_all(followers.iter().map(|f| link::link(lab, f, node)));
    let (routes, control) = tokio::join!(routes, telling.promote(node, rule, &all, steps));
    let control = match control {
        Ok(control) => control,
        Err(failure) => return Err(telling.half_way(old, node, failure, steps).await),
    };
    let repointed = join_all(
        followers.iter().zip(routes).map(|(f, route)| async { (f.clone(), repoint(lab, f, node, route).await) }),
    );
    let back = async {
        failover::lead_away(lab, old, node).await;
        rejoin::follow_straight(lab, old, node).await
    };
    let (mut repointed, back) = tokio::join!(repointed, back);
    repointed.push((old.clone(), back.map(|()| None)));
    steps.note(format!("{old}: standby.signal, primary_conninfo to {node}; started"));
    let (followed, missed) = split_followers(repointed, steps);
    telling.followed(&followed, &missed).await;
    failover::ripen(lab, node);
    handed_over(lab, node, &control, followed, missed).await
}

/// Waits until the standby has replayed the stopped primary's last record, which that one's control file names.
async fn until_caught_up<R: Runtime>(
    lab: &Arc<Context<R>>,
    old: &NodeName,
    node: &NodeName,
    steps: &mut Steps,
) -> Result<(), Failure> {
    let end = shutdown_record(lab, old).await?;
    steps.note(format!("{old}: pg_controldata: its last record, the shutdown checkpoint, is at {end}"));
    let control = lab.control(node)?;
    let limit = Instant::now() + LEVEL_LIMIT;
    loop {
        let sample = control.sample().await?;
        if sample.replayed.is_some_and(|at| at > end) {
            steps.note(format!("{node}: replayed up to {}, by its own word", sample.replayed.unwrap_or_default()));
            return Ok(());
        }
        if Instant::now() >= limit {
            let has = sample.replayed.unwrap_or_default();
            return Err(Failure(format!("{node} has replayed up to {has} only; {old}'s last record is at {end}")));
        }
        sleep(ASK_EVERY * 2).await;
    }
}

async fn shutdown_record<R: Runtime>(lab: &Arc<Context<R>>, old: &NodeName) -> Result<Lsn, Failure> {
    let job = lab.runtime.run(old, &conf::control_data_job()).await?;
    match conf::read_control_data(&job.output) {
        Some((true, at)) => Ok(at),
        Some((false, _)) => Err(Failure(format!("{old} was not shut down cleanly"))),
        None => Err(Failure(format!("{old}'s control file can't be read"))),
    }
}
