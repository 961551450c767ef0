//! The regions of nodes and clients, and the latency between them. A distance is not a fault: faults add to it, and `heal` keeps it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::NodeName;
use crate::model::basics::units::{self, TIMES};
use crate::model::network::links::{End, Lane, Links, Slow};
use crate::model::nodes::topology::{Distance, NodePlan, PlaceName, Topology};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Spot {
    at: PlaceName,
    clients: PlaceName,
}

type Lanes = Vec<(End, End)>;

/// The map of the lab. A node that isn't on it has no distance to others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places {
    spots: BTreeMap<NodeName, Spot>,
    distances: Vec<Distance>,
}

impl Places {
    /// The map of a topology. Clients are where the topology says, else where the first primary of their group is.
    pub fn of(topology: &Topology) -> Self {
        let home = |group| topology.nodes.iter().find(|n| n.upstream.is_none() && n.group == group)?.place.clone();
        let spot = |plan: &NodePlan| {
            let clients = topology.clients.clone().or_else(|| home(plan.group.clone()))?;
            Some((plan.name.clone(), Spot { at: plan.place.clone()?, clients }))
        };
        Self { spots: topology.nodes.iter().filter_map(spot).collect(), distances: topology.distances.clone() }
    }

    /// Puts a new node in the region of its upstream.
    pub fn join(&mut self, node: &NodeName, upstream: &NodeName) {
        if let Some(spot) = self.spots.get(upstream).cloned() {
            self.spots.insert(node.clone(), spot);
        }
    }

    /// Removes a node.
    pub fn forget(&mut self, node: &NodeName) {
        self.spots.remove(node);
    }

    /// The current distances between regions.
    pub fn distances(&self) -> impl Iterator<Item = &Distance> {
        self.distances.iter()
    }

    /// The region of a node, if the lab has a map.
    pub fn place(&self, node: &NodeName) -> Option<&PlaceName> {
        self.spots.get(node).map(|spot| &spot.at)
    }

    /// The region of the clients that write to a node.
    pub fn clients(&self, node: &NodeName) -> Option<&PlaceName> {
        self.spots.get(node).map(|spot| &spot.clients)
    }

    /// All regions that have nodes or clients, each once.
    pub fn all(&self) -> Vec<&PlaceName> {
        let ends = self.spots.values().flat_map(|spot| [&spot.at, &spot.clients]);
        ends.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The nodes in a region.
    pub fn nodes_at<'a>(&'a self, place: &'a PlaceName) -> impl Iterator<Item = &'a NodeName> {
        self.spots.iter().filter(move |(_, spot)| spot.at == *place).map(|(node, _)| node)
    }

    /// All directions between a region and the others, including those of its clients.
    pub fn crossing(&self, place: &PlaceName) -> Lanes {
        let is_in = |at: &PlaceName| at == place;
        let mut found = Vec::new();
        for (node, spot) in &self.spots {
            let here = End::Node(node.clone());
            let others = self.spots.iter().filter(|(_, other)| is_in(&other.at) != is_in(&spot.at));
            found.extend(others.map(|(other, _)| (here.clone(), End::Node(other.clone()))));
            if is_in(&spot.clients) != is_in(&spot.at) {
                found.extend([(here.clone(), End::Client), (End::Client, here)]);
            }
        }
        found
    }

    /// Regions that are cut off from all others, with the cut links. If the lab has only two, both are named.
    pub fn cut_off(&self, links: &Links) -> Vec<(Vec<&PlaceName>, Lanes)> {
        let all = self.all();
        let named = all.chunks(if all.len() == 2 { 2 } else { 1 });
        let each = named.map(|places| (places.to_vec(), self.crossing(places[0])));
        each.filter(|(_, lanes)| !lanes.is_empty() && lanes.iter().all(|(a, b)| links.lane(a, b).cut)).collect()
    }

    /// Moves the clients of a node to another region.
    pub fn clients_move(&mut self, node: &NodeName, to: &PlaceName) {
        if let Some(spot) = self.spots.get_mut(node) {
            spot.clients.clone_from(to);
        }
    }

    /// Sets the distance between two regions.
    pub fn move_apart(&mut self, between: &[PlaceName; 2], round_trip_us: u64) {
        self.distances.retain(|distance| !distance.is_between(&between[0], &between[1]));
        self.distances.push(Distance { between: between.clone(), round_trip_us });
    }

    /// The round trip between two ends without any fault, in microseconds.
    pub fn round_trip_us(&self, a: &End, b: &End) -> u64 {
        match (a, b) {
            (End::Node(a), End::Node(b)) => self.between_us(a, b),
            (End::Client, End::Node(node)) | (End::Node(node), End::Client) => self.to_clients_us(node),
            (End::Client, End::Client) => 0,
        }
    }

    /// The same between two nodes.
    pub fn between_us(&self, a: &NodeName, b: &NodeName) -> u64 {
        self.place(a).zip(self.place(b)).map_or(0, |(a, b)| self.apart_us(a, b))
    }

    /// The same between a node and its clients.
    pub fn to_clients_us(&self, node: &NodeName) -> u64 {
        self.spots.get(node).map_or(0, |spot| self.apart_us(&spot.clients, &spot.at))
    }

    /// The same between two regions.
    pub fn apart_us(&self, a: &PlaceName, b: &PlaceName) -> u64 {
        self.distances.iter().find(|distance| distance.is_between(a, b)).map_or(0, |distance| distance.round_trip_us)
    }

    /// The longest round trip between a node and any other node or its clients, in microseconds.
    pub fn farthest_us(&self, node: &NodeName) -> u64 {
        self.spots.keys().map(|other| self.between_us(node, other)).fold(self.to_clients_us(node), u64::max)
    }

    /// Adds the distance to the faults of one direction.
    pub fn carry(&self, lane: Lane, (from, to): (&End, &End)) -> Lane {
        let distance_us = self.round_trip_us(from, to) / 2;
        let slow = lane.slow.unwrap_or(Slow { delay_us: 0, jitter_us: 0 });
        let slow = Slow { delay_us: slow.delay_us + distance_us, ..slow };
        Lane { slow: (slow.delay_us > 0).then_some(slow), ..lane }
    }

    /// The distance between two ends, if there is one.
    pub fn away(&self, a: &End, b: &End) -> Option<Away> {
        Some(self.round_trip_us(a, b)).filter(|us| *us > 0).map(Away)
    }
}

/// A distance as its round trip: "80ms away".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Away(u64);

impl fmt::Display for Away {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} away", units::exact(self.0, TIMES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::network::links::Harm;

    fn map() -> Places {
        let mut topology = Topology::primary_with(2);
        for (plan, place) in topology.nodes.iter_mut().zip(["eu", "eu", "us"]) {
            plan.place = Some(place.parse().unwrap());
        }
        let between = ["us", "eu"].map(|place| place.parse().unwrap());
        topology.distances = vec![Distance { between, round_trip_us: 80_000 }];
        Places::of(&topology)
    }

    fn ways(map: &Places, ends: &[(&str, &str)]) -> Vec<u64> {
        ends.iter().map(|(a, b)| map.round_trip_us(&a.parse().unwrap(), &b.parse().unwrap())).collect()
    }

    #[test]
    fn the_way_is_as_long_as_the_places_are_apart() {
        let mut map = map();
        let ends = [("p", "s1"), ("p", "s2"), ("s2", "p"), ("client", "p"), ("s2", "client"), ("p", "s3")];
        assert_eq!(ways(&map, &ends), [0, 80_000, 80_000, 0, 80_000, 0]);
        map.join(&"s3".parse().unwrap(), &"s2".parse().unwrap());
        assert_eq!(ways(&map, &ends[5..]), [80_000]);
        assert_eq!(map.farthest_us(&"s1".parse().unwrap()), 80_000);
        assert_eq!(map.away(&End::Client, &"s2".parse().unwrap()).unwrap().to_string(), "80ms away");
        map.forget(&"s3".parse().unwrap());
        assert_eq!(ways(&map, &ends[5..]), [0]);
    }

    #[test]
    fn a_region_is_all_that_is_there() {
        let map = map();
        let place = |text: &str| text.parse::<PlaceName>().unwrap();
        assert_eq!(map.all(), [&place("eu"), &place("us")]);
        let eu = place("eu");
        assert_eq!(map.nodes_at(&eu).map(NodeName::as_str).collect::<Vec<_>>(), ["p", "s1"]);
        let ends: Vec<String> = map.crossing(&place("us")).iter().map(|(a, b)| format!("{a}-{b}")).collect();
        assert_eq!(ends, ["p-s2", "s1-s2", "s2-p", "s2-s1", "s2-client", "client-s2"]);
    }

    #[test]
    fn faults_lie_on_top() {
        let (map, p, s2) = (map(), "p".parse().unwrap(), "s2".parse().unwrap());
        let healthy = map.carry(Lane::default(), (&p, &s2));
        assert_eq!(healthy.slow, Slow::new(40_000, 0));
        let harmed = Lane { cut: true, slow: Slow::new(100_000, 10_000), ..Lane::default() };
        let both = map.carry(harmed, (&p, &s2));
        assert!(both.has(Harm::Cut) && both.slow == Slow::new(140_000, 10_000));
        assert_eq!(map.carry(Lane::default(), (&p, &"s1".parse().unwrap())), Lane::default());
    }
}
