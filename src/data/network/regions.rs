//! The regions of nodes and clients, and the latency between them. A distance is not a fault: faults add to it, and
//! `heal` keeps it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::network::links::{DirectionFaults, LinkDelay, LinkEnd, Links};
use crate::nodes::topology::{Distance, NodePlan, RegionName, Topology};
use crate::units::{self, TIMES};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Placement {
    region: RegionName,
    clients: RegionName,
}

type Directions = Vec<(LinkEnd, LinkEnd)>;

/// The map of the lab. A node that isn't on it has no distance to others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regions {
    placements: BTreeMap<NodeName, Placement>,
    distances: Vec<Distance>,
}

impl Regions {
    /// The map of a topology. Clients are where the topology says, else where the first primary of their group is.
    pub fn from_topology(topology: &Topology) -> Self {
        let primary_region = |group| {
            let primary = topology
                .nodes
                .iter()
                .find(|n| n.upstream.is_none() && n.group == group)?;
            primary.region.clone()
        };

        let placement = |plan: &NodePlan| {
            let clients = topology
                .clients
                .clone()
                .or_else(|| primary_region(plan.group.clone()))?;
            let region = plan.region.clone()?;
            Some((plan.name.clone(), Placement { region, clients }))
        };

        Self {
            placements: topology.nodes.iter().filter_map(placement).collect(),
            distances: topology.distances.clone(),
        }
    }

    /// Puts a new node in the region of its upstream.
    pub fn place_with_upstream(&mut self, node: &NodeName, upstream: &NodeName) {
        if let Some(placement) = self.placements.get(upstream).cloned() {
            self.placements.insert(node.clone(), placement);
        }
    }

    pub fn forget(&mut self, node: &NodeName) {
        self.placements.remove(node);
    }

    /// The current distances between regions.
    pub fn distances(&self) -> impl Iterator<Item = &Distance> {
        self.distances.iter()
    }

    /// The region of a node, if the lab has a map.
    pub fn region(&self, node: &NodeName) -> Option<&RegionName> {
        self.placements.get(node).map(|placement| &placement.region)
    }

    /// All regions that have nodes or clients, each once.
    pub fn region_names(&self) -> Vec<&RegionName> {
        let ends = self
            .placements
            .values()
            .flat_map(|placement| [&placement.region, &placement.clients]);
        ends.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The nodes in a region.
    pub fn nodes_in<'a>(&'a self, region: &'a RegionName) -> impl Iterator<Item = &'a NodeName> {
        self.placements
            .iter()
            .filter(move |(_, placement)| placement.region == *region)
            .map(|(node, _)| node)
    }

    /// All directions between a region and the others, including those of its clients.
    pub fn directions_crossing(&self, region: &RegionName) -> Directions {
        let is_in = |at: &RegionName| at == region;
        let mut found = Vec::new();
        for (node, placement) in &self.placements {
            let here = LinkEnd::Node(node.clone());
            let others = self
                .placements
                .iter()
                .filter(|(_, other)| is_in(&other.region) != is_in(&placement.region));
            found.extend(others.map(|(other, _)| (here.clone(), LinkEnd::Node(other.clone()))));
            if is_in(&placement.clients) != is_in(&placement.region) {
                found.extend([(here.clone(), LinkEnd::Client), (LinkEnd::Client, here)]);
            }
        }
        found
    }

    /// Regions that are cut off from all others, with the cut links. If the lab has only two, both are named.
    pub fn isolated_regions(&self, links: &Links) -> Vec<(Vec<&RegionName>, Directions)> {
        let all = self.region_names();
        let regions_per_entry = if all.len() == 2 { 2 } else { 1 };

        let mut isolated = Vec::new();
        for regions in all.chunks(regions_per_entry) {
            let directions = self.directions_crossing(regions[0]);
            if !directions.is_empty() && directions.iter().all(|(a, b)| links.direction_faults(a, b).cut) {
                isolated.push((regions.to_vec(), directions));
            }
        }
        isolated
    }

    /// Moves the clients of a node to another region.
    pub fn move_clients(&mut self, node: &NodeName, to: &RegionName) {
        if let Some(placement) = self.placements.get_mut(node) {
            placement.clients.clone_from(to);
        }
    }

    /// Sets the distance between two regions.
    pub fn set_distance(&mut self, between: &[RegionName; 2], round_trip_us: u64) {
        self.distances
            .retain(|distance| !distance.is_between(&between[0], &between[1]));
        self.distances.push(Distance {
            between: between.clone(),
            round_trip_us,
        });
    }

    /// The round trip between two ends without any fault, in microseconds.
    fn round_trip_us(&self, a: &LinkEnd, b: &LinkEnd) -> u64 {
        match (a, b) {
            (LinkEnd::Node(a), LinkEnd::Node(b)) => self.node_round_trip_us(a, b),
            (LinkEnd::Client, LinkEnd::Node(node)) | (LinkEnd::Node(node), LinkEnd::Client) => {
                self.client_round_trip_us(node)
            }
            (LinkEnd::Client, LinkEnd::Client) => 0,
        }
    }

    /// The round trip between two nodes without any fault.
    pub fn node_round_trip_us(&self, a: &NodeName, b: &NodeName) -> u64 {
        self.region(a)
            .zip(self.region(b))
            .map_or(0, |(a, b)| self.region_round_trip_us(a, b))
    }

    /// The round trip between a node and its clients without any fault.
    pub fn client_round_trip_us(&self, node: &NodeName) -> u64 {
        self.placements.get(node).map_or(0, |placement| {
            self.region_round_trip_us(&placement.clients, &placement.region)
        })
    }

    /// The round trip between two regions; 0 if no distance is set.
    pub fn region_round_trip_us(&self, a: &RegionName, b: &RegionName) -> u64 {
        self.distances
            .iter()
            .find(|distance| distance.is_between(a, b))
            .map_or(0, |distance| distance.round_trip_us)
    }

    /// The longest round trip between a node and any other node or its clients, in microseconds.
    pub fn longest_round_trip_us(&self, node: &NodeName) -> u64 {
        self.placements
            .keys()
            .map(|other| self.node_round_trip_us(node, other))
            .fold(self.client_round_trip_us(node), u64::max)
    }

    /// Adds the distance to the faults of one direction.
    pub fn add_distance(&self, faults: DirectionFaults, (from, to): (&LinkEnd, &LinkEnd)) -> DirectionFaults {
        let distance_us = self.round_trip_us(from, to) / 2;
        let slow = faults.slow.unwrap_or(LinkDelay {
            delay_us: 0,
            jitter_us: 0,
        });
        let slow = LinkDelay {
            delay_us: slow.delay_us + distance_us,
            ..slow
        };
        DirectionFaults {
            slow: (slow.delay_us > 0).then_some(slow),
            ..faults
        }
    }

    /// The distance between two ends, if there is one.
    pub fn distance_between(&self, a: &LinkEnd, b: &LinkEnd) -> Option<RoundTrip> {
        let us = self.round_trip_us(a, b);
        (us > 0).then_some(RoundTrip(us))
    }
}

/// A distance as its round trip: "80ms away".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoundTrip(u64);

impl fmt::Display for RoundTrip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} away", units::format_exact(self.0, TIMES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::links::LinkFaultKind;

    fn map() -> Regions {
        let mut topology = Topology::primary_with_standbys(2);
        for (plan, region) in topology.nodes.iter_mut().zip(["eu", "eu", "us"]) {
            plan.region = Some(region.parse().unwrap());
        }

        let between = ["us", "eu"].map(|region| region.parse().unwrap());
        topology.distances = vec![Distance {
            between,
            round_trip_us: 80_000,
        }];
        Regions::from_topology(&topology)
    }

    fn round_trips(map: &Regions, ends: &[(&str, &str)]) -> Vec<u64> {
        ends.iter()
            .map(|(a, b)| map.round_trip_us(&a.parse().unwrap(), &b.parse().unwrap()))
            .collect()
    }

    #[test]
    fn round_trip_is_the_distance_between_regions() {
        let mut map = map();
        let ends = [
            ("p", "s1"),
            ("p", "s2"),
            ("s2", "p"),
            ("client", "p"),
            ("s2", "client"),
            ("p", "s3"),
        ];
        assert_eq!(round_trips(&map, &ends), [0, 80_000, 80_000, 0, 80_000, 0]);
        map.place_with_upstream(&"s3".parse().unwrap(), &"s2".parse().unwrap());
        assert_eq!(round_trips(&map, &ends[5..]), [80_000]);
        assert_eq!(map.longest_round_trip_us(&"s1".parse().unwrap()), 80_000);
        assert_eq!(
            map.distance_between(&LinkEnd::Client, &"s2".parse().unwrap())
                .unwrap()
                .to_string(),
            "80ms away"
        );
        map.forget(&"s3".parse().unwrap());
        assert_eq!(round_trips(&map, &ends[5..]), [0]);
    }

    #[test]
    fn region_includes_its_nodes_and_clients() {
        let map = map();
        let region = |text: &str| text.parse::<RegionName>().unwrap();
        assert_eq!(map.region_names(), [&region("eu"), &region("us")]);
        let eu = region("eu");
        assert_eq!(map.nodes_in(&eu).map(NodeName::as_str).collect::<Vec<_>>(), ["p", "s1"]);
        let ends: Vec<String> = map
            .directions_crossing(&region("us"))
            .iter()
            .map(|(a, b)| format!("{a}-{b}"))
            .collect();
        assert_eq!(ends, ["p-s2", "s1-s2", "s2-p", "s2-s1", "s2-client", "client-s2"]);
    }

    #[test]
    fn faults_add_to_the_distance() {
        let map = map();
        let p = "p".parse().unwrap();
        let s2 = "s2".parse().unwrap();
        let healthy = map.add_distance(DirectionFaults::default(), (&p, &s2));
        assert_eq!(healthy.slow, LinkDelay::new(40_000, 0));
        let faulty = DirectionFaults {
            cut: true,
            slow: LinkDelay::new(100_000, 10_000),
            ..DirectionFaults::default()
        };
        let both = map.add_distance(faulty, (&p, &s2));
        assert!(both.has(LinkFaultKind::Cut) && both.slow == LinkDelay::new(140_000, 10_000));
        assert_eq!(
            map.add_distance(DirectionFaults::default(), (&p, &"s1".parse().unwrap())),
            DirectionFaults::default()
        );
    }
}
