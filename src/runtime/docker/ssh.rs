//! Makes the engine of another machine available as a local socket, forwarded by one ssh.
//!
//! ssh asks no questions and accepts no unknown host. It runs a remote program that ends when its standard input
//! closes. That input belongs to this process, so ssh ends with it in any case, and a shell that waits for ssh then
//! removes the directory with the socket.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::geteuid;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, copy, sink};
use tokio::process::{ChildStdin, Command};
use tokio::time::timeout;

use super::failure::{ErrorContext as _, error_with_hint, runtime_error};
use super::host::SshLogin;
use crate::{Leftover, Result, RuntimeError, dir_entry_paths};

/// The kind of these leftovers.
pub const FORWARD: &str = "ssh socket";
const PREFIX: &str = "replab-ssh.";
const SOCKET: &str = "engine.sock";
/// A file next to the socket that exists once ssh has logged in.
const LOGGED_IN: &str = "logged-in";
/// The remote side prints this after the log-in, and then only waits.
const READY_LINE: &str = "replab: there";
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// ssh checks the host's key, asks no questions, uses a connection of its own, and gives up after 15 s without an
/// answer. The user's ssh configuration may forward a port that another session has, which is no reason to end.
/// ClearAllForwardings would clear the engine's socket too.
const OPTIONS: [&str; 9] = [
    "BatchMode=yes",
    "StrictHostKeyChecking=yes",
    "ControlMaster=no",
    "ControlPath=none",
    "ExitOnForwardFailure=no",
    "StreamLocalBindMask=0177",
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
];
const HINTS: [(&str, &str); 6] = [
    ("not found", "install it (apt install openssh-client), and try ssh "),
    (
        "Host key verification failed",
        "log in once by hand and compare the host's key: ssh ",
    ),
    (
        "Permission denied",
        "ssh must be able to log in without prompting: add your key to its agent (ssh-add), then try ssh ",
    ),
    (
        "Could not resolve",
        "correct the host name, or add it to ~/.ssh/config; then try ssh ",
    ),
    (
        "Connection refused",
        "check that the host accepts ssh, and on which port (ssh://USER@HOST:PORT); then try ssh ",
    ),
    ("timed out", "check that the host is on and can be reached: ssh "),
];

/// Runs ssh (the arguments after the directory), then removes the directory. A connection that breaks (exit
/// code 255) is reopened while this process runs.
const RUN: &str = r#"folder=$1
shift
while :; do
    "$@"
    [ $? = 255 ] && [ -e "$folder/logged-in" ] && kill -0 "$PPID" 2>/dev/null || break
    rm -f "$folder/engine.sock"
    sleep 1
done
rm -rf "$folder""#;

/// The forwarded socket; dropping this ends ssh.
#[derive(Debug)]
pub(super) struct SshForward {
    socket: PathBuf,
    /// Closing this ends ssh.
    _input: Option<ChildStdin>,
}

impl SshForward {
    pub(super) async fn open(login: &SshLogin) -> Result<Self> {
        let what = format!("reach the engine at {}", login.to);
        let dir = create_dir().failed(&what)?;
        let mut ssh = ssh_forward_command(login, dir.path()).spawn().failed(&what)?;

        // From now on the shell removes it.
        let dir = dir.keep();
        let socket = dir.join(SOCKET);
        let input = ssh.stdin.take();
        let output = ssh.stdout.take().expect("both are pipes");
        let mut errors = ssh.stderr.take().expect("both are pipes");

        let mut lines = BufReader::new(output).lines();
        let ready_line = async {
            while let Ok(Some(line)) = lines.next_line().await {
                // The login's greeting may come first.
                if line == READY_LINE {
                    return true;
                }
            }
            false
        };
        let logged_in = timeout(LOGIN_TIMEOUT, ready_line).await;

        if logged_in == Ok(true) && socket.exists() {
            fs::write(dir.join(LOGGED_IN), "").failed(&what)?;
            // Later output must be read, so that ssh doesn't block; nothing uses it.
            tokio::spawn(async move {
                let mut output = lines.into_inner();
                let mut output_sink = sink();
                let mut error_sink = sink();
                let _ = tokio::join!(copy(&mut output, &mut output_sink), copy(&mut errors, &mut error_sink));
            });
            return Ok(Self { socket, _input: input });
        }

        let mut why = Vec::new();
        let _ = timeout(Duration::from_secs(1), errors.read_to_end(&mut why)).await;
        let to = login.ssh_args().join(" ");
        let why = String::from_utf8_lossy(&why);
        Err(if logged_in.is_err() {
            login_timeout_error(&what, &to, &why)
        } else {
            ssh_failure_error(&what, &to, &why)
        })
    }

    pub(super) fn socket(&self) -> &Path {
        &self.socket
    }
}

fn create_dir() -> io::Result<TempDir> {
    tempfile::Builder::new()
        .prefix(PREFIX)
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
}

fn ssh_forward_command(login: &SshLogin, dir: &Path) -> Command {
    let mut ssh = Command::new("sh");
    ssh.args(["-c", RUN, "sh"])
        .arg(dir)
        .args(["ssh", "-T"])
        .args(OPTIONS.iter().flat_map(|option| ["-o", option]));
    ssh.arg("-L")
        .arg(format!("{}:{}", dir.join(SOCKET).display(), login.socket.display()));
    let words = login.ssh_args();
    let (to, port) = words.split_last().expect("a host");
    ssh.args(port)
        .args(["--", to, &format!("echo '{READY_LINE}'; exec cat")]);
    ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

    // Ctrl-C must reach only this program, which then ends ssh.
    ssh.process_group(0);
    ssh
}

fn login_timeout_error(operation: &str, destination: &str, text: &str) -> RuntimeError {
    let text = non_empty_lines(text)
        .last()
        .map_or(String::new(), |line| format!(" (ssh: {line})"));
    error_with_hint(
        operation,
        format!("ssh could not log in within {} s{text}", LOGIN_TIMEOUT.as_secs()),
        format!("try ssh {destination}"),
    )
}

fn non_empty_lines(text: &str) -> Vec<&str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect()
}

fn ssh_failure_error(operation: &str, destination: &str, ssh_stderr: &str) -> RuntimeError {
    let lines = non_empty_lines(ssh_stderr);
    let why = lines.last().copied().unwrap_or("ssh exited without a message");
    match HINTS
        .iter()
        .find(|(pattern, _)| lines.iter().any(|line| line.contains(pattern)))
    {
        Some((_, hint)) => error_with_hint(operation, why, format!("{hint}{destination}")),
        None => runtime_error(operation, why),
    }
}

/// Directories of this user whose ssh has ended.
pub fn abandoned_forward_dirs() -> Vec<Leftover> {
    let abandoned = dir_entry_paths(&std::env::temp_dir()).filter(|dir| is_abandoned(dir));
    abandoned.map(|dir| Leftover::abandoned_dir(FORWARD, &dir)).collect()
}

/// Whether this is a private directory of this user for a forwarded socket, and no ssh uses it any more.
fn is_abandoned(dir: &Path) -> bool {
    let has_prefix = dir
        .file_name()
        .and_then(|name| name.to_str())
        .is_some_and(|name| name.starts_with(PREFIX));
    let is_private = fs::symlink_metadata(dir)
        .is_ok_and(|meta| meta.is_dir() && meta.uid() == geteuid().as_raw() && meta.mode().trailing_zeros() >= 6);
    if !has_prefix || !is_private {
        return false;
    }

    let socket = dir.join(SOCKET);
    if socket.exists() {
        return UnixStream::connect(socket).is_err();
    }

    // There is no socket yet during the log-in, which doesn't take long.
    let Ok(modified) = fs::metadata(dir).and_then(|meta| meta.modified()) else {
        return false;
    };
    modified.elapsed().is_ok_and(|age| age > 2 * LOGIN_TIMEOUT)
}

/// Removes a directory that [`abandoned_forward_dirs`] listed, after checking it again.
pub fn remove_forward_dir(leftover: &Leftover) -> Result<()> {
    let dir = Path::new(&leftover.id);
    let what = format!("remove {}", leftover.name);
    if !is_abandoned(dir) {
        return Err(runtime_error(what, "it isn't an abandoned ssh socket"));
    }
    fs::remove_dir_all(dir).failed(&what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssh_errors_have_hints() {
        let text = "No ED25519 host key is known for there and you have requested strict checking.\r\nHost key verification failed.\r\n";
        let err = ssh_failure_error("x", "me@there", text);
        assert_eq!(err.why, "Host key verification failed.");
        assert!(err.hint.is_some_and(|hint| hint.ends_with("ssh me@there")));
        assert!(ssh_failure_error("x", "y", "").why.contains("without a message"));
        assert_eq!(
            login_timeout_error("x", "y", "Welcome\nand wait\n").why,
            "ssh could not log in within 30 s (ssh: and wait)"
        );
    }

    #[test]
    fn only_unused_socket_is_abandoned() {
        let dir = create_dir().expect("a directory");
        assert!(!is_abandoned(dir.path()), "nothing is there yet");
        let listener = std::os::unix::net::UnixListener::bind(dir.path().join(SOCKET)).expect("bound");
        assert!(!is_abandoned(dir.path()), "a process is listening");
        drop(listener);
        let left = Leftover::abandoned_dir(FORWARD, dir.path());

        // A program that another test starts just now may have it for a moment longer.
        let end = std::time::Instant::now() + Duration::from_secs(10);
        while !is_abandoned(dir.path()) && std::time::Instant::now() < end {
            std::thread::yield_now();
        }

        assert!(remove_forward_dir(&left).is_ok() && !dir.path().exists());
        assert!(remove_forward_dir(&left).is_err(), "what isn't there isn't ours");
    }
}
