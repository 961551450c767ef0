//! Reads Patroni's log: its messages, and the error with which it has exited.

use crate::text::clip_chars;

/// An error is quoted with at most so many lines.
const ERROR_LINES: usize = 4;
const MESSAGE_CHARS: usize = 200;

/// Messages that begin like this say nothing about Patroni's decisions.
const NOISE: &[&str] = &[
    "Using default value",
    "Patroni global thread_pool",
    "REST API thread_pool",
    "Failed to import",
    "Lock owner",
    "Got response from",
    "pg_controldata",
    "establishing a new",
    "closed patroni connection",
    "No PostgreSQL configuration items changed",
    "Reloading PostgreSQL configuration",
    "Loop time exceeded",
    "Retry",
    "Request to server",
    "Reconnection allowed",
    "Failed to get list of machines",
    "Selected new etcd server",
    "Trying to authenticate",
    "watchprefix failed",
    "get_",
    "Exception",
    "std",
];

/// What Patroni logs while it starts, and can't reach etcd or etcd has no quorum.
pub const WAITS_FOR_ETCD: [&str; 2] = ["waiting on etcd", "Can not get cluster from dcs"];

/// How an error of the program begins with which Patroni copies a node. Such a line has no prefix of Patroni's.
pub const COPY_ERROR: &str = "pg_basebackup: error: ";

/// The level and the message of a line that begins with a date, a time and a level.
fn split_line(line: &str) -> Option<(&str, &str)> {
    let (prefix, message) = line.split_once(": ")?;
    let level = prefix.split(' ').nth(2)?;
    let has_level = ["INFO", "WARNING", "ERROR", "CRITICAL"].contains(&level);
    has_level.then_some((level, message.trim()))
}

/// The message in a line. None for noise, and for the further lines of a message.
pub fn message_in(line: &str) -> Option<String> {
    if line.starts_with(COPY_ERROR) {
        return Some(clip_chars(line, MESSAGE_CHARS));
    }

    let (_, message) = split_line(line)?;
    let message = message.trim_end_matches(" in progress");
    // A setting is not in its configuration. It logs that for those that it finds when it takes a server over.
    let is_unset = message.starts_with("Changed ") && message.contains("' to 'None'");
    let is_noise = message.is_empty() || is_unset || NOISE.iter().any(|start| message.starts_with(start));
    (!is_noise).then(|| clip_chars(message, MESSAGE_CHARS))
}

/// The last error in the log of a run that has failed: a message, or a Python exception without its stack. If there is
/// neither, the log's last lines.
pub fn fatal_error_in(log: &[String]) -> Vec<String> {
    let begins_error = |line: &String| match split_line(line) {
        Some((level, _)) => ["ERROR", "CRITICAL"].contains(&level),
        None => line.starts_with("Traceback "),
    };
    let Some(start) = log.iter().rposition(begins_error) else {
        return log[log.len().saturating_sub(ERROR_LINES)..].to_vec();
    };
    if let Some((_, message)) = split_line(&log[start]) {
        return vec![message.to_owned()];
    }

    let after_stack = log[start + 1..].iter().skip_while(|line| line.starts_with(' '));
    let exception = after_stack.take_while(|line| split_line(line).is_none());
    exception.take(ERROR_LINES).map(|line| line.trim().to_owned()).collect()
}

/// How the message of a cycle begins in which Patroni had nothing to do.
const NO_ACTION: &str = "no action.";

/// What precedes each cycle's message in a paused cluster.
const PAUSED: &str = "PAUSE: ";

/// Whether Patroni logs this message when it has nothing to do.
pub fn is_routine(message: &str) -> bool {
    message.trim_start_matches(PAUSED).starts_with(NO_ACTION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_line_of_a_decision_is_a_message() {
        for (line, message) in [
            (
                "2026-01-02 03:04:05,678 INFO: PAUSE: no action. I am (p)",
                Some("PAUSE: no action. I am (p)"),
            ),
            (
                "2026-01-02 03:04:05,678 ERROR: Error communicating with DCS",
                Some("Error communicating with DCS"),
            ),
            ("2026-01-02 03:04:05,678 INFO: Lock owner: p; I am s1", None),
            ("2026-01-02 03:04:05,678 INFO: Changed fsync from 'on' to 'None'", None),
            (
                "2026-01-02 03:04:05,678 INFO: Changed fsync from 'on' to 'off'",
                Some("Changed fsync from 'on' to 'off'"),
            ),
            ("etcd.EtcdConnectionFailed: No more machines in the cluster", None),
            ("  Database cluster state: in production", None),
        ] {
            assert_eq!(message_in(line).as_deref(), message);
        }
    }

    #[test]
    fn last_error_is_the_fatal_one() {
        let info = "2026-01-02 03:04:05,678 INFO: closed";
        let critical = "2026-01-02 03:04:05,678 CRITICAL: Can't start";
        let exception = "Traceback (most recent call last):\n  File \"x.py\"\n    raise\nParserError: bad\n  in line 7";
        for (log, error) in [
            ([critical, exception, info].join("\n"), "ParserError: bad|in line 7"),
            ([exception, critical, info].join("\n"), "Can't start"),
            ("Config is empty.".to_owned(), "Config is empty."),
            (String::new(), ""),
        ] {
            let lines: Vec<String> = log.lines().map(str::to_owned).collect();
            assert_eq!(fatal_error_in(&lines).join("|"), error);
        }
    }
}
