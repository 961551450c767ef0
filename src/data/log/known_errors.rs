//! The errors that people commonly meet, each with an explanation and the real commands that fix it.
//! `tests/postgres/causes` provokes each row on real servers, and runs its commands.

use crate::log::cause_name::CauseName;
use crate::log::logged_errors::Activity;
use crate::log::pattern::{self, Values};

pub mod standby_fixes;
pub mod steps;
mod table;

pub use table::ABANDONED_TIMELINE;
pub use table::KNOWN_ERRORS;

/// The role that the lab's standbys log in with.
pub const REPLICATION_ROLE: &str = "replab_repl";

/// What kind of step the commands of a diagnosis are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Remedy {
    /// They only show what is wrong, because the evidence doesn't select one fix.
    Inspect,
    /// They discard what only this node has, by a new base backup or by `pg_rewind`.
    Rebuild,
    /// They change how a standby connects to its upstream.
    Repoint,
    ChangeSetting,
    /// They change `pg_hba.conf`.
    ChangeHba,
    #[default]
    Other,
}

/// The lab command that fixes an error, without its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabFix {
    Follow,
    Rejoin,
    /// A plain rejoin would fail, because it has to start the server to count its rows.
    Rebuild,
    Raise,
    Reset,
}

/// A row of the table. Its texts may have holes: those of the pattern that matched, and these.
///
/// - `{node}` has logged the error, and it or its subscription logs in at `{upstream}` as `{user}`.
/// - `{source}` is the node that it should follow, and `{SOURCE}` the same as in `$P_HOST`.
/// - `{application}` and `{own_slot}` are the `application_name` and the slot that it should use there.
/// - `{more_senders}` and `{more_workers}` are higher than any node's `max_wal_senders` and `max_worker_processes`.
/// - `{run}` numbers the directory with the node's old data.
/// - `{subscription}` is in `{database}`, and connects to `{source_database}`.
#[derive(Debug)]
pub struct KnownError {
    pub name: CauseName,
    pub activity: Activity,
    /// Its SQLSTATE, where that tells it from others. An error with another one doesn't match.
    sqlstate: Option<&'static str>,
    /// One of these must occur in its lines. Without any, the SQLSTATE alone decides.
    pub patterns: &'static [&'static str],
    /// How its message begins, if PostgreSQL logs it as LOG or WARNING.
    notices: &'static [&'static str],
    /// Whether it may end without anybody's help, so that waiting is of use.
    pub may_pass: bool,
    /// Whether the last output of `restore_command` belongs to its evidence.
    pub quotes_restore_command: bool,
    pub explanation: &'static str,
    pub remedy: Remedy,
    pub commands: &'static [steps::Line],
    /// What shows the evidence on the node, if the command for its symptom doesn't.
    pub inspect: Option<&'static str>,
    /// The lab's own command that fixes it.
    pub lab_command: Option<LabFix>,
    /// The row that counts instead if the node isn't a standby or a primary of the cluster, but is being restored.
    pub in_a_restore: Option<&'static Self>,
    /// What to do if `pg_basebackup` gets this error. It continues the sentence "If that was s1's pg_basebackup, ".
    pub for_base_backup: Option<&'static str>,
}

impl KnownError {
    /// Whether its fix replaces the node's data.
    pub fn needs_rebuild(&self) -> bool {
        self.remedy == Remedy::Rebuild
    }

    fn values_in(&self, sqlstate: Option<&str>, text: &str) -> Option<Values> {
        if self.sqlstate.zip(sqlstate).is_some_and(|(own, logged)| own != logged) {
            return None;
        }

        let mut patterns = self.patterns.iter().chain(self.notices);
        let values = patterns.find_map(|pattern| pattern::find(pattern, text));
        let has_same_sqlstate = self.sqlstate.is_some() && self.sqlstate == sqlstate;
        match values {
            None if self.patterns.is_empty() && has_same_sqlstate => Some(Values::new()),
            values => values,
        }
    }
}

/// The first row that matches an error's lines, and the values of its holes.
pub(crate) fn find(activity: Activity, sqlstate: Option<&str>, text: &str) -> Option<(&'static KnownError, Values)> {
    let mut rows = KNOWN_ERRORS.iter().filter(|row| row.activity == activity);
    rows.find_map(|row| Some((row, row.values_in(sqlstate, text)?)))
}

/// The row for the error with which a server has refused the lab or its clients.
pub fn find_client_error(text: &str) -> Option<&'static KnownError> {
    find(Activity::Serving, None, text).map(|(known, _)| known)
}

/// Whether this is a known error of a client that doesn't end by itself.
pub fn is_lasting_refusal(text: &str) -> bool {
    find_client_error(text).is_some_and(|known| !known.may_pass)
}

/// The first row that matches a message of unknown origin, such as one that the user has pasted.
pub fn find_by_message(text: &str) -> Option<&'static KnownError> {
    KNOWN_ERRORS.iter().find(|row| row.values_in(None, text).is_some())
}

/// The activity that a LOG or a WARNING reports as failing; None for all others.
pub(crate) fn activity_of_notice(text: &str) -> Option<Activity> {
    let is_notice_of = |row: &&KnownError| row.notices.iter().any(|start| text.starts_with(start));
    KNOWN_ERRORS.iter().find(is_notice_of).map(|row| row.activity)
}
