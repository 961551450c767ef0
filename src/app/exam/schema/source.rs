//! Turns a `--schema` file into one script for psql, whose lines can be traced back to their files. Only a part of it
//! is in memory at a time.

use std::path::Path;

use replab_pg::script::{Directive, Roles, Scanned, Scanner, Unfinished};

use super::input::{self, Content, Lines};

/// Deeper includes are taken for a cycle.
const MAX_INCLUDE_DEPTH: usize = 16;
/// So many bytes of a file are scanned at once, unless a statement is longer.
const PART_BYTES: usize = 256 << 10;
/// The first minor version of each major version whose psql knows `\restrict`.
const RESTRICT_SINCE: [(&str, u32); 3] = [("15", 14), ("16", 10), ("17", 6)];

/// What is known of a file with the files that it includes. psql runs on a node, where they don't exist.
#[derive(Clone, Debug, Default)]
pub(super) struct Script {
    origins: Vec<Origin>,
    pub roles: Roles,
    /// One for each file that is empty or may be incomplete.
    pub warnings: Vec<String>,
}

/// From `script_line` on, the script continues with `file_line` of a file. Both count from 1.
#[derive(Clone, Debug)]
struct Origin {
    script_line: usize,
    file: String,
    file_line: usize,
}

impl Script {
    /// Reads a script to its end. The error says which file can't be read, or is cut off.
    pub(super) fn scan(path: &Path, lines: Lines) -> Result<Self, String> {
        Self::write(path, lines, "", &mut |_| Ok(()))
    }

    /// Like [`Self::scan`], and gives `output` the text for the psql of this version, such as "15.18". Its error ends
    /// the work.
    pub(super) fn write(path: &Path, lines: Lines, version: &str, output: Output<'_>) -> Result<Self, String> {
        let (major, minor) = version.split_once('.').unwrap_or_default();
        let is_too_old = |(listed_major, since): &(&str, u32)| {
            *listed_major == major && minor.parse().is_ok_and(|minor: u32| minor < *since)
        };
        let knows_restrict = !RESTRICT_SINCE.iter().any(is_too_old);

        let mut writer = Writer {
            script: Self::default(),
            written_lines: 0,
            knows_restrict,
            restrict_key: None,
            output,
        };
        writer.append_file(path, lines, 0)?;
        Ok(writer.script)
    }

    /// The SQL of an archive, which has no includes. `name` is what messages call it.
    pub(super) fn of_archive(name: String, sql: &[u8]) -> Self {
        let mut roles = Roles::default();
        Scanner::default().scan(sql, true, &mut roles);
        Self {
            origins: vec![Origin {
                script_line: 1,
                file: name,
                file_line: 1,
            }],
            roles,
            warnings: Vec::new(),
        }
    }

    /// `FILE:LINE` for a line of the script.
    pub(super) fn locate(&self, script_line: usize) -> Option<String> {
        let origin = self.origins.iter().rfind(|origin| origin.script_line <= script_line)?;
        Some(format!(
            "{}:{}",
            origin.file,
            origin.file_line + script_line - origin.script_line
        ))
    }
}

/// Gets the script's text, piece by piece.
pub(super) type Output<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), String>;

struct Writer<'a> {
    script: Script,
    /// The number of complete lines that `output` has got.
    written_lines: usize,
    knows_restrict: bool,
    /// The argument of a `\restrict` that psql has got, until its `\unrestrict`.
    restrict_key: Option<Vec<u8>>,
    output: Output<'a>,
}

/// The part of a file that is written next.
#[derive(Clone, Copy)]
struct Part<'a> {
    path: &'a Path,
    /// The file's lines before it.
    lines_before: usize,
    /// How many files include its file.
    depth: usize,
    text: &'a [u8],
}

impl Writer<'_> {
    fn append_file(&mut self, path: &Path, mut lines: Lines, depth: usize) -> Result<(), String> {
        self.continue_with(path, 1);
        let mut scanner = Scanner::default();
        let mut text = Vec::new();
        let mut lines_before = 0;
        let mut has_more = true;
        while has_more {
            // An unfinished statement is scanned again, so the part must at least double.
            let wanted = PART_BYTES.max(2 * text.len());
            while has_more && text.len() < wanted {
                has_more = lines
                    .append_next(&mut text)
                    .map_err(|error| input::describe_read_error(path, &error))?;
            }

            let complete = scanner.scan(&text, !has_more, &mut self.script.roles);
            let part = Part {
                path,
                lines_before,
                depth,
                text: &text[..complete.length],
            };
            self.append_part(part, &complete)?;
            lines_before += count_lines(part.text);
            text.drain(..complete.length);
        }

        // An included file may well be a placeholder.
        if depth == 0 && !scanner.has_commands() {
            let warning = format!("{}: the file has no SQL, so nothing is loaded from it", path.display());
            self.script.warnings.push(warning);
        }

        let position = format!("{}:{lines_before}", path.display());
        let unfinished = scanner.unfinished();
        self.finish_file(&position, unfinished, lines.ends_within_line)?;

        // psql runs an included file's last statement even without a semicolon. A needless one does harm: after the
        // rows of a COPY, psql 18.6 silently skips the lines that follow it.
        if depth > 0 && unfinished.statement {
            self.continue_with(path, lines_before);
            self.append(b";\n")?;
        }
        Ok(())
    }

    /// Closes what a file has left open, with a warning. A dump that breaks off inside COPY or within a line is refused.
    /// One that is whole as SQL may have been shortened on purpose.
    fn finish_file(&mut self, position: &str, unfinished: Unfinished, ends_within_line: bool) -> Result<(), String> {
        if unfinished.dump && unfinished.copy_data {
            return Err(format!(
                "{position}: the file ends early, in the middle of COPY data. Copy it again; if you have removed the \
                 other rows on purpose, add a line with \\."
            ));
        }
        if unfinished.dump && ends_within_line && unfinished.statement {
            return Err(format!(
                "{position}: the file ends early, in the middle of a line. Copy it again; if that line is complete, \
                 add a line break after it"
            ));
        }

        if unfinished.dump {
            self.script.warnings.push(format!(
                "{position}: pg_dump's last lines are missing. Unless you shortened the file, copy it again"
            ));
        } else if unfinished.copy_data {
            self.script.warnings.push(format!(
                "{position}: the file ends in the middle of COPY data. If the rows are complete, add a line with \\."
            ));
        }

        if unfinished.copy_data {
            self.append(b"\\.\n")?;
        }
        if let Some(key) = self.restrict_key.take() {
            self.append(&[b"\\unrestrict", &key[..], b"\n"].concat())?;
        }
        Ok(())
    }

    fn append_part(&mut self, part: Part<'_>, scanned: &Scanned) -> Result<(), String> {
        let mut copied = 0;
        for (range, directive) in &scanned.directives {
            // A meta-command may stand inside a statement that has a directive too.
            let Some(before) = part.text.get(copied..range.start) else {
                continue;
            };

            self.append(before)?;
            copied = range.end;

            let text = &part.text[range.clone()];
            match directive {
                Directive::Restrict if self.knows_restrict => {
                    self.restrict_key = text.strip_prefix(b"\\restrict").map(<[u8]>::to_vec);
                    self.append(text)?;
                }
                Directive::Restrict | Directive::NoTransactionTimeout => {
                    self.append(&b"\n".repeat(count_lines(text)))?;
                }
                Directive::Include {
                    path: name,
                    is_relative,
                } => {
                    let folder = if *is_relative { part.path.parent() } else { None };
                    let line = part.lines_before + count_lines(&part.text[..range.start]) + 1;
                    self.include(&folder.unwrap_or(Path::new("")).join(name), part, line)?;
                }
            }
        }

        self.append(&part.text[copied..])
    }

    /// Appends the file that this line of `part` includes.
    fn include(&mut self, included: &Path, part: Part<'_>, line: usize) -> Result<(), String> {
        let failed = |why: &str| format!("{}:{line}: {why}", part.path.display());
        if part.depth == MAX_INCLUDE_DEPTH {
            return Err(failed("the files include each other"));
        }

        let content = input::open(included).map_err(|error| failed(&input::describe_read_error(included, &error)))?;
        let Content::Sql(lines) = content else {
            return Err(failed("a pg_dump archive can't be included"));
        };

        self.append(b"\n")?;
        self.append_file(included, lines, part.depth + 1)?;
        self.continue_with(part.path, line);
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.written_lines += count_lines(bytes);
        (self.output)(bytes)
    }

    /// Records that the script's next line is this line of a file.
    fn continue_with(&mut self, path: &Path, file_line: usize) {
        let file = path.display().to_string();
        self.script.origins.push(Origin {
            script_line: self.written_lines + 1,
            file,
            file_line,
        });
    }
}

#[expect(clippy::naive_bytecount, reason = "not worth a dependency")]
fn count_lines(text: &[u8]) -> usize {
    text.iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn included_file_gets_a_semicolon_only_after_an_unfinished_statement() {
        let dir = tempfile::tempdir().unwrap();
        let main = dir.path().join("main.sql");
        std::fs::write(&main, "\\ir part.sql\n").unwrap();

        for (part, needs_semicolon) in [("SELECT 1 -- one", true), ("COPY t FROM stdin;\n1\n\\.\n", false)] {
            std::fs::write(dir.path().join("part.sql"), part).unwrap();
            let Ok(Content::Sql(lines)) = input::open(&main) else {
                panic!("it is a script");
            };

            let mut written = Vec::new();
            let mut output = |bytes: &[u8]| {
                written.extend_from_slice(bytes);
                Ok(())
            };
            Script::write(&main, lines, "18.6", &mut output).unwrap();
            let written = String::from_utf8(written).unwrap();
            assert_eq!(written.lines().any(|line| line == ";"), needs_semicolon, "{written}");
        }
    }
}
