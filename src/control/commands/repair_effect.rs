//! What an advised command does, in a few words, for the card of `why` and for the Try line.

use replab_cluster::Model;
use replab_cluster::command::{
    Command, HandoverCommand, MemberCommand, NodeCommand, PatroniCommand, RuleCommand, SharedRowsCommand,
    SubscriptionCommand,
};
use replab_data::action::PowerAction;

use crate::Diagnoser;
use crate::commands::shared_rows::replaced_group;

/// An imperative without a capital or a full stop. A command that is rarely advised is only quoted.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others are quoted")]
pub fn describe_as_repair(command: &Command, model: Model) -> String {
    let saving_first = |node, rest: String| {
        if Diagnoser(model).would_dump(node) {
            format!("save {node}'s rows to a file, and {rest}")
        } else {
            rest
        }
    };

    match command.split_group().1 {
        Command::Node(NodeCommand::PowerAction(PowerAction::Start, node)) if model.patroni.is_some() => {
            saving_first(node, format!("start {node}"))
        }
        Command::Node(NodeCommand::PowerAction(..)) => command.split_group().1.to_string(),
        Command::Node(NodeCommand::ResumeReplay(node)) => format!("resume replay on {node}"),
        Command::Node(NodeCommand::Raise(node)) => format!("raise {node}'s settings to the primary's, and restart it"),
        Command::Handover(HandoverCommand::Failover { .. }) => "fail over to the standby with the most WAL".to_owned(),
        Command::Handover(HandoverCommand::Fence(node)) => format!("kill {node}, so that only one primary is left"),
        Command::Handover(HandoverCommand::Promote(node)) => format!("make {node} the primary"),
        Command::Member(MemberCommand::Follow { standby, upstream }) => {
            format!("make {standby} stream from {upstream}")
        }
        Command::Member(MemberCommand::Rejoin { node, .. }) => {
            let of_source = Diagnoser(model)
                .primary_to_follow()
                .map_or_default(|source| format!(" of {}", source.name));
            saving_first(node, format!("make {node} a standby{of_source}"))
        }
        Command::Member(MemberCommand::Remove(node)) => saving_first(node, format!("remove {node}")),
        Command::Member(MemberCommand::Add { name, .. }) => format!("add a standby called {name}"),
        Command::Rule(RuleCommand::Sync(rule)) => match rule.to_setting_value().as_str() {
            "" => "make replication asynchronous".to_owned(),
            value => format!("change the rule to {value}"),
        },
        Command::Patroni(PatroniCommand::SkipLease) => "end the lease now, so that Patroni fails over".to_owned(),
        Command::Subscriptions(SubscriptionCommand::Skip { from, to }) => {
            format!("make {to} skip the transaction from {from}")
        }
        Command::SharedRows(SharedRowsCommand::Diff { sides: [a, b], .. }) => {
            format!("compare the rows of {a} and {b}")
        }
        Command::SharedRows(command @ SharedRowsCommand::Resolve { keep, .. }) => {
            let replaced = replaced_group(command).unwrap_or(keep);
            format!("overwrite {replaced}'s differing rows with {keep}'s, after saving yours")
        }
        Command::Shell(_) => "move the other primary's files out of the archive".to_owned(),
        command if *command == Command::HEAL => "heal every fault".to_owned(),
        command if *command == Command::VERIFY => "count the lost writes".to_owned(),
        command => format!("run `{command}`"),
    }
}
