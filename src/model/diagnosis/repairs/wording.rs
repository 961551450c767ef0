//! Puts the repairs into words: in a diagnosis, in a dialog's warning, and wherever a rejoin is suggested.

use super::rule::Reason;
use super::saving::{Discard, is_saved, node_saved_by};
use super::{Repair, Repairs};
use crate::cluster::command::{Command, PowerAction, ShellLine};
use crate::cluster::log::known_errors::standby_fixes::STOP_SERVER;
use crate::cluster::log::known_errors::{Remedy, START_SERVER};
use crate::cluster::symptom::Symptom;
use crate::diagnosis::explanation::{Diagnosis, rejoin};
use crate::diagnosis::findings::{Finding, Subject};
use crate::{Model, Node, NodeName};

impl<'a> Model<'a> {
    /// What only `name` has, as the object of "discards". A task may hide the count.
    fn describe_discard(self, discard: &Discard, name: &NodeName) -> String {
        match discard {
            Discard::Counted(count) if !self.shared.disclosure().hides_causes => {
                format!("what only {name} has: {}", count.describe())
            }
            Discard::Counted(_) | Discard::Uncounted => format!("whatever only {name} has"),
        }
    }

    /// The node whose `why` shows how to save this one's rows.
    fn node_to_ask(self, name: &'a NodeName) -> &'a NodeName {
        let primary = self.group.primary.as_ref();
        let is_after_restore = self.server_ahead_of_restored_primary().is_some();
        match self.repairs() {
            Some(repairs) if repairs.goes_back_first() || primary == Some(name) => &repairs.presenting_node().name,
            _ if is_after_restore => primary.unwrap_or(name),
            _ => name,
        }
    }

    /// What replacing a node's data discards, and where to see how to save it. `action` is the sentence's subject. None
    /// if it discards nothing.
    pub(crate) fn warn_of_discard(self, action: &str, name: &'a NodeName) -> Option<String> {
        let discard = self.describe_discard(&self.discard_of_rejoin(name)?, name);
        let saving = if self.node(name).is_some_and(is_saved) {
            "Those rows have been saved in a dump in its home directory.".to_owned()
        } else {
            format!("`why {}` shows how to save that first.", self.node_to_ask(name))
        };
        Some(format!("{action} discards {discard}. {saving}"))
    }

    /// Suggests a rejoin, as the end of a sentence. `effect` says what it achieves, as in "fixes it".
    pub(crate) fn suggest_rejoin(self, name: &'a NodeName, effect: &str) -> String {
        let Some(discard) = self.discard_of_rejoin(name) else {
            return format!("`rejoin {name}` {effect}");
        };

        let asked = self.node_to_ask(name);
        if self
            .repairs()
            .is_some_and(|repairs| repairs.list[0].keeps.name == *name)
        {
            return format!("`why {asked}` shows the repairs, and what each discards");
        }
        let discard = self.describe_discard(&discard, name);
        format!("`rejoin {name}` {effect}, but discards {discard}. `why {asked}` shows how to save that first")
    }

    /// What a failover would leave behind: on a primary that is accepting writes, or else on the server that has the
    /// user's rows.
    pub(crate) fn warn_of_failover_from(self, primary: &Node) -> String {
        if let Some(holder) = self.holder_of_users_rows()
            && !primary.accepts_writes()
        {
            let name = &holder.name;
            return format!(
                "{name} has rows of yours that {} lacks, and a failover may promote a standby without them. `why {}` shows \
                 the repairs, and what each discards.",
                primary.name,
                self.node_to_ask(name)
            );
        }

        let name = &primary.name;
        let repairs = self.repairs();
        let going_back = repairs
            .iter()
            .flat_map(|repairs| &repairs.list)
            .find(|repair| repair.rebuilds.name == *name);
        let left = match going_back.and_then(|repair| repair.discards.as_ref()) {
            Some(discard) => self.describe_discard(discard, name),
            None => "any commits that haven't reached that standby".to_owned(),
        };
        let undone = if self.server_ahead_of_restored_primary().is_some() {
            " It undoes the restore."
        } else {
            ""
        };
        format!(
            "{name} is accepting writes. A failover kills it, and promotes a standby.{undone} The new primary won't have {left}."
        )
    }

    /// Makes a fix save what it discards, and say so. Adds the other repair if there are two.
    pub(in crate::diagnosis) fn apply_repairs(self, finding: &Finding<'a>, diagnosis: &mut Diagnosis) {
        if let Some(primary) = self.source_to_rebuild_from(finding, diagnosis) {
            let node = finding.node;
            diagnosis.explanation += &format!(
                " {} also has commits that {} lacks, so it must be rebuilt.",
                node.name, primary.name
            );
            diagnosis.fix = self.rebuild_lines(node, primary);
            diagnosis.lab_command = self.valid_command_towards(rejoin(&node.name).into());
            diagnosis.remedy = Remedy::Rebuild;
        }

        let rebuilt = self.node_rebuilt_by(finding, diagnosis);
        let discard = rebuilt.and_then(|node| self.discard_of_rejoin(&node.name));
        if let Some(node) = rebuilt
            && discard.is_some()
            && diagnosis.remedy == Remedy::Rebuild
            && self.patroni.is_none()
        {
            self.save_first(node, &mut diagnosis.fix);
        }

        match (self.repairs(), rebuilt) {
            (Some(repairs), _) if self.presents(&repairs, finding) => self.present(&repairs, diagnosis),
            (Some(repairs), _) if repairs.goes_back_first() && takes_primarys_side(&repairs, finding, diagnosis) => {
                defer_to(&repairs, diagnosis);
            }
            (_, Some(node)) => {
                let name = &node.name;
                diagnosis.explanation += &match discard {
                    Some(discard) => format!(" The fix discards {}.", self.describe_discard(&discard, name)),
                    None if node.has_sampled_data() => format!(" {name} has no commit that the primary lacks."),
                    None => return,
                };
                diagnosis.explanation += &self.describe_saving(node, diagnosis);
            }
            (_, None) => {}
        }
    }

    /// The node whose data a diagnosis replaces, by hand or in the lab.
    fn node_rebuilt_by(self, finding: &Finding<'a>, diagnosis: &Diagnosis) -> Option<&'a Node> {
        if diagnosis.remedy == Remedy::Rebuild && !diagnosis.fix.is_empty() {
            // The fix for a primary that has gone back rebuilds the server that is ahead of it.
            return Some(match finding.peer {
                Some(ahead) if finding.symptom == Symptom::WentBack => self.group.node(ahead).unwrap_or(finding.node),
                _ => finding.node,
            });
        }

        let command = diagnosis.lab_command.as_ref()?;
        self.group
            .node(&node_rejoined_by(command).or_else(|| node_saved_by(command))?)
    }

    /// Which of a diagnosis's steps save the node's rows, and what else a rebuild loses.
    fn describe_saving(self, node: &Node, diagnosis: &Diagnosis) -> String {
        let name = &node.name;
        let mut text = String::new();
        let dumps = |line: &ShellLine| line.node == *name && line.script.contains("pg_dumpall");
        if diagnosis.fix.iter().any(dumps) {
            text += &format!(" The shell commands first save all of {name}'s rows in ~/dump.*, as SQL.");
        }

        match &diagnosis.lab_command {
            Some(command) if node_saved_by(command).is_some() => {
                text += &format!(" The lab command only makes the dump, and `rejoin {name}` comes after it.");
            }
            _ if is_saved(node) => text += " The lab command has made the dump.",
            _ if self.has_saving_failed(node) => text += " The lab command's dump has failed, so nothing is saved yet.",
            Some(command) if node_rejoined_by(command).is_some() && self.discard_of_rejoin(name).is_some() => {
                text += " `rejoin` saves nothing, and keeps only the settings in postgresql.auto.conf.";
            }
            _ => {}
        }

        if node.is_primary() && !self.archive.is_unused() && diagnosis.remedy == Remedy::Rebuild {
            text += " A rebuilt primary also loses any WAL that it hasn't archived, so first copy the segments that have a \
                .ready file in pg_wal/archive_status to the archive.";
        }
        text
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

    /// Offers both repairs. So far, `diagnosis` has the one that keeps the primary.
    fn present(self, repairs: &Repairs, diagnosis: &mut Diagnosis) {
        let (primary, challenger) = (repairs.sides.primary, repairs.sides.challenger);
        if primary.is_down() && challenger.accepts_writes() && diagnosis.lab_command.is_none() {
            diagnosis.fix = vec![
                ShellLine::new(&challenger.name, STOP_SERVER),
                ShellLine::new(&primary.name, START_SERVER),
            ];
            diagnosis.lab_command = self.valid_command_towards(PowerAction::Stop.command_for(challenger.name.clone()));
        }

        let mut other = self.repair_going_back(repairs.sides);
        if repairs.goes_back_first() {
            std::mem::swap(&mut diagnosis.fix, &mut other.fix);
            std::mem::swap(&mut diagnosis.lab_command, &mut other.lab_command);
            other.keeps = primary.name.clone();
            diagnosis.lab_alternative = None;
            diagnosis.remedy = Remedy::Other;
        }

        let [first, second] = &repairs.list;
        diagnosis.explanation += &format!(
            " The fix keeps {}, {}, and discards {}.{} Keeping {} instead would discard {}.",
            first.keeps.name,
            self.describe_reason(repairs),
            self.describe_cost(first),
            self.describe_saving(first.rebuilds, diagnosis),
            second.keeps.name,
            self.describe_cost(second)
        );
        if repairs.goes_back_first() {
            diagnosis.explanation += " The fix takes several steps, so ask again after each.";
        }
        diagnosis.other_repair = Some(other);
    }

    fn describe_cost(self, repair: &Repair) -> String {
        match &repair.discards {
            Some(discard) => self.describe_discard(discard, &repair.rebuilds.name),
            None => "no committed transaction".to_owned(),
        }
    }

    fn describe_reason(self, repairs: &Repairs) -> &'static str {
        match repairs.reason {
            Reason::HasClients => "because the clients are using it",
            Reason::LosesNothing => "because it was still working when the other server was promoted",
            Reason::Larger => "because neither is serving the clients, and it has at least as many rows of its own",
            Reason::OnlyChoice if repairs.goes_back_first() => "because the primary's own data is gone",
            Reason::OnlyChoice if self.group_name.is_some() => "because the subscriptions have moved there",
            Reason::OnlyChoice => "because going back has just failed",
        }
    }
}

fn node_rejoined_by(command: &Command) -> Option<NodeName> {
    let facts = command.facts();
    if facts.is_rejoin() {
        facts.names.first().cloned()
    } else {
        None
    }
}

/// Whether a finding's advice assumes that the primary is kept.
fn takes_primarys_side(repairs: &Repairs, finding: &Finding, diagnosis: &Diagnosis) -> bool {
    let is_party = repairs.list.iter().any(|repair| repair.keeps.name == finding.node.name);
    let is_out = matches!(
        finding.symptom,
        Symptom::Down | Symptom::Frozen | Symptom::SecondPrimary
    );
    let moves_node = diagnosis.lab_commands().any(|command| {
        let facts = command.facts();
        facts.is_rejoin() || facts.repoints || node_saved_by(command).is_some()
    });
    (is_party && is_out) || moves_node || matches!(diagnosis.remedy, Remedy::Rebuild | Remedy::Repoint)
}

fn defer_to(repairs: &Repairs, diagnosis: &mut Diagnosis) {
    let [primary, challenger] = [repairs.sides.primary, repairs.sides.challenger].map(|node| &node.name);
    *diagnosis = Diagnosis {
        explanation: format!(
            "{challenger} and {primary} have different histories, so first decide which of them to keep. `why {}` shows \
             both repairs.",
            repairs.presenting_node().name
        ),
        fix: Vec::new(),
        lab_command: None,
        lab_alternative: None,
        remedy: Remedy::Inspect,
        ..std::mem::take(diagnosis)
    };
}
