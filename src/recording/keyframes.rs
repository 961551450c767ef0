//! Seeking in a recording: stores periodic keyframes (the compressed model) and replays the messages from the nearest
//! one. When there are too many keyframes, every other one is dropped, so memory stays bounded however long a lab runs.

use flate2::Compression;

use crate::model::lab::journal::Who;
use crate::model::lab::messages::Msg;
use crate::model::{Lab, Shared, Stage, Stamp, update};
use crate::recording::{Chain, Header, NotReadable, PartIndex, Read, pack, read_head, read_part, unpack};

/// Each keyframe takes tens of kilobytes; more of them make seeks faster.
const KEYFRAMES: usize = 256;
/// The initial number of chunks between two keyframes.
const SPACING: usize = 8;
/// The player replays forward up to this many milliseconds; for a longer seek it starts from a keyframe.
const NEAR_MS: u64 = 20_000;

const NO_END: &str = "it has no end: the lab still runs, or replab was killed, or the file was cut off";

/// The bytes of a recording, in memory or in a file.
pub trait Film {
    /// The bytes of one chunk.
    fn part(&self, place: &PartIndex) -> std::io::Result<Vec<u8>>;
}

impl Film for Vec<u8> {
    fn part(&self, place: &PartIndex) -> std::io::Result<Vec<u8>> {
        let from = usize::try_from(place.offset).unwrap_or(usize::MAX);
        let end = from.saturating_add(place.len);
        self.get(from..end).map(<[u8]>::to_vec).ok_or_else(|| std::io::Error::other("the recording was truncated"))
    }
}

/// A position to jump to: a user's command, or a chapter of the lesson.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    pub at: Stamp,
    /// The command or the chapter.
    pub text: String,
    pub is_chapter: bool,
}

/// The model before a chunk.
#[derive(Clone, Debug)]
struct Keyframe {
    part: usize,
    packed: Box<[u8]>,
}

/// The chunks of a recording, its keyframes and its marks. Grows while a lab runs.
#[derive(Clone, Debug, Default)]
pub struct Reel {
    pub header: Header,
    /// Where it is damaged, and how, if it is: nothing after that can be shown.
    pub damage: Option<String>,
    /// The length of the undamaged prefix, in bytes.
    pub whole: usize,
    /// Positions to jump to, oldest first.
    pub marks: Vec<Mark>,
    pub(super) places: Vec<PartIndex>,
    keyframes: Vec<Keyframe>,
    /// How often every other keyframe was dropped.
    thinned: u32,
    /// How many journal entries and chapters have been scanned for marks.
    entries_seen: usize,
    chapters_seen: usize,
}

impl Reel {
    pub fn new(header: Header) -> Self {
        Self { header, ..Self::default() }
    }

    /// Reads a whole recording in the current format, up to the first damage; also returns the final state.
    pub fn load(bytes: &[u8]) -> Result<(Self, Lab), NotReadable> {
        let (header, mut offset) = read_head(bytes)?;
        let (mut reel, mut model) = (Self::new(header), Lab::default());
        let mut chain = Chain::of(&bytes[..offset]);
        let mut ended = false;
        while offset < bytes.len() {
            let part = read_part(&bytes[offset..]).and_then(|Read { tie, messages, len }| {
                chain.check(&tie)?;
                let span = messages.first().zip(messages.last()).map(|((from, _), (to, _))| (*from, *to));
                Ok((span, apply_part(&model, messages)?, len))
            });
            let (span, after, len) = match part {
                Ok(part) => part,
                Err(why) => {
                    reel.damage = Some(format!("part {} is damaged: {why}", chain.member));
                    break;
                }
            };
            ended = span.is_none();
            if let Some((from, to)) = span {
                reel.begin(&model);
                reel.push(PartIndex { from, to, offset: offset as u64, len });
            }
            model = after;
            reel.note(&model.shared);
            chain.add(&bytes[offset..offset + len]);
            offset += len;
        }
        reel.whole = offset;
        if !ended {
            reel.damage.get_or_insert_with(|| NO_END.to_owned());
        }
        Ok((reel, model))
    }

    /// Starts the next chunk. `before` is the state before the chunk's first message.
    pub fn begin(&mut self, before: &Lab) {
        let part = self.places.len();
        if !part.is_multiple_of(SPACING << self.thinned)
            || self.keyframes.last().is_some_and(|frame| frame.part == part)
        {
            return;
        }
        if self.keyframes.len() == KEYFRAMES {
            self.thinned += 1;
            let spacing = SPACING << self.thinned;
            self.keyframes.retain(|frame| frame.part.is_multiple_of(spacing));
            if !part.is_multiple_of(spacing) {
                return;
            }
        }
        match serde_json::to_vec(before) {
            Ok(text) => self.keyframes.push(Keyframe { part, packed: pack(&text, Compression::fast()).into() }),
            // A seek then starts from the previous keyframe, and takes longer.
            Err(error) => tracing::warn!(%error, "no keyframe"),
        }
    }

    /// Adds the chunk that was started, with its location in the file.
    pub fn push(&mut self, place: PartIndex) {
        self.places.push(place);
    }

    /// Adds marks for new journal entries, and for chapters of the lesson that have started.
    pub fn note(&mut self, lab: &Shared) {
        let known = self.marks.len();
        let asked = lab.journal.since(self.entries_seen).filter(|entry| entry.who != Who::Lab);
        self.marks.extend(asked.map(|entry| Mark { at: entry.at, text: entry.text.clone(), is_chapter: false }));
        self.entries_seen = lab.journal.written();
        if let Some(script) = &lab.script {
            let new = script.chapters_begun.iter().skip(self.chapters_seen);
            let named = new.filter_map(|(step, at)| Some((script.chapter_of(*step)?, *at)));
            let mark = |((n, name), at)| Mark { at, text: format!("chapter {n}: {name}"), is_chapter: true };
            self.marks.extend(named.map(mark));
            self.chapters_seen = script.chapters_begun.len();
        }
        self.marks[known..].sort_by_key(|mark| mark.at);
    }

    /// The time of the last message.
    pub fn end(&self) -> Stamp {
        self.places.last().map_or(Stamp(0), |place| place.to)
    }

    /// How many bytes of memory the keyframes take.
    pub fn kept_bytes(&self) -> usize {
        self.keyframes.iter().map(|frame| frame.packed.len()).sum()
    }

    /// The next mark after a position, or the last one before it.
    pub fn mark(&self, from: Stamp, forward: bool) -> Option<&Mark> {
        if forward {
            self.marks.iter().find(|mark| mark.at > from)
        } else {
            self.marks.iter().rev().find(|mark| mark.at < from)
        }
    }

    /// The last keyframe at or before `at`: the number of the chunk that it precedes, and the model.
    fn keyframe(&self, at: Stamp) -> (usize, Lab) {
        let part = self.places.partition_point(|place| place.from <= at).saturating_sub(1);
        let mut frames = self.keyframes.iter().rev().filter(|frame| frame.part <= part);
        let read = |frame: &Keyframe| {
            let (text, _) = unpack(&frame.packed).ok()?;
            Some((frame.part, serde_json::from_slice(&text).ok()?))
        };
        frames.find_map(read).unwrap_or_default()
    }
}

/// Applies a chunk's messages, or says why they are invalid: time never goes back, and ledger totals decrease only at startup or on a reset.
fn apply_part(before: &Lab, messages: Vec<(Stamp, Msg)>) -> Result<Lab, String> {
    let mut model = before.clone();
    for (at, msg) in messages {
        if at < model.shared.now {
            return Err(format!("its time goes backward, from {} to {} ms", model.shared.now.0 / 1_000, at.0 / 1_000));
        }
        let (sums, anew) = (ledger_sums(&model), model.shared.stage == Stage::Starting || model.shared.is_resetting());
        update(&mut model, at, msg);
        if !anew && sums.iter().zip(ledger_sums(&model)).any(|(before, now)| now < *before) {
            return Err("a ledger total decreases without a reset".to_owned());
        }
    }
    Ok(model)
}

fn ledger_sums(lab: &Lab) -> [u64; 5] {
    let c = lab.first().ledger.counts();
    [c.tried, c.acked, c.acked_with_warning, c.failed, c.unknown]
}

/// A position in a recording, and the lab's state at that time. Defaults to the start.
#[derive(Debug, Default)]
pub struct Player {
    pub model: Lab,
    at: Stamp,
    /// The next chunk to read, and (`rest`) what is left of the current one, last message first.
    next: usize,
    rest: Vec<(Stamp, Msg)>,
}

impl Player {
    pub fn at(&self) -> Stamp {
        self.at
    }

    /// Seeks to a position, clamped to the recording's end.
    pub fn seek(&mut self, reel: &Reel, film: &impl Film, to: Stamp) -> Result<(), String> {
        let to = to.min(reel.end());
        if to < self.at || to.ms_since(self.at) > NEAR_MS {
            (self.next, self.model) = reel.keyframe(to);
            self.rest = Vec::new();
        }
        while let Some((at, msg)) = self.next_message(reel, film)? {
            if at > to {
                self.rest.push((at, msg));
                break;
            }
            update(&mut self.model, at, msg);
        }
        self.model.pass_time(to);
        self.at = to;
        Ok(())
    }

    /// Advances to the next message that changes more than the clock and the charts; false where there is none.
    pub fn step(&mut self, reel: &Reel, film: &impl Film) -> Result<bool, String> {
        while let Some((at, msg)) = self.next_message(reel, film)? {
            let news = !msg.is_routine();
            update(&mut self.model, at, msg);
            self.at = at;
            if news {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next_message(&mut self, reel: &Reel, film: &impl Film) -> Result<Option<(Stamp, Msg)>, String> {
        while self.rest.is_empty() {
            let Some(place) = reel.places.get(self.next) else { return Ok(None) };
            let bytes = film.part(place).map_err(|error| error.to_string())?;
            self.rest = read_part(&bytes)?.messages;
            self.rest.reverse();
            self.next += 1;
        }
        Ok(self.rest.pop())
    }
}
