//! Finds message boundaries in one direction of a PostgreSQL connection, without copying message bodies ("Message
//! Formats" in the manual).

/// The start of a message.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageHeader {
    /// The type byte; 0 for a startup message, which has none.
    pub kind: u8,
    /// In bytes, including the length field but not the type byte.
    pub length: u32,
    /// The protocol version or request code of a startup message.
    pub code: Option<u32>,
}

/// The position in a byte stream that arrives in arbitrary pieces. Call [`Self::consume_body`] and
/// [`Self::consume_header`] alternately.
#[derive(Clone, Debug, Default)]
pub struct Framer {
    header: [u8; 8],
    header_bytes: usize,
    remaining_bytes: usize,
}

impl Framer {
    /// Whether part of the current message's body has not arrived yet.
    pub fn is_in_body(&self) -> bool {
        self.remaining_bytes > 0
    }

    /// Whether the next byte starts a message.
    pub fn is_at_boundary(&self) -> bool {
        self.header_bytes == 0 && !self.is_in_body()
    }

    /// Consumes what `bytes` has of the current message's body.
    pub fn consume_body<'a>(&mut self, bytes: &mut &'a [u8]) -> &'a [u8] {
        let (body, rest) = bytes.split_at(self.remaining_bytes.min(bytes.len()));
        self.remaining_bytes -= body.len();
        *bytes = rest;
        body
    }

    /// Consumes the next header. None if `bytes` ends before the header does; the next call continues it.
    pub fn consume_header(&mut self, bytes: &mut &[u8], is_startup: bool) -> Option<MessageHeader> {
        let size: usize = if is_startup { 8 } else { 5 };
        let (piece, rest) = bytes.split_at(size.saturating_sub(self.header_bytes).min(bytes.len()));
        self.header[self.header_bytes..][..piece.len()].copy_from_slice(piece);
        self.header_bytes += piece.len();
        *bytes = rest;
        if self.header_bytes < size {
            return None;
        }

        let word = |at: usize| u32::from_be_bytes(std::array::from_fn(|n| self.header[at + n]));
        let header = if is_startup {
            MessageHeader {
                kind: 0,
                length: word(0),
                code: Some(word(4)),
            }
        } else {
            MessageHeader {
                kind: self.header[0],
                length: word(1),
                code: None,
            }
        };

        let counted_header_bytes = if is_startup { 8 } else { 4 };
        self.header_bytes = 0;
        self.remaining_bytes = (header.length as usize).saturating_sub(counted_header_bytes);
        Some(header)
    }
}
