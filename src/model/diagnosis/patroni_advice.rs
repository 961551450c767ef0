//! Adapts a diagnosis to Patroni: what that has logged, what it will do, and the next steps that don't fight it.

use crate::cluster::command::{PatroniCommand, ShellLine};
use crate::cluster::patroni::SCOPE;
use crate::cluster::replication::sync_rule::SyncRule;
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::problems::{Problem, ProblemState};
use crate::{Model, Node, NodeName};

impl Model<'_> {
    /// Adds Patroni's last messages to a diagnosis, and replaces the commands that would fight Patroni.
    pub(crate) fn adapt_to_patroni(self, problem: &Problem, diagnosis: &mut Diagnosis) {
        let name = &problem.node.name;
        let Some(patroni) = &self.patroni else { return };
        let Some(member) = patroni.member(name) else { return };
        if member.reason().is_some() && member.exit_reason.is_none() {
            let quotes = member.last_messages().iter().map(|line| format!("Patroni: {line}"));
            diagnosis.evidence.extend(quotes);
        }

        replace_fixes(name, diagnosis);
        if member.status.is_none() {
            diagnosis.fix.retain(|line| !line.script.starts_with("patronictl"));
        }

        if let Some(lease) = patroni.expiring_lease()
            && lease.holder == *name
        {
            diagnosis.explanation += " It still holds the leader key: no standby is promoted before that lease ends.";
        }
        if problem.state == ProblemState::CommitsWait && self.has_foreign_rule(problem.node) {
            diagnosis.explanation += " That rule isn't Patroni's choice. The fix removes it from postgresql.auto.conf; \
                                      if it stays, look for it in `patronictl show-config`.";
            let reset = r#"psql -c "ALTER SYSTEM RESET synchronous_standby_names" -c "SELECT pg_reload_conf()""#;
            diagnosis.fix = vec![ShellLine::new(name, reset)];
        }

        let is_repaired_by_patroni = matches!(
            problem.state,
            ProblemState::Down | ProblemState::Diverged | ProblemState::SecondPrimary
        );
        if !is_repaired_by_patroni || member.status.is_none() {
            return;
        }
        if patroni.keys.config.is_paused {
            diagnosis.explanation += " The cluster is paused, so Patroni doesn't repair that.";
            *diagnosis = std::mem::take(diagnosis).fixed_by(self, PatroniCommand::Resume);
        } else if problem.state == ProblemState::Down {
            diagnosis.explanation += " Patroni runs there, and starts it again.";
        }
    }

    /// Whether a node's rule names something that Patroni never would.
    fn has_foreign_rule(self, node: &Node) -> bool {
        let rule = node.sync_rule_text().and_then(SyncRule::from_setting);
        let is_member = |name: &String| name == "*" || self.node_names().any(|node| node.as_str() == name);
        rule.is_some_and(|rule| !rule.names().iter().all(is_member))
    }
}

/// Replaces the commands that would fight Patroni.
fn replace_fixes(name: &NodeName, diagnosis: &mut Diagnosis) {
    let has_fix_with = |part: &str| diagnosis.fix.iter().any(|line| line.script.contains(part));
    if has_fix_with("pg_basebackup") || has_fix_with("pg_rewind") {
        diagnosis.explanation += " Patroni rewinds it if it can. If it stays as it is, reinitialize it.";
        let reinit = format!("patronictl reinit {SCOPE} {name} --force --wait");
        diagnosis.fix = vec![ShellLine::new(name, reinit)];
    } else if has_fix_with("primary_conninfo") || has_fix_with("primary_slot_name") {
        diagnosis.fix.clear();
    } else if has_fix_with("postgresql.auto.conf") || has_fix_with("ALTER SYSTEM SET") {
        diagnosis.explanation += " Change a setting where it is set. `patronictl edit-config -p NAME=` removes one \
                                  from Patroni's configuration.";
        diagnosis.fix.clear();
        let places = ["patronictl show-config", "cat $PGDATA/postgresql.auto.conf"];
        diagnosis.inspect = places.map(|script| ShellLine::new(name, script)).into();
    }

    diagnosis.fix.retain(|line| line.script != "pg_ctl start");
    for line in diagnosis.fix.iter_mut().filter(|line| line.script == "pg_ctl restart") {
        line.script = format!("patronictl restart {SCOPE} {} --force", line.node);
    }
}
