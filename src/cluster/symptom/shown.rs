//! The symptoms that the last tick has recorded. Reading them is cheaper than a diagnosis.

use crate::primaries::subscriptions::SubscriptionStatus;
use crate::symptom::Symptom;
use crate::{Model, Node};

/// The last tick is never older than this.
const LAST_TICK_MS: u64 = 500;

impl Model<'_> {
    /// Whether a node has had this symptom for its grace period.
    fn has_shown(self, node: &Node, symptom: Symptom, subject_key: &str) -> bool {
        node.symptoms.iter().any(|known| {
            let is_current = self.shared.now.ms_since(known.last_seen) < self.shared.extended(LAST_TICK_MS);
            let has_lasted = known.last_seen.ms_since(known.since) >= self.shared.extended(symptom.spec().grace_ms);
            known.symptom == symptom && known.subject == subject_key && is_current && has_lasted
        })
    }

    /// Whether a standby is known to get no WAL, whatever its WAL receiver says.
    pub(crate) fn gets_no_wal(self, standby: &Node) -> bool {
        self.has_shown(standby, Symptom::NotConnected, "")
    }

    /// Whether a subscription of this group is known to leave out tables, so that its heartbeat proves nothing about them.
    pub fn lacks_tables(self, status: &SubscriptionStatus) -> bool {
        self.node(&status.subscriber).is_some_and(|node| {
            let mut rows = node.subscriptions().iter();
            rows.any(|row| row.name == status.name() && self.has_shown(node, Symptom::LacksTables, &row.key()))
        })
    }
}
