//! What makes a node a standby: its files, its slot, and the wait until it streams.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::{Context, Failure, Handle, Steps, link};
use crate::model::NodeName;
use crate::pg::conf::{self, PASSFILE, Setting, Upstream};
use crate::pg::control::Control;
use crate::pg::secret::Secret;
use crate::pg::sql;
use crate::runtime::{Job, NodeFile, Nodes, Place, Power, Provision};

pub(crate) const UPSTREAM: &str = "primary_conninfo";

pub(crate) const STREAM_LIMIT: Duration = Duration::from_secs(30);

/// PostgreSQL doesn't report when a standby streams: its upstream is asked this often.
pub(crate) const ASK_EVERY: Duration = Duration::from_millis(5);

/// If a new standby accepts no connections for so long, a transaction may be the cause. After [`CLOSED_LIMIT`] the lab gives up.
const CLOSED: Duration = Duration::from_secs(5);
const CLOSED_LIMIT: Duration = Duration::from_secs(50);

/// Returns when a new standby has accepted no connections for long, because of an open transaction on its upstream: with many subtransactions
/// it can't tell which rows are visible before that has ended (manual 26.4.2). Reports such a transaction early; without one it never returns.
pub(crate) async fn stays_closed<R: Nodes>(lab: &Arc<Context<R>>, name: &NodeName, upstream: &NodeName) -> Failure {
    let began = Instant::now();
    loop {
        sleep(CLOSED).await;
        let Ok(control) = lab.control(upstream) else { continue };
        let Ok(writer) = control.value::<String>(sql::OPEN_WRITER).await else { continue };
        let why = format!("{name} lets nobody in before a transaction on {upstream} has ended: {writer}");
        if began.elapsed() >= CLOSED_LIMIT {
            return Failure(why);
        }
        lab.phase(Some(name), &why).await;
    }
}

/// While starting, a standby that finds its upstream not ready tries again after this long (facts, "Speed").
pub(crate) const EAGER: &str = "20ms";

/// Starts a node, and doesn't wait until it answers.
pub(crate) async fn launch<R: Power>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    upstream: Option<&NodeName>,
    keys: Vec<Secret>,
) -> Result<Control, Failure> {
    lab.name_slot(node.as_str());
    lab.runtime.start(node).await?;
    let address = lab.runtime.control_address(node).await?;
    let control = Control::new(address, keys);
    let handle = Handle { control: control.clone(), watched: lab.end.child_token(), upstream: upstream.cloned() };
    if let Some(old) = lab.nodes().insert(node.clone(), handle) {
        old.watched.cancel();
    }
    Ok(control)
}

pub(crate) fn standby_files<R: Nodes>(
    lab: &Context<R>,
    node: &NodeName,
    from: &Upstream,
    own: &[Setting],
) -> Result<Vec<NodeFile>, Failure> {
    let passfile = lab.runtime.path(node, &Place::Private(PASSFILE.to_owned()));
    let eager = Setting::new("wal_retrieve_retry_interval", EAGER).map_err(|e| Failure(e.to_string()))?;
    let own: Vec<Setting> = lab.hold_copying(node, own.to_vec()).into_iter().chain([eager]).collect();
    Ok(conf::standby_files(node, from, &passfile, &lab.passwords, &lab.settings(), &own))
}

pub(crate) fn late(standby: &str, upstream: &NodeName, limit: Duration) -> Failure {
    Failure(format!("{standby} does not stream from {upstream} after {} s; its log says why", limit.as_secs()))
}

pub(crate) async fn run_job<R: Provision>(lab: &Arc<Context<R>>, name: &NodeName, job: &Job) -> Result<(), Failure> {
    let done = lab.runtime.run(name, job).await?;
    if done.code == Some(0) {
        return Ok(());
    }
    let last: Vec<&str> = done.output.lines().rev().take(3).collect();
    Err(Failure(format!("{}: {}", job.program, last.into_iter().rev().collect::<Vec<_>>().join(" "))))
}

/// Drops a slot, once its WAL sender has ended (55006 until then): that takes moments when the node is gone.
/// A subscriber connects again and again until it knows the new primary, so its connection is ended here.
pub(crate) async fn drop_slot(control: &Control, slot: &str) -> Result<(), Failure> {
    let end = Instant::now() + Duration::from_secs(5);
    loop {
        match control.execute(&sql::drop_slot(slot)).await {
            Err(error) if error.code() == Some("55006") && Instant::now() < end => {
                tokio::time::sleep(ASK_EVERY).await;
                control.execute(&sql::free_slot(slot)).await?;
            }
            done => return Ok(done?),
        }
    }
}

pub(crate) async fn until_followed<R: Nodes>(
    lab: &Arc<Context<R>>,
    standby: &NodeName,
    upstream: &NodeName,
    limit: Duration,
) -> Result<(), Failure> {
    let control = lab.control(upstream)?;
    let end = Instant::now() + limit;
    let came = link::arrivals(lab, standby, upstream);
    loop {
        if control.texts(sql::STREAMING).await?.iter().any(|name| name == standby.as_str()) {
            return Ok(());
        }
        if Instant::now() >= end {
            let late = late(standby.as_str(), upstream, limit);
            let why = link::kept_away(lab, standby, upstream, came);
            return Err(why.map_or(late, Failure));
        }
        sleep(ASK_EVERY).await;
    }
}

/// Points a standby to an upstream; gives its `primary_conninfo`. `primary_slot_name` never changes: the slot has one name on every upstream.
pub(crate) async fn point<R: Nodes>(lab: &Context<R>, standby: &NodeName, from: &Upstream) -> Result<String, Failure> {
    let passfile = lab.runtime.path(standby, &Place::Private(PASSFILE.to_owned()));
    let conninfo = conf::primary_conninfo(standby, from, &passfile);
    lab.control(standby)?.alter_system(UPSTREAM, Some(&conninfo)).await?;
    Ok(conninfo)
}

/// Drops a standby's slot on its old upstream, which would keep WAL for it. If that server is down, the slot goes when it comes back as a standby.
pub(crate) async fn forsake<R: Nodes>(lab: &Arc<Context<R>>, standby: &NodeName, old: &NodeName, steps: &mut Steps) {
    link::drop_link(lab, standby, old);
    let Ok(control) = lab.control(old) else { return };
    steps.sql(old, sql::drop_slot(standby.as_str()));
    if let Err(Failure(why)) = drop_slot(&control, standby.as_str()).await {
        steps.note(format!("{old} keeps the slot {standby}: {why}"));
    }
}
