//! Decides whether each line of a server's configuration files is in force. [`crate::sql::files::FACTS`] reads the facts.
//!
//! Comparing a line with the setting's value isn't enough, because PostgreSQL rewrites some values (`wal_compression =
//! on` becomes `pglz`), and applies others only to new sessions. So a line that the server has read is in force,
//! whatever the setting shows. The lab learns which lines those are at its first reading after each reload. If that
//! reading leaves a doubt, the line counts as read, because a missing warning does less harm than a false one.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

pub(crate) mod listing;
mod values;

use values::Comparison;

/// The lines that initdb writes, and that the lab's own lines override. `None` stands for any value.
const INITDB_LINES: [(&str, Option<&str>); 8] = [
    ("dynamic_shared_memory_type", None),
    ("log_timezone", None),
    ("timezone", None),
    ("datestyle", None),
    ("max_connections", Some("100")),
    ("shared_buffers", Some("128MB")),
    ("max_wal_size", Some("64MB")),
    ("min_wal_size", Some("5MB")),
];

/// What a server says about its files and its settings.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Facts {
    /// When the server last read its files, in microseconds since 1970.
    pub loaded_at_us: i64,
    /// In the order in which the server reads them.
    pub lines: Vec<Line>,
    /// The settings that a line names, or whose value comes from a file or from the command line.
    settings: Vec<SettingRow>,
    /// When each file was last written, in whole seconds since 1970, by its path.
    modified_at_s: BTreeMap<String, Option<i64>>,
    /// The same for `pg_hba.conf`; None if it is missing.
    hba_modified_at_s: Option<i64>,
    hba_rules: Vec<HbaRule>,
    has_standby_signal: bool,
}

/// A row of `pg_file_settings`. A syntax error has no name and no value.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Line {
    path: Option<String>,
    pub number: Option<u32>,
    name: Option<String>,
    value: Option<String>,
    error: Option<String>,
    /// The session's value, which is all there is for an extension's setting that isn't in `pg_settings`.
    current_value: Option<String>,
}

/// A row of `pg_settings`.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct SettingRow {
    pub name: String,
    #[serde(rename = "setting")]
    value: Option<String>,
    reset_val: Option<String>,
    boot_val: Option<String>,
    unit: Option<String>,
    vartype: String,
    enumvals: Option<Vec<String>>,
    min_val: Option<String>,
    max_val: Option<String>,
    context: String,
    source: String,
    pub sourcefile: Option<String>,
    sourceline: Option<u32>,
    short_desc: Option<String>,
    category: Option<String>,
}

/// A row of `pg_hba_file_rules`. A line that can't be parsed has no `kind`.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct HbaRule {
    number: Option<u32>,
    kind: Option<String>,
    text: String,
    is_for_replication: bool,
    error: Option<String>,
}

/// A setting's name in lower case, and a value as a file spells it.
pub(crate) type Assignment = (String, String);

/// Whether a line has its effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    InForce,
    /// It is, but `ALTER DATABASE` or `ALTER ROLE` overrides it for some sessions.
    InForceByDefault,
    /// The server hasn't read it yet.
    NotReloaded,
    /// The server has read it, but can't apply it while it runs.
    NeedsRestart,
    Invalid(String),
    /// Another line is invalid, and so the server refuses to reload.
    BlockedByInvalidLine,
    /// This takes precedence, such as "line 12".
    Overridden(String),
    /// A later line replaces it, and that is no surprise.
    Repeated,
}

impl Line {
    /// The file's name, without its directory.
    pub(crate) fn file(&self) -> &str {
        file_name(self.path.as_deref().unwrap_or_default())
    }

    pub(crate) fn assignment(&self) -> Option<Assignment> {
        Some((self.name.as_ref()?.to_ascii_lowercase(), self.value.clone()?))
    }

    fn sets(&self, name: &str) -> bool {
        self.name.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(name))
    }
}

impl SettingRow {
    fn needs_restart(&self) -> bool {
        self.context == "postmaster"
    }

    /// Whether a reload leaves it unchanged in the sessions that are open, such as the lab's.
    fn is_fixed_for_session(&self) -> bool {
        self.context.ends_with("backend")
    }

    fn is_from_a_file(&self) -> bool {
        self.source == "configuration file"
    }
}

pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl Facts {
    pub(crate) fn setting_of(&self, line: &Line) -> Option<&SettingRow> {
        self.settings.iter().find(|setting| line.sets(&setting.name))
    }

    /// The last line that sets the same setting, if that is a later one.
    fn line_overriding(&self, index: usize) -> Option<&Line> {
        let name = self.lines[index].name.as_ref()?;
        self.lines[index + 1..].iter().rfind(|later| later.sets(name))
    }

    /// What the server has read at its last reload, judging by this reading alone. `earlier` is the same for the
    /// reload before.
    pub(crate) fn assignments_read(&self, earlier: &BTreeSet<Assignment>) -> BTreeSet<Assignment> {
        let winners = (0..self.lines.len()).filter(|index| self.line_overriding(*index).is_none());
        let assignments = winners.filter_map(|index| Some((&self.lines[index], self.lines[index].assignment()?)));
        assignments
            .filter(|(line, assignment)| !self.is_surely_unread(line, earlier.contains(assignment)))
            .map(|(_, assignment)| assignment)
            .collect()
    }

    /// A file's time has whole seconds, so one that was written in the second of the reload may have been read. The
    /// server then names the line as the setting's source.
    fn is_surely_unread(&self, line: &Line, was_read_before: bool) -> bool {
        let seconds = self.seconds_from_reload_to_edit(line.path.as_deref());
        if seconds > Some(0) {
            return !was_read_before && self.compare(line) != Comparison::Same;
        }

        let Some(setting) = self.setting_of(line).filter(|_| seconds == Some(0)) else {
            return false;
        };
        let shows_source = (setting.is_from_a_file() || setting.source == "default") && !setting.is_fixed_for_session();
        let is_source = setting.sourcefile == line.path && setting.sourceline == line.number;
        shows_source && !is_source && line.error.is_none() && self.compare(line) == Comparison::Different
    }

    fn seconds_from_reload_to_edit(&self, path: Option<&str>) -> Option<i64> {
        let modified_at_s = (*self.modified_at_s.get(path?)?)?;
        Some(modified_at_s - self.loaded_at_us.div_euclid(1_000_000))
    }

    fn compare(&self, line: &Line) -> Comparison {
        let value = line.value.as_deref().unwrap_or_default();
        match self.setting_of(line) {
            Some(setting) => values::compare(value, setting),
            None => values::compare_texts(value, line.current_value.as_deref().unwrap_or_default()),
        }
    }

    /// The state of the line with this index. `read` is from [`Self::assignments_read`], for the last reload.
    pub(crate) fn state_of(&self, index: usize, read: &BTreeSet<Assignment>) -> State {
        let line = &self.lines[index];
        if let Some(later) = self.line_overriding(index) {
            return self.state_of_overridden(line, later);
        }

        let setting = self.setting_of(line);
        let value = line.value.as_deref().unwrap_or_default();
        // PostgreSQL gives the same error for a valid change that only a restart can apply.
        let awaits_restart = setting.is_some_and(|setting| setting.needs_restart() && values::is_valid(value, setting));
        if let Some(error) = line.error.as_ref().filter(|_| !awaits_restart) {
            return State::Invalid(error.clone());
        }
        if line.error.is_none() && self.compare(line) == Comparison::Same {
            return State::InForce;
        }

        let is_read = line.assignment().is_some_and(|assignment| read.contains(&assignment));
        match setting.map_or("", |setting| setting.source.as_str()) {
            // Patroni passes its own values on the command line, and so the new ones at its next start.
            "command line" if !self.is_written_by_patroni(line) => State::Overridden("the command line".to_owned()),
            "database" | "user" | "database user" | "global" => State::InForceByDefault,
            "client" => State::InForce,
            _ if is_read && line.error.is_none() => State::InForce,
            _ if self.is_reload_refused() => State::BlockedByInvalidLine,
            _ if is_read => State::NeedsRestart,
            _ => State::NotReloaded,
        }
    }

    fn state_of_overridden(&self, line: &Line, later: &Line) -> State {
        let is_in_same_file = line.path == later.path;
        let is_initdbs = |(name, value): &(&str, Option<&str>)| {
            line.sets(name) && value.is_none_or(|value| line.value.as_deref() == Some(value))
        };
        // A value that the server may have rewritten may mean the same as the later one.
        let has_same_effect = line.value == later.value || self.compare(line) == Comparison::Same;
        let may_have_same_effect = self.compare(line) == Comparison::Unknown;

        if has_same_effect || may_have_same_effect || (is_in_same_file && INITDB_LINES.iter().any(is_initdbs)) {
            State::Repeated
        } else if is_in_same_file {
            State::Overridden(format!("line {}", later.number.unwrap_or_default()))
        } else {
            State::Overridden(later.file().to_owned())
        }
    }

    /// Whether Patroni or `pg_basebackup` may have written this line, so that nobody minds if it is overridden.
    pub(crate) fn is_written_by_a_program(&self, index: usize) -> bool {
        let line = &self.lines[index];
        let is_repeated_in_auto_conf = line.file() == "postgresql.auto.conf"
            && self.line_overriding(index).is_some_and(|later| later.path == line.path);
        is_repeated_in_auto_conf || self.is_written_by_patroni(line)
    }

    fn is_written_by_patroni(&self, line: &Line) -> bool {
        line.file() == "postgresql.conf" && self.lines.iter().any(|other| other.file() == "postgresql.base.conf")
    }

    /// A syntax error or an unknown name makes the server ignore the whole reload. An invalid value doesn't.
    fn is_reload_refused(&self) -> bool {
        let mut lines = self.lines.iter();
        lines.any(|line| line.error.is_some() && self.setting_of(line).is_none())
    }

    /// The settings whose line was removed, but whose value is still in force.
    pub(crate) fn removed_settings(&self) -> impl Iterator<Item = (&SettingRow, State)> {
        // After a syntax error, the rest of that file may be missing from the lines.
        let are_lines_complete = self.lines.iter().all(|line| line.name.is_some());
        let is_removed = move |setting: &&SettingRow| {
            let has_effect = setting.is_from_a_file() && setting.reset_val != setting.boot_val;
            let has_line = self.lines.iter().any(|line| line.sets(&setting.name));
            are_lines_complete && has_effect && !has_line && !setting.name.starts_with("recovery_target")
        };

        self.settings.iter().filter(is_removed).filter_map(|setting| {
            let seconds = self.seconds_from_reload_to_edit(setting.sourcefile.as_deref());
            let state = if setting.is_fixed_for_session() {
                return None;
            } else if seconds > Some(0) || (seconds == Some(0) && !setting.needs_restart()) {
                State::NotReloaded
            } else if setting.needs_restart() {
                State::NeedsRestart
            } else {
                return None;
            };
            Some((setting, state))
        })
    }

    /// Whether `pg_hba.conf` has changed since the last reload, and a reload would apply it. A reload that an invalid
    /// setting has stopped isn't recorded, although it does read that file.
    pub(crate) fn is_hba_not_reloaded(&self) -> bool {
        let is_new = self.hba_modified_at_s > Some(self.loaded_at_us.div_euclid(1_000_000));
        let is_valid = self.hba_rules.iter().all(|rule| rule.kind.is_some());
        is_new && is_valid && !self.is_reload_refused()
    }
}

#[cfg(test)]
mod tests;
