//! Opens files that the user names, regular ones only: reading a pipe may wait for ever, and a device may have no end.

use std::fs::{self, File, FileType};
use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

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

/// Whether a file's bytes begin as UTF-16 text does: with a byte order mark, or with an ASCII character in two bytes.
pub fn is_utf16(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..0x80, 0, ..] | [0, 1..0x80, ..]
    )
}

/// Says what a file is, and what to do, if it begins like a format that people mistake for a TOML file.
pub(crate) fn describe_other_format(bytes: &[u8]) -> Option<&'static str> {
    let start = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes).trim_ascii_start();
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
    } else {
        None
    }
}
