//! A server's files as the `files` command shows them.

use std::collections::BTreeSet;

use replab_data::escape_control_chars;
use replab_data::nodes::sql_result::SqlResult;
use replab_data::passwords::without_passwords;

use super::{Assignment, Facts, HbaRule, SettingRow, State, file_name};

const COLUMNS: [&str; 6] = ["file", "line", "says", "means", "subject", "amiss"];
/// The file that wins comes first.
const ORDER: [&str; 4] = [
    "standby.signal",
    "command line",
    "postgresql.auto.conf",
    "postgresql.conf",
];
const HBA_SECTION: &str = "Client Authentication / The pg_hba.conf File";

pub(crate) const HBA_HAS_CHANGED: &str = "has changed, and is in force after a reload";

struct Row<'a> {
    file: &'a str,
    line: Option<u32>,
    text: String,
    /// PostgreSQL's explanation.
    meaning: Option<&'a str>,
    /// The manual's section by title, because the numbers change between versions.
    section: Option<&'a str>,
    /// Why it isn't in force, if it isn't.
    remark: String,
}

impl<'a> Row<'a> {
    fn of_setting(file: &'a str, setting: &'a SettingRow, remark: String) -> Self {
        Self {
            file,
            line: None,
            text: format!("{} = {}", setting.name, setting.value.as_deref().unwrap_or_default()),
            meaning: setting.short_desc.as_deref(),
            section: setting.category.as_deref(),
            remark,
        }
    }

    fn into_cells(self) -> Vec<Option<String>> {
        let line = self.line.map(|line| line.to_string());
        let text = without_passwords(&self.text);
        let cells = [
            Some(self.file),
            line.as_deref(),
            Some(&text),
            self.meaning,
            self.section,
            Some(&self.remark),
        ];
        cells.into_iter().map(|cell| cell.map(escape_control_chars)).collect()
    }
}

/// The lines that differ from PostgreSQL's defaults or aren't in force. `read` is from [`Facts::assignments_read`].
pub(crate) fn list(facts: &Facts, read: &BTreeSet<Assignment>) -> SqlResult {
    let mut rows: Vec<Row> = (0..facts.lines.len())
        .filter_map(|index| row_of_line(facts, index, read))
        .collect();
    for (setting, _) in facts.removed_settings() {
        let file = file_name(setting.sourcefile.as_deref().unwrap_or_default());
        rows.push(Row::of_setting(file, setting, describe_removal(setting)));
    }
    for setting in &facts.settings {
        if setting.source == "command line" && setting.value != setting.boot_val {
            rows.push(Row::of_setting("command line", setting, String::new()));
        }
    }

    if facts.has_standby_signal {
        rows.push(Row {
            file: "standby.signal",
            line: None,
            text: "an empty file".to_owned(),
            meaning: Some("The presence of this file makes the server a standby."),
            section: Some("High Availability / Standby Server Operation"),
            remark: String::new(),
        });
    }
    if facts.is_hba_not_reloaded() {
        rows.push(Row {
            file: "pg_hba.conf",
            line: None,
            text: "the whole file".to_owned(),
            meaning: Some("The lines below are those of the file."),
            section: Some(HBA_SECTION),
            remark: HBA_HAS_CHANGED.to_owned(),
        });
    }
    rows.extend(facts.hba_rules.iter().map(row_of_hba_rule));

    let rank = |file: &str| ORDER.iter().position(|known| *known == file).unwrap_or(ORDER.len());
    rows.sort_by_key(|row| (rank(row.file), row.file, row.line));
    SqlResult {
        columns: COLUMNS.map(str::to_owned).into(),
        tag: format!("SELECT {}", rows.len()),
        rows: rows.into_iter().map(Row::into_cells).collect(),
        ..SqlResult::default()
    }
}

fn row_of_line<'a>(facts: &'a Facts, index: usize, read: &BTreeSet<Assignment>) -> Option<Row<'a>> {
    let line = &facts.lines[index];
    let setting = facts.setting_of(line);
    let state = facts.state_of(index, read);
    let is_default = setting.is_some_and(|setting| setting.reset_val == setting.boot_val);
    let is_in_force = matches!(state, State::InForce | State::InForceByDefault);
    if state == State::Repeated || (is_in_force && is_default) {
        return None;
    }

    let parts: Vec<&str> = line.name.iter().chain(&line.value).map(String::as_str).collect();
    Some(Row {
        file: line.file(),
        line: line.number,
        text: parts.join(" = "),
        meaning: setting.and_then(|setting| setting.short_desc.as_deref()),
        section: setting.and_then(|setting| setting.category.as_deref()),
        remark: describe_state(&state, setting),
    })
}

fn row_of_hba_rule(rule: &HbaRule) -> Row<'_> {
    let meaning = if rule.is_for_replication {
        "Standbys and pg_basebackup: which roles, from where, and how they prove who they are."
    } else if rule.kind.as_deref() == Some("local") {
        "Connections on this machine, by the socket: which databases, which roles, and how they prove who they are."
    } else {
        "Connections over the network: which databases, which roles, from where, and how they prove who they are."
    };
    Row {
        file: "pg_hba.conf",
        line: rule.number,
        text: rule.text.clone(),
        meaning: Some(meaning),
        section: Some(HBA_SECTION),
        remark: rule.error.clone().unwrap_or_default(),
    }
}

/// Why a line isn't in force; empty if it is.
pub(crate) fn describe_state(state: &State, setting: Option<&SettingRow>) -> String {
    match state {
        State::InForce | State::Repeated => String::new(),
        State::InForceByDefault => "ALTER DATABASE or ALTER ROLE overrides it for some sessions".to_owned(),
        State::NotReloaded | State::NeedsRestart => format!("in force after a {}", reload_or_restart(setting)),
        State::Invalid(error) => format!("invalid: {error}"),
        State::BlockedByInvalidLine => "not in force, because an invalid line prevents any reload".to_owned(),
        State::Overridden(winner) => format!("overridden by {winner}"),
    }
}

pub(crate) fn describe_removal(setting: &SettingRow) -> String {
    format!(
        "no longer in the file, but in force until a {}",
        reload_or_restart(Some(setting))
    )
}

fn reload_or_restart(setting: Option<&SettingRow>) -> &'static str {
    if setting.is_some_and(SettingRow::needs_restart) {
        "restart"
    } else {
        "reload"
    }
}
