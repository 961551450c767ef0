//! The arguments of `replab exam`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{ArgAction, Args};
use replab_data::work::exam::{TRIALS, Trial};

use crate::cli::values::{parse_duration, parse_report_path};

/// The application, trials and cluster of an exam.
#[derive(Args, Clone, Debug)]
pub struct ExamArgs {
    /// Only these trials. `disconnect` runs only if it is named here.
    #[arg(long, value_name = "NAME", num_args = 1.., value_delimiter = ',', value_parser = trial_parser())]
    pub only: Vec<Trial>,
    /// The same seed gives the same order of trials, and the same pauses.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// A topology file; default: a primary with two standbys.
    #[arg(long, value_name = "FILE")]
    pub topology: Option<PathBuf>,
    /// N primaries that replicate to each other (2 to 4), instead of one with standbys.
    #[arg(long, value_name = "N", conflicts_with = "topology", value_parser = clap::value_parser!(u8).range(2..=4))]
    pub masters: Option<u8>,
    /// Load this file on every primary first: SQL for psql, or a pg_dump archive.
    #[arg(long, value_name = "FILE")]
    pub schema: Option<PathBuf>,
    /// Queries that run on the primary after each trial. Any row that they return fails the trial. At most 1 MB.
    #[arg(long, value_name = "FILE.sql")]
    pub check: Option<PathBuf>,
    /// Leave this column out when rows are compared, such as a version counter; repeatable.
    #[arg(long = "ignore-column", value_name = "[TABLE.]COLUMN", value_delimiter = ',')]
    pub ignored_columns: Vec<String>,
    /// Exit with code 1 if a trial is inconclusive, too. --strict=false allows inconclusive trials.
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true")]
    #[arg(action = ArgAction::Set, num_args = 0..=1, require_equals = true)]
    pub strict: bool,
    #[command(flatten)]
    pub limits: ExamLimits,
    /// Show the lab's screen during the exam; without a terminal, its journal.
    #[arg(long)]
    pub watch: bool,
    /// Write a report at the end: .json, .xml (JUnit), .md or .html; repeatable.
    #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
    pub reports: Vec<PathBuf>,
    /// The program and its arguments. It must keep writing until the exam stops it.
    #[arg(required = true, last = true, value_name = "PROGRAM")]
    pub argv: Vec<String>,
}

/// The time limits of an exam.
#[derive(Args, Clone, Copy, Debug)]
pub struct ExamLimits {
    /// The application must write again within this time after the cluster accepts writes again.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub recover: Duration,
    /// The application must write within this time after it starts.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = parse_duration)]
    pub start: Duration,
    /// How long the application runs before its first fault. Work that repeats four times by then must resume after
    /// each fault.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub warm_up: Duration,
    /// How long the failover takes in the `outage` trial.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub outage: Duration,
    /// How long the primary's address still points to the old primary after a switchover, like a DNS TTL.
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = parse_duration)]
    pub ttl: Duration,
}

fn trial_parser() -> impl TypedValueParser<Value = Trial> {
    PossibleValuesParser::new(TRIALS.map(|(_, name, help)| PossibleValue::new(name).help(help)))
        .try_map(|name| name.parse::<Trial>())
}
