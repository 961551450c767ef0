//! The commands of format 1, and the text of each.

use std::fmt;

use replab_cluster::failover::detector::AutoFailover;
use replab_data::NodeName;
use replab_data::action::RejoinMethod;
use replab_data::network::links::{LinkFaultKind, LinkSelector};
use replab_data::sync_rule::SyncRule;
use replab_data::work::writer::Rate;
use serde::Deserialize;

#[derive(Deserialize)]
pub(super) enum Command {
    Sync(SyncRule),
    Commit(String),
    Set {
        name: String,
        value: String,
        node: Option<NodeName>,
    },
    Clients(u32),
    Rate(Rate),
    Pause,
    Resume,
    Write(u32),
    Target(Option<NodeName>),
    Cancel,
    Terminate,
    Kill(NodeName),
    Stop(NodeName),
    Start(NodeName),
    Freeze(NodeName),
    Thaw(NodeName),
    Promote(NodeName),
    Follow {
        standby: NodeName,
        upstream: NodeName,
    },
    FollowAll(NodeName),
    Switchover(NodeName),
    Failover {
        allow_loss: bool,
    },
    AutoFailover(Option<AutoFailover>),
    Fence(NodeName),
    Rejoin {
        node: NodeName,
        #[serde(rename = "way")]
        method: Option<RejoinMethod>,
    },
    Add {
        name: NodeName,
        from: Option<NodeName>,
    },
    AddFresh(NodeName),
    Remove(NodeName),
    PauseReplay(NodeName),
    ResumeReplay(NodeName),
    Link(LinkFaultKind, LinkSelector),
    Heal(Option<LinkSelector>),
    Heartbeat(bool),
    Verify,
    Reset,
    Sql {
        node: NodeName,
        session: Option<NodeName>,
        text: String,
    },
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sync(rule) => write!(f, "sync {rule}"),
            Self::Commit(level) => write!(f, "commit {level}"),
            Self::Set {
                name,
                value,
                node: Some(node),
            } => write!(f, "set {name} '{value}' on {node}"),
            Self::Set {
                name,
                value,
                node: None,
            } => write!(f, "set {name} '{value}'"),
            Self::Clients(n) => write!(f, "clients {n}"),
            Self::Rate(Rate::Max) => f.write_str("rate max"),
            Self::Rate(Rate::PerSecond(n)) => write!(f, "rate {n}"),
            Self::Pause => f.write_str("pause"),
            Self::Resume => f.write_str("resume"),
            Self::Write(n) => write!(f, "write {n}"),
            Self::Target(None) => f.write_str("target primary"),
            Self::Target(Some(node)) => write!(f, "target {node}"),
            Self::Cancel => f.write_str("cancel"),
            Self::Terminate => f.write_str("terminate"),
            Self::Kill(node) => write!(f, "kill {node}"),
            Self::Stop(node) => write!(f, "stop {node}"),
            Self::Start(node) => write!(f, "start {node}"),
            Self::Freeze(node) => write!(f, "freeze {node}"),
            Self::Thaw(node) => write!(f, "thaw {node}"),
            Self::Promote(node) => write!(f, "promote {node}"),
            Self::Follow { standby, upstream } => write!(f, "follow {standby} {upstream}"),
            Self::FollowAll(node) => write!(f, "follow all {node}"),
            Self::Switchover(node) => write!(f, "switchover {node}"),
            Self::Failover { allow_loss: false } => f.write_str("failover"),
            Self::Failover { allow_loss: true } => f.write_str("failover allow-loss"),
            Self::AutoFailover(None) => f.write_str("auto-failover off"),
            Self::AutoFailover(Some(auto)) => write!(f, "auto-failover on {auto}"),
            Self::Fence(node) => write!(f, "fence {node}"),
            Self::Rejoin { node, method: None } => write!(f, "rejoin {node}"),
            Self::Rejoin {
                node,
                method: Some(RejoinMethod::Rewind),
            } => write!(f, "rejoin {node} rewind"),
            Self::Rejoin {
                node,
                method: Some(RejoinMethod::Rebuild),
            } => write!(f, "rejoin {node} rebuild"),
            Self::Add { name, from: None } => write!(f, "add {name}"),
            Self::Add { name, from: Some(from) } => write!(f, "add {name} from {from}"),
            Self::AddFresh(name) => write!(f, "add {name} fresh"),
            Self::Remove(node) => write!(f, "remove {node}"),
            Self::PauseReplay(node) => write!(f, "replay pause {node}"),
            Self::ResumeReplay(node) => write!(f, "replay resume {node}"),
            Self::Link(LinkFaultKind::Cut, LinkSelector::Of(end)) => write!(f, "isolate {end}"),
            Self::Link(fault_kind @ (LinkFaultKind::Cut | LinkFaultKind::Refuse), which) => {
                write!(f, "{} {which}", fault_kind.command_verb())
            }
            Self::Link(fault_kind, which) => {
                write!(
                    f,
                    "{} {which} {}",
                    fault_kind.command_verb(),
                    fault_kind.format_amount()
                )
            }
            Self::Heal(None) => f.write_str("heal"),
            Self::Heal(Some(which)) => write!(f, "heal {which}"),
            Self::Heartbeat(true) => f.write_str("heartbeat on"),
            Self::Heartbeat(false) => f.write_str("heartbeat off"),
            Self::Verify => f.write_str("verify"),
            Self::Reset => f.write_str("reset"),
            Self::Sql {
                node,
                session: None,
                text,
            } => write!(f, "sql {node} {text}"),
            Self::Sql {
                node,
                session: Some(session),
                text,
            } => write!(f, "sql {node}:{session} {text}"),
        }
    }
}
