//! Links and their faults. Faults are kept for each direction between two ends, whether a connection exists now or only later.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::NodeName;

mod words;

pub use words::BadWhich;
pub(in crate::model) use words::rate;

const LONGEST_DELAY_US: u64 = 60_000_000;

/// An end of a link: a node, or the clients (the lab's writers).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum End {
    Client,
    Node(NodeName),
}

impl End {
    /// The node, unless it is the clients.
    pub fn node(&self) -> Option<&NodeName> {
        match self {
            Self::Node(name) => Some(name),
            Self::Client => None,
        }
    }
}

/// A delay of every byte, with jitter; the order stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slow {
    /// The delay one way, in microseconds.
    pub delay_us: u64,
    /// The greatest deviation from the delay; at most the delay itself.
    pub jitter_us: u64,
}

impl Slow {
    /// None if the delay is 0 or above one minute, or if the jitter exceeds it.
    pub fn new(delay_us: u64, jitter_us: u64) -> Option<Self> {
        ((1..=LONGEST_DELAY_US).contains(&delay_us) && jitter_us <= delay_us).then_some(Self { delay_us, jitter_us })
    }
}

/// The faults of one direction of a link; by default there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lane {
    /// Nothing arrives, and neither end gets an error.
    pub cut: bool,
    /// New connections from this direction's start are refused, and open ones are reset.
    pub refuse: bool,
    /// Everything arrives later.
    pub slow: Option<Slow>,
    /// The greatest number of bytes a second.
    pub rate: Option<u64>,
    /// Connections from this direction's start are reset after so many microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_us: Option<u64>,
}

/// A fault of one direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each is the field of Lane of that name")]
pub enum Harm {
    Cut,
    Refuse,
    Slow(Slow),
    Throttle(u64),
    Expire(u64),
}

impl Lane {
    fn harm(&mut self, harm: Harm) {
        match harm {
            Harm::Cut => self.cut = true,
            Harm::Refuse => self.refuse = true,
            Harm::Slow(slow) => self.slow = Some(slow),
            Harm::Throttle(rate) => self.rate = Some(rate),
            Harm::Expire(us) => self.expires_us = Some(us),
        }
    }

    /// Whether exactly this fault is active.
    pub fn has(&self, harm: Harm) -> bool {
        let mut more = *self;
        more.harm(harm);
        more == *self
    }

    /// All faults, the worst first.
    pub fn harms(&self) -> impl Iterator<Item = Harm> + use<> {
        let cut = self.cut.then_some(Harm::Cut);
        let refuse = self.refuse.then_some(Harm::Refuse);
        let expire = self.expires_us.map(Harm::Expire);
        [cut, refuse, expire, self.slow.map(Harm::Slow), self.rate.map(Harm::Throttle)].into_iter().flatten()
    }
}

/// The links that a command is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Which {
    /// Both directions between two ends.
    Between(End, End),
    /// Only the direction from the first end to the second.
    Toward(End, End),
    /// Both directions between each end of one list and each of the other.
    Across(Vec<End>, Vec<End>),
    /// Both directions between one end and every other.
    Of(End),
}

impl Which {
    /// The directions (from, to), in a lab with these nodes.
    pub fn pairs<'a>(&self, nodes: impl Iterator<Item = &'a NodeName>) -> Vec<(End, End)> {
        let both = |a: &End, b: &End| [(a.clone(), b.clone()), (b.clone(), a.clone())];
        match self {
            Self::Between(a, b) => both(a, b).to_vec(),
            Self::Toward(a, b) => vec![(a.clone(), b.clone())],
            Self::Across(left, right) => left.iter().flat_map(|a| right.iter().flat_map(move |b| both(a, b))).collect(),
            Self::Of(a) => {
                let others = nodes.map(|n| End::Node(n.clone())).chain([End::Client]).filter(|b| b != a);
                others.flat_map(|b| both(a, &b)).collect()
            }
        }
    }

    /// Whether these are the same links, in a lab with these nodes.
    pub fn is_same_as<'a>(&self, other: &Self, nodes: impl Iterator<Item = &'a NodeName> + Clone) -> bool {
        let sorted = |which: &Self| {
            let mut pairs = which.pairs(nodes.clone());
            pairs.sort();
            pairs
        };
        sorted(self) == sorted(other)
    }

    /// Whether there are links between nodes among them, not only links of the clients.
    pub fn is_between_nodes<'a>(&self, nodes: impl Iterator<Item = &'a NodeName>) -> bool {
        self.pairs(nodes).iter().any(|(a, b)| a.node().is_some() && b.node().is_some())
    }

    /// The ends that are named.
    pub fn ends(&self) -> Vec<&End> {
        match self {
            Self::Between(a, b) | Self::Toward(a, b) => vec![a, b],
            Self::Across(left, right) => left.iter().chain(right).collect(),
            Self::Of(a) => vec![a],
        }
    }
}

/// A fault as it is shown: once for both directions if they have the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkFault {
    /// The start; the first by name if both directions have the fault.
    pub from: End,
    /// The other end.
    pub to: End,
    /// Whether both directions have it.
    pub both: bool,
    pub harm: Harm,
}

/// The traffic of one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Passed {
    pub bytes: u64,
    /// Messages of PostgreSQL's protocol; None if something else passed, such as encrypted data.
    pub messages: Option<u64>,
}

/// The traffic between two ends since their relay began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// The end that connects.
    pub from: End,
    /// The end that it connects to.
    pub to: End,
    /// What the connecting end sent.
    pub up: Passed,
    /// What the connecting end received.
    pub down: Passed,
    /// How often an answer followed a request.
    pub round_trips: u64,
    /// Connections open now.
    pub open: u64,
    /// Open connections that wait for an answer.
    #[serde(default)]
    pub waiting: u64,
    /// Whether it is the traffic of programs other than the lab's own.
    #[serde(default)]
    pub programs: bool,
}

/// The faults of all links.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<((End, End), Lane)>", into = "Vec<((End, End), Lane)>")]
pub struct Links(BTreeMap<(End, End), Lane>);

impl From<Vec<((End, End), Lane)>> for Links {
    fn from(lanes: Vec<((End, End), Lane)>) -> Self {
        Self(lanes.into_iter().collect())
    }
}

impl From<Links> for Vec<((End, End), Lane)> {
    fn from(links: Links) -> Self {
        links.0.into_iter().collect()
    }
}

impl Links {
    /// The faults of the direction from one end to the other.
    pub fn lane(&self, from: &End, to: &End) -> Lane {
        self.0.get(&(from.clone(), to.clone())).copied().unwrap_or_default()
    }

    /// The same between nodes.
    pub fn between(&self, from: &NodeName, to: &NodeName) -> Lane {
        self.lane(&End::Node(from.clone()), &End::Node(to.clone()))
    }

    /// The faults of both directions: from `a` to `b`, and back.
    pub fn both_ways(&self, a: &End, b: &End) -> [Lane; 2] {
        [self.lane(a, b), self.lane(b, a)]
    }

    /// Whether the link between two ends is cut in either direction.
    pub fn is_cut(&self, a: &End, b: &End) -> bool {
        self.lane(a, b).cut || self.lane(b, a).cut
    }

    /// Whether the link between two ends has any fault in either direction.
    pub fn touches(&self, a: &End, b: &End) -> bool {
        self.both_ways(a, b) != [Lane::default(); 2]
    }

    /// Whether no link has a fault.
    pub fn is_healthy(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a fault to each of these directions.
    pub fn harm(&mut self, pairs: Vec<(End, End)>, harm: Harm) {
        for pair in pairs {
            self.0.entry(pair).or_default().harm(harm);
        }
    }

    /// Removes all faults of these directions.
    pub fn heal(&mut self, pairs: &[(End, End)]) {
        for pair in pairs {
            self.0.remove(pair);
        }
    }

    /// Removes the faults of a node that no longer exists.
    pub fn forget(&mut self, node: &NodeName) {
        self.0.retain(|(a, b), _| a.node() != Some(node) && b.node() != Some(node));
    }

    /// Removes all faults of the clients' links.
    pub fn spare_clients(&mut self) {
        self.0.retain(|(a, b), _| *a != End::Client && *b != End::Client);
    }

    /// The ends (of these nodes and the clients) that are cut off from every other, both ways.
    pub fn isolated<'a>(&self, nodes: impl Iterator<Item = &'a NodeName>) -> Vec<End> {
        let ends: Vec<End> = nodes.map(|n| End::Node(n.clone())).chain([End::Client]).collect();
        let silent = |a: &End, b: &End| self.lane(a, b).cut && self.lane(b, a).cut;
        // With two ends each is cut off from the other: that is a cut link, not an isolated node.
        let alone = |end: &&End| ends.len() > 2 && ends.iter().filter(|b| b != end).all(|b| silent(end, b));
        ends.iter().filter(alone).cloned().collect()
    }

    /// All faults, each once.
    pub fn faults(&self) -> Vec<LinkFault> {
        let mut found = Vec::new();
        for ((from, to), lane) in &self.0 {
            for harm in lane.harms() {
                let both = self.lane(to, from).has(harm);
                if !both || from < to {
                    found.push(LinkFault { from: from.clone(), to: to.clone(), both, harm });
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(text: &str) -> End {
        text.parse().unwrap()
    }

    fn after(acts: &[(&str, Harm)]) -> Links {
        let nodes: Vec<NodeName> = ["p", "s1", "s2"].map(|n| n.parse().unwrap()).into();
        let mut links = Links::default();
        for (which, harm) in acts {
            links.harm(which.parse::<Which>().unwrap().pairs(nodes.iter()), *harm);
        }
        links
    }

    #[test]
    fn faults_combine_and_heal() {
        let slow = Harm::Slow(Slow::new(80_000, 10_000).unwrap());
        let mut links = after(&[("p s1", slow), ("s1 p", Harm::Cut), ("p -> s2", Harm::Refuse)]);
        assert_eq!(links.lane(&end("s1"), &end("p")).harms().collect::<Vec<_>>(), [Harm::Cut, slow]);
        let said: Vec<_> = links.faults().into_iter().map(|f| (f.from.to_string(), f.to.to_string(), f.both)).collect();
        let names = |a: &str, b: &str, both| (a.to_owned(), b.to_owned(), both);
        assert_eq!(said, [names("p", "s1", true), names("p", "s1", true), names("p", "s2", false)]);
        links.heal(&[(end("p"), end("s1"))]);
        assert!(links.touches(&end("p"), &end("s1")) && links.lane(&end("p"), &end("s1")) == Lane::default());
        links.forget(&"p".parse().unwrap());
        assert!(links.is_healthy());
    }

    #[test]
    fn an_isolated_node_is_cut_off_from_nodes_and_clients() {
        let nodes: Vec<NodeName> = ["p", "s1", "s2"].map(|n| n.parse().unwrap()).into();
        let all = Which::Of(end("s1")).pairs(nodes.iter());
        assert_eq!(all.len(), 6);
        let mut links = Links::default();
        links.harm(all, Harm::Cut);
        assert_eq!(links.isolated(nodes.iter()), [end("s1")]);
        links.heal(&[(End::Client, end("s1"))]);
        assert!(links.isolated(nodes.iter()).is_empty());
        assert_eq!(after(&[("p | s1 s2", Harm::Cut)]).faults().len(), 2);
    }

    #[test]
    fn it_is_kept_as_it_is() {
        let links = after(&[("p | s1 client", Harm::Throttle(1_024)), ("s2 -> p", Harm::Cut)]);
        let text = serde_json::to_string(&links).unwrap();
        assert_eq!(serde_json::from_str::<Links>(&text).unwrap(), links);
    }
}
