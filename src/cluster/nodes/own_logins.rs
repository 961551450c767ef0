//! Recognises what a server logs about the lab's own logins, if `log_connections` or `log_disconnections` is on.
//!
//! Only the line that authorises a login names the application, and the lab doesn't keep process ids. Its check of
//! logins takes a few milliseconds, so the nearest lines of the other kinds are taken to belong to it.

use replab_data::Stamp;
use replab_data::names::CONTROL_NAME;

use crate::LogEntry;

const AUTHORIZED: &str = "connection authorized: ";
const BEFORE: [&str; 2] = ["connection received: ", "connection authenticated: "];
const AFTER: [&str; 2] = ["connection ready: ", "disconnection: "];

/// The lines of one check are read within so many milliseconds.
const LOGIN_MS: u64 = 500;

/// The entries in their order, without those of the lab's logins, and of a login that is too new to tell whose it is.
pub fn without_own_logins<'a>(entries: impl Iterator<Item = &'a LogEntry>, now: Stamp) -> Vec<&'a LogEntry> {
    let mut kept: Vec<&LogEntry> = Vec::new();
    let mut expected: Vec<(&str, Stamp)> = Vec::new();
    for entry in entries {
        let text = &entry.line.text;
        expected.retain(|(_, since)| entry.at.ms_since(*since) <= LOGIN_MS);
        if text.starts_with(AUTHORIZED) && text.contains(&format!("application_name={CONTROL_NAME}")) {
            for start in BEFORE {
                let is_own =
                    |other: &&LogEntry| other.line.text.starts_with(start) && entry.at.ms_since(other.at) <= LOGIN_MS;
                if let Some(at) = kept.iter().rposition(is_own) {
                    kept.remove(at);
                }
            }
            expected.extend(AFTER.map(|start| (start, entry.at)));
        } else if let Some(at) = expected.iter().position(|(start, _)| text.starts_with(start)) {
            expected.remove(at);
        } else {
            kept.push(entry);
        }
    }

    let is_undecided = |entry: &mut &LogEntry| {
        now.ms_since(entry.at) <= LOGIN_MS && BEFORE.iter().any(|start| entry.line.text.starts_with(start))
    };
    while kept.pop_if(is_undecided).is_some() {}
    kept
}

#[cfg(test)]
mod tests {
    use replab_data::nodes::sample::LogLine;

    use super::*;

    #[test]
    fn only_the_lines_of_other_logins_are_kept() {
        let received = "connection received: host=127.0.0.1 port=5";
        let own = "connection authorized: user=replab database=lab application_name=replab control";
        let other = "connection authorized: user=replab database=lab application_name=psql";
        let ended = "disconnection: session time: 0:00:00.002 user=replab";

        for (lines, expected) in [
            (vec![(0, received), (0, own), (0, ended)], vec![]),
            (
                vec![(0, received), (0, other), (0, ended)],
                vec![received, other, ended],
            ),
            (
                vec![(0, received), (0, received), (0, own), (0, other)],
                vec![received, other],
            ),
            (vec![(0, own), (2_000, ended)], vec![ended]),
            (vec![(0, received), (2_000, own)], vec![received]),
            (vec![(4_900, received)], vec![]),
        ] {
            let entry = |(ms, text): &(u64, &str)| LogEntry {
                at: Stamp(ms * 1_000),
                line: LogLine::new("LOG", *text),
            };
            let entries: Vec<LogEntry> = lines.iter().map(entry).collect();
            let kept = without_own_logins(entries.iter(), Stamp(5_000_000));
            let texts: Vec<&str> = kept.iter().map(|entry| entry.line.text.as_str()).collect();
            assert_eq!(texts, expected, "{lines:?}");
        }
    }
}
