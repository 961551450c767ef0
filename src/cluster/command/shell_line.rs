//! A command to type in a node's shell, and how lesson texts write one: after a prompt such as `s1$`.

use std::fmt;

use replab_data::NodeName;
use serde::{Deserialize, Serialize};

use crate::command::{Command, ShellCommand};

/// One line of `sh`, and the node whose shell it is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellLine {
    pub node: NodeName,
    pub script: String,
}

impl fmt::Display for ShellLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}$ {}", self.node, self.script)
    }
}

impl ShellLine {
    pub fn new(node: &NodeName, script: impl Into<String>) -> Self {
        Self {
            node: node.clone(),
            script: script.into(),
        }
    }

    /// The commands in the code blocks of a markdown text. A line that ends in a backslash is joined with the next one.
    pub fn all_in(markdown: &str) -> Vec<Self> {
        let mut commands: Vec<Self> = Vec::new();
        for block in markdown.split("```").skip(1).step_by(2) {
            for line in block.lines() {
                if let Some(last) = commands.last_mut()
                    && last.script.ends_with('\\')
                {
                    last.script.pop();
                    last.script.push_str(line.trim_start());
                } else if let Some((prompt, script)) = line.split_once("$ ")
                    && let Ok(node) = prompt.parse()
                {
                    commands.push(Self::new(&node, script));
                }
            }
        }
        commands
    }
}

impl From<ShellLine> for Command {
    fn from(ShellLine { node, script }: ShellLine) -> Self {
        ShellCommand::Run { node, script }.into()
    }
}

impl Command {
    /// What a `shell` command runs, and where.
    pub fn shell_line(&self) -> Option<ShellLine> {
        let Self::Shell(ShellCommand::Run { node, script }) = self.split_group().1 else {
            return None;
        };
        Some(ShellLine::new(node, script))
    }

    /// The command as the user would type it. A `shell` command is written after the prompt of its node.
    pub fn as_typed(&self) -> String {
        self.shell_line()
            .map_or_else(|| self.to_string(), |line| line.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_from_code_blocks_only() {
        let text = "p$ prose\n```\np$ psql -c \"SELECT \\\n     1\"\n(1 row)\ns1$ echo 'a$ b'\n```\np$ prose";
        let found: Vec<String> = ShellLine::all_in(text)
            .into_iter()
            .map(|line| Command::from(line).to_string())
            .collect();
        assert_eq!(found, ["shell p psql -c \"SELECT 1\"", "shell s1 echo 'a$ b'"]);
    }
}
