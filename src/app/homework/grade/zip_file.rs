//! Reads the zip file that a course platform exports. Nothing is written to disk, so the names in it are only text.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use replab_data::lock_ignoring_poison;
use replab_scenario::regular_file;
use zip::ZipArchive;

const MAX_ENTRIES: usize = 10_000;
/// The limit for all entries together, unpacked.
const MAX_BYTES: u64 = 4 << 30;
/// The list of entries is held in memory, so no more than this is read to find it.
const MAX_DIRECTORY_BYTES: u64 = 16 << 20;

/// An open zip file, which several threads may read.
pub(super) struct ZipFile(Mutex<ZipArchive<LimitedReader>>);

impl ZipFile {
    /// Opens it, and lists the index and the name of each entry that is not a folder. The error says why it isn't read.
    pub(super) fn open(path: &Path) -> Result<(Self, Vec<(usize, String)>), String> {
        let file = regular_file::open(path).map_err(|why| format!("can't be read: {why}"))?;
        let bytes_left = Arc::new(AtomicU64::new(MAX_DIRECTORY_BYTES));
        let reader = LimitedReader {
            file: BufReader::new(file),
            bytes_left: Arc::clone(&bytes_left),
        };
        let opened = ZipArchive::new(reader);
        let is_list_too_long = bytes_left.swap(u64::MAX, Ordering::Relaxed) == 0;
        let mut archive = match opened {
            Ok(archive) if archive.len() <= MAX_ENTRIES => archive,
            Ok(_) => {
                return Err(format!(
                    "a zip file with more than {MAX_ENTRIES} entries: unpack it, and grade again"
                ));
            }
            Err(_) if is_list_too_long => {
                return Err(
                    "a zip file that is truncated or has too many entries: download it again, or unpack it".to_owned(),
                );
            }
            Err(why) => return Err(format!("a damaged zip file ({why}): download it again")),
        };

        let mut entries = Vec::new();
        let mut bytes: u64 = 0;
        for index in 0..archive.len() {
            let damaged = |why| format!("a damaged zip file ({why}): download it again");
            let entry = archive.by_index_raw(index).map_err(damaged)?;
            bytes = bytes.saturating_add(entry.size());
            if !entry.is_dir() {
                entries.push((index, entry.name().map_err(damaged)?.into_owned()));
            }
        }

        if bytes > MAX_BYTES {
            return Err(format!(
                "a zip file with more than {} GB in it: unpack it, and grade again",
                MAX_BYTES >> 30
            ));
        }

        Ok((Self(Mutex::new(archive)), entries))
    }

    /// Gives `read` the content of an entry, which ends at the size that the list states, and that size in bytes.
    pub(super) fn read<T>(
        &self,
        index: usize,
        read: impl FnOnce(&mut dyn Read, u64) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut archive = lock_ignoring_poison(&self.0);
        let entry = archive.by_index(index).map_err(io::Error::other)?;
        let size = entry.size();
        read(&mut entry.take(size), size)
    }
}

/// A file whose reads fail when `bytes_left` is used up.
struct LimitedReader {
    file: BufReader<File>,
    bytes_left: Arc<AtomicU64>,
}

impl Read for LimitedReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.bytes_left.load(Ordering::Relaxed);
        if left == 0 {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let count = self.file.read(buffer)?;
        self.bytes_left
            .store(left.saturating_sub(count as u64), Ordering::Relaxed);
        Ok(count)
    }
}

impl Seek for LimitedReader {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
    }
}
