//! Replays a hand-in's messages. The effects that `update` asks for are dropped.

use std::collections::BTreeMap;

use replab_model::cluster::messages::{LabConfig, Msg, WriterPlan};
use replab_model::cluster::nodes::topology::Topology;
use replab_model::lessons::script::{HandIn, Script, StepRecord};
use replab_model::vocabulary::text::clip_chars;
use replab_model::{Lab, Stamp, escape_control_chars, update};
use replab_recording::bounded::{self, ReadError};
use replab_recording::{Header, RecordingError};
use sha2::{Digest as _, Sha256};

/// No more of a file is read: some five hours of a lesson.
pub const MAX_FILE_BYTES: u64 = 32 << 20;
const MAX_MESSAGES: usize = 2_000_000;
/// More than a valid lesson has.
const MAX_STEPS: usize = 2_000;
const MAX_NODES: usize = 128;
const NAME_CHARS: usize = 100;
/// So many messages after the first identify a recording: no two labs have them at the same microseconds.
const IDENTIFYING_MESSAGES: usize = 32;

/// A hand-in after its last readable message.
#[derive(Clone, Debug)]
pub struct ReplayedHandIn {
    /// Its name is one short line without control characters.
    pub hand_in: HandIn,
    /// When its lab started, by the student's clock.
    pub started: Option<jiff::Timestamp>,
    /// The version of replab that wrote it.
    pub version: String,
    /// The lesson as the student had it, with what the student did.
    pub script: Script,
    pub topology: Topology,
    pub writer: WriterPlan,
    /// The major version of PostgreSQL; None if the lab didn't start.
    pub major: Option<u32>,
    /// The time of the last message.
    pub now: Stamp,
    /// Equal for copies of one recording, even with another name or end.
    pub identity: Vec<u8>,
    /// Why it could not be replayed to its end.
    pub damage: Option<String>,
    /// Whether the only damage is that its lab didn't close it.
    pub is_unclosed: bool,
    pub part: AttemptPart,
    /// When the points of each step were decided, including the time for which the machine had slept.
    decided_at: BTreeMap<usize, Stamp>,
}

impl ReplayedHandIn {
    /// Forgets the results that came after this moment, and all of them if the lab's start is unknown.
    pub(super) fn forget_results_after(&mut self, due: jiff::Timestamp) {
        let is_on_time = |at: &Stamp| {
            self.started
                .is_some_and(|started| i128::from(at.0) <= due.duration_since(started).as_micros())
        };
        self.script
            .learner
            .steps
            .retain(|step, _| self.decided_at.get(step).is_some_and(is_on_time));
    }
}

/// What decides the points of each step, by its index.
type Outcomes = Vec<(usize, StepRecord)>;

fn outcomes(records: impl IntoIterator<Item = (usize, StepRecord)>) -> Outcomes {
    let decided = records.into_iter().filter(|(_, record)| record.has_outcome());
    decided.map(|(step, record)| (step, record.outcome())).collect()
}

/// What links a hand-in to the others of its attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AttemptPart {
    /// The ID of the lab in which the attempt began.
    pub first_lab: String,
    /// The results with which the lesson was resumed; None if it wasn't.
    pub carried: Option<Outcomes>,
    /// The results at the end.
    pub outcomes: Outcomes,
}

/// Why the replay refuses a message that could be read.
#[derive(Debug, thiserror::Error)]
enum ReplayError {
    #[error("a recording that was made without --hand-in and --name")]
    PlainRecording,
    #[error("its lesson is not valid")]
    InvalidLesson,
    #[error("its messages are out of order")]
    OutOfOrder,
    #[error("it is too long to replay")]
    TooLong,
}

/// Replays a hand-in up to its first damage, or until `is_overdue`. None if it is no recording; the inner error says
/// why a recording is no hand-in.
pub fn replay_hand_in(bytes: &[u8], is_overdue: impl Fn() -> bool) -> Option<Result<ReplayedHandIn, String>> {
    let mut replay = Replay::default();
    let visit = |line: &[u8], at, msg| {
        if replay.messages >= MAX_MESSAGES || (replay.messages.is_multiple_of(64) && is_overdue()) {
            return Err(ReplayError::TooLong);
        }
        replay.apply(line, at, msg)
    };

    match bounded::read_messages(bytes, visit) {
        Ok((_, Some(ReadError::Refused(plain @ ReplayError::PlainRecording)))) => Some(Err(plain.to_string())),
        Ok((header, error)) => Some(replay.finish(&header, error)),
        Err(RecordingError::Foreign) => None,
        Err(newer @ RecordingError::Newer(_)) => Some(Err(newer.to_string())),
    }
}

#[derive(Default)]
struct Replay {
    lab: Lab,
    writer: WriterPlan,
    messages: usize,
    identity: Sha256,
    slept_us: u64,
    carried: Option<Outcomes>,
    decided_at: BTreeMap<usize, Stamp>,
}

impl Replay {
    fn apply(&mut self, line: &[u8], at: Stamp, msg: Msg) -> Result<(), ReplayError> {
        let msg = match (msg, self.messages) {
            (Msg::Open(config), 0) => Msg::Open(Box::new(self.open(*config)?)),
            (Msg::Open(_), _) | (_, 0) => return Err(ReplayError::OutOfOrder),
            (msg, number) => {
                if number <= IDENTIFYING_MESSAGES {
                    self.identity.update(line);
                }
                msg
            }
        };

        if let Msg::Slept(ms) = msg {
            self.slept_us = self.slept_us.saturating_add(ms.saturating_mul(1_000));
        }
        if let Msg::Resume(bookmark) = &msg {
            let records = bookmark.results.iter().map(|saved| (saved.step, saved.record));
            if self.carried.replace(outcomes(records)).is_some() {
                return Err(ReplayError::OutOfOrder);
            }
        }

        self.messages += 1;
        update(&mut self.lab, at, msg);
        if let Some(script) = self.lab.shared.lesson() {
            for (step, record) in &script.learner.steps {
                if record.has_outcome() {
                    self.decided_at
                        .entry(*step)
                        .or_insert(Stamp(at.0.saturating_add(self.slept_us)));
                }
            }
        }
        Ok(())
    }

    /// Keeps only what the lesson's file and the command line gave: progress or results in the first message don't
    /// count.
    fn open(&mut self, mut config: LabConfig) -> Result<LabConfig, ReplayError> {
        let Some(given) = config.script.take().filter(|script| script.hand_in.is_some()) else {
            return Err(ReplayError::PlainRecording);
        };

        if given.steps.len() > MAX_STEPS || !(1..=MAX_NODES).contains(&config.topology.nodes.len()) {
            return Err(ReplayError::InvalidLesson);
        }

        self.identity.update(&config.lab);
        self.writer = config.writer.clone();
        config.script = Some(Script {
            interactive: given.interactive,
            limits_learner_sql: given.limits_learner_sql,
            is_student_copy: given.is_student_copy,
            flags: given.flags,
            drill: given.drill,
            hand_in: given.hand_in,
            ..Script::new(&given.name, &given.title, &given.summary, given.steps)
        });
        Ok(config)
    }

    fn finish(self, header: &Header, error: Option<ReadError<ReplayError>>) -> Result<ReplayedHandIn, String> {
        let damage = error.as_ref().map(ToString::to_string);
        let shared = self.lab.shared;
        let script = shared.script.or(shared.suspended_script);
        let Some((mut hand_in, mut script)) = script.and_then(|script| Some((script.hand_in.clone()?, script))) else {
            return Err(format!(
                "damaged before the student's name: {}",
                damage.as_deref().unwrap_or("it is empty")
            ));
        };

        hand_in.name = normalize_name(&hand_in.name);
        let part = AttemptPart {
            first_lab: script.learner.first_lab.clone().unwrap_or(shared.lab),
            carried: self.carried,
            outcomes: outcomes(script.learner.steps.clone()),
        };
        script.restore_order_of_causes();

        let major_digits = shared.postgres.split(|c: char| !c.is_ascii_digit()).next();
        let major = major_digits.and_then(|digits| digits.parse().ok());

        Ok(ReplayedHandIn {
            hand_in,
            started: header.started.parse().ok(),
            version: clip_chars(&header.replab, NAME_CHARS),
            script,
            topology: shared.topology,
            writer: self.writer,
            major,
            now: shared.now,
            identity: self.identity.finalize().to_vec(),
            damage,
            is_unclosed: matches!(error, Some(ReadError::NoEnd)),
            part,
            decided_at: self.decided_at,
        })
    }
}

/// A typed name as one short line without control characters.
pub fn normalize_name(typed: &str) -> String {
    let name = typed.split_whitespace().collect::<Vec<_>>().join(" ");
    let name = if name.is_empty() { "(no name)" } else { &name };
    escape_control_chars(&clip_chars(name, NAME_CHARS))
}
