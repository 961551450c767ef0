//! Provides PostgreSQL for the tests.

use std::ffi::OsString;
use std::path::Path;
use std::process::{Command, Stdio};

use replab_pg::versions::VersionRequirement;
use replab_runtime::Dirs;
use replab_runtime::process::fetch;

/// On a machine without PostgreSQL, lets replab fetch it into the target directory, once. Returns the variables by
/// which tests find it.
pub fn fetch_if_missing() -> Vec<(&'static str, OsString)> {
    if crate::support::pgserver::programs().is_some() {
        return Vec::new();
    }

    // Not the tests' cache, which some of them clean.
    let home = Path::new(env!("CARGO_TARGET_TMPDIR")).join("postgresql");
    let dirs = Dirs {
        cache: home.join("cache/replab"),
        state: home.join("state/replab"),
    };
    let fetched = || fetch::find_downloaded_postgres(&dirs, VersionRequirement::default());
    let found = fetched().or_else(|| {
        let mut replab = Command::new(env!("CARGO_BIN_EXE_replab"));
        replab
            .args(["testdb", "--standbys", "0", "--runtime", "process", "--", "true"])
            .stdin(Stdio::null());

        // If it fails, it prints why.
        replab
            .env("XDG_CACHE_HOME", home.join("cache"))
            .env("XDG_STATE_HOME", home.join("state"))
            .status()
            .unwrap();
        fetched()
    });
    let Some(found) = found else { return Vec::new() };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([found.dir().to_owned()].into_iter().chain(std::env::split_paths(&path))).unwrap();
    found.environment().into_iter().chain([("PATH", path)]).collect()
}
