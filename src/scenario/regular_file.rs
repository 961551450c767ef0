//! Opens files that the user names, regular ones only: reading a pipe may wait for ever, and a device may have no end.

use std::fs::{self, File, FileType};
use std::io::{self, Read};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

/// Opens a regular file; the error says what else it is.
pub fn open(path: &Path) -> io::Result<File> {
    let kind = fs::metadata(path)?.file_type();
    if !kind.is_file() {
        return Err(io::Error::other(format!(
            "it is {}, not a regular file",
            describe_file_type(kind)
        )));
    }
    File::open(path)
}

fn describe_file_type(kind: FileType) -> &'static str {
    match kind {
        kind if kind.is_dir() => "a directory",
        kind if kind.is_fifo() => "a pipe",
        kind if kind.is_socket() => "a socket",
        _ => "a device",
    }
}

/// A user's text as UTF-8, without its byte order mark. Only that mark shows that it is UTF-16. Any other bytes pass
/// unchanged, so that a script can set its own `client_encoding`.
pub fn decoded<R: Read>(text: R) -> impl Read + use<R> {
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(text)
}

/// Reads a regular file with [`decoded`], up to one byte more than the limit.
pub fn read_decoded(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    decoded(open(path)?).take(max_bytes + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Says what a file is, and what to do, if it begins like a format that people mistake for plain text.
pub fn describe_other_format(bytes: &[u8]) -> Option<&'static str> {
    let start = bytes.trim_ascii_start();
    let begins_with = |magic: &[u8]| {
        start
            .get(..magic.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(magic))
    };

    if begins_with(b"\x1f\x8b") {
        Some("the file is compressed. If it is a recording or a hand-in, open it with `replab replay`")
    } else if begins_with(b"{\\rtf") {
        Some("the file is rich text (RTF): save it as plain text. In TextEdit, that is Format > Make Plain Text")
    } else if begins_with(b"<!doctype") || begins_with(b"<html") {
        Some("the file is a web page (HTML), perhaps a login page: log in, and download the file itself")
    } else if begins_with(b"PK\x03\x04") {
        Some("the file is a zip archive or an office document: unpack it, or save it as plain text")
    } else if matches!(bytes, [_, 0, ..] | [0, ..]) {
        Some("the file is binary, or UTF-16 without a byte order mark: save it as UTF-8")
    } else {
        None
    }
}
