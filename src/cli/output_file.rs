//! Keeps a command's output from replacing a recording or a lesson with another kind of file.
//!
//! The usual accident is a forgotten file name: in `grade --gradebook *.replab`, the first hand-in becomes the output.
//! Commands call `check` before they do any work. [`write()`] checks again, because the file may have appeared since.
//!
//! Files are recognised by their contents, because course platforms rename them. They aren't parsed, so a truncated
//! recording and a lesson with a typo are protected too.

use std::fs;
use std::io::{self, BufRead as _, Read as _};
use std::path::Path;

use flate2::bufread::{GzDecoder, MultiGzDecoder};
use replab_scenario::regular_file;

use super::UsageError;

const MAX_INSPECTED_BYTES: u64 = 1 << 20;
const MAX_MESSAGE_BYTES: u64 = 8 << 20;
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
const ZIP_MAGIC: &[u8] = b"PK\x03\x04";
/// Every format of recording begins with this, once it is decompressed.
const RECORDING_MAGIC: &[u8] = b"{\"replab_recording\"";
/// A valid lesson or course has at least three of these keys, so two remain if one is misspelt.
const LESSON_KEYS: [&str; 5] = ["title", "summary", "step", "part", "lessons"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Recording,
    /// A recording with a student's work. No output may replace it.
    HandIn,
    /// A lesson or a course file.
    Lesson,
    /// A zip or gzip file, such as a course platform's download of hand-ins.
    Archive,
    /// Anything else, such as a report. Any output may replace it.
    Other,
}

/// Fails if output of this kind must not replace the file at `path`.
pub(crate) fn check(path: &Path, output: FileKind) -> Result<(), UsageError> {
    // A new file, a pipe or a device has no contents to lose.
    let Ok(start) = read_start(path) else {
        return Ok(());
    };

    let description = match detect_kind(&start) {
        existing if existing == output => return Ok(()),
        FileKind::Other => return Ok(()),
        FileKind::Recording => "a recording",
        FileKind::HandIn => "a hand-in",
        FileKind::Lesson => "a lesson or a course",
        FileKind::Archive => "an archive that may contain hand-ins",
    };
    Err(UsageError(format!(
        "{} is {description}, and the output would overwrite it: choose another name for the output",
        path.display()
    )))
}

/// Writes the file, unless `check` refuses it.
pub fn write(path: &Path, output: FileKind, text: &str) -> io::Result<()> {
    check(path, output).map_err(io::Error::other)?;
    fs::write(path, text)
}

fn read_start(path: &Path) -> io::Result<Vec<u8>> {
    let file = regular_file::open(path)?;
    let mut start = Vec::new();
    file.take(MAX_INSPECTED_BYTES).read_to_end(&mut start)?;
    Ok(start)
}

fn detect_kind(start: &[u8]) -> FileKind {
    if is_recording(start) && has_student(start) {
        FileKind::HandIn
    } else if is_recording(start) {
        FileKind::Recording
    } else if start.starts_with(ZIP_MAGIC) || start.starts_with(GZIP_MAGIC) {
        FileKind::Archive
    } else if is_lesson(start) {
        FileKind::Lesson
    } else {
        FileKind::Other
    }
}

fn is_recording(start: &[u8]) -> bool {
    let mut decompressed = [0; RECORDING_MAGIC.len()];
    match GzDecoder::new(start).read_exact(&mut decompressed) {
        Ok(()) => decompressed == RECORDING_MAGIC,
        // It may have been decompressed on its way to the teacher.
        Err(_) => start.starts_with(RECORDING_MAGIC),
    }
}

/// The first message names the student. It follows the header and the link of the first chunk.
fn has_student(recording: &[u8]) -> bool {
    let text: Box<dyn io::Read> = if recording.starts_with(GZIP_MAGIC) {
        Box::new(MultiGzDecoder::new(recording))
    } else {
        Box::new(recording)
    };
    let first_message = io::BufReader::new(text.take(MAX_MESSAGE_BYTES)).lines().nth(2);
    first_message.is_some_and(|line| line.is_ok_and(|line| line.contains(r#""hand_in":{"#)))
}

fn is_lesson(start: &[u8]) -> bool {
    // The keys are ASCII, so this drops blanks, byte order marks and the zero bytes of UTF-16 without harming them.
    let text: String = start
        .iter()
        .map(|byte| char::from(*byte))
        .filter(|c| c.is_ascii_graphic() || *c == '\n')
        .collect();

    // An HTML page has scripts, whose assignments look like TOML.
    if text.starts_with('<') {
        return false;
    }

    let keys: Vec<&str> = text.lines().filter_map(toml_key).collect();
    LESSON_KEYS.iter().filter(|key| keys.contains(key)).count() >= 2
}

/// The key in a line such as `title="Lag"` or `[[step]]`.
fn toml_key(line: &str) -> Option<&str> {
    let (key, _) = line.split_once(['=', ']'])?;
    Some(key.trim_matches(['[', '"', '\'']))
}
