//! Repairs a cluster using only the lab's advice.

use std::time::{Duration, Instant};

use replab_cluster::command::Command;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::Remedy;
use replab_lab::{Lab, LabModel};

use super::{PATIENCE, Walk};

/// Advice that needs more steps than this is going round in circles.
const MAX_STEPS: usize = 30;
/// The same goes for a command that is still advised after it has run this often in a row.
const MAX_REPEATS: usize = 2;
/// Without advice, the cluster must recover on its own within this time. It is longer than `wal_sender_timeout`.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(100);
/// Patroni rewinds a node well within this time, if it can.
const REWIND_TIME: Duration = Duration::from_secs(40);
/// A user needs this long to read advice, or to believe that the cluster is healthy.
const READING_TIME: Duration = Duration::from_millis(1_500);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Everything works again, but the primaries' rows may differ.
    Replicating,
    EqualCopies,
}

fn advice_of(lab: &Lab, goal: Goal) -> Vec<Command> {
    let is_wanted = |command: &Command| goal == Goal::EqualCopies || command.spec().verb != "diff";
    let commands = lab.iter().flat_map(|model| model.advice()).filter(is_wanted);
    commands.chain(fixes_for_disabled_subscriptions(lab)).collect()
}

/// No lab command enables a subscription, so the advice is SQL.
fn fixes_for_disabled_subscriptions(lab: &Lab) -> impl Iterator<Item = Command> {
    shell_fixes(lab, |problem| problem.cause == CauseName::SubscriptionDisabled)
}

fn shell_fixes(lab: &Lab, is_wanted: fn(&Diagnosis) -> bool) -> impl Iterator<Item = Command> {
    let problems = lab.status().nodes.into_iter().flat_map(|node| node.problems);
    problems
        .filter(is_wanted)
        .flat_map(|problem| problem.fix)
        .map(|line| format!("shell {} {}", line.node, line.script).parse().unwrap())
}

/// Whether the lab calls itself healthy, and has nothing more to do, to advise or to report.
fn is_repaired(lab: &Lab, goal: Goal) -> bool {
    let has_reported_all = |group: LabModel| {
        let symptoms: usize = group.nodes.iter().map(|node| node.symptoms.len()).sum();
        symptoms == group.findings().len()
    };
    lab.shared.ops.is_empty()
        && lab.iter().all(has_reported_all)
        && lab.status().healthy
        && advice_of(lab, goal).is_empty()
}

impl Walk {
    /// Follows the advice in a random order, because a user may start with any finding.
    pub(super) async fn follow_advice(&mut self, goal: Goal) {
        let mut steps = 0;
        let mut last_step_at = Instant::now();
        while last_step_at.elapsed() < RECOVERY_TIMEOUT {
            let advice = advice_of(self.lab(), goal);
            let was_repaired = is_repaired(self.lab(), goal);
            self.wait_until(READING_TIME, |lab| was_repaired && !is_repaired(lab, goal))
                .await;
            if was_repaired && is_repaired(self.lab(), goal) {
                println!("repaired in {steps} steps");
                return;
            }

            let mut lasting = advice_of(self.lab(), goal);
            lasting.retain(|command| advice.contains(command));
            // No lab command rebuilds a node under Patroni, so the advice is `patronictl reinit`.
            if lasting.is_empty() && self.harness.model().patroni.is_some() && last_step_at.elapsed() > REWIND_TIME {
                lasting.extend(shell_fixes(self.lab(), |problem| problem.remedy == Remedy::Rebuild));
            }
            let Some(command) = self.rng.pick(&lasting) else {
                continue;
            };
            steps += 1;
            if steps > MAX_STEPS || self.history.commands.ends_with(&vec![command.to_string(); MAX_REPEATS]) {
                self.fail("dead end: the advice never leads to a healthy cluster");
            }

            match self.submit(command.clone()) {
                Ok(ops) => {
                    self.wait_for_ops(&ops, PATIENCE).await;
                }
                Err(why) => self.fail(&format!("the advice `{command}` was refused: {why}")),
            }
            last_step_at = Instant::now();
        }
        self.fail("dead end: the cluster isn't healthy, and there is no advice");
    }
}
