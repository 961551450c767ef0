//! Texts with named holes, such as `slot "{slot}" does not exist`. They recognise a message, and then spell a sentence
//! or a command with parts of it.

use std::collections::BTreeMap;

/// The text of each hole, by its name.
pub type Values = BTreeMap<&'static str, String>;

/// The hole that matches any text, also across lines, and keeps none.
const ANYTHING: &str = "_";

/// Finds a pattern in a text, and returns the values of its holes. A value ends where the pattern's next words first
/// occur, or with its line.
pub(crate) fn find(pattern: &'static str, text: &str) -> Option<Values> {
    let (first_words, mut holes) = split_at_holes(pattern);
    let mut rest = text.split_once(first_words)?.1;

    let mut values = Values::new();
    for (name, next_words) in &mut holes {
        let (value, after) = if next_words.is_empty() {
            rest.split_once('\n').unwrap_or((rest, ""))
        } else {
            rest.split_once(next_words)?
        };

        if name != ANYTHING {
            values.insert(name, value.to_owned());
        }
        rest = after;
    }
    Some(values)
}

/// Fills the holes of a pattern. None if `value_of` has no value for one of them.
pub fn fill<'a>(pattern: &'static str, value_of: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let (first_words, holes) = split_at_holes(pattern);
    let mut text = first_words.to_owned();
    for (name, next_words) in holes {
        text += value_of(name)?;
        text += next_words;
    }
    Some(text)
}

/// The words before the first hole, and then each hole's name with the words after it.
fn split_at_holes(pattern: &'static str) -> (&'static str, impl Iterator<Item = (&'static str, &'static str)>) {
    let mut parts = pattern.split('{');
    let first_words = parts.next().unwrap_or_default();
    (first_words, parts.filter_map(|part| part.split_once('}')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_end_at_the_next_words_or_with_their_line() {
        let text = "LOG: no \"a\" in file \"/x/y\" line 7\nFATAL: errors";
        let values = find("no \"{setting}\" in{_}\"{file}\" line {line}", text).unwrap();
        let expected = [("file", "/x/y"), ("line", "7"), ("setting", "a")];
        assert_eq!(values, expected.map(|(name, value)| (name, value.to_owned())).into());

        assert!(find("line {_}FATAL", text).is_some());
        assert_eq!(find("no \"{setting}\" at", text), None);
    }

    #[test]
    fn a_value_is_not_searched_for_holes() {
        let value_of = |name: &str| (name == "a").then_some("{b}");
        assert_eq!(fill("<{a}>", value_of).as_deref(), Some("<{b}>"));
        assert_eq!(fill("<{a}{b}>", value_of), None);
    }
}
