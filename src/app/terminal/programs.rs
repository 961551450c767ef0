//! The programs behind the terminals in the pane: `replab shell NODE`, in a pseudo-terminal for each.
//! `replab_ui::panels::terminal` has their screens, and says which are wanted.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitStatus;

use pty_process::{OwnedReadPty, OwnedWritePty, Size};
use replab_lab::Lab;
use replab_ui::View;
use replab_ui::input::keys::Key;
use replab_ui::panels::terminal::{Emulator, Program, RunState, Terminal, TerminalId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::sync::{mpsc, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::app::cmd::shell::PANE_VARIABLE;
use crate::app::panics;
use crate::app::terminal::inputs::InputEvent;
use crate::app::terminal::pane_keys::{self, PaneInput};

/// Reads that may wait for the screen. A program that prints faster is blocked, as by any terminal.
const OUTPUT_QUEUE: usize = 8;
/// Writes that may wait for a program that doesn't read. Further input is dropped, as by any terminal.
const INPUT_QUEUE: usize = 4_096;

/// What has got an input while a terminal had the keys.
pub(crate) enum Recipient {
    /// Nothing has changed on the screen yet. A frame now would only delay the one with the program's echo.
    Program,
    Pane,
    /// The lab is to handle this key.
    Lab(Key),
}

enum ProgramEvent {
    Output(Vec<u8>),
    Ended(std::io::Result<ExitStatus>),
}

/// Dropping it closes the pseudo-terminal, and the program gets SIGHUP.
struct RunningProgram {
    /// Tells its events from those of the terminal's earlier programs.
    number: u64,
    /// Whether it is a psql with the rights of a superuser.
    is_superuser: bool,
    input: mpsc::Sender<Vec<u8>>,
    size: watch::Sender<Size>,
    _tasks: [AbortOnDropHandle<()>; 2],
}

/// The running programs of one screen. They end with it.
pub(crate) struct Programs {
    running: BTreeMap<TerminalId, RunningProgram>,
    started: u64,
    events_tx: mpsc::Sender<(u64, ProgramEvent)>,
    events: mpsc::Receiver<(u64, ProgramEvent)>,
    /// Lines by which the lesson's text is to be scrolled before the next frame.
    lesson_scroll: isize,
    /// Whether a program has answered a key since the last frame. That can't wait for the next one.
    pub has_new_echo: bool,
}

impl Default for Programs {
    fn default() -> Self {
        let (events_tx, events) = mpsc::channel(OUTPUT_QUEUE);
        Self {
            running: BTreeMap::new(),
            started: 0,
            events_tx,
            events,
            lesson_scroll: 0,
            has_new_echo: false,
        }
    }
}

impl Programs {
    /// Starts the programs that the view's terminals ask for, if they can run in the live lab.
    pub(crate) fn start_requested(&mut self, lab: &Lab, view: &mut View) {
        if lab.shared.lesson.limits_learner_sql {
            self.end_superusers(view);
        }
        if lab.shared.is_resetting() {
            self.restart_all(view);
        }

        let is_due = |terminal: &Terminal| terminal.state == RunState::Requested && terminal.can_start(lab);
        if !view.terminals.all.iter().any(is_due) {
            return;
        }

        self.sync_with_layout(lab, view);
        for terminal in view.terminals.all.iter_mut().filter(|terminal| is_due(terminal)) {
            terminal.state = match self.start(terminal, lab) {
                Ok(()) => RunState::Running,
                Err(why) => {
                    let message = format!("can't run `replab shell {}`: {why}", terminal.node);
                    terminal.emulator.process_output(message.as_bytes());
                    RunState::Ended("did not start".to_owned())
                }
            };
        }
    }

    /// A reset removes the nodes with their programs. The terminals get new ones afterwards.
    fn restart_all(&mut self, view: &mut View) {
        for id in std::mem::take(&mut self.running).into_keys() {
            if let Some(terminal) = view.terminals.get_mut(id) {
                terminal.state = RunState::Requested;
            }
        }
    }

    /// A saved lesson may have gained SQL of its own, which no superuser may meet.
    fn end_superusers(&mut self, view: &mut View) {
        for (id, _) in self.running.extract_if(.., |_, program| program.is_superuser) {
            if let Some(terminal) = view.terminals.get_mut(id) {
                terminal.state = RunState::Ended("ended: the lesson has SQL now".to_owned());
            }
        }
    }

    fn start(&mut self, terminal: &mut Terminal, lab: &Lab) -> Result<(), Box<dyn Error>> {
        // A psql that can reconnect keeps its history, its variables and its database.
        if self.running.contains_key(&terminal.id) && terminal.is_at_empty_prompt() {
            terminal.emulator.has_unanswered_input = true;
            self.send(terminal.id, b"\\connect\r".to_vec());
            return Ok(());
        }

        self.running.remove(&terminal.id);
        terminal.emulator.prepare_for_new_program();
        let (pty, pts) = pty_process::open()?;
        pty.resize(pty_size(&terminal.emulator))?;
        let child = pty_process::Command::new(running_program()?)
            .arg0("replab")
            .args(["shell", "--lab", &lab.shared.lab, terminal.node.as_str()])
            .env(PANE_VARIABLE, terminal.program.name())
            .env("TERM", pane_keys::TERM)
            .env_remove("COLUMNS")
            .env_remove("LINES")
            .spawn(pts)?;

        self.started += 1;
        let (reader, writer) = pty.into_split();
        let (input, typed) = mpsc::channel(INPUT_QUEUE);
        let (size, sizes) = watch::channel(pty_size(&terminal.emulator));
        let tasks = [
            tokio::spawn(forward_output(reader, child, self.started, self.events_tx.clone())),
            tokio::spawn(forward_input(writer, typed, sizes)),
        ];

        let program = RunningProgram {
            number: self.started,
            is_superuser: terminal.program == Program::Psql && !lab.shared.lesson.limits_learner_sql,
            input,
            size,
            _tasks: tasks.map(AbortOnDropHandle::new),
        };
        self.running.insert(terminal.id, program);
        Ok(())
    }

    /// Before a frame: fits the terminals to their areas, and scrolls the lesson as asked.
    pub(crate) fn sync_with_layout(&mut self, lab: &Lab, view: &mut View) {
        if self.lesson_scroll != 0 {
            view.scroll_lesson(lab, std::mem::take(&mut self.lesson_scroll));
        }

        for (id, size) in view.terminal_sizes(lab) {
            if let Some(terminal) = view.terminals.get_mut(id)
                && self.emulate(terminal, |emulator| emulator.resize(size)) == Some(true)
                && let Some(program) = self.running.get(&id)
            {
                program.size.send_replace(pty_size(&terminal.emulator));
            }
        }
    }

    /// Changes a screen. A panic of the emulator ends only that program, and gives None.
    fn emulate<T>(&mut self, terminal: &mut Terminal, change: impl FnOnce(&mut Emulator) -> T) -> Option<T> {
        let result = panics::contain(|| change(&mut terminal.emulator));
        if result.is_none() {
            self.running.remove(&terminal.id);
            terminal.emulator = Emulator::default();
            terminal.state = RunState::Ended("ended (the terminal emulator failed)".to_owned());
        }
        result
    }

    /// Passes an input to the terminal that has the keys. None if none has them, or if the input is the mouse or a
    /// resize.
    pub(crate) fn handle_input(&mut self, input: &InputEvent, view: &mut View) -> Option<Recipient> {
        let focused = view.focused_terminal()?;
        let input = pane_keys::interpret(input, focused, &view.terminals)?;
        let id = focused.id;
        let had_toast = view.toast.take().is_some();
        let terminal = view.terminals.get_mut(id)?;

        match input {
            PaneInput::Send(bytes) if terminal.state == RunState::Running => {
                let was_scrolled = terminal.emulator.screen().scrollback() > 0;
                terminal.emulator.scroll_back(isize::MIN);
                terminal.emulator.has_unanswered_input |= !bytes.is_empty();
                view.terminals.record_input();
                self.send(id, bytes);
                if !had_toast && !was_scrolled {
                    return Some(Recipient::Program);
                }
            }
            PaneInput::Send(bytes) if terminal.has_ended() && bytes == b"\r" => terminal.state = RunState::Requested,
            // What is typed without a program goes nowhere.
            PaneInput::Send(_) => view.terminals.record_input(),
            PaneInput::LabKey(key) => return Some(Recipient::Lab(key)),
            PaneInput::Leave => view.leave_terminal(),
            PaneInput::Zoom => {
                view.zoom = !view.zoom;
                view.terminals.is_used_since_text = true;
            }
            PaneInput::ScrollBack(pages) => {
                let (rows, _) = terminal.emulator.screen().size();
                terminal.emulator.scroll_back(pages * (rows as isize - 1));
                view.terminals.is_used_since_text = true;
            }
            PaneInput::ScrollLesson(lines) => self.lesson_scroll += lines,
        }

        Some(Recipient::Pane)
    }

    fn send(&self, id: TerminalId, bytes: Vec<u8>) {
        if !bytes.is_empty()
            && let Some(program) = self.running.get(&id)
        {
            let _ = program.input.try_send(bytes);
        }
    }

    /// Waits for output or for the end of a program, and puts it into the view. Cancel safe.
    pub(crate) async fn update_view(&mut self, view: &mut View) {
        let Some((number, event)) = self.events.recv().await else {
            return;
        };
        let Some((&id, _)) = self.running.iter().find(|(_, program)| program.number == number) else {
            return;
        };
        let Some(terminal) = view.terminals.get_mut(id) else {
            return;
        };

        match event {
            ProgramEvent::Output(bytes) => {
                self.has_new_echo |= terminal.emulator.has_unanswered_input;
                let reply = self.emulate(terminal, |emulator| {
                    panics::inject_if_requested("emulator");
                    emulator.process_output(&bytes)
                });
                self.send(id, reply.unwrap_or_default());
            }
            ProgramEvent::Ended(status) => {
                self.running.remove(&id);
                let why = match status {
                    Ok(status) if status.success() => "ended".to_owned(),
                    Ok(status) => status.to_string(),
                    Err(why) => format!("ended ({why})"),
                };
                // A psql that is waiting to reconnect starts again instead.
                if terminal.state == RunState::Running {
                    terminal.state = RunState::Ended(why);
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

fn pty_size(emulator: &Emulator) -> Size {
    let (rows, columns) = emulator.screen().size();
    Size::new(rows, columns)
}

/// Ends with the program, not with the terminal: a server that was started in the shell may keep that open.
async fn forward_output(
    mut reader: OwnedReadPty,
    mut child: Child,
    number: u64,
    events: mpsc::Sender<(u64, ProgramEvent)>,
) {
    /// The program's last output may arrive after its exit status.
    const LAST_OUTPUT: std::time::Duration = std::time::Duration::from_millis(200);
    let mut buffer = [0; 4_096];
    let copy = async {
        // Linux reports an error, not the end of the file, when the last program has closed the terminal.
        while let Ok(count @ 1..) = reader.read(&mut buffer).await {
            let output = ProgramEvent::Output(buffer[..count].to_vec());
            let _ = events.send((number, output)).await;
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

    let _ = events.send((number, ProgramEvent::Ended(child.wait().await))).await;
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
