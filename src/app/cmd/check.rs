//! `replab check`: validates lessons, courses and lists of extensions without starting a lab.

use std::path::Path;

use color_eyre::eyre::Result;
use replab_data::escape_control_chars;
use replab_scenario::course::{BUILT_IN, COURSE_FILE, Course, is_course_file, is_extensions_file, read_extensions};
use replab_scenario::{Consent, Diagnostics, LoadError, Severity};
use serde_json::json;

use crate::app::print::{print, print_json, print_message};
use crate::cli::{GlobalOptions, exit};

/// Prints each file's diagnostics on standard error, and one line for each valid file. A course stands for its own file
/// and its lessons.
pub(crate) fn run(common: &GlobalOptions, files: &[String]) -> Result<u8> {
    let mut code = exit::OK;
    let mut rows = Vec::new();
    let mut results = Vec::new();
    for name in files {
        if is_extensions_file(Path::new(name)) {
            let course = common.open_course()?;
            let checked = read_extensions(Path::new(name), course.dir.is_some().then_some(&course));
            results.push((name.clone(), checked.map(|(_, warnings)| warnings.for_author())));
        } else {
            results.extend(check_lesson_or_course(name, common.consent()));
        }
    }

    for (file, checked) in results {
        let diagnostics = match checked {
            Ok(found) => found,
            // A file that isn't UTF-8 gets a diagnostic with a position, too.
            Err(LoadError::Invalid(diagnostics)) => diagnostics,
            Err(why) => {
                code = code.max(exit::USAGE);
                let message = why.to_string();
                print_message(&message)?;
                rows.push(json!({
                    "file": file,
                    "line": null,
                    "column": null,
                    "severity": "error",
                    "message": message,
                    "playable": false,
                }));
                continue;
            }
        };
        if diagnostics.has_errors() {
            code = exit::SCENARIO;
        }

        for diagnostic in &diagnostics.shown {
            if common.json {
                rows.push(json!({
                    "file": diagnostic.file,
                    "line": diagnostic.line,
                    "column": diagnostic.column,
                    "severity": diagnostic.severity.word(),
                    "message": diagnostic.message,
                    "playable": diagnostic.is_playable(),
                }));
            } else if diagnostic.severity == Severity::Error || !common.quiet {
                print_message(&format!("{diagnostic}\n"))?;
            }
        }

        if !common.json {
            print_summary(common, &file, &diagnostics)?;
        }
    }

    if common.json {
        print_json(&rows)?;
    }
    Ok(code)
}

/// The name and the result of each file that `name` stands for.
fn check_lesson_or_course(name: &str, consent: Consent) -> Vec<(String, Result<Diagnostics, LoadError>)> {
    let check_lesson = |name: &str| (name.to_owned(), replab_scenario::load_and_check(name, consent));
    let path = Path::new(name);
    if !is_course_file(path) && (!path.is_dir() || BUILT_IN.find(name).is_some()) {
        return vec![check_lesson(name)];
    }

    let (course, diagnostics) = match Course::check(path) {
        Ok(checked) => checked,
        Err(why) => return vec![(name.to_owned(), Err(why))],
    };
    let file = if is_course_file(path) {
        path.to_owned()
    } else {
        path.join(COURSE_FILE)
    };

    let mut results = vec![(file.display().to_string(), Ok(diagnostics))];
    if let Some(course) = course {
        results.extend(course.lessons.iter().map(|lesson| check_lesson(&lesson.source)));
    }
    results
}

/// Prints why a file can't be played, in the same format as `check`.
pub(crate) fn print_diagnostics(diagnostics: &Diagnostics) -> std::io::Result<()> {
    for diagnostic in &diagnostics.shown {
        print_message(&format!("{diagnostic}\n"))?;
    }
    let file = diagnostics.shown.first().map_or("", |diagnostic| &diagnostic.file);
    print_message(&format!("{file}: {}", diagnostics.count_summary().unwrap_or_default()))
}

fn print_summary(common: &GlobalOptions, file: &str, diagnostics: &Diagnostics) -> Result<()> {
    let file = escape_control_chars(file);
    match diagnostics.count_summary() {
        Some(count) if diagnostics.has_errors() => print_message(&format!("{file}: {count}"))?,
        _ if common.quiet => {}
        Some(count) => print(&format!("{file}: no errors, {count}\n"))?,
        None => print(&format!("{file}: no errors\n"))?,
    }
    Ok(())
}
