//! The faults that each trial injects, and how the cluster is repaired afterwards.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Examiner;
use super::cluster::{followers_of, node, sql_on};
use crate::model::basics::terms::Stream;
use crate::model::commands::{Command, HandoverCommand, LinkCommand, MemberCommand, NodeCommand, Power};
use crate::model::network::links::{End, Harm, Which};
use crate::model::replication::status::Link;
use crate::model::work::exam::Trial;
use crate::model::{Lab, Model, Node, NodeName};
use crate::pg::sql;
use crate::relay::tap::{PRIMARY, Trap};

/// The time until a failover manager acts.
const DETECTION: Duration = Duration::from_secs(1);
/// How long the server refuses new connections.
const FULL: Duration = Duration::from_secs(3);

/// The primary before a trial, and after it.
pub(super) struct Cast {
    pub old: NodeName,
    pub new: NodeName,
    /// Whether the new primary is currently a standby. Otherwise it is the same server, or the primary of another group.
    is_standby: bool,
}

impl Cast {
    /// `read` is a standby that the program reads from. The error says why the trial can't run.
    pub(super) fn of(trial: Trial, lab: &Lab, old: NodeName, read: Option<&NodeName>) -> Result<Self, String> {
        let standbys: Vec<&NodeName> = followers_of(lab, &old).into_iter().map(|node| &node.name).collect();
        let other = lab.groups.iter().filter_map(|group| group.primary.as_ref()).find(|primary| **primary != old);
        // The last one: a program that takes the first host which answers must not pass by luck.
        let last = standbys.last().copied();
        let new = match (trial, &lab.shared.platform.no_freezer, &lab.shared.platform.direct_links) {
            (Trial::Frozen, Some(why), _) => return Err(format!("Nodes can't be frozen here: {why}")),
            (Trial::Cut, _, Some(why)) => return Err(format!("Links can't be cut here: {why}")),
            (Trial::Cut, ..) if !cfg!(target_os = "linux") => Err("Only Linux lets replab drop packets."),
            (Trial::Full | Trial::Restart, ..) => Ok(&old),
            (Trial::Switchover | Trial::Promotion, ..) if last.is_none() => Err("The primary has no standby."),
            (Trial::Promotion, ..) => {
                read.filter(|read| standbys.contains(read)).ok_or("The program reads from no standby (REPLAB_STANDBY).")
            }
            _ => last.or(other).ok_or("No other server could take over."),
        }?;
        Ok(Self { is_standby: standbys.contains(&new), new: new.clone(), old: old.clone() })
    }
}

impl Examiner<'_> {
    /// Injects the trial's fault. Returns when the cluster accepts writes again, also at the primary address.
    pub(super) async fn strike(&self, trial: Trial, cast: &Cast) -> Result<(), String> {
        let (cluster, Cast { old, new, .. }) = (self.cluster, cast);
        match trial {
            Trial::Crash => {
                let inserts = self.addresses.taps.evidence().inserts;
                if !inserts || self.spring(old, Trap::LoseInsert).await.is_err() {
                    self.spring(old, Trap::LoseCommit).await?;
                }
                if cast.is_standby {
                    cluster.until_replicated(old, new).await?;
                }
                self.fail_over(Power::Kill.of(old.clone()), DETECTION, cast).await?;
            }
            Trial::Frozen => self.fail_over(Power::Freeze.of(old.clone()), DETECTION, cast).await?,
            Trial::Cut => {
                self.spring(old, Trap::CutAfterCommit).await?;
                let isolate = LinkCommand::Harm(Harm::Cut, Which::Of(End::Node(old.clone())));
                self.fail_over(isolate.into(), DETECTION, cast).await?;
            }
            Trial::Outage => self.fail_over(Power::Kill.of(old.clone()), self.limits.outage, cast).await?,
            Trial::Promotion => self.fail_over(Power::Kill.of(old.clone()), DETECTION, cast).await?,
            Trial::Switchover => {
                cluster.order(HandoverCommand::Switchover(new.clone())).await?;
                cluster.until("the old primary to follow", is_whole).await?;
                let opened = self.addresses.taps.evidence().opened;
                sleep(self.limits.ttl).await;
                // A program that rarely writes must not pass by luck.
                self.until_seen(|seen| seen.opened > opened || seen.has_tried(new)).await;
            }
            Trial::Full => self.fill(old).await?,
            Trial::Restart => {
                if self.addresses.taps.evidence().has_transactions {
                    // If no further transaction starts, the restart interrupts single statements.
                    drop(self.spring(old, Trap::HoldTransaction).await);
                }
                self.end_service(Power::Stop.of(old.clone()), DETECTION).await?;
                cluster.order(Power::Start.of(old.clone())).await?;
            }
        }
        cluster.until("the primary to answer", |lab| node(lab, new).is_some_and(Node::answers)).await?;
        self.addresses.point_to(&cluster.lab(), new);
        Ok(())
    }

    /// Replay pauses meanwhile: the limit would reach the standbys too, and only this server is to be full.
    async fn fill(&self, primary: &NodeName) -> Result<(), String> {
        let standbys = standbys(&self.cluster.lab(), |_, _| true);
        for standby in &standbys {
            self.cluster.order(NodeCommand::PauseReplay(standby.clone())).await?;
        }
        for statement in sql::NO_CONNECTIONS {
            self.cluster.order(sql_on(primary, statement)).await?;
        }
        sleep(FULL).await;
        self.cluster.order(sql_on(primary, sql::ANY_CONNECTIONS)).await?;
        for standby in &standbys {
            self.cluster.order(NodeCommand::ResumeReplay(standby.clone())).await?;
        }
        Ok(())
    }

    /// Sets a trap, and waits until the program has triggered it.
    async fn spring(&self, node: &NodeName, trap: Trap) -> Result<(), String> {
        let network = &self.addresses.taps.network;
        network.send_modify(|network| network.trap = Some((node.clone(), trap)));
        let sprung =
            timeout(self.limits.start, network.subscribe().wait_for(|network| network.trap.is_none())).await.is_ok();
        network.send_modify(|network| network.trap = None);
        if sprung { Ok(()) } else { Err(format!("the program has stopped writing to {node} before the fault")) }
    }

    async fn end_service(&self, fault: Command, lasts: Duration) -> Result<(), String> {
        self.cluster.order(fault).await?;
        self.addresses.taps.network.send_modify(|network| network.holds = false);
        sleep(lasts).await;
        Ok(())
    }

    /// Doesn't fence: that would close the connections that the program must abandon on its own.
    async fn fail_over(&self, fault: Command, after: Duration, cast: &Cast) -> Result<(), String> {
        self.end_service(fault, after).await?;
        if cast.is_standby {
            self.cluster.order(HandoverCommand::Promote(cast.new.clone())).await?;
            for other in followers_of(&self.cluster.lab(), &cast.old) {
                // One that was ahead can't follow. It still answers reads, and `mend` rejoins it.
                let follow = MemberCommand::Follow { standby: other.name.clone(), upstream: cast.new.clone() };
                drop(self.cluster.ask(follow).await);
            }
        }
        Ok(())
    }

    /// Heals all faults and makes every other node follow its primary.
    pub(super) async fn mend(&self) -> Result<(), String> {
        let (cluster, network) = (self.cluster, &self.addresses.taps.network);
        let is_up = |node: &Node| !node.is_down();
        for name in standbys(&cluster.lab(), |_, node| node.upstream.is_none() && is_up(node)) {
            cluster.order(Power::Kill.of(name)).await?;
        }
        if cluster.lab().iter().any(|group| !group.faults().is_empty()) {
            cluster.order(Command::HEAL).await?;
        }
        network.send_modify(|network| network.cut = None);
        let is_left = |group: Model, node: &Node| {
            let upstream = node.upstream.as_ref().and_then(|upstream| group.node(upstream));
            !upstream.is_some_and(is_up) || group.rung(node).link == Link::Forked
        };
        while !is_whole(&cluster.lab()) {
            let is_due = |lab: &Lab| is_whole(lab) || (lab.shared.ops.is_empty() && !standbys(lab, is_left).is_empty());
            cluster.until("all standbys to stream", is_due).await?;
            for name in standbys(&cluster.lab(), is_left) {
                cluster.order(MemberCommand::Rejoin { node: name, way: None }).await?;
            }
        }
        let primary = network.borrow().routes[PRIMARY].clone();
        self.addresses.point_to(&cluster.lab(), &primary);
        Ok(())
    }
}

/// The nodes that aren't their group's primary and match the predicate.
fn standbys(lab: &Lab, is: impl Fn(Model, &Node) -> bool) -> Vec<NodeName> {
    let all = lab.iter().flat_map(|group| group.group.nodes.iter().map(move |node| (group, node)));
    let found = all.filter(|(group, node)| group.primary.as_ref() != Some(&node.name) && is(*group, node));
    found.map(|(_, node)| node.name.clone()).collect()
}

pub(super) fn is_whole(lab: &Lab) -> bool {
    let is_away =
        |group: Model, node: &Node| !node.answers() || group.rung(node).link != Link::Connected(Stream::Streaming);
    lab.shared.ops.is_empty() && standbys(lab, is_away).is_empty()
}
