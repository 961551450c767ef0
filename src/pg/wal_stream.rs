//! Finds one transaction's commit in a physical replication stream (manual, "Streaming Replication Protocol").
//!
//! No SQL function gives the position of a commit record, least of all while the commit waits. So this reads the WAL
//! itself, whose page and record headers (xlog_internal.h, xlogrecord.h) are the same in all supported versions. It
//! assumes a little-endian server with 8 kB WAL pages.

use replab_data::Lsn;

const PAGE_BYTES: u64 = 8192;
/// `XLP_LONG_HEADER` in the second field of a page header: the header has five words instead of three.
const LONG_PAGE_HEADER: u64 = 0x0002 << 16;
const RECORD_HEADER_WORDS: u64 = 3;
/// The third word of a record header has `xl_info`, `xl_rmid` and two bytes of padding. Under this mask a commit has
/// `XLOG_XACT_COMMIT` (0) and `RM_XACT_ID` (1).
const RECORD_KIND_MASK: u64 = 0xFFFF_FF70;
const COMMIT_RECORD: u64 = 0x0100;

/// Bytes of an `XLogData` message before its WAL, and of a standby status update up to the end of its three positions.
pub const MESSAGE_HEAD_BYTES: usize = 25;

fn lsn_at(head: &[u8], offset: usize) -> Option<Lsn> {
    Some(Lsn(u64::from_be_bytes(*head.get(offset..)?.first_chunk()?)))
}

/// The position of the first WAL byte, if a `CopyData` body that begins with `head` is an `XLogData` message.
pub fn wal_start(head: &[u8]) -> Option<Lsn> {
    if !head.starts_with(b"w") {
        return None;
    }
    lsn_at(head, 1)
}

/// The write, flush and replay positions, if a `CopyData` body that begins with `head` is a standby status update.
pub fn reported_positions(head: &[u8]) -> Option<[Lsn; 3]> {
    if !head.starts_with(b"r") {
        return None;
    }
    Some([lsn_at(head, 1)?, lsn_at(head, 9)?, lsn_at(head, 17)?])
}

/// Searches WAL that arrives in arbitrary pieces for one commit record. Records and page headers are aligned to words
/// of 8 bytes.
#[derive(Debug, Default)]
pub struct CommitFinder {
    xid: u32,
    /// The position of the next byte.
    position: u64,
    /// The last eight bytes.
    word: u64,
    /// The last three words outside page headers, the oldest first.
    recent: [u64; 3],
    /// Words left of the current page header.
    page_header_words: u8,
    /// Words left of the commit record, once its header was found.
    record_words: Option<u64>,
}

impl CommitFinder {
    /// For the transaction with this 32-bit id.
    pub fn new(xid: u32) -> Self {
        Self { xid, ..Self::default() }
    }

    /// Continues at `start`. After a gap it forgets the record that it was in.
    pub fn seek(&mut self, start: Lsn) {
        if start.0 != self.position {
            *self = Self {
                position: start.0,
                ..Self::new(self.xid)
            };
        }
    }

    /// Reads the next bytes. Returns the end of the commit record if it is among them: the position that a synchronous
    /// commit waits for.
    pub fn feed(&mut self, wal: &[u8]) -> Option<Lsn> {
        for byte in wal {
            self.word = self.word >> 8 | u64::from(*byte) << 56;
            self.position = self.position.wrapping_add(1);
            if self.position.is_multiple_of(8) && self.word_ends_commit() {
                return Some(Lsn(self.position));
            }
        }
        None
    }

    /// Consumes the word that was just completed. Returns whether it is the last word of the commit record.
    fn word_ends_commit(&mut self) -> bool {
        if self.position % PAGE_BYTES == 8 {
            self.page_header_words = if self.word & LONG_PAGE_HEADER == 0 { 3 } else { 5 };
        }

        if self.page_header_words > 0 {
            self.page_header_words -= 1;
            return false;
        }

        self.recent = [self.recent[1], self.recent[2], self.word];
        let [length_and_xid, previous_record, kind] = self.recent;
        let is_header = length_and_xid >> 32 == u64::from(self.xid)
            && previous_record < self.position
            && kind & RECORD_KIND_MASK == COMMIT_RECORD;
        self.record_words = match self.record_words {
            Some(left) => left.checked_sub(1),
            None if is_header => (length_and_xid & 0xFFFF_FFFF)
                .div_ceil(8)
                .checked_sub(RECORD_HEADER_WORDS),
            None => None,
        };
        self.record_words == Some(0)
    }
}
