//! Reads and validates a `course.toml`. The format: docs/teaching/own-course.md.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use replab_cluster::command::closest_spelling;
use replab_data::text::toml_file_stem;
use unicode_normalization::UnicodeNormalization as _;

use super::{
    COURSE_FILE, Course, CourseLesson, DueDate, Stage, file_names_in, has_toml_extension, leading_number,
    lesson_files_in,
};
use crate::table::{SpannedText, TomlTable};
use crate::tree::FileReader;
use crate::{Diagnostics, SHIPPED, fields, matches_name, resolve_renamed_lesson};

/// A lesson's number has two digits.
const LESSONS_MAX: u32 = 99;

/// The course, or None if there is an error. Without `dir` it can only list built-in lessons.
pub(super) fn parse(name: &str, source: &str, dir: Option<&Path>) -> (Option<Course>, Diagnostics) {
    let mut reader = FileReader::new(name, source);
    let tree = reader.parse_and_check_toml(&fields::course::COURSE);
    let course = tree.map(|tree| {
        let file = TomlTable {
            source,
            fields: &tree,
            heading: 0..0,
        };
        read_course(&mut reader, &file, dir)
    });
    reader.finish(course)
}

fn read_course(reader: &mut FileReader<'_>, file: &TomlTable<'_>, dir: Option<&Path>) -> Course {
    let (mut lessons, entries): (Vec<_>, Vec<_>) = read_parts(reader, file, dir).into_iter().unzip();
    if lessons.is_empty() && !reader.has_errors() {
        reader.error(0..0, "a course needs a [[part]] with a `title` and `lessons`");
    }

    let extends_built_in = file.flag("extends_built_in");
    if extends_built_in {
        number_after_built_in(reader, file, &mut lessons);
    } else {
        number_unless_numbered(&mut lessons);
    }

    if let Some(dir) = dir
        && !reader.has_errors()
    {
        warn_of_unlisted_files(reader, dir, &lessons);
    }

    let stages = read_stages(reader, file, &lessons, &entries);
    let core_path: Vec<usize> = stages.iter().flat_map(|stage| stage.lessons.clone()).collect();
    for at in &core_path {
        lessons[*at].is_core = true;
    }

    let mut class = read_selection(reader, file, "class", &lessons, &entries);
    if class.is_empty() {
        class = core_path;
    }
    if class.is_empty() {
        class.extend(0..lessons.len());
    }

    let sources = |selected: Vec<usize>| selected.into_iter().map(|at| lessons[at].source.clone()).collect();
    let class = sources(class);
    let lecture = sources(read_selection(reader, file, "lecture", &lessons, &entries));
    let language = file
        .text("language")
        .and_then(|tag| reader.parse(tag))
        .map(|(language, _)| language);
    Course {
        title: read_title(reader, file),
        summary: file.text("summary").map_or(String::new(), |summary| summary.text),
        language: language.unwrap_or_default(),
        dir: dir.map(Path::to_owned),
        lessons,
        class,
        lecture,
        stages,
        extends_built_in,
        attempt: file
            .text("attempt")
            .and_then(|word| reader.parse(word))
            .map(|(rule, _)| rule),
    }
}

/// The file's stages. The lessons that are only named in `core` form a last stage, in the order of the parts.
fn read_stages(
    reader: &mut FileReader<'_>,
    file: &TomlTable<'_>,
    lessons: &[CourseLesson],
    entries: &[String],
) -> Vec<Stage> {
    let mut stages = Vec::new();
    let mut on_path = BTreeSet::new();
    for table in file.tables("stage") {
        let selected = read_selection(reader, &table, "lessons", lessons, entries);
        for at in &selected {
            if !on_path.insert(*at) {
                let why = format!("`{}` is already in a stage: list it only once", lessons[*at].name);
                reader.error(table.value_span("lessons").unwrap_or(0..0), why);
            }
        }
        stages.push(Stage {
            title: read_title(reader, &table),
            lessons: selected,
            seeds: table.numbers("seeds").into_iter().map(u64::from).collect(),
        });
    }

    let core = BTreeSet::from_iter(read_selection(reader, file, "core", lessons, entries));
    stages.push(Stage {
        title: "Core path".to_owned(),
        lessons: core.difference(&on_path).copied().collect(),
        seeds: Vec::new(),
    });
    stages.retain(|stage| !stage.lessons.is_empty());
    stages
}

/// The lessons keep the numbers of their file names only if each has a different one.
fn number_unless_numbered(lessons: &mut [CourseLesson]) {
    let numbers: BTreeSet<u32> = lessons
        .iter()
        .map(|lesson| lesson.number)
        .filter(|n| *n <= LESSONS_MAX)
        .collect();
    if numbers.len() < lessons.len() {
        for (number, lesson) in (1..).zip(lessons) {
            lesson.number = number;
        }
    }
}

/// Gives the course's own files the numbers after the last built-in lesson.
fn number_after_built_in(reader: &mut FileReader<'_>, file: &TomlTable<'_>, lessons: &mut [CourseLesson]) {
    let last = SHIPPED
        .iter()
        .filter_map(|(name, _)| leading_number(name))
        .max()
        .unwrap_or(0);
    let own = lessons.iter_mut().filter(|lesson| has_toml_extension(&lesson.source));
    for (number, lesson) in (last + 1..).zip(own) {
        lesson.number = number;
    }

    if lessons.iter().any(|lesson| lesson.number > LESSONS_MAX) {
        let why = format!(
            "this leaves numbers for only {} lessons of your own",
            LESSONS_MAX - last
        );
        reader.error(file.key_span("extends_built_in").unwrap_or(0..0), why);
    }
}

pub(super) fn read_due_date(reader: &mut FileReader<'_>, part: &TomlTable<'_>) -> Option<DueDate> {
    let written = match part.value("due")?.as_datetime() {
        Some(unquoted) => SpannedText {
            text: unquoted.to_string(),
            span: part.value_span("due")?,
        },
        None => part.text("due")?,
    };
    let (due, span) = reader.parse::<DueDate>(written)?;
    if let Err(why) = due.validate() {
        reader.error_for_author(span, why);
    }
    Some(due)
}

fn read_title(reader: &mut FileReader<'_>, table: &TomlTable<'_>) -> String {
    let Some(SpannedText { text, span }) = table.text("title") else {
        return String::new();
    };

    let title = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if title.is_empty() {
        reader.error(span, "the title is empty");
    }
    title
}

/// The lessons of all parts, each with its entry in the file.
fn read_parts(reader: &mut FileReader<'_>, file: &TomlTable<'_>, dir: Option<&Path>) -> Vec<(CourseLesson, String)> {
    let mut all: Vec<(CourseLesson, String)> = Vec::new();
    let mut titles = BTreeSet::new();
    let mut count = 0;
    for table in file.tables("part") {
        let part = read_title(reader, &table);
        if !titles.insert(part.clone()) && !part.is_empty() {
            reader.error(table.value_span("title").unwrap_or(0..0), "another part has this title");
        }

        let due = read_due_date(reader, &table);
        for SpannedText { text: entry, span } in table.texts("lessons") {
            count += 1;
            if count > LESSONS_MAX {
                reader.error(span, format!("a course can have at most {LESSONS_MAX} lessons"));
                return all;
            }

            let found = find_source(&entry, dir).and_then(|source| {
                let name = toml_file_stem(&source).to_owned();
                check_name(&name, all.iter().map(|(lesson, _)| lesson))?;
                let number = leading_number(&name).unwrap_or(u32::MAX);
                Ok(CourseLesson {
                    source,
                    name,
                    number,
                    part: part.clone(),
                    is_core: false,
                    due: due.clone(),
                    seed: table.number("seed").map(u64::from),
                })
            });

            match found {
                Ok(lesson) => all.push((lesson, entry)),
                Err(why) => reader.error(span, why),
            }
        }
    }
    all
}

/// Checks that a name differs from those of the `earlier` lessons in more than case. A lesson's page has its name, and
/// file systems may ignore case.
fn check_name<'a>(name: &str, mut earlier: impl Iterator<Item = &'a CourseLesson>) -> Result<(), String> {
    if name.eq_ignore_ascii_case("index") {
        return Err(
            "a lesson can't be called `index`, because the course's first page has that name: rename the file"
                .to_owned(),
        );
    }
    match earlier.find(|other| other.name.to_lowercase() == name.to_lowercase()) {
        Some(other) => Err(format!(
            "the part \"{}\" already has a lesson called `{}`",
            other.part, other.name
        )),
        None => Ok(()),
    }
}

/// What `load` takes for an entry of `lessons`: a file in the folder if it ends in `.toml`, else a built-in lesson.
fn find_source(entry: &str, dir: Option<&Path>) -> Result<String, String> {
    match dir {
        Some(dir) if has_toml_extension(entry) => find_lesson_file(entry, dir),
        Some(dir) if dir.join(format!("{entry}.toml")).is_file() && !entry.contains("..") => {
            Err(format!("name the file with its extension: \"{entry}.toml\""))
        }
        _ => find_built_in_lesson(entry),
    }
}

/// The full name of the built-in lesson that an entry of `lessons` means.
fn find_built_in_lesson(entry: &str) -> Result<String, String> {
    let current_name = resolve_renamed_lesson(entry);
    match SHIPPED.iter().find(|(name, _)| matches_name(name, current_name)) {
        Some((name, _)) => Ok((*name).to_owned()),
        None => Err(format!(
            "there is no built-in lesson `{entry:.80}`, and a file name must end in .toml"
        )),
    }
}

/// The path of the file that an entry of `lessons` names. It must be inside the course's folder, `dir`.
fn find_lesson_file(entry: &str, dir: &Path) -> Result<String, String> {
    // The file may have been written on Windows.
    let relative = entry.replace('\\', "/");
    let relative = Path::new(relative.trim_start_matches("./"));
    if !relative.components().all(|part| matches!(part, Component::Normal(_))) {
        return Err("a lesson must be inside the course's folder: copy it there".to_owned());
    }
    if relative == Path::new(COURSE_FILE) {
        return Err(format!("{COURSE_FILE} is not a lesson"));
    }

    let path = join_in_any_normalization(dir, relative);
    if path.symlink_metadata().is_err() {
        let files = lesson_files_in(dir);
        let hint = match closest_spelling(entry, files.iter().map(String::as_str)) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "`replab new FILE` writes a lesson".to_owned(),
        };
        return Err(format!("the folder has no file `{entry:.80}`; {hint}"));
    }

    check_inside(dir, &path).map_err(|why| format!("`{entry:.80}` {why}"))?;
    path.into_os_string()
        .into_string()
        .map_err(|_| "the folder's path is not UTF-8: rename it".to_owned())
}

/// Joins the paths, and takes each name as the file system spells it. An accent may be one character in the course's
/// file and two in a file's name, as macOS stores it.
fn join_in_any_normalization(dir: &Path, relative: &Path) -> PathBuf {
    let mut path = dir.to_owned();
    for part in relative.iter().map(|part| part.to_string_lossy()) {
        let exists = path.join(&*part).symlink_metadata().is_ok();
        let equivalent = if exists {
            None
        } else {
            file_names_in(&path).find(|name| name.nfc().eq(part.nfc()))
        };
        path.push(equivalent.as_deref().unwrap_or(&part));
    }
    path
}

/// Fails unless `path` is a regular file in `dir`, also after following symbolic links. The error is the rest of a
/// sentence that starts with the file's name.
pub(super) fn check_inside(dir: &Path, path: &Path) -> Result<(), String> {
    let resolve = |path: &Path| path.canonicalize().map_err(|why| format!("can't be read: {why}"));
    let target = resolve(path)?;
    if !target.starts_with(resolve(dir)?) {
        return Err("is a link to a file outside the course's folder: copy that file there".to_owned());
    }

    if target.is_file() {
        Ok(())
    } else {
        Err("is not a regular file".to_owned())
    }
}

fn warn_of_unlisted_files(reader: &mut FileReader<'_>, dir: &Path, lessons: &[CourseLesson]) {
    for name in lesson_files_in(dir) {
        let path = dir.join(&name);
        let is_listed = lessons.iter().any(|lesson| Path::new(&lesson.source) == path);
        if !is_listed {
            reader.warning(
                0..0,
                format!("{name} is not listed in any part, so it is left out of the course"),
            );
        }
    }
}

/// The indexes of the lessons that a field names, by their entries in the parts' `lessons`, by number or by name.
fn read_selection(
    reader: &mut FileReader<'_>,
    file: &TomlTable<'_>,
    field: &str,
    lessons: &[CourseLesson],
    entries: &[String],
) -> Vec<usize> {
    let mut selected = Vec::new();
    for SpannedText { text, span } in file.texts(field) {
        let as_listed = entries.iter().position(|entry| *entry == text);
        match as_listed.or_else(|| lessons.iter().position(|lesson| lesson.is_called(&text))) {
            Some(at) => selected.push(at),
            None => reader.error(
                span,
                format!("`{field}` names `{text:.80}`, but no part has that lesson"),
            ),
        }
    }
    selected
}
