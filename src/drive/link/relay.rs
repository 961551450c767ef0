//! The relay of one link, and the faults and distances that it applies.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use crate::drive::Result;
use crate::model::network::links::{DirectionFaults, LinkDelay, LinkEnd, LinkFaultKind, Links, Traffic};
use crate::model::network::regions::Regions;
use crate::model::nodes::topology::RegionName;
use crate::model::{NodeName, OpId};
use crate::relay::{DialTarget, ListenAddress, Relay, RelayFaults, RelaySite, RelayStats};

/// The end that connects, and the end that it connects to.
pub type LinkEnds = (LinkEnd, LinkEnd);

/// A relay, and the channel that gives it its upstream's address.
#[derive(Debug)]
pub struct Link {
    pub relay: Relay,
    upstream: watch::Sender<Option<DialTarget>>,
    needs_tcp: AtomicBool,
}

impl Link {
    pub fn start(site: impl Into<RelaySite>) -> Result<Self> {
        let (upstream, address) = watch::channel(None);
        Ok(Self {
            relay: Relay::listen_at(site, address)?,
            upstream,
            needs_tcp: AtomicBool::new(false),
        })
    }

    /// A relay for clients, at any port of this machine.
    pub fn start_on_localhost() -> Result<Self> {
        Self::start(ListenAddress::on_loopback((Ipv4Addr::LOCALHOST, 0).into()))
    }

    /// Reaches the upstream by TCP from now on, so that the `host` lines that a user writes into its `pg_hba.conf` apply.
    pub fn require_tcp(&self) {
        self.needs_tcp.store(true, Ordering::Relaxed);
        self.upstream.send_if_modified(|target| {
            let tcp = target.clone().map(DialTarget::into_tcp);
            std::mem::replace(target, tcp.clone()) != tcp
        });
    }

    pub fn set_target(&self, address: DialTarget) {
        let address = if self.needs_tcp.load(Ordering::Relaxed) {
            address.into_tcp()
        } else {
            address
        };
        self.upstream
            .send_if_modified(|before| before.replace(address.clone()) != Some(address));
    }

    /// Like [`Self::set_target`], but only if the link already had an address: until then it forwards nothing.
    pub fn update_target_if_set(&self, address: DialTarget) {
        if self.has_target() {
            self.set_target(address);
        }
    }

    pub fn has_target(&self) -> bool {
        self.upstream.borrow().is_some()
    }

    /// Sets this round trip between the two ends, in microseconds, and no fault.
    pub fn set_round_trip(&self, round_trip_us: u64) {
        let lane = DirectionFaults {
            slow: LinkDelay::new(round_trip_us / 2, 0),
            ..DirectionFaults::default()
        };
        self.relay.set_faults(RelayFaults { up: lane, down: lane });
    }

    /// Applies the faults of its pair and the distance between its ends; true where that changes anything.
    pub fn apply_network_conditions(&self, (from, to): &LinkEnds, conditions: &NetworkConditions) -> bool {
        let lane = |from: &LinkEnd, to: &LinkEnd| {
            conditions
                .regions
                .add_distance(conditions.faults.direction_faults(from, to), (from, to))
        };
        let faults = RelayFaults {
            up: lane(from, to),
            down: lane(to, from),
        };
        let differs = self.relay.faults() != faults;
        self.relay.set_faults(faults);
        differs
    }

    pub fn traffic(&self, (from, to): LinkEnds) -> Traffic {
        let RelayStats {
            up,
            down,
            round_trips,
            open,
            waiting,
            ..
        } = self.relay.stats();
        Traffic {
            from,
            to,
            up,
            down,
            round_trips,
            open,
            waiting,
            external: false,
        }
    }
}

/// The active faults, the action that set them, and the regions of nodes and clients.
#[derive(Clone, Debug, Default)]
pub struct NetworkConditions {
    pub faults: Links,
    pub set_by: Option<OpId>,
    pub regions: Regions,
}

impl NetworkConditions {
    pub fn with_clients_in_region(&self, region: &RegionName, node: &NodeName) -> Self {
        let mut moved = self.clone();
        moved.regions.move_clients(node, region);
        let lanes = [
            (LinkEnd::Client, LinkEnd::Node(node.clone())),
            (LinkEnd::Node(node.clone()), LinkEnd::Client),
        ];
        let borders: Vec<_> = self
            .regions
            .isolated_regions(&self.faults)
            .into_iter()
            .flat_map(|(regions, _)| regions)
            .collect();
        if !borders.is_empty() {
            // A region that is cut off is cut at its border: these clients may cross it where the writers don't, and the other way round.
            moved.faults.heal(&lanes);
            let there = self.regions.region(node);
            if borders
                .iter()
                .any(|border| (*border == region) != (Some(*border) == there))
            {
                moved.faults.inject(lanes.into(), LinkFaultKind::Cut);
            }
        }
        moved
    }

    /// Whether there is a fault or a distance between two ends.
    pub fn has_fault_or_distance(&self, (a, b): &LinkEnds) -> bool {
        self.faults.has_fault(a, b) || self.regions.distance_between(a, b).is_some()
    }
}
