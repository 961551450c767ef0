//! Subjects whose slow tests rarely notice a change elsewhere. Their tests of the `extended` tier run nightly, when a
//! filter names them, and when `--changed-since` finds a change in their files.

use std::path::Path;
use std::process::Command;

use super::{Test, Tier};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

pub struct SideSubject {
    /// Its tests' names begin with one of these.
    tests: &'static [&'static str],
    /// The paths of its files begin with one of these.
    files: &'static [&'static str],
}

const SIDE_SUBJECTS: [SideSubject; 7] = [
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
        tests: &["e2e::engines::", "e2e::virtual_machines::", "engine/", "vm/"],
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
        tests: &["chaos/patroni", "e2e::patroni::", "lesson/patroni", "patroni::"],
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
];

impl SideSubject {
    /// None if the test belongs to no side subject, or to another tier.
    pub fn of(test: &Test) -> Option<&'static Self> {
        let has_test = |subject: &&Self| subject.tests.iter().any(|prefix| test.name.starts_with(prefix));
        let subject = SIDE_SUBJECTS.iter().find(has_test);
        subject.filter(|_| test.declaration.tier == Tier::Extended)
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
        for prefix in subject.tests {
            assert!(tests.iter().any(|test| test.name.starts_with(prefix)), "{prefix}");
        }
    }
}
