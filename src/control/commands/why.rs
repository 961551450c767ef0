//! `why`: the state of nodes, with the evidence, the explanation and the next step for each finding.

use replab_cluster::command::{CommandOrigin, WhyCommand};
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::symptom::Level;
use replab_cluster::{Model, ModelMut, Node};
use replab_data::tone::Tone;

use crate::Diagnoser;
use crate::commands::checks::require_node;
use crate::commands::handler::{CommandHandler, Started, ValidationResult};
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::status::NodeStatus;

/// The nodes that it asks about: the one that it names, else all of the group.
pub fn statuses(asked: &WhyCommand, model: Model) -> Vec<NodeStatus> {
    let nodes = model.group.nodes.iter();
    let asked = nodes.filter(|node| is_about(asked, node));
    asked.map(|node| Diagnoser(model).status_of(node)).collect()
}

/// The findings that it asks about. Problems come first, and of those the ones that the lab can repair.
pub fn diagnoses(asked: &WhyCommand, model: Model) -> Vec<(Level, Diagnosis)> {
    let mut findings = Diagnoser(model).findings_by_urgency();
    findings.retain(|finding| is_about(asked, finding.node));

    let in_words = findings
        .iter()
        .map(|finding| (finding.symptom.level(), Diagnoser(model).diagnose(finding)));
    let mut all: Vec<(Level, Diagnosis)> = in_words.collect();
    all.sort_by_key(|(level, found)| (*level == Level::Warning, found.lab_commands().next().is_none()));
    all
}

fn is_about(asked: &WhyCommand, node: &Node) -> bool {
    *asked == WhyCommand::Cluster || *asked == WhyCommand::Node(node.name.clone())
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
            model.shared.lesson.record_why();
        }

        let statuses = statuses(self, model.view());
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
