//! Checks without a server that replab still has the phrases that slow tests wait for.

use std::fs;
use std::path::Path;

use crate::support::phrases::{self, PLACEHOLDER};

/// A file's text without its unit tests and comments, and with its strings spelled as phrases are.
fn searchable_text(file: &str) -> String {
    let code = file.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    let lines: Vec<&str> = code
        .lines()
        .map(str::trim_start)
        .filter(|line| !line.starts_with("//"))
        .collect();
    let text = lines.join("\n").replace("\\\n", "");

    // A key or a symbol and its label are two strings in a row, which the screen shows with a space between them.
    let text = text.replace(r#"", ""#, " ");
    without_argument_names(&text)
}

/// Turns each `{node}` into `{}`.
fn without_argument_names(code: &str) -> String {
    let is_in_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut text = String::new();
    let mut rest = code;
    while let Some((before, after)) = rest.split_once('{') {
        text.push_str(before);
        if let Some(after_argument) = after.trim_start_matches(is_in_name).strip_prefix('}') {
            text.push_str(PLACEHOLDER);
            rest = after_argument;
        } else {
            text.push('{');
            rest = after;
        }
    }
    text + rest
}

#[lab_test]
fn every_phrase_is_still_in_the_product() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut missing = Vec::new();
    for phrase in phrases::ALL {
        let file = fs::read_to_string(root.join(phrase.file)).unwrap_or_default();
        let text = searchable_text(&file);
        // The lesson's panel shows a colour in place of backticks.
        let is_present = text.contains(phrase.text) || text.replace('`', "").contains(phrase.text);
        if !is_present {
            missing.push(format!("{}: {:?} is not in {}", phrase.name, phrase.text, phrase.file));
        }
    }
    assert!(
        missing.is_empty(),
        "update tests/support/phrases.rs:\n{}",
        missing.join("\n")
    );
}

#[lab_test]
fn comments_and_unit_tests_do_not_count_as_the_product() {
    let file = "// old words\nformat!(\"{node} has new \\\n    words\")\n#[cfg(test)]\nmod tests { \"old words\" }";
    assert_eq!(searchable_text(file), r#"format!("{} has new words")"#);
}
