//! The links between nodes: one relay for each pair of ends, or none where containers can't reach this
//! host. The faults of all links are kept here, so that a new relay has those of its pair from the start.

pub(crate) mod clients;
pub(crate) mod endpoints;
pub(crate) mod firewall_check;
mod relay;
mod shell_commands;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use endpoints::Endpoints;
use futures_util::future::join_all;
use replab_data::event::Event;
use replab_data::network::links::{DirectionFaults, LinkEnd, LinkFaultKind, Links, Traffic};
use replab_data::nodes::sample::Observation;
use replab_data::outcome::OpOutput;
use replab_data::{ExactStep, NodeName, lock_ignoring_poison};
use replab_observe::{skipping_interval, tick_unless_stopped};
use replab_pg::conf::{self, Upstream};
use replab_pg::control::Control;
use replab_pg::sql;
use replab_relay::{DialTarget, RelayFaults, RelaySite};

use crate::{ActionResult, Context, Failure, Operation, Result};
pub(crate) use relay::{Link, LinkEnds, NetworkConditions};

const TRAFFIC_REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// All links of a lab.
#[derive(Debug, Default)]
pub(crate) struct Network {
    /// One per standby and upstream, and one per node whose link to the clients is slow or has a fault.
    links: Mutex<BTreeMap<LinkEnds, Arc<Link>>>,
    /// The links whose addresses shells were given. They stay when a standby is repointed.
    of_shells: Mutex<BTreeSet<LinkEnds>>,
    /// Node addresses for external applications; created on first request.
    endpoints: Mutex<Endpoints>,
    /// Held while a node's address is asked for and passed to the relays, so that the latest answer wins.
    dialling: tokio::sync::Mutex<()>,
    conditions: Mutex<NetworkConditions>,
    /// Why standbys connect without relays, if so; known after bring-up.
    direct: Mutex<Option<String>>,
}

impl Context {
    pub(super) fn links(&self) -> MutexGuard<'_, BTreeMap<LinkEnds, Arc<Link>>> {
        lock_ignoring_poison(&self.network.links)
    }

    pub(super) fn network_conditions(&self) -> MutexGuard<'_, NetworkConditions> {
        lock_ignoring_poison(&self.network.conditions)
    }

    /// Why links have no relays, if so.
    pub(super) fn no_relay_reason(&self) -> MutexGuard<'_, Option<String>> {
        lock_ignoring_poison(&self.network.direct)
    }
}

fn replication_link_ends(standby: &NodeName, upstream: &NodeName) -> LinkEnds {
    (standby.clone().into(), upstream.clone().into())
}

/// The ends of the clients' link to a node.
pub(crate) fn client_link_ends(node: &NodeName) -> LinkEnds {
    (LinkEnd::Client, node.clone().into())
}

/// The relay through which a standby reaches this upstream, if it has one.
pub(crate) fn find_link_between(lab: &Context, standby: &NodeName, upstream: &NodeName) -> Option<Arc<Link>> {
    lab.links().get(&replication_link_ends(standby, upstream)).cloned()
}

/// How `standby` connects to `upstream`, which may run already.
pub(crate) async fn open_link_to_upstream(lab: &Context, standby: &NodeName, upstream: &NodeName) -> Result<Upstream> {
    let from = prepare_link_to_upstream(lab, standby, upstream).await?;
    if lab.no_relay_reason().is_none() && lab.runtime.relay_dial_target(upstream).await.is_ok() {
        point_relays_at_node(lab, upstream).await?;
    }
    if let Some(link) = find_link_between(lab, standby, upstream) {
        link.wait_until_reachable(&lab.runtime).await?;
    }
    Ok(from)
}

/// How a shell on `node` connects to `other`, which may be down and be started by hand later.
pub(crate) async fn open_link_for_shell(lab: &Context, node: &NodeName, other: &NodeName) -> Result<Upstream> {
    lock_ignoring_poison(&lab.network.of_shells).insert(replication_link_ends(node, other));
    let to = prepare_link_to_upstream(lab, node, other).await?;
    let Some(link) = find_link_between(lab, node, other) else {
        return Ok(to);
    };

    if !link.has_target() {
        let _guard = lab.network.dialling.lock().await;
        link.set_target(current_address(lab, other).await.unwrap_or(DialTarget::Down));
        link.relay.wait_for_faults_applied().await;
    }
    link.wait_until_reachable(&lab.runtime).await?;
    Ok(to)
}

/// How `standby` will connect to `upstream`: directly, or through a relay, created here if missing. A new relay lets
/// nothing through before [`point_relays_at_node`], and may not be reachable yet, so the standby has to retry.
pub(crate) async fn prepare_link_to_upstream(
    lab: &Context,
    standby: &NodeName,
    upstream: &NodeName,
) -> Result<Upstream> {
    if lab.no_relay_reason().is_none() {
        match lab.runtime.relay_site_and_host().await {
            Ok((site, host)) => {
                let port = ensure_relay_port(lab, replication_link_ends(standby, upstream), site)?;
                lab.cluster.addresses.insert_relay(&host, port, upstream);
                return Ok(Upstream::with_slot(host, port, standby));
            }
            Err(why) => *lab.no_relay_reason() = Some(why.to_string()),
        }
    }

    let (host, port) = lab.runtime.direct_address(upstream).await?;
    Ok(Upstream::with_slot(host, port, standby))
}

/// The port of a pair's relay, which is started if missing.
fn ensure_relay_port(lab: &Context, pair: LinkEnds, site: RelaySite) -> Result<u16> {
    let conditions = lab.network_conditions();
    let mut links = lab.links();
    if !links.contains_key(&pair) {
        let link = Link::start_between_nodes(site)?;
        link.apply_network_conditions(&pair, &conditions);
        links.insert(pair.clone(), Arc::new(link));
    }
    Ok(links[&pair].relay.port())
}

/// Checks whether a running standby tries to connect to its relay and never arrives there, which means that it can't
/// reach this host. If so, this returns true, and from now on relays run in a container on the nodes' network. Where
/// that fails, links are direct, beginning with this standby's. `probe` is a connection to the standby.
pub(crate) async fn move_relays_if_firewalled(
    lab: &Context,
    probe: &Control,
    standby: &NodeName,
    upstream: &NodeName,
) -> Result<bool> {
    // A relay on the nodes' network can't be moved nearer: then the standby's log has the details.
    let Some(link) = find_link_between(lab, standby, upstream).filter(|link| link.relay.helper().is_none()) else {
        return Ok(false);
    };

    if link.relay.stats().opened > 0 {
        return Ok(false);
    }

    let port = link.relay.port();
    let is_stuck = probe.has_row(&sql::is_stuck_connecting_to(port)).await.unwrap_or(false);
    // A connection may have come while the standby was asked.
    if !is_stuck || link.relay.stats().opened > 0 {
        return Ok(false);
    }

    let host = lab
        .runtime
        .relay_site_and_host()
        .await
        .map_or_else(|why| why.to_string(), |(_, host)| host);

    let allow = lab
        .runtime
        .firewall_allow_command()
        .map_or(String::new(), |command| format!(" ({command})"));
    let why = format!("no connection from {standby} is reaching this host at {host} port {port}");
    if let Err(refusal) = lab.runtime.move_relays_to_sidecar(&why).await {
        *lab.no_relay_reason() = Some(format!(
            "{why}; a firewall is probably dropping the packets. A relay sidecar can't be used either: {}. Allow TCP \
             from the lab's network to this host{allow}, then `reset`",
            refusal.why
        ));
    }

    remove_link(lab, standby, upstream);
    let from = open_link_to_upstream(lab, standby, upstream).await?;
    let conninfo = conf::primary_conninfo(standby, &from, &lab.passfile_path(standby));
    probe.alter_system("primary_conninfo", Some(&conninfo)).await?;
    Ok(true)
}

/// How often a standby has connected to its relay; None where their link has a fault, or where no firewall can
/// interfere.
pub(crate) fn connection_count(lab: &Context, standby: &NodeName, upstream: &NodeName) -> Option<u64> {
    lab.runtime.firewall_allow_command()?;
    let (from, to) = replication_link_ends(standby, upstream);
    let has_fault = lab.network_conditions().faults.has_fault(&from, &to);
    if has_fault {
        return None;
    }

    let link = find_link_between(lab, standby, upstream)?;
    Some(link.relay.stats().opened)
}

/// The error for a standby that doesn't reach its relay. None if it has connected since [`connection_count`] returned
/// `earlier_connection_count`.
pub(crate) fn firewall_failure(
    lab: &Context,
    standby: &NodeName,
    upstream: &NodeName,
    earlier_connection_count: Option<u64>,
) -> Option<Failure> {
    let has_connected = connection_count(lab, standby, upstream)? > earlier_connection_count?;
    if has_connected {
        return None;
    }

    let command = lab.runtime.firewall_allow_command()?;
    Some(Failure::Other(firewall_hint(standby, upstream, command)))
}

fn firewall_hint(standby: &NodeName, upstream: &NodeName, command: &str) -> String {
    format!(
        "no connection from {standby} has reached this host, though nothing is wrong with its link to {upstream}; a \
         firewall is probably dropping the packets: allow them ({command}), or `reset`"
    )
}

/// Gives the relays the address of a node that was started.
pub(crate) async fn point_relays_at_node(lab: &Context, upstream: &NodeName) -> Result<()> {
    let has_links = lab.links().keys().any(|(_, to)| to.node() == Some(upstream));
    if !has_links && !lab.has_endpoints_to(upstream) {
        return Ok(());
    }

    let _guard = lab.network.dialling.lock().await;
    let address = lab.runtime.relay_dial_target(upstream).await?;
    if let DialTarget::Tcp(at) | DialTarget::Sidecar(_, at) = &address {
        lab.cluster.addresses.insert(&at.ip().to_string(), at.port(), upstream);
    }

    for_each_link_to(lab, upstream, |link| link.set_target(address.clone()));
    Ok(())
}

/// Gives the current address of a node to the relays that had its old one. Call it when the node has ended or started,
/// even if the lab didn't cause that. While the node is down they get none, because an engine gives its address to the
/// next container that starts.
pub async fn refresh_relay_targets(lab: &Context, upstream: &NodeName) {
    // Startup is latency-sensitive, and engine calls are slow.
    let is_dialled = lab
        .links()
        .iter()
        .any(|((_, to), link)| to.node() == Some(upstream) && link.has_target());
    if !is_dialled && !lab.has_endpoints_to(upstream) {
        return;
    }

    let _guard = lab.network.dialling.lock().await;
    let Some(address) = current_address(lab, upstream).await else {
        return;
    };

    if address == DialTarget::Down {
        // After `pg_ctl stop` a program in the node's shell, such as pg_rewind, may have connected already.
        let mut spared = lock_ignoring_poison(&lab.network.of_shells).clone();
        spared.retain(|(from, _)| from.node() == Some(upstream));
        close_connections_of(lab, upstream, &spared);
    }

    for_each_link_to(lab, upstream, |link| link.update_target_if_set(address.clone()));
}

/// Where relays find a node: nowhere while it is down. None if the engine doesn't answer: the node may still run, so
/// its links stay as they are.
async fn current_address(lab: &Context, node: &NodeName) -> Option<DialTarget> {
    match lab.runtime.relay_dial_target(node).await {
        Ok(address) => Some(address),
        Err(_) => lab.runtime.is_up(node).await.is_ok().then_some(DialTarget::Down),
    }
}

/// Closes the relayed connections of a server that has ended. Data that it had sent, and that relays still hold, is
/// lost.
pub(crate) fn on_node_stopped(lab: &Context, node: &NodeName) {
    close_connections_of(lab, node, &BTreeSet::new());
}

fn close_connections_of(lab: &Context, node: &NodeName, spared: &BTreeSet<LinkEnds>) {
    for (ends, link) in lab.links().iter() {
        if [ends.0.node(), ends.1.node()].contains(&Some(node)) && !spared.contains(ends) {
            link.relay.close_all_connections();
        }
    }
    lab.for_each_endpoint_to(node, |link| link.relay.close_all_connections());
}

/// Notifies the relays that a started node now responds.
pub(crate) fn on_node_ready(lab: &Context, upstream: &NodeName) {
    for_each_link_to(lab, upstream, |link| link.relay.notify_upstream_ready());
}

fn for_each_link_to(lab: &Context, upstream: &NodeName, apply: impl Fn(&Link)) {
    for ((_, to), link) in lab.links().iter() {
        if to.node() == Some(upstream) {
            apply(link);
        }
    }
    lab.for_each_endpoint_to(upstream, apply);
}

/// Replaces the active faults; does nothing if a later action has already set others.
pub(crate) async fn set_faults(op: &Operation, faults: &Links) -> ActionResult {
    {
        let mut conditions = op.lab.network_conditions();
        if conditions.set_by.is_some_and(|last| last > op.id) {
            return Ok(OpOutput::Plain);
        }

        conditions.set_by = Some(op.id);
        let before = std::mem::replace(&mut conditions.faults, faults.clone());
        for (pair, link) in op.lab.links().iter() {
            if link.apply_network_conditions(pair, &conditions) {
                op.steps.record_note(format!(
                    "relay {} to {}: {}",
                    pair.0,
                    pair.1,
                    describe_faults(pair, faults)
                ));
                for command in shell_commands::commands_for_fault_change(pair, &before, faults) {
                    op.steps.push(ExactStep::RealWorld(command));
                }
            }
        }

        if let Some(patroni) = op.lab.patroni() {
            for pair in patroni.network.apply_network_conditions(&conditions) {
                let text = format!("relay {} to {}: {}", pair.0, pair.1, describe_faults(pair, faults));
                op.steps.record_note(text);
            }
        }
    }
    wait_until_applied(op).await
}

/// Returns when every relay has applied its latest faults (relays in a container do that a moment later), and the
/// clients have theirs.
pub(crate) async fn wait_until_applied(op: &Operation) -> ActionResult {
    let links: Vec<Arc<Link>> = op.lab.links().values().cloned().collect();
    join_all(links.iter().map(|link| link.relay.wait_for_faults_applied())).await;
    clients::update_client_relays(op).await?;
    Ok(OpOutput::Plain)
}

/// Temporarily blocks all traffic between two nodes, or restores their configured faults.
pub(crate) async fn set_traffic_blocked(lab: &Context, [a, b]: &[NodeName; 2], blocked: bool) {
    let cut = |direction| DirectionFaults { cut: true, ..direction };
    let links = [
        restore_configured_faults(lab, a, b),
        restore_configured_faults(lab, b, a),
    ];
    for link in links.into_iter().flatten() {
        if blocked {
            let faults = link.relay.faults();
            link.relay.set_faults(RelayFaults {
                up: cut(faults.up),
                down: cut(faults.down),
            });
        }
        link.relay.wait_for_faults_applied().await;
    }
}

/// Simulates power loss on the upstream: connections close, in-flight data is lost and new connections are refused.
/// `severed = false` reverts it.
pub(crate) fn set_link_severed(lab: &Context, standby: &NodeName, upstream: &NodeName, severed: bool) {
    let Some(link) = restore_configured_faults(lab, standby, upstream) else {
        return;
    };

    if severed {
        let faults = link.relay.faults();
        link.relay.set_faults(RelayFaults {
            up: DirectionFaults {
                refuse: true,
                ..faults.up
            },
            ..faults
        });
    }
}

/// Restores a link's configured faults and returns it.
fn restore_configured_faults(lab: &Context, standby: &NodeName, upstream: &NodeName) -> Option<Arc<Link>> {
    let link = find_link_between(lab, standby, upstream)?;
    link.apply_network_conditions(&replication_link_ends(standby, upstream), &lab.network_conditions());
    Some(link)
}

/// How many bytes have passed between a standby and its upstream; None without a relay.
pub(crate) fn bytes_transferred(lab: &Context, standby: &NodeName, upstream: &NodeName) -> Option<u64> {
    let reading = find_link_between(lab, standby, upstream)?.relay.stats();
    Some(reading.up.bytes + reading.down.bytes)
}

fn describe_faults((from, to): &LinkEnds, faults: &Links) -> String {
    let describe_direction = |a: &LinkEnd, b: &LinkEnd| {
        let kinds: Vec<String> = faults
            .direction_faults(a, b)
            .active_faults_worst_first()
            .map(LinkFaultKind::badge_text)
            .collect();
        (!kinds.is_empty()).then(|| format!("{a} to {b} {}", kinds.join(", ")))
    };

    let both: Vec<String> = [describe_direction(from, to), describe_direction(to, from)]
        .into_iter()
        .flatten()
        .collect();
    if both.is_empty() {
        "passes all traffic".to_owned()
    } else {
        both.join("; ")
    }
}

/// Reports the relays' traffic until the lab ends.
pub fn spawn_traffic_reporter(lab: &Arc<Context>) {
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        let mut clock = skipping_interval(TRAFFIC_REPORT_INTERVAL);
        let mut last = Vec::new();
        while tick_unless_stopped(&mut clock, &lab.shutdown).await {
            let mut traffic: Vec<Traffic> = lab
                .links()
                .iter()
                .map(|(pair, link)| link.traffic(pair.clone()))
                .collect();
            traffic.extend(lab.application_traffic());
            if traffic != last {
                last.clone_from(&traffic);
                lab.send_to_model(Event::Observed(Observation::Traffic(traffic))).await;
            }
        }
    });
}

/// Removes all relays and faults, for a reset.
pub(crate) fn remove_all_links(lab: &Context) {
    lab.network_conditions().faults = Links::default();
    *lab.no_relay_reason() = None;
    lab.trace_generation.advance();
    lab.links().clear();
    lock_ignoring_poison(&lab.network.of_shells).clear();
}

/// Removes the relays and faults of a node that is gone.
pub(crate) fn remove_links_of_node(lab: &Context, node: &NodeName) {
    let mut conditions = lab.network_conditions();
    conditions.faults.remove_faults_of_node(node);
    conditions.regions.forget(node);
    lab.links()
        .retain(|(from, to), _| from.node() != Some(node) && to.node() != Some(node));
}

/// Removes a standby's relay to an upstream. If a shell was given its address, the relay stays, and only its
/// connections are closed.
pub(crate) fn remove_link(lab: &Context, standby: &NodeName, upstream: &NodeName) {
    let ends = replication_link_ends(standby, upstream);
    if !lock_ignoring_poison(&lab.network.of_shells).contains(&ends) {
        lab.links().remove(&ends);
    } else if let Some(link) = find_link_between(lab, standby, upstream) {
        link.relay.close_all_connections();
    }
}
