//! Reads a recording of any format, chunk by chunk, and checks that it is whole. The file may be a stranger's, so only
//! one chunk's text is in memory at a time.

use replab_cluster::decisions::Decision;
use replab_data::Stamp;
use replab_lab::messages::Msg;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::{ChainLink, ChunkLocation, DECIDED, Entry, FORMAT, Header, RecordingError, decompress, migration};

const MAX_HEADER_BYTES: u64 = 64 << 10;

/// Why the reading of a recording ended early.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("part {part} is damaged: {why:.100}")]
    Damaged { part: u64, why: String },
    /// A line's checksum and JSON are valid, but this replab doesn't know its message. Releases add messages and
    /// commands without changing [`FORMAT`].
    #[error("a newer replab wrote it, so upgrade replab to read it ({0:.100})")]
    Newer(String),
    /// Everything could be read, but the end marker is missing.
    #[error("it has no end marker: the lab is still running, replab was killed, or the file was cut off")]
    NoEnd,
}

#[derive(Deserialize)]
struct FirstMember {
    #[serde(flatten)]
    header: Header,
    /// The earliest files of format 1 have no end marker, and lack this field.
    #[serde(default)]
    end_marked: bool,
}

#[derive(Deserialize)]
enum DecisionLine {
    Decided(Vec<Decision>),
}

#[derive(Debug)]
pub struct Reader<'a> {
    pub header: Header,
    bytes: &'a [u8],
    /// Where the next member begins.
    offset: usize,
    chain: ChainLink,
    needs_end_marker: bool,
    last_at: Stamp,
}

/// A member whose checksum and place in the chain are right. Its lines haven't been parsed yet.
#[derive(Debug)]
pub(crate) struct Member<'a> {
    pub bytes: &'a [u8],
    /// Its text without the link. The end marker has none.
    pub lines: String,
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Result<Self, RecordingError> {
        let (text, offset) = crate::decompress_at_most(bytes, MAX_HEADER_BYTES).map_err(|_| RecordingError::Foreign)?;
        let FirstMember { header, end_marked } = serde_json::from_slice(&text).map_err(|_| RecordingError::Foreign)?;
        if header.replab_recording > FORMAT {
            return Err(RecordingError::Newer(header.replab_recording));
        }

        Ok(Self {
            needs_end_marker: end_marked || has_links(header.replab_recording),
            header,
            bytes,
            offset,
            chain: ChainLink::after_header(&bytes[..offset]),
            last_at: Stamp(0),
        })
    }

    /// How many bytes have been read without an error.
    pub(crate) fn offset(&self) -> usize {
        self.offset
    }

    /// Passes each entry of the next chunk to `visit`, with its line. Returns None at the end of a whole recording.
    pub fn read_chunk<E: From<ReadError>>(
        &mut self,
        mut visit: impl FnMut(&str, Entry) -> Result<(), E>,
    ) -> Result<Option<ChunkLocation>, E> {
        if self.offset == self.bytes.len() {
            return if self.needs_end_marker {
                Err(ReadError::NoEnd.into())
            } else {
                Ok(None)
            };
        }

        let member = self.peek_member()?;
        let mut from = None;
        for parsed in member.entries(self.header.replab_recording) {
            let (line, entry) = parsed.map_err(|(line, why)| self.explain(line, &why))?;
            if entry.at < self.last_at {
                return Err(self.damaged("its timestamps go backward").into());
            }
            self.last_at = entry.at;
            from.get_or_insert(entry.at);
            visit(line, entry)?;
        }

        let location = from.map(|from| ChunkLocation {
            from,
            to: self.last_at,
            offset: self.offset as u64,
            len: member.bytes.len(),
        });
        self.advance_past(&member);
        if location.is_none() && self.offset < self.bytes.len() {
            return Err(self.damaged("there is data after the end").into());
        }
        Ok(location)
    }

    pub(crate) fn peek_member(&self) -> Result<Member<'a>, ReadError> {
        let rest = &self.bytes[self.offset..];
        let (link, member) = decode_member(rest, self.header.replab_recording).map_err(|why| self.damaged(why))?;
        if let Some(link) = link {
            self.chain.verify_matches(&link).map_err(|why| self.damaged(why))?;
        }
        Ok(member)
    }

    pub(crate) fn advance_past(&mut self, member: &Member<'_>) {
        self.chain.advance_past(member.bytes);
        self.offset += member.bytes.len();
    }

    fn damaged(&self, why: impl Into<String>) -> ReadError {
        ReadError::Damaged {
            part: self.chain.member,
            why: why.into(),
        }
    }

    fn explain(&self, line: &str, why: &serde_json::Error) -> ReadError {
        match serde_json::from_str::<(Stamp, IgnoredAny)>(line) {
            Ok(_) => ReadError::Newer(why.to_string()),
            Err(_) => self.damaged(why.to_string()),
        }
    }
}

/// The members of format 1 don't name the one before them.
pub(crate) fn has_links(format: u32) -> bool {
    format > 1
}

/// Decompresses the member at the start of `bytes`.
pub(crate) fn decode_member(bytes: &[u8], format: u32) -> Result<(Option<ChainLink>, Member<'_>), String> {
    let (text, len) = decompress(bytes).map_err(|why| why.to_string())?;
    let mut lines = String::from_utf8(text).map_err(|why| why.to_string())?;
    let mut link = None;
    if has_links(format) {
        let first_line = lines.drain(..lines.find('\n').map_or(lines.len(), |end| end + 1));
        link = Some(serde_json::from_str(first_line.as_str()).map_err(|why| why.to_string())?);
    }

    let bytes = &bytes[..len];
    Ok((link, Member { bytes, lines }))
}

impl Member<'_> {
    /// Each entry with the line of its message, or a line that can't be parsed.
    pub(crate) fn entries(
        &self,
        format: u32,
    ) -> impl Iterator<Item = Result<(&str, Entry), (&str, serde_json::Error)>> {
        let mut lines = self.lines.lines().peekable();
        std::iter::from_fn(move || {
            let line = lines.next()?;
            let decision_line = lines.next_if(|next| holds_decisions(next));
            Some(parse_entry(line, decision_line, format).map(|entry| (line, entry)))
        })
    }
}

fn holds_decisions(line: &str) -> bool {
    line.split_once(',').is_some_and(|(_, rest)| rest.starts_with(DECIDED))
}

fn parse_entry<'a>(
    line: &'a str,
    decision_line: Option<&'a str>,
    format: u32,
) -> Result<Entry, (&'a str, serde_json::Error)> {
    let (at, msg) = parse_message(line, format).map_err(|why| (line, why))?;
    let mut decisions = Vec::new();
    if let Some(line) = decision_line {
        (Stamp(_), DecisionLine::Decided(decisions)) = serde_json::from_str(line).map_err(|why| (line, why))?;
    }

    let decisions = (format >= migration::FIRST_WITH_DECISIONS).then_some(decisions);
    Ok(Entry { at, msg, decisions })
}

/// Generic readers call this too, so that the large deserialiser isn't compiled again in each crate that uses them.
pub(crate) fn parse_message(line: &str, format: u32) -> serde_json::Result<(Stamp, Msg)> {
    serde_json::from_str(&migration::convert_line(line, format))
}
