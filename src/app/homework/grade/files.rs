//! Finds the files that may be hand-ins, in folders and in zip files, and reads them.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use infer::archive::{is_7z, is_bz2, is_lz, is_lz4, is_rar, is_tar, is_xz, is_zst};
use replab_homework::{MAX_FILE_BYTES, SkippedFile, login_of_seat};
use replab_scenario::regular_file;

use super::zip_file::ZipFile;
use crate::app::recorder::EXTENSION;
use crate::cli::UsageError;

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
/// What operating systems add to folders and archives.
const METADATA_NAMES: [&str; 5] = ["__MACOSX", ".DS_Store", "Thumbs.db", "desktop.ini", ".git"];
const ARCHIVE_EXTENSIONS: [&str; 8] = ["zip", "tar", "gz", "tgz", "bz2", "xz", "7z", "rar"];
/// They recognise archives and compressed files by their first bytes, whatever their names are.
const ARCHIVE_DETECTORS: [fn(&[u8]) -> bool; 8] = [is_tar, is_zst, is_xz, is_bz2, is_lz, is_lz4, is_7z, is_rar];
/// The header of a tar file.
const START_BYTES: u64 = 512;

/// A file on disk, or an entry of a zip file.
pub(super) struct FoundFile {
    /// For an entry of a zip file, the zip file's path followed by the entry's name.
    pub path: PathBuf,
    /// The zip file, and the entry's index.
    entry: Option<(Arc<ZipFile>, usize)>,
}

#[derive(Default)]
pub(super) struct SearchResult {
    pub files: Vec<FoundFile>,
    /// What can't be searched.
    pub skipped: Vec<SkippedFile>,
    /// The login name of each seat's folder, even an empty one.
    pub seats: BTreeSet<String>,
}

impl SearchResult {
    pub(super) fn exclude_seats(&mut self, logins: &[String]) {
        let is_kept = |login: &String| {
            !logins
                .iter()
                .any(|excluded| excluded.trim().eq_ignore_ascii_case(login))
        };
        let is_path_kept = |path: &str| login_of_seat(path).as_ref().is_none_or(is_kept);
        self.files.retain(|file| is_path_kept(&file.path.to_string_lossy()));
        self.skipped.retain(|skipped| is_path_kept(&skipped.file));
        self.seats.retain(is_kept);
    }
}

pub(super) fn skip(path: &Path, needs_attention: bool, why: impl Into<String>) -> SkippedFile {
    SkippedFile {
        file: path.display().to_string(),
        why: why.into(),
        needs_attention,
    }
}

/// The files in these folders and zip files. A zip file inside another one isn't opened.
pub(super) fn find_files(folders: &[PathBuf]) -> Result<SearchResult, UsageError> {
    let mut found = search_folders(folders)?;
    for file in std::mem::take(&mut found.files) {
        if extension_of(&file.path) != "zip" {
            found.files.push(file);
            continue;
        }
        match list_entries(&file.path) {
            Ok(entries) => found.files.extend(entries),
            Err(why) => found.skipped.push(skip(&file.path, true, why)),
        }
    }
    Ok(found)
}

fn list_entries(path: &Path) -> Result<Vec<FoundFile>, String> {
    let (zip, mut entries) = ZipFile::open(path)?;
    entries.retain(|(_, name)| !name.split(['/', '\\']).any(is_metadata));

    let zip = Arc::new(zip);
    let found = |(index, name): (usize, String)| {
        let path = format!("{}/{name}", path.display()).into();
        FoundFile {
            path,
            entry: Some((Arc::clone(&zip), index)),
        }
    };
    Ok(entries.into_iter().map(found).collect())
}

/// The files in these folders and below. Links to folders aren't followed: they may loop, or lead anywhere.
fn search_folders(folders: &[PathBuf]) -> Result<SearchResult, UsageError> {
    let mut seats = BTreeSet::new();
    let mut files = BTreeSet::new();
    let mut skipped = Vec::new();
    let mut pending = Vec::new();
    for path in folders {
        let found = fs::metadata(path).map_err(|why| UsageError(format!("can't read {}: {why}", path.display())))?;
        if found.is_dir() {
            pending.push(path.clone());
        } else {
            files.insert(path.clone());
        }
    }

    while let Some(folder) = pending.pop() {
        seats.extend(login_of_seat(&folder.to_string_lossy()));
        let entries = match fs::read_dir(&folder).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Ok(entries) => entries,
            Err(why) => {
                skipped.push(skip(&folder, true, format!("can't be read: {why}")));
                continue;
            }
        };

        for entry in entries {
            if is_metadata(&entry.file_name().to_string_lossy()) {
                continue;
            }

            let path = entry.path();
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                pending.push(path);
            } else if path.is_dir() {
                skipped.push(skip(
                    &path,
                    true,
                    "a link to a folder: name it on the command line to include it",
                ));
            } else {
                files.insert(path);
            }
        }
    }

    let files = files.into_iter().map(|path| FoundFile { path, entry: None }).collect();
    Ok(SearchResult { files, skipped, seats })
}

fn is_metadata(name: &str) -> bool {
    METADATA_NAMES.contains(&name) || name.starts_with("._")
}

fn extension_of(path: &Path) -> String {
    path.extension()
        .map_or_default(|end| end.to_string_lossy().to_lowercase())
}

impl FoundFile {
    /// Its first bytes; if it may be a recording, up to [`MAX_FILE_BYTES`].
    pub(super) fn read_start_or_recording(&self) -> io::Result<Vec<u8>> {
        if let Some((zip, index)) = &self.entry {
            return zip.read(*index, read_start_or_recording);
        }
        let mut file = regular_file::open(&self.path)?;
        let size = file.metadata()?.len();
        read_start_or_recording(&mut file, size)
    }

    /// Says why this file, which begins with `start` and is no recording, is skipped.
    pub(super) fn describe_other_file(&self, start: &[u8]) -> SkippedFile {
        let path = &self.path;
        let extension = extension_of(path);
        let is_zip = start.starts_with(b"PK\x03\x04") && (extension.is_empty() || extension == EXTENSION);
        let is_archive =
            ARCHIVE_EXTENSIONS.contains(&extension.as_str()) || ARCHIVE_DETECTORS.iter().any(|is| is(start));
        if start.starts_with(b"{\"replab_recording\"") {
            skip(
                path,
                true,
                "a decompressed recording: ask for the file as replab wrote it",
            )
        } else if is_zip || is_archive {
            skip(path, true, "an archive: unpack it, and grade again")
        } else if extension == EXTENSION || start.starts_with(GZIP_MAGIC) {
            let what = if start.is_empty() {
                "it is empty"
            } else {
                "it doesn't look like a hand-in"
            };
            skip(path, true, format!("damaged: {what}; ask for the file again"))
        } else {
            skip(path, false, "not a hand-in")
        }
    }
}

fn read_start_or_recording(file: &mut dyn Read, size: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(START_BYTES).read_to_end(&mut bytes)?;
    if bytes.starts_with(GZIP_MAGIC) {
        bytes.reserve_exact(size.min(MAX_FILE_BYTES) as usize);
        file.take(MAX_FILE_BYTES - bytes.len() as u64).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}
