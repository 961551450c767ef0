//! Identifies the process that owns a lab, and checks whether it still runs.
//!
//! Process ids are reused, so the start time and the kernel's boot id go with them. So does the PID namespace, because
//! an id means nothing outside of it: a replab in a container may share the host's engine. Without `/proc` (systems
//! other than Linux) the start time isn't known, and a lab counts as alive while a process has that id, until the next
//! boot.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use rustix::process::{Pid, geteuid, test_kill_process};
use rustix::system::uname;
use sha2::{Digest as _, Sha256};

use super::Owner;

/// Label keys of containers and networks: one for each field of [`Owner`].
pub mod label {
    /// The lab's id. Nothing without this label is ever touched.
    pub const LAB: &str = "replab.lab";
    pub(super) const PID: &str = "replab.owner";
    pub(super) const START: &str = "replab.owner.start";
    pub(super) const BOOT: &str = "replab.owner.boot";
    pub(super) const PID_NS: &str = "replab.owner.pidns";
    pub(super) const MACHINE: &str = "replab.owner.machine";
    pub(super) const UID: &str = "replab.owner.uid";
}

/// A new lab id: 8 lower-case hexadecimal digits.
pub fn new_lab_id() -> String {
    format!("{:08x}", fastrand::u32(..))
}

/// Whether this text has the form of a lab id.
pub fn is_lab_id(text: &str) -> bool {
    text.len() == 8 && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// This process as the owner of the lab with this id.
pub fn this_process_as_owner(lab_id: impl Into<String>) -> Owner {
    let pid = std::process::id().cast_signed();
    Owner {
        lab: lab_id.into(),
        pid,
        pid_start: ProcStat::read_if_alive(pid).map_or(0, |stat| stat.start),
        boot_id: boot_id(),
        pid_ns: pid_namespace(),
        machine: hashed_machine_id(),
        uid: geteuid().as_raw(),
    }
}

/// Whether the owner still runs: same boot, same process id, same start time.
///
/// Processes of other PID namespaces are visible from the first namespace only. Seen from any other, such an owner
/// counts as alive until the next boot: leaving a dead lab to `clean --all` is better than destroying a live one. An
/// owner on another machine that shares the engine counts as alive too, and so does one in a container without a
/// machine-id, even after a boot.
pub fn is_alive(owner: &Owner) -> bool {
    let this_boot = boot_id();
    // Without a boot id only the machine is known.
    if (this_boot.is_empty() || owner.boot_id != this_boot) && is_known_to_differ(&owner.machine, &hashed_machine_id())
    {
        return true;
    }
    if !cfg!(target_os = "linux") {
        return !is_known_to_differ(&owner.boot_id, &this_boot) && process_exists(owner.pid);
    }
    if owner.boot_id != this_boot {
        return false;
    }
    if is_known_to_differ(&owner.pid_ns, &pid_namespace()) {
        return pid_namespace() != FIRST_NAMESPACE || runs_in_inner_namespace(Path::new("/proc"), owner);
    }

    ProcStat::read_if_alive(owner.pid).is_some_and(|stat| stat.start == owner.pid_start)
}

/// Whether the owner was started on this kernel since its last boot, but in another PID namespace, as in another
/// container. Its process may be invisible from here, but its file locks and its sockets show whether it runs.
pub fn is_in_other_container(owner: &Owner) -> bool {
    owner.boot_id == boot_id() && is_known_to_differ(&owner.pid_ns, &pid_namespace())
}

/// The initial PID namespace, which contains all others (`PROC_PID_INIT_INO`).
const FIRST_NAMESPACE: &str = "pid:[4026531836]";

/// Whether any process has the owner's id in its own, inner namespace. Start times are the same in all PID
/// namespaces; a time namespace may change them, and then the PID namespace decides, if it is readable.
fn runs_in_inner_namespace(proc_dir: &Path, owner: &Owner) -> bool {
    let Ok(entries) = fs::read_dir(proc_dir) else {
        return true;
    };
    // If other users' processes are hidden (hidepid), even process 1 is invisible, and nothing is known.
    if !proc_dir.join("1/status").exists() {
        return true;
    }

    entries.flatten().any(|process| {
        let read = |name: &str| fs::read_to_string(process.path().join(name)).unwrap_or_default();
        if innermost_namespace_pid(&read("status")) != Some(owner.pid) {
            return false;
        }
        let Some(stat) = ProcStat::parse(&read("stat")).filter(|stat| !stat.is_dead()) else {
            return false;
        };
        let namespace = || fs::read_link(process.path().join("ns/pid")).unwrap_or_default();
        stat.start == owner.pid_start || namespace().as_os_str() == owner.pid_ns.as_str()
    })
}

/// A process's id in its innermost namespace, unless that is the first one: the last `NSpid` in `/proc/PID/status`
/// (proc(5)).
fn innermost_namespace_pid(proc_status: &str) -> Option<i32> {
    let ids = proc_status.lines().find_map(|line| line.strip_prefix("NSpid:"))?;
    ids.split_whitespace().skip(1).last()?.parse().ok()
}

/// Whether two ids differ. An empty one is unknown, and differs from nothing.
fn is_known_to_differ(theirs: &str, ours: &str) -> bool {
    !theirs.is_empty() && !ours.is_empty() && theirs != ours
}

/// A Mac's name changes with the network that it is on, so it doesn't identify the machine.
static MAC_HARDWARE_ID: LazyLock<Option<String>> = LazyLock::new(|| {
    let device = output_on_macos("/usr/sbin/ioreg", &["-rd1", "-c", "IOPlatformExpertDevice"])?;
    device
        .lines()
        .find(|line| line.contains("IOPlatformUUID"))
        .map(str::to_owned)
});
static MAC_BOOT_ID: LazyLock<Option<String>> =
    LazyLock::new(|| output_on_macos("/usr/sbin/sysctl", &["-n", "kern.bootsessionuuid"]));

/// What a program of macOS prints; None on other systems, or if it fails.
fn output_on_macos(program: &str, args: &[&str]) -> Option<String> {
    if !cfg!(target_os = "macos") {
        return None;
    }

    let output = Command::new(program).args(args).output().ok()?;
    if !output.status.success() {
        return None;
    }

    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A hash of this machine's id (machine-id(5)), or else of its name: neither is for others to read.
pub(super) fn hashed_machine_id() -> String {
    let id = fs::read_to_string("/etc/machine-id")
        .ok()
        .filter(|id| !id.trim().is_empty());
    let id = id.or_else(|| MAC_HARDWARE_ID.clone());
    let id = id.unwrap_or_else(|| uname().nodename().to_string_lossy().into_owned());
    hex::encode(&Sha256::digest(format!("replab {}", id.trim()))[..8])
}

/// The owner as labels, for containers and networks.
pub fn to_labels(owner: &Owner) -> Vec<(String, String)> {
    let pair = |key: &str, value: String| (key.to_owned(), value);
    vec![
        pair(label::LAB, owner.lab.clone()),
        pair(label::PID, owner.pid.to_string()),
        pair(label::START, owner.pid_start.to_string()),
        pair(label::BOOT, owner.boot_id.clone()),
        pair(label::PID_NS, owner.pid_ns.clone()),
        pair(label::MACHINE, owner.machine.clone()),
        pair(label::UID, owner.uid.to_string()),
    ]
}

/// Reads the owner from labels; None if one is missing or malformed.
pub(crate) fn from_labels<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Option<Owner> {
    let lab = value_of(label::LAB).filter(|id| is_lab_id(id))?;
    Some(Owner {
        lab: lab.to_owned(),
        pid: value_of(label::PID)?.parse().ok()?,
        pid_start: value_of(label::START)?.parse().ok()?,
        boot_id: value_of(label::BOOT)?.to_owned(),
        pid_ns: value_of(label::PID_NS)?.to_owned(),
        machine: value_of(label::MACHINE)?.to_owned(),
        uid: value_of(label::UID)?.parse().ok()?,
    })
}

/// The kernel's boot id; empty if the system has none.
pub(crate) fn boot_id() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .ok()
        .or_else(|| MAC_BOOT_ID.clone());
    id.unwrap_or_default().trim().to_owned()
}

fn pid_namespace() -> String {
    fs::read_link("/proc/self/ns/pid").map_or_default(|link| link.to_string_lossy().into_owned())
}

/// Whether a process with this id exists, of any user.
fn process_exists(pid: i32) -> bool {
    let Some(pid) = Pid::from_raw(pid).filter(|pid| pid.as_raw_pid() > 0) else {
        return false;
    };
    matches!(test_kill_process(pid), Ok(()) | Err(rustix::io::Errno::PERM))
}

/// Fields of `/proc/PID/stat` (proc(5)).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcStat {
    /// Field 2: the program's name, at most 15 bytes.
    pub name: String,
    /// Field 3: R, S, D, T (stopped), Z (zombie) and so on.
    pub state: char,
    /// Field 4: the parent.
    pub parent: i32,
    /// Field 5: the process group, which is a shell's job. Like the session, it is 0 if it is outside of this PID
    /// namespace.
    pub group: i32,
    /// Field 6: the session.
    pub session: i32,
    /// Field 22: clock ticks since boot at its start.
    pub start: u64,
}

impl ProcStat {
    /// None if the process is gone, a zombie, or unreadable.
    pub(super) fn read_if_alive(pid: i32) -> Option<Self> {
        Self::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?).filter(|stat| !stat.is_dead())
    }

    /// Parses the line. The name is in brackets, and may itself contain brackets and blanks.
    pub fn parse(line: &str) -> Option<Self> {
        let open = line.find('(')?;
        let close = line.rfind(')')?;
        let name = line.get(open + 1..close)?.to_owned();
        let fields: Vec<&str> = line.get(close + 1..)?.split_whitespace().collect();
        Some(Self {
            name,
            state: fields.first()?.chars().next()?,
            parent: fields.get(1)?.parse().ok()?,
            group: fields.get(2)?.parse().ok()?,
            session: fields.get(3)?.parse().ok()?,
            start: fields.get(19)?.parse().ok()?,
        })
    }

    /// Whether the process has ended, and only its parent has yet to notice.
    fn is_dead(&self) -> bool {
        matches!(self.state, 'Z' | 'X' | 'x')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn liveness_depends_on_start_time() {
        let me = this_process_as_owner(new_lab_id());
        assert!(is_alive(&me));
        if cfg!(target_os = "linux") {
            assert!(!is_alive(&Owner {
                pid_start: me.pid_start + 1,
                ..me.clone()
            }));
            assert!(!is_alive(&Owner {
                boot_id: "another".to_owned(),
                ..me.clone()
            }));
        }

        assert!(!is_alive(&Owner { pid: -1, ..me.clone() }));
        let elsewhere = Owner {
            boot_id: "another".to_owned(),
            machine: "another".to_owned(),
            ..me
        };
        assert!(is_alive(&elsewhere), "nothing is known of another machine's processes");
    }

    /// Some processes as /proc lists them: id, ids in all namespaces, start time, namespace.
    fn processes(all: &[(&str, &str, u64, &str)]) -> tempfile::TempDir {
        let proc = tempfile::tempdir().expect("a directory");
        for (pid, ids, start, namespace) in all {
            let one = proc.path().join(pid);
            fs::create_dir_all(one.join("ns")).expect("directories");
            fs::write(one.join("status"), format!("Name:\tx\nNSpid:\t{ids}\nNSsid:\t1\n")).expect("a file");
            let stat = format!("{pid} (x) S 1 1 1 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 {start} 0 0");
            fs::write(one.join("stat"), stat).expect("a file");
            std::os::unix::fs::symlink(namespace, one.join("ns/pid")).expect("a link");
        }
        proc
    }

    #[test]
    fn containerized_owner_is_found_by_inner_pid() {
        let owner = Owner {
            pid: 7,
            pid_start: 99,
            pid_ns: "pid:[5]".to_owned(),
            ..this_process_as_owner(new_lab_id())
        };
        let here = ("1", "1", 0, FIRST_NAMESPACE);

        for (other, lives) in [
            (("40", "40\t7", 99, "pid:[5]"), true),
            // Its namespace may be unreadable, and a time namespace may shift its start time.
            (("40", "40\t7", 99, ""), true),
            (("40", "40\t7", 12, "pid:[5]"), true),
            (("40", "40\t3\t7", 99, "pid:[5]"), true),
            (("40", "40\t7", 12, "pid:[6]"), false),
            (("40", "40\t8", 99, "pid:[5]"), false),
            // Not in a container.
            (("7", "7", 99, FIRST_NAMESPACE), false),
        ] {
            let namespace = if other.3.is_empty() { "hidden" } else { other.3 };
            let proc = processes(&[here, (other.0, other.1, other.2, namespace)]);
            assert_eq!(runs_in_inner_namespace(proc.path(), &owner), lives, "{other:?}");
        }

        let hidden = processes(&[("40", "40", 3, FIRST_NAMESPACE)]);
        assert!(
            runs_in_inner_namespace(hidden.path(), &owner),
            "where processes are hidden nothing is known"
        );
        assert!(runs_in_inner_namespace(Path::new("/nowhere"), &owner));
    }

    #[test]
    fn other_namespaces_are_visible_only_from_initial_one() {
        let me = this_process_as_owner(new_lab_id());
        if me.pid_ns.is_empty() {
            return;
        }

        let elsewhere = Owner {
            pid: -1,
            pid_ns: "pid:[1]".to_owned(),
            ..me.clone()
        };
        assert_eq!(is_alive(&elsewhere), me.pid_ns != FIRST_NAMESPACE);
        assert!(!is_alive(&Owner {
            boot_id: "another".to_owned(),
            ..elsewhere.clone()
        }));
        assert!(!is_alive(&Owner {
            pid_ns: me.pid_ns,
            ..elsewhere.clone()
        }));
        assert!(
            !is_alive(&Owner {
                pid_ns: String::new(),
                ..elsewhere
            }),
            "an earlier version's, looked for here"
        );
    }

    #[test]
    fn labels_read_back() {
        let me = this_process_as_owner(new_lab_id());
        let labels = to_labels(&me);
        let value_of = |key: &str| labels.iter().find(|(k, _)| k == key).map(|(_, value)| value.as_str());
        assert_eq!(from_labels(value_of), Some(me));
        assert_eq!(from_labels(|_| None), None);
    }

    #[test]
    fn a_name_with_brackets_does_not_shift_the_fields() {
        let line = "7 (a) S 1) T 42 7 7 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 987 0 0";
        let stat = ProcStat::parse(line).expect("a stat line");
        assert_eq!(
            (stat.name.as_str(), stat.state, stat.parent, stat.start),
            ("a) S 1", 'T', 42, 987)
        );
        assert_eq!((stat.group, stat.session), (7, 7));
        assert_eq!(ProcStat::parse("7 (short) S 1"), None);
    }
}
