//! Joins the pages of WAL segments into records (`xlog_internal.h`), and checks each as recovery does.

use std::ops::ControlFlow;

use replab_data::Lsn;
use replab_data::archive::segment::{SEGMENT_BYTES, Segment};

use super::record::{Cursor, HEADER_BYTES, Record};

const PAGE_BYTES: usize = 8192;
const SHORT_HEADER_BYTES: usize = 24;
const LONG_HEADER_BYTES: usize = 40;
const ALIGNMENT: usize = 8;

const FIRST_IS_CONTRECORD: u16 = 0x1;
const LONG_HEADER: u16 = 0x2;
/// The rest of the previous page's last record was never written, because the server crashed.
const FIRST_IS_OVERWRITE_CONTRECORD: u16 = 0x8;

/// Where the checksum is in a record's header.
const CRC_OFFSET: usize = 20;

/// Why the rest of a segment isn't read.
enum Stop {
    EndOfWal,
    /// `pg_switch_wal` has left it unused.
    Switch,
}

/// A record that continues on the next page.
#[derive(Debug)]
struct Partial {
    lsn: Lsn,
    length: usize,
}

#[derive(Debug, Default)]
pub(super) struct RecordReader {
    partial: Option<Partial>,
    /// The bytes of the partial record so far.
    buffer: Vec<u8>,
    /// The position of the last whole record.
    previous: Option<Lsn>,
    end: Lsn,
}

impl RecordReader {
    /// The end of the valid WAL so far.
    pub(super) fn end(&self) -> Lsn {
        self.end
    }

    /// Passes each record that ends in this segment to `visit`. It breaks at the end of the WAL, or if `visit` does.
    pub(super) fn read_segment(
        &mut self,
        number: u64,
        bytes: &[u8],
        mut visit: impl FnMut(&Record) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let start = Segment::start_of(number).0;
        for (page, address) in bytes
            .as_chunks::<PAGE_BYTES>()
            .0
            .iter()
            .zip((start..).step_by(PAGE_BYTES))
        {
            match self.read_page(page, address, &mut visit) {
                Ok(()) => {}
                Err(Stop::EndOfWal) => return ControlFlow::Break(()),
                Err(Stop::Switch) => {
                    self.end = Lsn(start + SEGMENT_BYTES);
                    break;
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn read_page(
        &mut self,
        page: &[u8],
        address: u64,
        visit: &mut impl FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), Stop> {
        let (flags, remaining) = parse_page_header(page, address).ok_or(Stop::EndOfWal)?;
        let mut offset = if flags & LONG_HEADER == 0 {
            SHORT_HEADER_BYTES
        } else {
            LONG_HEADER_BYTES
        };

        if flags & FIRST_IS_CONTRECORD != 0 {
            let end = PAGE_BYTES.min(offset + remaining);
            self.continue_record(&page[offset..end], remaining, visit)?;
            offset = end.next_multiple_of(ALIGNMENT);
        } else if self.partial.take().is_some() && flags & FIRST_IS_OVERWRITE_CONTRECORD == 0 {
            return Err(Stop::EndOfWal);
        }

        while offset < PAGE_BYTES {
            let lsn = Lsn(address + offset as u64);
            self.end = lsn;
            let length = Cursor(&page[offset..]).u32().ok_or(Stop::EndOfWal)? as usize;
            if length < HEADER_BYTES {
                return Err(Stop::EndOfWal);
            }

            if let Some(bytes) = page.get(offset..offset + length) {
                self.accept(lsn, bytes, visit)?;
            } else {
                self.partial = Some(Partial { lsn, length });
                page[offset..].clone_into(&mut self.buffer);
            }
            offset += length.next_multiple_of(ALIGNMENT);
        }
        self.end = Lsn(address + PAGE_BYTES as u64);
        Ok(())
    }

    /// `remaining` is how many bytes of the record are left, according to the page's header.
    fn continue_record(
        &mut self,
        bytes: &[u8],
        remaining: usize,
        visit: &mut impl FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), Stop> {
        let Some(Partial { lsn, length }) = self.partial else {
            // Only the first page of a scan may begin inside a record.
            return if self.previous.is_none() {
                Ok(())
            } else {
                Err(Stop::EndOfWal)
            };
        };
        if self.buffer.len() + remaining != length {
            return Err(Stop::EndOfWal);
        }

        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() < length {
            return Ok(());
        }

        self.partial = None;
        let buffer = std::mem::take(&mut self.buffer);
        let result = self.accept(lsn, &buffer, visit);
        self.buffer = buffer;
        result
    }

    fn accept(
        &mut self,
        lsn: Lsn,
        bytes: &[u8],
        visit: &mut impl FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), Stop> {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&bytes[HEADER_BYTES..]), &bytes[..CRC_OFFSET]);
        if Cursor(&bytes[CRC_OFFSET..]).u32() != Some(checksum) {
            return Err(Stop::EndOfWal);
        }

        let record = Record::parse(lsn, bytes).ok_or(Stop::EndOfWal)?;
        let is_linked = self.previous.is_none_or(|previous| previous == record.previous);
        if !is_linked || visit(&record).is_break() {
            return Err(Stop::EndOfWal);
        }

        self.previous = Some(lsn);
        if record.is_switch() { Err(Stop::Switch) } else { Ok(()) }
    }
}

/// The page's flags, and the length of the record that continues on it. None if the page isn't the one with this address,
/// as in a recycled segment.
fn parse_page_header(page: &[u8], address: u64) -> Option<(u16, usize)> {
    let mut header = Cursor(page);
    let _magic = header.u16()?;
    let flags = header.u16()?;
    let _timeline = header.u32()?;
    let is_current = header.u64()? == address;
    let remaining = header.u32()? as usize;
    is_current.then_some((flags, remaining))
}
