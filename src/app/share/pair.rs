//! `--join`: a pair reports its exercise progress and commands to the teacher's list. No names and no SQL text are sent.

use std::time::Duration;

use bytes::Bytes;
use color_eyre::eyre::{Result, eyre};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::audience::{AudienceMessage, Feedback};
use crate::model::commands::Command;
use crate::model::lessons::script::{Step, StepKind};
use crate::model::{Lab, escape_control_chars};
use crate::ui::class::PairProgress;

/// A pair reports on each change, and at least this often. Also the request timeout.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How many recent commands are reported as the pair's solution.
const MAX_COMMANDS: usize = 12;

#[derive(Debug)]
pub(super) struct PairReporter {
    pair: watch::Sender<PairProgress>,
    /// Its number in the list; None while the teacher's lab doesn't answer.
    number: watch::Receiver<Option<usize>>,
    /// The lab that it plays in.
    lab: String,
    has_task: bool,
    _sending: AbortOnDropHandle<()>,
}

impl PairReporter {
    /// Joins the list at `HOST:PORT/WORD`. The error says why not.
    pub(super) async fn join(address: &str) -> Result<Self, String> {
        let (address, id) = (address.trim_start_matches("http://").trim_end_matches('/').to_owned(), fastrand::u32(..));
        let first = send_progress_to_teacher(&address, id, PairProgress::default()).await;
        let first = first.map_err(|why| escape_control_chars(&format!("can't join {address}: {why}")))?;
        let ((pair, mut changes), (answered, number)) =
            (watch::channel(PairProgress::default()), watch::channel(Some(first)));
        let sending = tokio::spawn(async move {
            while !matches!(timeout(REPORT_INTERVAL, changes.changed()).await, Ok(Err(_))) {
                let pair = changes.borrow_and_update().clone();
                answered.send_replace(send_progress_to_teacher(&address, id, pair).await.ok());
            }
        });
        Ok(Self { pair, number, lab: String::new(), has_task: false, _sending: AbortOnDropHandle::new(sending) })
    }

    pub(super) fn sync_lesson_progress(&mut self, lab: &Lab) {
        let Some(script) = lab.shared.lesson() else { return };
        let mut now = self.pair.borrow().clone();
        if self.lab != lab.shared.lab || script.jump.is_some() {
            self.lab.clone_from(&lab.shared.lab);
            now = PairProgress { lesson: script.file_stem().to_owned(), ..PairProgress::default() };
        }
        let goals = |steps: &[Step]| steps.iter().filter(|step| matches!(step.kind, StepKind::Goal { .. })).count();
        let reached = goals(&script.steps[..script.current_index().min(script.steps.len())]);
        self.has_task = script.has_open_task();
        now.is_stuck &= reached == now.reached;
        // A jump makes the lab complete the goals that it passes.
        now.saw_solution |= script.showing_solution || (reached > 0 && script.skipped && now.commands.is_empty());
        (now.text, now.reached, now.goals) = (script.page_number_and_total().0, reached, goals(&script.steps));
        if *self.pair.borrow() != now {
            self.pair.send_replace(now);
        }
    }

    pub(super) fn record_command(&mut self, command: &Command) {
        if !self.has_task {
            return;
        }
        let text = command.to_string();
        // These have free text.
        let words = match text.split(' ').next() {
            Some("ddl") => 1,
            Some("sql" | "file" | "set" | "shell") => 2,
            _ => usize::MAX,
        };
        self.pair.send_modify(|pair| {
            pair.commands.push(text.split(' ').take(words).collect::<Vec<_>>().join(" "));
            pair.commands.drain(..pair.commands.len().saturating_sub(MAX_COMMANDS));
        });
    }

    pub(super) fn toggle_stuck_flag(&self) {
        self.pair.send_modify(|pair| pair.is_stuck = !pair.is_stuck);
    }

    /// A few words for the pair's own screen.
    pub(super) fn status_text(&self) -> String {
        match (*self.number.borrow(), self.pair.borrow().is_stuck) {
            (None, _) => "no teacher".to_owned(),
            (Some(number), true) => format!("pair {number} is stuck"),
            (Some(number), false) => format!("pair {number} (u: stuck)"),
        }
    }
}

/// Returns the pair's number in the list.
async fn send_progress_to_teacher(address: &str, id: u32, pair: PairProgress) -> Result<usize> {
    let (host, code) =
        address.split_once('/').ok_or_else(|| eyre!("write it as the projector shows it, HOST:PORT/WORD"))?;
    let body =
        Full::<Bytes>::from(serde_json::to_vec(&AudienceMessage { sender: id, feedback: Feedback::Pair(pair) })?);
    let request = Request::post(format!("/{code}/say")).header(header::HOST, host).body(body)?;
    let exchange = async {
        let stream = TokioIo::new(TcpStream::connect(host).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        let _driving = AbortOnDropHandle::new(tokio::spawn(connection));
        let answer = Limited::new(sender.send_request(request).await?.into_body(), 200).collect().await;
        let answer = answer.map_err(|_| eyre!("the server at that address is not replab"))?.to_bytes();
        let answer = String::from_utf8_lossy(&answer);
        answer.parse().map_err(|_| eyre!("{answer}"))
    };
    timeout(REPORT_INTERVAL, exchange)
        .await
        .map_err(|_| eyre!("no response. Are both machines on the same network?"))?
}
