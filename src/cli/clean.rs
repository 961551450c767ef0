//! The arguments of `replab clean`.

use clap::Args;

/// What `clean` removes.
#[derive(Args, Clone, Debug, Default)]
pub struct CleanArgs {
    /// Only these labs, e.g. ec36be53. A lab that you have kept is only removed if you name it.
    #[arg(value_name = "LAB", conflicts_with = "all")]
    pub labs: Vec<String>,
    /// Only list what would be removed.
    #[arg(long)]
    pub dry_run: bool,
    /// Also remove kept and running labs, including other users', cached templates and fetched PostgreSQL programs.
    #[arg(long)]
    pub all: bool,
    /// Also remove the files in which repairs have saved your rows. Nothing else removes them.
    #[arg(long)]
    pub dumps: bool,
}
