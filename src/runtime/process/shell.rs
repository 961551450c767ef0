//! Runs a shell for a node, as the servers' user, in a session and a pseudo-terminal of its own. Closing that terminal
//! hangs up, so no shell outlives this program.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io};

use pty_process::{OwnedWritePty, Pty, Size};
use replab_data::text::shell_quote;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::node::ProcessNode;
use super::{ProcessErrorContext as _, program};
use crate::shell::{SCRIPT, ShellEnvironment};
use crate::{NodeFile, Result, Shell, ShellInput, ShellOutput, ShellSpec};

/// The user's variables that a shell gets, besides those of every program.
const USER_VARS: [&str; 6] = ["LANG", "LC_ALL", "LC_CTYPE", "EDITOR", "VISUAL", "PAGER"];
/// After the shell's end its output is complete when nothing comes for this long: a child may hold the stream open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// A shell that ignores the hangup is killed after this time.
const HANGUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Ctrl-D.
const END_OF_FILE: &[u8] = b"\x04";

impl ProcessNode {
    pub(super) fn open_shell(self: &Arc<Self>, spec: &ShellSpec) -> Result<Shell> {
        let what = format!("open a shell on {}", self.name);
        let (child, pty, held) = self.spawn_shell(spec).failed(what)?;
        let (shell, inputs, outputs) = Shell::new();
        let serve = Arc::clone(self).serve_shell(child, pty, inputs, outputs);
        self.shells.spawn(async move {
            let _held = held;
            serve.await;
        });
        Ok(shell)
    }

    /// The shell's script, and the variables that it reads.
    pub(super) fn shell_files(&self) -> [NodeFile; 4] {
        let data = self.dirs.data.to_string_lossy();
        let private = self.dirs.private.to_string_lossy();
        let sockets = self.socket_dir();
        let listen = self.address().ip().to_string();
        let host = if sockets.is_empty() { &listen } else { &sockets };
        let node = &self.name;
        let port = self.address().port();
        let store = self.dirs.store.to_string_lossy();
        let environment = ShellEnvironment {
            node,
            data: &data,
            private: &private,
            store: &store,
            port,
            listen: &listen,
            sockets: &sockets,
            host,
        };

        [
            environment.script_file(&shell_quote(&self.machine.programs.dir().to_string_lossy())),
            environment.variables_file(),
            crate::shell::checks_file(),
            crate::shell::psqlrc_file(),
        ]
    }

    /// Starts the shell's process. A shell with pipes may open its terminal later, so it comes with a file that keeps
    /// the terminal open.
    fn spawn_shell(&self, spec: &ShellSpec) -> io::Result<(Child, Pty, Option<File>)> {
        let account = self.machine.account;
        let (pty, pts) = pty_process::open().map_err(io::Error::other)?;
        let terminal = File::from(pts.as_fd().try_clone_to_owned()?);
        account.chown(&terminal)?;

        let mut command = account.command_without_group(Path::new("/bin/sh"), &self.dirs.private);
        command
            .arg(self.dirs.private.join(SCRIPT))
            .args(&spec.argv)
            .env_remove("LC_ALL");
        for name in USER_VARS {
            if let Some(value) = env::var_os(name) {
                command.env(name, value);
            }
        }
        command
            .envs(self.machine.programs.environment())
            .envs(spec.env.iter().cloned());
        let mut command = pty_process::Command::from(tokio::process::Command::from(command)).kill_on_drop(true);

        match spec.terminal {
            Some((columns, rows)) => pty.resize(Size::new(rows, columns)).map_err(io::Error::other)?,
            None => {
                command = command
                    .stdin(Stdio::piped())
                    .stdout(Stdio::piped())
                    .stderr(Stdio::piped());
            }
        }

        let child = command.spawn(pts).map_err(io::Error::other)?;
        let held_terminal = spec.terminal.is_none().then_some(terminal);
        Ok((child, pty, held_terminal))
    }

    async fn serve_shell(
        self: Arc<Self>,
        mut child: Child,
        pty: Pty,
        inputs: mpsc::Receiver<ShellInput>,
        outputs: mpsc::Sender<ShellOutput>,
    ) {
        let last = tokio::select! {
            code = pump_until_exit(&mut child, pty, inputs, &outputs) => Some(code),
            () = outputs.closed() => None,
            () = self.removed.cancelled() => None,
        };

        // The terminal is closed by now.
        if timeout(HANGUP_TIMEOUT, child.wait()).await.is_err() {
            let _ = child.kill().await;
        }

        self.refresh_state().await;
        let last = last.unwrap_or_else(|| ShellOutput::Lost(format!("{} was removed", self.name)));
        // Wait until the channel has space for the last message, unless the node is removed.
        let _ = self.removed.run_until_cancelled(outputs.reserve()).await;
        let _ = outputs.try_send(last);
    }
}

/// Copies both directions until the shell has ended and its output is read. Returns how it ended.
async fn pump_until_exit(
    child: &mut Child,
    pty: Pty,
    inputs: mpsc::Receiver<ShellInput>,
    outputs: &mpsc::Sender<ShellOutput>,
) -> ShellOutput {
    let (mut screen, mut keyboard) = pty.into_split();
    let stdin = child.stdin.take();
    let mut stdout = child.stdout.take();
    let mut stderr = child.stderr.take();
    let has_pipes = stdin.is_some();
    let mut screen = Some(&mut screen);
    let mut status = None;
    let (prompts, prompted) = mpsc::channel(1);

    let feed = async {
        match stdin {
            Some(stdin) => {
                tokio::join!(feed_pipe(inputs, stdin), refuse_prompts(prompted, &mut keyboard));
            }
            None => feed_terminal(inputs, &mut keyboard).await,
        }
        std::future::pending::<()>().await;
    };

    let read = async {
        while status.is_none() || (screen.is_some() && !has_pipes) || stdout.is_some() || stderr.is_some() {
            let output = tokio::select! {
                biased;
                ended = child.wait(), if status.is_none() => {
                    status = Some(ended);
                    None
                }
                bytes = read_chunk(&mut stdout) => bytes.map(ShellOutput::Stdout),
                bytes = read_chunk(&mut stderr) => bytes.map(ShellOutput::Stderr),
                bytes = read_chunk(&mut screen) => if has_pipes {
                        if bytes.is_some() {
                            let _ = prompts.try_send(());
                        }
                        bytes.map(ShellOutput::Stderr)
                } else {
                    bytes.map(ShellOutput::Stdout)
                },
                () = tokio::time::sleep(DRAIN_TIMEOUT), if status.is_some() => break,
            };
            if let Some(output) = output {
                let _ = outputs.send(output).await;
            }
        }
    };

    tokio::select! {
        () = feed => {}
        () = read => {}
    }

    let code = status.and_then(io::Result::ok).and_then(program::exit_code);
    match code.and_then(|code| u8::try_from(code).ok()) {
        Some(code) => ShellOutput::Exit(code),
        None => ShellOutput::Lost("its exit code is unknown".to_owned()),
    }
}

/// The next bytes of a stream. At its end the stream is taken, and from then on this never returns.
async fn read_chunk(stream: &mut Option<impl AsyncRead + Unpin>) -> Option<Vec<u8>> {
    let Some(open) = stream else {
        return std::future::pending().await;
    };

    let mut chunk = vec![0; 16 * 1024];
    let Ok(count @ 1..) = open.read(&mut chunk).await else {
        *stream = None;
        return None;
    };

    chunk.truncate(count);
    Some(chunk)
}

async fn feed_terminal(mut inputs: mpsc::Receiver<ShellInput>, keyboard: &mut OwnedWritePty) {
    // An error means that the shell is ending.
    while let Some(input) = inputs.recv().await {
        match input {
            ShellInput::Stdin(bytes) => {
                let _ = keyboard.write_all(&bytes).await;
            }
            ShellInput::Resize(columns, rows) => {
                let _ = keyboard.resize(Size::new(rows, columns));
            }
            ShellInput::End => {}
        }
    }
}

async fn feed_pipe(mut inputs: mpsc::Receiver<ShellInput>, mut stdin: ChildStdin) {
    while let Some(input) = inputs.recv().await {
        match input {
            ShellInput::Stdin(bytes) => {
                if stdin.write_all(&bytes).await.is_err() {
                    return;
                }
            }
            ShellInput::Resize(..) => {}
            ShellInput::End => return,
        }
    }
}

/// A program with pipes may still ask its terminal for a password. Nobody is there, so it gets the end of the input.
async fn refuse_prompts(mut prompted: mpsc::Receiver<()>, keyboard: &mut OwnedWritePty) {
    while prompted.recv().await.is_some() {
        let _ = keyboard.write_all(END_OF_FILE).await;
    }
}
