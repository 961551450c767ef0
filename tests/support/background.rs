//! A headless lab running in the background until it is signalled.

#![allow(dead_code, reason = "each test program uses another part")]

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::env::TestEnv;
use super::phrases;

/// Terminated and awaited on drop.
pub struct BackgroundLab {
    child: Child,
    /// The lab's id.
    pub lab: String,
}

impl BackgroundLab {
    /// `replab up --headless` with these options, once its nodes are up.
    pub fn start(env: &TestEnv, options: &[&str]) -> Self {
        Self::spawn(env, &mut env.replab(&[&["up", "--headless"], options].concat()))
    }

    /// The same for a command that becomes `replab up --headless`.
    pub fn spawn(env: &TestEnv, command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        while !line.contains(phrases::NODES_UP) {
            line.clear();
            assert!(
                lines.read_line(&mut line).unwrap() > 0,
                "the background lab did not start"
            );
        }

        // Drain the remaining output until it exits.
        std::thread::spawn(move || drop(lines.read_to_end(&mut Vec::new())));
        let lab = env.labs_of(child.id()).into_iter().next().expect("a lab");
        Self { child, lab }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The lab's socket.
    pub fn socket(&self, env: &TestEnv) -> PathBuf {
        env.path().join("state/replab/run").join(format!("{}.sock", self.lab))
    }

    /// Whether it still runs.
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|status| status.is_none())
    }

    /// Its exit code after this signal; None if the signal killed it.
    pub fn terminate(&mut self, signal: Signal) -> Option<i32> {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
        self.child.wait().unwrap().code()
    }
}

impl Drop for BackgroundLab {
    fn drop(&mut self) {
        if self.is_running() {
            self.terminate(Signal::TERM);
        }
    }
}
