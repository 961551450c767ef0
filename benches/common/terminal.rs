//! A program in a pseudo-terminal.

use std::io::{Read as _, Write as _};
use std::process::Child;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use pty_process::Size;
use pty_process::blocking::{Command, Pty, open};
use replab_data::lock_ignoring_poison;
use rustix::process::{Pid, Signal, kill_process};

use super::Run;

/// Columns and rows.
pub const SIZE: (u16, u16) = (120, 30);
/// The shortest time between two frames of the lab's screen.
pub const FRAME_MS: f64 = 33.0;

/// Dropping it ends the program.
pub struct Terminal {
    program: Child,
    pty: Arc<Pty>,
    screen: Arc<(Mutex<vt100::Parser>, Condvar)>,
}

impl Terminal {
    pub fn start(command: Command) -> Run<Self> {
        let (pty, pts) = open().map_err(|why| why.to_string())?;
        pty.resize(Size::new(SIZE.1, SIZE.0)).map_err(|why| why.to_string())?;
        let program = command.env("TERM", "xterm-256color").spawn(pts);
        let terminal = Self {
            program: program.map_err(|why| why.to_string())?,
            pty: Arc::new(pty),
            screen: Arc::new((Mutex::new(vt100::Parser::new(SIZE.1, SIZE.0, 0)), Condvar::new())),
        };

        let pty = Arc::clone(&terminal.pty);
        let screen = Arc::clone(&terminal.screen);
        std::thread::spawn(move || {
            let mut bytes = [0; 16_384];
            while let Ok(count @ 1..) = (&*pty).read(&mut bytes) {
                lock_ignoring_poison(&screen.0).process(&bytes[..count]);
                screen.1.notify_all();
            }
        });
        Ok(terminal)
    }

    pub fn pid(&self) -> u32 {
        self.program.id()
    }

    pub fn send(&self, keys: &str) -> Run<()> {
        Ok((&*self.pty).write_all(keys.as_bytes())?)
    }

    pub fn text(&self) -> String {
        lock_ignoring_poison(&self.screen.0).screen().contents()
    }

    pub fn until_text(&self, text: &str) -> Run<()> {
        self.until(text, |screen| screen.contains(text))
    }

    pub fn until(&self, what: &str, is_shown: impl Fn(&str) -> bool) -> Run<()> {
        let (parser, changed) = &*self.screen;
        let is_missing = |parser: &mut vt100::Parser| !is_shown(&parser.screen().contents());
        match changed.wait_timeout_while(lock_ignoring_poison(parser), Duration::from_mins(1), is_missing) {
            Ok((_, wait)) if !wait.timed_out() => Ok(()),
            _ => Err(format!("the screen never showed {what}").into()),
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        _ = kill_process(Pid::from_child(&self.program), Signal::TERM);
        _ = self.program.wait();
    }
}

/// A person doesn't act in step with the frames.
pub fn think() {
    std::thread::sleep(Duration::from_millis(fastrand::u64(100..350)));
}
