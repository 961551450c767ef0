//! The program under exam. Its process group never outlives replab, however replab exits.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use replab_data::escape_control_chars;
use replab_relay::sockets;
use replab_runtime::owner::ProcStat;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::sync::{broadcast, watch};
use tokio::time::timeout;

use crate::app::cmd::run::environment;
use crate::app::print::print_message;

/// Kills the program's process group when its own standard input ends: the kernel closes that pipe after `kill -9`,
/// too.
const GUARD: &str = "trap '' TERM INT HUP; read _; kill -s KILL -- -$0";
/// How many bytes of the program's last output are kept.
const OUTPUT_TAIL_BYTES: usize = 2_000;
/// How many lines of them are reported.
const OUTPUT_TAIL_LINES: usize = 4;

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

        let (tail_tx, output) = watch::channel(Vec::new());
        let (chunks_tx, chunks) = broadcast::channel(64);
        let mut reader = pipe::Receiver::from_owned_fd(reader.into())?;
        tokio::spawn(async move {
            let mut chunk = vec![0; 8 << 10];
            while let Ok(count @ 1..) = reader.read(&mut chunk).await {
                if let Some(open_file) = &mut file
                    && let Err(error) = open_file.write_all(&chunk[..count])
                {
                    let _ = print_message(&format!("the rest of the program's output won't be saved: {error}"));
                    file = None;
                }

                let _ = chunks_tx.send(chunk[..count].to_vec());
                tail_tx.send_modify(|tail| {
                    tail.extend(&chunk[..count]);
                    tail.drain(..tail.len().saturating_sub(OUTPUT_TAIL_BYTES));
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
        // Wait for the end of its output, but only briefly: a child of the program may hold the pipe open.
        let _ = timeout(Duration::from_millis(200), self.output.wait_for(|_| false)).await;

        let how = match status.code() {
            Some(code) => format!("with exit code {code}"),
            None => format!("by signal {}", status.signal().unwrap_or(0)),
        };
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
        let last = &lines[lines.len().saturating_sub(OUTPUT_TAIL_LINES)..];
        if last.is_empty() {
            String::new()
        } else {
            format!(" It printed:\n{}", last.join("\n"))
        }
    }

    /// The addresses that it has TCP connections to. Only Linux reports them.
    pub(super) fn tcp_peer_addresses(&self) -> Vec<SocketAddr> {
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        // rustix's getpgid isn't used, because it can't return the group 0 of the kernel's threads.
        let group = |process: &Path| Some(ProcStat::parse(&fs::read_to_string(process.join("stat")).ok()?)?.group);
        let processes =
            entries("/proc".as_ref()).filter(|process| group(&process.path()) == Some(self.group.as_raw_pid()));
        let files = processes.flat_map(|process| entries(&process.path().join("fd")));
        let files: BTreeSet<String> = files
            .filter_map(|file| Some(fs::read_link(file.path()).ok()?.to_str()?.to_owned()))
            .collect();

        sockets::list_established_connections()
            .into_iter()
            .filter(|socket| files.contains(&format!("socket:[{}]", socket.inode)))
            .map(|socket| socket.peer)
            .collect()
    }
}

impl Drop for ExaminedProgram {
    fn drop(&mut self) {
        let _ = kill_process_group(self.group, Signal::KILL);
    }
}
