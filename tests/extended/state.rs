//! Results for this commit, kept in the target directory so that a run can resume, and the pages generated from them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Serialize};

use crate::matrix::cell::Cell;
use crate::matrix::page;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// Written by the suite itself, so changes to it don't count as another commit.
const FAULTS: &str = "docs/faults.md";

const ITEMS: &str = "items.json";

/// How an item ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ItemResult {
    pub seconds: f64,
    /// Why it failed.
    pub error: Option<String>,
    /// The first failure, if the retry passed.
    #[serde(default, rename = "unsteady")]
    pub flaky: Option<String>,
    /// Why this machine can't run it.
    #[serde(default)]
    pub skipped: Option<String>,
}

impl ItemResult {
    pub fn passed(&self) -> bool {
        self.error.is_none() && self.skipped.is_none()
    }

    pub fn summary(&self) -> String {
        if let Some(why) = &self.skipped {
            return format!("SKIPPED: {why}");
        }
        match (&self.error, &self.flaky) {
            (Some(why), _) => format!("failed twice, after {:.1} s: {why}", self.seconds),
            (None, Some(why)) => {
                format!("FLAKY: passed on retry, after {:.1} s; first: {why}", self.seconds)
            }
            (None, None) => format!("passed in {:.1} s", self.seconds),
        }
    }
}

/// The saved results of one commit.
pub struct State {
    pub commit: String,
    pub dir: PathBuf,
    items: BTreeMap<String, ItemResult>,
}

impl State {
    /// Loads the saved results of the current commit, if any.
    pub fn load() -> Self {
        let commit = commit();
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("full").join(&commit);
        fs::create_dir_all(&dir).expect("the target directory can be written");
        let mut state = Self {
            commit,
            dir,
            items: BTreeMap::new(),
        };
        state.read();
        state
    }

    /// Merges the results of other runs on the same commit.
    fn read(&mut self) {
        let items = fs::read_to_string(self.dir.join(ITEMS)).ok();
        let items: Option<BTreeMap<String, ItemResult>> = items.and_then(|text| serde_json::from_str(&text).ok());
        self.items.extend(items.unwrap_or_default());
    }

    pub fn result(&self, item: &str) -> Option<&ItemResult> {
        self.items.get(item)
    }

    /// Saves immediately, because the run may be interrupted.
    pub fn save(&mut self, item: &str, ended: ItemResult) {
        let lock = fs::File::create(self.dir.join("lock")).expect("the target directory can be written");
        lock.lock().expect("the target directory's files can be locked");
        self.read();
        self.items.insert(item.to_owned(), ended);
        self.write(ITEMS, &serde_json::to_string_pretty(&self.items).unwrap());
    }

    pub fn save_cell(&self, cell: &Cell) {
        let name = format!("cell-{}-{}-{}.json", cell.backend, cell.fault, cell.mode);
        self.write(&name, &serde_json::to_string_pretty(cell).unwrap());
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.join(name), text).expect("the target directory can be written");
    }

    /// Where the output of an item's program goes.
    pub fn log(&self, item: &str) -> PathBuf {
        self.dir.join(format!("{}.log", item.replace('/', "-")))
    }

    /// Writes the result pages, and returns a status line for each.
    pub fn publish(&self, names: &[&str]) -> Vec<String> {
        let faults = match page::write(&self.cells()) {
            Ok(text) => {
                fs::write(Path::new(ROOT).join(FAULTS), text).expect("the docs can be written");
                format!("{FAULTS} is written")
            }
            Err(missing) => format!("{FAULTS} is left as it is: {missing} has not been played at this commit"),
        };
        self.write("result.md", &self.page(names));
        vec![faults, format!("all results: {}", self.dir.join("result.md").display())]
    }

    fn cells(&self) -> Vec<Cell> {
        let files = fs::read_dir(&self.dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|f| f.path());
        let cells = files.filter(|p| p.file_name().is_some_and(|n| n.to_string_lossy().starts_with("cell-")));
        cells
            .filter_map(|p| serde_json::from_str(&fs::read_to_string(p).ok()?).ok())
            .collect()
    }

    fn page(&self, names: &[&str]) -> String {
        let count = |of: fn(&ItemResult) -> bool| names.iter().filter(|n| self.result(n).is_some_and(of)).count();
        let (passed, failed) = (count(ItemResult::passed), count(|e| e.error.is_some()));
        let mut page = format!(
            "# The extended suite\n\n\
             Commit {}: {passed} of {} items passed, {failed} failed, {} skipped or not run.\n\n| item | result |\n|---|---|\n",
            self.commit,
            names.len(),
            names.len() - passed - failed,
        );
        for name in names {
            let words = self
                .result(name)
                .map_or_else(|| "not run".to_owned(), ItemResult::summary);
            let words = words
                .replace(self.dir.to_string_lossy().as_ref(), "")
                .replace('|', "\\|");
            let _ = writeln!(page, "| {name} | {words} |");
        }
        page
    }
}

/// The commit, and whether anything differs from it.
fn commit() -> String {
    let git = |words: &[&str]| {
        let out = Command::new("git").arg("-C").arg(ROOT).args(words).output().ok()?;
        out.status
            .success()
            .then(|| String::from_utf8_lossy(&out.stdout).trim().to_owned())
    };
    let Some(commit) = git(&["rev-parse", "--short=12", "HEAD"]) else {
        return "no-commit".to_owned();
    };
    match git(&["status", "--porcelain", "--", ".", &format!(":!{FAULTS}")]).as_deref() {
        Some("") => commit,
        _ => format!("{commit}-changed"),
    }
}
