//! The arguments of `replab chaos`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use replab_chaos::kinds::ChaosFaultKind;
use replab_data::nodes::topology::MAX_STANDBYS;

use crate::cli::output_format::OutputFormat;
use crate::cli::values::{fault_kind_parser, parse_duration, parse_report_path, parse_writable_path};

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
    /// All standbys must stream within this time after the heal, or twice that after a rebuild. Raise it on a busy
    /// machine.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub within: Duration,
    /// Print the journal of each round, too.
    #[arg(long)]
    pub journal: bool,
    /// Number of standbys (1 to 16).
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_STANDBYS)))]
    pub standbys: u32,
    /// N primaries that replicate to each other (2 to 4), instead of one with standbys; 25 rounds at most.
    #[arg(long, value_name = "N", conflicts_with_all = ["standbys", "faults", "within", "journal"], value_parser = clap::value_parser!(u8).range(2..=4))]
    pub masters: Option<u8>,
    /// Three nodes under Patroni, with Patroni and etcd faults too; 25 rounds at most.
    #[arg(long, conflicts_with_all = ["standbys", "faults", "within", "journal", "masters"])]
    pub patroni: bool,
    /// Write a report at the end: .json, .xml (JUnit), .md or .html; repeatable.
    #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
    pub reports: Vec<PathBuf>,
    /// Where to write a failed run as a scenario; default: ./chaos-SEED.toml.
    #[arg(long, value_name = "FILE.toml", value_parser = OutputFormat::TOML.after(parse_writable_path))]
    pub write: Option<PathBuf>,
}
