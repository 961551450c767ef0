//! The links between nodes: one relay for each pair of ends, or none where containers can't reach this
//! host. The faults of all links are kept here, so that a new relay has those of its pair from the start.

pub mod clients;
pub mod endpoints;
pub mod firewall_check;
mod relay;
mod shell_commands;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::join_all;

use crate::drive::{ActionResult, Context, Failure, Operation, Result};
use crate::model::lab::messages::{Msg, OpOutput};
use crate::model::network::links::{DirectionFaults, LinkEnd, LinkFaultKind, Links, Traffic};
use crate::model::nodes::sample::Observation;
use crate::model::{ExactStep, NodeName, locked};
use crate::observe::{every, tick};
use crate::pg::conf::{self, Upstream};
use crate::pg::control::Control;
use crate::pg::sql;
use crate::relay::{DialTarget, RelayFaults, RelaySite};
use crate::runtime::Nodes;
use endpoints::Endpoints;

pub use relay::{Link, LinkEnds, NetworkConditions};

const TRAFFIC_REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// All links of a lab.
#[derive(Debug, Default)]
pub struct Network {
    /// One per standby and upstream, and one per node whose link to the clients is slow or has a fault.
    links: Mutex<BTreeMap<LinkEnds, Arc<Link>>>,
    /// Node addresses for external applications; created on first request.
    endpoints: Mutex<Endpoints>,
    /// Held while a node's address is asked for and passed to the relays, so that the latest answer wins.
    dialling: tokio::sync::Mutex<()>,
    conditions: Mutex<NetworkConditions>,
    /// Why standbys connect without relays, if so; known after bring-up.
    direct: Mutex<Option<String>>,
}

impl<R: Nodes> Context<R> {
    pub(super) fn links(&self) -> MutexGuard<'_, BTreeMap<LinkEnds, Arc<Link>>> {
        locked(&self.network.links)
    }

    pub(super) fn conditions(&self) -> MutexGuard<'_, NetworkConditions> {
        locked(&self.network.conditions)
    }

    /// Why links have no relays, if so.
    pub(super) fn direct(&self) -> MutexGuard<'_, Option<String>> {
        locked(&self.network.direct)
    }
}

fn pair(standby: &NodeName, upstream: &NodeName) -> LinkEnds {
    (standby.clone().into(), upstream.clone().into())
}

/// The ends of the clients' link to a node.
pub fn clients_to(node: &NodeName) -> LinkEnds {
    (LinkEnd::Client, node.clone().into())
}

fn between(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName) -> Option<Arc<Link>> {
    lab.links().get(&pair(standby, upstream)).cloned()
}

/// How `standby` connects to `upstream`, which may run already.
pub async fn open(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName) -> Result<Upstream> {
    let from = prepare(lab, standby, upstream).await?;
    if lab.direct().is_none() && lab.runtime.peer_address(upstream).await.is_ok() {
        dial(lab, upstream).await?;
    }
    Ok(from)
}

/// How `standby` will connect to `upstream`: directly, or through a relay, created here if missing. A new relay lets nothing through before [`dial`].
pub async fn prepare(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName) -> Result<Upstream> {
    if lab.direct().is_none() {
        match lab.runtime.relay_host().await {
            Ok((site, host)) => {
                return Ok(Upstream::with_slot(host, relay_port(lab, pair(standby, upstream), site)?, standby));
            }
            Err(why) => *lab.direct() = Some(why.to_string()),
        }
    }
    let (host, port) = lab.runtime.direct_address(upstream).await?;
    Ok(Upstream::with_slot(host, port, standby))
}

/// The port of a pair's relay, which is started if missing.
fn relay_port(lab: &Context<impl Nodes>, pair: LinkEnds, site: RelaySite) -> Result<u16> {
    let (conditions, mut links) = (lab.conditions(), lab.links());
    if !links.contains_key(&pair) {
        let link = Link::start(site)?;
        link.apply(&pair, &conditions);
        links.insert(pair.clone(), Arc::new(link));
    }
    Ok(links[&pair].relay.port())
}

/// Whether a running standby tries to connect to its relay and never arrives there: then it can't reach this host. From now on relays run
/// in a container on the nodes' network; where that fails, links are direct, beginning with this standby's. `probe` asks the standby.
pub async fn avoid_firewall(
    lab: &Context<impl Nodes>,
    probe: &Control,
    standby: &NodeName,
    upstream: &NodeName,
) -> Result<bool> {
    // A relay on the nodes' network can't be moved nearer: then the standby's log has the details.
    let Some(link) = between(lab, standby, upstream).filter(|link| link.relay.helper().is_none()) else {
        return Ok(false);
    };
    let port = link.relay.port();
    // A connection may have come while the standby was asked.
    if !probe.has_row(&sql::connecting_to(port)).await.unwrap_or(false) || link.relay.stats().opened > 0 {
        return Ok(false);
    }
    let host = lab.runtime.relay_host().await.map_or_else(|why| why.to_string(), |(_, host)| host);
    let allow = lab.runtime.firewall_command().map_or(String::new(), |command| format!(" ({command})"));
    let why = format!("no connection of {standby} reaches this host at {host} port {port}");
    if let Err(refusal) = lab.runtime.move_relays(&why).await {
        *lab.direct() = Some(format!(
            "{why}; a firewall probably drops them. A relay sidecar can't be used either: {}. Allow TCP \
             from the lab's network to this host{allow}, then `reset`",
            refusal.why
        ));
    }
    remove(lab, standby, upstream);
    let conninfo = conf::primary_conninfo(standby, &open(lab, standby, upstream).await?, &lab.passfile(standby));
    probe.alter_system("primary_conninfo", Some(&conninfo)).await?;
    Ok(true)
}

/// How often a standby has connected to its relay; None where their link has a fault, or where no firewall can interfere.
pub fn connection_count(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName) -> Option<u64> {
    lab.runtime.firewall_command()?;
    let (from, to) = pair(standby, upstream);
    let has_fault = lab.conditions().faults.has_fault(&from, &to);
    Some(between(lab, standby, upstream).filter(|_| !has_fault)?.relay.stats().opened)
}

/// Why a standby doesn't reach its relay; None if it has connected since `then`, an earlier result of [`connection_count`].
pub fn blocked(
    lab: &Context<impl Nodes>,
    standby: &NodeName,
    upstream: &NodeName,
    then: Option<u64>,
) -> Option<Failure> {
    let connected = connection_count(lab, standby, upstream)? > then?;
    let command = lab.runtime.firewall_command()?;
    (!connected).then(|| Failure(firewall_hint(standby, upstream, command)))
}

fn firewall_hint(standby: &NodeName, upstream: &NodeName, command: &str) -> String {
    format!(
        "no connection of {standby} has reached this host, though nothing is wrong with its link to {upstream}; a firewall \
         probably drops them: allow them ({command}), or `reset`"
    )
}

/// Gives the relays the address of a node that was started.
pub async fn dial(lab: &Context<impl Nodes>, upstream: &NodeName) -> Result<()> {
    if !lab.links().keys().any(|(_, to)| to.node() == Some(upstream)) && !lab.has_endpoints_to(upstream) {
        return Ok(());
    }
    let _guard = lab.network.dialling.lock().await;
    let address = lab.runtime.peer_address(upstream).await?;
    for_links_to(lab, upstream, |link| link.dial(address.clone()));
    Ok(())
}

/// A node has ended or started, perhaps without the lab: relays that had its address get the current one.
/// While it is down they get none, because an engine gives its address to the next container that starts.
pub async fn redial(lab: &Context<impl Nodes>, upstream: &NodeName) {
    // Startup is latency-sensitive, and engine calls are slow.
    let is_dialled = lab.links().iter().any(|((_, to), link)| to.node() == Some(upstream) && link.is_dialled());
    if !is_dialled && !lab.has_endpoints_to(upstream) {
        return;
    }
    let _guard = lab.network.dialling.lock().await;
    let Some(address) = current_address(lab, upstream).await else { return };
    if address == DialTarget::Down {
        on_node_stopped(lab, upstream);
    }
    for_links_to(lab, upstream, |link| link.redial(address.clone()));
}

/// Where relays find a node: nowhere while it is down. None if the engine doesn't answer: the node may still run, so its links stay as they are.
async fn current_address(lab: &Context<impl Nodes>, node: &NodeName) -> Option<DialTarget> {
    match lab.runtime.peer_address(node).await {
        Ok(address) => Some(address),
        Err(_) => lab.runtime.is_up(node).await.is_ok().then_some(DialTarget::Down),
    }
}

/// A server has ended: what it had sent, and relays still hold, is lost with it.
pub fn on_node_stopped(lab: &Context<impl Nodes>, node: &NodeName) {
    for ((from, to), link) in lab.links().iter() {
        if [from.node(), to.node()].contains(&Some(node)) {
            link.relay.hang_up();
        }
    }
    lab.for_endpoints_to(node, |link| link.relay.hang_up());
}

/// Notifies the relays that a started node now responds.
pub fn on_node_ready(lab: &Context<impl Nodes>, upstream: &NodeName) {
    for_links_to(lab, upstream, |link| link.relay.notify_upstream_ready());
}

fn for_links_to(lab: &Context<impl Nodes>, upstream: &NodeName, apply: impl Fn(&Link)) {
    for ((_, to), link) in lab.links().iter() {
        if to.node() == Some(upstream) {
            apply(link);
        }
    }
    lab.for_endpoints_to(upstream, apply);
}

/// Replaces the active faults; does nothing if a later action has already set others.
pub async fn set_faults(op: &Operation<impl Nodes>, faults: &Links) -> ActionResult {
    {
        let mut conditions = op.lab.conditions();
        if conditions.set_by.is_some_and(|last| last > op.id) {
            return Ok(OpOutput::Plain);
        }
        conditions.set_by = Some(op.id);
        let before = std::mem::replace(&mut conditions.faults, faults.clone());
        for (pair, link) in op.lab.links().iter() {
            if link.apply(pair, &conditions) {
                op.steps.note(format!("relay {} to {}: {}", pair.0, pair.1, describe_faults(pair, faults)));
                for command in shell_commands::commands(pair, &before, faults) {
                    op.steps.push(ExactStep::RealWorld(command));
                }
            }
        }
    }
    wait_until_applied(op).await
}

/// Returns when every relay has applied its latest faults (relays in a container do that a moment later), and the clients have theirs.
pub async fn wait_until_applied(op: &Operation<impl Nodes>) -> ActionResult {
    let links: Vec<Arc<Link>> = op.lab.links().values().cloned().collect();
    join_all(links.iter().map(|link| link.relay.sync())).await;
    clients::reroute(op).await?;
    Ok(OpOutput::Plain)
}

/// Temporarily blocks all traffic between two nodes, or restores their configured faults.
pub async fn hold(lab: &Context<impl Nodes>, [a, b]: &[NodeName; 2], held: bool) {
    let cut = |lane| DirectionFaults { cut: true, ..lane };
    for link in [restore(lab, a, b), restore(lab, b, a)].into_iter().flatten() {
        if held {
            let faults = link.relay.faults();
            link.relay.set(RelayFaults { up: cut(faults.up), down: cut(faults.down) });
        }
        link.relay.sync().await;
    }
}

/// Simulates power loss on the upstream: connections close, in-flight data is lost and new connections are refused. `severed = false` reverts it.
pub fn sever(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName, severed: bool) {
    if let Some(link) = restore(lab, standby, upstream).filter(|_| severed) {
        let faults = link.relay.faults();
        link.relay.set(RelayFaults { up: DirectionFaults { refuse: true, ..faults.up }, ..faults });
    }
}

/// Restores a link's configured faults and returns it.
fn restore(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName) -> Option<Arc<Link>> {
    let link = between(lab, standby, upstream)?;
    link.apply(&pair(standby, upstream), &lab.conditions());
    Some(link)
}

/// How many bytes have passed between a standby and its upstream; None without a relay.
pub fn bytes_transferred(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName) -> Option<u64> {
    let reading = between(lab, standby, upstream)?.relay.stats();
    Some(reading.up.bytes + reading.down.bytes)
}

pub fn describe_faults((from, to): &LinkEnds, faults: &Links) -> String {
    let one = |a: &LinkEnd, b: &LinkEnd| {
        let kinds: Vec<String> = faults.direction_faults(a, b).kinds().map(LinkFaultKind::word).collect();
        (!kinds.is_empty()).then(|| format!("{a} to {b} {}", kinds.join(", ")))
    };
    let both: Vec<String> = [one(from, to), one(to, from)].into_iter().flatten().collect();
    if both.is_empty() { "carries everything".to_owned() } else { both.join("; ") }
}

/// Reports the relays' traffic until the lab ends.
pub fn spawn_traffic_reporter<R: Nodes>(lab: &Arc<Context<R>>) {
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        let (mut clock, mut last) = (every(TRAFFIC_REPORT_INTERVAL), Vec::new());
        while tick(&mut clock, &lab.shutdown).await {
            let mut now: Vec<Traffic> = lab.links().iter().map(|(pair, link)| link.traffic(pair.clone())).collect();
            now.extend(lab.application_traffic());
            if now != last {
                last.clone_from(&now);
                lab.notify(Msg::Observed(Observation::Traffic(now))).await;
            }
        }
    });
}

/// Removes all relays and faults, for a reset.
pub fn clear(lab: &Context<impl Nodes>) {
    lab.conditions().faults = Links::default();
    *lab.direct() = None;
    lab.links().clear();
}

/// Removes the relays and faults of a node that is gone.
pub fn forget(lab: &Context<impl Nodes>, node: &NodeName) {
    let mut conditions = lab.conditions();
    conditions.faults.forget(node);
    conditions.regions.forget(node);
    lab.links().retain(|(from, to), _| from.node() != Some(node) && to.node() != Some(node));
}

pub fn remove(lab: &Context<impl Nodes>, standby: &NodeName, upstream: &NodeName) {
    lab.links().remove(&pair(standby, upstream));
}
