//! Finds a sentence of a step's feedback by what triggers it, so that a test needn't quote the lesson.

use replab_lesson::script::{Feedback, FeedbackSource, Step};

use crate::support::phrases::PLACEHOLDER;

/// In a feedback query, a quoted string after one of these is a sentence.
const BEFORE_SENTENCE: [&str; 5] = ["echo ", "SELECT ", "THEN ", "ELSE ", "format("];

/// The sentence of the `say` entry whose last condition is this one. None selects the entry without a condition.
pub fn said_when(step: &Step, condition: Option<&str>) -> String {
    let mut found = Vec::new();
    for entry in &step.feedback {
        let last_condition = entry.when.last().map(ToString::to_string);
        if let FeedbackSource::Text(text) = &entry.source
            && last_condition.as_deref() == condition
        {
            found.push(text.clone());
        }
    }
    assert_eq!(
        found.len(),
        1,
        "{condition:?} must select one sentence of {:?}: {found:?}",
        step.name
    );
    found.remove(0)
}

/// The sentence that is nearest to this piece of SQL or shell code, in one of the queries that run on the node.
pub fn printed_by(step: &Step, node: &str, code: &str) -> String {
    let queries = step.feedback.iter().filter_map(Feedback::query);
    let mut found = Vec::new();
    for query in queries.filter(|query| query.node.as_str() == node) {
        for (number, line) in query.text.lines().enumerate() {
            if line.contains(code) {
                found.extend(nearest_sentence(&query.text, number));
            }
        }
    }
    assert_eq!(
        found.len(),
        1,
        "{code:?} must select one sentence of {:?}: {found:?}",
        step.name
    );
    found.remove(0)
}

fn nearest_sentence(query: &str, line_number: usize) -> Option<String> {
    let mut lines: Vec<(usize, &str)> = query.lines().enumerate().collect();
    lines.sort_by_key(|(number, _)| number.abs_diff(line_number));
    lines.into_iter().find_map(|(_, line)| sentence_in(line))
}

/// The sentence that a line prints, with a placeholder for each value that it computes.
fn sentence_in(line: &str) -> Option<String> {
    BEFORE_SENTENCE.iter().find_map(|keyword| {
        let (_, rest) = line.split_once(keyword)?;
        single_quoted(rest).or_else(|| double_quoted(rest))
    })
}

/// Reads the SQL or shell string at the beginning of the code.
fn single_quoted(code: &str) -> Option<String> {
    let mut parts = Vec::new();
    let mut rest = code;
    // SQL doubles an apostrophe, which looks like two strings in a row.
    while let Some(inside) = rest.strip_prefix('\'') {
        let (part, after) = inside.split_once('\'')?;
        parts.push(part);
        rest = after;
    }
    (!parts.is_empty()).then(|| parts.join("'").replace("%s", PLACEHOLDER))
}

/// Reads the shell string at the beginning of the code.
fn double_quoted(code: &str) -> Option<String> {
    let (inside, _) = code.strip_prefix('"')?.rsplit_once('"')?;
    let mut text = inside.replace("\\$", "$");
    while let Some(start) = text.find("$(") {
        let end = start + text[start..].find(')')?;
        text.replace_range(start..=end, PLACEHOLDER);
    }
    Some(text)
}
