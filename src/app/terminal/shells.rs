//! The programs behind the shell pane: `replab shell NODE` in a pseudo-terminal for each node. `replab_ui::panels::shell` has
//! their screens.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitStatus;

use pty_process::{OwnedReadPty, OwnedWritePty, Size};
use replab_model::{Lab, NodeName};
use replab_ui::View;
use replab_ui::input::keys::Key;
use replab_ui::panels::shell::ShellScreen;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::sync::{mpsc, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::app::panics;
use crate::app::terminal::inputs::InputEvent;
use crate::app::terminal::shell_keys::{self, ShellInput};

/// Reads that may wait for the screen. A program that prints faster is blocked, as by any terminal.
const OUTPUT_QUEUE: usize = 8;
/// Writes that may wait for a program that doesn't read. Further input is dropped, as by any terminal.
const INPUT_QUEUE: usize = 4_096;

/// Where an input went while a shell had the keys.
pub(crate) enum Routed {
    ToShell,
    /// The lab is to handle this key.
    ToLab(Key),
}

enum ShellEvent {
    Output(Vec<u8>),
    Ended(std::io::Result<ExitStatus>),
}

/// Dropping it closes the pseudo-terminal, and the program gets SIGHUP.
struct RunningShell {
    input: mpsc::Sender<Vec<u8>>,
    size: watch::Sender<Size>,
    _tasks: [AbortOnDropHandle<()>; 2],
}

/// The running shells of one screen. They end with it.
pub(crate) struct Shells {
    running: BTreeMap<NodeName, RunningShell>,
    events_tx: mpsc::Sender<(NodeName, ShellEvent)>,
    events: mpsc::Receiver<(NodeName, ShellEvent)>,
    /// Lines by which the lesson's text is to be scrolled before the next frame.
    lesson_scroll: isize,
}

impl Default for Shells {
    fn default() -> Self {
        let (events_tx, events) = mpsc::channel(OUTPUT_QUEUE);
        Self {
            running: BTreeMap::new(),
            events_tx,
            events,
            lesson_scroll: 0,
        }
    }
}

impl Shells {
    /// Gives the keys to this node's shell, and starts it unless it is running. If it can't start, the pane says why.
    pub(crate) fn enter(&mut self, lab_id: &str, node: NodeName, lab: &Lab, view: &mut View) {
        if let Some(group) = lab.group_index_of_node(&node) {
            view.group = group;
            view.node = Some(node.clone());
        }

        if self.running.contains_key(&node) {
            view.enter_shell(node);
            return;
        }

        view.close_shell(&node);
        view.shell.screens.push(ShellScreen::new(node.clone()));
        view.enter_shell(node.clone());
        self.sync_with_layout(lab, view);
        let Some(screen) = view.shell.screen_mut(&node) else {
            return;
        };

        match self.spawn(lab_id, screen) {
            Ok(shell) => {
                self.running.insert(node, shell);
            }
            Err(why) => {
                screen.process_output(format!("can't run `replab shell {node}`: {why}").as_bytes());
                screen.ended = Some("did not start".to_owned());
            }
        }
    }

    fn spawn(&self, lab_id: &str, screen: &ShellScreen) -> Result<RunningShell, Box<dyn Error>> {
        let (pty, pts) = pty_process::open()?;
        pty.resize(size_of_screen(screen))?;
        let child = pty_process::Command::new(running_program()?)
            .arg0("replab")
            .args(["shell", "--lab", lab_id, &screen.node.to_string()])
            .env("TERM", shell_keys::TERM)
            .env_remove("COLUMNS")
            .env_remove("LINES")
            .spawn(pts)?;

        let (reader, writer) = pty.into_split();
        let (input, typed) = mpsc::channel(INPUT_QUEUE);
        let (size, sizes) = watch::channel(size_of_screen(screen));
        let tasks = [
            tokio::spawn(forward_output(
                reader,
                child,
                screen.node.clone(),
                self.events_tx.clone(),
            )),
            tokio::spawn(forward_input(writer, typed, sizes)),
        ];

        Ok(RunningShell {
            input,
            size,
            _tasks: tasks.map(AbortOnDropHandle::new),
        })
    }

    /// Before a frame: fits the focused shell to its pane, and scrolls the lesson as asked.
    pub(crate) fn sync_with_layout(&mut self, lab: &Lab, view: &mut View) {
        if self.lesson_scroll != 0 {
            view.scroll_lesson(lab, std::mem::take(&mut self.lesson_scroll));
        }
        let Some(size) = view.focused_shell_size(lab) else {
            return;
        };

        let Some(node) = view.shell.shown.clone() else { return };
        let Some(screen) = view.shell.screen_mut(&node) else {
            return;
        };

        if self.emulate(screen, |screen| screen.resize(size)) == Some(true)
            && let Some(shell) = self.running.get(&node)
        {
            shell.size.send_replace(size_of_screen(screen));
        }
    }

    /// Changes a screen. A panic of the emulator ends only that shell, and gives None.
    fn emulate<T>(&mut self, screen: &mut ShellScreen, change: impl FnOnce(&mut ShellScreen) -> T) -> Option<T> {
        let result = panics::contain(|| change(screen));
        if result.is_none() {
            self.running.remove(&screen.node);
            *screen = ShellScreen::new(screen.node.clone());
            screen.ended = Some("ended (the terminal emulator failed)".to_owned());
        }
        result
    }

    /// Passes an input to the shell that has the keys. None if no shell has them, or if the input is the mouse or a
    /// resize.
    pub(crate) fn handle_input(&mut self, input: &InputEvent, view: &mut View) -> Option<Routed> {
        let focused = view.focused_shell()?;
        let input = shell_keys::interpret(input, focused, view.shell.expected_key)?;
        let node = focused.node.clone();
        let has_ended = focused.ended.is_some();
        view.toast = None;
        let screen = view.shell.screen_mut(&node)?;

        match input {
            // Other keys are dropped: what was being typed when the shell ended must not become the lab's commands.
            ShellInput::Send(bytes) if has_ended && matches!(bytes[..], [b'\r' | b'\x1b']) => view.close_shell(&node),
            ShellInput::Leave if has_ended => view.close_shell(&node),
            ShellInput::Send(bytes) => {
                screen.scroll_back(isize::MIN);
                screen.has_unanswered_input |= !bytes.is_empty();
                view.shell.is_used_since_text = true;
                self.send(&node, bytes);
            }
            ShellInput::LabKey(key) => return Some(Routed::ToLab(key)),
            ShellInput::Leave => view.leave_console(),
            ShellInput::Zoom => {
                view.zoom = !view.zoom;
                view.shell.is_used_since_text = true;
            }
            ShellInput::ScrollBack(pages) => {
                let (rows, _) = screen.terminal().size();
                screen.scroll_back(pages * (rows as isize - 1));
                view.shell.is_used_since_text = true;
            }
            ShellInput::ScrollLesson(lines) => self.lesson_scroll += lines,
        }

        Some(Routed::ToShell)
    }

    fn send(&self, node: &NodeName, bytes: Vec<u8>) {
        if !bytes.is_empty()
            && let Some(shell) = self.running.get(node)
        {
            let _ = shell.input.try_send(bytes);
        }
    }

    /// Waits for output or for the end of a shell, and puts it into the view. Cancel safe.
    pub(crate) async fn update_view(&mut self, view: &mut View) {
        let Some((node, event)) = self.events.recv().await else {
            return;
        };
        let Some(screen) = view.shell.screen_mut(&node) else {
            return;
        };

        match event {
            _ if screen.ended.is_some() => {}
            ShellEvent::Output(bytes) => {
                let reply = self.emulate(screen, |screen| {
                    panics::inject_if_requested("emulator");
                    screen.process_output(&bytes)
                });
                self.send(&node, reply.unwrap_or_default());
            }
            ShellEvent::Ended(status) => {
                self.running.remove(&node);
                match status {
                    Ok(status) if status.success() => view.close_shell(&node),
                    Ok(status) => screen.ended = Some(format!("ended ({status})")),
                    Err(why) => screen.ended = Some(format!("ended ({why})")),
                }
            }
        }
    }
}

/// A path that starts this program, even after a rebuild has replaced its file. Without `/proc`, as on a Mac, the
/// program's path leads to the new file.
fn running_program() -> std::io::Result<PathBuf> {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() {
        Ok(link)
    } else {
        std::env::current_exe()
    }
}

fn size_of_screen(screen: &ShellScreen) -> Size {
    let (rows, columns) = screen.terminal().size();
    Size::new(rows, columns)
}

/// Ends with the program, not with the terminal: a server that was started in the shell may keep that open.
async fn forward_output(
    mut reader: OwnedReadPty,
    mut child: Child,
    node: NodeName,
    events: mpsc::Sender<(NodeName, ShellEvent)>,
) {
    /// The program's last output may arrive after its exit status.
    const LAST_OUTPUT: std::time::Duration = std::time::Duration::from_millis(200);
    let mut buffer = [0; 4_096];
    let copy = async {
        // Linux reports an error, not the end of the file, when the last program has closed the terminal.
        while let Ok(count @ 1..) = reader.read(&mut buffer).await {
            let output = ShellEvent::Output(buffer[..count].to_vec());
            let _ = events.send((node.clone(), output)).await;
        }
    };

    let exited = async {
        let _ = child.wait().await;
        tokio::time::sleep(LAST_OUTPUT).await;
    };
    tokio::select! {
        () = copy => {}
        () = exited => {}
    }

    let _ = events.send((node, ShellEvent::Ended(child.wait().await))).await;
}

async fn forward_input(
    mut writer: OwnedWritePty,
    mut typed: mpsc::Receiver<Vec<u8>>,
    mut sizes: watch::Receiver<Size>,
) {
    loop {
        // A command that is typed after a resize must see the new size.
        tokio::select! {
            biased;
            Ok(()) = sizes.changed() => {
                let _ = writer.resize(*sizes.borrow());
            }
            Some(bytes) = typed.recv() => {
                let _ = writer.write_all(&bytes).await;
            }
            else => return,
        }
    }
}
