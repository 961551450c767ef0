//! What to suggest while the cluster is broken in a way that a sandbox's own suggestions don't foresee: the next step of
//! the lab's advice.

use replab_cluster::command::{Command, WhyCommand};
use replab_control::commands::repair_effect::describe_as_repair;
use replab_control::commands::routing::would_accept;
use replab_control::diagnosis::situation::Situation;
use replab_data::text::capitalize;
use replab_lab::{Lab, LabModel};

use super::Suggestion;

const NEEDS_SHELL: &str = "This has to be repaired by hand. Press `Y` to see how.";

/// The commands that the lab advises, each with its group, the most urgent first. The lost writes are counted before a
/// repair discards them, but after there is one primary again.
pub(super) fn advice(lab: &Lab) -> Vec<(LabModel<'_>, Command)> {
    let (worst, situation) = lab.situation(0);
    let mut all = Vec::new();
    if !is_emergency(&situation) {
        all.extend(
            lab.iter()
                .find(|model| model.should_verify())
                .map(|model| (model, Command::VERIFY)),
        );
    }

    let others = lab.iter().filter(|model| model.number != worst.number);
    for model in [worst].into_iter().chain(others) {
        all.extend(model.advice().into_iter().map(|command| (model, command)));
    }
    if !worst.lab_faults().is_empty() && would_accept(lab, &Command::HEAL) {
        all.push((worst, Command::HEAL));
    }
    all
}

/// Whether the cluster doesn't have exactly one primary.
pub(super) fn is_emergency(situation: &Situation) -> bool {
    matches!(situation, Situation::SplitBrain(_) | Situation::NoPrimary(_))
}

/// None if nothing needs repair.
pub(super) fn next_repair(lab: &Lab) -> Option<Suggestion> {
    let (text, command) = match advice(lab).into_iter().next() {
        Some((model, command)) => {
            let text = format!("{}.", capitalize(&describe_as_repair(&command, model.state())));
            // A line of `sh` is too long to type.
            if command.split_group().1.shell_script().is_some() {
                (format!("{text} Press `Y`."), WhyCommand::Cluster.into())
            } else {
                (text, command)
            }
        }
        None if lab.iter().any(|model| model.first_problem_badge().is_some()) => {
            (NEEDS_SHELL.to_owned(), WhyCommand::Cluster.into())
        }
        None => return None,
    };
    Some(Suggestion {
        text,
        command,
        until: Vec::new(),
        needs: Vec::new(),
    })
}
