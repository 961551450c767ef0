//! The arguments for homework: `play --hand-in`, `student-copy` and `grade`.

use std::path::{Path, PathBuf};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgAction, Args};
use replab_data::text::is_terminal_control_char;
use replab_homework::is_placeholder_name;
use replab_scenario::course::AttemptRule;

use crate::cli::output_format::OutputFormat;
use crate::cli::values::{parse_output_path, parse_writable_path};

const MAX_NAME_CHARS: usize = 100;

/// The options of `replab play` for a student.
#[derive(Args, Clone, Debug)]
pub struct HandInArgs {
    /// Record your work into this new file, for your teacher's `replab grade`; needs --name.
    #[arg(long, value_name = "OUT.replab", requires = "name", conflicts_with = "headless")]
    #[arg(value_parser = OutputFormat::RECORDING.after(parse_writable_path))]
    pub hand_in: Option<PathBuf>,
    /// Your name in the hand-in.
    #[arg(long, value_name = "NAME", requires = "hand_in", value_parser = parse_student_name)]
    pub name: Option<String>,
}

/// The arguments of `replab student-copy`.
#[derive(Args, Clone, Debug)]
pub struct StudentCopyArgs {
    /// A lesson number, name or file.
    pub lesson: String,
    /// The file to write. Only an earlier student's copy is overwritten.
    #[arg(value_name = "OUT.toml", value_parser = OutputFormat::TOML.after(parse_writable_path))]
    pub out: PathBuf,
    /// Keep only the first N hints of each step. A last hint that is the solution is always left out.
    #[arg(long, value_name = "N")]
    pub hints: Option<usize>,
}

/// The arguments of `replab grade`.
#[derive(Args, Clone, Debug)]
pub struct GradeArgs {
    /// Folders of hand-ins, including subfolders; zip files from Moodle or Canvas; or single files.
    #[arg(required = true, value_name = "FOLDER")]
    pub folders: Vec<PathBuf>,
    /// Your lesson files. Not needed for built-in lessons. Editions of one lesson share a column, also with the
    /// course's lesson of the same title. The first file supplies the answers and the points.
    #[arg(long = "lesson", value_name = "FILE", num_args = 1..)]
    pub lessons: Vec<String>,
    /// Which of a student's attempts at one lesson counts; default: the course's rule, or else highest. With first-answer, the
    /// first result of each question and task counts, across all attempts.
    #[arg(long, value_name = "WHICH", value_parser = attempt_rule_parser())]
    pub attempt: Option<AttemptRule>,
    /// If the class has played editions of a lesson with different maximum points, scale each student's points to the
    /// highest maximum, so that full marks stay full marks. --scale-editions=false gives the raw points.
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true")]
    #[arg(action = ArgAction::Set, num_args = 0..=1, require_equals = true)]
    pub scale_editions: bool,
    /// A TOML file with later due dates for single students; needs --course.
    #[arg(long, value_name = "FILE")]
    pub extensions: Option<PathBuf>,
    /// Write the results: .csv, .json or .html; repeatable.
    #[arg(long = "report", value_name = "FILE", value_parser = parse_grades_path)]
    pub reports: Vec<(GradesFormat, PathBuf)>,
    /// Separate the CSV's columns with semicolons, for spreadsheets in languages with a decimal comma.
    #[arg(long)]
    pub semicolons: bool,
    /// Write the points that were earned on time, as a CSV file for the Moodle or Canvas gradebook.
    #[arg(long, value_name = "FILE", value_parser = OutputFormat::CSV.after(parse_output_path))]
    pub gradebook: Option<PathBuf>,
    /// Leave out the seats of a hosted class that have these login names, separated by commas.
    #[arg(long, value_name = "LOGINS", value_delimiter = ',')]
    pub exclude: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GradesFormat {
    Csv,
    Json,
    Html,
    Gradebook,
}

fn parse_grades_path(text: &str) -> Result<(GradesFormat, PathBuf), String> {
    let extension = Path::new(text)
        .extension()
        .map(|extension| extension.to_string_lossy().to_lowercase());
    let format = match extension.as_deref() {
        Some("csv") => GradesFormat::Csv,
        Some("json") => GradesFormat::Json,
        Some("html") => GradesFormat::Html,
        _ => return Err("the format is chosen by the extension: .csv, .json or .html".to_owned()),
    };
    Ok((format, parse_output_path(text)?))
}

fn attempt_rule_parser() -> impl TypedValueParser<Value = AttemptRule> {
    PossibleValuesParser::new(AttemptRule::ALL.map(AttemptRule::word)).try_map(|word| word.parse::<AttemptRule>())
}

/// Normalises white space, and removes the invisible characters that come with a name copied from a web page.
pub fn parse_student_name(text: &str) -> Result<String, String> {
    let name = text
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace(is_terminal_control_char, "");
    if is_placeholder_name(&name) {
        Err("write your own name instead of this example".to_owned())
    } else if (1..=MAX_NAME_CHARS).contains(&name.trim().chars().count()) {
        Ok(name.trim().to_owned())
    } else {
        Err(format!("a name must have 1 to {MAX_NAME_CHARS} characters"))
    }
}
