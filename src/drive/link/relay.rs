//! The relay of one link, and the faults and distances that it applies.

use std::net::Ipv4Addr;

use tokio::sync::watch;

use crate::drive::Result;
use crate::model::network::links::{End, Harm, Lane, Links, Slow, Traffic};
use crate::model::network::places::Places;
use crate::model::nodes::topology::PlaceName;
use crate::model::{NodeName, OpId};
use crate::relay::{Dialled, Door, Faults, Reading, Relay, Site};

/// The end that connects, and the end that it connects to.
pub type Pair = (End, End);

/// A relay, and the channel that gives it its upstream's address.
#[derive(Debug)]
pub struct Link {
    pub relay: Relay,
    upstream: watch::Sender<Option<Dialled>>,
}

impl Link {
    pub fn start(site: impl Into<Site>) -> Result<Self> {
        let (upstream, address) = watch::channel(None);
        Ok(Self { relay: Relay::at(site, address)?, upstream })
    }

    /// A relay for clients, at any port of this machine.
    pub fn local() -> Result<Self> {
        Self::start(Door::at((Ipv4Addr::LOCALHOST, 0).into()))
    }

    pub fn dial(&self, address: Dialled) {
        self.upstream.send_if_modified(|before| before.replace(address.clone()) != Some(address));
    }

    /// Like [`Self::dial`], but only if the link already had an address: until then it forwards nothing.
    pub fn dial_again(&self, address: Dialled) {
        if self.is_dialled() {
            self.dial(address);
        }
    }

    pub fn is_dialled(&self) -> bool {
        self.upstream.borrow().is_some()
    }

    /// Sets this round trip between the two ends, in microseconds, and no fault.
    pub fn set_round_trip(&self, round_trip_us: u64) {
        let lane = Lane { slow: Slow::new(round_trip_us / 2, 0), ..Lane::default() };
        self.relay.set(Faults { up: lane, down: lane });
    }

    /// Applies the faults of its pair and the distance between its ends; true where that changes anything.
    pub fn apply(&self, (from, to): &Pair, conditions: &Conditions) -> bool {
        let lane = |from: &End, to: &End| conditions.places.carry(conditions.faults.lane(from, to), (from, to));
        let faults = Faults { up: lane(from, to), down: lane(to, from) };
        let differs = self.relay.faults() != faults;
        self.relay.set(faults);
        differs
    }

    pub fn traffic(&self, (from, to): Pair) -> Traffic {
        let Reading { up, down, round_trips, open, waiting, .. } = self.relay.reading();
        Traffic { from, to, up, down, round_trips, open, waiting, programs: false }
    }
}

/// The active faults, the action that set them, and the regions of nodes and clients.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    pub faults: Links,
    pub set_by: Option<OpId>,
    pub places: Places,
}

impl Conditions {
    pub fn with_clients_at(&self, place: &PlaceName, node: &NodeName) -> Self {
        let mut moved = self.clone();
        moved.places.clients_move(node, place);
        let lanes = [(End::Client, End::Node(node.clone())), (End::Node(node.clone()), End::Client)];
        let borders: Vec<_> = self.places.cut_off(&self.faults).into_iter().flat_map(|(places, _)| places).collect();
        if !borders.is_empty() {
            // A region that is cut off is cut at its border: these clients may cross it where the writers don't, and the other way round.
            moved.faults.heal(&lanes);
            let there = self.places.place(node);
            if borders.iter().any(|border| (*border == place) != (Some(*border) == there)) {
                moved.faults.harm(lanes.into(), Harm::Cut);
            }
        }
        moved
    }

    /// Whether there is a fault or a distance between two ends.
    pub fn touch(&self, (a, b): &Pair) -> bool {
        self.faults.touches(a, b) || self.places.away(a, b).is_some()
    }
}
