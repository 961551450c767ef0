//! Opens a `--schema` file as a stream: decompressed, and as lines of UTF-8 if it is text.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use replab_scenario::regular_file;

const BUFFER_BYTES: usize = 64 << 10;
/// PostgreSQL accepts no statement and no row that is longer than this.
const MAX_STATEMENT_BYTES: usize = 1 << 30;

type Stream = Box<dyn BufRead + Send>;

/// What a file holds.
pub(super) enum Content {
    Sql(Lines),
    /// An archive of pg_dump, with the value of pg_restore's `--format`.
    Archive(Stream, &'static str),
}

/// The message for a file that can't be read.
pub(super) fn describe_read_error(path: &Path, error: &io::Error) -> String {
    let why = match error.kind() {
        ErrorKind::UnexpectedEof => "the file ends early. Copy it again".to_owned(),
        _ => error.to_string(),
    };
    format!("can't read {}: {why}", path.display())
}

/// Opens a file, which may be compressed by gzip, and recognises its content by its first bytes.
pub(super) fn open(path: &Path) -> io::Result<Content> {
    if path.join("toc.dat").is_file() {
        return Err(io::Error::other(
            "it is a dump in directory format. Convert it: pg_restore --file schema.sql DIRECTORY",
        ));
    }

    let (mut start, mut stream) = peek(regular_file::open(path)?)?;
    if start.starts_with(b"\x1f\x8b") {
        (start, stream) = peek(MultiGzDecoder::new(stream))?;
    }

    Ok(match &start[..] {
        [b'P', b'G', b'D', b'M', b'P', ..] => Content::Archive(stream, "custom"),
        b"toc.dat\0" => Content::Archive(stream, "tar"),
        _ => Content::Sql(Lines {
            stream: Box::new(BufReader::with_capacity(BUFFER_BYTES, regular_file::decoded(stream))),
            ends_within_line: false,
        }),
    })
}

/// Reads a tar archive to its end, because pg_restore never returns from one that is cut inside a member.
pub(super) fn validate_tar(stream: Stream) -> io::Result<()> {
    let mut archive = tar::Archive::new(stream);
    for member in archive.entries()? {
        let mut member = member.map_err(|_| ErrorKind::UnexpectedEof)?;
        if io::copy(&mut member, &mut io::sink())? < member.size() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

/// The first eight bytes, and a stream that still has them.
fn peek(mut reader: impl Read + Send + 'static) -> io::Result<(Vec<u8>, Stream)> {
    let mut start = Vec::new();
    reader.by_ref().take(8).read_to_end(&mut start)?;
    let whole = Cursor::new(start.clone()).chain(reader);
    Ok((start, Box::new(BufReader::with_capacity(BUFFER_BYTES, whole))))
}

/// The lines of a script, with Unix line ends and without a byte order mark.
pub(super) struct Lines {
    stream: Stream,
    /// Whether the last line that was read has no line break in the file.
    pub ends_within_line: bool,
}

impl Lines {
    /// Appends the next line with its line break, which even the last one gets. False at the end of the file.
    pub(super) fn append_next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        let start = text.len();
        loop {
            let before = text.len();
            self.stream.by_ref().take(BUFFER_BYTES as u64).read_until(b'\n', text)?;
            if text[before..].contains(&0) {
                return Err(io::Error::other(
                    "it is neither SQL nor a pg_dump archive, or it is UTF-16 without a byte order mark. Write one with: \
                     pg_dump --file schema.sql",
                ));
            }

            if text.len() > MAX_STATEMENT_BYTES {
                return Err(io::Error::other(
                    "a statement or a row is longer than 1 GB: a closing quote may be missing",
                ));
            }

            if text.len() == before || text.ends_with(b"\n") {
                break;
            }
        }

        if text.len() == start {
            return Ok(false);
        }

        self.ends_within_line = !text.ends_with(b"\n");
        for line_end in *b"\n\r" {
            if text[start..].last() == Some(&line_end) {
                text.pop();
            }
        }

        text.push(b'\n');
        Ok(true)
    }
}
