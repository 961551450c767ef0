//! The command `why`.

use replab_data::NodeName;

use crate::command::Command;
use crate::command::facts::{CommandFacts, CommandScope};
use crate::command::syntax::spellings;

/// Asks why something is broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WhyCommand {
    Cluster,
    Node(NodeName),
}

spellings! {
    WhyCommand;
    "why" "[NODE]" "show what is broken, the evidence, and the commands that fix it; during a task it counts as a hint":
        [] => Cluster;
        [node] => Node(node);
}

impl WhyCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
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
