//! Turns a `--schema` file into one script for psql, whose lines can be traced back to their files.

use std::io::Read as _;
use std::ops::Range;
use std::path::Path;

use flate2::read::MultiGzDecoder;

use crate::app::files::read_regular_file;
use crate::pg::script::{self, Directive, Roles};

/// Deeper includes are taken for a cycle.
const MAX_INCLUDE_DEPTH: usize = 16;
/// The first minor version of each major version whose psql knows `\restrict`.
const RESTRICT_SINCE: [(&str, u32); 3] = [("15", 14), ("16", 10), ("17", 6)];

/// What a file holds.
#[derive(Debug)]
pub(super) enum Content {
    Sql(Vec<u8>),
    /// An archive of pg_dump, with the value of pg_restore's `--format`.
    Archive(Vec<u8>, &'static str),
}

/// Reads a file, which may be compressed by gzip. Text gets Unix line ends, and is converted to UTF-8 if it is UTF-16.
pub(super) fn read_content(path: &Path) -> Result<Content, String> {
    let failed = |why: &dyn std::fmt::Display| format!("can't read {}: {why}", path.display());
    if path.join("toc.dat").is_file() {
        return Err(failed(&"it is a dump in directory format. Convert it: pg_restore --file schema.sql DIRECTORY"));
    }
    let mut bytes = read_regular_file(path).map_err(|why| failed(&why))?;
    if bytes.starts_with(b"\x1f\x8b") {
        let compressed = std::mem::take(&mut bytes);
        MultiGzDecoder::new(&compressed[..]).read_to_end(&mut bytes).map_err(|why| failed(&why))?;
    }
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text = String::from_utf16(&pairs.iter().copied().map(unit).collect::<Vec<_>>()).ok();
        text.filter(|_| rest.is_empty()).map(String::into_bytes).ok_or_else(|| failed(&"it is not valid UTF-16"))
    };
    let text = match &bytes[..] {
        [b'P', b'G', b'D', b'M', b'P', ..] => return Ok(Content::Archive(bytes, "custom")),
        tar if tar.starts_with(b"toc.dat\0") => return Ok(Content::Archive(bytes, "tar")),
        [0xff, 0xfe, ..] | [1..0x80, 0, ..] => utf16(&bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..0x80, ..] => utf16(&bytes, u16::from_be_bytes)?,
        _ => bytes,
    };
    if text.contains(&0) {
        return Err(failed(&"it is neither SQL nor an archive of pg_dump. Write one with: pg_dump --file schema.sql"));
    }
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
    let mut sql = Vec::with_capacity(text.len());
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        sql.extend_from_slice(line.strip_suffix(b"\r").unwrap_or(line));
        sql.push(b'\n');
    }
    Ok(Content::Sql(sql))
}

/// A file with the files that it includes: psql runs on a node, where they don't exist.
#[derive(Debug, Default)]
pub(super) struct Script {
    text: Vec<u8>,
    /// The number of complete lines in `text`.
    lines: usize,
    origins: Vec<Origin>,
    restrict_commands: Vec<Range<usize>>,
    pub roles: Roles,
}

/// From `script_line` on, the script continues with `file_line` of a file. Both count from 1.
#[derive(Debug)]
struct Origin {
    script_line: usize,
    file: String,
    file_line: usize,
}

impl Script {
    /// The script of the SQL that `path` holds. The error names the line whose included file can't be read.
    pub fn from_sql(path: &Path, sql: &[u8]) -> Result<Self, String> {
        let mut script = Self::default();
        script.append_file(path, sql, 0)?;
        Ok(script)
    }

    fn append_file(&mut self, path: &Path, sql: &[u8], depth: usize) -> Result<(), String> {
        self.continue_with(path, 1);
        let mut copied = 0;
        for (range, directive) in script::scan(sql, &mut self.roles) {
            // A meta-command may stand inside a statement that has a directive too.
            let Some(before) = sql.get(copied..range.start) else { continue };
            self.append(before);
            copied = range.end;
            match directive {
                Directive::NoTransactionTimeout => self.append(&b"\n".repeat(count_lines(&sql[range]))),
                Directive::Restrict => {
                    self.restrict_commands.push(self.text.len()..self.text.len() + range.len());
                    self.append(&sql[range]);
                }
                Directive::Include { path: name, is_relative } => {
                    let line = count_lines(&sql[..range.start]) + 1;
                    let failed = |why: &str| format!("{}:{line}: {why}", path.display());
                    if depth == MAX_INCLUDE_DEPTH {
                        return Err(failed("the files include each other"));
                    }
                    let included = path.parent().filter(|_| is_relative).unwrap_or(Path::new("")).join(name);
                    let Content::Sql(text) = read_content(&included).map_err(|why| failed(&why))? else {
                        return Err(failed("an archive of pg_dump can't be included"));
                    };
                    self.append(b"\n");
                    self.append_file(&included, &text, depth + 1)?;
                    // psql runs a file's last statement even without a semicolon.
                    self.continue_with(&included, count_lines(&text));
                    self.append(b";\n");
                    self.continue_with(path, line);
                }
            }
        }
        self.append(&sql[copied..]);
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) {
        self.lines += count_lines(bytes);
        self.text.extend_from_slice(bytes);
    }

    fn continue_with(&mut self, path: &Path, file_line: usize) {
        self.origins.push(Origin { script_line: self.lines + 1, file: path.display().to_string(), file_line });
    }

    /// The text for the psql of this version, such as "15.18".
    pub fn text_for(&self, version: &str) -> Vec<u8> {
        let mut text = self.text.clone();
        let (major, minor) = version.split_once('.').unwrap_or_default();
        if RESTRICT_SINCE.iter().any(|(of, since)| *of == major && minor.parse().is_ok_and(|minor: u32| minor < *since))
        {
            self.restrict_commands.iter().for_each(|range| text[range.clone()].fill(b' '));
        }
        text
    }

    /// `FILE:LINE` for a line of the script.
    pub fn locate(&self, script_line: usize) -> Option<String> {
        let origin = self.origins.iter().rfind(|origin| origin.script_line <= script_line)?;
        Some(format!("{}:{}", origin.file, origin.file_line + script_line - origin.script_line))
    }
}

#[expect(clippy::naive_bytecount, reason = "not worth a dependency")]
fn count_lines(text: &[u8]) -> usize {
    text.iter().filter(|byte| **byte == b'\n').count()
}
