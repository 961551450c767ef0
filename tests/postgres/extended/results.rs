//! What the extended suite keeps in `target/tmp/extended/COMMIT`: a marker for each test that passed, the log of each
//! that failed, and the cells of the fault matrix.

use std::fs;
use std::path::{Path, PathBuf};

use super::ROOT;
use super::git::git;
use crate::matrix::cell::Cell;
use crate::matrix::page;
use crate::runner::file_of;

/// The variable that names [`kept_dir`].
pub const DIR: &str = "TEST_RESULTS_DIR";
const FAULTS_PAGE: &str = "docs/faults.md";

/// Where a test leaves files that should outlast it. Only a run with `--extended` keeps them.
pub fn kept_dir() -> PathBuf {
    std::env::var_os(DIR).expect("the runner started this test").into()
}

/// Keeps a cell for [`Results::write_faults_page`].
pub fn save_cell(cell: &Cell) {
    let name = format!("matrix/{}/{}/{}", cell.backend, cell.fault, cell.mode);
    let json = serde_json::to_string_pretty(cell).unwrap();
    fs::write(file_of(&kept_dir(), &name, "cell"), json).unwrap();
}

pub struct Results {
    /// With `-changed` at the end if there are uncommitted changes.
    commit: String,
    is_clean: bool,
    dir: PathBuf,
}

impl Results {
    pub fn of_current_commit() -> Self {
        let parent = Path::new(env!("CARGO_TARGET_TMPDIR")).join("extended");
        Self::open(Path::new(ROOT), &parent)
    }

    /// Opens the directory in `parent` for the repository's current commit.
    pub fn open(repository: &Path, parent: &Path) -> Self {
        let head = git(repository, &["rev-parse", "--short=12", "HEAD"]);
        let head = head.unwrap_or_else(|_| "unknown".to_owned());

        // The suite writes this page itself.
        let except_page = format!(":!{FAULTS_PAGE}");
        let status = git(repository, &["status", "--porcelain", "--", ".", &except_page]);
        let is_clean = status.is_ok_and(|changes| changes.is_empty());

        let commit = if is_clean { head } else { format!("{head}-changed") };
        let dir = parent.join(&commit);
        fs::create_dir_all(&dir).unwrap();
        Self { commit, is_clean, dir }
    }

    pub fn commit(&self) -> &str {
        &self.commit
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether the test has passed with this very code, which is unknown if there are uncommitted changes.
    pub fn has_passed(&self, test: &str) -> bool {
        self.is_clean && file_of(&self.dir, test, "passed").exists()
    }

    /// The log of an earlier failure stays: it shows that the test is unreliable.
    pub fn record_pass(&self, test: &str) {
        fs::write(file_of(&self.dir, test, "passed"), "").unwrap();
    }

    pub fn record_failure(&self, test: &str, log: &str) {
        drop(fs::remove_file(file_of(&self.dir, test, "passed")));
        fs::write(file_of(&self.dir, test, "log"), log).unwrap();
    }

    /// Regenerates docs/faults.md if every cell has run at this commit.
    pub fn write_faults_page(&self) {
        let mut cells: Vec<Cell> = Vec::new();
        for entry in fs::read_dir(&self.dir).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "cell") {
                cells.extend(serde_json::from_slice(&fs::read(path).unwrap()));
            }
        }

        match page::write(&cells) {
            Ok(text) => {
                fs::write(Path::new(ROOT).join(FAULTS_PAGE), text).unwrap();
                eprintln!("regenerated {FAULTS_PAGE}");
            }
            Err(missing) => eprintln!("{FAULTS_PAGE} is unchanged: this cell hasn't run at this commit: {missing}"),
        }
    }
}
