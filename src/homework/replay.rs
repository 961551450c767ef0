//! Replays a hand-in's messages. The effects that the model asks for are dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use replab_cluster::decisions::step_record::Solver;
use replab_data::nodes::topology::Topology;
use replab_data::text::clip_chars;
use replab_data::work::writer::WriterPlan;
use replab_data::{Stamp, escape_control_chars};
use replab_lab::Lab;
use replab_lab::messages::{LabConfig, Msg};
use replab_lesson::script::{HandIn, ScreenWait, Script};
use replab_recording::{Entry, Header, PasswordMask, ReadError, Reader, RecordingError};
use sha2::{Digest as _, Sha256};

use crate::pairing::Outline;

/// No more of a file is read: some five hours of a lesson.
pub const MAX_FILE_BYTES: u64 = 32 << 20;
const MAX_MESSAGES: usize = 2_000_000;
/// Some four hours of a lesson.
const MAX_TEXT_BYTES: usize = 256 << 20;
/// Commands, keys and decisions take much longer to replay than samples. A student causes a few hundred.
const MAX_INPUTS: usize = 100_000;
/// More than a valid lesson has.
const MAX_STEPS: usize = 2_000;
const MAX_NODES: usize = 128;
/// Operations that are in progress at once.
const MAX_OPS: usize = 1_000;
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
    /// See [`Header::account`].
    pub(super) account: Option<String>,
    /// The lesson as the student had it, with what the student did.
    pub script: Script,
    pub topology: Topology,
    pub writer: WriterPlan,
    /// The major version of PostgreSQL; None if the lab didn't start.
    pub major: Option<u32>,
    /// The time of the last message.
    pub now: Stamp,
    /// The same, including the time for which the machine had slept.
    pub(super) ended: Stamp,
    /// Equal for copies of one recording, even with another name or end.
    pub identity: Vec<u8>,
    /// Why it could not be replayed to its end.
    pub damage: Option<String>,
    /// Whether the only damage is that its lab didn't close it.
    pub is_unclosed: bool,
    /// Whether the rest is unreadable only because a newer replab wrote it.
    pub(super) is_newer: bool,
    /// The ID of the lab in which the attempt began.
    pub first_lab: String,
    pub is_resumed: bool,
    /// When the student first did more than read.
    pub(super) work_began: Option<Stamp>,
    /// By the index of the step.
    pub(super) decisions: BTreeMap<usize, Decision>,
    /// The goals that the file calls solved by the student, although its samples never show them reached.
    pub(super) contradicted_goals: Vec<usize>,
    pub(super) outline: Outline,
}

/// How a step's points were decided.
#[derive(Clone, Copy, Debug)]
pub(super) struct Decision {
    /// It includes the time for which the machine had slept.
    pub at: Stamp,
    /// Whether the result came with a bookmark.
    pub is_carried: bool,
}

impl ReplayedHandIn {
    /// The time by the student's clock. If the lab's start is unknown, everything is late.
    pub(super) fn time_of(&self, Stamp(us): Stamp) -> jiff::Timestamp {
        let time = self
            .started
            .and_then(|started| started.checked_add(Duration::from_micros(us)).ok());
        time.unwrap_or(jiff::Timestamp::MAX)
    }
}

/// Why a replay ends early.
#[derive(Debug, thiserror::Error)]
enum ReplayError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("from {} on, its replay may differ from what the lab did", .0.format_elapsed())]
    Drift(Stamp),
    #[error("a recording that was made without --hand-in and --name")]
    PlainRecording,
    #[error("its lesson is not valid")]
    InvalidLesson,
    #[error("its messages are out of order")]
    OutOfOrder,
    #[error("it is too long to replay")]
    TooLong,
}

/// Replays a hand-in up to its first damage. None if it is no recording; the inner error says why a recording is no
/// hand-in. The limits count messages and bytes, so the result is the same on every machine.
pub fn replay_hand_in(bytes: &[u8]) -> Option<Result<ReplayedHandIn, String>> {
    let mut reader = match Reader::new(bytes) {
        Ok(reader) => reader,
        Err(RecordingError::Foreign) => return None,
        Err(newer @ RecordingError::Newer(_)) => return Some(Err(newer.to_string())),
    };

    let mut replay = Replay::default();
    Some(match replay.read_all(&mut reader) {
        Err(why @ (ReplayError::PlainRecording | ReplayError::Read(ReadError::Newer(_)))) if replay.messages == 0 => {
            Err(why.to_string())
        }
        result => replay.finish(&reader.header, result.err().as_ref()),
    })
}

#[derive(Default)]
struct Replay {
    lab: Lab,
    passwords: PasswordMask,
    writer: WriterPlan,
    messages: usize,
    text_bytes: usize,
    inputs: usize,
    identity: Sha256,
    slept_us: u64,
    is_resumed: bool,
    work_began: Option<Stamp>,
    decisions: BTreeMap<usize, Decision>,
    /// The goals that were seen to hold, and those whose solution came with a bookmark.
    reached_goals: BTreeSet<usize>,
}

impl Replay {
    fn read_all(&mut self, reader: &mut Reader<'_>) -> Result<(), ReplayError> {
        while reader.read_chunk(|line, entry| self.apply(line, entry))?.is_some() {}
        Ok(())
    }

    fn exceeds_limits(&self) -> bool {
        let nodes: usize = self.lab.groups.iter().map(|group| group.nodes.len()).sum();
        self.messages >= MAX_MESSAGES
            || self.text_bytes > MAX_TEXT_BYTES
            || self.inputs > MAX_INPUTS
            || nodes > MAX_NODES
            || self.lab.shared.ops.len() > MAX_OPS
    }

    fn apply(&mut self, line: &str, entry: Entry) -> Result<(), ReplayError> {
        let Entry { at, msg, mut decisions } = entry;
        self.text_bytes += line.len();
        self.inputs += match &decisions {
            Some(decisions) if !decisions.is_empty() => decisions.len(),
            _ => usize::from(matches!(msg, Msg::Command(..) | Msg::Play(_) | Msg::Psql(..))),
        };
        if self.exceeds_limits() {
            return Err(ReplayError::TooLong);
        }

        let mut msg = match (msg, self.messages) {
            (Msg::Open(config), 0) => {
                decisions.iter_mut().for_each(Vec::clear);
                Msg::Open(Box::new(self.open(*config)?))
            }
            (Msg::Open(_), _) | (_, 0) => return Err(ReplayError::OutOfOrder),
            (msg, number) => {
                if number <= IDENTIFYING_MESSAGES {
                    self.identity.update(line);
                }
                msg
            }
        };

        // A lab that records its decisions has masked the passwords itself.
        if decisions.is_none() {
            self.passwords.mask(&mut msg);
        }
        if let Msg::Slept(ms) = msg {
            self.slept_us = self.slept_us.saturating_add(ms.saturating_mul(1_000));
        }
        let is_carried = matches!(msg, Msg::Resume(_));
        if is_carried {
            if self.is_resumed {
                return Err(ReplayError::OutOfOrder);
            }
            self.is_resumed = true;
            // The bookmark may overwrite results, so all of them need to be confirmed.
            self.decisions.clear();
        }

        self.messages += 1;
        Entry { at, msg, decisions }.apply_to(&mut self.lab);
        if let Some(at) = self.lab.shared.drifted_at {
            return Err(ReplayError::Drift(at));
        }

        if let Some(script) = self.lab.lesson() {
            let at = Stamp(at.0.saturating_add(self.slept_us));
            if self.work_began.is_none() && script.learner.has_work() {
                self.work_began = Some(at);
            }
            let held_goal = script.playback.last_held_goal.and_then(|id| script.step_index(id));
            self.reached_goals.extend(held_goal);
            if is_carried {
                self.reached_goals.extend(goals_solved_by_learner(script));
            }
            for (step, record) in script.step_records() {
                if record.has_outcome() {
                    self.decisions.entry(step).or_insert(Decision { at, is_carried });
                }
            }
        }
        Ok(())
    }

    /// Checks that the first message is that of a hand-in, and turns off the options that homework can't have.
    fn open(&mut self, mut config: LabConfig) -> Result<LabConfig, ReplayError> {
        let Some(given) = config.script.as_mut().filter(|script| script.hand_in.is_some()) else {
            return Err(ReplayError::PlainRecording);
        };

        if given.steps.len() > MAX_STEPS || !(1..=MAX_NODES).contains(&config.topology.nodes.len()) {
            return Err(ReplayError::InvalidLesson);
        }

        self.identity.update(&config.lab);
        self.writer = config.writer.clone();
        given.has_presenter = false;
        given.has_consent = false;
        given.screen_wait = ScreenWait::None;
        Ok(config)
    }

    fn finish(self, header: &Header, error: Option<&ReplayError>) -> Result<ReplayedHandIn, String> {
        let damage = error.map(ToString::to_string);
        let shared = &self.lab.shared;
        let script = self.lab.lesson().cloned();
        let Some((mut hand_in, mut script)) = script.and_then(|script| Some((script.hand_in.clone()?, script))) else {
            return Err(format!(
                "damaged before the student's name: {}",
                damage.as_deref().unwrap_or("it is empty")
            ));
        };

        hand_in.name = normalize_name(&hand_in.name);
        script.restore_order_of_causes();

        let major_digits = shared.postgres.split(|c: char| !c.is_ascii_digit()).next();
        let major = major_digits.and_then(|digits| digits.parse().ok());

        Ok(ReplayedHandIn {
            hand_in,
            started: header.started.parse().ok(),
            version: clip_chars(&header.replab, NAME_CHARS),
            account: header.account.clone(),
            first_lab: script.learner.first_lab.clone().unwrap_or_else(|| shared.lab.clone()),
            contradicted_goals: goals_solved_by_learner(&script)
                .filter(|step| !self.reached_goals.contains(step))
                .collect(),
            outline: Outline::of(&script),
            script,
            topology: shared.topology.clone(),
            writer: self.writer,
            major,
            now: shared.now,
            ended: Stamp(shared.now.0.saturating_add(self.slept_us)),
            identity: self.identity.finalize().to_vec(),
            damage,
            is_unclosed: matches!(error, Some(ReplayError::Read(ReadError::NoEnd))),
            is_newer: matches!(error, Some(ReplayError::Read(ReadError::Newer(_)))),
            is_resumed: self.is_resumed,
            work_began: self.work_began,
            decisions: self.decisions,
        })
    }
}

fn goals_solved_by_learner(script: &Script) -> impl Iterator<Item = usize> {
    let records = script.step_records();
    records.filter_map(|(step, record)| (record.solved_by == Some(Solver::Learner)).then_some(step))
}

/// A typed name as one short line without control characters.
pub fn normalize_name(typed: &str) -> String {
    let name = typed.split_whitespace().collect::<Vec<_>>().join(" ");
    let name = if name.is_empty() { "(no name)" } else { &name };
    escape_control_chars(&clip_chars(name, NAME_CHARS))
}
