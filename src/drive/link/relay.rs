//! The relay of one link, and the faults and distances that it applies.

use std::net::Ipv4Addr;

use replab_data::network::links::{DirectionFaults, LinkDelay, LinkEnd, LinkFaultKind, Links, Traffic};
use replab_data::network::regions::Regions;
use replab_data::nodes::topology::RegionName;
use replab_data::{NodeName, OpId};
use replab_relay::{DialTarget, ListenAddress, Relay, RelayFaults, RelaySite, RelayStats};
use replab_runtime::AnyRuntime;
use tokio::sync::{OnceCell, watch};

use crate::Result;

/// The end that connects, and the end that it connects to.
pub(crate) type LinkEnds = (LinkEnd, LinkEnd);

/// A relay, and the channel that gives it its upstream's address.
#[derive(Debug)]
pub(crate) struct Link {
    pub relay: Relay,
    upstream: watch::Sender<Option<DialTarget>>,
    needs_tcp: bool,
    /// Set once the lab has waited for nodes to reach the relay.
    reachable: OnceCell<()>,
}

impl Link {
    pub(crate) fn start(site: impl Into<RelaySite>) -> Result<Self> {
        let (upstream, address) = watch::channel(None);
        Ok(Self {
            relay: Relay::listen_at(site, address)?,
            upstream,
            needs_tcp: false,
            reachable: OnceCell::new(),
        })
    }

    /// A relay for clients, at any port of this machine.
    pub(crate) fn start_on_localhost() -> Result<Self> {
        Self::start(ListenAddress::on_loopback((Ipv4Addr::LOCALHOST, 0).into()))
    }

    /// A relay from one node to another. It never uses a Unix socket, so that the `host` lines of the upstream's
    /// `pg_hba.conf` apply, as they do between real servers.
    pub(crate) fn start_between_nodes(site: RelaySite) -> Result<Self> {
        Ok(Self {
            needs_tcp: true,
            ..Self::start(site)?
        })
    }

    /// Waits until nodes can connect to the relay. A new port may take seconds to reach an engine in a virtual machine.
    pub(crate) async fn wait_until_reachable(&self, runtime: &AnyRuntime) -> Result<()> {
        if self.relay.stats().opened == 0 {
            self.reachable.get_or_try_init(|| runtime.wait_for_new_relays()).await?;
        }
        Ok(())
    }

    pub(crate) fn set_target(&self, address: DialTarget) {
        let address = if self.needs_tcp { address.into_tcp() } else { address };
        self.upstream
            .send_if_modified(|before| before.replace(address.clone()) != Some(address));
    }

    /// Like [`Self::set_target`], but only if the link already had an address: until then it forwards nothing.
    pub(crate) fn update_target_if_set(&self, address: DialTarget) {
        if self.has_target() {
            self.set_target(address);
        }
    }

    pub(crate) fn has_target(&self) -> bool {
        self.upstream.borrow().is_some()
    }

    /// Sets this round trip between the two ends, in microseconds, and no fault.
    pub(crate) fn set_round_trip(&self, round_trip_us: u64) {
        let one_way = DirectionFaults {
            slow: LinkDelay::new(round_trip_us / 2, 0),
            ..DirectionFaults::default()
        };
        self.relay.set_faults(RelayFaults {
            up: one_way,
            down: one_way,
        });
    }

    /// Applies the faults of its pair and the distance between its ends; true where that changes anything.
    pub(crate) fn apply_network_conditions(&self, (from, to): &LinkEnds, conditions: &NetworkConditions) -> bool {
        let direction = |from: &LinkEnd, to: &LinkEnd| {
            conditions
                .regions
                .add_distance(conditions.faults.direction_faults(from, to), (from, to))
        };

        let faults = RelayFaults {
            up: direction(from, to),
            down: direction(to, from),
        };
        let differs = self.relay.faults() != faults;
        self.relay.set_faults(faults);
        differs
    }

    pub(crate) fn traffic(&self, (from, to): LinkEnds) -> Traffic {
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
pub(crate) struct NetworkConditions {
    pub faults: Links,
    pub set_by: Option<OpId>,
    pub regions: Regions,
}

impl NetworkConditions {
    /// The conditions as they would be if the clients of `node` were in `region`.
    pub(crate) fn with_clients_in_region(&self, region: &RegionName, node: &NodeName) -> Self {
        let mut moved = self.clone();
        moved.regions.move_clients(node, region);
        let directions = [
            (LinkEnd::Client, LinkEnd::Node(node.clone())),
            (LinkEnd::Node(node.clone()), LinkEnd::Client),
        ];
        let isolated: Vec<_> = self
            .regions
            .isolated_regions(&self.faults)
            .into_iter()
            .flat_map(|(regions, _)| regions)
            .collect();

        if !isolated.is_empty() {
            // A region that is cut off is cut at its border: these clients may cross it where the writers don't, and
            // the other way round.
            moved.faults.heal(&directions);
            let node_region = self.regions.region(node);
            let crosses_border = isolated.iter().any(|cut_off| {
                let has_clients = *cut_off == region;
                let has_node = Some(*cut_off) == node_region;
                has_clients != has_node
            });
            if crosses_border {
                moved.faults.inject(directions.into(), LinkFaultKind::Cut);
            }
        }
        moved
    }

    /// Whether there is a fault or a distance between two ends.
    pub(crate) fn has_fault_or_distance(&self, (a, b): &LinkEnds) -> bool {
        self.faults.has_fault(a, b) || self.regions.distance_between(a, b).is_some()
    }
}
