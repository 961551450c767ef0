//! What reading the nodes found: the writer's rows on each, or why they couldn't be read.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::primaries::row_changes::WriterChanges;
use crate::work::write_ids::WriteIds;

/// The lab's writes on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeReading {
    /// All its rows were read.
    Rows {
        /// The ids of the rows.
        present: WriteIds,
        system_identifier: u64,
        /// The lab's marker row, if there is one.
        marker: Option<String>,
    },
    /// It couldn't be read, for this reason.
    Unreadable(String),
}

impl NodeReading {
    /// The ids of its rows, if they were read.
    pub fn rows(&self) -> Option<&WriteIds> {
        if let Self::Rows { present, .. } = self {
            Some(present)
        } else {
            None
        }
    }
}

/// The result of reading all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReading {
    pub nodes: BTreeMap<NodeName, NodeReading>,
    /// The changes of shared rows that each node has.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub written: BTreeMap<NodeName, Vec<WriterChanges>>,
    /// How many of the writer's rows were deleted on each node, by its statistics. Nodes with none are left out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deleted: BTreeMap<NodeName, u64>,
}

impl ClusterReading {
    /// Removes the rows of clients outside `own_clients`, which came from other groups, and returns those that `node`
    /// had.
    pub fn take_other_groups_rows(&mut self, own_clients: &RangeInclusive<u32>, node: Option<&NodeName>) -> WriteIds {
        let mut foreign = WriteIds::new();
        for (name, reading) in &mut self.nodes {
            let NodeReading::Rows { present, .. } = reading else {
                continue;
            };

            let (ours, theirs) = std::mem::take(present)
                .into_iter()
                .partition(|(client, _)| own_clients.contains(client));
            *present = ours;
            if Some(name) == node {
                foreign = theirs;
            }
        }
        foreign
    }
}
