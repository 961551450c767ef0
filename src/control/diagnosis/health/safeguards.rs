//! Is a safeguard switched off, so that nothing fails until the next restart or failover?

use replab_cluster::Node;
use replab_cluster::command::RuleCommand;
use replab_cluster::failover::carried_rule;
use replab_cluster::symptom::Symptom;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::steps::ServerAction;
use replab_data::nodes::inspection::UnappliedReason;
use replab_data::nodes::sample::SlotRow;
use replab_data::sync_rule::SyncRule;

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Finding, Subject};
use crate::diagnosis::plan::Step;

impl<'a> Diagnoser<'a> {
    pub(super) fn check_safeguards(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let mut add = |symptom, subject, analysis: Option<Analysis>| {
            found.extend(analysis.map(|analysis| Finding::new(node, symptom, analysis.into()).about(subject)));
        };
        add(Symptom::PendingRestart, Subject::Node, self.pending_restart(node));
        add(Symptom::ConfigError, Subject::Node, config_errors(node));
        add(Symptom::NotInForce, Subject::Node, unapplied_edits(node));
        add(Symptom::RuleIgnored, Subject::Node, self.rule_on_standby(node));
        add(
            Symptom::NoStandbySignal,
            Subject::Node,
            self.missing_standby_signal(node),
        );

        let is_primary = self.primary.as_ref() == Some(&node.name) && node.accepts_writes();
        if !is_primary || self.standbys_of(&node.name).next().is_none() || self.primary_may_change() {
            return;
        }

        add(Symptom::NotSynchronous, Subject::Node, self.missing_rule(node));
        add(Symptom::RuleWeakened, Subject::Node, self.weaker_rule(node));
        add(Symptom::RuleIgnored, Subject::Node, weak_commit_level(node));
        add(Symptom::CannotRewind, Subject::Node, missing_hint_logging(node));
        let slots = node.sample.iter().flat_map(|sample| &sample.slots);
        for slot in slots.filter(|slot| slot.failover) {
            add(
                Symptom::SlotNotSynced,
                Subject::Slot(slot),
                self.missing_slot_copy(node, slot),
            );
            add(
                Symptom::SubscriberAhead,
                Subject::Slot(slot),
                self.subscriber_ahead(node, slot),
            );
        }
    }

    fn pending_restart(self, node: &Node) -> Option<Analysis> {
        let settings = &node.setup()?.pending_restart;
        if settings.is_empty() {
            return None;
        }

        let mut text =
            "Its configuration files have changed, but the old values stay in force until it restarts. To raise a \
                        limit such as max_connections, restart the standbys first; to lower one, restart the primary \
                        first."
                .to_owned();
        if self.patroni.is_some() {
            text += " Use `patronictl restart`. Settings that Patroni passes on the command line can only be changed \
                with `patronictl edit-config`.";
        }
        let evidence = settings.iter().map(|setting| format!("still in force: {setting}"));
        Some(explained(CauseName::PendingRestart, text).with_evidence(evidence))
    }

    /// A second primary has a finding of its own.
    fn missing_standby_signal(self, node: &Node) -> Option<Analysis> {
        let is_rival = self.rival_primaries().any(|rival| rival.name == node.name);
        if !node.inspections()?.last.lacks_standby_signal || is_rival {
            return None;
        }

        if node.is_standby() {
            let text =
                "It is still a standby, but its next start would make it a second primary, and a promotion would fail.";
            return Some(Analysis {
                fix: vec![Step::run(
                    &node.name,
                    "keep it a standby",
                    "touch $PGDATA/standby.signal",
                )],
                ..explained(CauseName::StandbySignalRemoved, text)
            });
        }

        let text = "A server only uses primary_conninfo if it starts with standby.signal, so this one is a primary and \
                    replicates nothing. A standby also needs its data from pg_basebackup, and not from its own initdb. If it \
                    is meant to be a primary, remove the setting.";
        // The inspection may be from just before a promotion.
        (node.sample.as_ref()?.timeline == 1).then(|| explained(CauseName::ConninfoIgnored, text))
    }

    fn missing_rule(self, primary: &Node) -> Option<Analysis> {
        if !primary.sync_rule_text()?.is_empty() {
            return None;
        }

        let analysis = match &self.patroni {
            Some(patroni) if patroni.keys.config.is_synchronous() => {
                let has_standby = self
                    .standbys_of(&primary.name)
                    .any(|standby| self.is_seen_streaming(standby));
                let why = if has_standby {
                    "Look for the setting in postgresql.auto.conf, which overrides Patroni, and for nosync tags."
                } else {
                    "No standby is streaming, and in that case commits wait only if synchronous_mode_strict is on."
                };
                explained(
                    CauseName::PatroniNoRule,
                    format!("Patroni's synchronous_mode is on, but commits aren't waiting for any standby. {why}"),
                )
            }
            Some(_) => return None,
            None => explained(
                CauseName::RuleLostAtPromotion,
                format!(
                    "A former primary had '{}', but this one has no rule, so the next failover can lose acknowledged \
                     writes. Settings aren't replicated. Set a rule that names the current standbys, or accept \
                     asynchronous replication with `sync off`.",
                    self.weakened_rule()?.to_setting_value()
                ),
            )
            .with_lab_command(self.command_restoring_rule(primary)),
        };
        Some(analysis.with_evidence(["synchronous_standby_names = ''"]))
    }

    fn rule_on_standby(self, node: &Node) -> Option<Analysis> {
        let primary = self.primary_node()?;
        if !node.is_standby() || !primary.sync_rule_text()?.is_empty() {
            return None;
        }

        let rule = SyncRule::from_setting(node.sync_rule_text()?)?;
        let follower = self
            .standbys_of(&node.name)
            .find(|standby| rule.matches_standby(standby.application_name()))?;
        let text = format!(
            "synchronous_standby_names takes effect only on a primary, so {} stays asynchronous unless {} is promoted. \
             To make it synchronous now, let it stream from {}, and set the rule there.",
            follower.name, node.name, primary.name
        );
        let evidence = format!("synchronous_standby_names = '{}'", rule.to_setting_value());
        Some(explained(CauseName::RuleOnStandby, text).with_evidence([evidence]))
    }

    fn weaker_rule(self, primary: &Node) -> Option<Analysis> {
        let earlier = self.weakened_rule()?;
        let current = self.primary_sync_rule().filter(SyncRule::is_on)?;
        let text = format!(
            "A former primary had '{}', so each commit now has fewer copies. Restore that number once enough standbys \
             are streaming from {}, or accept the weaker rule with `sync {current}`.",
            earlier.to_setting_value(),
            primary.name
        );
        let evidence = format!("synchronous_standby_names = '{}'", current.to_setting_value());
        let analysis = explained(CauseName::RuleWeakenedAtPromotion, text).with_evidence([evidence]);
        Some(analysis.with_lab_command(self.command_restoring_rule(primary)))
    }

    /// None while too few standbys are streaming, because the rule would then block all commits.
    fn command_restoring_rule(self, primary: &Node) -> Option<RuleCommand> {
        let standbys = self.standbys_of(&primary.name);
        let streaming = standbys.filter(|standby| standby.is_responding() && self.is_seen_streaming(standby));
        let rule = carried_rule::with_standbys(self.weakened_rule()?, streaming)?;

        // `sync` acts on the server that the clients write to.
        (self.write_target_name() == Some(&primary.name)).then_some(RuleCommand::Sync(rule))
    }

    fn missing_slot_copy(self, primary: &Node, slot: &SlotRow) -> Option<Analysis> {
        let mut evidence = Vec::new();
        for standby in self.standbys_of(&primary.name) {
            let copy = standby.sample.as_ref()?.slots.iter().find(|row| row.name == slot.name);
            let state = match copy.map(|row| row.copy) {
                Some(Some(true)) => return None,
                Some(Some(false)) => "has only a temporary or invalidated copy",
                Some(None) => "has a slot of that name with synced = false",
                None => "has no slot of that name",
            };
            evidence.push(format!("{} {state}", standby.name));
        }

        let text = "Its subscriber couldn't continue after a failover. To keep a copy, a standby needs sync_replication_slots, \
                    hot_standby_feedback, a primary_slot_name and a dbname in primary_conninfo. A copy stays temporary until the \
                    subscriber has confirmed newer changes.";
        Some(explained(CauseName::FailoverSlotNotReady, text).with_evidence(evidence))
    }

    /// The samples of two servers aren't simultaneous, so only standbys that aren't streaming can be compared.
    fn subscriber_ahead(self, primary: &Node, slot: &SlotRow) -> Option<Analysis> {
        let confirmed = slot.confirmed?;
        let mut evidence = vec![format!("confirmed_flush_lsn = {confirmed}")];
        for standby in self.standbys_of(&primary.name) {
            let received = standby.sample.as_ref()?.wal;
            if !standby.is_responding() || self.is_seen_streaming(standby) || received >= confirmed {
                return None;
            }
            evidence.push(format!("{} has received WAL up to {received}", standby.name));
        }

        let text = "After a failover now, the subscriber would have rows that the new primary never got. With \
                    synchronized_standby_slots, it gets a change only after those standbys have it.";
        Some(explained(CauseName::SubscriberAhead, text).with_evidence(evidence))
    }
}

fn weak_commit_level(primary: &Node) -> Option<Analysis> {
    let settings = &primary.sample.as_ref()?.settings;
    let level = settings.synchronous_commit.as_str();
    if settings.synchronous_standby_names.is_empty() || !["off", "local"].contains(&level) {
        return None;
    }

    let text = "At this level, a commit doesn't wait for any standby, so a failover can lose it. Only sessions that \
                choose a stronger level are protected. Set synchronous_commit to on.";
    Some(explained(CauseName::SynchronousCommitOff, text).with_evidence([format!("synchronous_commit = {level}")]))
}

fn config_errors(node: &Node) -> Option<Analysis> {
    let errors = &node.inspections()?.last.config_errors;
    if errors.is_empty() {
        return None;
    }

    let text = "A reload logs what is wrong, and keeps the old value, or all the old rules of pg_hba.conf. The next start is \
                likely to fail. Correct the line, and reload.";
    Some(explained(CauseName::ConfigError, text).with_evidence(errors))
}

fn unapplied_edits(node: &Node) -> Option<Analysis> {
    let edits = &node.inspections()?.last.unapplied_edits;
    let evidence = edits.iter().map(|edit| &edit.description);
    if edits.iter().any(|edit| edit.reason == UnappliedReason::NotReloaded) {
        let text = "Its files have changed, but a server only reads them when it starts or reloads. Check the edit first, \
                    because a wrong one can block commits or refuse logins. Some settings then still need a restart.";
        return Some(Analysis {
            fix: vec![Step::server(&node.name, ServerAction::Reload)],
            ..explained(CauseName::NotReloaded, text).with_evidence(evidence)
        });
    }

    let text = "Another value takes precedence, so no reload will apply the edit. A later line overrides an earlier one, \
                and postgresql.auto.conf, which ALTER SYSTEM and the lab's commands write, overrides postgresql.conf. Change \
                the line that wins, or remove it with ALTER SYSTEM RESET. Nothing overrides the command line.";
    (!edits.is_empty()).then(|| explained(CauseName::SettingOverridden, text).with_evidence(evidence))
}

fn missing_hint_logging(primary: &Node) -> Option<Analysis> {
    if !primary.setup()?.lacks_hint_logging {
        return None;
    }

    let text = "After a failover it would need a new base backup to become a standby. Set wal_log_hints = on and restart it: \
                doing so after the failover is too late.";
    Some(explained(CauseName::NoWalLogHints, text).with_evidence(["wal_log_hints = off, data_checksums = off"]))
}
