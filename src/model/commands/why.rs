//! `why`: the state of nodes, with the evidence, the explanation and the next step for each problem.

use crate::causes::diagnosis::{Diagnosis, NodeStatus};
use crate::commands::checks::require_node;
use crate::commands::facts::{CommandFacts, CommandScope};
use crate::commands::handler::{CommandHandler, Started, ValidationResult};
use crate::commands::syntax::spellings;
use crate::commands::{Command, CommandOrigin};
use crate::lab::journal::{Actor, Tone};
use crate::{Model, ModelMut, NodeName};

/// Asks why something is broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WhyCommand {
    Cluster,
    Node(NodeName),
}

spellings! {
    WhyCommand;
    "why" "[NODE]" "what is broken, the evidence, and the commands that fix it; during a task it counts as a hint":
        [] => Cluster;
        [node] => Node(node);
}

impl WhyCommand {
    pub(super) fn facts(&self) -> CommandFacts {
        let facts = match self {
            Self::Cluster => CommandFacts {
                scope: CommandScope::EachGroup,
                ..CommandFacts::default()
            },
            Self::Node(node) => CommandFacts::naming_nodes(&[node]),
        };
        CommandFacts {
            read_only: true,
            ..facts
        }
    }

    /// The nodes that it asks about: the one that it names, else all of the group.
    pub fn statuses(&self, model: Model) -> Vec<NodeStatus> {
        let nodes = model.group.nodes.iter();
        let asked = nodes.filter(|node| *self == Self::Cluster || *self == Self::Node(node.name.clone()));
        asked.map(|node| model.status_of(node)).collect()
    }
}

impl Command {
    /// What it asks, if it is `why`.
    pub fn asks_why(&self) -> Option<&WhyCommand> {
        if let Self::Why(asked) = self.split_group().1 {
            Some(asked)
        } else {
            None
        }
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
        model.log(origin.into(), Tone::Plain, self.to_string());
        let is_from_learner = matches!(origin, CommandOrigin::User | CommandOrigin::External(_));
        if is_from_learner && let Some(lesson) = model.shared.lesson_mut() {
            lesson.record_why();
        }

        let statuses = self.statuses(model.view());
        let problems = statuses.iter().flat_map(|status| &status.problems);
        let mut texts: Vec<String> = problems.map(Diagnosis::describe).collect();
        if texts.is_empty() {
            texts.push(match &statuses[..] {
                [only] => only.describe_health(),
                _ => "all nodes are healthy".to_owned(),
            });
        }

        for text in texts {
            model.log(Actor::Lab, Tone::Plain, text);
        }
        Ok(Started::Reported)
    }
}
