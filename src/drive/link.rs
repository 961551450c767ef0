//! The links between nodes: one relay for each pair of ends, or none where containers can't reach this
//! host. The faults of all links are kept here, so that a new relay has those of its pair from the start.

pub mod endpoints;
pub mod firewall_check;
mod shell_commands;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use crate::drive::{Context, Done, Failure, Steps};
use crate::model::lab::messages::{Happened, Msg};
use crate::model::network::links::{End, Harm, Lane, Links, Slow, Traffic};
use crate::model::network::places::Places;
use crate::model::nodes::sample::Observation;
use crate::model::nodes::topology::{PlaceName, Topology};
use crate::model::{NodeName, OpId};
use crate::observe::every;
use crate::pg::conf::{self, PASSFILE, Upstream};
use crate::pg::control::Control;
use crate::pg::sql;
use crate::relay::{Dialled, Faults, Reading, Relay, Site};
use crate::runtime::{Nodes, Place};

const COUNT_EVERY: Duration = Duration::from_millis(500);

/// The end that connects, and the end that it connects to.
pub(super) type Pair = (End, End);
pub(super) type Relays = BTreeMap<Pair, Arc<Link>>;

/// A relay, and the channel that gives it its upstream's address.
#[derive(Debug)]
pub struct Link {
    relay: Relay,
    dial: watch::Sender<Option<Dialled>>,
}

impl Link {
    pub(super) fn start(site: impl Into<Site>) -> Result<Self, Failure> {
        let (dial, told) = watch::channel(None);
        Ok(Self { relay: Relay::at(site, told)?, dial })
    }

    pub(super) fn dial(&self, address: Dialled) {
        self.dial.send_if_modified(|told| told.replace(address.clone()) != Some(address));
    }

    /// The same, but only where it has had an address before: until then it lets nothing through.
    fn dial_again(&self, address: Dialled) {
        if self.is_told() {
            self.dial(address);
        }
    }

    /// Sets this round trip between the two ends, in microseconds, and no fault.
    pub(super) fn apart(&self, round_trip_us: u64) {
        let lane = Lane { slow: Slow::new(round_trip_us / 2, 0), ..Lane::default() };
        self.relay.set(Faults { up: lane, down: lane });
    }

    fn is_told(&self) -> bool {
        self.dial.borrow().is_some()
    }

    pub(super) fn hang_up(&self) {
        self.relay.hang_up();
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.relay.address()
    }

    pub(super) fn reading(&self) -> Reading {
        self.relay.reading()
    }

    /// The same, including everything that an end has received by now.
    pub(super) async fn whole_reading(&self) -> Reading {
        self.relay.whole_reading().await
    }

    /// Applies the faults of its pair and the distance between its ends; true where that changes anything.
    pub(super) fn obey(&self, (from, to): &Pair, told: &Told) -> bool {
        let way = |from: &End, to: &End| told.places.carry(told.links.lane(from, to), (from, to));
        let faults = Faults { up: way(from, to), down: way(to, from) };
        let differs = self.relay.faults() != faults;
        self.relay.set(faults);
        differs
    }
}

/// The faults in force, with the act that set them, and the places of nodes and clients.
#[derive(Clone, Debug, Default)]
pub struct Told {
    act: Option<OpId>,
    pub(super) links: Links,
    pub(super) places: Places,
}

impl Told {
    pub(super) fn places(&self) -> &Places {
        &self.places
    }

    pub(super) fn with_clients_at(&self, place: &PlaceName, node: &NodeName) -> Self {
        let mut told = self.clone();
        told.places.clients_move(node, place);
        let lanes = [(End::Client, End::Node(node.clone())), (End::Node(node.clone()), End::Client)];
        let borders: Vec<_> = self.places.cut_off(&self.links).into_iter().flat_map(|(places, _)| places).collect();
        if !borders.is_empty() {
            // A region that is cut off is cut at its border: these clients may cross it where the writers don't, and the other way round.
            told.links.heal(&lanes);
            let there = self.places.place(node);
            if borders.iter().any(|border| (*border == place) != (Some(*border) == there)) {
                told.links.harm(lanes.into(), Harm::Cut);
            }
        }
        told
    }

    /// Whether there is a fault or a distance between two ends.
    pub(super) fn touches(&self, a: &End, b: &End) -> bool {
        self.links.touches(a, b) || self.places.away(a, b).is_some()
    }
}

impl<R: Nodes> Context<R> {
    pub(super) fn told(&self) -> MutexGuard<'_, Told> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn faults(&self) -> Links {
        self.told().links.clone()
    }
}

/// How `standby` connects to `upstream`, which may run already.
pub async fn link<R: Nodes>(
    lab: &Arc<Context<R>>,
    standby: &NodeName,
    upstream: &NodeName,
) -> Result<Upstream, Failure> {
    let from = lay(lab, standby, upstream).await?;
    if direct(lab).is_none() && lab.runtime.peer_address(upstream).await.is_ok() {
        dial(lab, upstream).await?;
    }
    Ok(from)
}

/// How `standby` will connect to `upstream`: directly, or through a relay, made here if missing. A new relay lets nothing through before [`dial`].
pub async fn lay<R: Nodes>(
    lab: &Arc<Context<R>>,
    standby: &NodeName,
    upstream: &NodeName,
) -> Result<Upstream, Failure> {
    if direct(lab).is_none() {
        match lab.runtime.relay_host().await {
            Ok((site, host)) => {
                let relay = relay(lab, &(standby.clone().into(), upstream.clone().into()), site)?;
                return Ok(Upstream::with_slot(host, relay.relay.port(), standby));
            }
            Err(why) => go_direct(lab, why.to_string()),
        }
    }
    let (host, port) = lab.runtime.direct_address(upstream).await?;
    Ok(Upstream::with_slot(host, port, standby))
}

fn go_direct<R: Nodes>(lab: &Context<R>, why: String) {
    *lab.direct.lock().unwrap_or_else(PoisonError::into_inner) = Some(why);
}

/// Whether a running standby tries to connect to its relay and never arrives there: then it can't reach this host. From now on relays run
/// in a container on the nodes' network; where that fails, links are direct, beginning with this standby's. `probe` asks the standby.
pub async fn straighten<R: Nodes>(
    lab: &Arc<Context<R>>,
    probe: &Control,
    standby: &NodeName,
    upstream: &NodeName,
) -> Result<bool, Failure> {
    let relay = lab.relays().get(&(standby.clone().into(), upstream.clone().into())).cloned();
    // A relay on the nodes' network can't be moved nearer: then the standby's log tells more.
    let Some(relay) = relay.filter(|relay| relay.relay.helper().is_none()) else { return Ok(false) };
    // A connection may have come while the standby was asked.
    if !probe.has_row(&sql::connecting_to(relay.relay.port())).await.unwrap_or(false)
        || relay.relay.reading().opened > 0
    {
        return Ok(false);
    }
    let host = lab.runtime.relay_host().await.map_or_else(|why| why.to_string(), |(_, host)| host);
    let allow = lab.runtime.allow().map_or(String::new(), |command| format!(" ({command})"));
    let why = format!("no connection of {standby} reaches this host at {host} port {}", relay.relay.port());
    if let Err(refusal) = lab.runtime.move_relays(&why).await {
        let beside = format!("a container beside the nodes can't carry the links either: {}", refusal.why);
        go_direct(
            lab,
            format!(
                "{why}; a firewall probably drops them. {beside}. Allow TCP from the lab's network to this host{allow}, \
                 then `reset`"
            ),
        );
    }
    drop_link(lab, standby, upstream);
    let from = link(lab, standby, upstream).await?;
    let passfile = lab.runtime.path(standby, &Place::Private(PASSFILE.to_owned()));
    let conninfo = conf::primary_conninfo(standby, &from, &passfile);
    probe.alter_system("primary_conninfo", Some(&conninfo)).await?;
    Ok(true)
}

/// How often a standby has connected to its relay; None where their link has a fault, or where no firewall can be in the way.
pub(super) fn arrivals<R: Nodes>(lab: &Context<R>, standby: &NodeName, upstream: &NodeName) -> Option<u64> {
    lab.runtime.allow()?;
    let pair = (End::from(standby.clone()), End::from(upstream.clone()));
    let faults = lab.faults();
    let harmed = faults.lane(&pair.0, &pair.1).harms().chain(faults.lane(&pair.1, &pair.0).harms()).next();
    let relay = lab.relays().get(&pair).cloned().filter(|_| harmed.is_none())?;
    Some(relay.relay.reading().opened)
}

/// Why a standby doesn't reach its relay; None if it has connected since `then`, an earlier result of [`arrivals`].
pub(super) fn kept_away<R: Nodes>(
    lab: &Context<R>,
    standby: &NodeName,
    upstream: &NodeName,
    then: Option<u64>,
) -> Option<String> {
    let came = arrivals(lab, standby, upstream)? > then?;
    let command = lab.runtime.allow()?;
    (!came).then(|| dropped(standby, upstream, command))
}

pub(super) fn dropped(standby: &NodeName, upstream: &NodeName, command: &str) -> String {
    format!(
        "no connection of {standby} has reached this host, though nothing is wrong with its link to {upstream}; a firewall \
         probably drops them: allow them ({command}), or `reset`"
    )
}

fn relay<R: Nodes>(lab: &Context<R>, pair: &Pair, site: Site) -> Result<Arc<Link>, Failure> {
    let (told, mut relays) = (lab.told(), lab.relays());
    if let Some(there) = relays.get(pair) {
        return Ok(Arc::clone(there));
    }
    let made = Arc::new(Link::start(site)?);
    made.obey(pair, &told);
    relays.insert(pair.clone(), Arc::clone(&made));
    Ok(made)
}

/// Why links have no relays, if so.
pub fn direct<R: Nodes>(lab: &Context<R>) -> Option<String> {
    lab.direct.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Gives the relays the address of a node that was started.
pub async fn dial<R: Nodes>(lab: &Context<R>, upstream: &NodeName) -> Result<(), Failure> {
    if !lab.relays().keys().any(|(_, to)| to.node() == Some(upstream)) && !lab.has_programs_for(upstream) {
        return Ok(());
    }
    let _in_turn = lab.dialling.lock().await;
    let address = lab.runtime.peer_address(upstream).await?;
    for_relays_to(lab, upstream, |relay| relay.dial(address.clone()));
    Ok(())
}

/// A node has ended or started, perhaps without the lab: relays that had its address get the current one.
/// While it is down they get none, because an engine gives its address to the next container that starts.
pub async fn dial_again<R: Nodes>(lab: &Context<R>, upstream: &NodeName) {
    // Bring-up is in a hurry, and the engine takes time to answer.
    let is_dialled = lab.relays().iter().any(|((_, to), relay)| to.node() == Some(upstream) && relay.is_told());
    if !is_dialled && !lab.has_programs_for(upstream) {
        return;
    }
    let _in_turn = lab.dialling.lock().await;
    let there = match lab.runtime.peer_address(upstream).await {
        Ok(address) => address,
        // The engine doesn't answer, so nothing is known of this node. It may still run: its links stay as they are.
        Err(_) if lab.runtime.is_up(upstream).await.is_err() => return,
        Err(_) => {
            ended(lab, upstream);
            Dialled::Nowhere
        }
    };
    for_relays_to(lab, upstream, |relay| relay.dial_again(there.clone()));
}

/// A server has ended: what it had sent, and relays still hold, is lost with it.
pub fn ended<R: Nodes>(lab: &Context<R>, node: &NodeName) {
    for ((from, to), relay) in lab.relays().iter() {
        if [from, to].into_iter().any(|end| end.node() == Some(node)) {
            relay.hang_up();
        }
    }
    lab.for_programs(node, Link::hang_up);
}

/// Tells the relays that a node which was started answers now.
pub fn answers<R: Nodes>(lab: &Context<R>, upstream: &NodeName) {
    for_relays_to(lab, upstream, |link| link.relay.upstream_answers());
}

fn for_relays_to<R: Nodes>(lab: &Context<R>, upstream: &NodeName, act: impl Fn(&Link)) {
    for ((_, to), relay) in lab.relays().iter() {
        if to.node() == Some(upstream) {
            act(relay);
        }
    }
    lab.for_programs(upstream, act);
}

/// Puts these faults in force, and no others; does nothing where a later act has set others already.
pub async fn set<R: Nodes>(lab: &Arc<Context<R>>, act: OpId, links: &Links, steps: &mut Steps) -> Done {
    {
        let mut told = lab.told();
        if told.act.is_some_and(|last| last > act) {
            return Ok(Happened::Plain);
        }
        told.act = Some(act);
        let before = std::mem::replace(&mut told.links, links.clone());
        for (pair, relay) in lab.relays().iter() {
            if relay.obey(pair, &told) {
                steps.note(format!("relay {} to {}: {}", pair.0, pair.1, in_words(pair, links)));
                for command in shell_commands::commands(pair, &before, links) {
                    steps.elsewhere(command);
                }
            }
        }
    }
    until_in_force(lab).await;
    lab.reroute_clients(steps).await?;
    Ok(Happened::Plain)
}

/// Returns when every relay has applied its latest faults: relays in a container do that a moment later.
pub async fn until_in_force<R: Nodes>(lab: &Context<R>) {
    let relays: Vec<Arc<Link>> = lab.relays().values().cloned().collect();
    join_all(relays.iter().map(|relay| relay.relay.obeys())).await;
}

/// Lets nothing pass between two nodes for a moment, whatever their faults are; or puts their own faults in force again.
pub async fn hold<R: Nodes>(lab: &Context<R>, [a, b]: &[NodeName; 2], held: bool) {
    let between = |pair: &Pair| {
        let ends = (pair.0.node(), pair.1.node());
        ends == (Some(a), Some(b)) || ends == (Some(b), Some(a))
    };
    let relays: Vec<Arc<Link>> = {
        let (told, relays) = (lab.told(), lab.relays());
        let ours = relays.iter().filter(|(pair, _)| between(pair));
        ours.map(|(pair, relay)| {
            relay.obey(pair, &told);
            Arc::clone(relay)
        })
        .collect()
    };
    let cut = |lane| Lane { cut: true, ..lane };
    for relay in relays {
        if held {
            let faults = relay.relay.faults();
            relay.relay.set(Faults { up: cut(faults.up), down: cut(faults.down) });
        }
        relay.relay.obeys().await;
    }
}

/// As if the upstream had lost its power: this standby's connections end, what was on its way is lost, and new ones are refused. Or ends that.
pub fn sever<R: Nodes>(lab: &Context<R>, standby: &NodeName, upstream: &NodeName, severed: bool) {
    let told = lab.told();
    let pair = (End::from(standby.clone()), End::from(upstream.clone()));
    let Some(relay) = lab.relays().get(&pair).cloned() else { return };
    relay.obey(&pair, &told);
    if severed {
        let faults = relay.relay.faults();
        relay.relay.set(Faults { up: Lane { refuse: true, ..faults.up }, ..faults });
    }
}

/// How many bytes have passed between a standby and its upstream; None without a relay.
pub fn passed<R: Nodes>(lab: &Context<R>, standby: &NodeName, upstream: &NodeName) -> Option<u64> {
    let pair = (End::from(standby.clone()), End::from(upstream.clone()));
    lab.relays().get(&pair).map(|relay| relay.reading()).map(|reading| reading.up.bytes + reading.down.bytes)
}

pub(super) fn in_words((from, to): &Pair, links: &Links) -> String {
    let one = |a: &End, b: &End| {
        let harms: Vec<String> = links.lane(a, b).harms().map(Harm::word).collect();
        (!harms.is_empty()).then(|| format!("{a} to {b} {}", harms.join(", ")))
    };
    let both: Vec<String> = [one(from, to), one(to, from)].into_iter().flatten().collect();
    if both.is_empty() { "carries everything".to_owned() } else { both.join("; ") }
}

/// Reports the relays' traffic until the lab ends.
pub fn count<R: Nodes>(lab: &Arc<Context<R>>) {
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        let mut clock = every(COUNT_EVERY);
        let mut last = Vec::new();
        loop {
            tokio::select! {
                () = lab.end.cancelled() => return,
                _ = clock.tick() => {}
            }
            let mut now: Vec<Traffic> = lab.relays().iter().map(|(pair, link)| traffic(pair, link)).collect();
            now.extend(lab.traffic_of_programs());
            if now != last {
                last.clone_from(&now);
                lab.tell(Msg::Observed(Observation::Traffic(now))).await;
            }
        }
    });
}

pub(super) fn traffic((from, to): &Pair, link: &Link) -> Traffic {
    let reading = link.relay.reading();
    Traffic {
        from: from.clone(),
        to: to.clone(),
        up: reading.up,
        down: reading.down,
        round_trips: reading.round_trips,
        open: reading.open,
        waiting: reading.waiting,
        programs: false,
    }
}

/// Sets the places of nodes and clients, before there are links.
pub fn settle<R: Nodes>(lab: &Context<R>, topology: &Topology) {
    lab.told().places = Places::of(topology);
}

/// Puts a new node at the place of its upstream.
pub fn join<R: Nodes>(lab: &Context<R>, node: &NodeName, upstream: &NodeName) {
    lab.told().places.join(node, upstream);
}

/// Removes all relays and faults, for a reset.
pub async fn clear<R: Nodes>(lab: &Context<R>) {
    lab.told().links = Links::default();
    *lab.direct.lock().unwrap_or_else(PoisonError::into_inner) = None;
    lab.relays().clear();
    lab.forget_ways().await;
}

/// Removes the relays and faults of a node that is gone.
pub fn forget<R: Nodes>(lab: &Context<R>, node: &NodeName) {
    {
        let mut told = lab.told();
        told.links.forget(node);
        told.places.forget(node);
    }
    lab.relays().retain(|(from, to), _| from.node() != Some(node) && to.node() != Some(node));
}

/// Removes one link.
pub fn drop_link<R: Nodes>(lab: &Context<R>, standby: &NodeName, upstream: &NodeName) {
    lab.relays().remove(&(End::from(standby.clone()), End::from(upstream.clone())));
}
