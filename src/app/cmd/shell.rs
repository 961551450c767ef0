//! `replab shell`: connects this terminal, or these pipes, to a shell that the running lab starts on a node.

mod edit;

use std::io::{self, IsTerminal as _, Write};
use std::sync::{Arc, Mutex};

use color_eyre::eyre::{Result, bail};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::Signal;
use tokio::sync::mpsc;

use crate::app::signals::{self, SignalListener};
use crate::app::socket::ShellRequest;
use crate::app::socket_client::{ShellConnection, open_shell};
use crate::cli::{EarlyExit, GlobalOptions, ShellArgs, UsageError, exit};
use crate::model::{NodeName, escape_control_chars, lock_ignoring_poison};
use crate::runtime::{ShellInput, ShellOutput};
use edit::Editor;

/// Runs the shell, and returns its exit code.
pub async fn run(common: &GlobalOptions, ShellArgs { node, lab, edit, argv }: ShellArgs) -> Result<u8> {
    common.refuse_if_read_only("a shell can change everything on its node")?;
    let node: NodeName = node
        .parse()
        .map_err(|why| UsageError(escape_control_chars(&format!("{why}"))))?;
    if let Some(file) = edit {
        return Editor::new(lab, node).edit(&file).await.map(|()| exit::OK);
    }
    let terminal = (io::stdin().is_terminal() && io::stdout().is_terminal()).then(terminal_size);
    let mut editor = Editor::new(lab.clone(), node.clone());
    let term = std::env::var("TERM").ok().map(|term| ("TERM".to_owned(), term));
    let env = terminal
        .iter()
        .flat_map(|_| term.clone().into_iter().chain([editor.variable()]))
        .collect();
    // Before the size is sent, so that no change is missed.
    let resized = SignalListener::new(Signal::WINCH);
    let mut ended = signals::install_shutdown_handlers();
    let attached = async {
        let shell = open_shell(
            lab.as_deref(),
            ShellRequest {
                node,
                argv,
                env,
                terminal,
            },
        )
        .await?;
        editor.lab = Some(shell.connection.lab.clone());
        write_now(
            io::stdout(),
            shell
                .banner
                .iter()
                .map(|line| format!("{line}\n"))
                .collect::<String>()
                .as_bytes(),
        )?;
        let _raw = terminal.map(|_| RawMode::enter()).transpose()?;
        attach(shell, terminal.map(|_| resized), &editor).await
    };
    signals::run_until_shutdown(attached, &mut ended).await
}

fn terminal_size() -> (u16, u16) {
    let size = rustix::termios::tcgetwinsize(io::stdout()).map(|size| (size.ws_col, size.ws_row));
    size.ok()
        .filter(|(columns, rows)| *columns > 0 && *rows > 0)
        .unwrap_or((80, 24))
}

/// Copies both directions until the shell ends. Only a terminal is `resized`.
async fn attach(mut shell: ShellConnection, resized: Option<SignalListener>, editor: &Editor) -> Result<u8> {
    let (keyboard, has_terminal, inputs) = (Arc::new(Mutex::new(true)), resized.is_some(), shell.input.clone());
    std::thread::spawn({
        let (keyboard, inputs) = (Arc::clone(&keyboard), inputs.clone());
        move || forward_stdin(&keyboard, &inputs)
    });
    if let Some(mut resized) = resized {
        let inputs = inputs.clone();
        tokio::spawn(async move {
            while let (columns, rows) = terminal_size()
                && inputs.send(ShellInput::Resize(columns, rows)).await.is_ok()
            {
                resized.wait_for_signal().await;
            }
        });
    }
    loop {
        let bytes = match shell.next_output().await {
            ShellOutput::Stdout(bytes) => bytes,
            ShellOutput::Stderr(bytes) => {
                write_now(io::stderr(), &bytes)?;
                continue;
            }
            ShellOutput::Exit(code) => return Ok(code),
            ShellOutput::Lost(why) => bail!("the shell has ended: {}", escape_control_chars(&why)),
        };
        let Some((before, file)) = editor.find_request(&bytes).filter(|_| has_terminal) else {
            write_now(io::stdout(), &bytes)?;
            continue;
        };
        write_now(io::stdout(), before)?;
        *lock_ignoring_poison(&keyboard) = false;
        crossterm::terminal::disable_raw_mode()?;
        let edited = editor.edit(&file).await;
        crossterm::terminal::enable_raw_mode()?;
        let answer = edited.map_or_else(|why| escape_control_chars(&format!("{why:#}")), |()| "ok".to_owned());
        drop(inputs.send(ShellInput::Stdin(format!("{answer}\n").into_bytes())).await);
        *lock_ignoring_poison(&keyboard) = true;
    }
}

/// Blocks. It reads only while `is_ours` is true, because an editor may need the keyboard.
fn forward_stdin(is_ours: &Mutex<bool>, inputs: &mpsc::Sender<ShellInput>) {
    let (stdin, mut chunk) = (io::stdin(), vec![0; 16 * 1024]);
    let is_ready =
        |limit: Option<&Timespec>| poll(&mut [PollFd::new(&stdin, PollFlags::IN)], limit).is_ok_and(|n| n > 0);
    loop {
        is_ready(None);
        let is_ours = lock_ignoring_poison(is_ours);
        let read = (*is_ours && is_ready(Some(&Timespec::default()))).then(|| rustix::io::read(&stdin, &mut chunk[..]));
        drop(is_ours);
        match read {
            Some(Ok(count @ 1..)) if inputs.blocking_send(ShellInput::Stdin(chunk[..count].to_vec())).is_ok() => {}
            None | Some(Err(Errno::INTR | Errno::AGAIN)) => std::thread::sleep(std::time::Duration::from_millis(20)),
            Some(_) => return drop(inputs.blocking_send(ShellInput::End)),
        }
    }
}

/// Writes the bytes unchanged: they are a terminal's, or a program's data.
fn write_now(mut to: impl Write, bytes: &[u8]) -> Result<()> {
    to.write_all(bytes)
        .and_then(|()| to.flush())
        .map_err(|_| EarlyExit(exit::BROKEN_PIPE).into())
}

/// While it exists, every key goes to the node's terminal, also Ctrl-C and Ctrl-Z.
struct RawMode;

impl RawMode {
    fn enter() -> io::Result<Self> {
        crossterm::terminal::enable_raw_mode().map(|()| Self)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        drop(crossterm::terminal::disable_raw_mode());
    }
}
