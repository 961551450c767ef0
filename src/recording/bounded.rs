//! Reads a recording from a stranger once, from start to end, with bounded memory and time.

use replab_model::Stamp;
use replab_model::cluster::messages::Msg;

use crate::{ChainLink, ChunkError, Header, RecordingError, decompress_at_most, lines, parse_message, read_header};

const MAX_HEADER_BYTES: u64 = 64 << 10;
/// A chunk has a megabyte and one more message. The largest message is the first, with the lesson.
const MAX_CHUNK_BYTES: u64 = 8 << 20;
/// Bytes of messages in all: some four hours of a lesson.
const MAX_TEXT_BYTES: usize = 256 << 20;

/// Why the reading of a recording ended early.
#[derive(Debug, thiserror::Error)]
pub enum ReadError<E> {
    /// The file is damaged, or exceeds a limit.
    #[error("{0}")]
    Damaged(String),
    /// See [`ChunkError::Newer`].
    #[error("{0}")]
    Newer(ChunkError),
    /// Everything could be read, but the end marker is missing.
    #[error("it has no end marker: the lab was still running, replab was killed, or the file was cut off")]
    NoEnd,
    /// The caller refused a message, with this error.
    #[error("{0}")]
    Refused(E),
}

/// Passes each message to `visit`, with its line. Returns the header, and why the reading ended early, if it did.
pub fn read_messages<E>(
    bytes: &[u8],
    visit: impl FnMut(&[u8], Stamp, Msg) -> Result<(), E>,
) -> Result<(Header, Option<ReadError<E>>), RecordingError> {
    decompress_at_most(bytes, MAX_HEADER_BYTES).map_err(|_| RecordingError::Foreign)?;
    let (header, len) = read_header(bytes)?;

    let (header_bytes, chunks) = bytes.split_at(len);
    let error = read_chunks(ChainLink::after_header(header_bytes), chunks, visit).err();
    Ok((header, error))
}

fn read_chunks<E>(
    mut chain: ChainLink,
    mut rest: &[u8],
    mut visit: impl FnMut(&[u8], Stamp, Msg) -> Result<(), E>,
) -> Result<(), ReadError<E>> {
    use ReadError::{Damaged, Refused};

    let mut text_bytes = 0;
    let mut last_at = Stamp(0);
    while !rest.is_empty() {
        let part = chain.member;
        let unreadable =
            |why: &dyn std::fmt::Display| Damaged(format!("part {part} can't be read ({:.100})", why.to_string()));
        let (text, len) = decompress_at_most(rest, MAX_CHUNK_BYTES).map_err(|why| unreadable(&why))?;
        text_bytes += text.len();
        if text_bytes > MAX_TEXT_BYTES {
            return Err(Damaged(format!(
                "it has more than {} MB of messages",
                MAX_TEXT_BYTES >> 20
            )));
        }

        let mut lines = lines(&text).peekable();
        let link: ChainLink =
            serde_json::from_slice(lines.next().unwrap_or_default()).map_err(|why| unreadable(&why))?;
        chain.verify_matches(&link).map_err(Damaged)?;

        // A chunk without messages marks the end.
        if lines.peek().is_none() {
            return if len == rest.len() {
                Ok(())
            } else {
                Err(Damaged("there is data after its end".to_owned()))
            };
        }

        for line in lines {
            let (at, msg) = parse_message(line).map_err(|why| match why {
                ChunkError::Damaged(why) => unreadable(&why),
                newer @ ChunkError::Newer(_) => ReadError::Newer(newer),
            })?;
            if at < last_at {
                return Err(Damaged(format!("its timestamps go backward in part {part}")));
            }

            last_at = at;
            visit(line, at, msg).map_err(Refused)?;
        }

        chain.advance_past(&rest[..len]);
        rest = &rest[len..];
    }

    Err(ReadError::NoEnd)
}
