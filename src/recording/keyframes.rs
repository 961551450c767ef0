//! Seeking in a recording: stores periodic keyframes (the compressed model) and replays the messages from the nearest
//! one. When there are too many keyframes, every other one is dropped, so memory stays bounded however long a lab runs.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use flate2::Compression;
use replab_model::cluster::journal::Actor;
use replab_model::cluster::messages::Msg;
use replab_model::{Lab, LabStage, Shared, Stamp, update};

use crate::{
    ChainLink, ChunkError, ChunkLocation, Header, RecordingError, compress, decompress, read_chunk, read_header,
};

/// Each keyframe takes tens of kilobytes; more of them make seeks faster.
const MAX_KEYFRAMES: usize = 256;
/// With a full journal and full logs, a keyframe takes hundreds of kilobytes, so their total size is limited too.
pub const MAX_KEYFRAME_BYTES: usize = 32 * 1024 * 1024;
/// The initial number of chunks between two keyframes.
const INITIAL_SPACING: usize = 8;
/// The player replays forward up to this many milliseconds; for a longer seek it starts from a keyframe.
const NEAR_MS: u64 = 20_000;

const NO_END: &str = "it has no end marker: the lab is still running, replab was killed, or the file was cut off";

/// The bytes of a recording, in memory or in a file.
pub trait RecordingSource {
    /// The bytes of one chunk.
    fn read_chunk_bytes(&self, location: &ChunkLocation) -> std::io::Result<Vec<u8>>;
}

impl RecordingSource for File {
    fn read_chunk_bytes(&self, location: &ChunkLocation) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; location.len];
        self.read_exact_at(&mut bytes, location.offset)?;
        Ok(bytes)
    }
}

impl RecordingSource for Vec<u8> {
    fn read_chunk_bytes(&self, location: &ChunkLocation) -> std::io::Result<Vec<u8>> {
        let from = usize::try_from(location.offset).unwrap_or(usize::MAX);
        let end = from.saturating_add(location.len);
        self.get(from..end)
            .map(<[u8]>::to_vec)
            .ok_or_else(|| std::io::Error::other("the recording was truncated"))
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
    chunk: usize,
    compressed: Box<[u8]>,
}

/// The chunks of a recording, its keyframes and its marks. Grows while a lab runs.
#[derive(Clone, Debug, Default)]
pub struct RecordingIndex {
    pub header: Header,
    /// Why it can't be shown to its end: it is damaged, or a newer replab wrote it.
    pub damage: Option<String>,
    /// The length of the undamaged prefix, in bytes.
    pub valid_len: usize,
    /// Positions to jump to, oldest first.
    pub marks: Vec<Mark>,
    pub chunks: Vec<ChunkLocation>,
    keyframes: Vec<Keyframe>,
    /// How often every other keyframe was dropped.
    thinned: u32,
    /// How many journal entries and chapters have been scanned for marks.
    entries_seen: usize,
    chapters_seen: usize,
}

impl RecordingIndex {
    pub fn new(header: Header) -> Self {
        Self {
            header,
            ..Self::default()
        }
    }

    /// Reads a whole recording in the current format, up to the first damage; also returns the final state.
    pub fn load(bytes: &[u8]) -> Result<(Self, Lab), RecordingError> {
        let (header, mut offset) = read_header(bytes)?;
        let mut index = Self::new(header);
        let mut lab = Lab::default();
        let mut chain = ChainLink::after_header(&bytes[..offset]);
        let mut ended = false;
        while offset < bytes.len() {
            let ReplayedChunk { span, lab_after, len } = match replay_chunk(&bytes[offset..], &chain, &lab) {
                Ok(chunk) => chunk,
                Err(why) => {
                    index.damage = Some(match why {
                        ChunkError::Damaged(why) => format!("part {} is damaged: {why}", chain.member),
                        newer @ ChunkError::Newer(_) => newer.to_string(),
                    });
                    break;
                }
            };
            ended = span.is_none();

            if let Some((from, to)) = span {
                index.start_chunk(&lab);
                index.push_chunk(ChunkLocation {
                    from,
                    to,
                    offset: offset as u64,
                    len,
                });
            }

            lab = lab_after;
            index.update_marks(&lab.shared);
            chain.advance_past(&bytes[offset..offset + len]);
            offset += len;
        }

        index.valid_len = offset;
        if !ended {
            index.damage.get_or_insert_with(|| NO_END.to_owned());
        }

        Ok((index, lab))
    }

    /// Starts the next chunk. `before` is the state before the chunk's first message.
    pub fn start_chunk(&mut self, before: &Lab) {
        let chunk = self.chunks.len();
        let is_due = chunk.is_multiple_of(INITIAL_SPACING << self.thinned);
        let has_keyframe = self.keyframes.last().is_some_and(|frame| frame.chunk == chunk);
        if !is_due || has_keyframe {
            return;
        }

        if self.keyframes.len() == MAX_KEYFRAMES || self.keyframe_bytes() >= MAX_KEYFRAME_BYTES {
            self.thinned += 1;
            let spacing = INITIAL_SPACING << self.thinned;
            self.keyframes.retain(|frame| frame.chunk.is_multiple_of(spacing));
            if !chunk.is_multiple_of(spacing) {
                return;
            }
        }

        match serde_json::to_vec(before) {
            Ok(text) => {
                self.keyframes.push(Keyframe {
                    chunk,
                    compressed: compress(&text, Compression::fast()).into(),
                });
            }
            // A seek then starts from the previous keyframe, and takes longer.
            Err(error) => tracing::warn!(%error, "no keyframe"),
        }
    }

    /// Adds the chunk that was started, with its location in the file.
    pub fn push_chunk(&mut self, location: ChunkLocation) {
        self.chunks.push(location);
    }

    /// Adds marks for new journal entries, and for chapters of the lesson that have started.
    pub fn update_marks(&mut self, lab: &Shared) {
        let known = self.marks.len();
        let commands = lab
            .journal
            .entries_since(self.entries_seen)
            .filter(|entry| entry.actor != Actor::Lab);
        self.marks.extend(commands.map(|entry| Mark {
            at: entry.at,
            text: entry.text.clone(),
            is_chapter: false,
        }));
        self.entries_seen = lab.journal.total_entries_written();

        if let Some(script) = &lab.script {
            for (step, at) in script.chapter_starts.iter().skip(self.chapters_seen) {
                if let Some((number, name)) = script.chapter_of(*step) {
                    self.marks.push(Mark {
                        at: *at,
                        text: format!("chapter {number}: {name}"),
                        is_chapter: true,
                    });
                }
            }
            self.chapters_seen = script.chapter_starts.len();
        }

        self.marks[known..].sort_by_key(|mark| mark.at);
    }

    /// The time of the last message.
    pub fn last_message_at(&self) -> Stamp {
        self.chunks.last().map_or(Stamp(0), |location| location.to)
    }

    /// How many bytes of memory the keyframes take.
    pub fn keyframe_bytes(&self) -> usize {
        self.keyframes.iter().map(|frame| frame.compressed.len()).sum()
    }

    /// The first mark after `from` if `forward` is set, and otherwise the last one before it.
    pub fn adjacent_mark(&self, from: Stamp, forward: bool) -> Option<&Mark> {
        if forward {
            self.marks.iter().find(|mark| mark.at > from)
        } else {
            self.marks.iter().rev().find(|mark| mark.at < from)
        }
    }

    /// The last keyframe at or before `at`: the number of the chunk that it precedes, and the model.
    fn keyframe_at_or_before(&self, at: Stamp) -> (usize, Lab) {
        let chunk = self
            .chunks
            .partition_point(|location| location.from <= at)
            .saturating_sub(1);
        let mut frames = self.keyframes.iter().rev().filter(|frame| frame.chunk <= chunk);
        let read = |frame: &Keyframe| {
            let (text, _) = decompress(&frame.compressed).ok()?;
            Some((frame.chunk, serde_json::from_slice(&text).ok()?))
        };
        frames.find_map(read).unwrap_or_default()
    }
}

/// A chunk whose messages were applied to a lab.
struct ReplayedChunk {
    /// The times of its first and last message; None for the empty chunk that marks the end.
    span: Option<(Stamp, Stamp)>,
    lab_after: Lab,
    /// How many bytes it has in the file.
    len: usize,
}

/// Reads the chunk at the start of `bytes`, which must be the next one of `chain`, and applies it to a copy of the lab.
fn replay_chunk(bytes: &[u8], chain: &ChainLink, before: &Lab) -> Result<ReplayedChunk, ChunkError> {
    let chunk = read_chunk(bytes)?;
    chain.verify_matches(&chunk.link).map_err(ChunkError::Damaged)?;

    let from = chunk.messages.first().map(|(at, _)| *at);
    let to = chunk.messages.last().map(|(at, _)| *at);
    Ok(ReplayedChunk {
        span: from.zip(to),
        lab_after: apply_chunk(before, chunk.messages).map_err(ChunkError::Damaged)?,
        len: chunk.len,
    })
}

/// Applies a chunk's messages, or says why they are invalid: time never goes back, and ledger totals decrease only at
/// startup or on a reset.
fn apply_chunk(before: &Lab, messages: Vec<(Stamp, Msg)>) -> Result<Lab, String> {
    let mut lab = before.clone();
    for (at, msg) in messages {
        if at < lab.shared.now {
            return Err(format!(
                "its timestamps go backward, from {} to {} ms",
                lab.shared.now.0 / 1_000,
                at.0 / 1_000
            ));
        }

        let sums = ledger_sums(&lab);
        let is_restarting = lab.shared.stage == LabStage::Starting || lab.shared.is_resetting();
        update(&mut lab, at, msg);
        if !is_restarting
            && sums
                .iter()
                .zip(ledger_sums(&lab))
                .any(|(before, after)| after < *before)
        {
            return Err("a ledger total decreases without a reset".to_owned());
        }
    }
    Ok(lab)
}

fn ledger_sums(lab: &Lab) -> [u64; 5] {
    let counts = lab.first_group().ledger.counts();
    [
        counts.tried,
        counts.acked,
        counts.acked_with_warning,
        counts.failed,
        counts.unknown,
    ]
}

/// A position in a recording, and the lab's state at that time. Defaults to the start.
#[derive(Debug, Default)]
pub struct RecordingPlayer {
    pub lab: Lab,
    at: Stamp,
    /// The number of the next chunk to read.
    next_chunk: usize,
    /// What is left of the current chunk, last message first.
    rest: Vec<(Stamp, Msg)>,
}

impl RecordingPlayer {
    pub fn position(&self) -> Stamp {
        self.at
    }

    /// Seeks to a position, clamped to the recording's end.
    pub fn seek(&mut self, index: &RecordingIndex, source: &dyn RecordingSource, to: Stamp) -> Result<(), String> {
        let to = to.min(index.last_message_at());
        if to < self.at || to.ms_since(self.at) > NEAR_MS {
            (self.next_chunk, self.lab) = index.keyframe_at_or_before(to);
            self.rest = Vec::new();
        }

        while let Some((at, msg)) = self.next_message(index, source)? {
            if at > to {
                self.rest.push((at, msg));
                break;
            }
            update(&mut self.lab, at, msg);
        }

        self.lab.advance_clock(to);
        self.at = to;
        Ok(())
    }

    /// Advances to the next message that changes more than the clock and the charts; false if there is none.
    pub fn step_to_next_change(
        &mut self,
        index: &RecordingIndex,
        source: &dyn RecordingSource,
    ) -> Result<bool, String> {
        while let Some((at, msg)) = self.next_message(index, source)? {
            let is_notable = !msg.can_delay_redraw();
            update(&mut self.lab, at, msg);
            self.at = at;
            if is_notable {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next_message(
        &mut self,
        index: &RecordingIndex,
        source: &dyn RecordingSource,
    ) -> Result<Option<(Stamp, Msg)>, String> {
        while self.rest.is_empty() {
            let Some(location) = index.chunks.get(self.next_chunk) else {
                return Ok(None);
            };
            let bytes = source.read_chunk_bytes(location).map_err(|error| error.to_string())?;
            self.rest = read_chunk(&bytes).map_err(|error| error.to_string())?.messages;
            self.rest.reverse();
            self.next_chunk += 1;
        }
        Ok(self.rest.pop())
    }
}
