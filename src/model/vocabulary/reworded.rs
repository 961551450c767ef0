//! Refusals that have been reworded since a release. A lesson's `refused` may quote the released wording.

use crate::vocabulary::text::without_os_error_code;

/// Each line has today's wording, a tab, and the released wording. `{name}` stands for the same text in both. A message
/// with several released wordings has a line for each. `tests/model/reworded.rs` checks the table against the source.
const TABLE: &str = include_str!("reworded.tsv");

/// Whether a refusal contains this quotation, or did so in its released wording.
pub(crate) fn contains_quotation(refusal: &str, quotation: &str) -> bool {
    if refusal.contains(quotation) {
        return true;
    }

    // Released messages included the system's error number.
    let without_code = without_os_error_code(quotation);
    let is_quoted =
        |text: &String| text.contains(quotation) || (!without_code.is_empty() && text.contains(&without_code));

    // A refusal may be put together from several messages, and one message may have had several wordings.
    let mut wordings = vec![refusal.to_owned()];
    for (today, released) in rows() {
        let earlier = wordings.iter().filter_map(|text| replace(text, today, released));
        wordings.extend(earlier.take(MAX_WORDINGS_PER_ROW).collect::<Vec<_>>());
    }
    wordings.iter().any(is_quoted)
}

/// A refusal may repeat the user's text, which could match every row.
const MAX_WORDINGS_PER_ROW: usize = 8;

fn rows() -> impl Iterator<Item = (&'static str, &'static str)> {
    TABLE.lines().filter_map(|line| line.split_once('\t'))
}

/// Replaces the first match of the template `from` with the template `to`; None if there is no match. A placeholder at
/// either end of `from` matches one word.
fn replace(text: &str, from: &str, to: &str) -> Option<String> {
    let is_word_end = |c: char| " ,;:".contains(c);
    // Fixed text and placeholders alternate, beginning and ending with fixed text, which may be empty.
    let parts: Vec<&str> = from.split(['{', '}']).collect();
    let start = match parts[..] {
        ["", _, next, ..] => text[..text.find(next)?].rfind(is_word_end).map_or(0, |end| end + 1),
        _ => text.find(parts[0])?,
    };

    let mut rest = &text[start + parts[0].len()..];
    let mut replacement = to.to_owned();
    for [placeholder, next] in parts[1..].as_chunks().0 {
        let length = match *next {
            "" => rest.find(is_word_end).unwrap_or(rest.len()),
            next => rest.find(next)?,
        };
        replacement = replacement.replace(&format!("{{{placeholder}}}"), &rest[..length]);
        rest = &rest[length + next.len()..];
    }
    Some(format!("{}{replacement}{rest}", &text[..start]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_released_wording_is_recognised_but_no_other_refusal() {
        let fill = |template: &str| format!("kill s1: {}", template.replace('{', "<").replace('}', ">"));
        for (today, released) in rows() {
            assert!(contains_quotation(&fill(today), &fill(released)), "{released}");
            assert!(
                !contains_quotation("kill s1: s1 is down", &fill(released)),
                "{released}"
            );
        }

        assert!(contains_quotation("s1 isn't responding", "s1 does not answer"));
        assert!(!contains_quotation("s1 isn't responding", "s2 does not answer"));
    }
}
