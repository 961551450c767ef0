//! Each natural mistake in a scenario gets one diagnostic, which leads to its fix.

use std::fs;
use std::path::Path;

use replab_cluster::command::{Command, ParseCommandError};
use replab_scenario::{Severity, check, parse};

const HEADER: &str = "title = 't'\nsummary = 's'\n";

fn lesson(header: &str, commands: &[&str]) -> String {
    let steps: Vec<String> = commands
        .iter()
        .map(|command| format!("[[step]]\ndo = '{command}'\n"))
        .collect();
    format!("{HEADER}{header}\n{}", steps.concat())
}

fn severities_and_lines(text: &str) -> Vec<(Severity, usize)> {
    check("t", text)
        .shown
        .iter()
        .map(|found| (found.severity, found.line))
        .collect()
}

/// Each case in the file is what follows a lesson's summary, and then a line with `=>` and its diagnostic.
/// `REPLAB_BLESS=1` rewrites those lines.
#[test]
fn one_mistake_gives_one_diagnostic() {
    let path = Path::new(crate::ROOT).join("tests/diagnostics/single-mistakes.txt");
    let expected = fs::read_to_string(&path).unwrap();

    let mut actual = String::new();
    let mut case = String::new();
    for line in expected.split_inclusive('\n') {
        if !line.starts_with("=>") {
            case += line;
            continue;
        }

        let found = check("t", &format!("{HEADER}{}", case.trim_start())).shown;
        assert_eq!(found.len(), 1, "{case}{found:#?}");
        let line_in_case = found[0].line - HEADER.lines().count();
        actual += &format!("{case}=> line {line_in_case}: {}\n", found[0].message);
        case.clear();
    }

    if std::env::var_os("REPLAB_BLESS").is_some() {
        fs::write(path, actual).unwrap();
        return;
    }
    for (actual, expected) in actual.lines().zip(expected.lines()) {
        assert_eq!(actual, expected);
    }
}

#[test]
fn a_mistyped_command_does_not_blame_a_later_step() {
    for typo in ["kill S1", "kill standby1", "kill s1 s2", "crash s1"] {
        let text = lesson("", &[typo, "start s1"]);
        assert_eq!(severities_and_lines(&text), [(Severity::Error, 5)], "{typo}");
    }
}

#[test]
fn a_rule_with_an_unknown_name_gets_a_warning_unless_it_is_intended() {
    let rule = "sync first 2 (s1, S2, s3)";
    let unmarked = lesson("", &[rule, "kill s1", rule]);
    assert_eq!(severities_and_lines(&unmarked), [(Severity::Warning, 5)]);

    let marked = lesson("extra_standby_names = ['s3']", &[rule, "kill s1", rule]);
    assert_eq!(parse("t", &marked).unwrap(), parse("t", &unmarked).unwrap());

    for text in [
        marked,
        lesson("cluster.standbys = 3", &[rule]),
        lesson("", &[rule, "add s3"]),
        lesson("", &["sync any 1 (*)"]),
    ] {
        assert_eq!(severities_and_lines(&text), [], "{text}");
    }
}

#[test]
fn a_condition_gets_no_warning_if_something_may_have_made_it_possible() {
    for step in [
        "say = 'Press S.'",
        "do = ['sync any 1 (s1)', 'write 100']",
        "do = 'set synchronous_standby_names s1 on p'",
        "do = 'sql p SELECT 1'",
    ] {
        let text = format!("{HEADER}[[step]]\n{step}\n[[step]]\nwait = 'waiting >= 5'\nwithin = '1m'");
        assert_eq!(severities_and_lines(&text), [], "{step}");
    }
}

#[test]
fn a_destructive_command_is_only_suggested_for_an_obvious_typo() {
    for (word, near) in [
        ("revive", Some("start")),
        ("unfreeze", Some("thaw")),
        ("remote", None),
        ("rest", None),
        ("step", None),
        ("put", None),
        ("kil", Some("kill")),
        ("KILL", Some("kill")),
        ("remvoe", Some("remove")),
    ] {
        let verb = word.to_owned();
        assert_eq!(word.parse::<Command>(), Err(ParseCommandError::Verb { verb, near }));
    }
}
