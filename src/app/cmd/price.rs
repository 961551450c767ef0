//! `replab price`: opens a lab, measures what each synchronous rule costs there, and prints only that table.

use color_eyre::eyre::Result;

use crate::app::headless::RunMode;
use crate::app::{LabSpec, open};
use crate::cli::GlobalOptions;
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
pub async fn run(common: &GlobalOptions, topology: Topology) -> Result<u8> {
    common.require_writable("price changes its lab")?;
    // With several groups, measure the first.
    let group = topology.groups().into_iter().flatten().next().map_or(String::new(), |group| format!(" in {group}"));
    let mut spec = LabSpec::generated("price", &script(&group))?;
    spec.needs.min_version = topology.min_version();
    spec.needs.links = true;
    spec.topology = topology;
    open(common, spec, &RunMode { table: true, ..RunMode::from_args(common, true) }).await
}
