//! Tables and links in a lesson's text, on the screen.

use crate::ui::readable::reads;
use crate::ui::screens::{picture, view};

fn lesson(text: &str) -> String {
    format!("title = 'T'\nsummary = 'S'\n[[step]]\nsay = '''\n{text}'''\n")
}

fn drawn(text: &str, size: (u16, u16)) -> String {
    picture(
        &reads(&replab_scenario::parse("t", &lesson(text)).unwrap().script, 0),
        &view(),
        size,
    )
}

fn assert_shows(screen: &str, parts: &[&str]) {
    for part in parts {
        assert!(screen.contains(part), "{part}\n{screen}");
    }
}

#[test]
fn a_table_has_aligned_columns() {
    let screen = drawn("| level | ms |\n|---|--:|\n| `off` | 1 |\n| 日本語 | 120 |", (80, 24));
    assert_shows(&screen, &["level  │  ms", "───────┼────", "off    │   1", "│ 120"]);
}

#[test]
fn a_wide_table_wraps_or_becomes_a_list_and_loses_no_word() {
    let long = "alpha beta gamma delta epsilon zeta eta theta iota kappa lambda mu nu xi omicron pi rho sigma omega";
    let screen = drawn(&format!("| n | text |\n|---|---|\n| 1 | {long} |"), (80, 24));
    assert_shows(&screen, &["1 │ alpha", "  │ "]);
    assert_shows(&screen, &long.split(' ').collect::<Vec<_>>());
    let row = |word: &str| (0..9).map(|n| format!("| {word}{n} ")).collect::<String>() + "|\n";
    let screen = drawn(
        &[row("heading"), "|---".repeat(9) + "|\n", row("value")].concat(),
        (60, 40),
    );
    assert_shows(&screen, &["• heading0: value0", "  heading8: value8"]);
}

#[test]
fn only_safe_links_keep_their_address_and_check_names_the_others() {
    let text = "[manual](https://example.org/a), <https://example.org/b>, <me@example.org>,\n\
                [this](javascript:alert(1)), [that](file:///etc/passwd), ![a plan](plan.png).";
    let screen = drawn(text, (160, 45));
    assert_shows(
        &screen,
        &["manual (https://example.org/a), https://example.org/b, me@example.org, this, that, a plan."],
    );
    let diagnostics = replab_scenario::check("t", &lesson(text));
    let positions: Vec<_> = diagnostics.shown.iter().map(|d| (d.line, d.column)).collect();
    assert!(
        positions == [(6, 8), (6, 37), (6, 68)] && !diagnostics.has_errors(),
        "{diagnostics}"
    );
}

#[test]
fn common_indentation_makes_no_code_block() {
    let steps = |indentation: &str| {
        let text =
            format!("\n{indentation}# Grades\n\n{indentation}**p** has:\n\n{indentation}    three rows\n{indentation}");
        let file = format!("title = 'T'\nsummary = 'S'\n[[step]]\nsay = \"\"\"{text}\"\"\"\nhint = \"\"\"{text}\"\"\"");
        replab_scenario::parse("t", &file).unwrap().script.steps
    };
    assert_eq!(steps("    "), steps(""));
    assert_eq!(steps("\t"), steps(""));
}
