//! `replab check`: validates lesson files without starting a lab.

use color_eyre::eyre::Result;
use serde_json::json;

use crate::app::print::{complain, print, print_json};
use crate::cli::{Common, exit};
use crate::model::safe_text;
use crate::scenario::{self, Complaints, LoadError, Weight};

/// Prints each file's diagnostics on standard error, and one line for each valid file.
pub fn run(common: &Common, files: &[String]) -> Result<u8> {
    let mut code = exit::OK;
    let mut rows = Vec::new();
    for file in files {
        let complaints = match scenario::check_named(file) {
            Ok(found) => found,
            // A file that isn't UTF-8 gets a diagnostic with a position, too.
            Err(LoadError::Invalid(complaints)) => complaints,
            Err(why) => {
                code = code.max(exit::USAGE);
                let message = why.to_string();
                complain(&message)?;
                rows.push(json!({"file": file, "line": null, "column": null, "severity": "error", "message": message}));
                continue;
            }
        };
        if complaints.refuse() {
            code = exit::SCENARIO;
        }
        for complaint in &complaints.shown {
            if common.json {
                rows.push(json!({
                    "file": complaint.file, "line": complaint.line, "column": complaint.column, "severity": complaint.weight.word(),
                    "message": complaint.message,
                }));
            } else if complaint.weight == Weight::Mistake || !common.quiet {
                complain(&format!("{complaint}\n"))?;
            }
        }
        if !common.json {
            print_summary(common, file, &complaints)?;
        }
    }
    if common.json {
        print_json(&rows)?;
    }
    Ok(code)
}

/// Prints why a file can't be played, in the same format as `check`.
pub fn refuse(complaints: &Complaints) -> std::io::Result<()> {
    for complaint in &complaints.shown {
        complain(&format!("{complaint}\n"))?;
    }
    let file = complaints.shown.first().map_or("", |complaint| &complaint.file);
    complain(&format!("{file}: {}", complaints.count().unwrap_or_default()))
}

fn print_summary(common: &Common, file: &str, complaints: &Complaints) -> Result<()> {
    let file = safe_text(file);
    match complaints.count() {
        Some(count) if complaints.refuse() => complain(&format!("{file}: {count}"))?,
        _ if common.quiet => {}
        Some(count) => print(&format!("{file}: no errors, {count}\n"))?,
        None => print(&format!("{file}: no errors\n"))?,
    }
    Ok(())
}
