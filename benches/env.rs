//! What the tests' private servers (`pgserver`) expect of their runner.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::OnceLock;

static RUN_DIR: OnceLock<PathBuf> = OnceLock::new();

/// A directory for this run, which the servers' user can pass through.
pub fn run_dir() -> PathBuf {
    let create = || {
        let dir = tempfile::Builder::new()
            .prefix("replab-bench-")
            .tempdir()
            .expect("a temporary directory")
            .keep();
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).expect("our own directory");
        dir
    };
    RUN_DIR.get_or_init(create).clone()
}

pub fn remove_run_dir() {
    drop(RUN_DIR.get().map(fs::remove_dir_all));
}

/// Holds the lock of this name until the file is dropped.
pub fn lock(name: &str) -> File {
    let file = File::create(run_dir().join(format!("{name}.lock"))).expect("a lock file");
    file.lock().expect("a lock");
    file
}
