//! WAL that the old primary wrote and the new one lacks: from where the new timeline began to where
//! the old primary was last seen. It may hold commits of programs whose writes aren't in the ledger.

use serde::{Deserialize, Serialize};

use crate::vocabulary::text::format_bytes;
use crate::{Group, NodeName};

/// WAL that the primary lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingWal {
    /// The old primary, which wrote it.
    pub by: NodeName,
    /// How much, as far as the lab knows.
    pub bytes: u64,
    /// Whether its end was read; if not, there may be more.
    pub is_exact: bool,
}

impl MissingWal {
    /// PostgreSQL writes WAL on its own, too, so this doesn't claim that other programs committed something.
    pub fn describe(&self, primary: &NodeName) -> String {
        let least = if self.is_exact { "" } else { "at least " };
        format!(
            "the primary {primary} is missing {least}{} of the WAL that {} wrote, and whatever other programs \
             committed in it",
            format_bytes(self.bytes),
            self.by
        )
    }
}

impl Group {
    /// What the primary lacks of the WAL of the one before it; None if nothing is missing, or nothing is known.
    pub fn missing_wal(&self) -> Option<MissingWal> {
        let history = self.history_of(self.primary_node()?);
        let [.., previous, current] = &history[..] else {
            return None;
        };
        let by = &previous.by;
        let fork = current.fork?;
        let since = self.timelines.get(current.index)?.at;

        let (end, is_exact) = match self.rejoins.iter().find(|(at, node, _)| node == by && *at > since) {
            Some((_, _, how)) => (how.end?, true),
            None => {
                let node = self.node(by)?;
                // Its position says how much it wrote only while it is on its own history.
                if self.history_of(node).last()?.index != previous.index {
                    return None;
                }
                (node.sample.as_ref()?.wal, false)
            }
        };

        (end > fork).then(|| MissingWal {
            by: by.clone(),
            bytes: end.bytes_ahead_of(fork),
            is_exact,
        })
    }
}
