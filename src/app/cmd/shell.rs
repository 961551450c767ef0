//! `replab shell`: connects this terminal, or these pipes, to a shell that the running lab starts on a node.

mod edit;

use std::io::{self, IsTerminal as _, Write};
use std::sync::{Arc, Mutex};

use color_eyre::eyre::{Result, bail};
use edit::Editor;
use replab_data::{NodeName, escape_control_chars, lock_ignoring_poison};
use replab_runtime::{ShellInput, ShellOutput};
use replab_ui::panels::terminal::Program;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::Signal;
use tokio::sync::mpsc;

use crate::app::signals::{self, SignalListener};
use crate::app::socket::{ShellRequest, consent};
use crate::app::socket_client::{ShellConnection, open_shell};
use crate::cli::{EarlyExit, GlobalOptions, ShellArgs, UsageError, exit};

/// The lab's pane runs `replab shell` with the name of the wanted program in this variable.
pub(crate) const PANE_VARIABLE: &str = "REPLAB_PANE";

/// Runs the shell, and returns its exit code.
pub(crate) async fn run(common: &GlobalOptions, args: ShellArgs) -> Result<u8> {
    common.refuse_if_read_only("a shell can change anything on its node")?;
    let ended = run_once(args.clone()).await;
    let needs_consent = ended
        .as_ref()
        .is_err_and(|why| format!("{why:#}").contains(&consent::refusal()));
    if needs_consent {
        let mut shutdown = signals::install_shutdown_handlers();
        if signals::run_until_shutdown(consent::give_or_ask(common, args.lab.as_deref()), &mut shutdown).await? {
            return run_once(args).await;
        }
    }
    ended
}

async fn run_once(ShellArgs { node, lab, edit, argv }: ShellArgs) -> Result<u8> {
    let node = NodeName::parse_reference(&node).map_err(|why| UsageError(escape_control_chars(&format!("{why}"))))?;
    if let Some(file) = edit {
        return Editor::new(lab, node).edit(&file).await.map(|()| exit::OK);
    }

    let has_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    let terminal = has_terminal.then(terminal_size);
    let mut editor = Editor::new(lab.clone(), node.clone());
    let mut env = Vec::new();
    if has_terminal {
        if let Ok(term) = std::env::var("TERM") {
            env.push(("TERM".to_owned(), term));
        }
        env.push(editor.variable());
    }

    // Listen before the size is sent, so that no change is missed.
    let resized = SignalListener::new(Signal::WINCH);
    let mut shutdown = signals::install_shutdown_handlers();
    let attached = async {
        let request = ShellRequest {
            node,
            argv,
            env,
            terminal,
            pane: pane_program(),
        };
        let shell = open_shell(lab.as_deref(), request).await?;
        editor.lab = Some(shell.connection.lab.clone());

        let banner: String = shell.banner.iter().map(|line| format!("{line}\n")).collect();
        write_now(io::stdout(), banner.as_bytes())?;

        let _raw_mode = if has_terminal { Some(RawMode::enter()?) } else { None };
        attach(shell, has_terminal.then_some(resized), &editor).await
    };
    signals::run_until_shutdown(attached, &mut shutdown).await
}

fn pane_program() -> Option<Program> {
    let name = std::env::var(PANE_VARIABLE).ok()?;
    [Program::Psql, Program::Shell]
        .into_iter()
        .find(|program| program.name() == name)
}

fn terminal_size() -> (u16, u16) {
    let size = rustix::termios::tcgetwinsize(io::stdout()).map(|size| (size.ws_col, size.ws_row));
    size.ok()
        .filter(|(columns, rows)| *columns > 0 && *rows > 0)
        .unwrap_or((80, 24))
}

/// Copies both directions until the shell ends. `resized` is None if the shell is attached to pipes, not to a terminal.
async fn attach(mut shell: ShellConnection, resized: Option<SignalListener>, editor: &Editor) -> Result<u8> {
    let owns_keyboard = Arc::new(Mutex::new(true));
    let has_terminal = resized.is_some();
    let inputs = shell.input.clone();
    std::thread::spawn({
        let owns_keyboard = Arc::clone(&owns_keyboard);
        let inputs = inputs.clone();
        move || forward_stdin(&owns_keyboard, &inputs)
    });

    if let Some(mut resized) = resized {
        let inputs = inputs.clone();
        tokio::spawn(async move {
            loop {
                let (columns, rows) = terminal_size();
                if inputs.send(ShellInput::Resize(columns, rows)).await.is_err() {
                    break;
                }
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

        let edit_request = if has_terminal {
            editor.find_request(&bytes)
        } else {
            None
        };
        let Some((before, file)) = edit_request else {
            write_now(io::stdout(), &bytes)?;
            continue;
        };

        write_now(io::stdout(), before)?;
        *lock_ignoring_poison(&owns_keyboard) = false;
        crossterm::terminal::disable_raw_mode()?;
        let edited = editor.edit(&file).await;
        crossterm::terminal::enable_raw_mode()?;

        let answer = match edited {
            Ok(()) => "ok".to_owned(),
            Err(why) => escape_control_chars(&format!("{why:#}")),
        };
        let _ = inputs.send(ShellInput::Stdin(format!("{answer}\n").into_bytes())).await;
        *lock_ignoring_poison(&owns_keyboard) = true;
    }
}

/// Sends standard input to the shell until it ends, blocking the thread. It reads only while `owns_keyboard` is true,
/// because an editor may need the keyboard.
fn forward_stdin(owns_keyboard: &Mutex<bool>, inputs: &mpsc::Sender<ShellInput>) {
    let stdin = io::stdin();
    let mut chunk = vec![0; 16 * 1024];
    let is_ready =
        |limit: Option<&Timespec>| poll(&mut [PollFd::new(&stdin, PollFlags::IN)], limit).is_ok_and(|n| n > 0);
    loop {
        // Wait for input without the lock. Then check again with it, since an editor may have taken the input.
        is_ready(None);
        let may_read = lock_ignoring_poison(owns_keyboard);
        let read = if *may_read && is_ready(Some(&Timespec::default())) {
            Some(rustix::io::read(&stdin, &mut chunk[..]))
        } else {
            None
        };
        drop(may_read);

        match read {
            Some(Ok(count @ 1..)) => {
                if inputs
                    .blocking_send(ShellInput::Stdin(chunk[..count].to_vec()))
                    .is_err()
                {
                    break;
                }
            }
            None | Some(Err(Errno::INTR | Errno::AGAIN)) => std::thread::sleep(std::time::Duration::from_millis(20)),
            Some(_) => break,
        }
    }

    let _ = inputs.blocking_send(ShellInput::End);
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
        let _ = crossterm::terminal::disable_raw_mode();
    }
}
