//! The commands that add, remove, repoint and rejoin nodes.

use replab_data::NodeName;
use replab_data::action::RejoinMethod;

use crate::command::facts::{CommandFacts, NodeScope, PrimaryEffect, ProcessEffect};
use crate::command::syntax::spellings;

/// A command about members and their upstreams.
#[derive(Clone, Debug, PartialEq)]
pub enum MemberCommand {
    Follow {
        standby: NodeName,
        upstream: NodeName,
    },
    FollowAll(NodeName),
    Rejoin {
        node: NodeName,
        method: Option<RejoinMethod>,
    },
    Add {
        name: NodeName,
        from: Option<NodeName>,
    },
    AddFresh(NodeName),
    AddEmpty(NodeName),
    Remove(NodeName),
}

spellings! {
    MemberCommand;
    "follow" "STANDBY NODE | all NODE" "repoint one standby, or all eligible ones, to a new upstream"
        with { keywords: &[(0..1, &["all"])] }:
        ["all" node] => FollowAll(node);
        [standby upstream] => Follow { standby, upstream };
    "rejoin" "NODE [rewind | rebuild]" "rejoin a node as a standby: count its stranded rows, then run pg_rewind or else pg_basebackup"
        with { keywords: &[(1..2, &["rewind", "rebuild"])] }:
        [node] => Rejoin { node, method: None };
        [node "rewind"] => Rejoin { node, method: Some(RejoinMethod::Rewind) };
        [node "rebuild"] => Rejoin { node, method: Some(RejoinMethod::Rebuild) };
    "add" "NAME [from NODE] | NAME fresh | NAME empty" "add a standby with pg_basebackup, a separately initialised server, or an empty data directory to fill in a shell"
        with { keywords: &[(1..2, &["from", "fresh"])] }:
        [name] => Add { name, from: None };
        [name "from" from] => Add { name, from: Some(from) };
        [name "fresh"] => AddFresh(name);
        [name "empty"] => AddEmpty(name);
    "remove" "NODE" "remove a node and all its data"
        with { is_destructive: true }:
        [node] => Remove(node);
}

impl MemberCommand {
    pub fn facts(&self) -> CommandFacts {
        match self {
            Self::Follow { standby, upstream } => CommandFacts {
                validated_against: NodeScope::Named,
                observed_on: NodeScope::Named,
                repoints: true,
                ..CommandFacts::naming_nodes(&[standby, upstream])
            },
            Self::FollowAll(n) => CommandFacts {
                repoints: true,
                validated_against: NodeScope::AllNodes,
                observed_on: NodeScope::AllNodes,
                ..CommandFacts::naming_nodes(&[n])
            },
            Self::Rejoin { node, .. } => CommandFacts {
                primary_effect: PrimaryEffect::Uncertain,
                needs_confirmation: true,
                keeps_running_primary: true,
                validated_against: NodeScope::TargetAndUpstream,
                observed_on: NodeScope::TargetAndPrimary,
                ..CommandFacts::with_process_effect(ProcessEffect::IsCopied, node)
            },
            Self::Add { name, from } => CommandFacts {
                names: Vec::from_iter(from.clone()),
                creates: Some(name.clone()),
                observed_on: NodeScope::TargetAndUpstream,
                repoints: true,
                ..CommandFacts::with_process_effect(ProcessEffect::IsCopied, name)
            },
            Self::AddFresh(name) | Self::AddEmpty(name) => CommandFacts {
                names: Vec::new(),
                creates: Some(name.clone()),
                ..CommandFacts::with_process_effect(ProcessEffect::Starts, name)
            },
            Self::Remove(n) => CommandFacts {
                needs_confirmation: true,
                ..CommandFacts::with_process_effect(ProcessEffect::IsRemoved, n)
            },
        }
    }
}
