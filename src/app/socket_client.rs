//! The client side of a running lab's socket, for `replab do`, `replab notes` and client applications.

use std::path::Path;
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail};
use replab_data::escape_control_chars;
use replab_runtime::{ShellInput, ShellOutput};
use replab_ui::class::notes::Notes;
use rustix::process::{Pid, test_kill_process};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines, Take};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::app::paths;
use crate::app::socket::{self, Greeting, Reply, RequestBody, ShellRequest, SocketRequest, SocketResponse, VERSION};
use crate::cli::UsageError;

/// Names the lab of a client that has no `--lab`. `replab testdb` sets it for its command.
pub(super) const LAB_VARIABLE: &str = "REPLAB_LAB";
/// Time for a lab's first line: a running lab responds immediately.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// No lab sends more bytes than this, however long the connection lasts.
const MAX_RECEIVED_BYTES: u64 = 1 << 30;

/// A connection to a running lab.
#[derive(Debug)]
pub(super) struct LabConnection {
    pub lab: String,
    description: String,
    started: jiff::Timestamp,
    /// The lab's replab; None if the system doesn't name it.
    process: Option<Pid>,
    lines: Lines<BufReader<Take<OwnedReadHalf>>>,
    /// Held open: dropping it would shut down the sending half of the connection.
    out: Option<OwnedWriteHalf>,
}

impl LabConnection {
    /// Connects to the named lab, else to the only one; for notes, to the only one that plays a lesson.
    pub(super) async fn open(lab_id: Option<&str>, body: RequestBody) -> Result<Self> {
        let inherited = std::env::var(LAB_VARIABLE).ok().filter(|lab| !lab.is_empty());
        let lab_id = lab_id.or(inherited.as_deref());
        let running = socket::list_reachable_labs(&paths::sockets_dir()?);

        // With several labs to choose from, each is asked what it runs.
        let must_choose = lab_id.is_none() && running.len() > 1;
        let mut labs = Vec::new();
        for (lab, path) in running {
            let mut description = String::new();
            if must_choose && let Ok(connection) = Self::connect(&lab, &path, RequestBody::Notes).await {
                description = escape_control_chars(&connection.description);
            }
            labs.push((lab, path, description));
        }

        let (lab, path) = choose_lab(lab_id, body == RequestBody::Notes, labs)?;
        Self::connect(&lab, &path, body).await
    }

    /// Connects to the notes of the lab that continues this one, which ended at `ended`. That is the next lab of the
    /// same replab, or after its exit the only lab that has started since. Others in this account may be students' labs.
    pub(super) async fn open_next_notes(&self, ended: jiff::Timestamp) -> Result<Self> {
        let is_replab_running = self.process.is_some_and(|pid| test_kill_process(pid).is_ok());
        let mut candidates = Vec::new();
        for (lab, path) in socket::list_reachable_labs(&paths::sockets_dir()?) {
            let Ok(next) = Self::connect(&lab, &path, RequestBody::Notes).await else {
                continue;
            };

            let is_next = if is_replab_running {
                next.process == self.process
            } else {
                next.started >= ended
            };
            if is_next {
                let description = escape_control_chars(&next.description);
                candidates.push((lab, next, description));
            }
        }

        if candidates.is_empty() {
            bail!("lab {} has ended", escape_control_chars(&self.lab));
        }
        let (_, next) = choose_lab(None, true, candidates)?;
        Ok(next)
    }

    async fn connect(lab: &str, path: &Path, body: RequestBody) -> Result<Self> {
        let stream = UnixStream::connect(&socket::ShortPath::to(path)?.path)
            .await
            .wrap_err_with(|| format!("can't reach lab {lab}"))?;
        let process = stream.peer_cred().ok().and_then(|peer| Pid::from_raw(peer.pid()?));
        let (input, mut out) = stream.into_split();
        let request = SocketRequest {
            replab_socket: VERSION,
            replab: env!("CARGO_PKG_VERSION").to_owned(),
            body,
        };
        out.write_all(socket::json_line(&request).as_bytes())
            .await
            .wrap_err_with(|| format!("can't send a request to lab {lab}"))?;

        let mut lines = BufReader::new(input.take(MAX_RECEIVED_BYTES)).lines();
        let first = timeout(GREETING_TIMEOUT, lines.next_line())
            .await
            .wrap_err_with(|| format!("lab {lab} isn't responding"))?;
        let first = first
            .wrap_err_with(|| format!("lab {lab} isn't responding"))?
            .unwrap_or_default();

        let greeting = parse_greeting(&first).map_err(|why| UsageError(format!("lab {lab}: {why}")))?;
        let started = greeting.started.parse().wrap_err("invalid start time from the lab")?;
        Ok(Self {
            lab: greeting.lab,
            description: greeting.description,
            started,
            process,
            lines,
            out: Some(out),
        })
    }

    /// None when the lab has ended.
    async fn next_response(&mut self) -> Option<SocketResponse> {
        loop {
            let text = self.lines.next_line().await.ok().flatten()?;
            // Skip a message that only a later version knows.
            if let Ok(response) = serde_json::from_str(&text) {
                return Some(response);
            }
        }
    }

    /// The next notes; `Some(None)` while no lesson is playing, and None when the lab has ended.
    pub(super) async fn next_presenter_notes(&mut self) -> Option<Option<Notes>> {
        loop {
            if let SocketResponse::Notes(notes) = self.next_response().await? {
                return Some(notes);
            }
        }
    }

    /// The lab's age in microseconds.
    pub(super) fn lab_age_us(&self) -> u64 {
        u64::try_from(jiff::Timestamp::now().duration_since(self.started).as_micros()).unwrap_or(0)
    }
}

/// A shell that a running lab has started. Dropping it hangs up.
#[derive(Debug)]
pub(super) struct ShellConnection {
    pub connection: LabConnection,
    /// The lines to show before its output.
    pub banner: Vec<String>,
    pub input: mpsc::Sender<ShellInput>,
}

impl ShellConnection {
    /// Its next output; [`ShellOutput::Lost`] when the lab has ended.
    pub(super) async fn next_output(&mut self) -> ShellOutput {
        // A shell's output has no limit.
        self.connection.lines.get_mut().get_mut().set_limit(MAX_RECEIVED_BYTES);
        match self.connection.next_response().await {
            Some(SocketResponse::Shell(output)) => output,
            _ => ShellOutput::Lost(format!("lab {} has ended", self.connection.lab)),
        }
    }
}

/// Asks a lab for a shell. A refusal is a [`UsageError`].
pub(super) async fn open_shell(lab: Option<&str>, request: ShellRequest) -> Result<ShellConnection> {
    let mut connection = LabConnection::open(lab, RequestBody::Shell(request)).await?;
    let (banner, mut out) = match (connection.next_response().await, connection.out.take()) {
        (Some(SocketResponse::Done(Reply { error: Some(why), .. }) | SocketResponse::Refused(why)), _) => {
            bail!(UsageError(escape_control_chars(&why)));
        }
        (Some(SocketResponse::Done(reply)), Some(out)) => (reply.journal, out),
        _ => bail!(UsageError(format!("lab {} ended before it answered", connection.lab))),
    };

    let (input, mut inputs) = mpsc::channel::<ShellInput>(16);
    tokio::spawn(async move {
        while let Some(next) = inputs.recv().await {
            if out.write_all(socket::json_line(&next).as_bytes()).await.is_err() {
                break;
            }
        }
    });

    Ok(ShellConnection {
        connection,
        banner,
        input,
    })
}

/// Chooses among the running labs, each given as its id, its socket and its description. Returns the id and the socket.
fn choose_lab<T>(
    wanted: Option<&str>,
    for_presenter_notes: bool,
    mut running: Vec<(String, T, String)>,
) -> Result<(String, T), UsageError> {
    if running.is_empty() {
        return Err(UsageError(
            "no lab of yours is running; open one first: replab up".to_owned(),
        ));
    }

    let describe = |(lab, _, description): &(String, T, String)| match description.as_str() {
        "" => lab.clone(),
        description => format!("{lab} ({description})"),
    };
    let all = running.iter().map(describe).collect::<Vec<_>>().join(", ");
    let lessons: Vec<usize> = running
        .iter()
        .enumerate()
        .filter(|(_, (.., description))| description.starts_with("lesson"))
        .map(|(index, _)| index)
        .collect();

    let chosen = if let Some(wanted) = wanted {
        let Some(index) = running.iter().position(|(lab, ..)| lab == wanted) else {
            return Err(UsageError(format!(
                "no lab {} is running; running labs: {all}",
                escape_control_chars(wanted)
            )));
        };
        index
    } else if running.len() == 1 {
        0
    } else if for_presenter_notes && lessons.len() == 1 {
        lessons[0]
    } else {
        return Err(UsageError(format!(
            "several labs are running: {all}; choose one: --lab ID. Press ? on a lab's screen to see its ID"
        )));
    };

    let (lab, path, _) = running.swap_remove(chosen);
    Ok((lab, path))
}

fn parse_greeting(first_line: &str) -> Result<Greeting, String> {
    let greeting = socket::parse_versioned_line(first_line.as_bytes(), "unrecognised response")?;
    serde_json::from_value(greeting).map_err(|why| why.to_string())
}

/// Controls a lab's lesson, or presses a key at its screen. A refusal isn't reported: the notes just stay as they are.
pub(super) async fn send_request_ignoring_reply(lab: &str, body: RequestBody) {
    if let Ok(mut connection) = LabConnection::open(Some(lab), body).await {
        let _ = connection.next_response().await;
    }
}

/// The lab ended before it answered a command.
#[derive(Debug, thiserror::Error)]
#[error("lab {lab} ended before it answered")]
pub(super) struct LabEnded {
    pub lab: String,
}

/// Sends a command to a lab and returns its answer. A refusal is a [`UsageError`].
pub(super) async fn send_command_unless_lab_ends(
    lab: Option<&str>,
    command_text: String,
) -> Result<Result<Reply, LabEnded>> {
    let mut connection = LabConnection::open(lab, RequestBody::Do(command_text)).await?;
    match connection.next_response().await {
        Some(SocketResponse::Done(reply)) => Ok(Ok(reply)),
        Some(SocketResponse::Refused(why)) => bail!(UsageError(escape_control_chars(&why))),
        Some(SocketResponse::Notes(_) | SocketResponse::Shell(_)) | None => Ok(Err(LabEnded { lab: connection.lab })),
    }
}

/// Like [`send_command_unless_lab_ends`], but a lab that ends first is a [`UsageError`] too.
pub(super) async fn send_command(lab: Option<&str>, command_text: String) -> Result<Reply> {
    match send_command_unless_lab_ends(lab, command_text).await? {
        Ok(reply) => Ok(reply),
        Err(ended) => bail!(UsageError(ended.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intended_lab_is_chosen() {
        let labs = |ids: &[&str]| {
            let lab = |id: &&str| {
                id.split_once(' ')
                    .map_or((id.to_string(), (), String::new()), |(id, description)| {
                        (id.into(), (), description.into())
                    })
            };
            ids.iter().map(lab).collect::<Vec<_>>()
        };
        let found =
            |wanted: Option<&str>, notes: bool, ids: &[&str]| choose_lab(wanted, notes, labs(ids)).map(|(lab, ())| lab);
        let why = |wanted: Option<&str>, ids: &[&str]| found(wanted, false, ids).unwrap_err().to_string();
        assert_eq!(found(None, false, &["a"]).unwrap(), "a");
        assert_eq!(found(Some("b"), false, &["a", "b"]).unwrap(), "b");
        assert!(why(None, &[]).contains("replab up") && why(Some("a"), &[]).contains("replab up"));
        let two = ["a a sandbox of 4 nodes", "b lesson 08"];
        assert_eq!(
            why(None, &two),
            "several labs are running: a (a sandbox of 4 nodes), b (lesson 08); choose one: --lab ID. Press ? on a \
             lab's screen to see its ID"
        );
        assert_eq!(found(None, true, &two).unwrap(), "b", "only one has notes");
        assert!(found(None, true, &["a lesson 07", "b lesson 08"]).is_err());
        assert!(why(Some("c"), &["a", "b"]).contains("no lab c is running; running labs: a, b"));
    }

    #[test]
    fn other_protocol_version_is_rejected_with_hint() {
        assert!(
            parse_greeting(r#"{"replab_socket":2}"#)
                .unwrap_err()
                .contains("use the replab that opened the lab")
        );
        assert!(parse_greeting("hello").is_err() && parse_greeting("").is_err());
    }
}
