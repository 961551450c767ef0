//! The subcommands of the command line. The global options, longer lists of arguments, the help and the exit codes have
//! a module each.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};
use replab_data::nodes::topology::MAX_STANDBYS;
use replab_data::sync_rule::SyncRule;
use values::{parse_duration, parse_report_path};

mod clean;
mod errors;
pub mod exit;
mod export;
mod global_options;
mod help;
pub mod output_file;
pub(crate) mod output_format;
mod shell;
mod up;
pub(crate) mod values;

pub use crate::app::chaos::args::ChaosArgs;
pub use crate::app::exam::args::{ExamArgs, ExamLimits};
pub use crate::app::exam::testdb::args::TestdbArgs;
pub use crate::app::homework::args::{GradeArgs, GradesFormat, HandInArgs, StudentCopyArgs, parse_student_name};
pub use clean::CleanArgs;
pub use errors::{EarlyExit, UsageError};
pub use export::ExportArgs;
pub use global_options::{GlobalOptions, RelaysChoice, RuntimeChoice, ThemeChoice};
pub use help::{build_clap_command, lab_commands_help, refuse_unused_options};
pub use shell::ShellArgs;
pub use up::UpArgs;

/// A replication lab in a terminal: start, break and repair real PostgreSQL.
#[derive(Debug, Parser)]
#[command(name = "replab", version)]
pub struct Cli {
    /// None opens the start screen.
    #[command(subcommand)]
    pub command: Option<CliCommand>,
    #[command(flatten)]
    pub common: GlobalOptions,
}

/// A subcommand. The first line of its comment must fit the overview of `replab --help` at 80 columns.
#[derive(Clone, Debug, Subcommand)]
pub enum CliCommand {
    /// Open the sandbox: a cluster to experiment with.
    Up(UpArgs),
    /// Play a lesson.
    ///
    /// A lesson from a file is reloaded whenever you save it.
    Play {
        /// A lesson number, name or file.
        lesson: String,
        /// Which solution replab plays or shows, if the exercise has several.
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=9))]
        solution: u32,
        /// Picks a drill's cause: the same seed gives the same one. Default: one that you haven't seen; with
        /// --headless, 1.
        #[arg(long, value_name = "N")]
        seed: Option<u64>,
        /// Start at the text with this number, or at the chapter with this name. The earlier steps are run first.
        #[arg(long, value_name = "TEXT", conflicts_with = "headless")]
        from: Option<String>,
        /// Start in autoplay, which shows each text for its reading time. Questions still wait for an answer.
        #[arg(long, conflicts_with_all = ["headless", "hand_in"])]
        autoplay: bool,
        /// Print plain lines, without the screen.
        #[arg(long)]
        headless: bool,
        /// Write a report at the end: .json, .xml (JUnit), .md or .html; repeatable.
        #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
        reports: Vec<PathBuf>,
        /// Leave the servers running at the end.
        #[arg(long)]
        keep: bool,
        #[command(flatten)]
        homework: HandInArgs,
    },
    /// Play several lessons in sequence, with a class timer.
    ///
    /// `replab notes` follows the class in a second terminal.
    Class {
        /// Lesson numbers, names or files; default: the course's own selection.
        #[arg(value_name = "LESSON")]
        lessons: Vec<String>,
        /// Play the course's lecture. The built-in one explains how replication works, in 90 minutes.
        #[arg(long, conflicts_with = "lessons")]
        lecture: bool,
        /// Start the first lesson at the text with this number, or at the chapter with this name.
        #[arg(long, value_name = "TEXT", conflicts_with = "headless")]
        from: Option<String>,
        /// Start each lesson in autoplay, and open the next one when it ends. Questions still wait for an answer.
        #[arg(long, conflicts_with = "headless")]
        autoplay: bool,
        /// The length of the class, e.g. 90m; default: the sum of the lessons' lengths.
        #[arg(long = "for", value_name = "TIME", value_parser = parse_duration)]
        length: Option<Duration>,
        /// Print plain lines, to test the lessons before the class.
        #[arg(long)]
        headless: bool,
    },
    /// Share the running lab with browsers; viewers can only vote.
    Share {
        /// The listen address, e.g. 192.168.1.5 or 192.168.1.5:8080, or `off`. Without it, print the current address.
        address: Option<String>,
        /// The lab's ID, if several are running.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Play the lessons and write them as HTML pages, with an index.
    Course {
        /// The output directory. A lesson whose recording is already there isn't played again.
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Only these lessons: numbers, names or files.
        #[arg(value_name = "LESSON")]
        lessons: Vec<String>,
        /// Use the recordings in this directory instead of playing: one NAME.replab for each lesson.
        #[arg(long, value_name = "DIR")]
        from: Option<PathBuf>,
    },
    /// Print a checklist for finding a fault on any server.
    Checklist {
        /// Print its read-only SQL file for psql instead.
        #[arg(long)]
        sql: bool,
    },
    /// Write a lesson without its solutions and notes, for homework.
    StudentCopy(StudentCopyArgs),
    /// Grade a folder of hand-ins; needs no servers.
    Grade(GradeArgs),
    /// Replay a recording; needs neither Docker nor PostgreSQL.
    Replay {
        /// A file, `demo`, or the number or name of a lesson with a built-in recording; default: the latest recording.
        recording: Option<String>,
        /// Print plain lines, without the screen.
        #[arg(long)]
        headless: bool,
        /// Write the recorded lab's report: .json, .xml (JUnit), .md or .html; repeatable.
        #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
        reports: Vec<PathBuf>,
    },
    /// Export a recording or a lesson: a page, slides and more.
    Export(ExportArgs),
    /// Inject random faults, and verify the data after each round.
    Chaos(ChaosArgs),
    /// Test whether your application survives failovers.
    ///
    /// Runs eight trials on a temporary cluster, and evaluates the application by its protocol traffic.
    Exam(ExamArgs),
    /// Measure the cost and the guarantee of each synchronous rule.
    Price {
        /// Number of standbys (1 to 5).
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=5))]
        standbys: u32,
        /// A topology file, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three
        /// zones in one region).
        #[arg(long, value_name = "FILE", conflicts_with = "standbys")]
        topology: Option<PathBuf>,
    },
    /// Write Docker Compose files that run a cluster without replab.
    Eject {
        /// A new directory.
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Number of standbys (0 to 16).
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=i64::from(MAX_STANDBYS)))]
        standbys: u32,
        /// A topology file, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three
        /// zones in one region).
        #[arg(long, value_name = "FILE", conflicts_with = "standbys")]
        topology: Option<PathBuf>,
        /// The value of synchronous_standby_names, e.g. "first 1 (s1, s2)".
        #[arg(long, value_name = "RULE", default_value = "off")]
        sync: SyncRule,
        /// Archive WAL into a shared volume; with always, on the standbys too.
        #[arg(long, value_name = "MODE", num_args = 0..=1, require_equals = true, default_missing_value = "on", value_parser = ["on", "always"])]
        archive: Option<String>,
    },
    /// Send a command to the running lab and wait for it to finish.
    Do {
        /// A command as typed at the `:` prompt, e.g. "kill p". `replab do help` lists them.
        #[arg(required = true, value_name = "COMMAND")]
        argv: Vec<String>,
        /// The lab's ID, if several are running.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Print each node's state, and why it is broken.
    ///
    /// The exit code is 1 unless all nodes are healthy.
    Status {
        /// The lab's ID, if several are running.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Print connection variables for the running lab.
    ///
    /// Set them in your shell with: eval "$(replab env)"
    Env {
        /// The lab's ID, if several are running.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Run your tests against a temporary database with a standby.
    ///
    /// Sets DATABASE_URL, REPLICA_DATABASE_URL and the PG* variables, and removes the cluster afterwards. `replab do`
    /// controls it from inside.
    Testdb(TestdbArgs),
    /// Run your application against the running lab.
    ///
    /// Sets DATABASE_URL and the PG* variables, and afterwards reports the lab's events.
    Run {
        /// The lab's ID, if several are running.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
        /// The program and its arguments, e.g. -- pgbench -T 10.
        #[arg(
            required = true,
            trailing_var_arg = true,
            allow_hyphen_values = true,
            value_name = "PROGRAM"
        )]
        argv: Vec<String>,
    },
    /// Open psql on a node of the running lab.
    Psql {
        /// Default: the primary.
        node: Option<String>,
        /// The lab's ID, if several are running.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
        /// Arguments for psql, such as -c "SELECT 1".
        #[arg(last = true, value_name = "ARGS")]
        arguments: Vec<String>,
    },
    /// Open a shell on a node of the running lab.
    ///
    /// It runs as the server's user: psql is a superuser, and pg_ctl acts on this node. $P_HOST and $P_PORT point to
    /// node p.
    Shell(ShellArgs),
    /// Show the presenter's notes for the running lesson.
    Notes {
        /// The lab's ID, if several are running.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Write a commented lesson or course file to start from.
    New {
        /// A new file: NAME.toml for a lesson, or FOLDER/course.toml for a course of the lessons in that folder.
        file: PathBuf,
    },
    /// Validate lessons and courses without starting any server.
    Check {
        /// Files, course folders, or lesson numbers or names.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<String>,
    },
    /// Print the JSON schema for lessons, for editors.
    Schema,
    /// List the lessons.
    List {
        /// Only those that you have played, with your results.
        #[arg(long)]
        progress: bool,
        /// List the recordings instead: your own and the built-in ones.
        #[arg(long, conflicts_with = "progress")]
        recordings: bool,
    },
    /// Check Docker and PostgreSQL on this machine, and suggest fixes.
    Doctor,
    /// Remove kept labs and leftovers from earlier labs.
    Clean(CleanArgs),
    /// Build or list PostgreSQL images.
    Image {
        #[command(subcommand)]
        command: ImageCommand,
    },
    /// Print completions for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page.
    Man,
    /// Run a lab's relays in its sidecar container.
    #[command(hide = true)]
    Relay,
}

/// A subcommand of `replab image`.
#[derive(Clone, Debug, Subcommand)]
pub enum ImageCommand {
    /// Build an image from Debian's packages, without a registry (--postgres 15, 17, 18 or 19).
    Build,
    /// List the local PostgreSQL images.
    List,
}

#[cfg(test)]
mod tests {
    use replab_ui::Shade;

    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        build_clap_command().debug_assert();
    }

    #[test]
    fn theme_defaults_to_the_terminal_background() {
        let shade = |argv: &[&str], auto| {
            let cli = Cli::try_parse_from([&["replab", "list"][..], argv].concat());
            cli.map(|cli| cli.common.theme.shade_or(auto)).ok()
        };
        for auto in [Shade::Dark, Shade::Light] {
            assert_eq!(
                (shade(&[], auto), shade(&["--theme", "auto"], auto)),
                (Some(auto), Some(auto))
            );
            assert_eq!(shade(&["--theme", "dark"], auto), Some(Shade::Dark));
            assert_eq!(shade(&["--theme", "light"], auto), Some(Shade::Light));
        }

        assert_eq!(shade(&["--theme", "pink"], Shade::Dark), None);
    }

    #[test]
    fn unknown_fault_kinds_are_rejected() {
        let faults = |argv: &str| match Cli::try_parse_from(["replab", "chaos", "--faults", argv]).map(|c| c.command) {
            Ok(Some(CliCommand::Chaos(chaos))) => chaos.faults.iter().map(|k| k.name).collect(),
            _ => vec!["refused"],
        };
        assert_eq!(
            (faults("kill,cut"), faults("kill,fire")),
            (vec!["kill", "cut"], vec!["refused"])
        );
    }
}
