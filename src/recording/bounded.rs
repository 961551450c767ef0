//! Reads a recording from a stranger once, from start to end, with bounded memory and time.

use crate::model::Stamp;
use crate::model::lab::messages::Msg;
use crate::recording::{ChainLink, Header, RecordingError, decompress_at_most, lines, read_header};

const MAX_HEADER_BYTES: u64 = 64 << 10;
/// A chunk has a megabyte and one more message. The largest message is the first, with the lesson.
const MAX_CHUNK_BYTES: u64 = 8 << 20;
/// Bytes of messages in all: some four hours of a lesson.
const MAX_TEXT_BYTES: usize = 256 << 20;

/// Passes each message to `visit`, with its line. Returns the header, and why the reading ended early: damage, a limit, or the error of `visit`.
pub fn read_messages(
    bytes: &[u8],
    visit: impl FnMut(&[u8], Stamp, Msg) -> Result<(), String>,
) -> Result<(Header, Option<String>), RecordingError> {
    decompress_at_most(bytes, MAX_HEADER_BYTES).map_err(|_| RecordingError::Foreign)?;
    let (header, len) = read_header(bytes)?;
    Ok((
        header,
        read_chunks(ChainLink::after_header(&bytes[..len]), &bytes[len..], visit).err(),
    ))
}

fn read_chunks(
    mut chain: ChainLink,
    mut rest: &[u8],
    mut visit: impl FnMut(&[u8], Stamp, Msg) -> Result<(), String>,
) -> Result<(), String> {
    let (mut text_bytes, mut last) = (0, Stamp(0));
    while !rest.is_empty() {
        let part = chain.member;
        let unreadable = |why: &dyn std::fmt::Display| format!("part {part} can't be read ({:.100})", why.to_string());
        let (text, len) = decompress_at_most(rest, MAX_CHUNK_BYTES).map_err(|why| unreadable(&why))?;
        text_bytes += text.len();
        if text_bytes > MAX_TEXT_BYTES {
            return Err(format!("it has more than {} MB of messages", MAX_TEXT_BYTES >> 20));
        }
        let mut lines = lines(&text).peekable();
        let link: ChainLink =
            serde_json::from_slice(lines.next().unwrap_or_default()).map_err(|why| unreadable(&why))?;
        chain.verify_matches(&link)?;
        if lines.peek().is_none() {
            return if len == rest.len() {
                Ok(())
            } else {
                Err("there is data after its end".to_owned())
            };
        }
        for line in lines {
            let (at, msg): (Stamp, Msg) = serde_json::from_slice(line).map_err(|why| unreadable(&why))?;
            if at < std::mem::replace(&mut last, at) {
                return Err(format!("its time goes backward in part {part}"));
            }
            visit(line, at, msg)?;
        }
        chain.advance_past(&rest[..len]);
        rest = &rest[len..];
    }
    Err("it has no end: the lab was still running, or replab was killed, or the file was cut off".to_owned())
}
