//! The commands that change the primary.

use replab_data::NodeName;
use replab_data::text::quote_input;

use crate::command::Command;
use crate::command::arguments::{ArgCursor, ArgumentError, parse_time};
use crate::command::facts::{CommandFacts, NodeScope, PrimaryEffect, ProcessEffect};
use crate::command::syntax::spellings;
use crate::failover::detector::AutoFailover;

/// A command about which node is the primary.
#[derive(Clone, Debug, PartialEq)]
pub enum HandoverCommand {
    Promote(NodeName),
    Switchover(NodeName),
    Failover { allow_loss: bool },
    AutoFailover(Option<AutoFailover>),
    Fence(NodeName),
}

spellings! {
    HandoverCommand;
    "promote" "NODE" "promote a standby (plain PostgreSQL: the rule is not carried over)"
        with { only_sets_drawn_state: true }:
        [node] => Promote(node);
    "switchover" "NODE" "planned switchover to NODE: only unlogged tables lose rows, and the rule is carried over"
        with { only_sets_drawn_state: true }:
        [node] => Switchover(node);
    "failover" "[allow-loss]" "promote the most advanced standby once enough respond; allow-loss: don't wait for a quorum"
        with { only_sets_drawn_state: true, keywords: &[(0..1, &["allow-loss"])] }:
        [] => Failover { allow_loss: false };
        ["allow-loss"] => Failover { allow_loss: true };
    "auto-failover" "on [timeout 3s] [no-fence] [allow-loss] | off" "monitor the primary, and fail over when it is down (timeout from 100ms)"
        with { keywords: &[(0..1, &["on", "off"]), (1..usize::MAX, &["timeout", "no-fence", "allow-loss"])] } by parse_auto_failover:
        ["off"] => AutoFailover(None);
    "fence" "NODE" "kill one of two primaries (SIGKILL)"
        with { is_destructive: true, only_sets_drawn_state: true }:
        [node] => Fence(node);
    display {
        Self::AutoFailover(Some(auto)) => ("auto-failover on {auto}"),
    }
}

impl HandoverCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        let handover = CommandFacts {
            primary_effect: PrimaryEffect::Changes,
            needs_engine: true,
            validated_against: NodeScope::AllNodes,
            observed_on: NodeScope::AllNodes,
            ..CommandFacts::default()
        };
        match self {
            Self::Promote(n) => CommandFacts {
                primary_effect: PrimaryEffect::Changes,
                validated_against: NodeScope::Named,
                ..CommandFacts::naming_nodes(&[n])
            },
            Self::Switchover(n) => CommandFacts {
                names: vec![n.clone()],
                ..handover
            },
            Self::Failover { .. } => handover,
            Self::AutoFailover(_) => CommandFacts::default(),
            Self::Fence(n) => CommandFacts {
                primary_effect: PrimaryEffect::Uncertain,
                needs_confirmation: true,
                keeps_running_primary: true,
                validated_against: NodeScope::Named,
                observed_on: NodeScope::TargetAndUpstream,
                ..CommandFacts::with_process_effect(ProcessEffect::Terminates, n)
            },
        }
    }
}

impl Command {
    /// The standby that it promotes by hand.
    pub fn promoted_standby(&self) -> Option<&NodeName> {
        if let Self::Handover(HandoverCommand::Promote(node)) = self {
            Some(node)
        } else {
            None
        }
    }

    /// Whether it elects a standby to replace the primary.
    pub fn is_failover(&self) -> bool {
        matches!(self.split_group().1, Self::Handover(HandoverCommand::Failover { .. }))
    }
}

fn parse_auto_failover(args: &str) -> Result<HandoverCommand, ArgumentError> {
    let mut words = ArgCursor(args).skip_keyword("on")?.0.split_whitespace();
    let mut auto = AutoFailover::default();
    while let Some(word) = words.next() {
        match word {
            "timeout" => auto.timeout_ms = parse_time(words.next().unwrap_or_default(), 100_000..=600_000_000)? / 1_000,
            "no-fence" => auto.fence = false,
            "allow-loss" => auto.allow_loss = true,
            _ => {
                return Err(format!(
                    "expected `timeout`, `no-fence` or `allow-loss`, not {}",
                    quote_input(word)
                )
                .into());
            }
        }
    }

    Ok(HandoverCommand::AutoFailover(Some(auto)))
}
