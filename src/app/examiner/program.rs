//! The program under exam. Its process group never outlives replab, however replab exits.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::sync::{broadcast, watch};
use tokio::time::timeout;

use crate::app::cmd::run::environment;
use crate::app::print::print_message;
use crate::model::escape_control_chars;
use crate::relay::sockets;
use crate::runtime::owner::ProcStat;

/// Kills the program's process group when its own standard input ends: the kernel closes that pipe after `kill -9`, too.
const GUARD: &str = "trap '' TERM INT HUP; read _; kill -s KILL -- -$0";
/// How many bytes and lines of the program's last output are reported.
const OUTPUT_TAIL: (usize, usize) = (2_000, 4);

pub(super) struct ExaminedProgram {
    child: Child,
    _guard: Child,
    group: Pid,
    output: watch::Receiver<Vec<u8>>,
    /// Its output as it comes. What nobody reads is dropped.
    pub(super) chunks: broadcast::Receiver<Vec<u8>>,
}

impl ExaminedProgram {
    /// Starts the program. All its output is appended to `output_file`.
    pub(super) fn start(
        argv: &[String],
        variables: &[(String, String)],
        output_file: Option<&Path>,
    ) -> io::Result<Self> {
        let mut file = output_file
            .map(|path| fs::File::options().append(true).create(true).open(path))
            .transpose()?;
        let (reader, writer) = io::pipe()?;
        let mut command = environment::command(argv, variables, None);
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let child = command.process_group(0).spawn()?;
        let group = child
            .id()
            .and_then(|id| Pid::from_raw(id.cast_signed()))
            .ok_or(io::ErrorKind::NotFound)?;
        let mut guard = Command::new("/bin/sh");
        guard
            .args(["-c", GUARD, &group.as_raw_pid().to_string()])
            .process_group(0)
            .kill_on_drop(true);
        let guard = guard
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let (last, output) = watch::channel(Vec::new());
        let (each, chunks) = broadcast::channel(64);
        let mut reader = pipe::Receiver::from_owned_fd(reader.into())?;
        tokio::spawn(async move {
            let mut chunk = vec![0; 8 << 10];
            while let Ok(count @ 1..) = reader.read(&mut chunk).await {
                if let Some(Err(error)) = file.as_mut().map(|file| file.write_all(&chunk[..count])) {
                    drop(print_message(&format!(
                        "the rest of the program's output is not saved: {error}"
                    )));
                    file = None;
                }
                drop(each.send(chunk[..count].to_vec()));
                last.send_modify(|last| {
                    last.extend(&chunk[..count]);
                    last.drain(..last.len().saturating_sub(OUTPUT_TAIL.0));
                });
            }
        });
        Ok(Self {
            child,
            _guard: guard,
            group,
            output,
            chunks,
        })
    }

    /// Describes how the program exited, with its last output; None while it runs.
    pub(super) async fn exit_summary(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok()??;
        // Until the output's end, unless a child of the program holds the pipe open.
        drop(timeout(Duration::from_millis(200), self.output.wait_for(|_| false)).await);
        let signal = || format!("by signal {}", status.signal().unwrap_or(0));
        let how = status
            .code()
            .map_or_else(signal, |code| format!("with exit code {code}"));
        Some(format!("ended {how}.{}", self.output_tail()))
    }

    pub(super) fn has_succeeded(&mut self) -> bool {
        self.child
            .try_wait()
            .is_ok_and(|status| status.is_some_and(|status| status.success()))
    }

    /// Its last lines, to append to a message; empty if it has printed nothing.
    pub(super) fn output_tail(&self) -> String {
        let text = String::from_utf8_lossy(&self.output.borrow()).into_owned();
        let mut lines: Vec<String> = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .map(escape_control_chars)
            .collect();
        lines.dedup();
        let last = &lines[lines.len().saturating_sub(OUTPUT_TAIL.1)..];
        if last.is_empty() {
            String::new()
        } else {
            format!(" It printed:\n{}", last.join("\n"))
        }
    }

    /// The addresses that it has TCP connections to. Only Linux reports them.
    pub(super) fn tcp_peer_addresses(&self) -> Vec<SocketAddr> {
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        // Not by rustix's getpgid: it can't return the group 0 of the kernel's threads.
        let group = |process: &Path| Some(ProcStat::parse(&fs::read_to_string(process.join("stat")).ok()?)?.group);
        let own = entries("/proc".as_ref()).filter(|process| group(&process.path()) == Some(self.group.as_raw_pid()));
        let files = own.flat_map(|process| entries(&process.path().join("fd")));
        let files: BTreeSet<String> = files
            .filter_map(|file| Some(fs::read_link(file.path()).ok()?.to_str()?.to_owned()))
            .collect();
        let own = sockets::list_established_connections()
            .into_iter()
            .filter(|socket| files.contains(&format!("socket:[{}]", socket.inode)));
        own.map(|socket| socket.peer).collect()
    }
}

impl Drop for ExaminedProgram {
    fn drop(&mut self) {
        let _ = kill_process_group(self.group, Signal::KILL);
    }
}
