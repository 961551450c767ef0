//! The arguments of `replab exam`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

use super::values::{length, report_file};
use crate::model::work::exam::{TRIALS, Trial};

/// Which program meets which trials, on which cluster.
#[derive(Args, Clone, Debug)]
pub struct ExamArgs {
    /// Only these trials.
    #[arg(long, value_name = "NAME", num_args = 1.., value_delimiter = ',', value_parser = trials())]
    pub only: Vec<Trial>,
    /// The same seed gives the same order of trials, and the same pauses.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// A file that describes the cluster; a primary with two standbys when left out.
    #[arg(long, value_name = "FILE")]
    pub topology: Option<PathBuf>,
    /// N primaries that get each other's writes (2 to 4), instead of one with standbys.
    #[arg(long, value_name = "N", conflicts_with = "topology", value_parser = clap::value_parser!(u8).range(2..=4))]
    pub masters: Option<u8>,
    /// SQL that makes the program's tables in schema public, on every primary.
    #[arg(long, value_name = "FILE.sql")]
    pub schema: Option<PathBuf>,
    /// A function that writes: a query which calls it counts as a write. May be given several times.
    #[arg(long = "writes", value_name = "FUNCTION")]
    pub functions: Vec<String>,
    /// The times.
    #[command(flatten)]
    pub limits: ExamLimits,
    /// Show the lab's screen meanwhile; without a terminal, its journal.
    #[arg(long)]
    pub watch: bool,
    /// Write a report when it is over, .json, .xml (JUnit), .md or .html; may be given several times.
    #[arg(long = "report", value_name = "FILE", value_parser = report_file)]
    pub reports: Vec<PathBuf>,
    /// The program and its arguments. It must go on writing until the exam stops it.
    #[arg(required = true, last = true, value_name = "PROGRAM")]
    pub words: Vec<String>,
}

/// The times of an exam.
#[derive(Args, Clone, Copy, Debug)]
pub struct ExamLimits {
    /// The program must write again within this time after the cluster takes writes again.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = length)]
    pub recover: Duration,
    /// The program must write within this time after its start.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = length)]
    pub start: Duration,
    /// How long the failover of the trial `outage` takes.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = length)]
    pub outage: Duration,
    /// How long the address of the primary still leads to the old one after a switchover, as a name in DNS does.
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = length)]
    pub ttl: Duration,
}

fn trials() -> impl TypedValueParser<Value = Trial> {
    PossibleValuesParser::new(TRIALS.map(|(_, name, help)| PossibleValue::new(name).help(help)))
        .try_map(|name| name.parse::<Trial>())
}
