//! What replab's shell commands need on other systems than Debian.

use std::fs;
use std::process::Command;

use replab_model::cluster::log::known_errors::KNOWN_ERRORS;

#[test]
fn mktemp_templates_are_long_enough_for_busybox() {
    let commands = KNOWN_ERRORS
        .iter()
        .flat_map(|error| error.commands)
        .map(|(_, command)| command);
    let with_mktemp: Vec<_> = commands.filter(|command| command.contains("mktemp")).collect();
    assert!(!with_mktemp.is_empty());
    assert!(
        with_mktemp.iter().all(|command| command.contains("XXXXXX")),
        "{with_mktemp:?}"
    );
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
