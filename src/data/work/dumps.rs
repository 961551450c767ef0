//! A request to save the user's rows in a file, and that file.

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::failover::wal_reading::WalRequest;
use crate::text::shell_quote_if_needed;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DumpFile {
    /// See `DumpDirectory::path`.
    pub path: String,
    /// Whether it goes with its lab. It then is in a directory with the lab's name.
    pub is_temporary: bool,
}

/// Asks `drive` to save some of a node's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DumpRequest {
    pub node: NodeName,
    /// None if the lab has no directory for dumps, which counts as a failure.
    pub file: Option<DumpFile>,
    /// Whether the command continues if the dump fails.
    pub may_fail: bool,
    /// Whether anybody but the lab has had the chance to write.
    pub has_other_authors: bool,
}

/// Asks `drive` to save all rows of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerDump {
    pub request: DumpRequest,
    /// Whether it is dumped as it runs. Otherwise it is stopped, and a copy of its files is started.
    pub is_live: bool,
    /// If this is set, the dump is only made if that WAL has, or may have, transactions of the user's.
    pub only_if_in: Option<WalRequest>,
}

impl DumpFile {
    /// How to read it, as a sentence without its full stop.
    pub fn describe_use(&self) -> String {
        let lifetime = if self.is_temporary {
            ". It is removed with this lab"
        } else {
            ""
        };
        format!("It is plain SQL: read it with `less`, or load it into a spare server with `psql -f`{lifetime}")
    }

    /// Its path as a word of a shell.
    pub fn quoted_path(&self) -> String {
        match self.path.strip_prefix("~/") {
            Some(rest) => format!("~/{}", shell_quote_if_needed(rest)),
            None => shell_quote_if_needed(&self.path),
        }
    }
}
