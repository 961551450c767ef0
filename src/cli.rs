//! The command line: what can be asked, and how it is said. Parses; does nothing.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::chaos::kinds::Kind;
use crate::model::Stamp;
use crate::model::replication::sync_rule::SyncRule;
use crate::ui::Shade;

mod exam;
mod values;

pub use exam::{ExamArgs, ExamLimits};
use values::{columns_and_rows, kinds, length, moment, report_file, setting, size, writable};

/// Exit codes, as documented in docs/commands.md.
pub mod exit {
    /// As expected.
    pub const OK: u8 = 0;
    /// An expectation failed or a promise was broken.
    pub const FAILED: u8 = 1;
    /// Usage: a wrong flag, an unknown lesson.
    pub const USAGE: u8 = 2;
    /// The scenario file is not valid.
    pub const SCENARIO: u8 = 3;
    /// Engine or PostgreSQL missing, or they failed.
    pub const ENGINE: u8 = 4;
    /// The terminal went away (SIGHUP).
    pub const HUNG_UP: u8 = 129;
    /// Interrupted by Ctrl-C.
    pub const INTERRUPTED: u8 = 130;
    /// Nobody reads the lines of a lesson any more (as a program that SIGPIPE ends).
    pub const NOBODY_READS: u8 = 141;
    /// Ended by SIGTERM.
    pub const TERMINATED: u8 = 143;
}

/// The user asked for something that can't be done in this way. The exit code is [`exit::USAGE`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// The program ends with this exit code, and without a message: a signal came, or its terminal or the reader of its lines has gone.
#[derive(Debug, thiserror::Error)]
#[error("ended with exit code {0}")]
pub struct EarlyExit(pub u8);

const EXAMPLES: &str = "Examples:
  replab                         the start screen; without a terminal, lesson 01 as plain lines
  replab up --standbys 3         a sandbox with one primary and three standbys
  replab up --masters 2          two primaries that get each other's writes
  replab play 08                 a lesson in the terminal
  replab play 08 --headless --report out.html --report out.xml
  replab replay                  the last lab once more, without Docker and PostgreSQL
  replab replay 07               a shipped recording, on a machine with nothing installed
  replab export lab.replab --scenario mine.toml
  replab chaos --seed 7 --for 2m  random faults, and a check of every promise after each round
  replab do \"kill p\"             a command for the lab that runs in another terminal
  replab run -- pgbench -i       a program of your own on the lab that runs: pgbench makes its tables,
  replab run -- pgbench -T 10    and then writes for 10 s; replab env and replab psql, too
  replab exam -- ./app           does your program survive a failover?
  replab notes                   the presenter's notes of the lesson that plays there
  replab check mine.toml         what is wrong with a lesson of one's own
  replab doctor                  what works on this machine, and what would mend the rest
  replab clean                   remove what an earlier lab left behind";

/// A replication lab in a terminal: real PostgreSQL clusters, broken on purpose, watched truthfully.
#[derive(Debug, Parser)]
#[command(name = "replab", version, after_help = EXAMPLES, disable_help_subcommand = true)]
pub struct Cli {
    /// What to do; the start screen when nothing is said.
    #[command(subcommand)]
    pub verb: Option<Verb>,
    /// Where and how.
    #[command(flatten)]
    pub common: Common,
}

/// Options of every verb.
#[derive(Args, Clone, Debug, Default)]
pub struct Common {
    /// Where nodes live.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub runtime: RuntimeChoice,
    /// The image for docker nodes, e.g. postgres:17.
    #[arg(long, global = true, value_name = "IMAGE")]
    pub image: Option<String>,
    /// What carries the connections between docker nodes, so that they can be cut and slowed.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub relays: RelaysChoice,
    /// The folder with PostgreSQL's programs, for processes.
    #[arg(long, global = true, value_name = "DIR")]
    pub pg_bin: Option<PathBuf>,
    /// The major version of PostgreSQL.
    #[arg(long, global = true, value_name = "MAJOR")]
    pub postgres: Option<u32>,
    /// Don't fetch PostgreSQL where none is installed.
    #[arg(long, global = true)]
    pub no_fetch: bool,
    /// A PostgreSQL setting for every node, may be given several times.
    #[arg(long = "set", global = true, value_name = "NAME=VALUE", value_parser = setting)]
    pub settings: Vec<(String, String)>,
    /// Hold the writer while less than this is free on the disk of the nodes' data, e.g. 2GB; 0 for never.
    #[arg(long, global = true, value_name = "SIZE", default_value = "1GB", value_parser = size)]
    pub disk_floor: u64,
    /// Record the lab into this file; otherwise the recording is kept in the state folder.
    #[arg(long, global = true, value_name = "FILE")]
    pub record: Option<PathBuf>,
    /// Let browsers see the lab, at this address of this machine, e.g. 192.168.1.5 or 192.168.1.5:8080.
    #[arg(long, global = true, value_name = "ADDRESS")]
    pub share: Option<String>,
    /// Tell a teacher's list how far the exercise is, and by which commands; the address is the one on the projector.
    #[arg(long, global = true, value_name = "ADDRESS/WORD")]
    pub join: Option<String>,
    /// Print JSON on standard output.
    #[arg(long, global = true)]
    pub json: bool,
    /// Print only what went wrong.
    #[arg(long, short, global = true)]
    pub quiet: bool,
    /// No colours.
    #[arg(long, global = true)]
    pub no_color: bool,
    /// Which background the colours are made for.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub theme: ThemeChoice,
    /// Draw with ASCII characters only.
    #[arg(long, global = true)]
    pub ascii: bool,
    /// Look, but change nothing.
    #[arg(long, global = true)]
    pub read_only: bool,
}

/// Where nodes live.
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

/// What carries the connections between docker nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum RelaysChoice {
    /// replab itself if the nodes can reach it, else a container beside the nodes.
    #[default]
    Auto,
    /// Only replab itself; if the nodes can't reach it, links can't be cut.
    Here,
    /// Always a container beside the nodes.
    Beside,
}

/// Which background the colours are made for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ThemeChoice {
    /// A light one where the terminal says so (COLORFGBG), else a dark one; dark for exports.
    #[default]
    Auto,
    /// Light text on dark.
    Dark,
    /// Dark text on light.
    Light,
    /// White and strong colours on black, for a projector in a bright room.
    Contrast,
    /// Blue and orange in place of green and red.
    ColourBlind,
}

impl ThemeChoice {
    /// The shade that is meant; `auto` where it is left to the lab.
    pub fn shade(self, auto: Shade) -> Shade {
        match self {
            Self::Auto => auto,
            Self::Dark => Shade::Dark,
            Self::Light => Shade::Light,
            Self::Contrast => Shade::Contrast,
            Self::ColourBlind => Shade::ColourBlind,
        }
    }
}

/// What to do.
#[derive(Clone, Debug, Subcommand)]
pub enum Verb {
    /// Open the sandbox: a cluster to play with.
    Up {
        /// How many standbys (0 to 16).
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=16))]
        standbys: u32,
        /// Number of primaries (2 to 4) that accept writes and get each other's, instead of one with standbys.
        #[arg(long, value_name = "N", conflicts_with = "standbys", value_parser = clap::value_parser!(u8).range(2..=4))]
        masters: Option<u8>,
        /// How many standbys each of them has (0 to 3).
        #[arg(long, value_name = "N", requires = "masters", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=3))]
        followers: u8,
        /// A file that describes the cluster, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three zones of one region).
        #[arg(long, value_name = "FILE", conflicts_with_all = ["standbys", "masters"])]
        topology: Option<PathBuf>,
        /// No screen: print what happens until interrupted.
        #[arg(long)]
        headless: bool,
        /// Write a report when it is over, .json, .xml (JUnit), .md or .html; may be given several times.
        #[arg(long = "report", value_name = "FILE", value_parser = report_file)]
        reports: Vec<PathBuf>,
        /// Leave the servers running at the end.
        #[arg(long)]
        keep: bool,
    },
    /// Play a lesson.
    Play {
        /// Its number, its name, or a file.
        lesson: String,
        /// Of an exercise with several solutions: the one that replab plays or shows.
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=9))]
        way: u32,
        /// As plain lines, without a screen.
        #[arg(long)]
        headless: bool,
        /// Write a report when it is over, .json, .xml (JUnit), .md or .html; may be given several times.
        #[arg(long = "report", value_name = "FILE", value_parser = report_file)]
        reports: Vec<PathBuf>,
        /// Leave the servers running at the end.
        #[arg(long)]
        keep: bool,
    },
    /// Play several lessons in one list, with a clock for all: a class. `replab notes` follows it in a second terminal.
    Class {
        /// Their numbers, their names, or files.
        #[arg(value_name = "LESSON", default_values = ["01", "07", "08", "10", "20", "41", "51"])]
        lessons: Vec<String>,
        /// The time for all of them, e.g. 90m; as long as the lessons say, when left out.
        #[arg(long = "for", value_name = "TIME", value_parser = length)]
        length: Option<Duration>,
        /// As plain lines, without a screen: tries all of them before the class.
        #[arg(long)]
        headless: bool,
    },
    /// Let browsers in the room see the lab that runs. Viewers can vote, and can't act.
    Share {
        /// An address of this machine, e.g. 192.168.1.5 or 192.168.1.5:8080; `off` ends it. Without one: where it is shared.
        address: Option<String>,
        /// The lab, where several run.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Play the course, and write each lesson as a page for a browser, with an index.
    Course {
        /// Where the pages and their recordings go. A lesson whose recording is there isn't played again.
        folder: PathBuf,
        /// Only these lessons: numbers, names or files.
        #[arg(value_name = "LESSON")]
        lessons: Vec<String>,
        /// Play nothing: take the recordings of this folder, one NAME.replab for each lesson.
        #[arg(long, value_name = "FOLDER")]
        from: Option<PathBuf>,
    },
    /// Show a recording; needs neither Docker nor PostgreSQL.
    Replay {
        /// The file, or the number or name of a lesson whose recording is shipped; the lab that was recorded last, when left out.
        recording: Option<String>,
        /// As plain lines, without a screen.
        #[arg(long)]
        headless: bool,
        /// Write the report of what was recorded, .json, .xml (JUnit), .md or .html; may be given several times.
        #[arg(long = "report", value_name = "FILE", value_parser = report_file)]
        reports: Vec<PathBuf>,
    },
    /// A recording as a film, as pictures or as a scenario; needs neither Docker nor PostgreSQL.
    Export(ExportArgs),
    /// Let random faults loose on a cluster, and check after each round that every promise was kept.
    Chaos(ChaosArgs),
    /// Does a program survive a failover? It meets eight accidents on a cluster of its own, and is judged from the wire.
    Exam(ExamArgs),
    /// Measure what each synchronous rule costs on a cluster, and what it protects from; prints one table.
    Price {
        /// How many standbys (1 to 5).
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=5))]
        standbys: u32,
        /// A file that describes the cluster, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three zones of one region).
        #[arg(long, value_name = "FILE", conflicts_with = "standbys")]
        topology: Option<PathBuf>,
    },
    /// Write a cluster as plain files for Docker Compose: it runs without replab.
    Eject {
        /// A new folder.
        folder: PathBuf,
        /// How many standbys (0 to 16).
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=16))]
        standbys: u32,
        /// A file that describes the cluster, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three zones of one region).
        #[arg(long, value_name = "FILE", conflicts_with = "standbys")]
        topology: Option<PathBuf>,
        /// The synchronous rule, e.g. "first 1 (s1, s2)".
        #[arg(long, value_name = "RULE", default_value = "off")]
        sync: SyncRule,
    },
    /// Ask the lab that runs for a command, and wait until it is done.
    Do {
        /// The command, in the words of the `:` prompt, e.g. "kill p".
        #[arg(required = true, value_name = "COMMAND")]
        words: Vec<String>,
        /// The lab, where several run.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Print how a program of your own reaches the lab that runs: eval "$(replab env)".
    Env {
        /// The lab, where several run.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Run a program of your own with that environment, and tell what the lab went through meanwhile.
    Run {
        /// On a cluster of its own, which comes up before the program and goes after it: for tests.
        #[arg(long, conflicts_with = "lab")]
        fresh: bool,
        /// How many standbys that cluster has (0 to 16).
        #[arg(long, value_name = "N", requires = "fresh", default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=16))]
        standbys: u32,
        /// A file that describes that cluster.
        #[arg(long, value_name = "FILE", requires = "fresh", conflicts_with = "standbys")]
        topology: Option<PathBuf>,
        /// The lab, where several run.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
        /// The program and its arguments, e.g. -- pgbench -T 10.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "PROGRAM")]
        words: Vec<String>,
    },
    /// Open psql on the primary of the lab that runs, or on one node.
    Psql {
        /// The node.
        node: Option<String>,
        /// The lab, where several run.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Follow the lesson that plays: the presenter's notes, the step, the next one, a clock.
    Notes {
        /// The lab, where several run.
        #[arg(long, value_name = "ID")]
        lab: Option<String>,
    },
    /// Check lessons without starting anything: what is wrong, where, and what was meant.
    Check {
        /// Files, or numbers or names of lessons.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<String>,
    },
    /// Print the JSON schema of lessons, for editors.
    Schema,
    /// List the lessons.
    List {
        /// Only those that you have played, and how well.
        #[arg(long)]
        progress: bool,
        /// List the recordings instead: your own and those that come with replab.
        #[arg(long, conflicts_with = "progress")]
        recordings: bool,
    },
    /// Check what this machine offers.
    Doctor,
    /// Remove what earlier labs left behind, and labs that were kept.
    Clean(CleanArgs),
    /// PostgreSQL images.
    Image {
        /// Build or list.
        #[command(subcommand)]
        verb: ImageVerb,
    },
    /// Print completions for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page.
    Man,
    /// Carry links for a lab: what runs in the container beside its nodes.
    #[command(hide = true)]
    Relay,
}

/// What chaos is asked for.
#[derive(Args, Clone, Debug)]
pub struct ChaosArgs {
    /// The same seed gives the same rounds of faults; a random one when left out.
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// For how long new rounds are begun, e.g. 30s or 2m.
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = length)]
    pub length: Duration,
    /// Only these kinds of faults, separated by commas.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = kinds())]
    pub faults: Vec<&'static Kind>,
    /// After the heal everything must stream within this, and within twice that where a node had to be rebuilt; more than
    /// the default for a machine that is busy with other things.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = length)]
    pub within: Duration,
    /// Print the journal of each round, too.
    #[arg(long)]
    pub journal: bool,
    /// How many standbys (1 to 16).
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=16))]
    pub standbys: u32,
    /// N primaries that replicate to each other (2 to 4), instead of one with standbys; 25 rounds at most.
    #[arg(long, value_name = "N", conflicts_with_all = ["standbys", "faults", "within", "journal"], value_parser = clap::value_parser!(u8).range(2..=4))]
    pub masters: Option<u8>,
    /// Write a report when it is over, .json, .xml (JUnit), .md or .html; may be given several times.
    #[arg(long = "report", value_name = "FILE", value_parser = report_file)]
    pub reports: Vec<PathBuf>,
    /// Where the commands of a run that failed go, as a scenario; ./chaos-SEED.toml when left out.
    #[arg(long, value_name = "FILE.toml", value_parser = writable)]
    pub write: Option<PathBuf>,
}

/// What of a recording is wanted, and in which form.
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("form").required(true).multiple(true).args(["cast", "svg", "page", "scenario"]))]
pub struct ExportArgs {
    /// The file, or the number or name of a lesson whose recording is shipped; the lab that was recorded last, when left out.
    pub recording: Option<String>,
    /// As a film for asciinema (asciicast); beside the recording when no file is named, - for standard output.
    #[arg(long, value_name = "OUT.cast", num_args = 0..=1)]
    pub cast: Option<Option<PathBuf>>,
    /// The version of asciicast: 3, or 2 for older players.
    #[arg(long, value_name = "N", default_value_t = 3, requires = "cast", value_parser = clap::value_parser!(u8).range(2..=3))]
    pub cast_version: u8,
    /// As one page for a browser, with the film, the lesson's words and its questions; it needs no server and no network.
    #[arg(long, value_name = "OUT.html", num_args = 0..=1)]
    pub page: Option<Option<PathBuf>>,
    /// The screen at this moment as SVG, e.g. 12.5s or 1m3s; may be given several times.
    #[arg(long, value_name = "AT", value_parser = moment)]
    pub svg: Vec<Stamp>,
    /// Make one moving picture of all --svg moments; needs --out.
    #[arg(long, requires = "svg", requires = "out")]
    pub moving: bool,
    /// What was done by hand, as a scenario that plays.
    #[arg(long, value_name = "OUT.toml", num_args = 0..=1)]
    pub scenario: Option<Option<PathBuf>>,
    /// Where the SVG goes, where one is asked for.
    #[arg(long, short, value_name = "OUT.svg", requires = "svg")]
    pub out: Option<PathBuf>,
    /// Columns and rows of the screen: 100x30 when left out, 80x30 for a page.
    #[arg(long, value_name = "COLSxROWS", value_parser = columns_and_rows)]
    pub size: Option<(u16, u16)>,
}

/// What `clean` removes.
#[derive(Args, Clone, Debug, Default)]
pub struct CleanArgs {
    /// Only these labs, e.g. ec36be53.
    #[arg(value_name = "LAB", conflicts_with = "all")]
    pub labs: Vec<String>,
    /// Only say what would be removed.
    #[arg(long)]
    pub dry_run: bool,
    /// Also labs that still run, other people's too, and the cached templates.
    #[arg(long)]
    pub all: bool,
}

/// What to do with images.
#[derive(Clone, Debug, Subcommand)]
pub enum ImageVerb {
    /// Build one from Debian's packages, where nothing can be pulled (--postgres 17, 18 or 19).
    Build,
    /// List those that are here.
    List,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        <Cli as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn the_theme_is_the_terminals_unless_one_is_asked_for() {
        let shade = |words: &[&str], auto| {
            let cli = Cli::try_parse_from([&["replab", "list"][..], words].concat());
            cli.map(|cli| cli.common.theme.shade(auto)).ok()
        };
        for auto in [Shade::Dark, Shade::Light] {
            assert_eq!((shade(&[], auto), shade(&["--theme", "auto"], auto)), (Some(auto), Some(auto)));
            assert_eq!(shade(&["--theme", "dark"], auto), Some(Shade::Dark));
            assert_eq!(shade(&["--theme", "light"], auto), Some(Shade::Light));
        }
        assert_eq!(shade(&["--theme", "pink"], Shade::Dark), None);
    }

    #[test]
    fn kinds_of_faults_are_checked() {
        let faults = |words: &str| match Cli::try_parse_from(["replab", "chaos", "--faults", words]).map(|c| c.verb) {
            Ok(Some(Verb::Chaos(chaos))) => chaos.faults.iter().map(|k| k.name).collect(),
            _ => vec!["refused"],
        };
        assert_eq!((faults("kill,cut"), faults("kill,fire")), (vec!["kill", "cut"], vec!["refused"]));
    }
}
