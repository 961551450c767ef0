//! When someone other than the lab's clients may have written. Before a fork, the lab can't count those commits or
//! see their level, but it knows when SQL commands, shells and its addresses for applications are in use.

use serde::{Deserialize, Serialize};

use crate::cluster::command::Command;
use crate::cluster::network::links::Traffic;
use crate::{Model, Shared, Stamp};

/// With `synchronous_commit = off`, a commit is in the WAL after at most three times `wal_writer_delay`.
pub(crate) const WAL_WRITER_MS: u64 = 600;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherWriters {
    /// Whether a shell is open. Its programs end with it.
    pub has_open_shell: bool,
    pub(crate) last_active_at: Option<Stamp>,
}

impl Model<'_> {
    /// Whether others may have committed anything that wasn't in the WAL at the primary's previous sample.
    pub(crate) fn may_have_other_writers(self) -> bool {
        let others = &self.shared.other_writers;
        let previous = self.primary_node().and_then(|primary| primary.previous_position);
        let since = previous.map_or(self.shared.now, |position| position.sampled_at);
        others.has_open_shell
            || others
                .last_active_at
                .is_some_and(|at| since.ms_since(at) < WAL_WRITER_MS)
    }
}

impl Shared {
    pub(crate) fn record_other_writer(&mut self) {
        self.other_writers.last_active_at = Some(self.now);
    }

    /// Call this before each message, so that even a short command is seen.
    pub(crate) fn record_writes_of_commands(&mut self) {
        let mut commands = self.ops.values().filter_map(|op| op.command.as_ref());
        if commands.any(Command::may_write_rows) {
            self.record_other_writer();
        }
    }

    pub(crate) fn record_traffic(&mut self, traffic: Vec<Traffic>) {
        let is_in_use = |link: &Traffic| link.waiting > 0 || !self.traffic.contains(link);
        if traffic.iter().filter(|link| link.external).any(is_in_use) {
            self.has_external_clients = true;
            self.record_other_writer();
        }
        self.traffic = traffic;
    }
}
