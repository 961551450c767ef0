//! Host requirements of a lab: disk space, writable directories and sufficient resource limits.

use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use replab_runtime::{Dirs, Result, RuntimeError, free_bytes};
use rustix::fs::{Access, access};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const MIB: u64 = 1024 * 1024;
/// A lab of three nodes takes about 200 MB, and a busy writer more.
const LAB_BYTES: u64 = 256 * MIB;
/// The minimum free space for starting a lab.
const MIN_FREE_BYTES: u64 = 512 * MIB;
/// Enough for a lab and all its viewers. Linux usually starts with this soft limit, macOS with 256.
const OPEN_FILES: u64 = 1024;

/// Bytes that must be free for a lab whose writer pauses below `disk_floor` free bytes; 0 means that it never does.
fn required_free_bytes(disk_floor: u64) -> u64 {
    if disk_floor == 0 {
        return MIN_FREE_BYTES;
    }
    MIN_FREE_BYTES.max(disk_floor + LAB_BYTES)
}

/// Refuses a disk with too little free space, including one where the writer would stop immediately.
pub(crate) fn check_disk_space(path: &Path, disk_floor: u64) -> Result<()> {
    let Ok(free) = free_bytes(path) else {
        return Ok(());
    };
    if free >= required_free_bytes(disk_floor) {
        return Ok(());
    }

    let mb = |bytes: u64| bytes / 1_000_000;
    let mut why = format!("only {} MB are free at {}", mb(free), path.display());
    let mut hint = format!(
        "free at least {} MB there; replab clean removes old labs",
        mb(required_free_bytes(disk_floor))
    );

    if free >= MIN_FREE_BYTES {
        why += &format!(
            ", and the writer is paused while less than {} MB are free (--disk-floor)",
            mb(disk_floor)
        );
        hint += &format!("; or --disk-floor {}MB", (free - LAB_BYTES) / 2 / MIB);
    }

    Err(RuntimeError::new("create a lab", why).with_hint(hint))
}

/// Checks that the cache and state directories are writable.
pub(crate) fn check_writable(dirs: &Dirs) -> Result<()> {
    check_dir_writable(&dirs.cache, "XDG_CACHE_HOME")?;
    check_dir_writable(&dirs.state, "XDG_STATE_HOME")
}

/// Writes and removes a file in a directory, or in its nearest existing ancestor.
pub(crate) fn check_dir_writable(dir: &Path, env_variable: &str) -> Result<()> {
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
    let written = tempfile::Builder::new().prefix(".replab-").tempfile_in(existing);
    let written = written.and_then(|mut file| file.write_all(b"tried\n").and_then(|()| file.flush()));
    written.map_err(|err| RuntimeError {
        what: format!("write to {}", dir.display()),
        // Without the temporary file's name, which means nothing to the user.
        why: err
            .get_ref()
            .and_then(|inner| inner.source())
            .map_or(err.to_string(), ToString::to_string),
        hint: Some(format!(
            "make it writable, or choose another directory: {env_variable}=DIR"
        )),
    })
}

/// A warning if no script can run from this directory. The nodes' shells have their `pg_ctl` there.
pub(crate) fn noexec_warning(dir: &Path) -> Option<String> {
    let script = tempfile::NamedTempFile::new_in(dir).ok()?;
    script.as_file().set_permissions(Permissions::from_mode(0o700)).ok()?;
    if access(script.path(), Access::EXEC_OK).is_ok() {
        return None;
    }

    Some(format!(
        "{} is mounted with noexec, so the lab won't find a server that you start in its shells. \
         Choose another directory: XDG_STATE_HOME=DIR",
        dir.display()
    ))
}

struct ResourceLimit {
    resource: Resource,
    what: &'static str,
    min: u64,
    raise: &'static str,
}

/// Servers inherit all of these. replab itself needs the most open files: connections, relays, logs.
const LIMITS: [ResourceLimit; 4] = [
    ResourceLimit {
        resource: Resource::Nofile,
        what: "open files",
        min: 256,
        raise: "ulimit -n 1024",
    },
    ResourceLimit {
        resource: Resource::Nproc,
        what: "user processes",
        min: 256,
        raise: "ulimit -u 4096",
    },
    ResourceLimit {
        resource: Resource::Fsize,
        what: "file size in bytes",
        min: 256 * MIB,
        raise: "ulimit -f unlimited",
    },
    ResourceLimit {
        resource: Resource::As,
        what: "memory in bytes",
        min: 2048 * MIB,
        raise: "ulimit -v unlimited",
    },
];

/// The limit with its soft value raised to `OPEN_FILES`, as far as the hard value allows. None means unlimited.
fn raised_open_files_limit(limit: Rlimit) -> Rlimit {
    let target = limit.maximum.map_or(OPEN_FILES, |hard| hard.min(OPEN_FILES));
    Rlimit {
        current: limit.current.map(|soft| soft.max(target)),
        ..limit
    }
}

/// Raises the soft limit on open files, then refuses limits too low for a lab.
/// If its servers are containers (`servers_are_processes` is false), only the limit on open files matters.
pub(crate) fn raise_and_check_rlimits(servers_are_processes: bool) -> Result<()> {
    if let Err(error) = setrlimit(Resource::Nofile, raised_open_files_limit(getrlimit(Resource::Nofile))) {
        tracing::warn!(%error, "the limit on open files could not be raised");
    }

    let relevant = if servers_are_processes {
        &LIMITS[..]
    } else {
        &LIMITS[..1]
    };
    let is_too_low = |limit: &&ResourceLimit| {
        getrlimit(limit.resource)
            .current
            .is_some_and(|current| current < limit.min)
    };
    let Some(limit) = relevant.iter().find(is_too_low) else {
        return Ok(());
    };

    let current = getrlimit(limit.resource).current.unwrap_or_default();
    let why = format!(
        "the limit on {} is {current}, and a lab needs {}",
        limit.what, limit.min
    );
    Err(RuntimeError::new("create a lab", why).with_hint(format!("raise it before starting replab: {}", limit.raise)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn required_space_is_lab_size_plus_disk_floor() {
        assert_eq!(
            (
                required_free_bytes(0),
                required_free_bytes(100 * MIB),
                required_free_bytes(1024 * MIB)
            ),
            (MIN_FREE_BYTES, MIN_FREE_BYTES, 1280 * MIB)
        );
        let dir = tempfile::tempdir().expect("a directory");
        let free = free_bytes(dir.path()).expect("seen");
        assert!(
            check_disk_space(dir.path(), 0).is_ok()
                && check_disk_space(dir.path(), free.saturating_sub(2 * LAB_BYTES)).is_ok()
        );
        let why = check_disk_space(dir.path(), free).expect_err("the writer would be paused");
        assert!(why.why.contains("the writer is paused while less than"), "{why}");
        assert!(
            why.hint.is_some_and(|hint| hint.contains("or --disk-floor ")),
            "the hint has a fix"
        );
    }

    #[test]
    fn writability_is_checked_by_writing() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(check_dir_writable(&dir.path().join("not/there/yet"), "X").is_ok());
        assert_eq!(
            std::fs::read_dir(dir.path()).expect("read").count(),
            0,
            "nothing is left"
        );
        let file = dir.path().join("file");
        std::fs::write(&file, "").expect("written");
        let why = check_dir_writable(&file.join("below"), "XDG_STATE_HOME").expect_err("not a directory");
        assert!(why.to_string().contains("file/below") && why.hint.is_some_and(|h| h.contains("XDG_STATE_HOME=DIR")));
    }

    #[test]
    fn open_files_limit_is_raised_up_to_the_hard_limit() {
        for (current, maximum, expected) in [
            (Some(256), None, Some(OPEN_FILES)),
            (Some(256), Some(512), Some(512)),
            (Some(4096), Some(8192), Some(4096)),
            (None, None, None),
        ] {
            assert_eq!(
                raised_open_files_limit(Rlimit { current, maximum }),
                Rlimit {
                    current: expected,
                    maximum
                }
            );
        }
    }
}
