//! `replab new`: writes a lesson, or a course's file, to start from.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use color_eyre::eyre::{Result, bail};
use replab_data::escape_control_chars;
use replab_data::text::shell_quote_if_needed;
use replab_scenario::course::{is_course_file, lesson_files_in};
use serde_json::json;

use crate::app::print::print;
use crate::cli::{GlobalOptions, UsageError, exit};

const LESSON: &str = include_str!("../../../assets/new-lesson.toml");
const COURSE: &str = include_str!("../../../assets/new-course.toml");

/// Writes the file, and its folder if necessary. A file that exists is a usage error.
pub(crate) fn run(common: &GlobalOptions, file: &Path) -> Result<u8> {
    let name = escape_control_chars(&file.display().to_string());
    if file.extension().is_none_or(|extension| extension != "toml") {
        bail!(UsageError(format!(
            "{name}: name a file that ends in .toml: a lesson, or FOLDER/course.toml"
        )));
    }

    let dir = file
        .parent()
        .filter(|dir| !dir.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let (template, next) = if is_course_file(file) {
        (course_text(dir)?, format!("replab --course {}", as_shell_argument(dir)))
    } else {
        (LESSON.to_owned(), format!("replab play {}", as_shell_argument(file)))
    };

    // Progress and grades are kept by title, so two new files must not share one.
    let text = template.replacen("{number}", &fastrand::u32(100_000..1_000_000).to_string(), 1);

    fs::create_dir_all(dir).map_err(|why| UsageError(format!("can't create the folder for {name}: {why}")))?;
    write_new_file(file, &text).map_err(|why| match why.kind() {
        ErrorKind::AlreadyExists => UsageError(format!("{name} already exists: choose another name")),
        _ => UsageError(format!("can't write {name}: {why}")),
    })?;

    if !common.quiet {
        print(&format!("Wrote {name}. Edit it, or try it: {next}\n"))?;
    }
    Ok(exit::OK)
}

fn as_shell_argument(path: &Path) -> String {
    escape_control_chars(&shell_quote_if_needed(&path.display().to_string()))
}

/// A course with the lessons that its folder has.
fn course_text(dir: &Path) -> Result<String, UsageError> {
    // TOML reads a JSON string as the same text.
    let lessons: String = lesson_files_in(dir)
        .iter()
        .map(|name| format!("    {},\n", json!(name)))
        .collect();
    if lessons.is_empty() {
        let lesson = dir.join("01-first.toml");
        return Err(UsageError(format!(
            "a course needs a lesson first: replab new {}",
            as_shell_argument(&lesson)
        )));
    }

    Ok(format!("{COURSE}lessons = [\n{lessons}]\n"))
}

fn write_new_file(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    let written = file.write_all(text.as_bytes());
    if written.is_err() {
        let _ = fs::remove_file(path);
    }
    written
}
