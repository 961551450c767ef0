//! When someone other than the lab's clients may have written. Before a fork, the lab can't count those commits or
//! see their level, but it knows when SQL commands, shells and its addresses for applications are in use.

use replab_data::Stamp;
use replab_data::network::links::Traffic;
use replab_data::work::commit_level::turns_synchronous_commit_off;
use serde::{Deserialize, Serialize};

use crate::command::CommandOrigin;
use crate::nodes::statements::Statement;
use crate::{Model, Node, Shared};

/// With `synchronous_commit = off`, a commit is in the WAL after at most three times `wal_writer_delay`.
pub(crate) const WAL_WRITER_MS: u64 = 600;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherWriters {
    /// Whether a shell is open. Its programs end with it.
    pub has_open_shell: bool,
    pub last_active_at: Option<Stamp>,
    /// Who has had the chance to write since the cluster was built.
    pub authors: Authors,
    /// Whether a shell's command or input has turned `synchronous_commit` off.
    pub has_shell_skipped_flush: bool,
}

/// Whose rows a cluster may have. Each value includes the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Authors {
    /// The lab's clients, and its commands such as `conflict`.
    #[default]
    Lab,
    Lesson,
    User,
}

impl Model<'_> {
    /// Whether others may have committed anything that wasn't in the WAL at the primary's previous sample.
    pub fn may_have_other_writers(self) -> bool {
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
    pub fn record_other_writer(&mut self) {
        self.other_writers.last_active_at = Some(self.now);
    }

    /// Call this before each message, so that even a short command is seen.
    pub fn record_writes_of_commands(&mut self) {
        for op in self.ops.values() {
            let Some(command) = op.command.as_ref().filter(|command| command.may_write_rows()) else {
                continue;
            };

            let authors = match op.origin {
                _ if !command.runs_own_text() => Authors::Lab,
                CommandOrigin::Script | CommandOrigin::Lab => Authors::Lesson,
                CommandOrigin::User | CommandOrigin::External(_) => Authors::User,
            };
            self.other_writers.authors = self.other_writers.authors.max(authors);
            self.other_writers.has_shell_skipped_flush |=
                command.shell_script().is_some_and(turns_synchronous_commit_off);
            self.other_writers.last_active_at = Some(self.now);
        }
    }

    /// The user has opened a shell, or one of their programs is connected.
    pub fn record_users_access(&mut self) {
        self.other_writers.authors = Authors::User;
        self.record_other_writer();
    }

    /// Whether somebody else may have committed without waiting for the disk, just before this server's last sample or
    /// since. The lab knows the server's level, and what was typed. It can't see an application's own setting.
    pub(crate) fn may_have_unflushed_commits(&self, server: &Node) -> bool {
        let others = &self.other_writers;
        let has_other_delay = server.changed_settings.contains_key("wal_writer_delay");
        let is_recent = |at: Stamp| server.sampled_at.is_none_or(|last| last.ms_since(at) < WAL_WRITER_MS);
        let was_in_use =
            others.has_open_shell || others.last_active_at.is_some_and(|at| has_other_delay || is_recent(at));

        let turns_it_off = |statement: &Statement| turns_synchronous_commit_off(&statement.sql.text);
        let was_turned_off = others.has_shell_skipped_flush || self.statements.iter().any(turns_it_off);
        let level = server
            .sample
            .as_ref()
            .map(|sample| sample.settings.synchronous_commit.as_str());
        was_in_use && (level == Some("off") || was_turned_off)
    }

    pub fn record_traffic(&mut self, traffic: Vec<Traffic>) {
        let is_in_use = |link: &Traffic| link.waiting > 0 || !self.traffic.contains(link);
        if traffic.iter().filter(|link| link.external).any(is_in_use) {
            self.has_external_clients = true;
            self.record_users_access();
        }
        self.traffic = traffic;
    }
}
