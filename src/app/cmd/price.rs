//! `replab price`: opens a lab, measures what each synchronous rule costs there, and prints only that table.

use color_eyre::eyre::Result;
use replab_data::nodes::topology::Topology;

use crate::app::headless::RunMode;
use crate::app::{LabSpec, open_lab_then_start_screen};
use crate::cli::GlobalOptions;

fn rule_comparison_scenario(group: &str) -> String {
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
pub(crate) async fn run(common: &GlobalOptions, topology: Topology) -> Result<u8> {
    // With several groups, measure the first.
    let group = topology
        .groups()
        .into_iter()
        .flatten()
        .next()
        .map_or(String::new(), |group| format!(" in {group}"));
    let mut spec = LabSpec::from_generated_scenario("price", &rule_comparison_scenario(&group))?;
    spec.needs.min_version = topology.min_postgres_major();
    spec.needs.links = true;
    spec.topology = topology;

    let mode = RunMode {
        table: true,
        ..RunMode::from_args(common, true)
    };
    open_lab_then_start_screen(common, spec, &mode).await
}
