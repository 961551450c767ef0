//! Clips text to a width or wraps it at words. Widths are columns of the terminal, not characters.

use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

/// Columns that a text takes.
pub(crate) fn width(text: &str) -> usize {
    text.width()
}

/// Columns that spans take.
pub(crate) fn width_of(spans: &[Span<'_>]) -> usize {
    spans.iter().map(Span::width).sum()
}

/// The text, or its beginning and `…` where it is too wide.
pub(crate) fn clip(text: &str, max_width: usize) -> String {
    if text.width() <= max_width {
        return text.to_owned();
    }
    if max_width == 0 {
        return String::new();
    }
    [fitting_prefix(text, max_width - 1).trim_end(), "…"].concat()
}

/// A line of one style, clipped.
pub(crate) fn clipped_line(text: &str, style: Style, max_width: usize) -> Line<'static> {
    Line::styled(clip(text, max_width), style)
}

/// The first of these texts that is not too wide.
pub(crate) fn first_fitting<T: AsRef<str>>(texts: impl IntoIterator<Item = T>, max_width: usize) -> Option<T> {
    texts.into_iter().find(|text| width(text.as_ref()) <= max_width)
}

/// As many whole words of a label as fit, without a `+` at the end: a clipped number would read as another one.
pub(crate) fn fitting_words(text: &str, max_width: usize) -> &str {
    let ends = text.match_indices(' ').map(|(at, _)| at).chain([text.len()]);
    let beginnings = ends.rev().map(|end| text[..end].trim_end_matches(" +"));
    first_fitting(beginnings, max_width).unwrap_or_default()
}

/// [`fitting_clauses`], or else as many words as fit, unless those would say too little. A cut has a mark.
pub(crate) fn shortened(text: &str, max_width: usize) -> String {
    const MIN_WIDTH_FOR_WORDS: usize = 40;

    let clauses = fitting_clauses(text, " …", max_width);
    if clauses.is_empty() && !text.is_empty() && max_width >= MIN_WIDTH_FOR_WORDS {
        return format!("{} …", fitting_words(text, max_width - 2));
    }
    clauses
}

/// The text if it fits. Otherwise as many whole sentences and clauses as fit with `mark` after them; empty if not even
/// the first does. It never ends inside a list, which would read as a shorter one.
pub(crate) fn fitting_clauses(text: &str, mark: &str, max_width: usize) -> String {
    if width(text) <= max_width {
        return text.to_owned();
    }

    // What precedes a colon often says little by itself, so that is the last choice.
    let before = |marks: &'static [&str]| {
        let ends = text.char_indices().rev().map(|(at, _)| at);
        ends.filter(move |at| marks.iter().any(|mark| text[*at..].starts_with(mark)))
    };
    let beginnings = before(&[
        ". ",
        "; ",
        ", so ",
        ", but ",
        ", and ",
        ", because ",
        ", which ",
        ", where ",
        " (",
    ])
    .chain(before(&[": "]))
    .map(|at| &text[..at])
    .filter(|beginning| beginning.matches('(').count() == beginning.matches(')').count());
    first_fitting(beginnings, max_width.saturating_sub(width(mark))).map_or(String::new(), |kept| [kept, mark].concat())
}

/// Whether a line has a letter or a digit beyond this width.
pub(crate) fn loses_text(line: &Line<'_>, max_width: usize) -> bool {
    // Counting bytes is much faster than measuring, and no text is wider than it is long.
    let bytes: usize = line.spans.iter().map(|span| span.content.len()).sum();
    if bytes <= max_width || line.width() <= max_width {
        return false;
    }
    line.to_string()
        .trim_end_matches(|c: char| !c.is_alphanumeric())
        .width()
        > max_width
}

/// Keeps the first `max_lines`, which must be at least one. If others are left out, the last one ends in `…`.
pub(crate) fn truncate_lines(lines: &mut Vec<Line<'static>>, max_lines: usize, width: usize) {
    if lines.len() > max_lines {
        lines.truncate(max_lines);
        end_in_ellipsis(&mut lines[max_lines - 1], width);
    }
}

/// Ends a line in `…`: the lines after it don't fit.
pub(crate) fn end_in_ellipsis(line: &mut Line<'_>, width: usize) {
    end_in_mark(line, " …", width);
}

/// Appends `mark` to as much of the line as fits. If the mark begins with a blank, it follows a whole word if possible.
pub(crate) fn end_in_mark(line: &mut Line<'_>, mark: &str, max_width: usize) {
    let text = line.to_string();
    let available = max_width.saturating_sub(width(mark));
    let kept = match fitting_words(&text, available).trim_end() {
        words if mark.starts_with(' ') && !words.is_empty() => words,
        _ => fitting_prefix(&text, available).trim_end(),
    };

    let mut bytes_left = kept.len();
    for span in &mut line.spans {
        span.content.to_mut().truncate(bytes_left);
        bytes_left -= span.content.len();
    }
    line.push_span(mark.to_owned());
}

/// As much of the beginning as fits. Measured as a whole: some characters change the width of the one before.
fn fitting_prefix(text: &str, max_width: usize) -> &str {
    let ends = text.char_indices().map(|(i, c)| i + c.len_utf8());
    let end = ends.take_while(|end| text[..*end].width() <= max_width).last();
    &text[..end.unwrap_or(0)]
}

/// As much of the end as fits: a prompt's cursor is there.
pub(crate) fn fitting_suffix(text: &str, max_width: usize) -> &str {
    let starts = text.char_indices().rev().map(|(i, _)| i);
    let start = starts.take_while(|start| text[*start..].width() <= max_width).last();
    &text[start.unwrap_or(text.len())..]
}

/// Wraps text of one style.
pub fn wrap(text: &str, style: Style, max_width: usize) -> Vec<Line<'static>> {
    wrap_spans(&[Span::styled(text, style)], max_width, 0)
}

/// Wraps text that has no style.
pub(crate) fn wrap_plain(text: &str, max_width: usize) -> Vec<String> {
    wrap(text, Style::new(), max_width)
        .iter()
        .map(ToString::to_string)
        .collect()
}

/// The words of a text, with one blank between them.
pub(crate) fn collapse_whitespace(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Wraps at blanks, so that a word of several styles stays together, and indents the wrapped lines. Line feeds break,
/// too.
pub(crate) fn wrap_spans(spans: &[Span<'_>], max_width: usize, indent: usize) -> Vec<Line<'static>> {
    let max = max_width.max(1);
    let mut out = Wrapper {
        max,
        indent: indent.min(max / 2),
        lines: Vec::new(),
        line: Vec::new(),
        used: 0,
    };
    let mut word: Vec<(&str, Style)> = Vec::new();

    for span in spans {
        for (i, piece) in span.content.split('\n').enumerate() {
            if i > 0 {
                out.push_word(&std::mem::take(&mut word));
                out.line_break(0);
            }
            for part in piece.split_inclusive(' ') {
                word.push((part, span.style));
                if part.ends_with(' ') {
                    out.push_word(&std::mem::take(&mut word));
                }
            }
        }
    }

    out.push_word(&word);
    out.line_break(0);
    out.lines
}

struct Wrapper {
    max: usize,
    indent: usize,
    lines: Vec<Line<'static>>,
    line: Vec<Span<'static>>,
    used: usize,
}

impl Wrapper {
    /// Only the last piece of a word may end in a blank.
    fn push_word(&mut self, pieces: &[(&str, Style)]) {
        let bare: usize = pieces.iter().map(|(text, _)| text.trim_end_matches(' ').width()).sum();
        if self.used > self.indent && self.used + bare > self.max {
            self.line_break(self.indent);
        }
        for (text, style) in pieces {
            self.push_word_piece(text, *style);
        }
    }

    fn push_word_piece(&mut self, text: &str, style: Style) {
        let available = self.max.saturating_sub(self.used);
        let bare = text.trim_end_matches(' ');
        if bare.width() <= available {
            self.append_to_line(if text.width() <= available { text } else { bare }, style);
            return;
        }

        let mut rest = bare;
        while !rest.is_empty() {
            let piece = fitting_prefix(rest, self.max.saturating_sub(self.used));
            if piece.is_empty() {
                if self.used <= self.indent {
                    return; // a character wider than the whole line
                }
                self.line_break(self.indent);
                continue;
            }

            self.append_to_line(piece, style);
            rest = &rest[piece.len()..];
        }

        if text.len() > bare.len() && self.used < self.max {
            self.append_to_line(" ", style);
        }
    }

    fn append_to_line(&mut self, text: &str, style: Style) {
        self.used += text.width();
        match self.line.last_mut() {
            Some(last) if last.style == style => last.content.to_mut().push_str(text),
            _ => self.line.push(Span::styled(text.to_owned(), style)),
        }
    }

    fn line_break(&mut self, indent: usize) {
        self.lines.push(Line::from(std::mem::take(&mut self.line)));
        self.used = indent;
        if indent > 0 {
            self.line.push(Span::raw(" ".repeat(indent)));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn plain(lines: &[Line<'_>]) -> Vec<String> {
        lines.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_text_is_shortened_by_whole_clauses() {
        let text = "promote s1: it has two standbys (p, s2), so they wait. Start p";
        for (width, expected) in [
            (62, text),
            (61, "promote s1: it has two standbys (p, s2), so they wait …"),
            (52, "promote s1: it has two standbys (p, s2) …"),
            (38, "promote s1: it has two standbys …"),
            (30, "promote s1 …"),
            (9, ""),
        ] {
            assert_eq!(fitting_clauses(text, " …", width), expected);
        }
        assert_eq!(fitting_clauses("Done. It needs 2 of s1, s2, s3", " …", 29), "Done …");
    }

    #[test]
    fn words_wrap_and_long_ones_break() {
        let lines = wrap("a frozen one still blocks", Style::new(), 10);
        assert_eq!(plain(&lines), ["a frozen ", "one still ", "blocks"]);
        assert_eq!(
            plain(&wrap("abcdefgh ij", Style::new(), 3)),
            ["abc", "def", "gh ", "ij"]
        );
        let glued = [
            Span::raw("it is "),
            Span::styled("so", Style::new().add_modifier(ratatui::style::Modifier::BOLD)),
            Span::raw(", and"),
        ];
        assert_eq!(plain(&wrap_spans(&glued, 8, 0)), ["it is ", "so, and"]);
        assert_eq!(plain(&wrap("a\nb", Style::new(), 3)), ["a", "b"]);
        assert_eq!(
            (clip("日本語", 5), fitting_suffix("日本語", 5)),
            ("日本…".to_owned(), "本語")
        );
    }

    proptest! {
        #[test]
        fn output_never_exceeds_width(text in ".{0,80}", max in 0usize..20, indent in 0usize..6) {
            prop_assert!(clip(&text, max).width() <= max);
            for line in wrap_spans(&[Span::raw(text.as_str())], max, indent) {
                prop_assert!(line.width() <= max.max(1), "{line:?}");
            }
        }
    }
}
