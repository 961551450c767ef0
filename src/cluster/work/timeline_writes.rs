//! On which timeline each write was acknowledged. That decides which servers can have it, and which change of the
//! primary can have lost it.

use std::collections::BTreeMap;

use replab_data::NodeName;
use replab_data::work::write_ids::{Ack, IdRange, WriteIds, add_all, add_range};
use serde::{Deserialize, Serialize};

use crate::{Group, Node};

/// The acknowledged writes, by timeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineWrites {
    /// The keys are indexes into `Group::timelines`. When the clients move between two running primaries, one report
    /// of the writer has answers from both. Its writes are listed under both timelines.
    pub(crate) by_timeline: BTreeMap<usize, WriteIds>,
    /// Writes on the lab's primary while its timeline isn't known, as it isn't for a moment after a promotion.
    unplaced: WriteIds,
    /// The writes in the writer's last report.
    last_report: WriteIds,
}

impl Group {
    /// Records the timeline of the writes that are acknowledged in these answers.
    pub(crate) fn place_acks(&mut self, answers: &[(IdRange, Ack)]) {
        let mut writes = WriteIds::new();
        for (range, ack) in answers {
            if matches!(ack, Ack::Acked | Ack::AckedWithWarning) {
                add_range(&mut writes, *range);
            }
        }

        let server = self.writer.arrived.clone();
        self.place_writes(server.as_ref(), &writes);
        self.ledger.timeline_writes.last_report = writes;
    }

    /// A server's first acknowledgement is announced right after the report that has it.
    pub fn place_first_acks(&mut self, server: &NodeName) {
        let writes = std::mem::take(&mut self.ledger.timeline_writes.last_report);
        self.place_writes(Some(server), &writes);
    }

    /// If `server` isn't a second primary, only the lab's primary can have acknowledged the writes.
    fn place_writes(&mut self, server: Option<&NodeName>, writes: &WriteIds) {
        let rival = self.rival_primaries().find(|rival| Some(&rival.name) == server);
        let rival = rival.or_else(|| self.former_primary_with_clients(server?));
        if let Some(history) = rival.and_then(|rival| rival.history) {
            let by_timeline = &mut self.ledger.timeline_writes.by_timeline;
            return add_all(by_timeline.entry(history).or_default(), writes);
        }

        add_all(&mut self.ledger.timeline_writes.unplaced, writes);
        // After a restart, the server may have other data than its last sample shows.
        if self.primary_node().is_some_and(Node::is_primary_now) {
            self.place_writes_of_primary();
        }
    }

    /// If `target` keeps the clients on a former primary, it may acknowledge writes before the lab has seen it start.
    fn former_primary_with_clients(&self, server: &NodeName) -> Option<&Node> {
        let has_clients = self.writer.plan.target.as_ref() == Some(server) && self.patroni.is_none();
        let is_former = self.primary.as_ref().is_some_and(|primary| primary != server);
        self.node(server)
            .filter(|node| has_clients && is_former && node.is_primary())
    }

    /// Assigns the primary's latest writes to its timeline, if that is known.
    pub(crate) fn place_writes_of_primary(&mut self) {
        if let Some(history) = self.last_primary_history() {
            let writes = &mut self.ledger.timeline_writes;
            let unplaced = std::mem::take(&mut writes.unplaced);
            add_all(writes.by_timeline.entry(history).or_default(), &unplaced);
        }
    }
}
