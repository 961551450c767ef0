//! Finds sentences that the screen begins, and neither finishes nor marks as cut.

use replab_lab::Lab;
use replab_ui::{Panel, View};

use super::screen::{picture, view};

/// A sentence counts as begun if a row has this many of its first words.
const OPENING_WORDS: usize = 5;

/// A longer word, such as a path, may be broken across rows, so the check ends there.
const LONGEST_WORD: usize = 56;

/// How many of the first words are in this row.
fn words_in(row: &str, words: &[&str]) -> usize {
    let row = row.split_whitespace().collect::<Vec<_>>().join(" ");
    (1..=words.len())
        .take_while(|count| row.contains(&words[..*count].join(" ")))
        .count()
}

fn is_whole_or_marked(rows: &[&str], mut words: &[&str]) -> bool {
    for row in rows {
        let count = words_in(row, words);
        words = &words[count..];
        if words.is_empty() || row.contains('…') {
            return true;
        }
        if count == 0 {
            break;
        }
    }
    false
}

/// Whether the screen has the beginning of this text, but nowhere all of it or a mark.
pub fn is_cut_silently(screen: &str, text: &str) -> bool {
    let rows: Vec<&str> = screen.lines().collect();
    let words: Vec<&str> = text
        .split_whitespace()
        .take_while(|word| word.len() <= LONGEST_WORD)
        .collect();
    // A finding's title is also the first sentence of its message, but is complete without the rest.
    let title = text.split_once(". ").map(|(title, _)| format!("▲ {title}"));
    let starts: Vec<usize> = (0..rows.len())
        .filter(|at| title.as_deref() != Some(rows[*at].trim()))
        .filter(|at| words_in(rows[*at], &words) >= OPENING_WORDS)
        .collect();
    !starts.is_empty() && !starts.iter().any(|at| is_whole_or_marked(&rows[*at..], &words))
}

/// Checks a sandbox's newest message and its explanation of the rule, on the two smallest layouts.
pub fn assert_no_silent_cut(lab: &Lab) {
    let mut texts = vec![lab.first_group().describe_commit_wait().text];
    // The message doesn't repeat that explanation.
    let explanation = lab.first_group().describe_rule().text;
    texts.extend(
        lab.shared
            .journal
            .entries()
            .next_back()
            .map(|entry| entry.text.replace(&explanation, "")),
    );

    for size in [(60, 16), (80, 24)] {
        let screen = picture(
            lab,
            &View {
                focus: Panel::Rule,
                size,
                ..view()
            },
            size,
        );
        // The state line has sentences of its own, which may begin like a message.
        let screen = screen.splitn(3, '\n').last().unwrap();
        for text in &texts {
            assert!(!is_cut_silently(screen, text), "{text}\n{screen}");
        }
    }
}
