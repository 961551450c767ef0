//! Links and their faults. Faults are kept for each direction between two ends, whether a connection exists now or only
//! later.
//!
//! # Adding a link fault
//!
//! Follow the example of `Throttle`:
//!
//! 1. In this file, add a `LinkFaultKind` variant, and a `DirectionFaults` field with `#[serde(default)]`. Compiler
//!    errors will lead you to `blocks` and `delays`, and to the fault's description, journal message and example. They
//!    won't remind you of the remaining steps.
//! 2. Add its row, with its properties, to `spellings!` in `src/cluster/command/link.rs`.
//! 3. Implement it in `src/relay/pump.rs` for bytes, or `src/relay/faults.rs` for whole connections. Add the Linux
//!    command in `src/drive/link/shell_commands.rs`.
//! 4. Offer it in `src/ui/windows/link.rs`, and in `offers` in `src/ui/input/bindings.rs`.
//! 5. If it is silent or adds latency, check where `src/cluster` and `src/control` read the fields `cut` and `slow`.
//! 6. Test it in `tests/postgres/relay/faults.rs` and `tests/model/cluster/timeline.rs`. Add an example to
//!    `tests/model/control/commands.rs`, and regenerate the docs tables.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeName;

mod syntax;

pub use syntax::LinkSyntaxError;
pub use syntax::rate;

const LONGEST_DELAY_US: u64 = 60_000_000;

/// An end of a link: a node, or the clients (the lab's writers).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum LinkEnd {
    Client,
    Node(NodeName),
}

impl LinkEnd {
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
pub struct LinkDelay {
    /// The one-way delay, in microseconds.
    pub delay_us: u64,
    /// The greatest deviation from the delay; at most the delay itself.
    pub jitter_us: u64,
}

impl LinkDelay {
    /// None if the delay is 0 or above one minute, or if the jitter exceeds it.
    pub fn new(delay_us: u64, jitter_us: u64) -> Option<Self> {
        ((1..=LONGEST_DELAY_US).contains(&delay_us) && jitter_us <= delay_us).then_some(Self { delay_us, jitter_us })
    }
}

/// The faults of one direction of a link; by default there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectionFaults {
    /// Nothing arrives, and neither end gets an error.
    pub cut: bool,
    /// New connections from this direction's start are refused, and open ones are reset.
    pub refuse: bool,
    /// Everything arrives later.
    pub slow: Option<LinkDelay>,
    /// The greatest number of bytes a second.
    pub rate: Option<u64>,
    /// Connections from this direction's start are reset after so many microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_us: Option<u64>,
}

/// A fault of one direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkFaultKind {
    Cut,
    Refuse,
    Slow(LinkDelay),
    Throttle(u64),
    Expire(u64),
}

impl LinkFaultKind {
    /// Whether it keeps everything from arriving. Every kind either blocks or [delays](Self::delays).
    fn blocks(self) -> bool {
        match self {
            Self::Cut | Self::Refuse => true,
            Self::Slow(_) | Self::Throttle(_) | Self::Expire(_) => false,
        }
    }

    /// Whether data still arrives, but may be late. After a connection has expired, data waits for the next one.
    fn delays(self) -> bool {
        match self {
            Self::Slow(_) | Self::Throttle(_) | Self::Expire(_) => true,
            Self::Cut | Self::Refuse => false,
        }
    }
}

impl DirectionFaults {
    /// Whether one of its faults keeps everything from arriving, silently or with an error.
    pub fn blocks(&self) -> bool {
        self.active_faults_worst_first().any(LinkFaultKind::blocks)
    }

    /// Whether one of its faults makes data late.
    pub fn delays(&self) -> bool {
        self.active_faults_worst_first().any(LinkFaultKind::delays)
    }

    fn inject(&mut self, kind: LinkFaultKind) {
        match kind {
            LinkFaultKind::Cut => self.cut = true,
            LinkFaultKind::Refuse => self.refuse = true,
            LinkFaultKind::Slow(slow) => self.slow = Some(slow),
            LinkFaultKind::Throttle(rate) => self.rate = Some(rate),
            LinkFaultKind::Expire(us) => self.expires_us = Some(us),
        }
    }

    /// Whether exactly this fault is active.
    pub fn has(&self, kind: LinkFaultKind) -> bool {
        let mut with_fault = *self;
        with_fault.inject(kind);
        with_fault == *self
    }

    /// All faults, the worst first.
    pub fn active_faults_worst_first(&self) -> impl Iterator<Item = LinkFaultKind> + use<> {
        // No `..` here: a new field must not compile until it is listed, or it would neither block nor delay.
        let Self {
            cut,
            refuse,
            slow,
            rate,
            expires_us,
        } = *self;
        [
            cut.then_some(LinkFaultKind::Cut),
            refuse.then_some(LinkFaultKind::Refuse),
            expires_us.map(LinkFaultKind::Expire),
            slow.map(LinkFaultKind::Slow),
            rate.map(LinkFaultKind::Throttle),
        ]
        .into_iter()
        .flatten()
    }
}

/// The links that a command is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkSelector {
    /// Both directions between two ends.
    Between(LinkEnd, LinkEnd),
    /// Only the direction from the first end to the second.
    Toward(LinkEnd, LinkEnd),
    /// Both directions between each end of one list and each of the other.
    Across(Vec<LinkEnd>, Vec<LinkEnd>),
    /// Both directions between one end and every other.
    Of(LinkEnd),
}

impl LinkSelector {
    /// The directions (from, to), in a lab with these nodes.
    pub fn directed_pairs<'a>(&self, nodes: impl Iterator<Item = &'a NodeName>) -> Vec<(LinkEnd, LinkEnd)> {
        let both = |a: &LinkEnd, b: &LinkEnd| [(a.clone(), b.clone()), (b.clone(), a.clone())];
        match self {
            Self::Between(a, b) => both(a, b).to_vec(),
            Self::Toward(a, b) => vec![(a.clone(), b.clone())],
            Self::Across(left, right) => left
                .iter()
                .flat_map(|a| right.iter().flat_map(move |b| both(a, b)))
                .collect(),
            Self::Of(a) => {
                let others = nodes
                    .map(|n| LinkEnd::Node(n.clone()))
                    .chain([LinkEnd::Client])
                    .filter(|b| b != a);
                others.flat_map(|b| both(a, &b)).collect()
            }
        }
    }

    /// Whether these are the same links, in a lab with these nodes.
    pub fn is_same_as<'a>(&self, other: &Self, nodes: impl Iterator<Item = &'a NodeName> + Clone) -> bool {
        let sorted = |which: &Self| {
            let mut pairs = which.directed_pairs(nodes.clone());
            pairs.sort();
            pairs
        };
        sorted(self) == sorted(other)
    }

    /// Whether there are links between nodes among them, not only links of the clients.
    pub fn includes_node_to_node_link<'a>(&self, nodes: impl Iterator<Item = &'a NodeName>) -> bool {
        self.directed_pairs(nodes)
            .iter()
            .any(|(a, b)| a.node().is_some() && b.node().is_some())
    }

    /// The ends that are named.
    pub fn named_ends(&self) -> Vec<&LinkEnd> {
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
    pub from: LinkEnd,
    /// The other end.
    pub to: LinkEnd,
    /// Whether both directions have it.
    pub both: bool,
    pub kind: LinkFaultKind,
}

/// The traffic of one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectionTraffic {
    pub bytes: u64,
    /// Messages of PostgreSQL's protocol; None if something else passed, such as encrypted data.
    pub messages: Option<u64>,
}

/// The traffic between two ends since their relay began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// The end that connects.
    pub from: LinkEnd,
    /// The end that it connects to.
    pub to: LinkEnd,
    /// What the connecting end sent.
    pub up: DirectionTraffic,
    /// What the connecting end received.
    pub down: DirectionTraffic,
    /// How often an answer followed a request.
    pub round_trips: u64,
    /// Connections open now.
    pub open: u64,
    /// Open connections that wait for an answer.
    #[serde(default)]
    pub waiting: u64,
    /// Whether it is the traffic of programs other than the lab's own.
    #[serde(default)]
    pub external: bool,
}

/// The faults of all links.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    from = "Vec<((LinkEnd, LinkEnd), DirectionFaults)>",
    into = "Vec<((LinkEnd, LinkEnd), DirectionFaults)>"
)]
pub struct Links(BTreeMap<(LinkEnd, LinkEnd), DirectionFaults>);

impl From<Vec<((LinkEnd, LinkEnd), DirectionFaults)>> for Links {
    fn from(directions: Vec<((LinkEnd, LinkEnd), DirectionFaults)>) -> Self {
        Self(directions.into_iter().collect())
    }
}

impl From<Links> for Vec<((LinkEnd, LinkEnd), DirectionFaults)> {
    fn from(links: Links) -> Self {
        links.0.into_iter().collect()
    }
}

impl Links {
    /// The faults of the direction from one end to the other.
    pub fn direction_faults(&self, from: &LinkEnd, to: &LinkEnd) -> DirectionFaults {
        // Each frame asks this hundreds of times, and building the key is the costly part.
        if self.is_healthy() {
            return DirectionFaults::default();
        }
        self.0.get(&(from.clone(), to.clone())).copied().unwrap_or_default()
    }

    /// The faults of the direction from one node to another.
    pub fn faults_between_nodes(&self, from: &NodeName, to: &NodeName) -> DirectionFaults {
        self.direction_faults(&LinkEnd::Node(from.clone()), &LinkEnd::Node(to.clone()))
    }

    /// The faults of both directions: from `a` to `b`, and back.
    pub fn faults_in_both_directions(&self, a: &LinkEnd, b: &LinkEnd) -> [DirectionFaults; 2] {
        [self.direction_faults(a, b), self.direction_faults(b, a)]
    }

    /// Whether the link between two ends is cut in either direction.
    pub fn is_cut(&self, a: &LinkEnd, b: &LinkEnd) -> bool {
        self.direction_faults(a, b).cut || self.direction_faults(b, a).cut
    }

    /// Whether the link between two ends has any fault in either direction.
    pub fn has_fault(&self, a: &LinkEnd, b: &LinkEnd) -> bool {
        self.faults_in_both_directions(a, b) != [DirectionFaults::default(); 2]
    }

    /// Whether no link has a fault.
    pub fn is_healthy(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a fault to each of these directions.
    pub fn inject(&mut self, pairs: Vec<(LinkEnd, LinkEnd)>, kind: LinkFaultKind) {
        for pair in pairs {
            self.0.entry(pair).or_default().inject(kind);
        }
    }

    /// Removes all faults of these directions.
    pub fn heal(&mut self, pairs: &[(LinkEnd, LinkEnd)]) {
        for pair in pairs {
            self.0.remove(pair);
        }
    }

    /// Removes the faults of a node that no longer exists.
    pub fn remove_faults_of_node(&mut self, node: &NodeName) {
        self.0
            .retain(|(a, b), _| a.node() != Some(node) && b.node() != Some(node));
    }

    /// Removes all faults of the clients' links.
    pub fn heal_clients(&mut self) {
        self.0
            .retain(|(a, b), _| *a != LinkEnd::Client && *b != LinkEnd::Client);
    }

    /// The ends (of these nodes and the clients) that are cut off from every other, both ways.
    pub fn isolated_ends<'a>(&self, nodes: impl Iterator<Item = &'a NodeName>) -> Vec<LinkEnd> {
        let ends: Vec<LinkEnd> = nodes
            .map(|n| LinkEnd::Node(n.clone()))
            .chain([LinkEnd::Client])
            .collect();
        let silent = |a: &LinkEnd, b: &LinkEnd| self.direction_faults(a, b).cut && self.direction_faults(b, a).cut;
        // With two ends each is cut off from the other: that is a cut link, not an isolated node.
        let alone = |end: &&LinkEnd| ends.len() > 2 && ends.iter().filter(|b| b != end).all(|b| silent(end, b));
        ends.iter().filter(alone).cloned().collect()
    }

    /// All faults, each once.
    pub fn faults(&self) -> Vec<LinkFault> {
        let mut found = Vec::new();
        for ((from, to), faults) in &self.0 {
            for kind in faults.active_faults_worst_first() {
                let both = self.direction_faults(to, from).has(kind);
                if !both || from < to {
                    found.push(LinkFault {
                        from: from.clone(),
                        to: to.clone(),
                        both,
                        kind,
                    });
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(text: &str) -> LinkEnd {
        text.parse().unwrap()
    }

    fn links_with(faults: &[(&str, LinkFaultKind)]) -> Links {
        let nodes: Vec<NodeName> = ["p", "s1", "s2"].map(|n| n.parse().unwrap()).into();
        let mut links = Links::default();
        for (which, fault_kind) in faults {
            links.inject(
                which.parse::<LinkSelector>().unwrap().directed_pairs(nodes.iter()),
                *fault_kind,
            );
        }
        links
    }

    #[test]
    fn faults_combine_and_heal() {
        let slow = LinkFaultKind::Slow(LinkDelay::new(80_000, 10_000).unwrap());
        let mut links = links_with(&[
            ("p s1", slow),
            ("s1 p", LinkFaultKind::Cut),
            ("p -> s2", LinkFaultKind::Refuse),
        ]);

        assert_eq!(
            links
                .direction_faults(&end("s1"), &end("p"))
                .active_faults_worst_first()
                .collect::<Vec<_>>(),
            [LinkFaultKind::Cut, slow]
        );

        let faults: Vec<_> = links
            .faults()
            .into_iter()
            .map(|f| (f.from.to_string(), f.to.to_string(), f.both))
            .collect();
        let names = |a: &str, b: &str, both| (a.to_owned(), b.to_owned(), both);
        assert_eq!(
            faults,
            [names("p", "s1", true), names("p", "s1", true), names("p", "s2", false)]
        );
        links.heal(&[(end("p"), end("s1"))]);
        assert!(
            links.has_fault(&end("p"), &end("s1"))
                && links.direction_faults(&end("p"), &end("s1")) == DirectionFaults::default()
        );
        links.remove_faults_of_node(&"p".parse().unwrap());
        assert!(links.is_healthy());
    }

    #[test]
    fn isolated_node_is_cut_off_from_nodes_and_clients() {
        let nodes: Vec<NodeName> = ["p", "s1", "s2"].map(|n| n.parse().unwrap()).into();
        let all = LinkSelector::Of(end("s1")).directed_pairs(nodes.iter());
        assert_eq!(all.len(), 6);
        let mut links = Links::default();
        links.inject(all, LinkFaultKind::Cut);
        assert_eq!(links.isolated_ends(nodes.iter()), [end("s1")]);
        links.heal(&[(LinkEnd::Client, end("s1"))]);
        assert!(links.isolated_ends(nodes.iter()).is_empty());
        assert_eq!(links_with(&[("p | s1 s2", LinkFaultKind::Cut)]).faults().len(), 2);
    }

    #[test]
    fn links_survive_a_serde_round_trip() {
        let links = links_with(&[
            ("p | s1 client", LinkFaultKind::Throttle(1_024)),
            ("s2 -> p", LinkFaultKind::Cut),
        ]);
        let text = serde_json::to_string(&links).unwrap();
        assert_eq!(serde_json::from_str::<Links>(&text).unwrap(), links);
    }
}
