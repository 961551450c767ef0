//! Adapts a repair to Patroni: what that has logged, what it will do, and the next steps that don't fight it.

use replab_cluster::Node;
use replab_cluster::command::{PatroniCommand, ShellLine};
use replab_cluster::symptom::Symptom;
use replab_data::action::ServiceAction;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::Remedy;
use replab_data::log::known_errors::steps::{Action, ServerAction};
use replab_data::patroni::DynamicConfig;
use replab_data::sync_rule::SyncRule;

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, Finding};
use crate::diagnosis::plan::{Note, PatroniNote, Plan, PlannedCommand, Step};

const SHOW_CONFIG: &str = "patronictl show-config | sed 's/password *[:=].*/password …/'";
const RESET_RULE: &str = r#"psql -c "ALTER SYSTEM RESET synchronous_standby_names" -c "SELECT pg_reload_conf()""#;

impl Diagnoser<'_> {
    /// Patroni's last messages, as evidence for a problem.
    pub(super) fn messages_of_patroni(self, finding: &Finding) -> Vec<String> {
        let patroni = self.patroni.as_ref();
        match patroni.and_then(|patroni| patroni.member(&finding.node.name)) {
            Some(member) if finding.is_problem() && member.reason().is_some() && member.exit_reason.is_none() => member
                .last_messages()
                .iter()
                .map(|line| format!("Patroni: {line}"))
                .collect(),
            _ => Vec::new(),
        }
    }

    /// None if the usual analysis is right.
    pub(super) fn analysis_under_patroni(self, finding: &Finding, usual: &Analysis) -> Option<Analysis> {
        let name = &finding.node.name;
        self.patroni.as_ref()?.member(name)?;
        let is_about_password = matches!(
            usual.cause,
            CauseName::PasswordChanged | CauseName::WrongPassword | CauseName::NoPassword
        );
        let text = format!(
            "The leader doesn't accept {name}'s replication password. Patroni overwrites the password file with \
             postgresql.authentication.replication from ~/patroni.yml, so correct it there, and reload Patroni."
        );
        is_about_password.then(|| Analysis {
            inspect: vec![ShellLine::new(name, "grep -no 'replication:' ~/patroni.yml")],
            ..explained(usual.cause, text)
        })
    }

    /// Replaces the steps that would fight Patroni, and notes what it will do by itself.
    pub(super) fn leave_to_patroni(self, finding: &Finding, cause: CauseName, plan: &mut Plan) {
        let node = finding.node;
        let name = &node.name;
        let Some(patroni) = &self.patroni else { return };
        let Some(member) = patroni.member(name) else { return };
        let config = &patroni.keys.config;

        let restarts = plan.steps.iter().any(|step| step.is(ServerAction::Restart));
        let needs_patroni = plan.remedy == Remedy::Rebuild || cause == CauseName::PatroniPaused || restarts;
        let mut notes = replace_steps(finding, cause, config, plan);
        if member.status.is_none() && needs_patroni {
            plan.steps.clear();
        }

        if patroni.expiring_lease().is_some_and(|lease| lease.holder == *name) {
            notes.push(PatroniNote::StillHoldsLease);
        }
        if finding.symptom == Symptom::CommitsWait && self.has_foreign_rule(node) {
            notes.push(PatroniNote::ForeignRule);
            plan.steps = vec![Step::run(name, "leave the rule to Patroni", RESET_RULE)];
        }
        if finding.symptom == Symptom::Down && self.seems_hung(node, member) {
            notes.push(PatroniNote::MayBeHung);
            plan.command = Some(PlannedCommand::new(PatroniCommand::Patroni(
                ServiceAction::Kill,
                name.clone(),
            )));
        }
        if self.is_rewound_on_return(finding, config) {
            notes.push(PatroniNote::RewindsOnReturn);
        }

        let is_its_job = matches!(
            finding.symptom,
            Symptom::Down | Symptom::Diverged | Symptom::SecondPrimary
        ) && member.status.is_some();
        if is_its_job && config.is_paused {
            notes.push(PatroniNote::IsPaused);
            let resume = PatroniCommand::Resume.into();
            plan.steps = Step::all_for(&resume, self);
            plan.command = Some(PlannedCommand::new(resume));
        } else if is_its_job && finding.symptom == Symptom::Down && finding.cause != Cause::Patroni {
            notes.push(PatroniNote::IsStartingIt);
        }
        plan.notes.extend(notes.into_iter().map(Note::Patroni));
    }

    /// Whether this is a former leader, or a standby that is ahead of the leader's fork, and it is away.
    fn is_rewound_on_return(self, finding: &Finding, config: &DynamicConfig) -> bool {
        let node = finding.node;
        let Some(leader) = self.primary_node().filter(|leader| leader.name != node.name) else {
            return false;
        };
        let is_away = matches!(finding.symptom, Symptom::Down | Symptom::Frozen | Symptom::NoPatroni)
            || matches!(finding.cause, Cause::LinkFault | Cause::EtcdFault);
        let may_be_ahead = node.is_primary() || !self.can_follow(node, leader);
        is_away && may_be_ahead && config.uses_pg_rewind != Some(false)
    }

    /// Whether a node's rule names something that Patroni never would.
    fn has_foreign_rule(self, node: &Node) -> bool {
        let rule = node.sync_rule_text().and_then(SyncRule::from_setting);
        let is_member = |name: &String| name == "*" || self.node_names().any(|node| node.as_str() == name);
        rule.is_some_and(|rule| !rule.names().iter().all(is_member))
    }
}

/// Returns the notes that say why.
fn replace_steps(finding: &Finding, cause: CauseName, config: &DynamicConfig, plan: &mut Plan) -> Vec<PatroniNote> {
    let name = &finding.node.name;
    let mut notes = Vec::new();
    match plan.remedy {
        // Without any steps, there is no node to copy.
        Remedy::Rebuild if plan.steps.is_empty() => {}
        Remedy::Rebuild => {
            if matches!(finding.symptom, Symptom::Diverged | Symptom::SecondPrimary) {
                let is_on = config.uses_pg_rewind != Some(false);
                notes.push(PatroniNote::Rewinds { is_on });
            }
            if cause == CauseName::WalRemoved {
                notes.push(PatroniNote::DropsOldSlots);
            }
            plan.steps = vec![Step::server(name, ServerAction::ReinitThroughPatroni)];
        }
        Remedy::Repoint => plan.steps.clear(),
        Remedy::ChangeSetting => {
            notes.push(PatroniNote::ChangeSettingThere);
            plan.steps.clear();
            let places = [SHOW_CONFIG, "sed /conninfo/d $PGDATA/postgresql.auto.conf"];
            plan.inspect = Some(places.map(|script| ShellLine::new(name, script)).into());
        }
        Remedy::ChangeHba if config.has_pg_hba => {
            notes.push(PatroniNote::OverwritesHba);
            plan.steps.clear();
            plan.inspect = Some(vec![ShellLine::new(name, SHOW_CONFIG)]);
        }
        Remedy::ChangeHba | Remedy::Inspect | Remedy::Other => {}
    }

    plan.steps.retain(|step| !step.is(ServerAction::Start));
    for step in plan.steps.iter_mut().filter(|step| step.is(ServerAction::Restart)) {
        step.action = Action::Server(ServerAction::RestartThroughPatroni);
    }
    notes
}
