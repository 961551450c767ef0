//! Chooses the user that servers run as, and the environment of every program. PostgreSQL refuses to run as root. So if
//! replab runs as root, its servers run as `postgres` if the machine has that user, else as `nobody`.

use std::env;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{getegid, geteuid};

use super::programs;
use crate::{Result, RuntimeError, uid_and_gid_from_passwd};

/// The variables that programs inherit. PG* variables are left out, because they would change what the programs do.
const INHERITED_VARS: [&str; 5] = ["PATH", "TZ", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "TMPDIR"];

/// The user that servers run as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OsUser {
    uid: u32,
    gid: u32,
    drops_privileges: bool,
}

impl OsUser {
    /// The current user, or one without rights if that is root.
    pub(super) fn current_or_unprivileged() -> Result<Self> {
        let uid = geteuid().as_raw();
        if uid != 0 {
            return Ok(Self {
                uid,
                gid: getegid().as_raw(),
                drops_privileges: false,
            });
        }

        let passwd = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let found = ["postgres", "nobody"]
            .into_iter()
            .find_map(|name| non_root_uid_and_gid(&passwd, name));
        let Some((uid, gid)) = found else {
            let why = "PostgreSQL refuses to run as root, and /etc/passwd has neither `postgres` nor `nobody`";
            let hint = "run replab as an ordinary user, or: useradd --system postgres";
            return Err(RuntimeError::new("choose a user for the servers", why).with_hint(hint));
        };

        Ok(Self {
            uid,
            gid,
            drops_privileges: true,
        })
    }

    /// Whether servers run as another user than this process.
    pub(super) fn drops_privileges(&self) -> bool {
        self.drops_privileges
    }

    /// Mode of the directories above the data: the account must be able to pass through them.
    pub(super) fn parent_dir_mode(&self) -> u32 {
        if self.drops_privileges { 0o711 } else { 0o700 }
    }

    /// Makes the account the owner of an open file.
    pub(super) fn chown(&self, file: &File) -> io::Result<()> {
        if self.drops_privileges {
            fchown(file, Some(self.uid), Some(self.gid))
        } else {
            Ok(())
        }
    }

    /// Makes the account the owner of a directory; never follows a link.
    pub(super) fn chown_dir(&self, dir: &Path) -> io::Result<()> {
        if self.drops_privileges {
            std::os::unix::fs::lchown(dir, Some(self.uid), Some(self.gid))
        } else {
            Ok(())
        }
    }

    /// Whether the mode bits let the account enter this directory.
    pub(super) fn may_enter(&self, dir: &Path) -> io::Result<bool> {
        let meta = fs::metadata(dir)?;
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
    pub(super) fn command(&self, program: &Path, work_dir: &Path) -> Command {
        let mut command = self.command_without_group(program, work_dir);
        command.process_group(0);
        command
    }

    /// Like [`Self::command`], but without a process group, for a program that gets a session of its own: the leader of
    /// a group can't start one.
    pub(super) fn command_without_group(&self, program: &Path, work_dir: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("LC_ALL", "C").env("HOME", work_dir);
        for name in INHERITED_VARS {
            if let Some(value) = env::var_os(name) {
                command.env(name, value);
            }
        }
        if let Some(bin_dir) = program.parent() {
            command.envs(programs::library_path_env(bin_dir));
        }

        command.current_dir(work_dir).stdin(Stdio::null());
        if self.drops_privileges {
            command.gid(self.gid).uid(self.uid);
        }
        command
    }
}

/// The ids of an account, unless it is root under another name.
fn non_root_uid_and_gid(passwd: &str, name: &str) -> Option<(u32, u32)> {
    uid_and_gid_from_passwd(passwd, name).filter(|(uid, _)| *uid != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwd_lookup_never_returns_root() {
        let passwd = "root:x:0:0::/:/bin/sh\nnobody:x:65534:65533::/:/bin/false\npostgres:x:0:0::/:/bin/sh\n";
        assert_eq!(non_root_uid_and_gid(passwd, "nobody"), Some((65534, 65533)));
        assert_eq!(non_root_uid_and_gid(passwd, "postgres"), None);
        assert_eq!(non_root_uid_and_gid(passwd, "no"), None);
    }
}
