//! Which servers are ahead of a standby that is to be promoted, as far as that is sure: what it lacks is lost, or stays with another primary.

use crate::model::nodes::sample::{NodeState, Role};
use crate::model::{Group, Lsn, Node, NodeName, Stamp};

impl Group {
    /// Standbys and running primaries that are surely ahead of this standby, and by how many bytes (the greatest
    /// of received and replayed counts). WAL grows all the time, so only a sample from before this standby's own
    /// sample began proves that: if the other server's last sample is later, the one before it counts.
    pub fn ahead_of(&self, name: &NodeName) -> Vec<(NodeName, u64)> {
        let Some(own) = self.node(name) else { return Vec::new() };
        let Some((at, seen)) = place(own).zip(own.look_began()) else { return Vec::new() };
        let others = self.nodes.iter().filter(|n| n.name != *name && has_its_log(n) && self.comparable(n, own));
        let ahead = others.filter_map(|n| Some((n, position_at(n, seen)?))).filter(|(_, there)| *there > at);
        let ahead = ahead.map(|(n, there)| (n.name.clone(), there.1.bytes_ahead_of(at.1)));
        // On a later timeline but no further: its history has parted from this one's.
        ahead.filter(|(_, bytes)| *bytes > 0).collect()
    }

    /// The same in sentences, with what it means for a promotion.
    pub fn ahead_in_words(&self, chosen: &NodeName, amount: impl Fn(u64) -> String) -> Option<String> {
        let primary = |n: &NodeName| self.node(n).is_some_and(|n| n.role() == Some(Role::Primary));
        let (primaries, standbys): (Vec<_>, Vec<_>) = self.ahead_of(chosen).into_iter().partition(|(n, _)| primary(n));
        let more = |(n, bytes): &(NodeName, u64)| format!("{n} has {} more WAL than {chosen}.", amount(*bytes));
        let sentences: Vec<String> = standbys.iter().map(more).collect();
        let names: Vec<&str> = standbys.iter().map(|(n, _)| n.as_str()).collect();
        let lost = (!sentences.is_empty()).then(|| {
            format!(
                "{} If {chosen} is promoted, {chosen} lacks these changes, and {} can't follow {chosen} until a rewind throws them away.",
                sentences.join(" "),
                names.join(" and ")
            )
        });
        let apart = primaries.iter().map(|(p, bytes)| {
            let frozen = self.node(p).is_some_and(|n| n.state == NodeState::Frozen);
            format!(
                "{p} is a primary that {}, and ahead of {chosen} by {}. {chosen} will lack that, and {p} stays a second primary until it \
                 is fenced.",
                if frozen { "is frozen" } else { "runs" },
                amount(*bytes)
            )
        });
        let sentences: Vec<String> = lost.into_iter().chain(apart).collect();
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}

fn place(node: &Node) -> Option<(u32, Lsn)> {
    node.sample.as_ref().map(|s| (s.timeline, s.wal))
}

fn position_at(node: &Node, seen: Stamp) -> Option<(u32, Lsn)> {
    match node.seen {
        Some(at) if at > seen => {
            node.before.filter(|before| before.0 <= seen).map(|(_, timeline, wal)| (timeline, wal))
        }
        _ => place(node),
    }
}

/// Whether its WAL counts: a primary that is gone is what a promotion is for.
fn has_its_log(node: &Node) -> bool {
    node.role() == Some(Role::Standby) || matches!(node.state, NodeState::Running | NodeState::Frozen)
}
