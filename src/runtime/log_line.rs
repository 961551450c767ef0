//! Parses the lines of a PostgreSQL server log, whatever its `log_line_prefix` is.

use replab_model::escape_control_chars;
use replab_model::nodes::sample::LogLine;

/// Longer lines are cut: the server may log whole statements.
const LINE_CHARS: usize = 4 * 1024;

/// Severity labels (manual, "Message Severity Levels") and detail labels, besides DEBUG1 to DEBUG5.
const SEVERITIES: [&str; 12] = [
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
];

/// Parses one line: the first severity word ends the prefix.
pub fn parse_log_line(line: &str) -> LogLine {
    let line = truncate_line(line.trim_end_matches(['\n', '\r']));
    match split_severity(line) {
        Some((severity, text)) => LogLine {
            severity: severity.to_owned(),
            text: escape_control_chars(text),
        },
        None => LogLine {
            severity: String::new(),
            text: escape_control_chars(line),
        },
    }
}

fn split_severity(line: &str) -> Option<(&str, &str)> {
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
        is_severity(word).then(|| (word, &line[at + 3..]))
    })
}

fn is_severity(word: &str) -> bool {
    SEVERITIES.contains(&word) || matches!(word.strip_prefix("DEBUG"), Some("1" | "2" | "3" | "4" | "5"))
}

fn truncate_line(line: &str) -> &str {
    line.char_indices().nth(LINE_CHARS).map_or(line, |(at, _)| &line[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, severity: &str, text: &str) {
        let want = LogLine {
            severity: severity.to_owned(),
            text: text.to_owned(),
        };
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
        check("2026 [1] DEBUG2:  fine", "DEBUG2", "fine");
        check("<app|10.0.0.1>FATAL:  no", "FATAL", "no");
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
