//! `replab up --patroni`: fetching its programs, its options, and what a killed replab leaves.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output};
use std::time::Instant;

use rustix::process::Signal;

use crate::support::background::BackgroundLab;
use crate::support::bare::may_mount;
use crate::support::env::{Backend, TestEnv, lock_leftovers};
use crate::support::harness::DEADLINE;
use crate::support::patroni::INSTALLED;

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[lab_test]
fn options_that_patroni_cannot_have_are_refused() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for (words, part) in [
        (
            "up --patroni --headless --runtime docker",
            "isn't supported in containers",
        ),
        (
            "play 64 --headless --image postgres:18",
            "isn't supported in containers",
        ),
        ("play 64 --headless --keep", "can't be kept"),
        ("up --patroni --etcd 2", "1 or 3 members"),
        ("up --etcd 3", "--patroni"),
    ] {
        let mut replab = Command::new(env!("CARGO_BIN_EXE_replab"));
        let output = replab.envs(env.env()).args(words.split(' ')).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{words}: {}", text(&output));
        assert!(text(&output).contains(part), "{words}: {}", text(&output));
    }
    assert!(env.lab_dirs_are_empty());
}

#[lab_test(extended)]
fn programs_are_fetched_only_for_a_lab_that_needs_them() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let run = |words: &str| {
        let mut replab = env.replab(&words.split(' ').collect::<Vec<_>>());
        replab.env("XDG_CACHE_HOME", env.path().join("cache"));
        replab.output().unwrap()
    };
    if text(&run("doctor")).contains("/patroni\n") {
        return crate::support::skip::skip_even_on_ci("this machine has Patroni already");
    }

    assert!(run("testdb -- true").status.success());
    assert!(text(&run("doctor")).contains("pip fetches it for the first lab that needs it"));
    assert!(text(&run("list --no-fetch")).contains("[needs Patroni]"));
    let refused = run("play 64 --headless --no-fetch");
    assert!(!refused.status.success() && text(&refused).contains("--no-fetch forbids"));

    let played = run("play 64 --headless");
    assert!(played.status.success(), "{}", text(&played));
    assert!(text(&played).contains("fetched Patroni 4.") && text(&played).contains("fetched etcd 3."));
    let list = text(&run("list --no-fetch"));
    assert!(
        !list.contains("[needs Patroni]") && !list.contains("[needs etcd]"),
        "{list}"
    );
}

#[lab_test(short)]
fn patroni_and_etcd_end_with_a_killed_replab() {
    let _turn = lock_leftovers();
    let Some(env) = TestEnv::on(Backend::Patroni(INSTALLED)) else {
        return;
    };
    let mut background = BackgroundLab::start(&env, &["--patroni", "--etcd", "3"]);
    for command in ["restart s1", "patroni freeze s2", "etcd freeze 3"] {
        assert!(env.replab(&["do", command]).status().unwrap().success());
    }

    let lab = background.lab.clone();
    let has_service = || {
        let leftovers = env.leftovers(&lab);
        let mut processes = leftovers.iter().filter(|one| one.starts_with("process "));
        processes.any(|process| process.ends_with("/etcd") || process.ends_with("/private"))
    };
    assert!(has_service());
    background.terminate(Signal::KILL);
    let deadline = Instant::now() + DEADLINE;
    while has_service() {
        assert!(Instant::now() < deadline, "{:#?}", env.leftovers(&lab));
    }

    assert!(env.replab(&["clean"]).status().unwrap().success());
    env.assert_gone(&BTreeSet::from([lab]));
}

/// Root keeps its downloads here if the servers' user can't enter the checkout, as in most home directories. replab
/// then finds what other tests have fetched, whichever cache it is given.
const ROOTS_DOWNLOADS: &str = "/var/tmp/replab-0";

fn sees_roots_downloads() -> bool {
    rustix::process::geteuid().is_root()
}

/// Runs `doctor` so that it finds no Patroni or etcd but those in the test's directory.
fn doctor_with_only_own_programs(env: &TestEnv) -> Output {
    let doctor = env.replab(&["doctor", "--no-fetch", "--json"]);
    let mut command = Command::new("env");
    if sees_roots_downloads() {
        let hide = r#"mkdir -p -m 711 "$0" && mount -t tmpfs -o mode=711 none "$0" && exec env "$@""#;
        command.args(["unshare", "--mount", "sh", "-c", hide, ROOTS_DOWNLOADS]);
    }

    command.arg(format!("PATH={}", env.path().display()));
    command.arg(doctor.get_program()).args(doctor.get_args());
    command.envs(env.env()).env("XDG_CACHE_HOME", env.path());
    command.output().unwrap()
}

/// The programs are scripts that only print a version, and the "Python" fails its imports unless it has the driver.
#[lab_test(ci)]
fn installed_patroni_is_used_only_if_it_can_reach_etcd() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    if sees_roots_downloads() && !may_mount() {
        return;
    }

    let install = |name: &str, script: &str| {
        let program = env.path().join(name);
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(program, fs::Permissions::from_mode(0o755)).unwrap();
    };

    for (patroni, has_driver, etcd, refusal) in [
        ("4.1.5", true, "3.5.30", None),
        ("4.0.7", true, "3.5.16", None),
        ("4.0.7", true, "3.5.30", Some("4.1.1")),
        ("4.1.0", true, "3.6.9", Some("4.1.1")),
        ("4.1.5", false, "3.5.16", Some("python3-etcd")),
    ] {
        install("patroni", &format!("echo patroni {patroni}"));
        install("etcd", &format!("echo etcd Version: {etcd}"));
        install("python3", &has_driver.to_string());

        let report = text(&doctor_with_only_own_programs(&env));
        let found = ["4.1.1", "python3-etcd"].into_iter().find(|word| report.contains(word));
        assert_eq!(found, refusal, "{report}");
        assert!(refusal.is_some() || report.contains(patroni), "{report}");
    }
}

#[lab_test(extended)]
fn course_plays_lessons_in_containers_and_under_patroni() {
    if !Backend::Docker(18).is_available() {
        return;
    }
    let Some(env) = TestEnv::on(Backend::Patroni(INSTALLED)) else {
        return;
    };

    let mut replab = Command::new(env!("CARGO_BIN_EXE_replab"));
    replab.envs(env.env()).current_dir(env.path());
    let output = replab.args(["course", "site", "30", "68"]).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    assert!(env.path().join("site/index.html").exists());
}
