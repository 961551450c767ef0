//! Makes a plan save what it discards, and adds the other repair if there are two.

use replab_cluster::Node;
use replab_cluster::command::Command;
use replab_cluster::symptom::Symptom;
use replab_data::action::PowerAction;
use replab_data::log::known_errors::Remedy;
use replab_data::log::known_errors::steps::ServerAction;

use super::Repairs;
use crate::Diagnoser;
use crate::diagnosis::analysis::rejoin;
use crate::diagnosis::findings::{Finding, Subject};
use crate::diagnosis::plan::{Note, OtherPlan, Plan, PlannedCommand, Stakes, Step};

impl<'a> Diagnoser<'a> {
    pub(in crate::diagnosis) fn keep_one_history(self, finding: &Finding<'a>, plan: &mut Plan<'a>) {
        if let Some(primary) = self.source_to_rebuild_from(finding, plan) {
            let command = self.valid_command_towards(rejoin(&finding.node.name).into());
            plan.notes.push(Note::MustBeRebuilt(primary));
            plan.steps = self.rebuild_steps(finding.node, primary);
            plan.command = command.map(PlannedCommand::new);
            plan.remedy = Remedy::Rebuild;
        }

        if let Some(node) = self.node_rebuilt_by(finding, plan) {
            plan.stakes = Stakes::Rebuilds(node);
            if plan.remedy == Remedy::Rebuild {
                self.add_dump(node, self.discard_of_rejoin(&node.name).as_ref(), &mut plan.steps);
            }
        }

        let Some(repairs) = self.repairs() else { return };
        if self.presents(&repairs, finding) {
            self.offer_both(repairs, plan);
        } else if repairs.goes_back_first() && takes_primarys_side(&repairs, finding, plan) {
            *plan = Plan {
                remedy: Remedy::Inspect,
                stakes: Stakes::Undecided(repairs),
                ..Plan::default()
            };
        }
    }

    /// The primary to rebuild a finding's standby from, if that has transactions of its own. Whatever else is wrong with
    /// it, starting or repointing it won't do, and could even drop those that it hasn't replayed.
    fn source_to_rebuild_from(self, finding: &Finding, plan: &Plan) -> Option<&'a Node> {
        let node = finding.node;
        let is_about_standby = finding.is_problem() && finding.subject == Subject::Node && node.is_standby();
        let has_fix = plan.remedy == Remedy::Rebuild && !plan.steps.is_empty();
        if !is_about_standby || has_fix || !(node.is_down() || node.is_responding()) || self.patroni.is_some() {
            return None;
        }

        let primary = self.group.primary_node().filter(|primary| primary.accepts_writes())?;
        let own = self.transactions_only_on(node, primary)?;
        (own.transactions > 0 && self.server_ahead_of_restored_primary().is_none()).then_some(primary)
    }

    /// The node whose data a plan replaces, by hand or in the lab.
    fn node_rebuilt_by(self, finding: &Finding<'a>, plan: &Plan) -> Option<&'a Node> {
        if plan.remedy == Remedy::Rebuild && !plan.steps.is_empty() {
            // The fix for a primary that has gone back rebuilds the server that is ahead of it.
            return Some(match finding.peer {
                Some(ahead) if finding.symptom == Symptom::WentBack => self.group.node(ahead).unwrap_or(finding.node),
                _ => finding.node,
            });
        }

        let facts = plan.command.as_ref()?.command.facts();
        if facts.is_rejoin() {
            self.group.node(facts.names.first()?)
        } else {
            None
        }
    }

    /// Whether this is the finding that presents the repairs.
    pub(super) fn presents(self, repairs: &Repairs<'a>, finding: &Finding) -> bool {
        let node = repairs.presenting_node();
        let is_first_problem = || {
            let findings = self.findings_of(node);
            let first = findings
                .iter()
                .find(|other| other.is_problem() && other.subject == Subject::Node);
            first.is_some_and(|first| first.symptom == finding.symptom)
        };
        finding.node.name == node.name && finding.subject == Subject::Node && is_first_problem()
    }

    /// So far, `plan` is the repair that keeps the primary.
    fn offer_both(self, repairs: Repairs<'a>, plan: &mut Plan<'a>) {
        let primary = repairs.sides.primary;
        let challenger = repairs.sides.challenger;
        if primary.is_down() && challenger.accepts_writes() && plan.command.is_none() {
            plan.steps = vec![
                Step::server(&challenger.name, ServerAction::Stop),
                Step::server(&primary.name, ServerAction::Start),
            ];
            let stop = Command::power(PowerAction::Stop, challenger.name.clone());
            plan.command = self.valid_command_towards(stop).map(PlannedCommand::new);
        }

        let going_back = self.repair_going_back(repairs.sides);
        if repairs.goes_back_first() {
            plan.other = Some(OtherPlan {
                keeps: primary,
                steps: std::mem::replace(&mut plan.steps, going_back.steps),
                command: plan.command.take().map(|planned| planned.command),
            });
            plan.command = going_back.command.map(PlannedCommand::new);
            plan.alternative = None;
            plan.remedy = Remedy::Other;
        } else {
            plan.other = Some(going_back);
        }
        plan.stakes = Stakes::Choice(repairs);
    }
}

/// Whether a finding's plan assumes that the primary is kept.
fn takes_primarys_side(repairs: &Repairs, finding: &Finding, plan: &Plan) -> bool {
    let is_party = repairs.list.iter().any(|repair| repair.keeps.name == finding.node.name);
    let is_out = matches!(
        finding.symptom,
        Symptom::Down | Symptom::Frozen | Symptom::SecondPrimary
    );
    let moves_node = plan
        .commands()
        .map(Command::facts)
        .any(|facts| facts.is_rejoin() || facts.repoints);
    (is_party && is_out) || moves_node || matches!(plan.remedy, Remedy::Rebuild | Remedy::Repoint)
}
