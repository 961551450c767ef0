//! The parts of one WAL record (`xlogrecord.h`).

use replab_data::Lsn;

pub(super) const HEADER_BYTES: usize = 24;

// The resource managers, from `rmgrlist.h`.
pub(super) const XLOG: u8 = 0;
pub(super) const TRANSACTION: u8 = 1;
pub(super) const STORAGE: u8 = 2;
pub(super) const STANDBY: u8 = 8;
pub(super) const HEAP2: u8 = 9;
pub(super) const HEAP: u8 = 10;

const XLOG_SWITCH: u8 = 0x40;

const ID_DATA_SHORT: u8 = 255;
const ID_DATA_LONG: u8 = 254;
const ID_ORIGIN: u8 = 253;
const ID_TOP_LEVEL_XID: u8 = 252;
const MAX_BLOCK_ID: u8 = 32;

const FORK_MASK: u8 = 0x0F;
const HAS_IMAGE: u8 = 0x10;
const SAME_RELATION: u8 = 0x80;
const IMAGE_HAS_HOLE: u8 = 0x01;
const IMAGE_IS_COMPRESSED: u8 = 0x1C;

/// Reads little-endian values from the front of a slice.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor<'a>(pub &'a [u8]);

impl<'a> Cursor<'a> {
    pub(super) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(super) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// An array that begins with the number of its items.
    pub(super) fn counted_array(&mut self, item_bytes: usize) -> Option<&'a [u8]> {
        let count = self.u32()? as usize;
        self.take(count * item_bytes)
    }

    /// A `RelFileLocator`.
    pub(super) fn file(&mut self) -> Option<File> {
        let _tablespace = self.u32()?;
        Some(File {
            database: self.u32()?,
            filenode: self.u32()?,
        })
    }
}

/// The file of a relation. The database is 0 for a shared catalog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct File {
    pub database: u32,
    pub filenode: u32,
}

/// A page that a record changes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Block<'a> {
    pub file: File,
    pub is_main_fork: bool,
    pub number: u32,
    /// The page after the change, without the unused space in its middle. It is empty if the record has no image, or a
    /// compressed one.
    pub image: &'a [u8],
    pub data: &'a [u8],
}

/// Where the parts of a block are, counted from the end of the record's headers.
#[derive(Clone, Copy)]
struct BlockLayout {
    start: usize,
    image_bytes: usize,
    data_bytes: usize,
    is_compressed: bool,
}

#[derive(Debug)]
pub(super) struct Record<'a> {
    pub lsn: Lsn,
    pub previous: Lsn,
    pub xid: u32,
    pub manager: u8,
    /// The kind of record, and flags that depend on the resource manager.
    pub info: u8,
    /// The blocks with the ids 0 and 1. No change of a row needs any others.
    pub blocks: [Option<Block<'a>>; 2],
    pub data: &'a [u8],
}

impl<'a> Record<'a> {
    /// None if it is malformed.
    pub(super) fn parse(lsn: Lsn, bytes: &'a [u8]) -> Option<Self> {
        let mut cursor = Cursor(bytes);
        let _length = cursor.u32()?;
        let mut record = Self {
            lsn,
            xid: cursor.u32()?,
            previous: Lsn(cursor.u64()?),
            info: cursor.u8()? & 0xF0,
            manager: cursor.u8()?,
            blocks: [None; 2],
            data: &[],
        };
        record.parse_body(Cursor(bytes.get(HEADER_BYTES..)?))?;
        Some(record)
    }

    /// The headers of all parts come first, and then their contents in the same order.
    fn parse_body(&mut self, mut body: Cursor<'a>) -> Option<()> {
        let mut layouts = [None; 2];
        let mut file = File::default();
        let mut block_bytes = 0;
        let mut data_bytes = 0;
        while body.0.len() > block_bytes + data_bytes {
            match body.u8()? {
                ID_DATA_SHORT => data_bytes = body.u8()?.into(),
                ID_DATA_LONG => data_bytes = body.u32()? as usize,
                ID_ORIGIN => _ = body.u16()?,
                ID_TOP_LEVEL_XID => _ = body.u32()?,
                id @ 0..=MAX_BLOCK_ID => {
                    let (block, layout) = parse_block_header(&mut body, file, block_bytes)?;
                    file = block.file;
                    block_bytes += layout.image_bytes + layout.data_bytes;
                    if let Some(slot) = layouts.get_mut(usize::from(id)) {
                        *slot = Some((block, layout));
                    }
                }
                _ => return None,
            }
        }

        for (slot, parts) in self.blocks.iter_mut().zip(layouts) {
            let Some((mut block, layout)) = parts else { continue };
            let mut contents = Cursor(body.0.get(layout.start..)?);
            let image = contents.take(layout.image_bytes)?;
            block.image = if layout.is_compressed { &[] } else { image };
            block.data = contents.take(layout.data_bytes)?;
            *slot = Some(block);
        }
        self.data = body.0.get(block_bytes..)?;
        Some(())
    }

    pub(super) fn is_switch(&self) -> bool {
        self.manager == XLOG && self.info == XLOG_SWITCH
    }
}

fn parse_block_header<'a>(body: &mut Cursor, previous_file: File, start: usize) -> Option<(Block<'a>, BlockLayout)> {
    let flags = body.u8()?;
    let mut layout = BlockLayout {
        start,
        data_bytes: body.u16()?.into(),
        image_bytes: 0,
        is_compressed: false,
    };
    if flags & HAS_IMAGE != 0 {
        layout.image_bytes = body.u16()?.into();
        let _hole_offset = body.u16()?;
        let image_flags = body.u8()?;
        layout.is_compressed = image_flags & IMAGE_IS_COMPRESSED != 0;
        if layout.is_compressed && image_flags & IMAGE_HAS_HOLE != 0 {
            let _hole_length = body.u16()?;
        }
    }

    let block = Block {
        file: if flags & SAME_RELATION == 0 {
            body.file()?
        } else {
            previous_file
        },
        is_main_fork: flags & FORK_MASK == 0,
        number: body.u32()?,
        ..Block::default()
    };
    Some((block, layout))
}
