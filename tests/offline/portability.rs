//! What replab's shell commands need on other systems than Debian.

use std::fs;
use std::process::Command;

use replab_data::log::known_errors::steps::Action;
use replab_data::log::known_errors::{KNOWN_ERRORS, Remedy};

#[test]
fn a_recipe_has_one_command_to_a_line_and_says_what_it_is_for() {
    let fixes = KNOWN_ERRORS.iter().filter(|error| error.remedy != Remedy::Inspect);
    for (_, action) in fixes.flat_map(|error| error.commands) {
        let Action::Run { purpose, script } = action else {
            continue;
        };
        let unquoted: String = script.split('"').step_by(2).collect();
        let unquoted: String = unquoted.split('\'').step_by(2).collect();
        let is_compound = ["&&", "||", ";", "(", "mktemp", "trap"]
            .iter()
            .any(|word| unquoted.contains(word));
        assert!(!is_compound && !purpose.is_empty(), "{script}");
    }
}

/// A Mac's `sh` compares the times of files in whole seconds.
#[test]
fn haproxy_counts_as_replaced_within_the_second_of_the_edit() {
    let lesson = include_str!("../../scenarios/70-haproxy.toml");
    let check = lesson.split('"').find(|text| text.contains("-nt ~/haproxy")).unwrap();
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("haproxy.cfg"), "shutdown-sessions").unwrap();

    for (pid_written_at, is_replaced) in [(99, false), (100, true), (101, true)] {
        let script = format!(
            "psql() {{ echo f; }}; touch -d @100 ~/haproxy.cfg; touch -d @{pid_written_at} ~/haproxy.pid; {check}"
        );
        let status = Command::new("sh")
            .args(["-c", &script])
            .env("HOME", home.path())
            .status();
        assert_eq!(status.unwrap().success(), is_replaced, "{pid_written_at}");
    }
}
