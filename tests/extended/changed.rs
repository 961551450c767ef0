//! Selects the items affected by the files that differ from an earlier commit.

use std::path::Path;
use std::process::Command;

use crate::items::{Item, MACOS_LINTS};

/// Path prefixes, and parts of the names of items that a change there may break. Other paths are covered by `cargo test` only.
const TOUCHES: &[(&str, &[&str])] = &[
    (
        "src/runtime/docker",
        &[
            "test/docker_runtime::",
            "engine/docker-28/",
            "engine/podman-5/07",
            "test/e2e::engines",
        ],
    ),
    (
        "src/runtime/process",
        &["lesson/processes/", "::as_processes", "test/e2e::fetch"],
    ),
    ("src/relay", &["test/links::", "relays/", "test/e2e::reachability"]),
    ("src/relay/trace", &["test/trace::"]),
    ("src/drive/trace", &["test/trace::"]),
    ("src/pg/wal_stream", &["test/trace::"]),
    ("src/runtime/versions.rs", &["lesson/docker-17/0", "lesson/docker-19/0"]),
    (
        "src/pg",
        &["in_docker_17", "in_docker_19", "lesson/docker-17/", "lesson/docker-19/"],
    ),
    (
        "assets/image",
        &["the_image_of", "lesson/docker-17/0", "lesson/docker-19/0"],
    ),
    ("assets/eject", &["test/e2e::eject"]),
    ("src/report/eject", &["test/e2e::eject"]),
    ("src/drive", &["matrix/", "masters/", "chaos/"]),
    ("src/drive/s", &["test/masters::", "test/e2e::cases"]),
    ("src/model", &["test/by_hand::", "matrix/", "chaos/", "oracle/"]),
    (
        "src/observe",
        &["test/detection::", "test/lab::locks", "test/lab::memory", "oracle/"],
    ),
    ("src/drive/link/endpoints", &["oracle/", "test/e2e::applications"]),
    ("src/workload", &["test/data_loss::", "test/reads::", "oracle/"]),
    ("src/chaos", &["chaos/", "test/e2e::chaos"]),
    ("src/app", &["test/e2e::pty", "test/e2e::cli", "test/e2e::applications"]),
    ("src/app/page", &["test/e2e::browser"]),
    ("src/app/cmd/notes", &["test/e2e::control_socket"]),
    ("src/app/cmd/export", &["test/e2e::export"]),
    ("src/app/cmd/replay", &["test/e2e::shipped"]),
    ("src/app/cmd/course", &["test/e2e::browser"]),
    ("src/app/share", &["test/e2e::browser", "test/e2e::share"]),
    ("src/app/cmd/run", &["test/e2e::testdb"]),
    ("src/app/cmd/testdb", &["test/e2e::testdb"]),
    ("src/app/schema", &["test/e2e::testdb"]),
    ("src/app/examiner/pooler", &["test/e2e::testdb::exam"]),
    ("src/pg/script", &["test/e2e::testdb"]),
    ("src/pg/sql/application", &["test/e2e::testdb"]),
    ("src/app/cmd/exam", &["test/e2e::exam"]),
    ("src/app/examiner", &["test/e2e::exam", "-the-shop-"]),
    ("src/exam", &["test/e2e::exam"]),
    ("src/pg/audit", &["test/e2e::exam"]),
    ("src/pg/sql/audit", &["test/e2e::exam"]),
    ("src/pg/conversation", &["test/e2e::exam"]),
    ("src/relay/tap", &["test/e2e::exam"]),
    ("assets/exam", &["-the-shop-"]),
    ("src/homework", &["test/e2e::pty::homework"]),
    ("src/ui", &["test/e2e::pty"]),
    ("src/keys", &["test/e2e::pty"]),
    ("src/scenario", &["lesson/docker-18/", "test/e2e::cases"]),
    ("assets/recipes", &["test/recipes::"]),
    ("tests/recipes", &["test/recipes::"]),
    ("docs/shell.md", &["commands_in_the_manual"]),
    ("docs/archive.md", &["commands_in_the_manual"]),
    ("tests/cases", &["test/e2e::cases"]),
    ("tests/postgres/matrix", &["matrix/"]),
    (
        "tests/postgres/oracle",
        &["oracle/", "test/mismatches::", "test/by_hand::"],
    ),
];

/// HEAD as of a day ago, or the first commit.
fn a_day_ago() -> Result<String, String> {
    let before = git(&["rev-list", "-1", "--before=1 day ago", "HEAD"])?;
    if before.is_empty() {
        git(&["rev-list", "--max-parents=0", "HEAD"])
    } else {
        Ok(before)
    }
}

fn git(words: &[&str]) -> Result<String, String> {
    let out = Command::new("git")
        .arg("-C")
        .arg(env!("CARGO_MANIFEST_DIR"))
        .args(words)
        .output();
    let out = out.map_err(|e| format!("git: {e}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if out.status.success() {
        Ok(text(&out.stdout))
    } else {
        Err(text(&out.stderr))
    }
}

/// Files that differ from a commit (default: HEAD as of a day ago), including uncommitted changes.
pub fn files(since: Option<&str>) -> Result<Vec<String>, String> {
    let since = since.map_or_else(a_day_ago, |since| Ok(since.to_owned()))?;
    let changed = git(&["diff", "--name-only", &since, "--"])?;
    let new = git(&["ls-files", "--others", "--exclude-standard"])?;
    Ok(changed.lines().chain(new.lines()).map(str::to_owned).collect())
}

/// What a file's change touches, as parts of items' names.
fn touched(file: &str) -> Vec<String> {
    let path = Path::new(file);
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    if file.starts_with("scenarios/") {
        return vec![format!("/{stem}"), format!("::lesson_{stem:.2}::")];
    }
    // A test file selects its own tests.
    let own_tests = path.parent().and_then(|dir| match dir.to_str()? {
        "tests/postgres" => Some(format!("test/{stem}::")),
        "tests/e2e" => Some(format!("test/e2e::{stem}::")),
        _ => None,
    });
    let rows = TOUCHES.iter().filter(|(prefix, _)| file.starts_with(prefix));
    rows.flat_map(|(_, parts)| parts.iter().map(|part| (*part).to_owned()))
        .chain(own_tests)
        .collect()
}

/// The items affected by these files, interleaved so that an interrupted run has covered some of each. Lessons come first, because their own
/// files changed. The lints for macOS take minutes, and come last.
pub fn select<'a>(items: &[&'a Item], files: &[String]) -> Vec<&'a Item> {
    let mut parts: Vec<String> = files.iter().flat_map(|file| touched(file)).collect();
    parts.sort();
    parts.dedup();
    parts.sort_by_key(|part| !part.starts_with('/'));
    let mut columns: Vec<_> = parts
        .iter()
        .map(|part| {
            items
                .iter()
                .copied()
                .filter(|item| item.name.contains(part.as_str()))
                .collect::<Vec<_>>()
                .into_iter()
        })
        .collect();
    let mut selected: Vec<&Item> = Vec::new();
    loop {
        let before = selected.len();
        for column in &mut columns {
            let next = column.find(|item| !selected.iter().any(|there| there.name == item.name));
            selected.extend(next);
        }
        if selected.len() == before {
            break;
        }
    }
    if files.iter().any(|file| {
        ["src/", "Cargo.", ".ci/macos-lints"]
            .iter()
            .any(|prefix| file.starts_with(prefix))
    }) {
        selected.extend(items.iter().filter(|item| item.name == MACOS_LINTS));
    }
    selected
}
