//! The watched query, and its result on each server. `drive` reports a result only when it has changed, so the last one
//! holds until a failure is reported.

use std::collections::BTreeMap;

use replab_data::nodes::watch::{RowSet, WatchAnswer};
use replab_data::text::joined;
use replab_data::{NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::{Cluster, Node};

pub mod comparison;

/// How many results of each server are kept: the current one, and those before it.
const KEPT_RESULTS: usize = 4;

/// What is known of the query on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRows {
    /// Its last distinct results, the newest first.
    pub results: Vec<RowSet>,
    /// While readings fail: when the newest result was last read.
    pub last_read: Option<Stamp>,
    /// The query's error, while the server refuses it.
    pub error: Option<String>,
    /// Its result when it last became the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at_promotion: Option<RowSet>,
}

impl ServerRows {
    /// When the newest result was last read, unless it is live. A sample may find the server gone before the query
    /// times out.
    fn outdated_since(&self, node: &Node) -> Option<Stamp> {
        if node.is_responding() {
            self.last_read
        } else {
            self.last_read.or(node.sampled_at)
        }
    }
}

/// A query that runs again and again on every server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The operation that started it.
    pub id: OpId,
    pub query: String,
    pub servers: BTreeMap<NodeName, ServerRows>,
}

impl Watch {
    /// Stores answers that arrived at `now`.
    pub fn record(&mut self, now: Stamp, answers: Vec<(NodeName, WatchAnswer)>) {
        for (node, answer) in answers {
            let server = self.servers.entry(node).or_default();
            match answer {
                WatchAnswer::Rows(rows) => {
                    server.last_read = None;
                    server.error = None;
                    if server.results.first() != Some(&rows) {
                        server.results.insert(0, rows);
                        server.results.truncate(KEPT_RESULTS);
                    }
                }
                WatchAnswer::Failed { error, read_ms_ago } => {
                    let read_at = Stamp(now.0.saturating_sub(read_ms_ago.saturating_mul(1_000)));
                    server.last_read.get_or_insert(read_at);
                    server.error = error;
                }
            }
        }
    }

    pub(crate) fn record_promotion(&mut self, node: &NodeName) {
        if let Some(server) = self.servers.get_mut(node) {
            server.at_promotion = server.results.first().cloned();
        }
    }

    /// A node's live result in one line, such as `1, tea; 2, milk` or `no rows`; None if it can't be read now.
    pub fn live_text(&self, node: &Node) -> Option<String> {
        let server = self
            .servers
            .get(&node.name)
            .filter(|server| server.outdated_since(node).is_none())?;
        let rows = &server.results.first()?.rows;
        Some(if rows.is_empty() {
            "no rows".to_owned()
        } else {
            joined(rows.iter().map(|row| row_text(row)), "; ")
        })
    }

    /// The query, and every value and error that is kept.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        let results = self.servers.values().flat_map(|server| &server.results);
        let values = results.flat_map(|result| result.rows.iter().flatten().flatten());
        values
            .chain(self.servers.values().filter_map(|server| server.error.as_ref()))
            .chain([&self.query])
    }
}

/// Values with commas between them.
pub fn row_text(values: &[Option<String>]) -> String {
    joined(values.iter().map(|value| value.as_deref().unwrap_or("NULL")), ", ")
}

/// Stores changed answers, unless their query is no longer watched.
pub fn on_answers(cluster: &mut Cluster, id: OpId, answers: Vec<(NodeName, WatchAnswer)>) -> Vec<Effect> {
    let Some(watch) = cluster.shared.watch.as_mut().filter(|watch| watch.id == id) else {
        return Vec::new();
    };
    watch.record(cluster.shared.now, answers);

    // An answer that waited in the queue makes the last reading seem later than it was.
    for node in cluster.groups.iter().flat_map(|group| &group.nodes) {
        if node.is_down()
            && let Some(server) = watch.servers.get_mut(&node.name)
        {
            server.last_read = server.last_read.map(|at| at.min(node.state_since));
        }
    }
    Vec::new()
}
