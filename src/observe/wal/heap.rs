//! The records that change rows (`heapam_xlog.h`), and the rows on a page (`bufpage.h`, `htup_details.h`).

use super::record::{Block, Cursor, HEAP, HEAP2, Record};

const KIND_MASK: u8 = 0x70;
const INSERT_KIND: u8 = 0x00;
const DELETE_KIND: u8 = 0x10;
const UPDATE_KIND: u8 = 0x20;
const HOT_UPDATE_KIND: u8 = 0x40;
const MULTI_INSERT_KIND: u8 = 0x50;

const INSERT_ON_TOAST_RELATION: u8 = 1 << 4;
const DELETE_IS_SUPER: u8 = 1 << 3;
const UPDATE_PREFIX_FROM_OLD: u8 = 1 << 5;
const UPDATE_SUFFIX_FROM_OLD: u8 = 1 << 6;

const PAGE_BYTES: usize = 8192;
const PAGE_HEADER_BYTES: usize = 24;
const LOWER_OFFSET: usize = 12;
const LINE_POINTER_IS_NORMAL: u32 = 1;
/// A row's header up to its bitmap of nulls. The last of these bytes is the offset of the columns.
const ROW_HEADER_BYTES: usize = 23;

/// What a record does to the page in its first block. Items are the numbers of rows on their pages.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Insert {
        item: u16,
        is_toast: bool,
    },
    /// `COPY` inserts many rows with one record.
    MultiInsert {
        rows: u16,
    },
    Update {
        old_item: u16,
        new_item: u16,
        flags: u8,
    },
    Delete {
        item: u16,
    },
    /// An upsert has met a conflict after all, and takes its insert back.
    UndoInsert,
}

impl Change {
    /// None for any other record.
    pub(super) fn of(record: &Record) -> Option<Self> {
        let mut data = Cursor(record.data);
        match (record.manager, record.info & KIND_MASK) {
            (HEAP, INSERT_KIND) => Some(Self::Insert {
                item: data.u16()?,
                is_toast: data.u8()? & INSERT_ON_TOAST_RELATION != 0,
            }),
            (HEAP2, MULTI_INSERT_KIND) => {
                let _flags_and_padding = data.u16()?;
                Some(Self::MultiInsert { rows: data.u16()? })
            }
            (HEAP, DELETE_KIND) => {
                let (item, flags) = parse_old_row(&mut data)?;
                Some(if flags & DELETE_IS_SUPER == 0 {
                    Self::Delete { item }
                } else {
                    Self::UndoInsert
                })
            }
            (HEAP, UPDATE_KIND | HOT_UPDATE_KIND) => {
                let (old_item, flags) = parse_old_row(&mut data)?;
                let _new_xmax = data.u32()?;
                Some(Self::Update {
                    old_item,
                    new_item: data.u16()?,
                    flags,
                })
            }
            _ => None,
        }
    }
}

/// The item and the flags with which both a delete and an update begin.
fn parse_old_row(data: &mut Cursor) -> Option<(u16, u8)> {
    let _xmax = data.u32()?;
    let item = data.u16()?;
    let _infobits = data.u8()?;
    Some((item, data.u8()?))
}

/// The columns of the row that an insert or an update has logged. An update may leave out the bytes at both ends that
/// are the same as in the `old` row, and its flags say so. For an insert, `update_flags` is 0.
pub(super) fn new_row(block: &Block, update_flags: u8, old: Option<&[u8]>) -> Option<Vec<u8>> {
    let mut data = Cursor(block.data);
    let mut length_if = |flag: u8| {
        if update_flags & flag == 0 {
            Some(0)
        } else {
            data.u16().map(usize::from)
        }
    };
    let prefix = length_if(UPDATE_PREFIX_FROM_OLD)?;
    let suffix = length_if(UPDATE_SUFFIX_FROM_OLD)?;

    let _infomasks = data.u32()?;
    let header_bytes = usize::from(data.u8()?);
    let _null_bitmap = data.take(header_bytes.checked_sub(ROW_HEADER_BYTES)?)?;

    let old = old.unwrap_or_default();
    Some([old.get(..prefix)?, data.0, old.get(old.len().checked_sub(suffix)?..)?].concat())
}

/// Where a row is on its page: `ItemIdData` in `itemid.h`.
struct LinePointer {
    offset: usize,
    state: u32,
    len: usize,
}

impl LinePointer {
    /// From the lowest bit on, the fields have 15, 2 and 15 bits.
    fn decode(bytes: [u8; 4]) -> Self {
        let bits = u32::from_le_bytes(bytes);
        Self {
            offset: (bits & 0x7FFF) as usize,
            state: (bits >> 15) & 0b11,
            len: (bits >> 17) as usize,
        }
    }
}

/// A stored row without its header.
fn columns_of(row: &[u8]) -> Option<&[u8]> {
    let header_bytes = *row.get(ROW_HEADER_BYTES - 1)?;
    row.get(header_bytes.into()..)
}

/// The items on a page's image, each with its columns.
pub(super) fn rows_on_page(image: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    let end_of_pointers = image.get(LOWER_OFFSET..).and_then(|bytes| Cursor(bytes).u16());
    let pointers = end_of_pointers.and_then(|end| image.get(PAGE_HEADER_BYTES..end.into()));
    // An image leaves out the free space between the pointers and the rows, so the rows begin that much earlier.
    let hole_bytes = PAGE_BYTES.saturating_sub(image.len());

    let row = move |(item, bytes): (u16, &[u8; 4])| {
        let pointer = LinePointer::decode(*bytes);
        if pointer.state != LINE_POINTER_IS_NORMAL {
            return None;
        }
        let start = pointer.offset.checked_sub(hole_bytes)?;
        let row = image.get(start..start + pointer.len)?;
        Some((item, columns_of(row)?))
    };
    (1..).zip(pointers.unwrap_or_default().as_chunks().0).filter_map(row)
}
