//! Parses the lines of a PostgreSQL server log, whatever its `log_line_prefix` is.

use replab_data::escape_control_chars;
use replab_data::nodes::sample::{LogLine, LogOrigin, ServerProcess};

/// Longer lines are cut: the server may log whole statements.
const LINE_CHARS: usize = 4 * 1024;

/// Severity labels (manual, "Message Severity Levels") and detail labels, besides DEBUG and DEBUG1 to DEBUG5.
const SEVERITIES: [&str; 14] = [
    "LOG",
    "WARNING",
    "ERROR",
    "FATAL",
    "PANIC",
    "NOTICE",
    "INFO",
    "DETAIL",
    "HINT",
    "CONTEXT",
    "STATEMENT",
    "QUERY",
    "LOCATION",
    "BACKTRACE",
];

/// Parses one line: the first severity word ends the prefix.
pub(crate) fn parse_log_line(line: &str) -> LogLine {
    let line = truncate_line(line.trim_end_matches(['\n', '\r']));
    match split_at_severity(line) {
        Some((prefix, severity, text)) => LogLine {
            origin: parse_origin(prefix, severity),
            ..LogLine::new(severity, escape_control_chars(without_sqlstate(text)))
        },
        None => LogLine::new("", escape_control_chars(line)),
    }
}

/// The prefix, the severity and the text.
fn split_at_severity(line: &str) -> Option<(&str, &str, &str)> {
    // Continuation lines start with a tab and have no severity, whatever they quote.
    if line.starts_with('\t') {
        return None;
    }
    line.match_indices(":  ").find_map(|(at, _)| {
        let front = &line[..at];
        let word = front
            .rsplit(|c: char| !c.is_ascii_alphanumeric())
            .next()
            .unwrap_or(front);
        is_severity(word).then(|| (&front[..at - word.len()], word, &line[at + 3..]))
    })
}

/// With `log_error_verbosity = verbose`, a message begins with its SQLSTATE.
fn without_sqlstate(text: &str) -> &str {
    match text.split_once(": ") {
        Some((start, message)) if is_sqlstate(start) => message,
        _ => text,
    }
}

/// Every SQLSTATE has a digit, unlike a word such as "FATAL".
fn is_sqlstate(word: &str) -> bool {
    word.len() == 5
        && word.bytes().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase())
        && word.bytes().any(|c| c.is_ascii_digit())
}

/// Reads the end of the lab's `log_line_prefix`, `[%p] %b %e `. Recordings keep every line, so only the lines whose
/// origin matters get one.
fn parse_origin(prefix: &str, severity: &str) -> Option<LogOrigin> {
    let (pid, rest) = prefix.rsplit_once('[')?.1.split_once("] ")?;
    let (backend_type, sqlstate) = rest.trim_end().rsplit_once(' ')?;
    if !is_sqlstate(sqlstate) {
        return None;
    }

    let process = match backend_type {
        "postmaster" => ServerProcess::Postmaster,
        "startup" => ServerProcess::Startup,
        "walreceiver" => ServerProcess::WalReceiver,
        "archiver" => ServerProcess::Archiver,
        worker if worker.starts_with("logical replication") && worker.ends_with("worker") => {
            ServerProcess::LogicalWorker(pid.parse().ok()?)
        }
        _ => ServerProcess::Other,
    };

    let is_error = ["ERROR", "FATAL", "PANIC"].contains(&severity);
    let sqlstate = is_error.then(|| sqlstate.to_owned());
    // An apply worker only warns when it can't start the worker that copies a table.
    let is_workers_warning = severity == "WARNING" && matches!(process, ServerProcess::LogicalWorker(_));
    (is_error || is_workers_warning || severity == "LOG").then_some(LogOrigin { process, sqlstate })
}

fn is_severity(word: &str) -> bool {
    SEVERITIES.contains(&word) || matches!(word.strip_prefix("DEBUG"), Some("" | "1" | "2" | "3" | "4" | "5"))
}

fn truncate_line(line: &str) -> &str {
    line.char_indices().nth(LINE_CHARS).map_or(line, |(at, _)| &line[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, severity: &str, text: &str) {
        let want = LogLine::new(severity, text);
        assert_eq!(parse_log_line(line), want, "{line:?}");
    }

    #[test]
    fn prefix_is_stripped() {
        check(
            "2026-11-23 14:05:21.123 UTC [1] LOG:  listening on :  x\n",
            "LOG",
            "listening on :  x",
        );
        check("2026-11-23 14:05:21.123 UTC [7] postgres@app FATAL:  no", "FATAL", "no");
        check("LOG:  plain", "LOG", "plain");
        check("LOG:  00000: verbose", "LOG", "verbose");
        check("LOG:  FATAL: quoted", "LOG", "FATAL: quoted");
        check("2026 [1] DEBUG:  fine", "DEBUG", "fine");
        check("2026 [1] DEBUG2:  fine", "DEBUG2", "fine");
        check("<app|10.0.0.1>FATAL:  no", "FATAL", "no");
    }

    #[test]
    fn origin_is_read_from_the_labs_prefix() {
        use ServerProcess::{LogicalWorker, Other, Startup, WalReceiver};
        for (line, expected) in [
            ("[7] walreceiver 08006 FATAL:  no", Some((WalReceiver, Some("08006")))),
            ("[7] client backend 23505 ERROR:  no", Some((Other, Some("23505")))),
            (
                "[7] logical replication apply worker 00000 LOG:  started",
                Some((LogicalWorker(7), None)),
            ),
            ("[7] startup 00000 LOG:  redo", Some((Startup, None))),
            ("[7] app@db idle FATAL:  no", None),
            ("[7] FATAL:  [8] startup XX000 FATAL:  quoted", None),
        ] {
            let origin = parse_log_line(&format!("2026-11-23 14:05:21.123 GMT {line}")).origin;
            let found = origin
                .as_ref()
                .map(|origin| (origin.process, origin.sqlstate.as_deref()));
            assert_eq!(found, expected, "{line}");
        }
    }

    #[test]
    fn line_without_severity_is_unchanged() {
        check("pg_ctl: server is running", "", "pg_ctl: server is running");
        check("\tERROR:  quoted", "", " ERROR:  quoted");
        check("", "", "");
    }

    #[test]
    fn control_characters_are_escaped() {
        check(
            "LOG:  a\u{1b}[2J\u{202e}b\u{9b}\r",
            "LOG",
            "a\\u{1b}[2J\\u{202e}b\\u{9b}",
        );
    }

    #[test]
    fn a_long_line_is_cut() {
        assert_eq!(parse_log_line(&"ä".repeat(10_000)).text.chars().count(), LINE_CHARS);
    }
}
