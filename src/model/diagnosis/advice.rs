//! Chooses the lab command that `why`, `replab status` and the key line offer for a finding.
//!
//! Most causes name their own fix. This module adds the fixes that depend on the rest of the cluster, and replaces a
//! fix with the step that has to come first. It offers a command only if the lab would accept it, and if it hasn't just
//! failed. Following the advice must lead to a healthy cluster, which `tests/postgres/walk.rs` checks.
//!
//! For example, the fix for a second primary p is `rejoin p`. While p is running, the advice is `fence p`. If p has
//! rows of the user's, it then is to dump them. If `rejoin p` fails, the advice becomes `rejoin p rebuild`.

use crate::cluster::archive::archiver::CommandKind;
use crate::cluster::cause_name::CauseName;
use crate::cluster::command::{
    Command, HandoverCommand, MemberCommand, PatroniCommand, PowerAction, ProcessEffect, RestoreCommand, RuleCommand,
    ShellLine, SubscriptionCommand,
};
use crate::cluster::failover::carried_rule;
use crate::cluster::log::known_errors::find_client_error;
use crate::cluster::nodes::sample::Role;
use crate::cluster::replication::takeover::Takeover;
use crate::cluster::symptom::Symptom;
use crate::diagnosis::explanation::{Diagnosis, rebuild, rejoin};
use crate::diagnosis::findings::{ArchiveCause, Cause, Finding, Subject};
use crate::diagnosis::health::RETRY_MS;
use crate::vocabulary::text::shell_quote_if_needed;
use crate::{Model, Node, NodeName};

/// A failed command is offered again after this long, because someone may have removed the cause in a shell.
const RETRY_AFTER_MS: u64 = 60_000;

/// The SQLSTATE of a duplicate key.
const UNIQUE_VIOLATION: &str = "23505";

/// A lab command, and what the user must know before running it.
struct AdviceStep {
    command: Command,
    warning: Option<String>,
}

impl AdviceStep {
    fn new(command: impl Into<Command>) -> Self {
        Self {
            command: command.into(),
            warning: None,
        }
    }

    /// `consequence` is the rest of a sentence that begins with the command.
    fn with_warning(command: impl Into<Command>, consequence: &str) -> Self {
        let command = command.into();
        Self {
            warning: Some(format!(" `{command}` {consequence}.")),
            command,
        }
    }
}

impl Model<'_> {
    /// The lab commands that `why` advises for this group, the most urgent first. They all lead to the same history.
    pub fn advice(self) -> Vec<Command> {
        let mut findings = self.findings();
        findings.sort_by_key(|finding| self.rank_of_finding(finding));

        let mut commands = Vec::new();
        for finding in &findings {
            let diagnosis = self.diagnose(finding);
            for command in diagnosis.lab_alternative.into_iter().chain(diagnosis.lab_command) {
                if !commands.contains(&command) {
                    commands.push(command);
                }
            }
        }
        commands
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
    pub(super) fn choose_lab_commands(self, finding: &Finding, diagnosis: &mut Diagnosis) {
        let group = self.group_name.as_ref();
        if let Some(step) = self.replacement_of_primary(finding) {
            diagnosis.explanation.extend(step.warning);
            diagnosis.lab_alternative = Some(step.command.for_group(group));
        }
        if self.is_automatic_failover_due()
            && finding.node.has_failed()
            && let Some(why) = self.sampled_earlier_rule_risk(&finding.node.name)
        {
            diagnosis.explanation += &format!(" Once it responds, the failover may lose acknowledged writes: {why}.");
        }

        let named = diagnosis.lab_command.take();
        let fix = named.map(AdviceStep::new).or_else(|| self.fix_from_cluster(finding));
        if let Some(step) = fix.and_then(|fix| self.first_valid_step(fix)) {
            diagnosis.explanation.extend(step.warning);
            diagnosis.lab_command = Some(step.command.for_group(group));
        }

        let would_crash = self.members().any(|node| self.is_overwritten(node));
        diagnosis
            .lab_alternative
            .take_if(|command| would_crash || diagnosis.lab_command.as_ref() == Some(command));
    }

    /// A step towards keeping another server than the lab's primary, or what has to come before it. The prerequisites of
    /// other commands protect that primary, so they only apply to a rejoin.
    pub(super) fn valid_command_towards(self, command: Command) -> Option<Command> {
        let command = if command.facts().is_rejoin() {
            self.first_valid_step(AdviceStep::new(command))?.command
        } else {
            Some(command).filter(|command| !self.has_just_failed(command) && self.would_accept(command))?
        };
        Some(command.for_group(self.group_name.as_ref()))
    }

    /// What to run first on the way to `fix`; None if nothing would work now.
    fn first_valid_step(self, fix: AdviceStep) -> Option<AdviceStep> {
        let step = self.prerequisite_of(&fix.command).unwrap_or(fix);
        if self.has_just_failed(&step.command) {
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
    fn prerequisite_of(self, command: &Command) -> Option<AdviceStep> {
        let facts = command.facts();
        let node = self.node(facts.names.first()?)?;
        let primary = self.primary_node()?;

        if *command == PowerAction::Start.command_for(primary.name.clone())
            && let Some(rival) = self.primary_besides(primary)
        {
            let consequence = format!(
                "makes way for {}, which won't have the rows that were written on {rival}",
                primary.name
            );
            return Some(AdviceStep::with_warning(
                PowerAction::Stop.command_for(rival),
                &consequence,
            ));
        }

        let is_thaw = facts.effect_on(&node.name) == Some(ProcessEffect::Thaws);
        let is_former_primary = node.is_primary() && node.name != primary.name && self.has_own_system_identifier(node);
        if (is_thaw || facts.is_rejoin()) && is_former_primary && !node.is_down() && self.patroni.is_none() {
            return Some(AdviceStep::new(HandoverCommand::Fence(node.name.clone())));
        }

        if facts.is_rejoin()
            && let Some(saving) = self.saving_before_rejoin(node)
        {
            return Some(AdviceStep::new(saving));
        }

        let rival = self.rival_primaries().next().filter(|_| node.name == primary.name);
        let source = facts.names.get(1).unwrap_or(&rival.unwrap_or(primary).name);
        let needs_link = facts.repoints || facts.is_rejoin();
        // The new connection goes through the relay, even if the current one doesn't.
        let [up, down] = self
            .shared
            .links
            .faults_in_both_directions(&node.name.clone().into(), &source.clone().into());
        (needs_link && (up.blocks() || down.blocks())).then(|| AdviceStep::new(Command::HEAL))
    }

    /// The failover for a primary that has failed, unless that would wait or could lose synchronous writes.
    fn replacement_of_primary(self, finding: &Finding) -> Option<AdviceStep> {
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
            AdviceStep::new(PatroniCommand::SkipLease)
        } else if finding.node.has_failed() && self.rival_primaries().next().is_none() && is_safe() {
            AdviceStep::with_warning(
                HandoverCommand::Failover { allow_loss: false },
                "replaces the primary instead, and loses any asynchronous writes that haven't reached a standby",
            )
        } else {
            return None;
        };
        self.first_valid_step(step)
    }

    /// The fix for a finding whose cause names none.
    fn fix_from_cluster(self, finding: &Finding) -> Option<AdviceStep> {
        if finding.symptom == Symptom::NoAnswer {
            self.fix_for_recovery_without_wal(finding.node)
        } else if finding.symptom == Symptom::FollowsRival && self.patroni.is_none() {
            self.fix_for_lost_upstream(finding)
        } else if self.patroni.is_some() || matches!(finding.cause, Cause::Command(_)) {
            None
        } else if finding.symptom == Symptom::Down && has_unknown_error(finding) && finding.node.is_standby() {
            // If the start fails, the next advice is to rejoin.
            Some(AdviceStep::new(
                PowerAction::Start.command_for(finding.node.name.clone()),
            ))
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
    fn fix_for_recovery_without_wal(self, node: &Node) -> Option<AdviceStep> {
        let (_, why) = node.unreachable.as_ref()?;
        if find_client_error(&why.message)?.name != CauseName::StillRecovering || node.is_restored {
            return None;
        }

        let mut sources = node.upstream.iter().chain(&self.primary);
        let source = sources.find(|source| self.has_blocked_link(&node.name, source))?;
        let effect = format!("repairs its link to {source}, which can't carry any WAL now");
        Some(AdviceStep::with_warning(Command::HEAL, &effect))
    }

    /// Gives a standby the primary as its upstream, if its own is down, gone, a former primary, or unable to serve it.
    fn fix_for_lost_upstream(self, finding: &Finding) -> Option<AdviceStep> {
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
            Some(AdviceStep::new(rejoin(&standby.name)))
        } else {
            self.last_resort_for(finding)
        }
    }

    fn is_stuck_without_known_cause(self, finding: &Finding) -> bool {
        let is_unexplained = has_unknown_error(finding) || finding.cause == Cause::Unknown;
        is_unexplained && self.has_lasted(finding, self.shared.extended(RETRY_MS))
    }

    /// A standby that is stuck for no known reason can start over, unless it may have the only copy of some writes.
    fn last_resort_for(self, finding: &Finding) -> Option<AdviceStep> {
        let standby = finding.node;
        // Then neither it nor the primary could read what they had received after that point.
        let is_stuck_at_fork = finding.symptom == Symptom::NotReplaying && self.has_replayed_up_to_fork(standby);
        let is_safe = standby.is_standby() && (is_stuck_at_fork || !self.may_have_writes_that_primary_lacks(standby));
        is_safe.then(|| AdviceStep::with_warning(rejoin(&standby.name), "is the last resort, if nothing else helps"))
    }

    /// Repairs the archive after a split brain, or makes a gap in it irrelevant.
    fn fix_for_archive(self, finding: &Finding) -> Option<AdviceStep> {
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
            let stop = PowerAction::Stop.command_for(other.name.clone());
            let effect = format!(
                "keeps the restored copy {} from writing to the same archive",
                other.name
            );
            return other.is_restored.then(|| AdviceStep::with_warning(stop, &effect));
        }

        if let Some(id) = self.foreign_archive_timeline() {
            return Some(set_aside_step(primary, &format!("{id:08X}*")));
        }
        if finding.symptom == Symptom::NotArchiving {
            // Two standbys that are promoted from one timeline can write different files with the same name.
            let file = primary.archiver()?.failing_file.as_ref()?;
            let has_clash = self.timelines.len() > 2 && has_found_different_file(finding);
            return has_clash.then(|| set_aside_step(primary, &shell_quote_if_needed(file)));
        }

        let has_gap = matches!(
            finding.cause,
            Cause::Archive(ArchiveCause::Hole | ArchiveCause::MissingHistory(_))
        );
        has_gap.then(|| AdviceStep::new(RestoreCommand::Backup { name: None, from: None }))
    }

    /// Makes the primary's rule satisfiable. None if its standbys only need the fixes for their own findings.
    fn fix_for_unmet_rule(self, primary: &Node) -> Option<AdviceStep> {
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
            return Some(AdviceStep::new(MemberCommand::Add {
                name: removed.clone(),
                from: None,
            }));
        }
        if let Some(renamed) = carried_rule::with_standbys(&rule, others()) {
            return Some(AdviceStep::with_warning(
                RuleCommand::Sync(renamed),
                "replaces the names that match none of the lab's standbys",
            ));
        }

        let names: Vec<String> = others().map(|node| node.application_name().to_owned()).collect();
        let weaker = rule.with_list(names.len().min(required) as u32, names);
        Some(AdviceStep::with_warning(
            RuleCommand::Sync(weaker),
            "weakens the guarantee, so a failover could lose more; to keep it, add standbys instead",
        ))
    }

    fn fix_for_duplicate_key(self, finding: &Finding) -> Option<AdviceStep> {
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
        Some(AdviceStep::with_warning(
            skip,
            "discards that whole transaction on the subscriber",
        ))
    }
}

fn has_unknown_error(finding: &Finding) -> bool {
    matches!(finding.cause, Cause::Logged(error) if error.known().is_none())
}

fn follow_step(standby: &Node, upstream: &Node) -> AdviceStep {
    AdviceStep::new(MemberCommand::Follow {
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

/// Moves another primary's files out of the archive. The reload makes the archiver try again at once.
fn set_aside_step(primary: &Node, files: &str) -> AdviceStep {
    let script = format!("mv \"$ARCHIVE\"/{files} \"$(mktemp -d ~/old.XXXXXX)\" && pg_ctl reload");
    let warning = " The lab command moves the other primary's files out of the archive, so a restore can no longer \
                   recover the writes that only that server had.";
    AdviceStep {
        command: ShellLine::new(&primary.name, script).into(),
        warning: Some(warning.to_owned()),
    }
}

/// The more drastic step for when this command has failed.
fn fallback_for(failed: &Command) -> Option<AdviceStep> {
    let facts = failed.facts();
    let node = facts.names.first()?;
    if facts.repoints || *failed == PowerAction::Start.command_for(node.clone()) {
        return Some(AdviceStep::new(rejoin(node)));
    }
    if *failed != rejoin(node).into() {
        return None;
    }

    Some(AdviceStep::with_warning(
        rebuild(node),
        "goes ahead even if the rows can't be counted",
    ))
}
