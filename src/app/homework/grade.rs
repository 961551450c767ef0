//! `replab grade`: replays the hand-ins, and prints or writes the results. Needs no engine and no PostgreSQL.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use color_eyre::eyre::{Result, WrapErr, bail};
use files::{FoundFile, find_files, skip};
use replab_data::escape_control_chars;
use replab_homework::render::{render_csv, render_gradebook, render_html, render_text, withheld_grades};
use replab_homework::{
    GradedFile, Grades, GradingRules, Lessons, MAX_FILE_BYTES, SkippedFile, UnclearExtension, login_of_seat,
    replay_hand_in,
};
use replab_recording::read_header;
use replab_scenario::Diagnostics;
use replab_scenario::course::{Course, Extension, read_extensions};

use crate::app::print::{print, print_json, print_message};
use crate::cli::output_file::{self, FileKind};
use crate::cli::{GlobalOptions, GradeArgs, GradesFormat, UsageError, exit};

mod files;
mod own_points;
mod zip_file;

pub(in crate::app) use own_points::own_points;

/// Each thread has one file in memory.
const MAX_THREADS: usize = 4;

/// Grades the hand-ins. The exit code is 1 if a grade is withheld, or if work could not be attributed.
pub(crate) fn run(common: &GlobalOptions, args: &GradeArgs) -> Result<u8> {
    let course = common.open_course()?;
    let (extensions, extension_warnings) = match &args.extensions {
        Some(path) => read_extensions(path, Some(&course))?,
        None => (Vec::new(), Diagnostics::default()),
    };
    let lessons = Lessons::load(&args.lessons, &course)?;
    let mut found = find_files(&args.folders)?;
    found.exclude_seats(&args.exclude);

    let mut skipped = found.skipped;
    let mut files = Vec::new();
    for result in grade_files(&found.files, &lessons) {
        match result {
            Ok(file) => files.extend(file),
            Err(file) => skipped.push(file),
        }
    }

    skipped.sort_by(|a, b| a.file.cmp(&b.file));
    let has_hand_ins = !files.is_empty();
    let rules = GradingRules {
        attempt: args.attempt.or(course.attempt).unwrap_or_default(),
        scales_editions: args.scale_editions,
        extensions,
        enrolled: found.seats.into_iter().collect(),
        now: jiff::Timestamp::now(),
    };
    let grades = Grades::new(&lessons, files, skipped, &rules);

    if common.json {
        print_json(&grades)?;
    } else if !common.quiet {
        print(&render_text(&grades))?;
    }

    for note in lessons.describe_merged_files(&grades) {
        print_message(&note)?;
    }
    warn_of_ambiguous_due_dates(&course)?;
    for warning in &extension_warnings.shown {
        print_message(&format!("{warning}\n"))?;
    }
    warn_of_repeated_extensions(&rules.extensions, &grades)?;

    if !has_hand_ins {
        bail!(UsageError(
            "no hand-in was found: students write one with `replab play FILE --hand-in OUT --name NAME`".to_owned()
        ));
    }

    let write = |(format, path): &(GradesFormat, PathBuf)| -> Result<()> {
        let text = match format {
            GradesFormat::Csv => render_csv(&grades, if args.semicolons { b';' } else { b',' }),
            GradesFormat::Json => serde_json::to_string_pretty(&grades)? + "\n",
            GradesFormat::Gradebook => render_gradebook(&grades, rules.now),
            GradesFormat::Html => render_html(&grades),
        };
        output_file::write(path, FileKind::Other, &text).wrap_err_with(|| format!("can't write {}", path.display()))
    };

    // A failure doesn't prevent the other files from being written.
    let mut first_error = None;
    let gradebook = args.gradebook.clone().map(|path| (GradesFormat::Gradebook, path));
    for report in args.reports.iter().chain(&gradebook) {
        if let Err(error) = write(report) {
            first_error.get_or_insert(error);
        }
    }

    print_gaps(&grades)?;
    match first_error {
        Some(error) => Err(error),
        None if grades.is_incomplete() => Ok(exit::FAILED),
        None => Ok(exit::OK),
    }
}

/// Says on standard error what the grades lack, so that `--quiet` and `--json` don't hide it.
fn print_gaps(grades: &Grades) -> Result<()> {
    let mut lines: Vec<String> = grades
        .unclear_extensions
        .iter()
        .map(UnclearExtension::describe)
        .collect();
    for [student, lessons, why] in withheld_grades(grades) {
        lines.push(format!("no grade for {student} in {lessons}: {why}"));
    }
    for (file, why) in grades.unattributed_work() {
        lines.push(format!("no grade includes {file}: {why}"));
    }

    for line in lines {
        print_message(&escape_control_chars(&line))?;
    }
    Ok(())
}

fn warn_of_repeated_extensions(extensions: &[Extension], grades: &Grades) -> Result<()> {
    for (position, extension) in extensions.iter().enumerate() {
        let name = &extension.student;
        let part = &extension.part;
        let students = grades.students.iter().filter(|student| student.is_called(name));
        let [student] = students.collect::<Vec<_>>()[..] else {
            continue;
        };

        for earlier in &extensions[..position] {
            let other_name = &earlier.student;
            if earlier.part == *part && other_name != name && student.is_called(other_name) {
                print_message(&format!(
                    "\"{other_name}\" and \"{name}\" are the same student, so only the last extension for \"{part}\" counts"
                ))?;
            }
        }
    }
    Ok(())
}

fn warn_of_ambiguous_due_dates(course: &Course) -> Result<()> {
    for part in course.lessons.chunk_by(|a, b| a.part == b.part) {
        if let Some(due) = &part[0].due
            && let Err(why) = due.validate()
        {
            print_message(&format!("\"{}\" was graded as due on {due}, but {why}", part[0].part))?;
        }
    }
    Ok(())
}

fn grade_files(files: &[FoundFile], lessons: &Lessons) -> Vec<Result<Option<GradedFile>, SkippedFile>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut results = Vec::new();
        while let Some(file) = files.get(next.fetch_add(1, Ordering::Relaxed)) {
            results.push(grade_file_catching_panics(file, lessons));
        }
        results
    };

    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(MAX_THREADS);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Forged messages may contradict what the model relies on.
fn grade_file_catching_panics(file: &FoundFile, lessons: &Lessons) -> Result<Option<GradedFile>, SkippedFile> {
    let result = catch_unwind(AssertUnwindSafe(|| grade_file(file, lessons)));
    result.unwrap_or_else(|_| Err(skip(&file.path, true, "damaged: its messages can't be replayed")))
}

/// Hand-ins are recognised by their content, because course platforms rename files. None if the file has no work in it.
fn grade_file(file: &FoundFile, lessons: &Lessons) -> Result<Option<GradedFile>, SkippedFile> {
    let path = &file.path;
    let bytes = file
        .read_start_or_recording()
        .map_err(|why| skip(path, true, format!("can't be read: {why}")))?;

    // A seat creates its hand-in before the lab starts, and writes the first messages a moment later.
    let has_only_header = bytes.is_empty() || read_header(&bytes).is_ok_and(|(_, length)| length == bytes.len());
    if has_only_header && login_of_seat(&path.to_string_lossy()).is_some() {
        return Ok(None);
    }

    let mut played = replay_hand_in(&bytes)
        .ok_or_else(|| file.describe_other_file(&bytes))?
        .map_err(|why| skip(path, true, why))?;
    if bytes.len() as u64 == MAX_FILE_BYTES {
        played.damage = Some(format!("it is larger than {} MB", MAX_FILE_BYTES >> 20));
        played.is_unclosed = false;
    }

    Ok(Some(GradedFile::new(path.display().to_string(), &played, lessons)))
}
