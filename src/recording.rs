//! A lab's whole history in a file: the stream of messages, from which `update` makes the same model again.
//!
//! The file is a row of gzip members, so `zcat FILE` shows it. The first member has the [`Header`]. Each other one is a part: some seconds of
//! messages, one `[microseconds, message]` a line; a part without messages is the end. Each part begins with a [`Chain`] to the member before it,
//! so that a missing, doubled or swapped part is noticed. Each has a checksum of its own, so everything before a damaged place can be read.

use std::io::{Read as _, Write as _};

use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::model::Stamp;
use crate::model::lab::messages::Msg;

pub mod as_scenario;
pub mod format_1;
pub mod keyframes;
pub mod shipped;

pub use keyframes::{Player, Reel};

/// The version of the format. It grows by one when an older replab could not read what a newer one writes.
pub const FORMAT: u32 = 2;
/// A part is closed after so many milliseconds, or when it has [`PART_BYTES`]: a crash of replab loses no more than that.
const PART_MS: u64 = 2_000;
const PART_BYTES: usize = 1 << 20;
/// replab writes no part that is larger unpacked: a file with a larger one comes from another program.
const UNPACKED_MAX: u64 = 64 << 20;

/// What is known of a recording before its first message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// [`FORMAT`]. The field's name shows what kind of file it is.
    pub replab_recording: u32,
    /// The version of replab that wrote it.
    pub replab: String,
    /// The lab's id.
    pub lab: String,
    /// "docker" or "process".
    pub runtime: String,
    /// The image, or the folder of PostgreSQL's programs.
    pub source: String,
    /// The lesson's title, if one was played.
    pub title: Option<String>,
    /// When it began, in RFC 3339.
    pub began: String,
    /// The seed of a chaos run.
    pub seed: Option<u64>,
}

/// Ties a member to the one before it: the first line of every member but the first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// This member's number; the first one has 0.
    member: u64,
    /// The first half of the SHA-256 of the member before it, over its bytes in the file.
    after: String,
}

impl Chain {
    /// The link of the member after the first.
    pub fn of(head: &[u8]) -> Self {
        Self { member: 1, after: digest(head) }
    }

    /// Adds a member that was written, and becomes the link of the next one.
    pub fn add(&mut self, member: &[u8]) {
        *self = Self { member: self.member + 1, after: digest(member) };
    }

    fn check(&self, found: &Self) -> Result<(), String> {
        let (wanted, part) = (self.member, found.member);
        if part != wanted {
            Err(format!(
                "part {part} stands where part {wanted} belongs: one is missing, doubled or in the wrong place"
            ))
        } else if found.after != self.after {
            Err(format!("what stands before part {part} is not what was written there"))
        } else {
            Ok(())
        }
    }

    /// The last member of a complete recording, without messages. If it is missing, the lab runs, replab was killed, or the file is cut off.
    pub fn tail(&self) -> Vec<u8> {
        pack(&json_line(self), Compression::default())
    }
}

fn json_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).unwrap_or_else(|e| unreachable!("it is plain data: {e}"));
    line.push(b'\n');
    line
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty())
}

fn digest(member: &[u8]) -> String {
    Sha256::digest(member)[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Where a part is in the file, and what time it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartIndex {
    /// The time of its first message.
    pub from: Stamp,
    /// The time of its last message.
    pub to: Stamp,
    /// Its first byte in the file.
    pub offset: u64,
    /// How many bytes it has.
    pub len: usize,
}

/// Messages that are not in the file yet.
#[derive(Debug, Default)]
pub struct Part {
    text: Vec<u8>,
    span: Option<(Stamp, Stamp)>,
}

impl Part {
    /// Whether it has no messages.
    pub fn is_empty(&self) -> bool {
        self.span.is_none()
    }

    /// Adds a message; true when the part is full.
    pub fn add(&mut self, at: Stamp, msg: &Msg) -> serde_json::Result<bool> {
        let kept = self.text.len();
        if let Err(error) = serde_json::to_writer(&mut self.text, &(at, msg)) {
            self.text.truncate(kept);
            return Err(error);
        }
        self.text.push(b'\n');
        let from = self.span.map_or(at, |(from, _)| from);
        self.span = Some((from, at));
        Ok(at.ms_since(from) >= PART_MS || self.text.len() >= PART_BYTES)
    }

    /// Packs the part, to be written at `offset` as the next member of `chain`; None where it is empty.
    pub fn seal(&mut self, offset: u64, chain: &Chain) -> Option<(PartIndex, Vec<u8>)> {
        let (from, to) = self.span.take()?;
        let mut text = json_line(chain);
        text.append(&mut self.text);
        let bytes = pack(&text, Compression::default());
        Some((PartIndex { from, to, offset, len: bytes.len() }, bytes))
    }
}

/// The first member of a file.
pub fn head(header: &Header) -> Vec<u8> {
    pack(&json_line(header), Compression::default())
}

/// Why a file can't be replayed at all.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReadable {
    /// It is another kind of file.
    #[error("it is not a recording of replab's")]
    Foreign,
    /// A newer replab wrote it.
    #[error("it has format {0}; this replab reads up to {FORMAT}: use a newer one")]
    Newer(u32),
}

/// Reads the first member: the header, and where the next member begins. Headers of older formats can be read, too.
pub fn read_head(bytes: &[u8]) -> Result<(Header, usize), NotReadable> {
    let (text, len) = unpack(bytes).map_err(|_| NotReadable::Foreign)?;
    let header: Header = serde_json::from_slice(&text).map_err(|_| NotReadable::Foreign)?;
    if header.replab_recording > FORMAT {
        return Err(NotReadable::Newer(header.replab_recording));
    }
    Ok((header, len))
}

/// A part that was read.
#[derive(Debug)]
pub struct Read {
    /// Its tie to the member before it.
    pub tie: Chain,
    /// Its messages; none in the last part.
    pub messages: Vec<(Stamp, Msg)>,
    /// How many bytes it has in the file.
    pub len: usize,
}

/// Reads the part at the start of `bytes`. The error says what is wrong with it.
pub fn read_part(bytes: &[u8]) -> Result<Read, String> {
    let in_words = |error: serde_json::Error| error.to_string();
    let (text, len) = unpack(bytes).map_err(|error| error.to_string())?;
    let mut lines = lines(&text);
    let tie = serde_json::from_slice(lines.next().unwrap_or_default()).map_err(in_words)?;
    let messages = lines.map(serde_json::from_slice).collect::<Result<_, _>>().map_err(in_words)?;
    Ok(Read { tie, messages, len })
}

/// All messages of a recording, up to where it is damaged.
pub fn messages(bytes: &[u8]) -> impl Iterator<Item = (Stamp, Msg)> {
    let mut rest = read_head(bytes).map_or(&[][..], |(_, len)| &bytes[len..]);
    let parts = std::iter::from_fn(move || {
        let part = read_part(rest).ok()?;
        rest = &rest[part.len..];
        Some(part.messages)
    });
    parts.flatten()
}

/// Packs one member.
fn pack(text: &[u8], how: Compression) -> Vec<u8> {
    let mut packer = GzEncoder::new(Vec::new(), how);
    let done = packer.write_all(text).and_then(|()| packer.finish());
    done.unwrap_or_else(|e| unreachable!("memory takes it all: {e}"))
}

/// Unpacks the member at the start of `bytes`; also gives its packed length.
fn unpack(bytes: &[u8]) -> std::io::Result<(Vec<u8>, usize)> {
    let mut unpacker = GzDecoder::new(bytes).take(UNPACKED_MAX);
    let mut text = Vec::new();
    unpacker.read_to_end(&mut text)?;
    if unpacker.limit() == 0 {
        return Err(std::io::Error::other("a part is larger than any of ours"));
    }
    Ok((text, bytes.len() - unpacker.into_inner().into_inner().len()))
}

#[cfg(test)]
mod tests;
