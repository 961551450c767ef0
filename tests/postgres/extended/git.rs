//! Asks git which files have changed.

use std::io;
use std::path::Path;
use std::process::Command;

/// The branches that HEAD may be merged into. A checkout on CI has no `origin/HEAD`.
const TARGET_BRANCHES: [&str; 3] = ["@{upstream}", "origin/HEAD", "origin/main"];
const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Runs git in a repository, and returns its output.
pub fn git(repository: &Path, args: &[&str]) -> io::Result<String> {
    let output = Command::new("git").arg("-C").arg(repository).args(args).output()?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("git {}: {}", args.join(" "), why.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The files that differ from a commit, including uncommitted ones.
pub fn changed_files(repository: &Path, since: Option<&str>) -> io::Result<Vec<String>> {
    let base = match since {
        Some(commit) => commit.to_owned(),
        None => default_base(repository)?,
    };
    let changed = git(repository, &["diff", "--name-only", "--no-renames", &base, "--"])?;
    let untracked = git(repository, &["ls-files", "--others", "--exclude-standard"])?;
    Ok(changed.lines().chain(untracked.lines()).map(str::to_owned).collect())
}

/// The merge base. If HEAD is already merged, as in a fresh clone, the state of a day before HEAD was committed.
fn default_base(repository: &Path) -> io::Result<String> {
    let head = git(repository, &["rev-parse", "HEAD"])?;
    for branch in TARGET_BRANCHES {
        if let Ok(base) = git(repository, &["merge-base", "HEAD", branch])
            && base != head
        {
            return Ok(base);
        }
    }

    let committed_at = git(repository, &["log", "-1", "--format=%ct"])?;
    let committed_at: u64 = committed_at.parse().map_err(io::Error::other)?;
    let before = format!("--min-age={}", committed_at - DAY_SECONDS);
    let base = git(repository, &["rev-list", "-1", "--first-parent", &before, "HEAD"])?;
    if base.is_empty() {
        // The whole history is younger, so the base is the empty tree.
        return git(repository, &["hash-object", "-t", "tree", "/dev/null"]);
    }
    Ok(base)
}
