//! What an advised command does, in a few words, for the card of `why` and for the Try line.

use crate::Model;
use crate::cluster::command::{
    Command, HandoverCommand, MemberCommand, NodeCommand, PatroniCommand, PowerAction, RuleCommand, SharedRowsCommand,
    SubscriptionCommand,
};

impl Command {
    /// An imperative without a capital or a full stop. A command that is rarely advised is only quoted.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others are quoted")]
    pub fn describe_as_repair(&self, model: Model) -> String {
        let saving_first = |node, rest: String| {
            if model.would_dump(node) {
                format!("save {node}'s rows to a file, and {rest}")
            } else {
                rest
            }
        };

        match self.split_group().1 {
            Self::Node(NodeCommand::PowerAction(PowerAction::Start, node)) if model.patroni.is_some() => {
                saving_first(node, format!("start {node}"))
            }
            Self::Node(NodeCommand::PowerAction(..)) => self.split_group().1.to_string(),
            Self::Node(NodeCommand::ResumeReplay(node)) => format!("resume replay on {node}"),
            Self::Node(NodeCommand::Raise(node)) => format!("raise {node}'s settings to the primary's, and restart it"),
            Self::Handover(HandoverCommand::Failover { .. }) => "fail over to the standby with the most WAL".to_owned(),
            Self::Handover(HandoverCommand::Fence(node)) => format!("kill {node}, so that only one primary is left"),
            Self::Handover(HandoverCommand::Promote(node)) => format!("make {node} the primary"),
            Self::Member(MemberCommand::Follow { standby, upstream }) => {
                format!("make {standby} stream from {upstream}")
            }
            Self::Member(MemberCommand::Rejoin { node, .. }) => {
                let of_source = model
                    .primary_to_follow()
                    .map_or_default(|source| format!(" of {}", source.name));
                saving_first(node, format!("make {node} a standby{of_source}"))
            }
            Self::Member(MemberCommand::Remove(node)) => saving_first(node, format!("remove {node}")),
            Self::Member(MemberCommand::Add { name, .. }) => format!("add a standby called {name}"),
            Self::Rule(RuleCommand::Sync(rule)) => match rule.to_setting_value().as_str() {
                "" => "make replication asynchronous".to_owned(),
                value => format!("change the rule to {value}"),
            },
            Self::Patroni(PatroniCommand::SkipLease) => "end the lease now, so that Patroni fails over".to_owned(),
            Self::Subscriptions(SubscriptionCommand::Skip { from, to }) => {
                format!("make {to} skip the transaction from {from}")
            }
            Self::SharedRows(SharedRowsCommand::Diff { sides: [a, b], .. }) => {
                format!("compare the rows of {a} and {b}")
            }
            Self::SharedRows(command @ SharedRowsCommand::Resolve { keep, .. }) => {
                let replaced = command.replaced_group().unwrap_or(keep);
                format!("overwrite {replaced}'s differing rows with {keep}'s, after saving yours")
            }
            Self::Shell(_) => "move the other primary's files out of the archive".to_owned(),
            command if *command == Self::HEAL => "heal every fault".to_owned(),
            command if *command == Self::VERIFY => "count the lost writes".to_owned(),
            command => format!("run `{command}`"),
        }
    }
}
