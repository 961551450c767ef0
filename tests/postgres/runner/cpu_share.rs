//! Keeps the tests' own processes from starving their containers.
//!
//! In the root cgroup, Linux gives each session its own share of the CPU (sched(7), "The autogroup feature"), and every
//! PostgreSQL process starts a session. All containers together have only one share, that of the engine's cgroup. A few
//! busy servers would thus leave them almost nothing. Under systemd, no session is in the root cgroup.

use std::fs;
use std::path::Path;

const ROOT: &str = "/sys/fs/cgroup/cpu";
/// The name is fixed, so that a run removes the empty cgroup that a killed one has left.
const OWN: &str = "/sys/fs/cgroup/cpu/replab-tests";

/// While it exists, this process and its new descendants have one share together.
pub struct CpuShare;

impl CpuShare {
    /// None if that isn't necessary, or isn't allowed. Only cgroup v1 is supported.
    pub fn enter() -> Option<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
        if !memberships.lines().any(is_root_cpu_cgroup) {
            return None;
        }

        fs::create_dir_all(OWN).ok()?;
        let share = Self;
        move_into(OWN).ok()?;
        Some(share)
    }
}

impl Drop for CpuShare {
    fn drop(&mut self) {
        // Removing fails while another run uses the cgroup; that run then removes it.
        let _ = move_into(ROOT).and_then(|()| fs::remove_dir(OWN));
    }
}

/// `line` is from `/proc/self/cgroup`: "1:cpu,cpuacct:/".
fn is_root_cpu_cgroup(line: &str) -> bool {
    match line.split(':').collect::<Vec<_>>()[..] {
        [_, controllers, "/"] => controllers.split(',').any(|controller| controller == "cpu"),
        _ => false,
    }
}

fn move_into(cgroup: &str) -> std::io::Result<()> {
    fs::write(Path::new(cgroup).join("cgroup.procs"), std::process::id().to_string())
}
