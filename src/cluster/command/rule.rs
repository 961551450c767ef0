//! The commands for the synchronous rule, and for commits that wait for it.

use replab_data::sync_rule::SyncRule;

use crate::command::Command;
use crate::command::facts::CommandFacts;
use crate::command::syntax::spellings;

/// A command about the synchronous rule.
#[derive(Clone, Debug, PartialEq)]
pub enum RuleCommand {
    Sync(SyncRule),
    Cancel,
    Terminate,
}

spellings! {
    RuleCommand;
    "sync" "off | first N (s1, s2) | any N (s1, s2)" "set synchronous_standby_names on the primary and reload"
        with { only_sets_drawn_state: true }:
        [(rule..)] => Sync(rule);
    "cancel" "" "cancel the commits that are waiting for a standby (they stay committed on the primary)":
        [] => Cancel;
    "terminate" "" "end the sessions whose commits are waiting for a standby"
        with { is_destructive: true }:
        [] => Terminate;
}

impl RuleCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        CommandFacts {
            configures: matches!(self, Self::Sync(_)),
            ..CommandFacts::default()
        }
    }
}

impl Command {
    /// The rule that a `sync` command sets, in whichever group.
    pub fn requested_rule(&self) -> Option<&SyncRule> {
        if let (_, Self::Rule(RuleCommand::Sync(rule))) = self.split_group() {
            Some(rule)
        } else {
            None
        }
    }
}
