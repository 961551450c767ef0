//! Chooses the user that servers run as, and the environment of every program.
//! PostgreSQL refuses to run as root. So if replab runs as root, its servers run as `postgres` if the machine has that user, else as `nobody`.

use std::env;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{getegid, geteuid};

use super::programs;
use crate::runtime::{Result, RuntimeError, account_ids};

/// The variables that programs inherit. PG* variables are left out, because they would change what the programs do.
const PASSED_ON: [&str; 5] = ["PATH", "TZ", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "TMPDIR"];

/// The user that servers run as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    uid: u32,
    gid: u32,
    steps_down: bool,
}

impl Account {
    /// The current user, or one without rights if that is root.
    pub fn pick() -> Result<Self> {
        let uid = geteuid().as_raw();
        if uid != 0 {
            return Ok(Self { uid, gid: getegid().as_raw(), steps_down: false });
        }
        let passwd = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let found = ["postgres", "nobody"].into_iter().find_map(|name| entry(&passwd, name));
        let Some((uid, gid)) = found else {
            let why = "PostgreSQL refuses to run as root, and /etc/passwd has neither `postgres` nor `nobody`";
            let hint = "run replab as an ordinary user, or: useradd --system postgres";
            return Err(RuntimeError::new("choose a user for the servers", why).hinted(hint));
        };
        Ok(Self { uid, gid, steps_down: true })
    }

    /// Whether servers run as another user than this process.
    pub fn steps_down(&self) -> bool {
        self.steps_down
    }

    /// Mode of the directories above the data: the account must be able to pass through them.
    pub fn open_mode(&self) -> u32 {
        if self.steps_down { 0o711 } else { 0o700 }
    }

    /// Makes the account the owner of an open file.
    pub fn take(&self, file: &File) -> io::Result<()> {
        if self.steps_down { fchown(file, Some(self.uid), Some(self.gid)) } else { Ok(()) }
    }

    /// Makes the account the owner of a directory; never follows a link.
    pub fn take_folder(&self, folder: &Path) -> io::Result<()> {
        if self.steps_down { std::os::unix::fs::lchown(folder, Some(self.uid), Some(self.gid)) } else { Ok(()) }
    }

    /// Whether the mode bits let the account enter this directory.
    pub fn may_enter(&self, folder: &Path) -> io::Result<bool> {
        let meta = fs::metadata(folder)?;
        let bit = if meta.uid() == self.uid {
            0o100
        } else if meta.gid() == self.gid {
            0o010
        } else {
            0o001
        };
        Ok(meta.mode() & bit != 0)
    }

    /// A command that runs as the account, in its own process group, with a plain environment and no input.
    pub fn command(&self, program: &Path, work_folder: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("LC_ALL", "C").env("HOME", work_folder);
        command.envs(PASSED_ON.into_iter().filter_map(|name| Some((name, env::var_os(name)?))));
        command.envs(program.parent().map(programs::environment).unwrap_or_default());
        command.current_dir(work_folder).stdin(Stdio::null()).process_group(0);
        if self.steps_down {
            command.gid(self.gid).uid(self.uid);
        }
        command
    }
}

/// The ids of an account, unless it is root under another name.
fn entry(passwd: &str, name: &str) -> Option<(u32, u32)> {
    account_ids(passwd, name).filter(|(uid, _)| *uid != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwd_is_read_and_root_is_never_taken() {
        let passwd = "root:x:0:0::/:/bin/sh\nnobody:x:65534:65533::/:/bin/false\npostgres:x:0:0::/:/bin/sh\n";
        assert_eq!(entry(passwd, "nobody"), Some((65534, 65533)));
        assert_eq!(entry(passwd, "postgres"), None);
        assert_eq!(entry(passwd, "no"), None);
    }
}
