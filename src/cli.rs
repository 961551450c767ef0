//! The command line: subcommands, options and exit codes.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::chaos::kinds::ChaosFaultKind;
use crate::model::Stamp;
use crate::model::replication::sync_rule::SyncRule;
use crate::scenario::course::{self, Course};
use crate::scenario::{Consent, LoadError};
use crate::ui::Shade;

mod exam;
mod help;
mod homework;
mod shell;
mod testdb;
mod values;

pub use exam::{ExamArgs, ExamLimits};
pub use help::{build_clap_command, lab_commands_help, unused_options_warning};
pub use homework::{GradeArgs, GradesFormat, HandInArgs, StudentCopyArgs};
pub use shell::ShellArgs;
pub use testdb::TestdbArgs;
use values::{
    fault_kind_parser, parse_byte_size, parse_columns_and_rows, parse_duration, parse_recording_position,
    parse_report_path, parse_setting_assignment, parse_writable_path,
};

/// Exit codes, as documented in docs/commands.md.
pub mod exit {
    pub const OK: u8 = 0;
    /// An expectation failed or a guarantee was violated.
    pub const FAILED: u8 = 1;
    /// Usage: a wrong flag, an unknown lesson.
    pub const USAGE: u8 = 2;
    /// The scenario file is not valid.
    pub const SCENARIO: u8 = 3;
    /// Docker or PostgreSQL is missing, or failed.
    pub const ENGINE: u8 = 4;
    /// The terminal was closed (SIGHUP).
    pub const HUNG_UP: u8 = 129;
    /// Interrupted by Ctrl-C.
    pub const INTERRUPTED: u8 = 130;
    /// Standard output was closed (SIGPIPE).
    pub const BROKEN_PIPE: u8 = 141;
    /// Ended by SIGTERM.
    pub const TERMINATED: u8 = 143;
}

/// An invalid request. The exit code is [`exit::USAGE`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// The program ends with this exit code, and without a message: it got a signal, or its terminal or standard output was closed.
#[derive(Debug, thiserror::Error)]
#[error("ended with exit code {0}")]
pub struct EarlyExit(pub u8);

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

/// Options that every subcommand accepts. `help` lists which of them affect which subcommand.
#[derive(Args, Clone, Debug, Default)]
pub struct GlobalOptions {
    /// Where nodes run.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub runtime: RuntimeChoice,
    /// The image for Docker nodes, e.g. postgres:17.
    #[arg(long, global = true, value_name = "IMAGE")]
    pub image: Option<String>,
    /// Where the relays run that cut and slow the links between Docker nodes.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub relays: RelaysChoice,
    /// The directory of PostgreSQL's programs, for the process runtime.
    #[arg(long, global = true, value_name = "DIR")]
    pub pg_bin: Option<PathBuf>,
    /// The major version of PostgreSQL.
    #[arg(long, global = true, value_name = "MAJOR")]
    pub postgres: Option<u32>,
    /// Don't fetch PostgreSQL if none is installed.
    #[arg(long, global = true)]
    pub no_fetch: bool,
    /// A PostgreSQL setting for every node; repeatable.
    #[arg(long = "set", global = true, value_name = "NAME=VALUE", value_parser = parse_setting_assignment)]
    pub settings: Vec<(String, String)>,
    /// Pause the writer while the nodes' disk has less free space than this, e.g. 2GB; 0 disables the limit.
    #[arg(long, global = true, value_name = "SIZE", default_value = "1GB", value_parser = parse_byte_size)]
    pub disk_floor: u64,
    /// Record the lab into this file; otherwise the recording is saved in the state directory.
    #[arg(long, global = true, value_name = "FILE")]
    pub record: Option<PathBuf>,
    /// Share the lab with browsers at this listen address, e.g. 192.168.1.5 or 192.168.1.5:8080.
    #[arg(long, global = true, value_name = "ADDRESS")]
    pub share: Option<String>,
    /// Join a class: send your exercise progress and commands to the teacher's shared lab, at the address on the projector.
    #[arg(long, global = true, value_name = "ADDRESS/WORD")]
    pub join: Option<String>,
    /// Use the course in this folder instead of the built-in one.
    #[arg(long, global = true, value_name = "FOLDER")]
    pub course: Option<PathBuf>,
    /// Print JSON on standard output.
    #[arg(long, global = true)]
    pub json: bool,
    /// Print only errors.
    #[arg(long, short, global = true)]
    pub quiet: bool,
    /// No colours.
    #[arg(long, global = true)]
    pub no_color: bool,
    /// The colour theme.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub theme: ThemeChoice,
    /// Draw with ASCII characters only.
    #[arg(long, global = true)]
    pub ascii: bool,
    /// Observe only: refuse commands that change the lab, and remove nothing.
    #[arg(long, global = true)]
    pub read_only: bool,
    /// Let a lesson file run programs, and your own SQL in it run as superuser. The built-in lessons don't need it.
    #[arg(long, global = true)]
    pub allow_shell: bool,
}

impl GlobalOptions {
    /// What `--allow-shell` says.
    pub fn consent(&self) -> Consent {
        if self.allow_shell {
            Consent::Given
        } else {
            Consent::Withheld
        }
    }

    /// The course that `--course` names, else the built-in one.
    pub fn open_course(&self) -> Result<Course, LoadError> {
        self.course
            .as_deref()
            .map_or_else(|| Ok(course::BUILT_IN.clone()), Course::open)
    }

    /// Fails under `--read-only`. `change` says what would be changed, e.g. "price changes its lab".
    pub fn refuse_if_read_only(&self, change_description: &str) -> Result<(), UsageError> {
        if self.read_only {
            Err(UsageError(format!("{change_description}: omit --read-only")))
        } else {
            Ok(())
        }
    }
}

/// Where nodes run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum RuntimeChoice {
    /// Docker if it has a PostgreSQL image, else programs on this machine, else fetched ones.
    #[default]
    Auto,
    /// Containers.
    Docker,
    /// Child processes.
    Process,
}

/// Where the relays between Docker nodes run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum RelaysChoice {
    /// On the host if the nodes can reach it, else in a sidecar container.
    #[default]
    Auto,
    /// In the replab process; if the nodes can't reach it, links can't be cut.
    #[value(alias = "here")]
    Host,
    /// In a container on the nodes' network.
    #[value(alias = "beside")]
    Sidecar,
}

/// The colour theme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ThemeChoice {
    /// Light if COLORFGBG reports a light background, else dark; dark for exports.
    #[default]
    Auto,
    /// Light text on dark.
    Dark,
    /// Dark text on light.
    Light,
    /// White and strong colours on black, for a projector in bright light.
    Contrast,
    /// Blue and orange instead of green and red.
    ColourBlind,
}

impl ThemeChoice {
    /// The chosen shade, or `auto` if none was chosen.
    pub fn shade_or(self, detected_shade: Shade) -> Shade {
        match self {
            Self::Auto => detected_shade,
            Self::Dark => Shade::Dark,
            Self::Light => Shade::Light,
            Self::Contrast => Shade::Contrast,
            Self::ColourBlind => Shade::ColourBlind,
        }
    }
}

/// A subcommand. The first line of its comment must fit the overview of `replab --help` at 80 columns.
#[derive(Clone, Debug, Subcommand)]
pub enum CliCommand {
    /// Open the sandbox: a cluster to experiment with.
    Up {
        /// Number of standbys (0 to 16).
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=16))]
        standbys: u32,
        /// Number of primaries (2 to 4) that replicate to each other, instead of one primary with standbys.
        #[arg(long, value_name = "N", conflicts_with = "standbys", value_parser = clap::value_parser!(u8).range(2..=4))]
        masters: Option<u8>,
        /// Number of standbys of each primary (0 to 3).
        #[arg(long, value_name = "N", alias = "followers", requires = "masters", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=3))]
        standbys_each: u8,
        /// A topology file, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three zones of one region).
        #[arg(long, value_name = "FILE", conflicts_with_all = ["standbys", "masters"])]
        topology: Option<PathBuf>,
        /// Archive WAL from the start; with always, on the standbys too.
        #[arg(long, value_name = "MODE", num_args = 0..=1, default_missing_value = "on", conflicts_with = "masters", value_parser = ["on", "always"])]
        archive: Option<String>,
        /// Print the journal until interrupted, without the screen.
        #[arg(long)]
        headless: bool,
        /// Write a report at the end: .json, .xml (JUnit), .md or .html; repeatable.
        #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
        reports: Vec<PathBuf>,
        /// Leave the servers running at the end.
        #[arg(long)]
        keep: bool,
    },
    /// Play a lesson.
    Play {
        /// Its number, its name, or a file.
        lesson: String,
        /// Which solution replab plays or shows, if the exercise has several.
        #[arg(long, alias = "way", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=9))]
        solution: u32,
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
        /// Their numbers, their names, or files; default: the course's own selection.
        #[arg(value_name = "LESSON")]
        lessons: Vec<String>,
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
    /// Write a lesson without its solutions and notes, for homework.
    StudentCopy(StudentCopyArgs),
    /// Grade a folder of hand-ins; needs no servers.
    Grade(GradeArgs),
    /// Replay a recording; needs neither Docker nor PostgreSQL.
    Replay {
        /// A file, or the number or name of a lesson with a built-in recording; default: the latest recording.
        recording: Option<String>,
        /// Print plain lines, without the screen.
        #[arg(long)]
        headless: bool,
        /// Write the recorded lab's report: .json, .xml (JUnit), .md or .html; repeatable.
        #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
        reports: Vec<PathBuf>,
    },
    /// Export a recording as asciicast, SVG, HTML or a scenario.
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
        /// A topology file, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three zones of one region).
        #[arg(long, value_name = "FILE", conflicts_with = "standbys")]
        topology: Option<PathBuf>,
    },
    /// Write Docker Compose files that run a cluster without replab.
    Eject {
        /// A new directory.
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Number of standbys (0 to 16).
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=16))]
        standbys: u32,
        /// A topology file, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three zones of one region).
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
        /// A command of the `:` prompt, e.g. "kill p". `replab do help` lists them.
        #[arg(required = true, value_name = "COMMAND")]
        argv: Vec<String>,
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
    /// Sets DATABASE_URL, REPLICA_DATABASE_URL and the PG* variables, and removes the cluster afterwards. `replab do` controls it from inside.
    Testdb(TestdbArgs),
    /// Run your application against the running lab.
    ///
    /// Sets DATABASE_URL and the PG* variables, and afterwards reports the lab's events.
    Run {
        /// Start a temporary cluster for the program, and remove it afterwards. Superseded by `testdb`.
        #[arg(long, hide = true, conflicts_with = "lab")]
        fresh: bool,
        /// Number of standbys of the temporary cluster (0 to 16).
        #[arg(long, hide = true, value_name = "N", requires = "fresh", default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=16))]
        standbys: u32,
        /// The temporary cluster: a topology file, or abroad, regions or zones.
        #[arg(
            long,
            hide = true,
            value_name = "FILE",
            requires = "fresh",
            conflicts_with = "standbys"
        )]
        topology: Option<PathBuf>,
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
    /// It runs as the server's user: psql is a superuser, and pg_ctl acts on this node. $P_HOST and $P_PORT lead to node p.
    Shell(ShellArgs),
    /// Show the presenter's notes of the running lesson.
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
        /// Files, folders of courses, or numbers or names of lessons.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<String>,
    },
    /// Print the JSON schema of lessons, for editors.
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
    /// Remove leftovers of earlier labs, and kept labs.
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

/// The arguments of `replab chaos`.
#[derive(Args, Clone, Debug)]
pub struct ChaosArgs {
    /// The same seed gives the same rounds of faults; default: random.
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Start new rounds for this long, e.g. 30s or 2m.
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    pub length: Duration,
    /// Only these kinds of faults, separated by commas.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = fault_kind_parser())]
    pub faults: Vec<&'static ChaosFaultKind>,
    /// All standbys must stream within this time after the heal, or twice that after a rebuild. Raise it on a busy machine.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub within: Duration,
    /// Print the journal of each round, too.
    #[arg(long)]
    pub journal: bool,
    /// Number of standbys (1 to 16).
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=16))]
    pub standbys: u32,
    /// N primaries that replicate to each other (2 to 4), instead of one with standbys; 25 rounds at most.
    #[arg(long, value_name = "N", conflicts_with_all = ["standbys", "faults", "within", "journal"], value_parser = clap::value_parser!(u8).range(2..=4))]
    pub masters: Option<u8>,
    /// Write a report at the end: .json, .xml (JUnit), .md or .html; repeatable.
    #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
    pub reports: Vec<PathBuf>,
    /// Where to write a failed run as a scenario; default: ./chaos-SEED.toml.
    #[arg(long, value_name = "FILE.toml", value_parser = parse_writable_path)]
    pub write: Option<PathBuf>,
}

/// The arguments of `replab export`.
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("form").required(true).multiple(true).args(["cast", "svg", "page", "scenario"]))]
pub struct ExportArgs {
    /// A file, or the number or name of a lesson with a built-in recording; default: the latest recording.
    pub recording: Option<String>,
    /// Write an asciicast for asciinema; by default next to the recording, - for standard output.
    #[arg(long, value_name = "OUT.cast", num_args = 0..=1)]
    pub cast: Option<Option<PathBuf>>,
    /// The version of asciicast: 3, or 2 for older players.
    #[arg(long, value_name = "N", default_value_t = 3, requires = "cast", value_parser = clap::value_parser!(u8).range(2..=3))]
    pub cast_version: u8,
    /// Write a self-contained HTML page with the playback, the lesson's texts and its questions.
    #[arg(long, value_name = "OUT.html", num_args = 0..=1)]
    pub page: Option<Option<PathBuf>>,
    /// The screen at this moment as SVG, e.g. 12.5s or 1m3s; repeatable.
    #[arg(long, value_name = "AT", value_parser = parse_recording_position)]
    pub svg: Vec<Stamp>,
    /// Combine all --svg moments into one animation; needs --out.
    #[arg(long, requires = "svg", requires = "out")]
    pub moving: bool,
    /// Write the commands that you gave as a playable scenario.
    #[arg(long, value_name = "OUT.toml", num_args = 0..=1)]
    pub scenario: Option<Option<PathBuf>>,
    /// The output file for --svg.
    #[arg(long, short, value_name = "OUT.svg", requires = "svg")]
    pub out: Option<PathBuf>,
    /// Columns and rows of the screen: by default 100x30, or 80x30 for a page.
    #[arg(long, value_name = "COLSxROWS", value_parser = parse_columns_and_rows)]
    pub size: Option<(u16, u16)>,
}

/// What `clean` removes.
#[derive(Args, Clone, Debug, Default)]
pub struct CleanArgs {
    /// Only these labs, e.g. ec36be53.
    #[arg(value_name = "LAB", conflicts_with = "all")]
    pub labs: Vec<String>,
    /// Only list what would be removed.
    #[arg(long)]
    pub dry_run: bool,
    /// Also remove running labs, including other users', cached templates and fetched PostgreSQL programs.
    #[arg(long)]
    pub all: bool,
}

/// A subcommand of `replab image`.
#[derive(Clone, Debug, Subcommand)]
pub enum ImageCommand {
    /// Build an image from Debian's packages, without a registry (--postgres 17, 18 or 19).
    Build,
    /// List the local PostgreSQL images.
    List,
}

#[cfg(test)]
mod tests {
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
