//! Options and input files of the real program, without Docker or PostgreSQL.

use std::fs;
use std::path::Path;
use std::process::Command;

use replab_runtime::{Owner, owner};
use replab_scenario::{Severity, check};
use tempfile::tempdir;

const REPLAB: &str = env!("CARGO_BIN_EXE_replab");
/// A valid lesson without its title.
const LESSON_BODY: &str = "summary = \"B\"\n[[step]]\nsay = \"C\"\n";

/// Runs a command with all of its files in `dir`. Returns the exit code, standard output and standard error.
fn run_in(dir: &Path, command: &mut Command) -> (i32, String, String) {
    command.current_dir(dir).env("DOCKER_HOST", "unix:///nowhere");
    let output = command
        .env("XDG_STATE_HOME", dir)
        .env("XDG_CACHE_HOME", dir)
        .output()
        .unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (output.status.code().unwrap(), out, err)
}

fn replab(dir: &Path, args: &str) -> (i32, String, String) {
    run_in(dir, Command::new(REPLAB).args(args.split(' ')))
}

#[test]
fn read_only_clean_is_a_dry_run() {
    let dir = tempdir().unwrap();
    let socket = dir.path().join("replab/run/0000000b.sock");
    fs::create_dir_all(socket.parent().unwrap()).unwrap();
    fs::write(&socket, "").unwrap();
    let dead = Owner {
        pid: -1,
        ..owner::this_process_as_owner("0000000b")
    };
    fs::write(socket.with_extension("owner"), serde_json::to_string(&dead).unwrap()).unwrap();

    let read_only = replab(dir.path(), "clean --read-only 0000000b");
    assert!(socket.exists(), "{read_only:?}");
    assert_eq!(read_only, replab(dir.path(), "clean --dry-run 0000000b"));
    let cleaned = replab(dir.path(), "clean 0000000b");
    assert!(!socket.exists(), "{cleaned:?}");
}

#[test]
fn read_only_refuses_changes_before_they_start() {
    let dir = tempdir().unwrap();
    for args in [
        "price",
        "chaos",
        "play 01",
        "class 01",
        "course site 01",
        "exam -- true",
        "do heal",
    ] {
        let (code, _, err) = replab(dir.path(), &format!("--read-only --no-fetch {args}"));
        assert!(code == 2 && err.contains("--read-only"), "{args}: {code} {err}");
    }
}

#[test]
fn option_without_effect_is_refused() {
    let dir = tempdir().unwrap();
    let (code, _, err) = replab(dir.path(), "check 01 --image nope --record x");
    assert!(code == 2 && err.contains("--image, --record"), "{err}");
}

#[test]
fn large_foreign_file_is_refused_by_its_header() {
    let dir = tempdir().unwrap();
    // Sparse, and twice the memory limit.
    fs::File::create(dir.path().join("large.bin"))
        .unwrap()
        .set_len(8 << 30)
        .unwrap();

    // The same after a first line of JSON.
    fs::write(dir.path().join("large.json"), "{\"a\": 1}\n").unwrap();
    fs::File::options()
        .write(true)
        .open(dir.path().join("large.json"))
        .unwrap()
        .set_len(8 << 30)
        .unwrap();

    for args in [
        "replay large.bin --headless",
        "export large.bin --cast -",
        "replay large.json --headless",
    ] {
        let script = format!("ulimit -v 4194304; exec \"$0\" {args}");
        let (code, _, err) = run_in(
            dir.path(),
            Command::new("sh")
                .args(["-c", &script, REPLAB])
                .env("TOKIO_WORKER_THREADS", "2"),
        );

        assert!(
            code == 2 && err.contains("not a replab recording"),
            "{args}: {code} {err}"
        );
    }
}

#[test]
fn lookalike_characters_are_named() {
    for (line, column, cause) in [
        ("title =\u{a0}\"A\"", 8, "no-break space"),
        ("title\u{202f}= \"A\"", 6, "no-break space"),
        ("title = \u{201c}A\u{201d}", 9, "typographic quote"),
        ("title = \u{2018}A b\u{2019}", 9, "typographic quote"),
    ] {
        let found = check("a.toml", &format!("{line}\n{LESSON_BODY}")).shown;
        assert!(
            found[0].column == column && found[0].message.contains(cause),
            "{line}: {found:?}"
        );
    }
    assert!(
        !check(
            "a.toml",
            &format!("title = \"\u{201c}A\u{a0}b\u{201d}\"\n{LESSON_BODY}")
        )
        .has_errors()
    );
}

#[test]
fn capitals_in_a_region_are_the_only_error() {
    let nodes = "[[cluster.node]]\nname = \"p\"\nregion = \"EU\"\n[[cluster.node]]\nname = \"s1\"\nfollows = \"p\"\nregion = \"eu\"\n";
    let found = check("a.toml", &format!("title = \"A\"\n{LESSON_BODY}{nodes}")).shown;
    let errors: Vec<_> = found.iter().filter(|one| one.severity == Severity::Error).collect();
    assert!(
        errors.len() == 1 && errors[0].line == 7 && errors[0].message.contains("capital letters"),
        "{found:?}"
    );
}

/// A new fork has no variables or secrets, and sudo-rs ignores `-E`.
#[test]
fn ci_workflow_needs_no_repository_settings() {
    let workflow = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/.github/workflows/ci.yml")).unwrap();
    for needle in ["sudo -E", "vars.", "secrets."] {
        assert!(!workflow.contains(needle), "{needle}");
    }
}
