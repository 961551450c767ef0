//! This machine's engine, made to look like one in a virtual machine: see `tests/engines/vm`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

use replab_runtime::docker::Engine;
use replab_runtime::install::find_in_path;

use super::env::{TestEnv, block_on};
use super::skip::require;

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/engines/vm");

/// It ends when it is dropped, or when the test's process ends.
pub struct VmEngine {
    proxy: Child,
    /// The value for `DOCKER_HOST`.
    pub host: String,
}

impl VmEngine {
    /// Imitates one of the machines in `tests/engines/vm/machines.py`. Returns None after skipping the test.
    pub fn start(env: &TestEnv, machine: &str) -> Option<Self> {
        if !require(find_in_path("python3").is_some(), "needs python3") {
            return None;
        }

        let engine = block_on(Engine::connect()).unwrap();
        let socket = env.path().join("vm.sock");
        let mut command = Command::new("python3");
        command.args(["-B", PROGRAM, machine]).arg(engine.socket()).arg(&socket);
        let mut proxy = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

        let mut line = String::new();
        BufReader::new(proxy.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let host = format!("unix://{}", socket.display());
        let engine = Self { proxy, host };
        assert_eq!(line, "ready\n");
        Some(engine)
    }

    /// Starts a machine that is stopped or paused, as its user would.
    pub fn switch_on(&mut self) {
        writeln!(self.proxy.stdin.as_mut().unwrap()).unwrap();
    }
}

impl Drop for VmEngine {
    fn drop(&mut self) {
        // This closes its standard input first.
        self.proxy.wait().unwrap();
    }
}
