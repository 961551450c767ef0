//! Lessons and topologies as files: found, read, checked and turned into the model's values. The shipped lessons are
//! embedded in the binary.

#![warn(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeMap;
use std::path::Path;

use replab_cluster::command::closest_spelling;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lesson::script::ScriptFile;

use crate::file::Purpose;

mod characters;
mod cluster;
pub mod course;
mod diagnostic;
pub mod draft;
mod drill;
mod edition;
mod field_errors;
pub mod fields;
mod file;
mod flow;
pub mod markdown;
pub mod recipes;
pub mod regular_file;
pub mod released;
mod revision;
mod schema;
pub mod settings;
mod spanned;
mod start_point;
mod steps;
mod student_copy;
mod syntax_errors;
mod table;
mod tree;
pub mod vars;

pub use diagnostic::{Diagnostic, Diagnostics, Severity};
pub use edition::Edition;
pub use revision::revision_between;
pub use schema::lesson_json_schema;
pub use start_point::step_to_start_at;
pub use student_copy::StudentCopy;

/// A lesson, ready to open a lab with.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    pub script: ScriptFile,
    /// The cluster it plays on.
    pub topology: Topology,
    /// The writer's first plan.
    pub writer: WriterPlan,
    /// Its intended audience: "basics", …
    pub level: String,
    /// How many minutes it takes, with reading.
    pub minutes: Option<u32>,
    /// The oldest major version of PostgreSQL that it works with.
    pub requires: Option<u32>,
    /// If the steps depend on the version of PostgreSQL: the script from each of these major versions on.
    pub by_version: BTreeMap<u32, ScriptFile>,
    /// How many built-in solutions its tasks have; in a drill, those of the drawn variant.
    pub solutions: u32,
    /// Whether it sends SQL of its own, in any version or solution.
    has_own_sql: bool,
}

macro_rules! shipped {
    ($($name:literal),* $(,)?) => {
        /// The shipped lessons: file name without extension, and text.
        pub const SHIPPED: &[(&str, &str)] = &[$(($name, include_str!(concat!("scenarios/", $name, ".toml")))),*];
    };
}

shipped![
    "01-first-steps",
    "02-by-hand",
    "03-read-replicas",
    "04-reads-that-go-back",
    "05-read-scaling",
    "06-async-baseline",
    "07-async-failover-loses",
    "08-sync-blocks",
    "09-first-n",
    "10-freeze-is-not-crash",
    "11-any-tolerates-a-slow-node",
    "12-the-name-that-matches-nobody",
    "13-five-levels",
    "14-synchronous-is-not-fresh",
    "15-cancel-is-not-rollback",
    "16-a-crash-ends-the-wait",
    "17-the-replica-sees-the-future",
    "18-a-report-freezes-writes",
    "19-opting-out",
    "20-switchover-and-failover",
    "21-which-standby-to-promote",
    "22-the-old-primary-diverged",
    "23-split-brain",
    "24-automatic-failover",
    "25-the-slot-that-fills-the-disk",
    "26-cascading-standby",
    "27-three-masters",
    "28-conflicts",
    "29-a-column-on-one-side",
    "30-sequences-clash",
    "31-one-database-per-region",
    "32-chatty-protocols",
    "33-a-subscriber-and-a-failover",
    "34-what-a-quiet-primary-hides",
    "35-replication-is-not-a-backup",
    "36-what-the-archive-lacks",
    "37-wal-already-removed",
    "38-publication-and-subscription",
    "39-replica-identity",
    "40-a-change-stream",
    "41-commits-hang",
    "42-streams-but-does-not-replay",
    "43-two-standbys-promoted",
    "44-the-disk-fills-while-nothing-writes",
    "45-rows-missing-after-the-failover",
    "46-the-alarm-says-four-hours",
    "47-the-subscriber-stands-still",
    "48-the-copies-differ-and-all-is-green",
    "49-a-stop-takes-for-ever",
    "50-the-customer-pays-twice",
    "51-lose-nothing-while-p-dies",
    "52-survive-one-slow-standby",
    "53-bring-back-every-stranded-row",
    "54-bring-the-mesh-together",
    "55-reads-never-go-back",
    "56-the-shop-stays-with-the-old-primary",
    "57-the-shop-waits-for-an-answer",
    "58-build-a-synchronous-standby",
    "59-fail-over-by-hand",
    "60-publish-and-subscribe",
    "61-the-restore-lacks-rows",
    "62-the-wrong-restore",
    "63-bring-back-a-dropped-table",
    "64-the-leader-key",
    "65-etcd-loses-its-quorum",
    "66-patroni-dies",
    "67-synchronous-modes",
    "68-no-failover-came",
    "69-restart-all-nodes",
    "70-haproxy",
    "71-an-order-of-checks",
    "72-drill-the-replica-is-stale",
    "73-drill-commits-hang",
    "74-drill-the-disk-is-filling",
    "75-drill-the-subscriber-lacks-rows",
];

/// Whether the user lets lesson files run programs, and the learner's SQL in them be a superuser's (`--allow-shell`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    Withheld,
    Given,
}

/// Whether a lesson needs no [`Consent`]: it has the text of a lesson that is shipped or was in a release, or is its
/// student's copy. Its name proves nothing.
fn is_trusted(text: &str) -> bool {
    released::current_and_released().any(|(_, known)| known == text) || student_copy::is_copy_of_shipped_lesson(text)
}

/// Reads a lesson from its text, without [`Consent`]; `name` is for messages and becomes the script's name. The error
/// has all diagnostics.
pub fn parse(name: &str, text: &str) -> Result<Scenario, Diagnostics> {
    parse_with(name, text, Edition::default(), Consent::Withheld)
}

/// Like [`parse`], with the steps of this edition.
pub fn parse_with(name: &str, text: &str, edition: Edition, consent: Consent) -> Result<Scenario, Diagnostics> {
    let (lesson, diagnostics) = file::parse_scenario(name, text, edition, consent, Purpose::PlayOrCheck);
    lesson.ok_or(diagnostics)
}

/// All diagnostics for a lesson, in file order, as its author gets them.
pub fn check(name: &str, text: &str) -> Diagnostics {
    check_with(name, text, Consent::Withheld)
}

fn check_with(name: &str, text: &str, consent: Consent) -> Diagnostics {
    let (_, diagnostics) = file::parse_scenario(name, text, Edition::default(), consent, Purpose::PlayOrCheck);
    diagnostics.for_author()
}

/// Like [`check`], for a lesson that is found as by [`load`].
pub fn load_and_check(name: &str, consent: Consent) -> Result<Diagnostics, LoadError> {
    let (name, text) = find_lesson_name_and_text(name)?;
    Ok(check_with(&name, &text, consent))
}

/// Why a lesson can't be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// No shipped lesson and no file of that name.
    #[error("there is no lesson `{name}`{}; `replab list` shows them all", .near.as_ref().map_or_default(|n| format!("; did you mean `{n}`?")))]
    Unknown {
        /// The name that was asked for.
        name: String,
        /// The shipped lesson with the most similar name.
        near: Option<String>,
    },
    /// A course in a folder has no lesson of that number.
    #[error("the course has no lesson {name}; `replab list --course {dir}` shows its lessons")]
    NotInCourse {
        name: String,
        /// The course's folder.
        dir: String,
    },
    /// The lesson has no built-in solution of that number.
    #[error("{name} {}", if *.solutions == 0 { "has no task: omit --solution".to_owned() } else { format!("has solutions 1 to {solutions}: name one of them") })]
    NoSuchSolution {
        name: String,
        /// How many solutions it has.
        solutions: u32,
    },
    /// The file can't be read.
    #[error("{path}: {why}")]
    Unreadable {
        path: String,
        /// The operating system's message.
        why: String,
    },
    /// Every lesson changes its lab, and `--read-only` refuses that.
    #[error(
        "lesson {0} changes its lab, and --read-only refuses every action: omit --read-only, or just watch a \
         lab: replab up --read-only"
    )]
    ReadOnly(String),
    /// The file has errors.
    #[error(transparent)]
    Invalid(#[from] Diagnostics),
}

/// Finds a lesson by number ("8", "08"), by name ("08-sync-blocks", "sync-blocks") or by path.
pub fn load(name: &str) -> Result<Scenario, LoadError> {
    load_for_edition(name, Edition::default())
}

/// Like [`load`], with the steps of this edition.
pub fn load_for_edition(name: &str, edition: Edition) -> Result<Scenario, LoadError> {
    load_with(name, edition, Consent::Withheld)
}

/// Like [`load_for_edition`], with the user's consent or without it.
pub fn load_with(name: &str, edition: Edition, consent: Consent) -> Result<Scenario, LoadError> {
    let (name, text) = find_lesson_name_and_text(name)?;
    Ok(parse_with(&name, &text, edition, consent)?)
}

/// Like [`load`], for [`course::Course::read_for_listing`].
fn load_for_listing(name: &str) -> Result<Scenario, LoadError> {
    let (name, text) = find_lesson_name_and_text(name)?;
    let (lesson, diagnostics) = file::parse_scenario(&name, &text, Edition::default(), Consent::Given, Purpose::List);
    Ok(lesson.ok_or(diagnostics)?)
}

/// Former names of lessons, with the current ones: scripts and progress files may have the former.
const RENAMED: [(&str, &str); 1] = [("16-a-crash-commits-it", "16-a-crash-ends-the-wait")];

/// The current name of a lesson.
pub fn resolve_renamed_lesson(name: &str) -> &str {
    RENAMED
        .iter()
        .find(|(former, _)| matches_name(former, name))
        .map_or(name, |(_, current)| current)
}

/// The name for messages, and the text.
fn find_lesson_name_and_text(name: &str) -> Result<(String, String), LoadError> {
    if let Some((file, text)) = SHIPPED.iter().find(|(file, _)| matches_name(file, name)) {
        return Ok(((*file).to_owned(), (*text).to_owned()));
    }

    let path = Path::new(name);
    let meant_as_path = name.contains('/') || course::has_toml_extension(name);
    if !meant_as_path && !path.is_file() && !path.join(course::COURSE_FILE).is_file() {
        let near = closest_spelling(name, SHIPPED.iter().map(|(file, _)| &file[3..]));
        return Err(LoadError::Unknown {
            name: name.chars().take(80).collect(),
            near: near.map(str::to_owned),
        });
    }

    if course::is_course_file(path) || path.join(course::COURSE_FILE).is_file() {
        let why = format!("it is a course, not a lesson; open it with `replab --course {name}`");
        return Err(LoadError::Unreadable {
            path: name.to_owned(),
            why,
        });
    }

    Ok((name.to_owned(), read(path, "a lesson")?))
}

/// The shipped topologies by name. The first line of each describes it.
const TOPOLOGIES: [(&str, &str); 3] = [
    ("abroad", include_str!("assets/topologies/abroad.toml")),
    ("regions", include_str!("assets/topologies/regions.toml")),
    ("zones", include_str!("assets/topologies/zones.toml")),
];

/// Reads a topology from a path, or the shipped one of that name.
pub fn load_topology(path: &Path) -> Result<Topology, LoadError> {
    if let Some((name, text)) = TOPOLOGIES.iter().find(|(name, _)| path.as_os_str() == *name) {
        return Ok(file::parse_topology(name, text)?);
    }
    let text = read(path, "a topology")?;
    Ok(file::parse_topology(&path.display().to_string(), &text)?)
}

const SIZE_MAX: u64 = 1024 * 1024;

/// Reads a text file of at most [`SIZE_MAX`] bytes. `what` is what messages call the file: "a lesson".
fn read(path: &Path, what: &str) -> Result<String, LoadError> {
    let name = path.display().to_string();
    let bytes = regular_file::read_decoded(path, SIZE_MAX).map_err(|e| LoadError::Unreadable {
        path: name.clone(),
        why: e.to_string(),
    })?;

    let invalid = |text: &str, span, why: String| {
        let shown = vec![Diagnostic::new(Severity::Error, &name, text, span, &why)];
        LoadError::Invalid(Diagnostics {
            shown,
            omitted_count: 0,
        })
    };

    if let Some(why) = regular_file::describe_other_format(&bytes) {
        return Err(invalid("", 0..0, why.to_owned()));
    }

    if bytes.len() as u64 > SIZE_MAX {
        return Err(invalid(
            "",
            0..0,
            format!("the file exceeds the size limit for {what} (1 MiB)"),
        ));
    }

    String::from_utf8(bytes).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        let text = String::from_utf8_lossy(error.as_bytes());
        invalid(
            &text,
            at..at + 1,
            format!("invalid UTF-8: {what} must be a UTF-8 text file"),
        )
    })
}

/// Whether `name` means the shipped lesson `file`: it is its number, its whole name, or its name without the number.
pub fn matches_name(file: &str, name: &str) -> bool {
    let (number, words) = file.split_at(2);
    file == name || &words[1..] == name || (name.len() <= 2 && name.parse::<u32>().ok() == number.parse().ok())
}
