//! The sandboxes that the start screen offers.

use clap::{Args as _, Command, FromArgMatches as _};
use color_eyre::eyre::Result;
use replab_ui::start_menu::{MenuEntry, MenuTarget};

use crate::app::sandbox_topology;
use crate::cli::UpArgs;

/// The command line, title and summary of each. The cluster comes from parsing the command line, so they always agree.
const SETUPS: [(&str, &str, &str); 8] = [
    (
        "replab up",
        "A primary and two standbys",
        "Make replication synchronous, block commits, kill nodes and fail over.",
    ),
    (
        "replab up --standbys 3",
        "Three standbys",
        "Compare FIRST 2 with ANY 2 when a standby is slow or down.",
    ),
    (
        "replab up --archive",
        "A WAL archive",
        "Take base backups, and restore to a point in time.",
    ),
    (
        "replab up --patroni",
        "Patroni and etcd",
        "Kill the leader, and watch Patroni fail over automatically.",
    ),
    (
        "replab up --masters 3",
        "Three primaries (multi-master)",
        "Write on every server, create conflicts and resolve them.",
    ),
    (
        "replab up --topology zones",
        "Three availability zones",
        "The servers are one millisecond apart, as in a single cloud region.",
    ),
    (
        "replab up --topology abroad",
        "Standbys in other regions",
        "See how much a distant standby slows down a synchronous commit.",
    ),
    (
        "replab up --topology regions",
        "A primary in each region",
        "Europe, America and Asia each accept writes and replicate to the others.",
    ),
];

pub(super) fn entries() -> Result<Vec<MenuEntry>> {
    let mut entries = Vec::new();
    for (command, title, summary) in SETUPS {
        let parser = UpArgs::augment_args(Command::new("up"));
        let matches = parser.try_get_matches_from(command.split(' ').skip(1))?;
        let topology = sandbox_topology(&UpArgs::from_arg_matches(&matches)?)?;
        entries.push(MenuEntry {
            command: Some(command.to_owned()),
            cluster: Some(topology.clone()),
            ..MenuEntry::new(MenuTarget::Sandbox(Box::new(topology)), title, summary)
        });
    }
    Ok(entries)
}
