//! Chooses which history to keep, if a server has writes that the lab's primary lacks. That server is the *challenger*.
//!
//! The repair that keeps the most comes first, and the other one is offered too. One finding presents both. If the
//! challenger comes first, every other finding that would rebuild or repoint a server refers to that one, so a report
//! never leads both ways.
//!
//! # Example
//!
//! The clients are paused, and s1 is promoted although p has 100 writes that s1 lacks. s1 is now the lab's primary, and p
//! the challenger. Keeping p discards nothing, so the advice is `fence s1`, and then `rejoin s1`. Had the clients written
//! 500 rows on s1, it would be `fence p`.

use crate::cluster::command::{Command, HandoverCommand, PowerAction, ShellLine};
use crate::cluster::log::known_errors::standby_fixes::REBUILD;
use crate::cluster::log::known_errors::{Remedy, START_SERVER};
use crate::cluster::replication::status::LinkStatus;
use crate::cluster::symptom::Symptom;
use crate::diagnosis::explanation::{Diagnosis, OtherRepair, rejoin};
use crate::diagnosis::findings::{Cause, Finding, Subject};
use crate::diagnosis::health::restored_primary::dump_rows;
use crate::diagnosis::own_writes::OwnWrites;
use crate::vocabulary::terms::Stream;
use crate::{Lsn, Model, Node};

/// Two servers, of which only one can keep its history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Choice<'a> {
    primary: &'a Node,
    challenger: &'a Node,
    /// What only the challenger has, and what only the primary has.
    own_writes: [OwnWrites; 2],
    /// Whether the primary has gone back in time.
    is_after_restore: bool,
}

impl<'a> Model<'a> {
    /// The members besides the primary that still have the data of their last sample, the last one first.
    pub(super) fn other_holders(self) -> impl Iterator<Item = &'a Node> {
        self.group.nodes.iter().rev().filter(move |node| {
            let is_member = !node.is_restored && self.has_own_system_identifier(node);
            is_member && self.primary.as_ref() != Some(&node.name) && node.has_sampled_data()
        })
    }

    /// None if no server may have an acknowledged write that the primary lacks, or if the lab can't keep that server.
    pub(super) fn choice_of_history(self) -> Option<Choice<'a>> {
        let primary = self.group.primary_node().filter(|_| self.patroni.is_none())?;
        let with = |challenger: &'a Node| Choice {
            primary,
            challenger,
            own_writes: self.own_writes(challenger, primary),
            is_after_restore: false,
        };
        if let Some(challenger) = self.server_ahead_of_restored_primary() {
            return (!self.is_overwritten(challenger)).then(|| Choice {
                is_after_restore: true,
                ..with(challenger)
            });
        }

        let is_rival = |node: &Node| self.rival_primaries().any(|rival| rival.name == node.name);
        // Among several groups, going back to a server that is down is no simple repair.
        let may_take_over = |node: &Node| self.group_name.is_none() && self.has_wal_that_primary_lacks(node);
        let choices = self
            .other_holders()
            .filter(|node| is_rival(node) || may_take_over(node))
            .map(with);
        choices
            .filter(|choice| is_rival(choice.challenger) || choice.own_writes[0].may_be_any())
            .max_by_key(|choice| {
                (
                    choice.own_writes[0].writes,
                    choice.challenger.is_primary(),
                    position(choice.challenger),
                )
            })
    }

    /// Why keeping the challenger comes first, as the rest of a sentence; None if it doesn't.
    fn why_challenger_comes_first(self, choice: &Choice) -> Option<&'static str> {
        let [theirs, ours] = choice.own_writes;
        let has_failed = self.steps_to_keep(choice).iter().all(|step| self.has_just_failed(step));
        let is_streaming = |node: &Node| self.standby_status(node).link == LinkStatus::Connected(Stream::Streaming);
        let followers = |source: &Node| {
            self.members()
                .filter(|node| node.is_standby() && node.follows(&source.name) && is_streaming(node))
                .count()
        };
        let rank = |own: OwnWrites| (own.writes, own.may_have_others);

        if has_failed {
            None
        } else if !choice.primary.has_sampled_data() {
            Some("because the primary's own data is gone")
        } else if choice.is_after_restore && theirs.counted.is_none() {
            Some("because the restore has undone committed writes")
        } else if self.would_resend_changes(choice) {
            None
        } else if theirs.counted.is_none() && self.was_restored_behind(choice.challenger, choice.primary) {
            // Otherwise the advice would turn back after its own failover.
            None
        } else if theirs.writes > ours.writes {
            Some(if theirs.counted.is_some() {
                "which has more of them"
            } else {
                "which may have more of them"
            })
        } else if rank(theirs) > rank(ours) {
            Some("because only that side may have commits of your own")
        } else {
            let is_closer =
                choice.challenger.accepts_writes() && followers(choice.challenger) > followers(choice.primary);
            (rank(theirs) == rank(ours) && is_closer).then_some("which more standbys follow")
        }
    }

    /// Among several groups, the subscriptions have moved to the new primary. The old one's slots are stale, so going back
    /// to it would stop the subscribers with a conflict for each change that they already have.
    fn would_resend_changes(self, choice: &Choice) -> bool {
        self.group_name.is_some() && !choice.is_after_restore
    }

    /// The lab commands that bring the challenger closer to being the primary, the best one first.
    fn steps_to_keep(self, choice: &Choice) -> Vec<Command> {
        let Choice {
            primary, challenger, ..
        } = choice;
        let power = |action: PowerAction, node: &Node| action.command_for(node.name.clone());
        if challenger.is_running() && challenger.is_primary() {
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
        let can_elect = choice.is_after_restore && challenger.is_responding() && !self.members().any(is_unfit);
        let failover = can_elect.then(|| HandoverCommand::Failover { allow_loss: false }.into());

        let step = if self.detector.auto.is_some() {
            HandoverCommand::AutoFailover(None).into()
        } else if primary.is_frozen() || choice.would_hang_at_shutdown() {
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

    fn repair_keeping_challenger(self, choice: &Choice) -> OtherRepair {
        let Choice {
            primary, challenger, ..
        } = *choice;
        let is_busy = self.primary_may_change() || self.active_commands().any(|command| command.facts().is_rejoin());
        let mut steps = self.steps_to_keep(choice).into_iter().filter(|_| !is_busy);
        let lab_command = steps.find_map(|step| self.valid_command_towards(step));

        let fix = if challenger.is_running() && challenger.is_primary() {
            let finding = Finding {
                peer: Some(&challenger.name),
                ..Finding::new(primary, Symptom::SecondPrimary, Cause::OwnHistory)
            };
            self.fill_commands(&finding, REBUILD, &self.values_of(&finding))
        } else if primary.is_frozen() || challenger.is_frozen() {
            Vec::new()
        } else {
            let stop = if choice.would_hang_at_shutdown() {
                "pg_ctl stop -m immediate"
            } else {
                "pg_ctl stop"
            };
            let stop = (!primary.is_down()).then(|| ShellLine::new(&primary.name, stop));
            let start = challenger
                .is_down()
                .then(|| ShellLine::new(&challenger.name, START_SERVER));
            let promote = challenger
                .is_standby()
                .then(|| ShellLine::new(&challenger.name, "pg_ctl promote"));
            let dump = (choice.is_after_restore && challenger.is_responding()).then(|| dump_rows(challenger));
            [stop, start, dump, promote].into_iter().flatten().collect()
        };
        OtherRepair {
            keeps: challenger.name.clone(),
            fix,
            lab_command,
        }
    }

    /// Whether this is the finding that presents the choice.
    pub(super) fn presents(self, choice: &Choice, finding: &Finding) -> bool {
        let node = choice.presenting_node();
        let is_first_problem = || {
            let findings = self.findings_of(node);
            let first = findings
                .iter()
                .find(|other| other.is_problem() && other.subject == Subject::Node);
            first.is_some_and(|first| first.symptom == finding.symptom)
        };
        finding.node.name == node.name && finding.subject == Subject::Node && is_first_problem()
    }

    /// Offers both repairs. So far, `diagnosis` has the one that keeps the primary.
    pub(super) fn present_choice(self, choice: &Choice, diagnosis: &mut Diagnosis) {
        let Choice {
            primary, challenger, ..
        } = *choice;
        let [theirs, ours] = choice.own_writes;
        let cost = |kept: &Node, lost: OwnWrites, other: &Node| {
            format!(" Keeping {} discards {}.", kept.name, lost.describe(other, kept))
        };
        let mut costs = [cost(primary, theirs, challenger), cost(challenger, ours, primary)];
        let mut other = self.repair_keeping_challenger(choice);
        if primary.is_down() && challenger.accepts_writes() && diagnosis.lab_command.is_none() {
            diagnosis.fix = vec![
                ShellLine::new(&challenger.name, "pg_ctl stop"),
                ShellLine::new(&primary.name, START_SERVER),
            ];
            diagnosis.lab_command = self.valid_command_towards(PowerAction::Stop.command_for(challenger.name.clone()));
        }

        let first = if let Some(why) = self.why_challenger_comes_first(choice) {
            costs.reverse();
            std::mem::swap(&mut diagnosis.fix, &mut other.fix);
            std::mem::swap(&mut diagnosis.lab_command, &mut other.lab_command);
            other.keeps = primary.name.clone();
            diagnosis.lab_alternative = None;
            diagnosis.remedy = Remedy::Other;
            format!(
                " The fix keeps {}, {why}. It takes several steps, so ask again afterwards.",
                challenger.name
            )
        } else if self.would_resend_changes(choice) {
            format!(
                " The fix keeps {}, because the subscriptions have moved there.",
                primary.name
            )
        } else {
            format!(" The fix keeps {}.", primary.name)
        };

        diagnosis.explanation += &format!("{}{first}", costs.concat());
        diagnosis.other_repair = Some(other);
    }

    /// If the challenger comes first, withdraws advice that takes the primary's side.
    pub(super) fn defer_to_choice(self, choice: &Choice, finding: &Finding, diagnosis: &mut Diagnosis) -> bool {
        let is_party = [choice.primary, choice.challenger]
            .iter()
            .any(|node| node.name == finding.node.name);
        let is_out = matches!(
            finding.symptom,
            Symptom::Down | Symptom::Frozen | Symptom::SecondPrimary
        );
        let moves_node = diagnosis.lab_commands().any(|command| {
            let facts = command.facts();
            facts.is_rejoin() || facts.repoints
        });
        let takes_side =
            (is_party && is_out) || moves_node || matches!(diagnosis.remedy, Remedy::Rebuild | Remedy::Repoint);
        if !takes_side || self.why_challenger_comes_first(choice).is_none() {
            return false;
        }

        let [primary, challenger] = [choice.primary, choice.challenger].map(|node| &node.name);
        *diagnosis = Diagnosis {
            explanation: format!(
                "{challenger} may have writes that {primary} lacks, so first decide which of them to keep. `why {}` shows \
                 both repairs.",
                choice.presenting_node().name
            ),
            fix: Vec::new(),
            lab_command: None,
            lab_alternative: None,
            remedy: Remedy::Inspect,
            ..std::mem::take(diagnosis)
        };
        true
    }
}

impl<'a> Choice<'a> {
    /// A clean shutdown waits until each connected standby reports exactly the primary's last position. One that is
    /// ahead of the primary never does.
    fn would_hang_at_shutdown(&self) -> bool {
        self.is_after_restore && !self.primary.is_down()
    }

    fn presenting_node(&self) -> &'a Node {
        if self.is_after_restore {
            self.primary
        } else {
            self.challenger
        }
    }
}

/// Its timeline's number, and the end of its WAL.
pub(super) fn position(node: &Node) -> Option<(u32, Lsn)> {
    node.sample.as_ref().map(|sample| (sample.timeline, sample.wal))
}
