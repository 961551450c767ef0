//! `replab price`: opens a lab, measures what each synchronous rule costs there, and prints only that table.

use color_eyre::eyre::Result;

use crate::app::plain::Manner;
use crate::app::{Wanted, open};
use crate::cli::Common;
use crate::model::nodes::topology::Topology;

fn script(group: &str) -> String {
    format!(
        r#"
title = "What each rule costs"
summary = "Commit latency under each rule, and what it protects from."

[writer]
clients = 0

[[step]]
do = "compare rules{group}"
"#
    )
}

/// Measures on a cluster of this topology.
pub async fn run(common: &Common, topology: Topology) -> Result<u8> {
    // Of several groups the first one is measured.
    let group = topology.groups().into_iter().flatten().next().map_or(String::new(), |group| format!(" in {group}"));
    let mut wanted = Wanted::generated("price", &script(&group))?;
    wanted.needs.least = topology.least();
    wanted.needs.links = true;
    wanted.topology = topology;
    open(common, wanted, &Manner { table: true, ..Manner::of(common, true) }).await
}
