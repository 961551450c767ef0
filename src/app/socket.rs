//! The lab's control socket, a private Unix socket for `replab do`, `replab notes` and others. JSON lines; each side's
//! first line has the version. Only this user and root are served. Bad requests are refused before the lab sees them;
//! valid ones become messages like any other.

mod address;
pub(super) mod consent;
mod directory;
mod shell;

use std::collections::btree_map::{BTreeMap, Entry};
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use replab_cluster::Shared;
use replab_cluster::command::Command;
use replab_cluster::journal::Actor;
use replab_cluster::work::trace_report::TraceReport;
use replab_cluster::work::verdict::Verdict;
use replab_control::diagnosis::status::ClusterStatus;
use replab_data::{OpId, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::playback::Playback;
use replab_runtime::{Shell, ShellOutput, owner};
use replab_ui::class::notes::Notes;
use replab_ui::input::keys::{self, KeyInput};
use replab_ui::panels::terminal::Program;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::app::{files, print};

pub(super) use address::ShortPath;
pub(super) use directory::{KIND, list_reachable_labs, list_socket_leftovers, remove_stale_socket};
pub(super) use shell::{ShellRequest, open_requested_shell};

/// The version of the protocol.
pub(super) const VERSION: u64 = 1;
/// The request for the state of all nodes, in the place of a command.
pub(super) const STATUS: &str = "status";
const EXTENSION: &str = "sock";
/// Extension of the file next to a socket with the password for client applications.
const PASSFILE_EXTENSION: &str = "pass";
/// Extension of the file next to a socket that names the lab's owner.
const OWNER_EXTENSION: &str = "owner";
const MAX_REQUEST_BYTES: u64 = 64 << 10;
/// Time for a client to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a client to read a line.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CLIENTS: usize = 16;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The first line of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SocketRequest {
    pub replab_socket: u64,
    /// The client's version of replab.
    pub replab: String,
    #[serde(rename = "ask")]
    pub body: RequestBody,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RequestBody {
    /// A command as typed at the prompt, or a lesson control like `next`. Answered by one [`SocketResponse::Done`] when
    /// it finishes.
    Do(String),
    /// The presenter's notes, now and after each change.
    Notes,
    /// Presses a key at the lab's screen, named as in docs/reference/keys.md.
    Press(String),
    /// Pastes text into the window or the psql that is open on the lab's screen.
    Paste(String),
    /// A shell on a node. After a successful [`SocketResponse::Done`] its streams follow.
    Shell(ShellRequest),
}

/// The lab's first line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Greeting {
    replab_socket: u64,
    /// The lab's version of replab.
    pub replab: String,
    pub lab: String,
    /// When the lab started, in RFC 3339; timestamps are relative to it.
    #[serde(rename = "began")]
    pub started: String,
    /// What the lab is running: "lesson 08", "a sandbox of 3 nodes".
    #[serde(default)]
    #[serde(rename = "plays")]
    pub description: String,
}

/// Each subsequent line from the lab.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(
    clippy::large_enum_variant,
    reason = "each is written or read at once, and none is kept"
)]
pub(super) enum SocketResponse {
    /// The request finished, successfully or not.
    Done(Reply),
    /// The request was refused, and why.
    Refused(String),
    /// The current notes; None while no lesson is playing.
    Notes(Option<Notes>),
    /// The output or the end of a shell.
    Shell(ShellOutput),
}

/// The result of a command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Reply {
    pub ok: bool,
    /// Why it was refused or failed, if so.
    pub error: Option<String>,
    /// The journal since the command started.
    pub journal: Vec<String>,
    /// The result of SQL: the names of the columns, then the rows.
    pub rows: Vec<Vec<String>>,
    /// The result of `trace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<Box<TraceReport>>,
    /// The answer to `status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<ClusterStatus>,
}

impl Reply {
    /// A success with no output.
    pub(crate) fn empty_success() -> Self {
        Self {
            ok: true,
            ..Self::default()
        }
    }

    pub(crate) fn failed(why: impl Into<String>) -> Self {
        Self {
            error: Some(why.into()),
            ..Self::default()
        }
    }
}

/// Converts a message for the journal, or an error.
impl From<Result<String, String>> for Reply {
    fn from(result: Result<String, String>) -> Self {
        match result {
            Ok(message) => Self {
                journal: vec![message],
                ..Self::empty_success()
            },
            Err(why) => Self::failed(why),
        }
    }
}

/// What a client's request asks the lab to do.
#[derive(Clone, Debug)]
pub(super) enum SocketAction {
    Command(Command),
    /// Moves the lesson forward or back.
    Play(Playback),
    /// Answers with the choice that has this index in the lesson's file. A drill's screen shows another order.
    Answer(usize),
    /// The servers' addresses, for client applications.
    Env,
    /// The state of all nodes.
    Status,
    /// Writes the cluster as plain files into this directory.
    Eject(PathBuf),
    /// A key or a pasted text for the lab's screen.
    Press(KeyInput),
    /// Lets browsers see the lab at this address.
    Share(String),
    /// Lets shells run in a stranger's lesson.
    AllowShell,
    /// Opens a shell, and hands it to the task that serves the client.
    Shell(ShellRequest, mpsc::Sender<Shell>),
}

impl SocketAction {
    /// Whether it runs a program that could log in as a superuser. The psql of `i` never does in a stranger's lesson.
    pub(super) fn runs_shell(&self) -> bool {
        match self {
            Self::Command(command) => command.shell_script().is_some(),
            Self::Shell(request, _) => request.pane != Some(Program::Psql),
            _ => false,
        }
    }
}

impl FromStr for SocketAction {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim() == "env" {
            return Ok(Self::Env);
        }
        if text.trim() == consent::ALLOW_SHELL {
            return Ok(Self::AllowShell);
        }
        if text.trim() == STATUS {
            return Ok(Self::Status);
        }
        if let Some(dir) = keys::parse_eject_directory(text) {
            return Ok(Self::Eject(dir.into()));
        }
        if let Some(address) = keys::parse_share_argument(text) {
            return Ok(Self::Share(address.to_owned()));
        }

        let not_a_command = match text.parse::<Command>() {
            Ok(command) => return Ok(Self::Command(command)),
            Err(why) => why,
        };
        match text.parse::<Playback>() {
            Ok(Playback::Answer(index)) if text.trim_start().starts_with("answer") => Ok(Self::Answer(index)),
            Ok(control) => Ok(Self::Play(control)),
            Err(_) => Err(not_a_command.to_string()),
        }
    }
}

/// A request that waits for its answer.
#[derive(Debug)]
pub(super) struct PendingRequest {
    pub action: SocketAction,
    reply: oneshot::Sender<Reply>,
}

impl PendingRequest {
    pub(super) fn answer(self, reply: Reply) {
        // The client may have gone.
        let _ = self.reply.send(reply);
    }
}

#[derive(Debug)]
struct PendingCommand {
    request: PendingRequest,
    command: Command,
    /// Its operations; None until the model has answered.
    ops: Option<Vec<OpId>>,
    /// The number of journal entries before it.
    entries_before: usize,
}

/// The lab's side: accepts requests, and answers when their commands are done. Dropping it removes the socket.
#[derive(Debug)]
pub(super) struct CommandSocket {
    path: PathBuf,
    requests: mpsc::Receiver<PendingRequest>,
    waiting: BTreeMap<u64, PendingCommand>,
    next_number: u64,
    notes: watch::Sender<Option<Notes>>,
    stop: CancellationToken,
}

/// What the tasks that serve clients share.
#[derive(Clone, Debug)]
struct SocketService {
    greeting: Arc<str>,
    requests: mpsc::Sender<PendingRequest>,
    notes: watch::Receiver<Option<Notes>>,
    stop: CancellationToken,
}

impl CommandSocket {
    /// Opens the socket of a lab of this `age`. Must be called inside a tokio runtime.
    pub(super) fn open(dir: &Path, lab: &str, age: Stamp, description: String) -> io::Result<Self> {
        create_private_dir(dir)?;
        let path = dir.join(format!("{lab}.{EXTENSION}"));
        let listener = UnixListener::bind(&ShortPath::to(&path)?.path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        fs::write(
            path.with_extension(OWNER_EXTENSION),
            json_line(&owner::this_process_as_owner(lab)),
        )?;

        let started = jiff::Timestamp::now() - jiff::SignedDuration::from_micros(age.0.cast_signed());
        let replab = env!("CARGO_PKG_VERSION").to_owned();
        let greeting = Greeting {
            replab_socket: VERSION,
            replab,
            lab: lab.to_owned(),
            started: started.to_string(),
            description,
        };
        let greeting = json_line(&greeting).into();

        let (requests_tx, requests) = mpsc::channel(MAX_CLIENTS);
        let (notes, notes_rx) = watch::channel(None);
        let stop = CancellationToken::new();
        let service = SocketService {
            greeting,
            requests: requests_tx,
            notes: notes_rx,
            stop: stop.clone(),
        };
        tokio::spawn(accept_clients(listener, service));

        Ok(Self {
            path,
            requests,
            waiting: BTreeMap::new(),
            next_number: 0,
            notes,
            stop,
        })
    }

    /// Writes the password file for client applications, readable by this user only. It is removed with the socket.
    pub(super) fn write_passfile(&self, text: &str) -> io::Result<PathBuf> {
        let path = self.path.with_extension(PASSFILE_EXTENSION);
        // Don't truncate an unchanged file: a program may be reading it.
        if fs::read_to_string(&path).is_ok_and(|existing| existing == text) {
            return Ok(path);
        }

        fs::write(&path, "")?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        fs::write(&path, text)?;
        Ok(path)
    }

    pub(super) async fn next_request(&mut self) -> Option<PendingRequest> {
        self.requests.recv().await
    }

    /// Registers a command that the model is about to get. Returns its number.
    pub(super) fn register_pending_command(&mut self, command: Command, request: PendingRequest, lab: &Shared) -> u64 {
        let number = self.next_number;
        self.next_number += 1;

        let pending = PendingCommand {
            request,
            command,
            ops: None,
            entries_before: lab.journal.total_entries_written(),
        };
        self.waiting.insert(number, pending);
        number
    }

    /// The model accepted the command as these operations, or refused it.
    pub(super) fn record_command_admission(&mut self, number: u64, answer: Result<Vec<OpId>, String>) {
        let Entry::Occupied(mut waiting) = self.waiting.entry(number) else {
            return;
        };
        match answer {
            Ok(ops) => waiting.get_mut().ops = Some(ops),
            Err(why) => waiting.remove().request.answer(Reply::failed(why)),
        }
    }

    /// Answers the clients whose commands have finished.
    pub(super) fn reply_to_finished_commands(&mut self, lab: &Lab) {
        let is_finished = |waiting: &PendingCommand| match &waiting.ops {
            Some(ops) => ops.iter().all(|id| !lab.shared.ops.contains_key(id)),
            None => false,
        };
        for (_, waiting) in self.waiting.extract_if(.., |_, waiting| is_finished(waiting)) {
            let reply = build_command_reply(lab, &waiting);
            waiting.request.answer(reply);
        }
    }

    /// Sends the notes to the clients that follow them, if they have changed.
    pub(super) fn send_presenter_notes(&self, notes: Option<Notes>) {
        self.notes.send_if_modified(|sent| {
            let has_changed = *sent != notes;
            *sent = notes;
            has_changed
        });
    }
}

impl Drop for CommandSocket {
    fn drop(&mut self) {
        self.stop.cancel();
        let _ = directory::remove_socket_and_its_files(&self.path);
    }
}

fn build_command_reply(lab: &Lab, waiting: &PendingCommand) -> Reply {
    let ops = waiting.ops.as_deref().unwrap_or_default();
    let entries = lab
        .shared
        .journal
        .entries_since(waiting.entries_before)
        .filter(|entry| matches!(entry.actor, Actor::Lab | Actor::Patroni | Actor::External));
    let journal = entries
        .map(|entry| print::journal_line(entry).trim_end().to_owned())
        .collect();

    let answers: Vec<_> = ops.iter().filter_map(|id| lab.shared.sql_results.get(id)).collect();
    let op_error = ops
        .iter()
        .find_map(|id| lab.shared.finished_ops.get(id).cloned().flatten());
    let sql_error = answers
        .iter()
        .find_map(|answer| Some((answer.error.as_ref()?, answer.error_suffix())))
        .map(|((state, text), details)| format!("SQLSTATE {state}: {text}{details}"));
    let error = op_error
        .or(sql_error)
        .or_else(|| lab.iter().find_map(|group| verification_error(group, &waiting.command)));

    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "NULL".to_owned());
    let mut rows = Vec::new();
    for answer in answers.into_iter().filter(|answer| !answer.columns.is_empty()) {
        rows.push(answer.columns.clone());
        rows.extend(answer.rows.iter().map(|row| row.iter().map(text).collect()));
    }

    let (_, command) = waiting.command.split_group();
    let is_trace = error.is_none() && command.facts().traces;
    let trace = match lab.shared.traces.last() {
        Some(trace) if is_trace => Some(Box::new(TraceReport::of(trace, lab.shared.now))),
        _ => None,
    };

    Reply {
        ok: error.is_none(),
        journal,
        rows,
        error,
        trace,
        status: None,
    }
}

/// The error of a `verify` command that found a violated durability guarantee, or has no verdict. None for any other
/// command.
fn verification_error(model: LabModel, command: &Command) -> Option<String> {
    if *command != Command::VERIFY {
        return None;
    }

    match &model.verification.as_ref()?.verdict {
        Verdict::Broken(findings) => Some(format!("a durability guarantee was violated: {}", findings.join("; "))),
        Verdict::Unknown(why) => Some(format!("there is no verdict: {why}")),
        Verdict::Sound => None,
    }
}

fn create_private_dir(dir: &Path) -> io::Result<()> {
    // Only this directory is private: the servers' users need access to others in the state directory.
    fs::create_dir_all(dir.parent().unwrap_or(dir))?;
    files::ignore_error_kind(io::ErrorKind::AlreadyExists, DirBuilder::new().mode(0o700).create(dir))?;
    let meta = fs::symlink_metadata(dir)?;
    if !meta.is_dir() || meta.uid() != geteuid().as_raw() {
        return Err(io::Error::other(format!(
            "{} is not a directory owned by this user",
            dir.display()
        )));
    }

    fs::set_permissions(dir, Permissions::from_mode(0o700))
}

/// A value as one line of JSON.
pub(super) fn json_line(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default() + "\n"
}

async fn accept_clients(listener: UnixListener, service: SocketService) {
    let permits = Arc::new(Semaphore::new(MAX_CLIENTS));
    while let Some(client) = service.stop.run_until_cancelled(listener.accept()).await {
        // With no file descriptors left or too many clients, the client may try again, and this loop must not spin.
        let Ok((stream, _)) = client else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            drop(stream);
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };

        let service = service.clone();
        tokio::spawn(async move {
            let stop = service.stop.clone();
            if let Some(Err(error)) = stop.run_until_cancelled(serve_client(stream, service)).await {
                tracing::debug!(%error, "socket client failed");
            }
            drop(permit);
        });
    }
}

async fn serve_client(stream: UnixStream, mut service: SocketService) -> io::Result<()> {
    let uid = stream.peer_cred()?.uid();
    if uid != geteuid().as_raw() && uid != 0 {
        return Ok(());
    }

    let (input, mut out) = stream.into_split();
    let mut first_line = Vec::new();
    let mut input = BufReader::new(input.take(MAX_REQUEST_BYTES));
    timeout(REQUEST_TIMEOUT, input.read_until(b'\n', &mut first_line)).await??;
    if first_line.is_empty() {
        return Ok(());
    }

    write_with_timeout(&mut out, &service.greeting).await?;
    let (opened, mut shells) = mpsc::channel(1);
    let action = match parse_request(&first_line) {
        Ok(RequestBody::Shell(request)) => Ok(SocketAction::Shell(request, opened)),
        Ok(RequestBody::Notes) => return stream_notes(&mut out, &mut service.notes).await,
        Ok(RequestBody::Do(text)) => text.parse(),
        Ok(RequestBody::Paste(text)) => Ok(SocketAction::Press(KeyInput::Paste(text))),
        Ok(RequestBody::Press(key)) => key.parse().map(KeyInput::Key).map(SocketAction::Press),
        Err(why) => Err(why),
    };

    let action = match action {
        Ok(action) => action,
        Err(why) => return write_with_timeout(&mut out, &json_line(&SocketResponse::Refused(why))).await,
    };

    // If the lab has ended, the closed connection notifies the client.
    let (reply, answer) = oneshot::channel();
    if service.requests.send(PendingRequest { action, reply }).await.is_err() {
        return Ok(());
    }
    let Ok(reply) = answer.await else {
        return Ok(());
    };

    write_with_timeout(&mut out, &json_line(&SocketResponse::Done(reply))).await?;
    if let Ok(shell) = shells.try_recv() {
        input.get_mut().set_limit(u64::MAX);
        // In its own task, so that open shells don't count as clients.
        let relay = shell::relay_shell(shell, input, out);
        tokio::spawn(service.stop.run_until_cancelled_owned(relay));
    }
    Ok(())
}

fn parse_request(first_line: &[u8]) -> Result<RequestBody, String> {
    if first_line.len() as u64 == MAX_REQUEST_BYTES && !first_line.ends_with(b"\n") {
        return Err(format!(
            "the request is too long: the limit is {} KiB",
            MAX_REQUEST_BYTES >> 10
        ));
    }

    let request = parse_versioned_line(first_line, "not a replab request")?;
    let request: SocketRequest =
        serde_json::from_value(request).map_err(|why| format!("unsupported request: {why}"))?;
    Ok(request.body)
}

/// Parses either side's first line, if it has this protocol version. `missing_version_error` is the error for a line
/// without a version.
pub(super) fn parse_versioned_line(first_line: &[u8], missing_version_error: &str) -> Result<Value, String> {
    let value: Value = serde_json::from_slice(first_line).map_err(|_| missing_version_error)?;
    match value["replab_socket"].as_u64().ok_or(missing_version_error)? {
        VERSION => Ok(value),
        other => Err(format!(
            "socket protocol version {other} is not supported, only {VERSION}: use the replab that opened the lab"
        )),
    }
}

async fn stream_notes(out: &mut OwnedWriteHalf, notes: &mut watch::Receiver<Option<Notes>>) -> io::Result<()> {
    notes.mark_changed();
    while notes.changed().await.is_ok() {
        let latest = notes.borrow_and_update().clone();
        write_with_timeout(out, &json_line(&SocketResponse::Notes(latest))).await?;
    }
    Ok(())
}

async fn write_with_timeout(out: &mut OwnedWriteHalf, text: &str) -> io::Result<()> {
    timeout(SEND_TIMEOUT, out.write_all(text.as_bytes())).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_current_protocol_version_is_accepted() {
        let request = |version: u64, ask| SocketRequest {
            replab_socket: version,
            replab: "9.9".into(),
            body: ask,
        };
        let parse = |request: &SocketRequest| parse_request(json_line(request).as_bytes());
        assert_eq!(parse(&request(VERSION, RequestBody::Notes)), Ok(RequestBody::Notes));
        assert_eq!(
            parse(&request(VERSION, RequestBody::Do("kill p".into()))),
            Ok(RequestBody::Do("kill p".into()))
        );
        assert!(
            parse(&request(2, RequestBody::Notes))
                .unwrap_err()
                .contains("use the replab that opened the lab")
        );

        for garbage in [
            &b"\xff\xfe\n"[..],
            b"{}\n",
            b"[1,2]\n",
            b"{\"replab_socket\":\"1\"}\n",
            b"GET / HTTP/1.1\r\n",
            b"\0",
        ] {
            assert!(
                parse_request(garbage).unwrap_err().contains("not a replab request"),
                "{garbage:?}"
            );
        }

        assert!(
            parse_request(&vec![b'x'; MAX_REQUEST_BYTES as usize])
                .unwrap_err()
                .contains("64 KiB")
        );
        let odd = b"{\"replab_socket\":1,\"replab\":\"1\",\"ask\":{\"sing\":1}}\n";
        assert!(parse_request(odd).unwrap_err().contains("unsupported request"));
    }
}
