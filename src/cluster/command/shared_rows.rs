//! The commands for the rows that groups share.

use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::ConflictKind;

use crate::command::facts::{CommandFacts, CommandScope};
use crate::command::syntax::spellings;

/// A command about the copies of two groups.
#[derive(Clone, Debug, PartialEq)]
pub enum SharedRowsCommand {
    Conflict(ConflictKind, [GroupName; 2]),
    Diff {
        sides: [GroupName; 2],
        table: Option<String>,
    },
    Resolve {
        sides: [GroupName; 2],
        keep: GroupName,
        table: Option<String>,
    },
    Rehearse([GroupName; 2]),
    Contend([GroupName; 2]),
}

spellings! {
    SharedRowsCommand;
    "conflict" "insert-insert | update-update | update-delete | delete-delete | unique | three-updates GROUP GROUP" "let two groups write the same row concurrently, and see what PostgreSQL does; three-updates: the first group writes before and after the second":
        [kind a b] => Conflict(kind, [a, b]);
    "diff" "GROUP GROUP [TABLE,... | all]" "wait for in-flight writes, then compare all published tables of two groups, or those that you name":
        [a b] => Diff { sides: [a, b], table: None };
        [a b table] => Diff { sides: [a, b], table: Some(table) };
    "contend" "GROUP GROUP" "let two groups change the same rows for two seconds, and count the changes that are lost":
        [a b] => Contend([a, b]);
    "rehearse" "GROUP GROUP" "provoke every conflict under every conflict policy, and show the outcomes in one table":
        [a b] => Rehearse([a, b]);
    "resolve" "GROUP GROUP keep GROUP [TABLE,... | all]" "where rows of replab.items, or of the tables you name, differ between two groups, save yours, and overwrite them with the kept group's rows"
        with { is_destructive: true }:
        [a b "keep" keep] if [&a, &b].contains(&&keep), "the group to keep must be one of the two being compared" => Resolve { sides: [a, b], keep, table: None };
        [a b "keep" keep table] if [&a, &b].contains(&&keep), "the group to keep must be one of the two being compared" => Resolve { sides: [a, b], keep, table: Some(table) };
}

impl SharedRowsCommand {
    /// The groups that it names.
    pub fn named_groups(&self) -> &[GroupName; 2] {
        match self {
            Self::Conflict(_, sides)
            | Self::Diff { sides, .. }
            | Self::Resolve { sides, .. }
            | Self::Rehearse(sides)
            | Self::Contend(sides) => sides,
        }
    }

    /// Whether another command does the same: a comparison and a repair have no direction.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        let [a, b] = other.named_groups().clone();
        let reversed = match other {
            Self::Diff { table, .. } => Self::Diff {
                sides: [b, a],
                table: table.clone(),
            },
            Self::Resolve { keep, table, .. } => Self::Resolve {
                sides: [b, a],
                keep: keep.clone(),
                table: table.clone(),
            },
            Self::Conflict(..) | Self::Rehearse(_) | Self::Contend(_) => other.clone(),
        };
        self == other || *self == reversed
    }

    pub(crate) fn facts(&self) -> CommandFacts {
        let read_only = matches!(self, Self::Diff { .. });
        let needs_confirmation = matches!(self, Self::Resolve { .. });
        CommandFacts {
            scope: CommandScope::Lab,
            read_only,
            needs_confirmation,
            uses_subscriptions: true,
            ..CommandFacts::default()
        }
    }
}
