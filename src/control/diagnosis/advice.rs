//! Chooses the lab command that `why`, `replab status` and the key line offer for a finding.
//!
//! Most causes name their own fix. This module adds the fixes that depend on the rest of the cluster, and replaces a
//! fix with the step that has to come first. It offers a command only if the lab would accept it, and if it hasn't just
//! failed. Following the advice must lead to a healthy cluster, which `tests/postgres/walk.rs` checks.
//!
//! For example, the fix for a second primary p is `rejoin p`. While p is running, the advice is `fence p`. If
//! `rejoin p` fails, the advice becomes `rejoin p rebuild`.

use replab_cluster::Node;
use replab_cluster::command::{
    Command, HandoverCommand, MemberCommand, PatroniCommand, ProcessEffect, RestoreCommand, RuleCommand, ShellLine,
    SubscriptionCommand,
};
use replab_cluster::failover::carried_rule;
use replab_cluster::replication::takeover::Takeover;
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::archive::CommandKind;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::find_client_error;
use replab_data::nodes::sample::Role;
use replab_data::text::shell_quote_if_needed;

use crate::Diagnoser;
use crate::commands::admit;
use crate::diagnosis::analysis::{rebuild, rejoin};
use crate::diagnosis::findings::{ArchiveCause, Cause, Finding, Subject};
use crate::diagnosis::health::RETRY_MS;
use crate::diagnosis::plan::{Caveat, Note, Plan, PlannedCommand};

/// A failed command is offered again after this long, because someone may have removed the cause in a shell.
const RETRY_AFTER_MS: u64 = 60_000;

/// The SQLSTATE of a duplicate key.
const UNIQUE_VIOLATION: &str = "23505";

impl<'a> Diagnoser<'a> {
    /// The lab commands that `why` advises for this group, the most urgent first. They all lead to the same history.
    pub fn advice(self) -> Vec<Command> {
        let mut commands = Vec::new();
        for finding in &self.findings_by_urgency() {
            for command in self.plan_for(finding).commands() {
                if !commands.contains(command) {
                    commands.push(command.clone());
                }
            }
        }
        commands
    }

    pub(crate) fn findings_by_urgency(self) -> Vec<Finding<'a>> {
        let mut findings = self.findings();
        findings.sort_by_key(|finding| self.rank_of_finding(finding));
        findings
    }

    /// Whether the lab would accept a command now.
    fn would_accept(self, command: &Command) -> bool {
        admit::check_task_allows(self.shared, command).is_ok() && admit::admit_by_latest_samples(*self, command).is_ok()
    }

    /// First there must be exactly one primary, which may need a standby for its election. Of the other nodes, the
    /// running ones are the quickest to repair.
    fn rank_of_finding(self, finding: &Finding) -> u8 {
        let node = finding.node;
        let is_awaited = self.is_awaited_by_election(node);
        if !finding.is_problem() {
            4
        } else if is_awaited && self.takeover_risk().is_none() {
            0
        } else if finding.symptom == Symptom::SecondPrimary || self.is_failed_primary(node) {
            1
        } else if node.is_running() {
            2
        } else {
            3
        }
    }

    fn is_awaited_by_election(self, node: &Node) -> bool {
        self.waiting_election()
            .is_some_and(|election| election.waits_for.contains(&node.name.to_string()))
    }

    fn is_failed_primary(self, node: &Node) -> bool {
        self.primary.as_ref() == Some(&node.name) && node.has_failed()
    }

    /// Replaces the lab command that a finding's cause has named with the one to run now.
    pub(super) fn choose_lab_commands(self, finding: &Finding, plan: &mut Plan) {
        let in_group = |planned: PlannedCommand| PlannedCommand {
            command: planned.command.for_group(self.group_name.as_ref()),
            ..planned
        };
        let fix = plan.command.take().or_else(|| self.fix_from_cluster(finding));
        plan.command = fix.and_then(|fix| self.first_valid_step(fix)).map(in_group);

        let would_crash = self.members().any(|node| self.is_overwritten(node));
        let replacement = self.replacement_of_primary(finding).map(in_group);
        let is_new = |planned: &PlannedCommand| plan.commands().all(|command| *command != planned.command);
        if !would_crash {
            plan.alternative = replacement.filter(is_new);
        }

        if self.is_automatic_failover_due()
            && finding.node.has_failed()
            && let Some(why) = self.sampled_earlier_rule_risk(&finding.node.name)
        {
            plan.notes.push(Note::FailoverMayLose(why));
        }
    }

    /// A step towards keeping another server than the lab's primary, or what has to come before it. The prerequisites of
    /// other commands protect that primary, so they only apply to a rejoin.
    pub(super) fn valid_command_towards(self, command: Command) -> Option<Command> {
        let command = if command.facts().is_rejoin() {
            self.first_valid_step(PlannedCommand::new(command))?.command
        } else {
            Some(command).filter(|command| !self.has_just_failed(command) && self.would_accept(command))?
        };
        Some(command.for_group(self.group_name.as_ref()))
    }

    /// What to run first on the way to `fix`; None if nothing would work now.
    fn first_valid_step(self, fix: PlannedCommand) -> Option<PlannedCommand> {
        let step = self.prerequisite_of(&fix.command).unwrap_or(fix);
        if self.has_just_failed(&step.command) {
            // A more drastic step would fail to save the rows too.
            let names = step.command.facts().names;
            if names.iter().any(|name| self.shared.dumps.has_failed(name)) {
                return None;
            }
            return self.first_valid_step(fallback_for(&step.command)?);
        }

        let is_in_progress = self.active_commands().any(|active| *active == step.command);
        (!is_in_progress && self.would_accept(&step.command)).then_some(step)
    }

    /// Whether this command has failed within the last minute.
    pub fn has_just_failed(self, command: &Command) -> bool {
        let mut failures = self.failed_commands.iter();
        failures.any(|(at, failed)| failed == command && self.shared.now.ms_since(*at) < RETRY_AFTER_MS)
    }

    /// The command that must run before this one can succeed, or be safe.
    fn prerequisite_of(self, command: &Command) -> Option<PlannedCommand> {
        let facts = command.facts();
        let node = self.node(facts.names.first()?)?;
        let primary = self.primary_node()?;

        if *command == Command::power(PowerAction::Start, primary.name.clone())
            && let Some(rival) = self.primary_besides(primary)
        {
            let caveat = Caveat::MakesWay {
                primary: primary.name.clone(),
                rival: rival.clone(),
            };
            return Some(PlannedCommand::with_caveat(
                Command::power(PowerAction::Stop, rival),
                caveat,
            ));
        }

        let is_thaw = facts.effect_on(&node.name) == Some(ProcessEffect::Thaws);
        let is_former_primary = node.is_primary() && node.name != primary.name && self.has_own_system_identifier(node);
        if (is_thaw || facts.is_rejoin()) && is_former_primary && !node.is_down() && self.patroni.is_none() {
            return Some(PlannedCommand::new(HandoverCommand::Fence(node.name.clone())));
        }

        let rival = self.rival_primaries().next().filter(|_| node.name == primary.name);
        let source = facts.names.get(1).unwrap_or(&rival.unwrap_or(primary).name);
        let needs_link = facts.repoints || facts.is_rejoin();
        // The new connection goes through the relay, even if the current one doesn't.
        let [up, down] = self
            .shared
            .links
            .faults_in_both_directions(&node.name.clone().into(), &source.clone().into());
        (needs_link && (up.blocks() || down.blocks())).then(|| PlannedCommand::new(Command::HEAL))
    }

    /// The failover for a primary that has failed, unless that would wait or could lose synchronous writes.
    fn replacement_of_primary(self, finding: &Finding) -> Option<PlannedCommand> {
        const FAILURES: [Symptom; 5] = [
            Symptom::Down,
            Symptom::Frozen,
            Symptom::NoAnswer,
            Symptom::Stopping,
            Symptom::NoPatroni,
        ];
        if self.primary.as_ref() != Some(&finding.node.name) || !FAILURES.contains(&finding.symptom) {
            return None;
        }

        let is_safe = || matches!(self.takeover(), Some(Takeover::By { .. })) && self.takeover_risk().is_none();
        let step = if self.patroni.is_some() {
            PlannedCommand::new(PatroniCommand::SkipLease)
        } else if finding.node.has_failed() && self.rival_primaries().next().is_none() && is_safe() {
            PlannedCommand::with_caveat(HandoverCommand::Failover { allow_loss: false }, Caveat::ReplacesPrimary)
        } else {
            return None;
        };
        self.first_valid_step(step)
    }

    /// The fix for a finding whose cause names none.
    fn fix_from_cluster(self, finding: &Finding) -> Option<PlannedCommand> {
        if finding.symptom == Symptom::NoAnswer {
            self.fix_for_recovery_without_wal(finding.node)
        } else if finding.symptom == Symptom::FollowsRival && self.patroni.is_none() {
            self.fix_for_lost_upstream(finding)
        } else if self.patroni.is_some() || matches!(finding.cause, Cause::Command(_)) {
            None
        } else if finding.symptom == Symptom::Down && has_unknown_error(finding) && finding.node.is_standby() {
            // If the start fails, the next advice is to rejoin.
            Some(PlannedCommand::new(Command::power(
                PowerAction::Start,
                finding.node.name.clone(),
            )))
        } else if finding.cause == Cause::Rule {
            self.fix_for_unmet_rule(finding.node)
        } else if finding.symptom == Symptom::NotConnected && finding.subject == Subject::Node {
            self.fix_for_lost_upstream(finding)
        } else if finding.symptom == Symptom::NotReplaying && self.is_stuck_without_known_cause(finding) {
            self.last_resort_for(finding)
        } else if finding.symptom.is_about_archive() {
            self.fix_for_archive(finding)
        } else {
            self.fix_for_duplicate_key(finding)
        }
    }

    /// A standby that was rewound or copied accepts no connections until it has received some WAL. No sample can show
    /// its upstream yet, so the primary counts too.
    fn fix_for_recovery_without_wal(self, node: &Node) -> Option<PlannedCommand> {
        let (_, why) = node.unreachable.as_ref()?;
        if find_client_error(&why.message)?.name != CauseName::StillRecovering || node.is_restored {
            return None;
        }

        let mut sources = node.upstream.iter().chain(&self.primary);
        let source = sources.find(|source| self.has_blocked_link(&node.name, source))?;
        Some(PlannedCommand::with_caveat(
            Command::HEAL,
            Caveat::RepairsLinkTo(source.clone()),
        ))
    }

    /// Gives a standby the primary as its upstream, if its own is down, gone, a former primary, or unable to serve it.
    fn fix_for_lost_upstream(self, finding: &Finding) -> Option<PlannedCommand> {
        let standby = finding.node;
        let primary = self.group.primary_node().filter(|node| node.accepts_writes())?;
        let is_lost = match self.upstream_of(standby) {
            Some(upstream) => upstream.name != primary.name && (upstream.is_down() || upstream.is_primary()),
            None => !self.removed_nodes.is_empty(),
        };

        let is_stuck = self.is_stuck_without_known_cause(finding);
        if !is_lost && !is_stuck {
            return None;
        }

        // After a promotion, an upstream may lack a file of a timeline that it was never on.
        let may_move = is_lost || !self.primary_changes.is_empty();
        if may_move && self.can_follow(standby, primary) && !standby.follows(&primary.name) {
            Some(follow_step(standby, primary))
        } else if is_lost {
            Some(PlannedCommand::new(rejoin(&standby.name)))
        } else {
            self.last_resort_for(finding)
        }
    }

    fn is_stuck_without_known_cause(self, finding: &Finding) -> bool {
        let is_unexplained = has_unknown_error(finding) || finding.cause == Cause::Unknown;
        is_unexplained && self.has_lasted(finding, self.shared.extended(RETRY_MS))
    }

    /// A standby that is stuck for no known reason can start over, unless it may have the only copy of some writes.
    fn last_resort_for(self, finding: &Finding) -> Option<PlannedCommand> {
        let standby = finding.node;
        // Then neither it nor the primary could read what they had received after that point.
        let is_stuck_at_fork = finding.symptom == Symptom::NotReplaying && self.has_replayed_up_to_fork(standby);
        let is_safe = standby.is_standby() && (is_stuck_at_fork || !self.may_have_writes_that_primary_lacks(standby));
        is_safe.then(|| PlannedCommand::with_caveat(rejoin(&standby.name), Caveat::LastResort))
    }

    /// Repairs the archive after a split brain, or makes a gap in it irrelevant.
    fn fix_for_archive(self, finding: &Finding) -> Option<PlannedCommand> {
        let primary = finding.node;
        let is_other_writer = |node: &Node| {
            node.name != primary.name
                && node.role() == Some(Role::Primary)
                && !node.is_down()
                && node.archiver().is_some()
        };
        if !primary.accepts_writes() {
            return None;
        }
        // A second primary of the cluster has a finding and a fix of its own.
        if let Some(other) = self.nodes.iter().find(|node| is_other_writer(node)) {
            let stop = Command::power(PowerAction::Stop, other.name.clone());
            let caveat = Caveat::StopsArchivingCopy(other.name.clone());
            return other.is_restored.then(|| PlannedCommand::with_caveat(stop, caveat));
        }

        if let Some(id) = self.foreign_archive_timeline() {
            return Some(self.set_aside_step(primary, &format!("{id:08X}*")));
        }
        if finding.symptom == Symptom::NotArchiving {
            // Two standbys that are promoted from one timeline can write different files with the same name.
            let file = primary.archiver()?.failing_file.as_ref()?;
            let has_clash = self.timelines.len() > 2 && has_found_different_file(finding);
            return has_clash.then(|| self.set_aside_step(primary, &shell_quote_if_needed(file)));
        }

        let has_gap = matches!(
            finding.cause,
            Cause::Archive(ArchiveCause::Hole | ArchiveCause::MissingHistory(_))
        );
        has_gap.then(|| PlannedCommand::new(RestoreCommand::Backup { name: None, from: None }))
    }

    /// Moves another primary's files out of the archive. The reload makes the archiver try again at once.
    fn set_aside_step(self, primary: &Node, files: &str) -> PlannedCommand {
        let aside = format!("~/archive-{}", self.timelines.len());
        let script = format!("mkdir -p {aside} && mv \"$ARCHIVE\"/{files} {aside} && pg_ctl reload");
        PlannedCommand::with_caveat(ShellLine::new(&primary.name, script), Caveat::SetsArchivedFilesAside)
    }

    /// Makes the primary's rule satisfiable. None if its standbys only need the fixes for their own findings.
    fn fix_for_unmet_rule(self, primary: &Node) -> Option<PlannedCommand> {
        let name = &primary.name;
        if self.primary.as_ref() != Some(name) || self.write_target_name() != Some(name) {
            return None;
        }
        let rule = self.primary_sync_rule()?;
        let required = rule.required_confirmations() as usize;
        let is_other = |node: &&Node| node.name != *name && self.has_own_system_identifier(node);
        let others = || self.group.members().filter(is_other);

        let listed = others().filter(|node| rule.matches_standby(node.application_name()));
        let (cascading, direct): (Vec<&Node>, Vec<&Node>) =
            listed.partition(|node| node.is_standby() && !node.follows(name));
        if direct.len() >= required || !self.required_standbys().blocked {
            return None;
        }
        if let Some(standby) = cascading.first() {
            return self.can_follow(standby, primary).then(|| follow_step(standby, primary));
        }

        let is_missed = |removed: &&NodeName| self.node(removed).is_none() && rule.matches_standby(removed.as_str());
        if let Some(removed) = self.removed_nodes.iter().find(is_missed) {
            return Some(PlannedCommand::new(MemberCommand::Add {
                name: removed.clone(),
                from: None,
            }));
        }
        if let Some(renamed) = carried_rule::with_standbys(&rule, others()) {
            return Some(PlannedCommand::with_caveat(
                RuleCommand::Sync(renamed),
                Caveat::ReplacesUnknownNames,
            ));
        }

        let names: Vec<String> = others().map(|node| node.application_name().to_owned()).collect();
        let weaker = rule.with_list(names.len().min(required) as u32, names);
        Some(PlannedCommand::with_caveat(
            RuleCommand::Sync(weaker),
            Caveat::WeakensRule,
        ))
    }

    fn fix_for_duplicate_key(self, finding: &Finding) -> Option<PlannedCommand> {
        let row = finding.subscription()?;
        let status = self
            .shared
            .subscription_status
            .iter()
            .find(|status| status.name() == row.name)?;
        if finding.node.last_error_of(row)?.sqlstate() != Some(UNIQUE_VIOLATION) {
            return None;
        }

        let skip = SubscriptionCommand::Skip {
            from: status.from.clone(),
            to: status.to.clone(),
        };
        Some(PlannedCommand::with_caveat(skip, Caveat::SkipsTransaction))
    }
}

fn has_unknown_error(finding: &Finding) -> bool {
    matches!(finding.cause, Cause::Logged(error) if error.known().is_none())
}

fn follow_step(standby: &Node, upstream: &Node) -> PlannedCommand {
    PlannedCommand::new(MemberCommand::Follow {
        standby: standby.name.clone(),
        upstream: upstream.name.clone(),
    })
}

/// Whether the lab's `archive_command` has failed because the archive has another file with that name. A container's log
/// doesn't have the output of `cmp`, but any other step that fails prints its own name.
fn has_found_different_file(finding: &Finding) -> bool {
    let Cause::Logged(error) = finding.cause else {
        return false;
    };
    let is_other_step = |line: &String| ["mktemp:", "cp:", "mv:"].iter().any(|name| line.starts_with(name));
    finding.node.archive_command() == Some(CommandKind::Lab) && !error.lines().iter().any(is_other_step)
}

/// The more drastic step for when this command has failed.
fn fallback_for(failed: &Command) -> Option<PlannedCommand> {
    let facts = failed.facts();
    let node = facts.names.first()?;
    if facts.repoints || *failed == Command::power(PowerAction::Start, node.clone()) {
        return Some(PlannedCommand::new(rejoin(node)));
    }
    if *failed != rejoin(node).into() {
        return None;
    }

    Some(PlannedCommand::with_caveat(rebuild(node), Caveat::SkipsCounting))
}
