//! Makes text from servers and engines safe for a terminal, and quotes it for a shell.

/// Makes text safe for a terminal, but keeps its line breaks.
pub(super) fn sanitize_multiline(text: &str) -> String {
    replab_data::text::escape_each_line(text).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_stay() {
        assert_eq!(sanitize_multiline("a\x07\nb\tc\n"), "a\\u{7}\nb c");
    }
}
