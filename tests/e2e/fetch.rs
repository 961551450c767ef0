//! A machine without Docker and PostgreSQL: its package client fetches PostgreSQL, and lessons play. In a mount
//! namespace that hides both.

mod mac;
mod offers;
mod with_engine;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::bare::{bare, may_mount};
use crate::support::env::{Backend, TestEnv};
use crate::support::pgserver::programs_or_skip;
use crate::support::skip::{require, skip};
use crate::support::terminal::Terminal;

const ONE_NODE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/fetch/one-node.toml");

/// A mock package client: behaves as `FAKE` says and logs each call.
const CLIENT: &str = r#"#!/bin/sh
while [ "$1" != --prefix ]; do shift; done
echo "$2" >>"$HERE/calls"
mkdir -p "$2/bin"
case $FAKE in
broken) echo 'error    libmamba Download error (6) Could not resolve hostname' >&2; exit 1 ;;
damaged) echo "critical libmamba File not valid: SHA256 sum doesn't match" >&2; exit 1 ;;
hangs) echo $$ >"$HERE/pid"; mv "$HERE/pid" "$HERE/hangs"; exec sleep 60 ;;
old) for file in "$HERE"/real/*/bin/*; do printf '#!/bin/sh\necho "postgres (PostgreSQL) 9.6"\n' >"$2/bin/${file##*/}"; done; chmod 755 "$2"/bin/* ;;
*) sleep 1; ln -s "$HERE"/real/*/bin/* "$2/bin/" ;;
esac
"#;

/// Clients with other interfaces: `pixi` works in a project's directory, and `brew` installs for the whole machine.
const PIXI: &str = r#"#!/bin/sh
case $1 in
init) mkdir -p "$4" && touch "$4/pixi.toml" ;;
add) [ -e "$3" ] && mkdir -p "${3%/*}/.pixi/envs/default/bin" && ln -s "$HERE"/real/*/bin/* "${3%/*}/.pixi/envs/default/bin/" ;;
esac
"#;
const BREW: &str = r#"#!/bin/sh
case $1 in
info) echo "$2: object-relational database system" ;;
install) mkdir -p "$HERE/cellar/$2/bin" && ln -s "$HERE"/real/*/bin/* "$HERE/cellar/$2/bin/" ;;
--prefix) echo "$HERE/cellar/$2" ;;
esac
"#;

const SHORT: &str = "title = \"T\"\nsummary = \"S\"\n[[step]]\nwait = \"acked >= 20\"\nwithin = \"30s\"\n";

/// A test environment with micromamba and a lesson, if this machine can hide its own programs.
fn bare_env() -> Option<TestEnv> {
    bare_env_with("micromamba", CLIENT)
}

/// The same with this client.
fn bare_env_with(client: &str, script: &str) -> Option<TestEnv> {
    let is_debians = programs_or_skip()?.starts_with("/usr/lib/postgresql");
    if !may_mount() || !require(is_debians, "needs PostgreSQL from a Debian package, to hide it") {
        return None;
    }

    let env = TestEnv::prepared(Backend::Process);
    let bin = env.path().join("bin");
    fs::create_dir(&bin).unwrap();
    fs::write(bin.join(client), script).unwrap();
    fs::set_permissions(bin.join(client), Permissions::from_mode(0o755)).unwrap();
    fs::write(env.path().join("short.toml"), SHORT).unwrap();
    Some(env)
}

/// The program with these arguments on the bare machine.
fn replab(env: &TestEnv, fake: &str, words: &[&str]) -> Command {
    let words = on_the_bare_machine(env, words);
    let mut command = Command::new(&words[0]);
    command
        .args(&words[1..])
        .envs(bare_environment(env))
        .env("FAKE", fake)
        .env_remove("DOCKER_HOST")
        .stdin(Stdio::null());
    command
}

fn on_the_bare_machine(env: &TestEnv, words: &[&str]) -> Vec<String> {
    bare(env.path(), &[&[env!("CARGO_BIN_EXE_replab")], words].concat())
}

fn bare_environment(env: &TestEnv) -> [(&'static str, String); 4] {
    let here = |below: &str| env.path().join(below).display().to_string();
    [
        ("PATH", format!("{}:/usr/bin:/bin", here("bin"))),
        ("HERE", here("")),
        ("XDG_CACHE_HOME", here("cache")),
        ("XDG_STATE_HOME", here("state")),
    ]
}

fn output_text(output: &Output) -> String {
    [&output.stdout, &output.stderr]
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        .concat()
}

/// The number of fetched installations.
fn fetched(env: &TestEnv) -> usize {
    let inside = fs::read_dir(env.path().join("cache/replab/programs"))
        .into_iter()
        .flatten()
        .flatten();
    inside.filter(|entry| entry.path().is_dir()).count()
}

#[lab_test]
fn binaries_are_fetched_once_and_removed_by_clean_all() {
    let Some(env) = bare_env() else { return };
    let lesson = env.path().join("short.toml").display().to_string();

    // Two at once: one fetches, and the other waits for it.
    let play = || {
        replab(&env, "", &["play", &lesson, "--headless"])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
    };
    for played in [play(), play()].map(|child| child.unwrap().wait_with_output().unwrap()) {
        assert!(played.status.success(), "{}", output_text(&played));
    }

    let calls = fs::read_to_string(env.path().join("calls")).unwrap();
    assert_eq!((calls.lines().count(), fetched(&env)), (1, 1), "{calls}");
    let doctor = output_text(&replab(&env, "", &["doctor"]).output().unwrap());
    assert!(doctor.contains("cache/replab/programs/micromamba-"), "{doctor}");
    let cleaned = output_text(&replab(&env, "", &["clean"]).output().unwrap());
    assert!(!cleaned.contains("by micromamba") && fetched(&env) == 1, "{cleaned}");
    let cleaned = output_text(&replab(&env, "", &["clean", "--all"]).output().unwrap());
    assert!(
        cleaned.contains("removed programs PostgreSQL ") && fetched(&env) == 0,
        "{cleaned}"
    );
}

#[lab_test]
fn failed_fetch_is_reported_and_leaves_nothing() {
    let Some(env) = bare_env() else { return };
    let up_on = |cache: &str, fake: &str, more: &[&str]| {
        let mut replab = replab(&env, fake, &[&["up", "--headless"][..], more].concat());
        let out = replab.env("CACHE", cache).output().unwrap();
        assert_eq!(
            (out.status.code(), fetched(&env)),
            (Some(4), 0),
            "{fake}: {}",
            output_text(&out)
        );
        output_text(&out)
    };
    let up = |fake: &str, more: &[&str]| up_on("", fake, more);
    let full = up_on("size=64m", "", &[]);
    assert!(
        full.contains("MB is free at") && full.contains("XDG_CACHE_HOME=DIR"),
        "{full}"
    );
    let not_run = up_on("noexec", "", &[]);
    assert!(
        not_run.contains("mounted noexec") && not_run.contains("XDG_CACHE_HOME=DIR"),
        "{not_run}"
    );
    let damaged = up("damaged", &[]);
    assert!(damaged.contains("SHA256 sum doesn't match"), "{damaged}");
    let broken = up("broken", &[]);

    for part in [
        "micromamba fetches it into",
        "Could not resolve hostname",
        "try again, or: sudo apt-get install postgresql",
    ] {
        assert!(broken.contains(part), "no {part} in {broken}");
    }

    let old = up("old", &[]);
    assert!(
        old.contains("fetched an unusable installation") && old.contains("too old"),
        "{old}"
    );
    let forbidden = up("", &["--no-fetch"]);
    assert!(
        forbidden.contains("apt-get install postgresql") && !forbidden.contains("fetches"),
        "{forbidden}"
    );
    assert_eq!(
        fs::read_to_string(env.path().join("calls")).unwrap().lines().count(),
        3,
        "the others were refused before"
    );
}

/// A kill during the fetch leaves a partial installation. It is never used: once its client has exited, the next lab
/// removes it and fetches again.
#[lab_test(short)]
fn partial_fetch_is_never_used() {
    let Some(env) = bare_env() else { return };
    let mut child = replab(&env, "hangs", &["up", "--headless"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let end = Instant::now() + Duration::from_secs(30);
    while !env.path().join("hangs").exists() {
        assert!(Instant::now() < end, "the client was not called");
        std::thread::sleep(Duration::from_millis(20));
    }

    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(fetched(&env), 1);
    let client: i32 = fs::read_to_string(env.path().join("hangs"))
        .unwrap()
        .trim()
        .parse()
        .unwrap();
    kill_process(Pid::from_raw(client).unwrap(), Signal::KILL).unwrap();
    let lesson = env.path().join("short.toml").display().to_string();
    let played = replab(&env, "", &["play", &lesson, "--headless"]).output().unwrap();
    assert!(
        played.status.success() && fetched(&env) == 1,
        "{}",
        output_text(&played)
    );
}

#[lab_test(extended)]
fn pixi_fetches_into_its_own_project() {
    let Some(env) = bare_env_with("pixi", PIXI) else { return };
    let lesson = env.path().join("short.toml").display().to_string();
    let played = replab(&env, "", &["play", &lesson, "--headless"]).output().unwrap();
    assert!(
        played.status.success() && output_text(&played).contains("pixi fetches it into"),
        "{}",
        output_text(&played)
    );
    assert_eq!(fetched(&env), 1);
}

/// Homebrew changes the machine, so it needs interactive consent.
#[lab_test(extended)]
fn homebrew_installs_only_after_a_yes() {
    let Some(env) = bare_env_with("brew", BREW) else { return };
    let lesson = env.path().join("short.toml").display().to_string();
    let words = ["play", &lesson, "--headless"];
    let refused = replab(&env, "", &words).env("NO_APT", "1").output().unwrap();
    assert!(
        output_text(&refused).contains("installation was not confirmed; brew install postgresql@18"),
        "{}",
        output_text(&refused)
    );
    assert!(!env.path().join("cellar").exists());
    let environment = bare_environment(&env);
    let more: Vec<(&str, &str)> = environment
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .chain([("NO_APT", "1")])
        .collect();
    let mut terminal = Terminal::start_program(&env, &more, on_the_bare_machine(&env, &words), (120, 40));
    terminal.until_text("Let brew install it for this machine");
    terminal.keys("y\r");
    assert_eq!(terminal.exit(), 0, "{}", terminal.text());
    assert!(env.path().join("cellar/postgresql@18/bin").exists());
}

#[lab_test(ci)]
fn fetched_psql_takes_precedence_over_debians_empty_wrapper() {
    let Some(env) = bare_env() else { return };
    let query = ["psql", "-XAtc", "SELECT 6 * 7"];
    for program in [&query[..], &["sh", "-c", "psql -XAtc 'SELECT 6 * 7'"]] {
        let words = [&["testdb", "--standbys", "0", "--"], program].concat();
        let output = replab(&env, "works", &words).output().unwrap();
        assert_eq!(output.stdout, b"42\n", "{}", output_text(&output));
    }
}

/// The real clients, by an ordinary user who has nothing: an exam writes its report for CI, and both lessons play.
fn an_ordinary_user_plays(path: &str, client: &str) {
    let Some(env) = bare_env() else { return };
    let home = env.path().join("home");
    fs::create_dir(&home).unwrap();
    fs::set_permissions(&home, Permissions::from_mode(0o777)).unwrap();
    let program = env.path().join("replab");
    fs::copy(env!("CARGO_BIN_EXE_replab"), &program).unwrap();
    let junit = home.join("junit.xml").display().to_string();

    // Debian's wrapper of the hidden psql is still there.
    let shop = include_str!("../../assets/exam/shop.sh");
    let exam = [
        "exam",
        "--only",
        "crash",
        "--warm-up",
        "1s",
        "--report",
        &junit,
        "--",
        "sh",
        "-c",
        shop,
    ];

    for (verb, is_first) in [
        (&exam[..], true),
        (&["play", "01", "--headless"], false),
        (&["play", "07", "--headless"], false),
    ] {
        let unprivileged = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"];
        let words = [&unprivileged[..], &[program.to_str().unwrap()], verb].concat();
        let words = bare(env.path(), &words);
        let mut command = Command::new(&words[0]);
        command
            .args(&words[1..])
            .env("PATH", path)
            .env("HOME", &home)
            .current_dir("/");
        for name in ["XDG_CACHE_HOME", "XDG_STATE_HOME", "DOCKER_HOST", "TMPDIR"] {
            command.env_remove(name);
        }

        let played = command.stdin(Stdio::null()).output().unwrap();
        let printed = output_text(&played);
        assert!(played.status.success(), "{printed}");
        assert_eq!(
            printed.contains(&format!("{client} fetches it into")),
            is_first,
            "{printed}"
        );
    }

    assert!(
        fs::read_to_string(junit)
            .unwrap()
            .contains(r#"tests="1" failures="0" errors="0" skipped="0""#)
    );
}

#[lab_test(extended)]
fn an_ordinary_user_plays_with_apt() {
    an_ordinary_user_plays("/usr/bin:/bin", "apt-get");
}

#[lab_test(extended)]
fn an_ordinary_user_plays_with_micromamba() {
    let there = std::env::split_paths(&std::env::var_os("PATH").unwrap()).find(|dir| dir.join("micromamba").is_file());
    let Some(dir) = there else {
        skip("needs micromamba");
        return;
    };
    an_ordinary_user_plays(&format!("{}:/usr/bin:/bin", dir.display()), "micromamba");
}
