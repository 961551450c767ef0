//! The arguments of `replab up`.

use std::path::PathBuf;

use clap::Args;
use replab_data::nodes::topology::MAX_STANDBYS;

use super::values::{parse_etcd_members, parse_report_path};

/// The arguments of `replab up`.
#[derive(Args, Clone, Debug)]
pub struct UpArgs {
    /// Number of standbys (0 to 16).
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=i64::from(MAX_STANDBYS)))]
    pub standbys: u32,
    /// Number of clients (1 to 64) that read from the standbys in turn.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub readers: Option<u32>,
    /// Number of primaries (2 to 4) that replicate to each other, instead of one primary with standbys.
    #[arg(long, value_name = "N", conflicts_with = "standbys", value_parser = clap::value_parser!(u8).range(2..=4))]
    pub masters: Option<u8>,
    /// Number of standbys for each primary (0 to 3).
    #[arg(long, value_name = "N", requires = "masters", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=3))]
    pub standbys_each: u8,
    /// A topology file, or one of: abroad (standbys in other regions), regions (a primary in each), zones (three
    /// zones in one region).
    #[arg(long, value_name = "FILE", conflicts_with_all = ["standbys", "masters"])]
    pub topology: Option<PathBuf>,
    /// Archive WAL from the start; with always, on the standbys too.
    #[arg(long, value_name = "MODE", num_args = 0..=1, default_missing_value = "on", conflicts_with = "masters", value_parser = ["on", "always"])]
    pub archive: Option<String>,
    /// Run three nodes under Patroni, with etcd; always as processes.
    #[arg(long, conflicts_with_all = ["standbys", "masters", "topology", "archive", "keep"])]
    pub patroni: bool,
    /// Number of etcd members (1 or 3).
    #[arg(long, value_name = "N", requires = "patroni", default_value_t = 1, value_parser = parse_etcd_members)]
    pub etcd: u8,
    /// Print the journal until interrupted, without the screen.
    #[arg(long)]
    pub headless: bool,
    /// Write a report at the end: .json, .xml (JUnit), .md or .html; repeatable.
    #[arg(long = "report", value_name = "FILE", value_parser = parse_report_path)]
    pub reports: Vec<PathBuf>,
    /// Leave the servers running at the end.
    #[arg(long)]
    pub keep: bool,
}
