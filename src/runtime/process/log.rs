//! Splits a server's log into lines.

use replab_data::nodes::sample::LogLine;

use crate::log_line;

/// Longer lines are cut: the server may log whole statements.
const LINE_BYTES: usize = 4 * 1024;

#[derive(Debug, Default)]
pub(super) struct LineSplitter {
    /// The start of a line whose end hasn't come yet.
    rest: Vec<u8>,
    too_long: bool,
}

impl LineSplitter {
    /// Adds bytes and returns the lines that are now complete.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Vec<LogLine> {
        let mut lines = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            let ended = part.ends_with(b"\n");
            let text = if ended { &part[..part.len() - 1] } else { part };
            let remaining = LINE_BYTES.saturating_sub(self.rest.len());
            self.too_long |= text.len() > remaining;
            self.rest.extend_from_slice(&text[..text.len().min(remaining)]);
            if ended {
                lines.push(self.take_buffered_line());
            }
        }
        lines
    }

    fn take_buffered_line(&mut self) -> LogLine {
        let mut line = log_line::parse_log_line(&String::from_utf8_lossy(&std::mem::take(&mut self.rest)));
        if std::mem::take(&mut self.too_long) {
            line.text.push('…');
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_joined_and_long_lines_truncated() {
        let mut splitter = LineSplitter::default();
        assert_eq!(splitter.push(b"LOG:  one\nLOG:  tw").len(), 1);
        assert_eq!(splitter.push(b"o\n")[0].text, "two");
        splitter.push(&vec![b'x'; 3 * LINE_BYTES]);
        let long = splitter.push(b"\nLOG:  after\n");
        assert_eq!(long[0].text.chars().count(), LINE_BYTES + 1);
        assert_eq!(long[1].text, "after");
    }
}
