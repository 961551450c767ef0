//! The program in a pseudo-terminal: keys in, the screen read as a user would see it. Waits for what is on the screen,
//! with a deadline, never for a time.

#![allow(dead_code, reason = "each test program uses another part")]

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use base64::Engine as _;
use pty_process::Size;
use pty_process::blocking::Pty;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::OFlags;
use rustix::process::{Pid, Signal, kill_process};
use rustix::termios::{LocalModes, tcgetattr, ttyname};

use super::env::TestEnv;
use super::phrases;
use super::screen::text_number;

/// How long something may take on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);
/// Before it opens its screen, replab may have to fetch PostgreSQL, which takes minutes on a busy machine.
const START_DEADLINE: Duration = Duration::from_mins(10);

/// What the program put into the terminal's clipboard last (OSC 52).
#[derive(Default)]
struct Clipboard(Option<String>);

impl vt100::Callbacks for Clipboard {
    fn copy_to_clipboard(&mut self, _: &mut vt100::Screen, _: &[u8], data: &[u8]) {
        let bytes = base64::prelude::BASE64_STANDARD.decode(data).expect("base64");
        self.0 = Some(String::from_utf8(bytes).expect("text"));
    }
}

struct TerminalState {
    parser: vt100::Parser<Clipboard>,
    /// The terminal is gone: nothing more will come.
    ended: bool,
    /// Tells the reader thread to exit after its next read.
    closing: bool,
    reading: Reading,
}

/// Whether the terminal reads what the program writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reading {
    Active,
    /// It ends with what comes next.
    Ends,
    Stopped,
}

/// A terminal with the program in it.
pub struct Terminal {
    /// Shared with the reader thread. The terminal hangs up when both have dropped it.
    master: Option<Arc<Pty>>,
    /// The path of the program's side of the terminal.
    device: PathBuf,
    seen: Arc<(Mutex<TerminalState>, Condvar)>,
    pid: u32,
    /// For a shell job: creating this file makes the shell resume it.
    resume_file: Option<PathBuf>,
    exit: mpsc::Receiver<ExitStatus>,
    over: bool,
    /// What is typed before this belongs to what was typed last.
    next_key_at: Instant,
    /// The least pause before the next key. The program may have read pasted text only just before it showed it.
    min_pause: Duration,
    /// The last key, if it was a letter that a lesson got.
    last_letter: Option<char>,
}

fn colour(of: vt100::Color) -> Color {
    match of {
        vt100::Color::Default => Color::Reset,
        vt100::Color::Idx(n) => Color::Indexed(n),
        vt100::Color::Rgb(r, g, b) => Color::Rgb(r, g, b),
    }
}

/// A command that starts with default signal handling, as in a new terminal. Otherwise it would inherit the signals that
/// `nohup` or a background job ignores.
fn with_default_signals(program: &str) -> Command {
    let mut command = Command::new("/usr/bin/env");
    command.args(["--default-signal", program]);
    command
}

impl Terminal {
    /// Starts the program in a terminal of this size (columns, rows).
    pub fn start(env: &TestEnv, words: &[&str], size: (u16, u16)) -> Self {
        Self::start_in(env, &[], words, size)
    }

    /// The same with more in its environment.
    pub fn start_in(env: &TestEnv, more: &[(&str, &str)], words: &[&str], size: (u16, u16)) -> Self {
        let backend = env.backend_args_for(words);
        let words: Vec<&str> = words
            .iter()
            .copied()
            .chain(backend.iter().map(String::as_str))
            .collect();
        Self::start_anywhere(env, more, &words, size)
    }

    /// Starts the program as a shell job, so that it can be resumed after a stop.
    pub fn start_as_job(env: &TestEnv, words: &[&str], size: (u16, u16)) -> Self {
        let backend = env.backend_args_for(words);
        let resume_file = env.path().join("resume");
        let mut command = with_default_signals("bash");
        command.args(["-c", SHELL, "bash", env!("CARGO_BIN_EXE_replab")]);
        command.args(words.iter().copied().chain(backend.iter().map(String::as_str)));
        command.env("RESUME_FILE", &resume_file);
        let mut terminal = Self::run(env, &[], command, size);
        let end = Instant::now() + DEADLINE;
        terminal.pid = loop {
            // Until its job is there, the shell is what a failed test ends.
            if let Some(job) = child_of(terminal.pid) {
                break job;
            }
            assert!(Instant::now() < end, "the shell has no job");
            std::thread::sleep(Duration::from_millis(5));
        };
        terminal.resume_file = Some(resume_file);
        terminal
    }

    /// Starts the program with only these arguments, which must select the runtime.
    pub fn start_anywhere(env: &TestEnv, more: &[(&str, &str)], words: &[&str], size: (u16, u16)) -> Self {
        let mut command = with_default_signals(env!("CARGO_BIN_EXE_replab"));
        command.args(words);
        Self::run(env, more, command, size)
    }

    /// Another program, which starts the lab's in this terminal.
    pub fn start_program(env: &TestEnv, more: &[(&str, &str)], words: Vec<String>, size: (u16, u16)) -> Self {
        let mut command = with_default_signals(&words[0]);
        command.args(&words[1..]);
        Self::run(env, more, command, size)
    }

    fn run(env: &TestEnv, more: &[(&str, &str)], mut command: Command, (cols, rows): (u16, u16)) -> Self {
        let (master, slave) = pty_process::blocking::open().unwrap();
        master.resize(Size::new(rows, cols)).unwrap();
        let master = Arc::new(master);
        let device = ttyname(&slave, Vec::new()).unwrap().into_string().unwrap();

        command.current_dir("/");

        // Don't inherit the variables that describe the terminal running the tests.
        command.env_remove("COLORTERM");
        for (name, value) in env.env() {
            command.env(name, value);
        }
        for (name, value) in more {
            command.env(name, value);
        }

        let mut child = pty_process::blocking::Command::from(command).spawn(slave).unwrap();
        let pid = child.id();

        // What comes to a terminal without a size is read all the same.
        let (height, width) = if rows == 0 || cols == 0 {
            (45, 160)
        } else {
            (rows, cols)
        };

        let seen = TerminalState {
            parser: vt100::Parser::new_with_callbacks(height, width, 0, Clipboard::default()),
            ended: false,
            closing: false,
            reading: Reading::Active,
        };
        let seen = Arc::new((Mutex::new(seen), Condvar::new()));
        read(Arc::clone(&master), Arc::clone(&seen));
        let (text, exit) = mpsc::channel();
        std::thread::spawn(move || text.send(child.wait().unwrap()));
        let next_key_at = Instant::now();
        Self {
            master: Some(master),
            device: device.into(),
            seen,
            pid,
            resume_file: None,
            exit,
            over: false,
            next_key_at,
            min_pause: Duration::ZERO,
            last_letter: None,
        }
    }

    /// Resumes a stopped shell job, as `fg` does.
    pub fn resume(&self) {
        std::fs::write(self.resume_file.as_ref().expect("a job of a shell"), "").unwrap();
    }

    pub fn pid(&self) -> u32 {
        self.pid
    }

    fn seen(&self) -> MutexGuard<'_, TerminalState> {
        self.seen.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// None after the window was closed.
    fn local_modes(&self) -> Option<LocalModes> {
        let termios = tcgetattr(self.master.as_ref()?).ok()?;
        Some(termios.local_modes)
    }

    /// The screen as text.
    pub fn text(&self) -> String {
        self.seen().parser.screen().contents()
    }

    /// The screen with its colours.
    pub fn picture(&self) -> Buffer {
        let seen = self.seen();
        let screen = seen.parser.screen();
        let (rows, cols) = screen.size();
        let mut picture = Buffer::empty(Rect::new(0, 0, cols, rows));
        for (x, y) in (0..rows).flat_map(|y| (0..cols).map(move |x| (x, y))) {
            let Some(cell) = screen.cell(y, x) else { continue };
            let mut style = Style::new().fg(colour(cell.fgcolor())).bg(colour(cell.bgcolor()));
            for (is_so, kind) in [
                (cell.bold(), Modifier::BOLD),
                (cell.dim(), Modifier::DIM),
                (cell.italic(), Modifier::ITALIC),
                (cell.underline(), Modifier::UNDERLINED),
                (cell.inverse(), Modifier::REVERSED),
            ] {
                style = if is_so { style.add_modifier(kind) } else { style };
            }

            let text = if cell.has_contents() { cell.contents() } else { " " };
            picture[(x, y)].set_symbol(text).set_style(style);
        }
        picture
    }

    /// Whether anything on the screen has a colour.
    pub fn has_colours(&self) -> bool {
        let seen = self.seen();
        let screen = seen.parser.screen();
        let (rows, cols) = screen.size();
        let mut cells = (0..rows).flat_map(|row| (0..cols).filter_map(move |col| screen.cell(row, col)));
        cells.any(|cell| {
            [cell.fgcolor(), cell.bgcolor()]
                .iter()
                .any(|colour| *colour != vt100::Color::Default)
        })
    }

    /// Whether anything on the screen has a colour of 24 bits.
    pub fn has_full_colours(&self) -> bool {
        let seen = self.seen();
        let screen = seen.parser.screen();
        let (rows, cols) = screen.size();
        let mut cells = (0..rows).flat_map(|row| (0..cols).filter_map(move |col| screen.cell(row, col)));
        cells.any(|cell| {
            [cell.fgcolor(), cell.bgcolor()]
                .iter()
                .any(|c| matches!(c, vt100::Color::Rgb(..)))
        })
    }

    /// Waits until the screen gives something.
    #[track_caller]
    pub fn until<T>(&self, what: &str, probe: impl Fn(&str) -> Option<T>) -> T {
        self.until_within(DEADLINE, what, probe)
    }

    /// The same with a deadline of its own.
    #[track_caller]
    pub fn until_within<T>(&self, deadline: Duration, what: &str, probe: impl Fn(&str) -> Option<T>) -> T {
        self.until_parser(deadline, what, |parser| probe(&parser.screen().contents()))
    }

    /// Waits until the program asks for the mouse, or lets it go.
    #[track_caller]
    pub fn until_mouse(&self, taken: bool) {
        let mode = |parser: &vt100::Parser<Clipboard>| parser.screen().mouse_protocol_mode();
        let is_so = |parser: &_| (mode(parser) != vt100::MouseProtocolMode::None) == taken;
        self.until_parser(DEADLINE, "the mouse", |parser| is_so(parser).then_some(()));
    }

    /// Waits until the program has the terminal: its own screen, and keys as they are pressed.
    #[track_caller]
    pub fn until_raw_mode(&self) {
        let raw = || {
            self.local_modes()
                .is_none_or(|modes| !modes.contains(LocalModes::ICANON))
        };
        let taken = |screen: &vt100::Screen| screen.alternate_screen() && raw();
        self.until_parser(START_DEADLINE, "its own screen, and raw keys", |parser| {
            taken(parser.screen()).then_some(())
        });
    }

    /// Waits until a lesson's lab has started.
    #[track_caller]
    pub fn until_first_text(&self) {
        self.until_within(START_DEADLINE, "the first text", text_number);
    }

    /// Waits until the program has put something with this in it into the clipboard.
    #[track_caller]
    pub fn until_copied(&self, part: &str) {
        let has = |parser: &vt100::Parser<Clipboard>| parser.callbacks().0.as_ref().is_some_and(|t| t.contains(part));
        self.until_parser(DEADLINE, &format!("a copy of {part}"), |parser| {
            has(parser).then_some(())
        });
    }

    #[track_caller]
    fn until_parser<T>(
        &self,
        deadline: Duration,
        what: &str,
        probe: impl Fn(&vt100::Parser<Clipboard>) -> Option<T>,
    ) -> T {
        let end = Instant::now() + deadline;
        let mut seen = self.seen();
        loop {
            if let Some(found) = probe(&seen.parser) {
                return found;
            }

            let text = seen.parser.screen().contents();
            assert!(!seen.ended, "the program ended before {what}:\n{text}");
            let left = end.saturating_duration_since(Instant::now());
            assert!(!left.is_zero(), "timed out waiting for {what}:\n{text}");
            seen = self
                .seen
                .1
                .wait_timeout(seen, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
    }

    /// Waits until this is on the screen.
    #[track_caller]
    pub fn until_text(&self, text: &str) {
        self.until(text, |screen| screen.contains(text).then_some(()));
    }

    /// Waits until this is no longer on the screen.
    #[track_caller]
    pub fn until_no(&self, text: &str) {
        self.until(&format!("no more {text}"), |screen| {
            (!screen.contains(text)).then_some(())
        });
    }

    /// Types; all of it at once, so that several keys that type something are text.
    pub fn keys(&mut self, text: &str) {
        let letter = text.parse::<char>().ok().filter(|key| key.is_alphabetic());
        if letter
            .zip(self.last_letter)
            .is_some_and(|(letter, last)| letter != last)
        {
            // In a lesson, two letters within a second are a word.
            self.next_key_at = Instant::now() + Duration::from_millis(1_100);
        }

        self.last_letter = letter.filter(|_| text_number(&self.text()).is_some());
        self.send(text);
    }

    /// Types a word key by key.
    pub fn type_word(&mut self, word: &str) {
        word.chars().for_each(|key| self.send(&key.to_string()));
    }

    fn send(&mut self, text: &str) {
        // A user doesn't press a key in the twentieth of a second after an escape, nor after having pasted something.
        let pause = self.next_key_at.saturating_duration_since(Instant::now());
        std::thread::sleep(pause.max(self.min_pause));
        let mut master = self.master.as_deref().expect("an open window");
        master.write_all(text.as_bytes()).unwrap();
        let is_key = text.chars().count() == 1 && text != "\x1b";
        // Two keys at once are no keys for the program, but pasted text.
        self.next_key_at = Instant::now() + Duration::from_millis(if is_key { 60 } else { 200 });
        self.min_pause = Duration::from_millis(if is_key { 0 } else { 110 });
    }

    /// Gives a command at the `:` prompt, and waits until the prompt has gone.
    #[track_caller]
    pub fn command(&mut self, text: &str) {
        self.keys(":");
        self.until_text(phrases::PROMPT_KEYS);
        self.keys(text);
        self.until_text(&format!(": {text}"));
        self.keys("\r");
        self.until_no(phrases::PROMPT_KEYS);
    }

    /// Makes the terminal this large (columns, rows).
    pub fn resize(&self, cols: u16, rows: u16) {
        {
            // What was there is gone: the program draws everything again, and nothing old is taken for new.
            let mut seen = self.seen();
            seen.parser.screen_mut().set_size(rows, cols);
            seen.parser.process(b"\x1b[2J");
        }
        self.master.as_ref().unwrap().resize(Size::new(rows, cols)).unwrap();
    }

    /// Opens the program's side of the terminal for writes that don't block.
    fn open_device(&self) -> File {
        let flags = (OFlags::NONBLOCK | OFlags::NOCTTY).bits().cast_signed();
        OpenOptions::new()
            .write(true)
            .custom_flags(flags)
            .open(&self.device)
            .unwrap()
    }

    /// The terminal reads no more, as in screen's copy mode. Returns when no more bytes can be written to it.
    pub fn stop_reading(&self) {
        let mut tty = self.open_device();
        self.seen().reading = Reading::Ends;
        let end = Instant::now() + DEADLINE;
        let poll_timeout = Timespec {
            tv_sec: 0,
            tv_nsec: 200_000_000,
        };

        // The first of these the reader still takes.
        while self.seen().reading != Reading::Stopped
            || poll(&mut [PollFd::new(&tty, PollFlags::OUT)], Some(&poll_timeout)).unwrap() > 0
        {
            assert!(Instant::now() < end, "the terminal is never full");
            drop(tty.write(&[0; 256]));
        }
    }

    /// It reads again.
    pub fn resume_reading(&self) {
        self.seen().reading = Reading::Active;
        self.seen.1.notify_all();
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_raw(self.pid.cast_signed()).unwrap(), signal).unwrap();
    }

    /// The terminal's window is closed: the program gets SIGHUP and no more input.
    pub fn close_window(&mut self) {
        self.close_window_after("", 0);
    }

    /// The same right after this key was typed this many times, about as fast as the program takes them.
    pub fn close_window_after(&mut self, key: &str, times: usize) {
        self.end_reader();
        for _ in 0..times {
            self.keys(key);
            std::thread::sleep(Duration::from_micros(100));
        }

        // Some terminals type Enter and ^D when they close, and the program must survive that too.
        let master = self.master.take().expect("an open window");
        drop(master.as_ref().write_all(b"\n\x04"));
    }

    /// Closes the window without typing anything.
    pub fn close_window_silently(&mut self) {
        self.end_reader();
        self.master = None;
    }

    fn end_reader(&self) {
        self.seen().closing = true;
        // This wakes the reader, which then closes its end of the terminal.
        drop(self.open_device().write(&[0]));
        self.until_ended();
    }

    /// Waits for the end; the exit code. A terminal that doesn't read does so only after that.
    #[track_caller]
    pub fn exit(&mut self) -> u32 {
        let code = self.exit_after_panic();
        assert!(!self.text().contains("panicked"), "{}", self.text());
        code
    }

    /// Like [`Self::exit`], but the program may have panicked.
    #[track_caller]
    pub fn exit_after_panic(&mut self) -> u32 {
        let Ok(status) = self.exit.recv_timeout(DEADLINE) else {
            panic!("it doesn't end:\n{}", self.text())
        };

        self.over = true;
        self.resume_reading();
        self.until_ended();
        // A program that a signal ended has no exit code.
        status.code().map_or(255, i32::cast_unsigned)
    }

    fn until_ended(&self) {
        let end = Instant::now() + DEADLINE;
        let mut seen = self.seen();
        while !seen.ended {
            let left = end.saturating_duration_since(Instant::now());
            assert!(!left.is_zero(), "a process still holds the terminal");
            seen = self
                .seen
                .1
                .wait_timeout(seen, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
    }

    /// The terminal is as it was before: main screen, cursor, no mouse, no raw mode.
    #[track_caller]
    pub fn assert_restored(&self) {
        let seen = self.seen();
        let screen = seen.parser.screen();
        assert!(!screen.alternate_screen(), "still on the alternate screen");
        assert!(!screen.hide_cursor(), "the cursor is still hidden");
        assert!(!screen.bracketed_paste(), "bracketed paste is still on");
        assert_eq!(screen.mouse_protocol_mode(), vt100::MouseProtocolMode::None);
        if let Some(modes) = self.local_modes() {
            assert!(
                modes.contains(LocalModes::ICANON | LocalModes::ECHO),
                "still raw: {modes:?}"
            );
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if self.over {
            return;
        }

        // A failed test: the program is asked to end, and given the time to take its lab along.
        let Some(pid) = Pid::from_raw(self.pid.cast_signed()) else {
            return;
        };

        let _ = kill_process(pid, Signal::TERM);
        let _ = kill_process(pid, Signal::CONT);
        if self.exit.recv_timeout(Duration::from_secs(30)).is_err() {
            let _ = kill_process(pid, Signal::KILL);
            let _ = self.exit.recv_timeout(Duration::from_secs(5));
        }
    }
}

/// A shell with one job. When that stops it waits for a word, and then says `fg`; it ends as the job does.
const SHELL: &str = r#"set -m
"$@"
status=$?
while [ $status = 147 ] || [ $status = 148 ]; do
    while [ ! -e "$RESUME_FILE" ] && kill -0 %1 2>/dev/null; do sleep 0.05; done
    rm -f "$RESUME_FILE"
    fg %1 >/dev/null
    status=$?
done
exit $status"#;

/// The program that a shell has started, once it runs.
fn child_of(shell: u32) -> Option<u32> {
    let children = std::fs::read_to_string(format!("/proc/{shell}/task/{shell}/children")).ok()?;
    let program =
        |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim() == "replab");
    children
        .split_whitespace()
        .filter_map(|pid| pid.parse().ok())
        .find(program)
}

/// Reads the program's output until it exits.
fn read(from: Arc<Pty>, seen: Arc<(Mutex<TerminalState>, Condvar)>) {
    std::thread::spawn(move || {
        let mut bytes = [0; 16 * 1024];
        let mut unparsed = Vec::new();
        loop {
            // Linux says EIO when the last program has closed the terminal.
            let count = from.as_ref().read(&mut bytes).unwrap_or(0);
            let mut now = seen.0.lock().unwrap_or_else(PoisonError::into_inner);
            unparsed.extend_from_slice(&bytes[..count]);
            parse_whole_frames(&mut now.parser, &mut unparsed);
            if count == 0 {
                now.parser.process(&unparsed);
            }

            if now.reading == Reading::Ends {
                now.reading = Reading::Stopped;
                now = seen
                    .1
                    .wait_while(now, |now| now.reading == Reading::Stopped)
                    .unwrap_or_else(PoisonError::into_inner);
            }

            if count == 0 || now.closing {
                drop(from);
                now.ended = true;
                seen.1.notify_all();
                return;
            }

            seen.1.notify_all();
        }
    });
}

/// Parses the output, except for a frame that has arrived only in part: a test must not act on the new top of a screen
/// together with its old bottom. Each frame ends by hiding or showing the cursor.
fn parse_whole_frames(parser: &mut vt100::Parser<Clipboard>, unparsed: &mut Vec<u8>) {
    const HIDE_CURSOR: &[u8] = b"\x1b[?25l";
    const SHOW_CURSOR: &[u8] = b"\x1b[?25h";
    const LEAVE_ALTERNATE_SCREEN: &[u8] = b"\x1b[?1049l";

    let ends_frame = |bytes: &[u8]| {
        let ends = [HIDE_CURSOR, SHOW_CURSOR, LEAVE_ALTERNATE_SCREEN];
        ends.iter().any(|end| bytes.ends_with(end))
    };
    if let Some(end) = (0..=unparsed.len()).rfind(|end| ends_frame(&unparsed[..*end])) {
        parser.process(&unparsed[..end]);
        unparsed.drain(..end);
    }

    let is_drawing_frames = parser.screen().alternate_screen() && parser.screen().hide_cursor();
    if !is_drawing_frames {
        parser.process(unparsed);
        unparsed.clear();
    }
}

/// The number that follows a word on the screen: `acked   48,203`.
pub fn number_after(screen: &str, word: &str) -> Option<u64> {
    let rest = &screen[screen.find(word)? + word.len()..];
    let text: String = rest
        .trim_start_matches([' ', ':'])
        .chars()
        .take_while(|c| c.is_ascii_digit() || *c == ',')
        .collect();
    text.replace(',', "").parse().ok()
}

/// All LSNs on the screen.
pub fn lsns(screen: &str) -> Vec<u64> {
    let tokens = screen.split(|c: char| !(c.is_ascii_hexdigit() || c == '/'));
    let lsn = |token: &str| {
        let (high, low) = token.split_once('/')?;
        let part = |text: &str| u64::from_str_radix(text, 16).ok();
        (low.len() >= 5).then_some((part(high)? << 32) + part(low)?)
    };
    tokens.filter_map(lsn).collect()
}
