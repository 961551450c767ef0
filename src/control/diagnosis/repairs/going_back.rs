//! The first steps of the repair that keeps the challenger. Once that is the primary, the former one gets the ordinary
//! fix.

use replab_cluster::Node;
use replab_cluster::command::{Command, HandoverCommand};
use replab_cluster::symptom::Symptom;
use replab_data::action::PowerAction;
use replab_data::log::known_errors::standby_fixes::REBUILD;
use replab_data::log::known_errors::steps::ServerAction;

use super::Sides;
use crate::Diagnoser;
use crate::diagnosis::analysis::rejoin;
use crate::diagnosis::findings::{Cause, Finding};
use crate::diagnosis::plan::{OtherPlan, Step};

impl Sides<'_> {
    /// A clean shutdown waits until each connected standby reports exactly the primary's last position. One that is
    /// ahead of the primary never does.
    fn would_hang_at_shutdown(self) -> bool {
        self.is_after_restore && !self.primary.is_down()
    }

    fn is_challenger_up_as_primary(self) -> bool {
        self.challenger.is_running() && self.challenger.is_primary()
    }
}

impl<'a> Diagnoser<'a> {
    /// The lab commands that bring the challenger closer to being the primary, the best one first.
    pub(super) fn steps_back(self, sides: Sides) -> Vec<Command> {
        let Sides {
            primary, challenger, ..
        } = sides;
        let power = |action: PowerAction, node: &Node| Command::power(action, node.name.clone());
        if sides.is_challenger_up_as_primary() {
            // A rejoin of the primary needs a single server to copy.
            let third = self.rival_primaries().find(|rival| rival.name != challenger.name);
            let step = match third {
                _ if !primary.is_down() => HandoverCommand::Fence(primary.name.clone()).into(),
                Some(third) => HandoverCommand::Fence(third.name.clone()).into(),
                None => rejoin(&primary.name).into(),
            };
            return vec![step];
        }

        // An election chooses the standby with the most WAL, and repoints the others.
        let is_unfit =
            |node: &Node| node.is_standby() && (node.history == primary.history || self.is_overwritten(node));
        let can_elect = sides.is_after_restore && challenger.is_responding() && !self.members().any(is_unfit);
        let failover = can_elect.then(|| HandoverCommand::Failover { allow_loss: false }.into());

        let step = if self.detector.auto.is_some() {
            HandoverCommand::AutoFailover(None).into()
        } else if primary.is_frozen() || sides.would_hang_at_shutdown() {
            power(PowerAction::Kill, primary)
        } else if !primary.is_down() {
            power(PowerAction::Stop, primary)
        } else if challenger.is_frozen() {
            power(PowerAction::Thaw, challenger)
        } else if challenger.is_down() {
            power(PowerAction::Start, challenger)
        } else {
            HandoverCommand::Promote(challenger.name.clone()).into()
        };
        failover.into_iter().chain([step]).collect()
    }

    pub(super) fn repair_going_back(self, sides: Sides<'a>) -> OtherPlan<'a> {
        let is_busy = self.primary_may_change() || self.active_commands().any(|command| command.facts().is_rejoin());
        let steps = if is_busy { Vec::new() } else { self.steps_back(sides) };
        OtherPlan {
            keeps: sides.challenger,
            steps: self.steps_back_by_hand(sides),
            command: steps.into_iter().find_map(|step| self.valid_command_towards(step)),
        }
    }

    /// The steps that replace a node's data with a copy of `source`.
    pub(super) fn rebuild_steps(self, node: &Node, source: &Node) -> Vec<Step> {
        let finding = Finding {
            peer: Some(&source.name),
            ..Finding::new(node, Symptom::SecondPrimary, Cause::OwnHistory)
        };
        self.fill_steps(&finding, REBUILD, &self.values_of(&finding))
    }

    fn steps_back_by_hand(self, sides: Sides) -> Vec<Step> {
        let Sides {
            primary, challenger, ..
        } = sides;
        if sides.is_challenger_up_as_primary() {
            let mut steps = self.rebuild_steps(primary, challenger);
            self.add_dump(primary, self.discard(primary, challenger).as_ref(), &mut steps);
            return steps;
        }
        if primary.is_frozen() || challenger.is_frozen() {
            return Vec::new();
        }

        let stop = if sides.would_hang_at_shutdown() {
            ServerAction::StopImmediately
        } else {
            ServerAction::Stop
        };
        let steps = [
            (!primary.is_down(), primary, stop),
            (challenger.is_down(), challenger, ServerAction::Start),
            // The restored primary's WAL may have reached it meanwhile, and then the promotion crashes.
            (
                sides.is_after_restore && challenger.is_responding(),
                challenger,
                ServerAction::DumpRunningServer,
            ),
            (challenger.is_standby(), challenger, ServerAction::Promote),
        ];
        let needed = steps.into_iter().filter(|(is_needed, ..)| *is_needed);
        needed
            .map(|(_, node, action)| Step::server(&node.name, action))
            .collect()
    }
}
