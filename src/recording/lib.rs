//! A lab's whole history in a file: the messages that it received, and what it decided because of each.
//!
//! The file is a sequence of gzip members, so `zcat FILE` shows it. The first member has the [`Header`]. Each other one
//! is a chunk: a few seconds of messages, one `[microseconds, message]` per line. If a message has led to decisions,
//! the next line has them. An empty chunk marks the end.
//!
//! Each chunk starts with a [`ChainLink`] to the previous member, so that a missing, duplicated or swapped chunk is
//! detected. Each has its own checksum, so everything before a corrupt chunk can be read.

use std::io::{Read as _, Write as _};

use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use replab_cluster::command::CommandOrigin;
use replab_cluster::decisions::Decision;
use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Applied, Lab};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub mod as_scenario;
mod home;
pub mod keyframes;
pub mod migration;
mod password_mask;
mod reader;
pub mod rewrite;
pub mod shipped;

pub use home::Home;
pub use keyframes::{RecordingIndex, RecordingPlayer};
pub use password_mask::PasswordMask;
pub use reader::{ReadError, Reader};

/// The version of the format. It is incremented when the file's structure changes.
pub const FORMAT: u32 = 3;
/// A chunk is closed after this many milliseconds, or at [`CHUNK_BYTES`]: a crash of replab loses no more than that.
const CHUNK_MS: u64 = 2_000;
const CHUNK_BYTES: usize = 1 << 20;
/// replab never writes a chunk that is larger uncompressed, so a file with one comes from another program.
const MAX_UNCOMPRESSED_BYTES: u64 = 64 << 20;

/// How the line after a message continues after its time, if the message has led to decisions.
const DECIDED: &str = r#"{"Decided":"#;

/// The metadata that precedes the first message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// [`FORMAT`]. The field's name shows what kind of file it is.
    pub replab_recording: u32,
    /// The version of replab that wrote it.
    pub replab: String,
    pub lab: String,
    /// "docker" or "process".
    pub runtime: String,
    /// The image, or the directory of PostgreSQL's binaries.
    pub source: String,
    /// The lesson's title, if one was played.
    pub title: Option<String>,
    /// When it started, in RFC 3339. Every release must be able to read a header, to see which format follows.
    #[serde(rename = "began")]
    pub started: String,
    /// The seed of a chaos run.
    pub seed: Option<u64>,
    /// In a hand-in, a random ID of the student's account on their computer. It tells namesakes apart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
}

/// A message, with what the lab decided because of it.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub at: Stamp,
    pub msg: Msg,
    /// None in the formats that hold no decisions.
    pub decisions: Option<Vec<Decision>>,
}

impl Entry {
    pub fn apply_to(self, lab: &mut Lab) -> Applied {
        replab_lab::apply(lab, self.at, self.msg, self.decisions)
    }
}

/// Links a member to the previous one: the first line of every member but the first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainLink {
    /// This member's number; the first one has 0.
    member: u64,
    /// The first half of the SHA-256 of the member before it, over its bytes in the file.
    after: String,
}

impl ChainLink {
    /// The link of the member after the first.
    pub fn after_header(header_bytes: &[u8]) -> Self {
        Self {
            member: 1,
            after: digest(header_bytes),
        }
    }

    /// Advances the chain past a member that was written.
    pub fn advance_past(&mut self, gzip_member: &[u8]) {
        *self = Self {
            member: self.member + 1,
            after: digest(gzip_member),
        };
    }

    /// An error unless the link that was `found` in the file is this one.
    fn verify_matches(&self, found: &Self) -> Result<(), String> {
        let expected = self.member;
        let chunk = found.member;
        if chunk != expected {
            Err(format!(
                "part {chunk} is in its place, so one is missing, duplicated or out of order"
            ))
        } else if found.after != self.after {
            Err("the data before it is not what was written there".to_owned())
        } else {
            Ok(())
        }
    }

    /// The last member of a complete recording, without messages. If it is missing, the lab is still running, replab
    /// was killed, or the file is truncated.
    pub fn encode_end_of_recording(&self) -> Vec<u8> {
        compress(&json_line(self), Compression::default())
    }
}

fn json_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).unwrap_or_else(|e| unreachable!("it is plain data: {e}"));
    line.push(b'\n');
    line
}

fn digest(gzip_member: &[u8]) -> String {
    hex::encode(&Sha256::digest(gzip_member)[..16])
}

/// Where a chunk is in the file, and what time it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkLocation {
    /// The time of its first message.
    pub from: Stamp,
    /// The time of its last message.
    pub to: Stamp,
    /// Its first byte in the file.
    pub offset: u64,
    /// Its length in bytes.
    pub len: usize,
}

/// Messages that are not in the file yet.
#[derive(Debug, Default)]
pub struct RecordingChunk {
    text: Vec<u8>,
    span: Option<(Stamp, Stamp)>,
    home: Home,
}

impl RecordingChunk {
    /// An empty chunk, whose messages will have `~` instead of the home directory.
    pub fn hiding(home: Home) -> Self {
        Self {
            home,
            ..Self::default()
        }
    }

    pub fn is_empty(&self) -> bool {
        self.span.is_none()
    }

    pub fn is_full(&self) -> bool {
        self.span.is_some_and(|(from, to)| to.ms_since(from) >= CHUNK_MS) || self.text.len() >= CHUNK_BYTES
    }

    pub fn push(&mut self, at: Stamp, msg: &Msg) -> serde_json::Result<()> {
        if let Msg::Open(config) = msg {
            // The lesson's steps stay as their author wrote them, because `grade` compares them.
            let mut config = config.clone();
            config.source = self.home.hide(&config.source).into_owned();
            if let Some(script) = &mut config.script {
                script.name = self.home.hide(&script.name).into_owned();
            }
            self.text.extend(serde_json::to_vec(&(at, Msg::Open(config)))?);
        } else if let Msg::Revise(_) = msg {
            self.text.extend(serde_json::to_vec(&(at, msg))?);
        } else {
            let line = serde_json::to_string(&(at, msg))?;
            self.text.extend(self.home.hide(&line).as_bytes());
        }

        self.text.push(b'\n');
        let from = self.span.map_or(at, |(from, _)| from);
        self.span = Some((from, at));
        Ok(())
    }

    /// Adds the decisions of the last message. They always share its chunk.
    pub fn push_decisions(&mut self, decisions: &[Decision]) -> serde_json::Result<()> {
        let Some((_, at)) = self.span.filter(|_| !decisions.is_empty()) else {
            return Ok(());
        };

        let mut list = Vec::new();
        for decision in decisions {
            let json = serde_json::to_string(decision)?;
            // A lesson's command must match its step in the first message.
            let is_from_lesson =
                matches!(decision, Decision::Command(request, _) if request.origin == CommandOrigin::Script);
            list.push(if is_from_lesson {
                json
            } else {
                self.home.hide(&json).into_owned()
            });
        }
        self.text
            .extend(format!("[{},{DECIDED}[{}]}}]\n", at.0, list.join(",")).as_bytes());
        Ok(())
    }

    /// Compresses and empties the chunk, to be written at `offset` as the next member of `chain`; None if it is empty.
    pub fn take_compressed(&mut self, offset: u64, chain: &ChainLink) -> Option<(ChunkLocation, Vec<u8>)> {
        let (from, to) = self.span.take()?;
        let mut text = json_line(chain);
        text.append(&mut self.text);
        let bytes = compress(&text, Compression::default());

        let location = ChunkLocation {
            from,
            to,
            offset,
            len: bytes.len(),
        };
        Some((location, bytes))
    }
}

/// The first member of a file.
pub fn encode_header(header: &Header) -> Vec<u8> {
    compress(&json_line(header), Compression::default())
}

/// Why a file can't be replayed at all.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordingError {
    #[error("it is not a replab recording")]
    Foreign,
    /// A newer replab wrote it.
    #[error("it has format {0}; this replab reads up to {FORMAT}: use a newer replab")]
    Newer(u32),
}

/// Reads the first member: the header, and where the next member starts. Headers of older formats can be read, too.
pub fn read_header(bytes: &[u8]) -> Result<(Header, usize), RecordingError> {
    let reader = Reader::new(bytes)?;
    let len = reader.offset();
    Ok((reader.header, len))
}

/// All entries of a recording, up to the chunk in which it is damaged.
pub fn entries(bytes: &[u8]) -> impl Iterator<Item = Entry> {
    let mut reader = Reader::new(bytes).ok();
    let chunks = std::iter::from_fn(move || {
        let mut entries = Vec::new();
        let read = reader.as_mut()?.read_chunk(|_, entry| {
            entries.push(entry);
            Ok::<(), ReadError>(())
        });
        read.ok()?.map(|_| entries)
    });
    chunks.flatten()
}

/// Compresses one member.
fn compress(text: &[u8], level: Compression) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    let done = encoder.write_all(text).and_then(|()| encoder.finish());
    done.unwrap_or_else(|e| unreachable!("writing to memory can't fail: {e}"))
}

/// Decompresses the member at the start of `bytes`, and also returns its compressed length.
fn decompress(bytes: &[u8]) -> std::io::Result<(Vec<u8>, usize)> {
    decompress_at_most(bytes, MAX_UNCOMPRESSED_BYTES)
}

fn decompress_at_most(bytes: &[u8], limit: u64) -> std::io::Result<(Vec<u8>, usize)> {
    let mut decoder = GzDecoder::new(bytes).take(limit);
    let mut text = Vec::new();
    decoder.read_to_end(&mut text)?;
    if decoder.limit() == 0 {
        return Err(std::io::Error::other("a part exceeds the size limit"));
    }

    let unread = decoder.into_inner().into_inner();
    Ok((text, bytes.len() - unread.len()))
}
