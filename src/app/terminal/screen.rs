//! Sets up the terminal for the TUI and restores it afterwards. A signal or a hangup ends the screen with an
//! [`EarlyExit`].

use std::io::{self, BufWriter};
use std::path::Path;
use std::time::Instant;

use color_eyre::eyre::{Result, WrapErr};
use crossterm::clipboard::CopyToClipboard;
use crossterm::cursor::Show;
use crossterm::event::{DisableBracketedPaste, DisableMouseCapture, EnableBracketedPaste, EnableMouseCapture, Event};
use crossterm::style::{Attribute, Print, SetAttribute};
use crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode};
use crossterm::{execute, queue};
use ratatui::backend::CrosstermBackend;
use ratatui::layout::Rect;
use ratatui::{Frame, Terminal};
use replab_data::tone::Tone;
use replab_lab::Lab;
use replab_ui::input::keys::{self, Intent, Key, KeyInput};
use replab_ui::panels::terminal::Program;
use replab_ui::{ColourMode, Glyphs, Shade, Theme, View};

use crate::app::eject;
use crate::app::panics;
use crate::app::signals::{self, ShutdownSignal};
use crate::app::terminal::background;
use crate::app::terminal::inputs::{InputEvent, InputReader};
use crate::app::terminal::programs::{Programs, Recipient};
use crate::app::terminal::suspend::{self, JobControl, JobEvent};
use crate::app::terminal::tty::Tty;
use crate::cli::{EarlyExit, GlobalOptions, ThemeChoice, exit};

/// A terminal that can't be read or written to is gone: SIGHUP may come later.
const HANGUP: EarlyExit = EarlyExit(exit::HUNG_UP);

/// The terminal is restored on drop, also after a panic.
pub(crate) struct Screen {
    pub view: View,
    pub programs: Programs,
    terminal: Terminal<CrosstermBackend<BufWriter<Tty>>>,
    tty: Tty,
    inputs: InputReader,
    jobs: JobControl,
    /// The terminal is temporarily restored, so nothing is drawn.
    suspended: bool,
    /// A frame was skipped because the terminal hasn't accepted the previous one.
    is_behind: bool,
    /// The theme is to follow the terminal's background, once that is known.
    needs_background: bool,
    opened_at: Instant,
}

impl Screen {
    pub(crate) fn enter(common: &GlobalOptions) -> Result<Self> {
        // Under NO_COLOR crossterm drops bold and reverse too; the screen omits its colours itself.
        crossterm::style::force_color_output(true);
        let mut tty = Tty::open().wrap_err("can't open the terminal")?;
        let panic_tty = tty.clone();
        panics::set_before_report(Some(Box::new(move || restore_terminal(&panic_tty, ""))));
        set_up_terminal(&tty).wrap_err("can't set up the terminal")?;
        let terminal = Terminal::new(CrosstermBackend::new(BufWriter::new(tty.clone())))?;

        let view = view_from_options(common);
        let inputs = InputReader::start();
        let jobs = JobControl::start();

        let is_shade_set = common.theme != ThemeChoice::Auto
            || std::env::var("COLORFGBG").is_ok_and(|value| value.ends_with(|c: char| c.is_ascii_digit()));
        let needs_background = !is_shade_set && view.theme.mode != ColourMode::None;
        if needs_background {
            background::ask(&mut tty);
        }

        let mut screen = Self {
            view,
            programs: Programs::default(),
            terminal,
            tty,
            inputs,
            jobs,
            suspended: false,
            is_behind: false,
            needs_background,
            opened_at: Instant::now(),
        };
        screen.view.size = screen.size();
        Ok(screen)
    }

    /// The user's next input. Cancel safe.
    pub(crate) async fn next_input_or_shutdown(&mut self, shutdown: &mut ShutdownSignal) -> Result<KeyInput> {
        signals::run_until_shutdown(async { Ok(self.next_input().await.ok_or(HANGUP)?) }, shutdown).await
    }

    /// None when the terminal is gone.
    async fn next_input(&mut self) -> Option<KeyInput> {
        loop {
            tokio::select! {
                typed = self.inputs.next_event() => {
                    if let Some(input) = self.route_input(typed?) {
                        return Some(input);
                    }
                }
                () = self.tty.wait_for_hangup() => return None,
                () = self.programs.update_view(&mut self.view) => return Some(self.resize_input()),
                job = self.jobs.next_signal() => match job {
                    JobEvent::Stop => self.suspend_process().ok()?,
                    JobEvent::Continue => {
                        self.resume_after_suspend().ok()?;
                        return Some(self.resize_input());
                    }
                },
                () = self.tty.wait_until_drained(), if self.is_behind => {
                    self.is_behind = false;
                    return Some(self.resize_input());
                }
            }
        }
    }

    /// Gives an input to the terminal that has the keys, or returns it for the lab. None if it means nothing.
    fn route_input(&mut self, typed: InputEvent) -> Option<KeyInput> {
        match (self.programs.handle_input(&typed, &mut self.view), typed) {
            (Some(Recipient::Program), _) => None,
            (Some(Recipient::Pane), _) => Some(self.resize_input()),
            (Some(Recipient::Lab(key)), _) => Some(KeyInput::Key(key)),
            (None, InputEvent::AfterEscape(_)) => Some(KeyInput::Key(Key::Other)),
            (None, InputEvent::Burst(text)) => Some(KeyInput::Burst(text)),
            (None, InputEvent::Event(event)) => {
                let input = keys::from_event(&event)?;
                if matches!(input, KeyInput::Key(_)) {
                    self.view.key_pressed_at_ms = Some(self.opened_at.elapsed().as_millis() as u64);
                }
                Some(input)
            }
        }
    }

    /// The same for an input from another program, which psql gets like the user's own.
    pub(crate) fn route_remote_input(&mut self, input: KeyInput) -> KeyInput {
        let event = match &input {
            _ if self.view.focused_program(Program::Psql).is_none() => None,
            KeyInput::Key(key) => key.to_event().map(Event::Key),
            KeyInput::Paste(text) => Some(Event::Paste(text.clone())),
            _ => None,
        };
        match event {
            Some(event) => self
                .route_input(InputEvent::Event(event))
                .unwrap_or_else(|| self.resize_input()),
            None => input,
        }
    }

    /// Restores the terminal and stops this process. SIGCONT sets the terminal up again.
    fn suspend_process(&mut self) -> io::Result<()> {
        if !suspend::shell_can_resume_job() {
            return Ok(());
        }

        self.suspended = true;
        let message = format!(
            "replab is stopped: resume it with `fg` or `kill -CONT {}`\r\n",
            std::process::id()
        );
        restore_terminal(&self.tty, &message);
        suspend::suspend_process()
    }

    /// After a stop, another program may have changed the terminal's modes.
    fn resume_after_suspend(&mut self) -> io::Result<()> {
        disable_raw_mode()?;
        set_up_terminal(&self.tty)?;
        self.suspended = false;
        self.redraw()
    }

    /// Redraws everything. Avoids ratatui's `clear`, which queries the cursor position: a lost reply would end the lab.
    pub(crate) fn redraw(&mut self) -> io::Result<()> {
        let (width, height) = self.size();
        self.terminal.resize(Rect::new(0, 0, width, height))
    }

    /// Draws, unless the terminal is restored or hasn't accepted the last frame yet; [`Self::next_input_or_shutdown`]
    /// then signals when to draw again.
    pub(crate) fn draw(&mut self, render: impl FnOnce(&mut Frame, &View)) -> Result<()> {
        if self.needs_background
            && let Some(shade) = background::reported_shade()
        {
            self.view.theme = Theme::new(self.view.theme.mode, shade);
            self.needs_background = false;
        }

        self.is_behind = !self.tty.is_output_drained().or(Err(HANGUP))?;
        if !self.suspended && !self.is_behind {
            self.terminal.draw(|frame| render(frame, &self.view)).or(Err(HANGUP))?;
        }
        Ok(())
    }

    pub(crate) fn draw_lab(&mut self, lab: &Lab) -> Result<()> {
        self.view.sync_with_lesson(lab);
        self.programs.sync_with_layout(lab, &mut self.view);
        self.draw(|frame, view| replab_ui::render(frame, lab, view))
    }

    /// Passes a key to the lab's view, and handles the intents that need no running lab. Returns any other intent.
    pub(crate) fn handle_key(&mut self, lab: &Lab, input: KeyInput) -> Result<Option<Intent>> {
        // A frame that was skipped for a slow terminal arrives here too, as a resize.
        if matches!(input, KeyInput::Key(_)) {
            panics::inject_if_requested("key");
        }

        match self.view.handle_input(lab, input) {
            Some(Intent::Redraw) => self.redraw().or(Err(HANGUP))?,
            Some(Intent::Copy(text)) => execute!(self.tty, CopyToClipboard::to_clipboard_from(text))?,
            Some(Intent::Mouse(true)) => execute!(self.tty, EnableMouseCapture)?,
            Some(Intent::Mouse(false)) => execute!(self.tty, DisableMouseCapture)?,
            Some(Intent::Suspend) => {
                if let Some(why) = suspend::suspend_process_group()? {
                    self.view.show_toast(Tone::Warn, why);
                }
            }
            Some(Intent::Eject(dir)) => match eject::eject_lab(lab, Path::new(&dir)) {
                Ok(message) => self.view.show_toast(Tone::Good, message),
                Err(why) => self.view.show_toast(Tone::Bad, why),
            },
            other => return Ok(other),
        }
        Ok(None)
    }

    /// An input that makes every screen redraw.
    fn resize_input(&self) -> KeyInput {
        let (width, height) = self.size();
        KeyInput::Resized(width, height)
    }

    pub(crate) fn size(&self) -> (u16, u16) {
        self.terminal.size().map_or((80, 24), |s| (s.width, s.height))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        panics::set_before_report(None);
        // After a panic the terminal is restored already, and the cursor is below the report.
        if !std::thread::panicking() {
            restore_terminal(&self.tty, "");
        }
        self.tty.close();
    }
}

fn set_up_terminal(tty: &Tty) -> io::Result<()> {
    enable_raw_mode()?;
    execute!(
        tty.clone(),
        EnterAlternateScreen,
        EnableMouseCapture,
        EnableBracketedPaste
    )
}

/// Restores the terminal, continuing past errors. `message` goes into the same write: a stalled terminal may have no
/// buffer space for another.
fn restore_terminal(tty: &Tty, message: &str) {
    let mut last = Vec::new();
    // The last frame may have been cut off before its colours were reset.
    let plain = SetAttribute(Attribute::Reset);
    let _ = queue!(
        last,
        plain,
        DisableBracketedPaste,
        DisableMouseCapture,
        LeaveAlternateScreen,
        Show,
        Print(message)
    );
    tty.write_final_bytes(&last);
    let _ = disable_raw_mode();
}

fn view_from_options(common: &GlobalOptions) -> View {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let colours = if common.no_color || !variable("NO_COLOR").is_empty() {
        ColourMode::None
    } else {
        ColourMode::of_terminal(&variable("TERM"), &variable("COLORTERM"))
    };

    let locale = ["LC_ALL", "LC_CTYPE", "LANG"]
        .map(variable)
        .into_iter()
        .find(|v| !v.is_empty())
        .unwrap_or_default();
    let utf8 = locale.to_ascii_lowercase().replace('-', "").contains("utf8");
    let shade = common.theme.shade_or(Shade::of_terminal(&variable("COLORFGBG")));
    View {
        glyphs: Glyphs::of_terminal(&variable("TERM"), utf8 && !common.ascii),
        ..View::new(colours, shade)
    }
}
