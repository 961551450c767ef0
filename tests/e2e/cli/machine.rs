//! A machine that lacks something: disk, directories, limits, programs.

use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use super::{CliOutput, capture, in_order, no_engine, replab, short_lesson};
use crate::support::bare::may_mount;
use crate::support::env::{Backend, TestEnv};

#[lab_test(ci)]
fn missing_runtime_exits_4_with_a_hint() {
    let get_docker = "unset DOCKER_HOST";
    let no_programs = ["--runtime", "process", "--pg-bin", "/nonexistent"];
    for (words, hints) in [
        ([&["play", "01"][..], &no_programs].concat(), &["--pg-bin"][..]),
        ([&["up", "--headless"][..], &no_programs].concat(), &["--pg-bin"]),
        (vec!["up", "--headless", "--runtime", "docker"], &[get_docker]),
        (
            vec!["play", "01", "--postgres", "98"],
            &["--postgres 18", "--pg-bin", get_docker],
        ),
    ] {
        let out = replab(&words, |command| no_engine(command.env_remove("WSL_DISTRO_NAME")));
        assert_eq!(out.code, 4, "{words:?}: {}{}", out.out, out.err);
        for hint in hints {
            assert!(out.err.contains(hint), "{words:?}: no {hint} in {}", out.err);
        }
    }

    let in_wsl = replab(&["up", "--headless", "--runtime", "docker"], |command| {
        no_engine(command.env("WSL_DISTRO_NAME", "Ubuntu"));
    });
    assert!(in_wsl.err.contains("Docker Desktop"), "{}", in_wsl.err);
}

/// Runs a lab on a private disk of this size. Returns the output and the leftovers.
fn on_a_disk_of(size: &str, words: &[&str]) -> (CliOutput, String) {
    let dir = tempfile::tempdir().unwrap();
    let script = format!(
        "mount -t tmpfs -o size={size} none \"$1\"; shift; \"$@\"; code=$?; echo LEFT >&2; \
         find \"$XDG_STATE_HOME\" -mindepth 3 >&2; exit $code"
    );
    let out = Command::new("unshare")
        .args(["--mount", "sh", "-c", &script, "sh"])
        .arg(dir.path())
        .args([env!("CARGO_BIN_EXE_replab"), "up", "--headless", "--runtime", "process"])
        .args(words)
        .env("XDG_STATE_HOME", dir.path().join("state"))
        .env("XDG_CACHE_HOME", dir.path().join("cache"))
        .stdin(Stdio::null())
        .output();
    let out = capture(&out.unwrap());
    let left = out.err.split_once("LEFT\n").expect(&out.err).1.to_owned();
    (out, left)
}

/// Rejected before anything is created, also when a lab fits but free space would be below the writer's floor.
#[lab_test]
fn nearly_full_disk_is_rejected_up_front() {
    if !Backend::Process.is_available() || !may_mount() {
        return;
    }

    let clean = "replab clean";
    for (size, words, text) in [
        (
            "64m",
            &[][..],
            &["only 6", "MB are free at", "free at least 1342 MB there", clean][..],
        ),
        (
            "64m",
            &["--disk-floor", "0"],
            &["only 6", "free at least 536 MB there", clean],
        ),
        (
            "700m",
            &[],
            &[
                "MB are free at",
                "the writer is paused",
                "(--disk-floor)",
                clean,
                "--disk-floor 2",
            ],
        ),
    ] {
        let (out, left) = on_a_disk_of(size, words);
        assert_eq!(out.code, 4, "{}{}", out.out, out.err);
        in_order(out.err.lines().next().unwrap(), text);
        assert_eq!(left.trim(), "", "something was created");
    }
}

/// A directory that can't be written to is named, with the variable that names another; doctor has really tried.
#[lab_test]
fn unwritable_directories_are_reported() {
    // Nothing can be created in /proc, not even by root.
    let without_space = |command: &mut Command| {
        command
            .env("XDG_CACHE_HOME", "/proc/cache")
            .env("DOCKER_HOST", "unix:///nonexistent");
    };
    let out = replab(&["up", "--headless", "--runtime", "process"], without_space);
    assert_eq!(out.code, 4, "{}{}", out.out, out.err);
    in_order(&out.err, &["write to /proc/cache/replab", "XDG_CACHE_HOME=DIR"]);
    let out = replab(&["up", "--headless"], |command| {
        command
            .env_remove("XDG_CACHE_HOME")
            .env_remove("XDG_STATE_HOME")
            .env("HOME", "/proc/nobody");
    });
    assert_eq!(out.code, 4, "{}{}", out.out, out.err);
    in_order(&out.err, &["write to /proc/nobody/.cache/replab", "XDG_CACHE_HOME=DIR"]);
    let doctor = replab(&["doctor"], without_space);
    let line = |what: &str| {
        doctor
            .out
            .lines()
            .find(|line| line[5..].starts_with(what))
            .expect(&doctor.out)
            .to_owned()
    };
    assert!(doctor.code == 4 && line("cache").starts_with("no "), "{}", doctor.out);
    assert!(
        line("state").starts_with("ok ") && line("state").contains("(writable)"),
        "{}",
        doctor.out
    );
}

/// Without `HOME` and the variables that name directories the account's home counts; where it has none either, what to
/// set is named.
#[lab_test]
fn without_a_home_the_variables_are_named() {
    if !may_mount() {
        return;
    }

    let dir = tempfile::tempdir().unwrap();
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o711)).unwrap();
    std::fs::write(dir.path().join("passwd"), "root:x:0:0::/proc/nobody:/bin/sh\n").unwrap();
    std::fs::write(dir.path().join("replab"), "").unwrap();
    for (account, text) in [
        (0, &["write to /proc/nobody/.cache/replab", "XDG_CACHE_HOME=DIR"][..]),
        (
            54_321,
            &[
                "can't find the home directory",
                "set HOME, or XDG_CACHE_HOME and XDG_STATE_HOME",
            ],
        ),
    ] {
        // The program lies where every account may run it.
        let script = format!(
            "mount --bind \"$1/passwd\" /etc/passwd && mount --bind \"$2\" \"$1/replab\" && \
             exec setpriv --reuid {account} --regid {account} --clear-groups \"$1/replab\" up --headless"
        );
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-c", &script, "sh"])
            .arg(dir.path())
            .arg(env!("CARGO_BIN_EXE_replab"));

        for name in [
            "HOME",
            "XDG_CACHE_HOME",
            "XDG_STATE_HOME",
            "XDG_CONFIG_HOME",
            "XDG_DATA_HOME",
        ] {
            command.env_remove(name);
        }

        let out = capture(&command.stdin(Stdio::null()).output().unwrap());
        assert_eq!(out.code, 4, "{}{}", out.out, out.err);
        in_order(&out.err, text);
    }
}

/// Servers work in a directory whose name contains separators of PostgreSQL lists and libpq connection strings.
#[lab_test(extended)]
fn state_directory_may_have_any_name() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let lesson = short_lesson(&env, "acked >= 20");
    for name in [r#"with "quotes""#, "a, b", "o'clock $x %d \\n"] {
        let dir = tempfile::Builder::new().prefix(name).tempdir().unwrap();
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o711)).unwrap();
        let mut command = env.replab(&["play", &lesson]);
        command
            .env("XDG_STATE_HOME", dir.path())
            .env("XDG_CACHE_HOME", dir.path());
        let out = capture(&command.stdin(Stdio::null()).output().unwrap());
        assert_eq!(out.code, 0, "{name}: {}{}", out.out, out.err);
    }
}

/// A resource limit that is too low is reported, with how to raise it.
#[lab_test]
fn low_resource_limits_are_reported() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for (limit, text) in [
        ("ulimit -n 64", &["the limit on open files is 64", "ulimit -n 1024"][..]),
        (
            "ulimit -f 1000",
            &["the limit on file size in bytes is", "ulimit -f unlimited"],
        ),
    ] {
        let mut command = Command::new("bash");
        command
            .envs(env.env())
            .args(["-c", &format!("{limit}; exec \"$@\""), "bash"]);
        command.args([env!("CARGO_BIN_EXE_replab"), "up", "--headless", "--runtime", "process"]);
        let out = capture(&command.stdin(Stdio::null()).output().unwrap());
        assert_eq!(out.code, 4, "{limit}: {}{}", out.out, out.err);
        in_order(&out.err, text);
        assert!(env.lab_dirs_are_empty());
    }
}
