//! A shell on a node, as all runtimes provide it: what is asked for, and the streams of one that runs. `shell.sh` sets
//! up its environment.

use replab_data::NodeName;
use replab_data::text::shell_quote;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{NodeFile, NodePath};

/// The script that starts every shell, in the node's private directory, which is the shell's home directory.
pub(super) const SCRIPT: &str = ".shell.sh";
/// The log of the node's server, in the same directory.
pub(super) const SERVER_LOG: &str = "server.log";
/// The read-only queries of the checklist. Each node has them as `~/checks.sql`.
pub const CHECKS_SQL: &str = include_str!("assets/checks.sql");
/// How many chunks may wait in each direction.
const CAPACITY: usize = 16;

/// What a shell runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShellSpec {
    /// The program and its arguments; if empty, a shell that reads commands.
    pub argv: Vec<String>,
    /// Variables besides the node's own.
    pub env: Vec<(String, String)>,
    /// The columns and rows of its terminal; None gives it pipes.
    pub terminal: Option<(u16, u16)>,
}

/// What is sent to a shell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShellInput {
    Stdin(#[serde(with = "as_base64")] Vec<u8>),
    /// The end of standard input; a terminal has none.
    End,
    /// The new columns and rows of its terminal.
    Resize(u16, u16),
}

/// What comes from a shell. Nothing follows `Exit` or `Lost`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShellOutput {
    Stdout(#[serde(with = "as_base64")] Vec<u8>),
    Stderr(#[serde(with = "as_base64")] Vec<u8>),
    /// Its exit code, or 128 plus the number of the signal that ended it.
    Exit(u8),
    /// Why it has ended without an exit code.
    Lost(String),
}

/// A shell that runs. Dropping it hangs up, as closing a terminal does.
#[derive(Debug)]
pub struct Shell {
    pub input: mpsc::Sender<ShellInput>,
    pub output: mpsc::Receiver<ShellOutput>,
}

impl Shell {
    /// A shell, and the runtime's ends of its streams.
    pub(super) fn new() -> (Self, mpsc::Receiver<ShellInput>, mpsc::Sender<ShellOutput>) {
        let (input, inputs) = mpsc::channel(CAPACITY);
        let (outputs, output) = mpsc::channel(CAPACITY);
        (Self { input, output }, inputs, outputs)
    }

    /// Waits for the shell's end, and returns its exit code or why it has none. `tail` gets the last `max_bytes` of its
    /// output, even if this is cancelled.
    pub async fn read_until_exit(&mut self, tail: &mut Vec<u8>, max_bytes: usize) -> Result<u8, String> {
        loop {
            match self.output.recv().await {
                Some(ShellOutput::Stdout(bytes) | ShellOutput::Stderr(bytes)) => {
                    tail.extend(bytes);
                    tail.drain(..tail.len().saturating_sub(max_bytes));
                }
                Some(ShellOutput::Exit(code)) => return Ok(code),
                Some(ShellOutput::Lost(why)) => return Err(why),
                None => return Err("the shell has ended".to_owned()),
            }
        }
    }
}

/// A node's directories and address, as its own programs see them.
pub(super) struct ShellEnvironment<'a> {
    pub node: &'a NodeName,
    pub data: &'a str,
    pub private: &'a str,
    pub store: &'a str,
    pub port: u16,
    /// The value of `listen_addresses`.
    pub listen: &'a str,
    /// The value of `unix_socket_directories`.
    pub sockets: &'a str,
    /// The value of `PGHOST`.
    pub host: &'a str,
}

impl ShellEnvironment<'_> {
    /// `shell.sh` for this node. `path` is put before `PATH`, as a word of `sh`: the directory of PostgreSQL's
    /// programs.
    pub(crate) fn script_file(&self, path: &str) -> NodeFile {
        let private = shell_quote(self.private);
        let script = include_str!("shell.sh");
        private_file(
            SCRIPT,
            format!("#!/bin/sh\nprivate={private}\nprograms={path}\n{script}"),
        )
    }

    /// The variables that the script reads each time, because the port may change.
    pub(crate) fn variables_file(&self) -> NodeFile {
        let Self {
            node,
            data,
            store,
            port,
            listen,
            sockets,
            host,
            ..
        } = *self;
        let data = shell_quote(data);
        let store = shell_quote(store);
        let listen = shell_quote(listen);
        let sockets = shell_quote(sockets);
        let host = shell_quote(host);

        let text = format!(
            "node={node}\ndata={data}\nstore={store}\nport={port}\nlisten={listen}\nsockets={sockets}\nhost={host}\n"
        );
        private_file(".shell.env", text)
    }
}

pub(super) fn checks_file() -> NodeFile {
    private_file("checks.sql", CHECKS_SQL.to_owned())
}

pub(super) fn psqlrc_file() -> NodeFile {
    private_file(".lab.psqlrc", include_str!("psqlrc").to_owned())
}

fn private_file(name: &str, text: String) -> NodeFile {
    NodeFile {
        path: NodePath::Private(name.to_owned()),
        text,
    }
}

mod as_base64 {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        STANDARD
            .decode(String::deserialize(from)?)
            .map_err(serde::de::Error::custom)
    }
}
