//! Replication slots: how much WAL each keeps, its limit, and its state in PostgreSQL's own words.

use replab_data::NodeName;
use replab_data::nodes::sample::SlotRow;
use replab_data::terms::WalStatus;

use crate::{Group, Node};

/// A replication slot.
#[derive(Clone, Debug, PartialEq)]
pub struct Slot {
    /// The node it is on.
    pub on: NodeName,
    /// PostgreSQL's row for it.
    pub row: SlotRow,
    /// max_slot_wal_keep_size of that node; None for no limit.
    pub limit: Option<u64>,
    /// Whether the row is fresh; else it is the last known.
    pub fresh: bool,
}

impl Slot {
    /// Whether its WAL is gone, so that nothing can stream from it.
    pub fn is_lost(&self) -> bool {
        self.row.wal_status == Some(WalStatus::Lost)
    }

    /// Bytes of WAL that it keeps; None if it keeps none or is lost.
    pub fn retained_wal_bytes(&self) -> Option<u64> {
        if self.is_lost() {
            return None;
        }
        self.row.kept_bytes.map(|bytes| bytes.max(0).unsigned_abs())
    }
}

impl Group {
    /// All slots of all nodes.
    pub fn slots(&self) -> Vec<Slot> {
        self.nodes.iter().flat_map(slots_on).collect()
    }

    /// The slot that a standby uses: `primary_slot_name` on its upstream.
    pub fn slot_of(&self, standby: &Node) -> Option<Slot> {
        slots_on(self.upstream_of(standby)?).find(|s| Some(s.row.name.as_str()) == standby.slot_name())
    }
}

fn slots_on(node: &Node) -> impl Iterator<Item = Slot> {
    node.sample.iter().flat_map(move |sample| {
        sample.slots.iter().map(move |row| Slot {
            on: node.name.clone(),
            row: row.clone(),
            limit: sample.settings.max_slot_wal_keep_bytes,
            fresh: node.is_responding(),
        })
    })
}
