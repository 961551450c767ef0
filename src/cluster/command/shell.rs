//! The command `shell`.

use replab_data::NodeName;

use crate::command::Command;
use crate::command::facts::{CommandFacts, NodeScope};
use crate::command::syntax::spellings;

/// A command for a node's shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShellCommand {
    Run { node: NodeName, script: String },
}

spellings! {
    ShellCommand;
    "shell" "NODE SCRIPT" "run one line of sh on a node, as in `replab shell`; it fails unless its exit code is 0"
        with { free_text_from: Some(1) }:
        [node (script..)] => Run { node, script };
}

impl ShellCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        let Self::Run { node, .. } = self;
        CommandFacts {
            needs_engine: true,
            observed_on: NodeScope::AllNodes,
            ..CommandFacts::naming_nodes(&[node])
        }
    }
}

impl Command {
    /// The line of `sh` that it runs.
    pub fn shell_script(&self) -> Option<&str> {
        if let Self::Shell(ShellCommand::Run { script, .. }) = self.split_group().1 {
            Some(script)
        } else {
            None
        }
    }
}
