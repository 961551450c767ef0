//! Adapts a diagnosis to Patroni: what that has logged, what it will do, and the next steps that don't fight it.

use crate::cluster::cause_name::CauseName;
use crate::cluster::command::{PatroniCommand, ServiceAction, ShellLine};
use crate::cluster::log::known_errors::{RESTART_SERVER, Remedy, START_SERVER};
use crate::cluster::patroni::{DynamicConfig, SCOPE};
use crate::cluster::replication::sync_rule::SyncRule;
use crate::cluster::symptom::Symptom;
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::findings::{Cause, Finding};
use crate::{Model, Node};

const SHOW_CONFIG: &str = "patronictl show-config | sed 's/password *[:=].*/password …/'";

impl Model<'_> {
    /// Adds Patroni's last messages to a diagnosis, and replaces the commands that would fight Patroni.
    pub(crate) fn adapt_to_patroni(self, finding: &Finding, diagnosis: &mut Diagnosis) {
        let name = &finding.node.name;
        let Some(patroni) = &self.patroni else { return };
        let Some(member) = patroni.member(name) else { return };
        if finding.is_problem() && member.reason().is_some() && member.exit_reason.is_none() {
            let quotes = member.last_messages().iter().map(|line| format!("Patroni: {line}"));
            diagnosis.evidence.extend(quotes);
        }

        let needs_patroni = diagnosis.remedy == Remedy::Rebuild
            || diagnosis.cause == CauseName::PatroniPaused
            || diagnosis.fix.iter().any(|line| line.script == RESTART_SERVER);
        replace_fixes(finding, &patroni.keys.config, diagnosis);
        if member.status.is_none() && needs_patroni {
            diagnosis.fix.clear();
        }

        if let Some(lease) = patroni.expiring_lease()
            && lease.holder == *name
        {
            diagnosis.explanation +=
                " It still holds the leader key: no standby will be promoted until that lease expires.";
        }
        if finding.symptom == Symptom::CommitsWait && self.has_foreign_rule(finding.node) {
            diagnosis.explanation += " Patroni didn't choose that rule. The fix removes it from postgresql.auto.conf; \
                                      if the rule persists, look for it in `patronictl show-config`.";
            let reset = r#"psql -c "ALTER SYSTEM RESET synchronous_standby_names" -c "SELECT pg_reload_conf()""#;
            diagnosis.fix = vec![ShellLine::new(name, reset)];
        }

        if finding.symptom == Symptom::Down && self.seems_hung(finding.node, member) {
            diagnosis.explanation += " Patroni should start it, but its REST API isn't responding, so it may be hung. \
                                      Kill Patroni, and then start the node.";
            diagnosis.lab_command = Some(PatroniCommand::Patroni(ServiceAction::Kill, name.clone()).into());
        }

        if let Some(warning) = self.warn_of_rewind_on_return(finding, &patroni.keys.config) {
            diagnosis.explanation.insert_str(0, &warning);
        }

        let is_repaired_by_patroni = matches!(
            finding.symptom,
            Symptom::Down | Symptom::Diverged | Symptom::SecondPrimary
        );
        if !is_repaired_by_patroni || member.status.is_none() {
            return;
        }
        if patroni.keys.config.is_paused {
            diagnosis.explanation += " The cluster is paused, so Patroni won't repair that.";
            *diagnosis = std::mem::take(diagnosis).fixed_by(self, PatroniCommand::Resume);
            if diagnosis.remedy == Remedy::Rebuild {
                diagnosis
                    .fix
                    .insert(0, ShellLine::new(name, save_command(finding.node)));
            }
        } else if finding.symptom == Symptom::Down && finding.cause != Cause::Patroni {
            diagnosis.explanation += " Patroni is running there and is trying to start it again.";
        }
    }

    /// What is lost when a former leader, or a standby that is ahead of the leader's fork, is back in the cluster.
    fn warn_of_rewind_on_return(self, finding: &Finding, config: &DynamicConfig) -> Option<String> {
        let node = finding.node;
        let leader = self.primary_node().filter(|leader| leader.name != node.name)?;
        let is_away = matches!(finding.symptom, Symptom::Down | Symptom::Frozen | Symptom::NoPatroni)
            || matches!(finding.cause, Cause::LinkFault | Cause::EtcdFault);
        let may_be_ahead = node.is_primary() || !self.can_follow(node, leader);
        if !is_away || !may_be_ahead || config.uses_pg_rewind == Some(false) {
            return None;
        }

        let name = &node.name;
        Some(format!(
            "Once it is back, Patroni will rewind {name}, which discards any rows that only {name} has. To keep them, first \
             run `{}` in its shell. ",
            save_command(node)
        ))
    }

    /// Whether a node's rule names something that Patroni never would.
    fn has_foreign_rule(self, node: &Node) -> bool {
        let rule = node.sync_rule_text().and_then(SyncRule::from_setting);
        let is_member = |name: &String| name == "*" || self.node_names().any(|node| node.as_str() == name);
        rule.is_some_and(|rule| !rule.names().iter().all(is_member))
    }
}

/// Replaces the commands that would fight Patroni.
fn replace_fixes(finding: &Finding, config: &DynamicConfig, diagnosis: &mut Diagnosis) {
    let name = &finding.node.name;
    if matches!(
        diagnosis.cause,
        CauseName::PasswordChanged | CauseName::WrongPassword | CauseName::NoPassword
    ) {
        diagnosis.explanation = format!(
            "The leader doesn't accept {name}'s replication password. Patroni overwrites the password file with \
             postgresql.authentication.replication from ~/patroni.yml, so correct it there, and reload Patroni."
        );
        diagnosis.fix.clear();
        diagnosis.inspect = vec![ShellLine::new(name, "grep -no 'replication:' ~/patroni.yml")];
        return;
    }

    match diagnosis.remedy {
        // Without a fix, there is no node to copy.
        Remedy::Rebuild if diagnosis.fix.is_empty() => {}
        Remedy::Rebuild => replace_rebuild(finding, config, diagnosis),
        Remedy::Repoint => diagnosis.fix.clear(),
        Remedy::ChangeSetting => {
            diagnosis.explanation += " Change the setting where it is defined. `patronictl edit-config -p NAME=` \
                                      removes a setting from Patroni's configuration.";
            diagnosis.fix.clear();
            let places = [SHOW_CONFIG, "sed /conninfo/d $PGDATA/postgresql.auto.conf"];
            diagnosis.inspect = places.map(|script| ShellLine::new(name, script)).into();
        }
        Remedy::ChangeHba if config.has_pg_hba => {
            diagnosis.explanation += " Patroni overwrites that file with `postgresql.pg_hba` from its configuration, so \
                                      change the lines there, with `patronictl edit-config`.";
            diagnosis.fix.clear();
            diagnosis.inspect = vec![ShellLine::new(name, SHOW_CONFIG)];
        }
        Remedy::ChangeHba | Remedy::Inspect | Remedy::Other => {}
    }

    diagnosis.fix.retain(|line| line.script != START_SERVER);
    for line in diagnosis.fix.iter_mut().filter(|line| line.script == RESTART_SERVER) {
        line.script = format!("patronictl restart {SCOPE} {} --force", line.node);
    }
}

/// `reinit` deletes the data directory, so its rows are saved first.
fn replace_rebuild(finding: &Finding, config: &DynamicConfig, diagnosis: &mut Diagnosis) {
    let name = &finding.node.name;
    if matches!(finding.symptom, Symptom::Diverged | Symptom::SecondPrimary) {
        diagnosis.explanation += match config.uses_pg_rewind {
            Some(false) => " Patroni won't rewind it, because use_pg_rewind is off.",
            Some(true) | None => {
                " With use_pg_rewind, Patroni tries to rewind it automatically, without keeping a copy."
            }
        };
    }

    if diagnosis.cause == CauseName::WalRemoved {
        diagnosis.explanation +=
            " Patroni drops the slot of a member that has been away for longer than member_slots_ttl.";
    }

    let save = save_command(finding.node);
    let reinit = format!("{save} && patronictl reinit {SCOPE} {name} --force --wait");
    diagnosis.fix = vec![ShellLine::new(name, reinit)];
}

fn save_command(node: &Node) -> &'static str {
    if node.is_responding() {
        "pg_dumpall -f $(mktemp ~/old.XXXXXX)"
    } else {
        "cp -R $PGDATA $(mktemp -d ~/old.XXXXXX)"
    }
}
