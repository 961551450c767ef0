//! The exact steps behind a command, as a user could type them. Journal, screen, clipboard and reports show the same.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::text::shell_quote;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExactStep {
    /// SQL, as it is sent.
    Sql {
        /// The node that runs it.
        node: NodeName,
        text: String,
    },
    /// A file in a node's data directory gets these lines; without lines it is an empty file.
    File {
        node: NodeName,
        /// The file's name in the data directory.
        path: String,
        lines: Vec<String>,
    },
    /// A program of PostgreSQL.
    Program {
        /// The node that it is run for.
        node: NodeName,
        /// The program and its arguments.
        argv: Vec<String>,
    },
    /// A command of the container engine.
    Engine(String),
    /// A change in the lab's own parts, or a remark about the steps.
    Note(String),
    /// The equivalent on real servers, where the lab uses a different method.
    RealWorld(String),
}

impl fmt::Display for ExactStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sql { node, text } => write!(f, "{node}: {text}"),
            Self::File { node, path, lines } if lines.is_empty() => write!(f, "{node}: {path}, an empty file"),
            Self::File { node, path, lines } => write!(f, "{node}: {path}: {}", lines.join("; ")),
            Self::Program { node, argv } => write!(f, "{node}: {}", argv.join(" ")),
            Self::Engine(text) | Self::Note(text) => f.write_str(text),
            Self::RealWorld(text) => write!(f, "(between real servers, {text})"),
        }
    }
}

/// The steps in one text.
pub fn join_steps(steps: &[ExactStep], separator: &str) -> String {
    steps
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(separator)
}

/// The socket directory of a node's server, in its container.
const SOCKET: &str = "/replab/private";

/// The steps for a shell on the engine's machine: SQL and engine calls as commands, everything else as comments.
pub fn format_as_shell_script(steps: &[ExactStep], lab_name: &str) -> String {
    let command = |step: &ExactStep| match step {
        ExactStep::Sql { node, text } => {
            format!(
                "docker exec -u postgres replab-{lab_name}-{node} psql -h {SOCKET} -c {}",
                shell_quote(text)
            )
        }
        ExactStep::Engine(text) => text.clone(),
        // A file step lacks the lines that were there before, and programs run while the server is down.
        ExactStep::File { .. } | ExactStep::Program { .. } | ExactStep::Note(_) | ExactStep::RealWorld(_) => {
            format!("# {step}").replace('\n', "\n# ")
        }
    };
    steps.iter().map(|step| command(step) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_render_as_shell_commands() {
        let node: NodeName = "s1".parse().unwrap();
        let steps = [
            ExactStep::Sql {
                node: node.clone(),
                text: "ALTER SYSTEM SET x = 'y'".into(),
            },
            ExactStep::File {
                node: node.clone(),
                path: "standby.signal".into(),
                lines: Vec::new(),
            },
            ExactStep::Engine("docker pause replab-ab-s1".into()),
            ExactStep::Program {
                node,
                argv: vec!["pg_rewind".into(), "--no-sync".into()],
            },
        ];

        let expected = r"docker exec -u postgres replab-ab-s1 psql -h /replab/private -c 'ALTER SYSTEM SET x = '\''y'\'''
# s1: standby.signal, an empty file
docker pause replab-ab-s1
# s1: pg_rewind --no-sync
";
        assert_eq!(format_as_shell_script(&steps, "ab"), expected);
    }
}
