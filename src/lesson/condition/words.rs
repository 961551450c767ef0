//! Text values in conditions: the allowed words of each quantity, and substring search.

use replab_cluster::archive::archiver::{ArchiverState, WalSource};
use replab_cluster::command::closest_spelling;
use replab_cluster::nodes::own_logins::without_own_logins;
use replab_cluster::nodes::sql_sessions::SESSION_NAME_RULE;
use replab_cluster::{LogEntry, Model, Node};
use replab_data::NodeName;
use replab_data::archive::ArchiveMode;
use replab_data::terms::{CommitLevel, SyncState, WalStatus};
use replab_data::units::Dimension;

use crate::condition::{Comparison, Quantity, QuantityValue};

const WORDS: &[(&str, &[&str])] = &[
    ("state", &["created", "running", "frozen", "down", "gone", "unknown"]),
    ("role", &["primary", "standby"]),
    (
        "link",
        &[
            "streaming",
            "catchup",
            "last-known",
            "disconnected",
            "forked",
            "startup",
            "backup",
            "stopping",
        ],
    ),
    (
        "subscription",
        &[
            "none",
            "streaming",
            "copying",
            "failing",
            "disconnected",
            "cut",
            "disabled",
        ],
    ),
    ("sync_state", SyncState::WORDS),
    ("slot_status", WalStatus::WORDS),
    ("archive_mode", ArchiveMode::WORDS),
    ("archiver", ArchiverState::WORDS),
    ("wal_source", WalSource::WORDS),
    ("replay_paused", YES_NO),
    ("level_flushes", YES_NO),
    ("replay_paused_by", &["nobody", "person", "postgresql", "target"]),
    ("idle", YES_NO),
    ("pending_restart", YES_NO),
    ("reachable", YES_NO),
    ("writer_held", YES_NO),
    ("level", CommitLevel::WORDS),
    ("verdict", &["sound", "unknown", "broken"]),
    ("handover", &["none", "waiting", "running", "done", "failed"]),
    ("rejoin_method", &["straight", "rewound", "rebuilt"]),
    ("session", &["running", "idle", "in_transaction", "failed", "closed"]),
];

const YES_NO: &[&str] = &["yes", "no"];

/// The words that a quantity can have; None if it is free text or a number.
pub(super) fn allowed_values_of(quantity: &str) -> Option<&'static [&'static str]> {
    WORDS
        .iter()
        .find(|(name, _)| *name == quantity)
        .map(|(_, words)| *words)
}

/// Checks that a quantity can ever have this word; the error says what it can have.
pub(super) fn require_allowed_value(quantity: &str, word: &str) -> Result<(), String> {
    let Some(words) = allowed_values_of(quantity) else {
        return Ok(());
    };
    if words.iter().any(|w| w.eq_ignore_ascii_case(word)) {
        return Ok(());
    }

    Err(match closest_spelling(word, words.iter().copied()) {
        Some(near) => format!("`{quantity}` is never `{word:.30}`; did you mean `{near}`?"),
        None => format!(
            "`{quantity}` is never `{word:.30}`: `{quantity}` is one of {}",
            words.join(", ")
        ),
    })
}

/// Checks that a quantity supports this comparison.
pub(super) fn check_comparison(quantity: &Quantity, cmp: Comparison) -> Result<(), String> {
    match quantity.dimension {
        Dimension::Lines if !cmp.is_substring_match() => Err(format!(
            "`{}` is compared with ~ or !~: whether or not any of its lines contains the text",
            quantity.name
        )),
        Dimension::Count | Dimension::Bytes | Dimension::Time if cmp.is_substring_match() => Err(format!(
            "`{}` is a number; ~ and !~ look for a substring",
            quantity.name
        )),
        Dimension::Count | Dimension::Bytes | Dimension::Time | Dimension::Text | Dimension::Lines => Ok(()),
    }
}

/// A session's name has the form of a node's name.
pub(super) fn parse_session_name(text: &str) -> Result<NodeName, String> {
    text.parse()
        .map_err(|_| format!("`{text:.40}` is not valid: {SESSION_NAME_RULE}"))
}

/// Whether a `~` condition holds (`should_contain`), or a `!~` condition: the text or one of the lines contains
/// `needle`, or none does. The value is the line that contains it, or else `actual`.
pub(super) fn match_substring(actual: QuantityValue, should_contain: bool, needle: &str) -> (bool, QuantityValue) {
    let found = match &actual {
        QuantityValue::Text(text) => text.contains(needle).then(|| actual.clone()),
        QuantityValue::Lines(lines) => lines
            .iter()
            .find(|l| l.contains(needle))
            .map(|line| QuantityValue::Lines(vec![line.clone()])),
        QuantityValue::Number(_) => None,
        QuantityValue::Unknown => return (false, actual),
    };
    match found {
        Some(shown) => (should_contain, shown),
        None => (!should_contain, actual),
    }
}

/// What a node has logged since the lesson's last action started; all lines that are kept if no lesson plays. The lab's
/// own logins don't count.
pub(super) fn log_since_last_action(model: Model, node: &Node) -> QuantityValue {
    let since = model.shared.lesson.action_started_at;
    let lines = without_own_logins(node.logs.iter(), model.shared.now).into_iter();
    let recent = lines.filter(|logged| logged.at >= since);
    QuantityValue::Lines(recent.map(format_log_line).collect())
}

/// A line of a log with its severity, as conditions see it.
pub(crate) fn format_log_line(logged: &LogEntry) -> String {
    format!("{} {}", logged.line.severity, logged.line.text)
        .trim()
        .to_owned()
}
