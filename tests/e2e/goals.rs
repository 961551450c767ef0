//! Lesson files on real servers: consent for their programs, and steps that are recognised by their effect.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use crate::support::env::{Backend, TestEnv};

fn write_lesson(path: &Path, steps: &str) -> String {
    fs::write(
        path,
        format!("title = \"T\"\nsummary = \"S\"\n[cluster]\nstandbys = 1\n{steps}"),
    )
    .unwrap();
    path.to_str().unwrap().to_owned()
}

#[lab_test]
fn lesson_file_runs_no_program_without_consent() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let dir = tempfile::tempdir().unwrap();
    // The servers may run as another user.
    fs::set_permissions(dir.path(), std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
    let marker = dir.path().join("ran");
    let site = dir.path().join("site");
    let touch = format!("touch {}", marker.display());
    let run = |words: &[&str]| env.replab(words).stdin(Stdio::null()).output().unwrap();
    let task = "[[step]]\ntask = \"T\"\ngoal = \"waiting = 0\"\n[[step]]\nsolution = 1\ndo = \"pause\"\n";

    // The name of a shipped lesson is no consent.
    let path = dir.path().join("02-by-hand.toml");
    for steps in [
        format!("[[step]]\ndo = \"shell p {touch}\""),
        format!(
            "[vars]\nverb = \"shell\"\n[[step]]\neach = [\"{touch}\"]\ndo = \"${{verb}} p ${{it}}\"\nmay_fail = true"
        ),
        format!("{task}[[step]]\nsolution = 2\ndo = \"shell p {touch}\""),
        format!("[[step]]\ndo = \"pause\"\n[[step]]\nuntil = 15\ndo = \"shell p {touch}\""),
        format!("[[step]]\ndo = \"pause\"\nyou = true\ndone = {{ shell = \"{touch}\", on = \"p\" }}"),
        task.replace("\"waiting = 0\"", &format!("[{{ shell = \"{touch}\", on = \"p\" }}]")),
    ] {
        let file = write_lesson(&path, &steps);
        let site = site.to_str().unwrap();
        let subcommands: [&[&str]; 4] = [
            &["check", &file],
            &["play", &file, "--headless"],
            &["class", &file, "--headless"],
            &["course", site, &file],
        ];

        for words in subcommands {
            let output = run(words);
            let printed = String::from_utf8_lossy(&output.stderr);
            assert!(
                printed.contains(&format!("`{touch}`")) && printed.contains("--allow-shell"),
                "{words:?}: {printed}"
            );
            assert_eq!(
                (output.status.code(), marker.exists()),
                (Some(3), false),
                "{words:?}: {steps}"
            );
        }

        assert!(run(&["check", &file, "--allow-shell"]).status.success(), "{steps}");
    }

    let file = write_lesson(
        &path,
        &format!("[[step]]\ndo = \"sql p COPY (SELECT 1) TO PROGRAM '{touch}'\"\nrefused = \"42501\""),
    );
    assert!(run(&["play", &file, "--headless"]).status.success() && !marker.exists());

    let done = format!("{{ shell = \"test -f {}\", on = \"p\" }}", marker.display());
    let file = write_lesson(
        &path,
        &format!("[[step]]\ndo = \"shell p {touch}\"\nyou = true\ndone = {done}"),
    );
    let output = run(&["play", &file, "--headless", "--allow-shell"]);
    assert!(
        output.status.success() && marker.exists(),
        "{}",
        String::from_utf8_lossy(&output.stdout)
    );
}
