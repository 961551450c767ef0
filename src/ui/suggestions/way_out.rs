//! What to suggest while the cluster is broken in a way that a sandbox's own suggestions don't foresee: the next step of
//! the lab's advice.

use replab_model::cluster::command::{Command, WhyCommand};
use replab_model::commands::routing::would_accept;
use replab_model::{Lab, Model};

use super::Suggestion;

const REPAIRS: &str = "Repair the cluster. `Y` explains why.";
const DISCARDS: &str = "This repair can discard rows. `Y` shows which.";
const NEEDS_SHELL: &str = "Press `Y` for the shell commands of the next repair.";

/// None if nothing needs repair.
pub(super) fn next_repair(lab: &Lab) -> Option<Suggestion> {
    let (worst, _) = lab.situation(0);
    let mut advice = [worst].into_iter().chain(lab.iter()).flat_map(Model::advice);
    let can_heal = || !worst.lab_faults().is_empty() && would_accept(lab, &Command::HEAL);
    let (text, command) = match advice.next() {
        Some(command) if command.split_group().1.shell_script().is_some() => (NEEDS_SHELL, WhyCommand::Cluster.into()),
        Some(command) if may_discard_rows(command.split_group().1) => (DISCARDS, command),
        Some(command) => (REPAIRS, command),
        None if can_heal() => (REPAIRS, Command::HEAL),
        None if worst.first_problem_badge().is_some() => (NEEDS_SHELL, WhyCommand::Cluster.into()),
        None => return None,
    };
    Some(Suggestion {
        text: text.to_owned(),
        command,
        until: Vec::new(),
        needs: Vec::new(),
    })
}

fn may_discard_rows(command: &Command) -> bool {
    command.is_failover() || command.facts().needs_confirmation || command.spec().properties.is_destructive
}
