//! A request to count the transactions in a server's WAL, and its answer.

use serde::{Deserialize, Serialize};

use crate::archive::segment::Segment;
use crate::failover::transactions::TransactionCount;
use crate::{ExactStep, Lsn, NodeName};

/// The transactions to count: those whose commit record is on one timeline, between two positions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalRange {
    pub timeline: u32,
    pub from: Lsn,
    /// None for the end of the server's WAL.
    pub until: Option<Lsn>,
    /// The server's history: each timeline's number, and where it begins.
    pub history: Vec<(u32, Lsn)>,
}

impl WalRange {
    /// How to read the same WAL on a plain server.
    pub fn waldump_step(&self, node: &NodeName) -> ExactStep {
        let end = self.until.map_or_default(|end| format!(" -e {end}"));
        ExactStep::RealWorld(format!(
            "run `pg_waldump -p $PGDATA/pg_wal -t {} -s {}{end}` on {node}",
            self.timeline, self.from
        ))
    }

    pub fn first_segment(&self) -> u64 {
        Segment::number_at(self.from)
    }
}

/// What to read on one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalRequest {
    pub node: NodeName,
    pub ranges: Vec<WalRange>,
    /// The running server whose catalogs name the tables.
    pub catalog_node: NodeName,
    /// Where its history parts from the node's, if it does. Its catalogs say nothing about later tables.
    pub catalog_fork: Option<Lsn>,
    /// If a restored primary may have overwritten this WAL: when that server started, in microseconds since 1970.
    pub overwritten_since_us: Option<i64>,
}

/// The counting that is a part of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalWork {
    pub requests: Vec<WalRequest>,
    /// The equivalent on plain servers, also for the WAL that has been counted already.
    pub steps: Vec<ExactStep>,
}

/// The result of reading one range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedWal {
    pub count: TransactionCount,
    /// Where the valid WAL ended.
    pub end: Lsn,
}

impl CountedWal {
    /// The result for a server whose WAL ends before the range begins.
    pub fn ending_before(range: &WalRange) -> Self {
        Self {
            count: TransactionCount::zero(),
            end: range.from,
        }
    }
}

/// The answer to a [`WalRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalReading {
    /// Each range with its result, or with the reason why it couldn't be read.
    pub ranges: Vec<(WalRange, Result<CountedWal, String>)>,
    pub was_server_up: bool,
    pub took_us: u64,
}
