//! `--join`: a pair reports its exercise progress and commands to the teacher's list. No SQL text is sent, and
//! only a seat of a hosted class sends its name and its answers.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use color_eyre::eyre::{Result, eyre};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use replab_cluster::command::Command;
use replab_data::escape_control_chars;
use replab_lab::Lab;
use replab_lesson::script::{Script, Step, StepKind};
use replab_scenario::course::{BUILT_IN, Course};
use replab_ui::class::PairProgress;
use replab_ui::next_lesson::NextLesson;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::audience::{AudienceMessage, Feedback, PairReply};
use super::identity::PairIdentity;
use super::seat;

/// A pair reports on each change, and at least this often. Also the request timeout.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How many recent commands are reported as the pair's solution.
const MAX_COMMANDS: usize = 12;
/// The size limit of the teacher's response, in bytes.
const MAX_REPLY_LEN: usize = 32 << 10;

#[derive(Debug)]
pub(super) struct PairReporter {
    progress: watch::Sender<PairProgress>,
    /// The teacher's last reply, and whether the last report got it.
    reply: watch::Receiver<(PairReply, bool)>,
    /// The lab that it plays in.
    lab: String,
    has_task: bool,
    _identity: PairIdentity,
    _sending: AbortOnDropHandle<()>,
}

/// A class, as a pair's start screen shows it.
pub(crate) struct JoinedClass {
    /// The pair's number in the teacher's list.
    pub number: usize,
    /// Whether the last report has reached the teacher.
    pub is_connected: bool,
    /// The lesson on the projector; None if the teacher has none open.
    pub lesson: Option<NextLesson>,
}

impl PairReporter {
    /// Joins the list at `HOST:PORT/WORD`. The error says why not.
    pub(super) async fn join(address: &str) -> Result<Self, String> {
        let address = address.trim_start_matches("http://").trim_end_matches('/').to_owned();
        let identity = PairIdentity::for_class(&address);
        let id = identity.id;
        let first = send_progress_to_teacher(&address, id, PairProgress::default()).await;
        let first = first.map_err(|why| escape_control_chars(&format!("can't join {address}: {why}")))?;

        let (progress, mut changes) = watch::channel(PairProgress::default());
        let (reply_tx, reply) = watch::channel((first, true));
        let sending = tokio::spawn(async move {
            loop {
                let reporter_is_gone = matches!(timeout(REPORT_INTERVAL, changes.changed()).await, Ok(Err(_)));
                if reporter_is_gone {
                    break;
                }

                let progress = changes.borrow_and_update().clone();
                match send_progress_to_teacher(&address, id, progress).await {
                    Ok(reply) => {
                        reply_tx.send_replace((reply, true));
                    }
                    Err(_) => reply_tx.send_modify(|(_, is_connected)| *is_connected = false),
                }
            }
        });
        let sending = AbortOnDropHandle::new(sending);
        Ok(Self {
            progress,
            reply,
            lab: String::new(),
            has_task: false,
            _identity: identity,
            _sending: sending,
        })
    }

    pub(super) fn joined_class(&self, course: &Course) -> JoinedClass {
        let (PairReply { number, current, .. }, is_connected) = self.reply.borrow().clone();
        JoinedClass {
            number,
            is_connected,
            lesson: (!current.is_empty()).then(|| find_planned_lesson(&current, None, course)),
        }
    }

    /// The lesson after this one in the teacher's plan; the one on the projector if this one isn't in the plan. None
    /// without a plan.
    pub(super) fn planned_lesson_after(&self, script: &Script, course: &Course) -> Option<NextLesson> {
        let PairReply { plan, current, .. } = self.reply.borrow().0.clone();
        let next = match plan.iter().position(|name| name == script.file_stem()) {
            Some(at) => plan.get(at + 1),
            None => Some(plan.iter().find(|name| **name == current)?),
        };
        Some(match next {
            Some(name) => find_planned_lesson(name, Some(script), course),
            None => NextLesson::Missing("this was the last lesson of the class".to_owned()),
        })
    }

    pub(super) fn sync_lesson_progress(&mut self, lab: &Lab) {
        let Some(script) = lab.lesson() else { return };
        let mut progress = self.progress.borrow().clone();
        if self.lab != lab.shared.lab || script.playback.jump.is_some() {
            self.lab.clone_from(&lab.shared.lab);
            progress = PairProgress {
                lesson: script.file_stem().to_owned(),
                ..PairProgress::default()
            };
        }

        let goals = |steps: &[Step]| {
            steps
                .iter()
                .filter(|step| matches!(step.kind, StepKind::Goal { .. }))
                .count()
        };
        let reached = goals(&script.steps[..script.current_index().min(script.steps.len())]);
        self.has_task = script.has_open_task();
        if reached != progress.reached {
            progress.is_stuck = false;
        }

        // A jump makes the lab complete the goals that it passes.
        progress.saw_solution |= script.playback.showing_solution
            || (reached > 0 && script.has_skipped_texts() && progress.commands.is_empty());

        let (text_number, _) = script.page_number_and_total();
        progress.text = text_number;
        if seat::login().is_some() {
            progress.answers = seat::first_answers(script);
        }
        progress.reached = reached;
        progress.goals = goals(&script.steps);
        if *self.progress.borrow() != progress {
            self.progress.send_replace(progress);
        }
    }

    pub(super) fn record_command(&mut self, command: &Command) {
        if !self.has_task {
            return;
        }

        self.progress.send_modify(|progress| {
            progress.commands.push(command.without_free_text());
            progress
                .commands
                .drain(..progress.commands.len().saturating_sub(MAX_COMMANDS));
        });
    }

    pub(super) fn toggle_stuck_flag(&self) {
        self.progress
            .send_modify(|progress| progress.is_stuck = !progress.is_stuck);
    }

    /// A few words for the pair's own screen.
    pub(super) fn status_text(&self) -> String {
        let (PairReply { number, .. }, is_connected) = &*self.reply.borrow();
        if !is_connected {
            "no teacher".to_owned()
        } else if self.progress.borrow().is_stuck {
            format!("pair {number} is stuck")
        } else {
            format!("pair {number} (u: stuck)")
        }
    }
}

/// Finds the teacher's lesson on this machine: in the pair's course, next to its present lesson, or among the built-in
/// ones. The name comes from the network, so it is never taken as a path.
fn find_planned_lesson(name: &str, present: Option<&Script>, course: &Course) -> NextLesson {
    let in_course = |course: &Course| Some(course.lessons.iter().find(|lesson| lesson.name == name)?.source.clone());
    let next_to_present = || {
        let file = Path::new(&present?.name).with_file_name(format!("{name}.toml"));
        (!name.contains('/') && file.is_file()).then(|| file.display().to_string())
    };
    let found = in_course(course)
        .or_else(next_to_present)
        .or_else(|| in_course(&BUILT_IN));

    match found {
        Some(source) => NextLesson::Named(source),
        None => {
            let why = match present {
                Some(_) => format!("the class continues with {name:.80}.toml: copy it next to this lesson's file"),
                None => format!("The class is playing {name:.80}.toml. Get that file, and open it with `replab play`."),
            };
            NextLesson::Missing(escape_control_chars(&why))
        }
    }
}

async fn send_progress_to_teacher(address: &str, id: u32, pair: PairProgress) -> Result<PairReply> {
    let (host, code) = address
        .split_once('/')
        .ok_or_else(|| eyre!("write it as the projector shows it, HOST:PORT/WORD"))?;
    let message = AudienceMessage {
        sender: id,
        feedback: Feedback::Pair(PairProgress {
            login: seat::login().map(str::to_owned),
            ..pair
        }),
    };
    let body = Full::<Bytes>::from(serde_json::to_vec(&message)?);
    let request = Request::post(format!("/{code}/say"))
        .header(header::HOST, host)
        .body(body)?;

    let exchange = async {
        let stream = TokioIo::new(TcpStream::connect(host).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        let _driving = AbortOnDropHandle::new(tokio::spawn(connection));
        let answer = Limited::new(sender.send_request(request).await?.into_body(), MAX_REPLY_LEN)
            .collect()
            .await;
        let answer = answer
            .map_err(|_| eyre!("the server at that address is not replab"))?
            .to_bytes();
        let answer = String::from_utf8_lossy(&answer);

        serde_json::from_str(&answer).map_err(|_| eyre!("{answer:.200}"))
    };
    timeout(REPORT_INTERVAL, exchange)
        .await
        .map_err(|_| eyre!("no response. Are both machines on the same network?"))?
}
