//! Seeking in a recording: stores periodic keyframes (the compressed model) and replays the messages from the nearest
//! one. When there are too many keyframes, every other one is dropped, so memory stays bounded however long a lab runs.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use flate2::Compression;
use replab_cluster::LabStage;
use replab_cluster::journal::Actor;
use replab_data::Stamp;
use replab_lab::Lab;
use replab_lesson::script::TextMoment;

use crate::reader::decode_member;
use crate::{ChunkLocation, Entry, Header, ReadError, Reader, RecordingError, compress, decompress};

/// Each keyframe takes tens of kilobytes; more of them make seeks faster.
const MAX_KEYFRAMES: usize = 256;
/// With a full journal and full logs, a keyframe takes hundreds of kilobytes, so their total size is limited too.
pub const MAX_KEYFRAME_BYTES: usize = 32 * 1024 * 1024;
/// The initial number of chunks between two keyframes.
const INITIAL_SPACING: usize = 8;
/// The player replays forward up to this many milliseconds; for a longer seek it starts from a keyframe.
const NEAR_MS: u64 = 20_000;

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
    /// When its replay stopped matching what the lab did. The journal says why.
    pub drifted_at: Option<Stamp>,
    /// The length of the undamaged prefix, in bytes.
    pub valid_len: usize,
    /// Positions to jump to, oldest first.
    pub marks: Vec<Mark>,
    /// The lesson's texts as they followed each other. Empty while the lab is running.
    pub texts: Vec<TextMoment>,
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

    /// Reads a whole recording, up to the first damage; also returns the final state.
    pub fn load(bytes: &[u8]) -> Result<(Self, Lab), RecordingError> {
        let mut reader = Reader::new(bytes)?;
        let mut index = Self::new(reader.header.clone());
        let mut lab = Lab::default();
        loop {
            let mut after = lab.clone();
            let part = index.chunks.len() as u64 + 1;
            match reader.read_chunk(|_, entry| apply_if_valid(&mut after, entry, part)) {
                Ok(Some(location)) => {
                    index.start_chunk(&lab);
                    index.push_chunk(location);
                    lab = after;
                    index.update_marks(&lab);
                }
                Ok(None) => break,
                Err(error) => {
                    index.damage = Some(error.to_string());
                    break;
                }
            }
        }

        index.valid_len = reader.offset();
        index.drifted_at = lab.shared.drifted_at;
        // After a rebuild, the same text appears again.
        let moments = lab.lesson().map_or(&[][..], |script| &script.playback.text_moments);
        let repetitions = moments.chunk_by(|a, b| a.step == b.step);
        index.texts = repetitions.filter_map(<[_]>::last).copied().collect();
        Ok((index, lab))
    }

    /// What a user must be told before they rely on the replay; None if it is whole and faithful.
    pub fn warning(&self) -> Option<String> {
        let drift = self.drifted_at.map(|at| {
            format!(
                "from {} on, the replay may differ from what the lab did",
                at.format_elapsed()
            )
        });
        let until = self.last_message_at().format_elapsed();
        let damage = self
            .damage
            .as_ref()
            .map(|why| format!("{why}; only the part up to {until} can be shown"));
        drift
            .into_iter()
            .chain(damage)
            .reduce(|first, second| format!("{first}; {second}"))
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
    pub fn update_marks(&mut self, lab: &Lab) {
        let known = self.marks.len();
        let commands = lab
            .shared
            .journal
            .entries_since(self.entries_seen)
            .filter(|entry| entry.actor != Actor::Lab);
        self.marks.extend(commands.map(|entry| Mark {
            at: entry.at,
            text: entry.text.clone(),
            is_chapter: false,
        }));
        self.entries_seen = lab.shared.journal.total_entries_written();

        if let Some(script) = lab.script() {
            for (step, at) in script.playback.chapter_starts.iter().skip(self.chapters_seen) {
                if let Some((number, name)) = script.chapter_of(*step) {
                    self.marks.push(Mark {
                        at: *at,
                        text: format!("chapter {number}: {name}"),
                        is_chapter: true,
                    });
                }
            }
            self.chapters_seen = script.playback.chapter_starts.len();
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
            // `from_slice` would generate a second deserializer for the types that messages have too.
            Some((frame.chunk, serde_json::from_str(str::from_utf8(&text).ok()?).ok()?))
        };
        frames.find_map(read).unwrap_or_default()
    }
}

/// The charts rely on totals that decrease only at startup or on a reset.
fn apply_if_valid(lab: &mut Lab, entry: Entry, part: u64) -> Result<(), ReadError> {
    let sums = ledger_sums(lab);
    let is_restarting = lab.shared.stage == LabStage::Starting || lab.shared.is_resetting();
    entry.apply_to(lab);

    let has_shrunk = || sums.iter().zip(ledger_sums(lab)).any(|(before, after)| after < *before);
    if !is_restarting && has_shrunk() {
        let why = "a ledger total decreases without a reset".to_owned();
        return Err(ReadError::Damaged { part, why });
    }
    Ok(())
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
    rest: Vec<Entry>,
    /// Where the lab was at the text that its user has gone back to.
    earlier: Option<Box<Self>>,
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

        while let Some(entry) = self.next_entry(index, source)? {
            if entry.at > to {
                self.rest.push(entry);
                break;
            }
            entry.apply_to(&mut self.lab);
        }

        self.lab.advance_clock(to);
        self.at = to;
        Ok(())
    }

    /// What the lab's screen showed, if its user had gone back to an earlier text.
    pub fn earlier_screen(
        &mut self,
        index: &RecordingIndex,
        source: &dyn RecordingSource,
    ) -> Result<Option<Lab>, String> {
        let script = self.lab.script();
        let Some(moment) = script.and_then(|script| script.moment_of_text(script.playback.reread?)) else {
            return Ok(None);
        };

        let earlier = self.earlier.get_or_insert_default();
        earlier.seek(index, source, moment.at)?;
        Ok(Some(self.lab.with_earlier_screen(earlier.lab.clone())))
    }

    /// Advances to the next message that changes more than the clock and the charts; false if there is none.
    pub fn step_to_next_change(
        &mut self,
        index: &RecordingIndex,
        source: &dyn RecordingSource,
    ) -> Result<bool, String> {
        while let Some(entry) = self.next_entry(index, source)? {
            let is_notable = !entry.msg.can_delay_redraw();
            self.at = entry.at;
            entry.apply_to(&mut self.lab);
            if is_notable {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next_entry(&mut self, index: &RecordingIndex, source: &dyn RecordingSource) -> Result<Option<Entry>, String> {
        while self.rest.is_empty() {
            let Some(location) = index.chunks.get(self.next_chunk) else {
                return Ok(None);
            };
            let bytes = source.read_chunk_bytes(location).map_err(|error| error.to_string())?;
            let format = index.header.replab_recording;
            let (_, member) = decode_member(&bytes, format)?;
            let entries = member.entries(format).map(|parsed| parsed.map(|(_, entry)| entry));
            self.rest = entries.collect::<Result<_, _>>().map_err(|(_, why)| why.to_string())?;
            self.rest.reverse();
            self.next_chunk += 1;
        }
        Ok(self.rest.pop())
    }
}
