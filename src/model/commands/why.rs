//! `why`: the state of nodes, with the evidence, the explanation and the next step for each finding.

use crate::cluster::command::{CommandOrigin, WhyCommand};
use crate::cluster::journal::{EntryKind, JournalEntry, Tone};
use crate::cluster::symptom::Level;
use crate::commands::checks::require_node;
use crate::commands::handler::{CommandHandler, Started, ValidationResult};
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::status::NodeStatus;
use crate::{Model, ModelMut, Node};

impl WhyCommand {
    /// The nodes that it asks about: the one that it names, else all of the group.
    pub fn statuses(&self, model: Model) -> Vec<NodeStatus> {
        let nodes = model.group.nodes.iter();
        let asked = nodes.filter(|node| self.is_about(node));
        asked.map(|node| model.status_of(node)).collect()
    }

    /// The findings that it asks about. Problems come first, and of those the ones that the lab can repair.
    pub fn diagnoses(&self, model: Model) -> Vec<(Level, Diagnosis)> {
        let mut findings = model.findings_by_urgency();
        findings.retain(|finding| self.is_about(finding.node));

        let in_words = findings
            .iter()
            .map(|finding| (finding.symptom.level(), model.diagnose(finding)));
        let mut all: Vec<(Level, Diagnosis)> = in_words.collect();
        all.sort_by_key(|(level, found)| (*level == Level::Warning, found.lab_commands().next().is_none()));
        all
    }

    fn is_about(&self, node: &Node) -> bool {
        *self == Self::Cluster || *self == Self::Node(node.name.clone())
    }
}

impl CommandHandler for WhyCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        if let Self::Node(node) = self {
            require_node(model, node)?;
        }
        Ok(())
    }

    fn start(&self, model: &mut ModelMut, origin: CommandOrigin) -> Result<Started, String> {
        model.add_entry(
            JournalEntry::new(EntryKind::Command(self.clone().into()), Tone::Plain, self.to_string()).by(origin.into()),
        );
        let is_from_learner = matches!(origin, CommandOrigin::User | CommandOrigin::External(_));
        if is_from_learner {
            model.shared.record_why();
        }

        let statuses = self.statuses(model.view());
        let problems = statuses.iter().flat_map(|status| &status.problems);
        let warnings = statuses.iter().flat_map(|status| &status.warnings);
        let mut texts: Vec<String> = problems.map(Diagnosis::describe).collect();
        texts.extend(warnings.map(|warning| format!("warning: {}", warning.describe())));
        let stale = statuses
            .iter()
            .filter(|status| status.healthy && status.has_stale_reads);
        texts.extend(stale.map(NodeStatus::describe_health));
        if texts.is_empty() {
            texts.push(match &statuses[..] {
                [only] => only.describe_health(),
                _ => "all nodes are healthy".to_owned(),
            });
        }

        for text in texts {
            model.log(EntryKind::CommandDone(self.clone().into()), Tone::Plain, text);
        }
        Ok(Started::Reported)
    }
}
