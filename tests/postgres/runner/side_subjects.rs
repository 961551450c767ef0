//! Subjects whose slow tests rarely notice a change elsewhere. Their tests of the `extended` tier run nightly, when a
//! filter names them, and when `--changed-since` finds a change in their files.

use std::path::Path;
use std::process::Command;

use super::{Test, Tier};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

pub struct SideSubject {
    /// Its tests' names contain one of these.
    tests: &'static [&'static str],
    /// The paths of its files begin with one of these.
    files: &'static [&'static str],
}

const SIDE_SUBJECTS: [SideSubject; 9] = [
    SideSubject {
        tests: &["e2e::hosting::", "lesson/image/"],
        files: &[
            "assets/hosting",
            "tests/e2e/hosting",
            "tests/hosting",
            "tests/support/hosting",
        ],
    },
    SideSubject {
        tests: &[
            "e2e::engines::",
            "e2e::virtual_machines::",
            "engine/docker",
            "engine/podman",
            "vm/",
        ],
        files: &[
            "src/runtime/docker",
            "tests/e2e/engines",
            "tests/e2e/virtual_machines",
            "tests/engines",
            "tests/support/engines",
            "tests/support/vm_engine",
        ],
    },
    SideSubject {
        tests: &["e2e::fetch::"],
        files: &["src/app/setup", "src/runtime/process/fetch", "tests/e2e/fetch"],
    },
    SideSubject {
        tests: &["e2e::eject::"],
        files: &["assets/eject", "src/app/eject", "tests/e2e/eject"],
    },
    SideSubject {
        tests: &["checks::", "recipes::"],
        files: &[
            "assets/checks.sql",
            "assets/recipes.toml",
            "tests/checks",
            "tests/postgres/checks",
            "tests/postgres/recipes",
            "tests/recipes",
        ],
    },
    SideSubject {
        tests: &["e2e::exam", "e2e::testdb::"],
        files: &[
            "assets/exam",
            "src/app/exam",
            "src/exam",
            "src/relay/packet_drop",
            "tests/clients",
            "tests/e2e/exam",
            "tests/e2e/testdb",
        ],
    },
    SideSubject {
        tests: &["patroni"],
        files: &[
            "assets/patroni-requirements.txt",
            "src/chaos/patroni",
            "src/cluster/command/patroni",
            "src/cluster/patroni",
            "src/control/commands/patroni",
            "src/control/diagnosis/patroni",
            "src/data/patroni",
            "src/drive/patroni",
            "src/pg/patroni",
            "src/runtime/process/fetch/tools/patroni",
            "src/ui/panels/patroni",
            "tests/e2e/patroni",
            "tests/postgres/patroni",
        ],
    },
    // The other tests use the installed version as processes, and 18 in containers.
    SideSubject {
        tests: &[
            "docker-17",
            "docker-19",
            "docker_15",
            "docker_17",
            "docker_19",
            "_of_17",
            "_of_19",
            "_on_17",
            "_on_19",
        ],
        files: &[
            "assets/image",
            "src/data/settings",
            "src/observe/wal",
            "src/pg/sql",
            "src/pg/versions",
            "src/pg/wal_stream",
        ],
    },
    // `cargo test` has the pinned recordings of each release.
    SideSubject {
        tests: &["history::"],
        files: &[
            "src/cluster/decisions",
            "src/cluster/old_rules",
            "src/lab",
            "src/lesson",
            "src/recording",
            "tests/postgres/history",
            "tests/recordings/history.txt",
        ],
    },
];

impl SideSubject {
    /// The subjects that a test belongs to. Only those of the `extended` tier have any.
    pub fn all_of(test: &Test) -> Vec<&'static Self> {
        if test.declaration.tier != Tier::Extended {
            return Vec::new();
        }
        let has_test = |subject: &&Self| subject.tests.iter().any(|filter| test.name.contains(filter));
        SIDE_SUBJECTS.iter().filter(has_test).collect()
    }

    pub fn has_any_file(&self, paths: &[String]) -> bool {
        let is_own = |path: &String| self.files.iter().any(|prefix| path.starts_with(prefix));
        paths.iter().any(is_own)
    }
}

/// The paths that differ between this commit and the working tree, including new files that git doesn't track yet.
pub fn changed_files(commit: &str) -> Result<Vec<String>, String> {
    let mut paths = git_lines(&["diff", "--name-only", "--no-renames", "--end-of-options", commit, "--"])?;
    paths.extend(git_lines(&["ls-files", "--others", "--exclude-standard"])?);
    Ok(paths)
}

fn git_lines(args: &[&str]) -> Result<Vec<String>, String> {
    let output = Command::new("git")
        .args(args)
        .current_dir(ROOT)
        .output()
        .map_err(|error| format!("can't run git: {error}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
    }
    Ok(String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(str::to_owned)
        .collect())
}

/// After a rename, a change would no longer run its subject's tests.
#[lab_test(ci)]
fn side_subjects_name_files_and_tests_that_exist() {
    let tests = super::all_tests();
    for subject in &SIDE_SUBJECTS {
        for prefix in subject.files {
            let path = Path::new(ROOT).join(prefix);
            assert!(path.exists() || path.with_extension("rs").exists(), "{prefix}");
        }
        for filter in subject.tests {
            assert!(tests.iter().any(|test| test.name.contains(filter)), "{filter}");
        }
    }
}
