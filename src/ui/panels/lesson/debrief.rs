//! A drill's debrief: what the learner's repair has cost, beside the shortest safe one.

use replab_lesson::script::{RepairCosts, ShortestRepair};

/// The comparison as a table in markdown.
pub(super) fn comparison(costs: &RepairCosts, shortest: ShortestRepair) -> String {
    let downtime = match costs.downtime_us {
        0 => "none".to_owned(),
        us => format!("{} s", us.div_ceil(1_000_000)),
    };
    let shortest_downtime = if costs.began_with_outage { "until fixed" } else { "none" };

    let mut text = format!(
        "| repair | (re)starts | rebuilds | failed tests | downtime | lost writes |\n\
         |---|---|---|---|---|---|\n\
         | yours | {} | {} | {} | {downtime} | {} |\n\
         | shortest | {} | {} | 0 | {shortest_downtime} | 0 |\n",
        costs.restarts, costs.rebuilds, costs.failed_tests, costs.lost_writes, shortest.restarts, shortest.rebuilds
    );
    if costs.rebuilds > shortest.rebuilds {
        text += "\n**You rebuilt a server unnecessarily.** With real data, that can take hours.";
    }
    text
}
