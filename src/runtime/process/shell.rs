//! Runs a shell for a node, as the servers' user, in a session and a pseudo-terminal of its own. Closing that terminal hangs up,
//! so no shell outlives this program.

use std::env;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use pty_process::{OwnedWritePty, Pty, Size};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::node::ProcessNode;
use super::{ProcessErrorContext as _, job};
use crate::runtime::shell::{SCRIPT, ShellPlace, shell_quote};
use crate::runtime::{NodeFile, Result, Shell, ShellInput, ShellOutput, ShellSpec};

/// The user's variables that a shell gets, besides those of every program.
const USER_VARS: [&str; 6] = ["LANG", "LC_ALL", "LC_CTYPE", "EDITOR", "VISUAL", "PAGER"];
/// After the shell's end its output is complete when nothing comes for this long: a child may hold the stream open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// A shell that ignores the hangup is killed after this time.
const HANGUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Ctrl-D.
const END_OF_FILE: &[u8] = b"\x04";

impl ProcessNode {
    /// Starts a shell. From the first one on, the node is watched for servers that are started by hand.
    pub async fn open_shell(self: &Arc<Self>, spec: &ShellSpec) -> Result<Shell> {
        let what = format!("open a shell on {}", self.name);
        self.has_shell
            .get_or_try_init(|| async {
                self.write_files(&[&self.shell_files()[..], &spec.first_files].concat())
                    .await?;
                // So that the data directory can be removed or renamed.
                self.machine.account.chown_dir(&self.dirs.root).failed(&what)?;
                self.watch_for_servers_started_by_hand();
                Result::Ok(())
            })
            .await?;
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
    pub(super) fn shell_files(&self) -> [NodeFile; 2] {
        let (data, private) = (self.dirs.data.to_string_lossy(), self.dirs.private.to_string_lossy());
        let sockets = self.socket_dir();
        let listen = self.address().ip().to_string();
        let host = if sockets.is_empty() { &listen } else { &sockets };
        let (node, port) = (&self.name, self.address().port());
        let store = self.dirs.store.to_string_lossy();
        let place = ShellPlace {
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
            place.script_file(&shell_quote(&self.machine.programs.dir().to_string_lossy())),
            place.variables_file(),
        ]
    }

    /// A shell with pipes may open its terminal later, so the returned file must keep that open.
    fn spawn_shell(&self, spec: &ShellSpec) -> io::Result<(Child, Pty, Option<File>)> {
        let (account, (pty, pts)) = (self.machine.account, pty_process::open().map_err(io::Error::other)?);
        let terminal = File::from(pts.as_fd().try_clone_to_owned()?);
        account.chown(&terminal)?;
        let mut command = account.command_without_group(Path::new("/bin/sh"), &self.dirs.private);
        command
            .arg(self.dirs.private.join(SCRIPT))
            .args(&spec.argv)
            .env_remove("LC_ALL");
        command.envs(
            USER_VARS
                .into_iter()
                .filter_map(|name| Some((name, env::var_os(name)?))),
        );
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
                    .stderr(Stdio::piped())
            }
        }
        Ok((
            command.spawn(pts).map_err(io::Error::other)?,
            pty,
            spec.terminal.is_none().then_some(terminal),
        ))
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
            drop(child.kill().await);
        }
        self.notice_server_started_by_hand().await;
        let last = last.unwrap_or_else(|| ShellOutput::Lost(format!("{} was removed", self.name)));
        drop(self.removed.run_until_cancelled(outputs.reserve()).await);
        drop(outputs.try_send(last));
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
    let (stdin, mut stdout, mut stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let has_pipes = stdin.is_some();
    let (mut screen, mut status) = (Some(&mut screen), None);
    let (prompts, prompted) = mpsc::channel(1);
    let feed = async {
        match stdin {
            Some(stdin) => drop(tokio::join!(
                feed_pipe(inputs, stdin),
                refuse_prompts(prompted, &mut keyboard)
            )),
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
                    bytes.inspect(|_| prompts.try_send(()).unwrap_or(())).map(ShellOutput::Stderr)
                } else {
                    bytes.map(ShellOutput::Stdout)
                },
                () = tokio::time::sleep(DRAIN_TIMEOUT), if status.is_some() => break,
            };
            if let Some(output) = output {
                drop(outputs.send(output).await);
            }
        }
    };
    tokio::select! {
        () = feed => {}
        () = read => {}
    }
    match status
        .and_then(io::Result::ok)
        .and_then(job::exit_code)
        .and_then(|code| u8::try_from(code).ok())
    {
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
            ShellInput::Stdin(bytes) => drop(keyboard.write_all(&bytes).await),
            ShellInput::Resize(columns, rows) => drop(keyboard.resize(Size::new(rows, columns))),
            ShellInput::End => {}
        }
    }
}

async fn feed_pipe(mut inputs: mpsc::Receiver<ShellInput>, mut stdin: ChildStdin) {
    while let Some(input) = inputs.recv().await {
        match input {
            ShellInput::Stdin(bytes) if stdin.write_all(&bytes).await.is_ok() => {}
            ShellInput::Resize(..) => {}
            ShellInput::Stdin(_) | ShellInput::End => return,
        }
    }
}

/// A program with pipes may still ask its terminal for a password. Nobody is there, so it gets the end of the input.
async fn refuse_prompts(mut prompted: mpsc::Receiver<()>, keyboard: &mut OwnedWritePty) {
    while prompted.recv().await.is_some() {
        drop(keyboard.write_all(END_OF_FILE).await);
    }
}
