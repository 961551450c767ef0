//! The commands that take and restore base backups.

use replab_data::NodeName;
use replab_data::restore::BackupName;
use replab_data::restore::target::{PointName, RestoreRequest};

use crate::command::Command;
use crate::command::facts::{CommandFacts, NodeScope, ProcessEffect};
use crate::command::syntax::spellings;

/// A command about base backups and the nodes that are restored from them.
#[derive(Clone, Debug, PartialEq)]
pub enum RestoreCommand {
    Backup {
        name: Option<BackupName>,
        from: Option<NodeName>,
    },
    Point(PointName),
    Restore(RestoreRequest),
    Count(NodeName),
}

spellings! {
    RestoreCommand;
    "backup" "[NAME] [from NODE]" "take a base backup with pg_basebackup, by default of the primary":
        [] => Backup { name: None, from: None };
        ["from" from] => Backup { name: None, from: Some(from) };
        [name "from" from] => Backup { name: Some(name), from: Some(from) };
        [name] => Backup { name: Some(name), from: None };
    "restore-point" "NAME" "mark this moment in the primary's WAL, as a target for `restore`":
        [name] => Point(name);
    "restore" "NEW [from BACKUP] [to TARGET] [timeline N] [archive on]" "restore a new node from a backup and the archive; TARGET is latest, 30s ago, 00:41, a timestamp, an LSN, a restore point, before XID or before drop":
        [(request..)] => Restore(request);
    "count" "NODE" "recount the acknowledged writes on a restored copy: present, left out and missing":
        [node] => Count(node);
}

impl RestoreCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        match self {
            Self::Backup { from, .. } => CommandFacts {
                names: Vec::from_iter(from.clone()),
                needs_engine: true,
                validated_against: NodeScope::AllNodes,
                ..CommandFacts::default()
            },
            Self::Point(_) => CommandFacts::default(),
            Self::Restore(request) => CommandFacts {
                names: Vec::new(),
                creates: Some(request.node.clone()),
                ..CommandFacts::with_process_effect(ProcessEffect::Starts, &request.node)
            },
            Self::Count(node) => CommandFacts {
                read_only: true,
                ..CommandFacts::naming_nodes(&[node])
            },
        }
    }

    pub fn is_backup(command: &Command) -> bool {
        matches!(command, Command::Restore(Self::Backup { .. }))
    }

    /// Whether `given` does what this one asks for. What this one leaves to a default, `given` may name.
    pub(crate) fn is_equivalent(&self, given: &Self) -> bool {
        match (self, given) {
            (
                Self::Backup { name, from },
                Self::Backup {
                    name: other,
                    from: source,
                },
            ) => (name.is_none() || name == other) && (from.is_none() || from == source),
            (Self::Restore(wanted), Self::Restore(given)) if wanted.backup.is_none() => {
                let without_backup = RestoreRequest {
                    backup: None,
                    ..given.clone()
                };
                *wanted == without_backup
            }
            _ => self == given,
        }
    }
}
