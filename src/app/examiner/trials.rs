//! The faults that each trial injects, and how the cluster is repaired afterwards.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::cluster::{find_node, sql_command, standbys_of};
use super::{Examiner, WRITE_MORE};
use crate::exam::WriteEffect;
use crate::exam::changes::RowChanges;
use crate::exam::evidence::{Evidence, Takeover};
use crate::model::basics::terms::Stream;
use crate::model::commands::{Command, HandoverCommand, LinkCommand, MemberCommand, NodeCommand, PowerAction};
use crate::model::network::links::{LinkEnd, LinkFaultKind, LinkSelector};
use crate::model::replication::status::LinkStatus;
use crate::model::work::exam::Trial;
use crate::model::{Lab, Model, Node, NodeName};
use crate::pg::sql;
use crate::relay::tap::{PRIMARY, Trap};

/// The time until a failover manager acts.
const DETECTION_DELAY: Duration = Duration::from_secs(1);
/// How long the server refuses new connections.
const FULL_DURATION: Duration = Duration::from_secs(3);
/// What that trial causes: `admin_shutdown` and `too_many_connections`.
const FULL_ERRORS: [&str; 2] = ["57P01", "53300"];

/// The primary before a trial, and after it.
pub(super) struct TrialRoles {
    pub old: NodeName,
    pub new: NodeName,
    pub takeover: Takeover,
}

impl TrialRoles {
    /// `read` is a standby that the program reads from. The error says why the trial can't run.
    pub(super) fn assign_for_trial(
        trial: Trial,
        lab: &Lab,
        old: NodeName,
        standby_being_read: Option<&NodeName>,
    ) -> Result<Self, String> {
        let standbys: Vec<&NodeName> = standbys_of(lab, &old).into_iter().map(|node| &node.name).collect();
        let other = lab
            .groups
            .iter()
            .filter_map(|group| group.primary.as_ref())
            .find(|primary| **primary != old);
        // The last one: a program that takes the first host which answers must not pass by luck.
        let last = standbys.last().copied();
        let new = match (
            trial,
            &lab.shared.platform.no_freezer,
            &lab.shared.platform.direct_links,
        ) {
            (Trial::Frozen, Some(why), _) => return Err(format!("Nodes can't be frozen here: {why}")),
            (Trial::Cut, _, Some(why)) => return Err(format!("Links can't be cut here: {why}")),
            (Trial::Cut, ..) if !cfg!(target_os = "linux") => Err("Only Linux lets replab drop packets."),
            (Trial::Full | Trial::Restart | Trial::Disconnect, ..) => Ok(&old),
            (Trial::Switchover | Trial::Promotion, ..) if last.is_none() => Err("The primary has no standby."),
            (Trial::Promotion, ..) => standby_being_read
                .filter(|read| standbys.contains(read))
                .ok_or("The program reads from no standby (REPLAB_STANDBY)."),
            _ => last.or(other).ok_or("No other server could take over."),
        }?;
        let takeover = if *new == old {
            Takeover::None
        } else if standbys.contains(&new) {
            Takeover::Standby
        } else {
            Takeover::OtherGroup
        };
        Ok(Self {
            takeover,
            new: new.clone(),
            old: old.clone(),
        })
    }
}

/// The effect of a trial's fault.
pub(super) struct Injected {
    /// Why the program has not met it, and what helps; None if it has.
    pub missed: Option<(&'static str, &'static str)>,
    /// Row changes that only the failed server had recorded.
    pub saved_changes: Vec<RowChanges>,
}

impl Examiner<'_> {
    /// Waits for the point in the program's work at which the trial's fault starts. False if it doesn't come.
    pub(super) async fn await_fault_point(&self, trial: Trial, primary: &NodeName) -> bool {
        let taps = &self.addresses.taps;
        let (effect, has_transactions) = {
            let evidence = taps.evidence();
            (evidence.effect, evidence.has_transactions)
        };
        let mut candidates = match trial {
            Trial::Switchover => return true,
            Trial::Crash | Trial::Disconnect => vec![Trap::LoseCommit(effect), Trap::LoseCommit(WriteEffect::None)],
            Trial::Cut => vec![Trap::CutAfterCommit],
            Trial::Restart if has_transactions => vec![Trap::HoldTransaction, Trap::HoldRequest],
            Trial::Restart | Trial::Frozen | Trial::Outage | Trial::Promotion | Trial::Full => vec![Trap::HoldRequest],
        };
        candidates.dedup();
        for trap in candidates {
            taps.network
                .send_modify(|network| network.trap = Some((primary.clone(), trap)));
            drop(
                timeout(
                    self.limits.start,
                    taps.network.subscribe().wait_for(|network| network.trap.is_none()),
                )
                .await,
            );
            let mut is_triggered = false;
            taps.network
                .send_modify(|network| is_triggered = network.trap.take().is_none());
            if is_triggered {
                taps.evidence().record_trap_triggered(taps.now_ms());
                return true;
            }
        }
        false
    }

    /// Injects the trial's fault. Returns when the cluster accepts writes again, also at the primary address.
    pub(super) async fn inject_trial_fault(&self, trial: Trial, roles: &TrialRoles) -> Result<Injected, String> {
        let (cluster, TrialRoles { old, new, .. }) = (self.cluster, roles);
        let mut injected = Injected {
            missed: None,
            saved_changes: Vec::new(),
        };
        match trial {
            Trial::Crash => {
                if roles.takeover == Takeover::Standby {
                    cluster.wait_for_catchup(old, new).await?;
                } else {
                    injected.saved_changes = self.save_changes_of(old).await?;
                }
                self.fail_over(PowerAction::Kill.command_for(old.clone()), DETECTION_DELAY, roles)
                    .await?;
            }
            Trial::Disconnect => self.release_held_message(),
            Trial::Frozen => {
                self.fail_over(PowerAction::Freeze.command_for(old.clone()), DETECTION_DELAY, roles)
                    .await?;
            }
            Trial::Cut => {
                let isolate = LinkCommand::Inject(LinkFaultKind::Cut, LinkSelector::Of(LinkEnd::Node(old.clone())));
                self.fail_over(isolate.into(), DETECTION_DELAY, roles).await?;
            }
            Trial::Outage => {
                self.fail_over(PowerAction::Kill.command_for(old.clone()), self.limits.outage, roles)
                    .await?;
            }
            Trial::Promotion => {
                self.fail_over(PowerAction::Kill.command_for(old.clone()), DETECTION_DELAY, roles)
                    .await?;
            }
            Trial::Switchover => {
                cluster.execute(HandoverCommand::Switchover(new.clone())).await?;
                cluster.wait_until("the old primary to follow", is_healthy).await?;
                let opened = self.addresses.taps.evidence().opened;
                sleep(self.limits.ttl).await;
                // A program that rarely writes must not pass by luck.
                let has_tried =
                    |evidence: &Evidence| evidence.opened > opened || evidence.has_tried_write_since_fault(new);
                self.wait_for_evidence(has_tried).await;
                if !has_tried(&self.addresses.taps.evidence()) {
                    injected.missed = Some(("it didn't connect while its address was stale", WRITE_MORE));
                }
            }
            Trial::Full => {
                self.exhaust_connections(old).await?;
                let is_caused_by_fault = |state: &String| FULL_ERRORS.contains(&state.as_str());
                if !self.addresses.taps.evidence().errors.keys().any(is_caused_by_fault) {
                    injected.missed = Some(("none of its connections was ended or refused", ""));
                }
            }
            Trial::Restart => {
                self.interrupt_service(PowerAction::Stop.command_for(old.clone()), DETECTION_DELAY)
                    .await?;
                cluster.execute(PowerAction::Start.command_for(old.clone())).await?;
            }
        }
        cluster
            .wait_until("the primary to answer", |lab| {
                find_node(lab, new).is_some_and(Node::is_responding)
            })
            .await?;
        self.addresses.route_to_primary(&cluster.lab(), new);
        Ok(injected)
    }

    /// Replay pauses meanwhile: the limit would reach the standbys too, and only this server is to be full.
    async fn exhaust_connections(&self, primary: &NodeName) -> Result<(), String> {
        let standbys = standbys_matching(&self.cluster.lab(), |_, _| true);
        for standby in &standbys {
            self.cluster.execute(NodeCommand::PauseReplay(standby.clone())).await?;
        }

        let allow = self.connection_limit_statements(primary, None).await?;
        let refuse = self.connection_limit_statements(primary, Some(0)).await?;
        self.cluster.execute(sql_command(primary, &refuse)).await?;
        self.cluster
            .execute(sql_command(primary, &sql::terminate_program_sessions()))
            .await?;
        self.release_held_message();
        sleep(FULL_DURATION).await;

        self.cluster.execute(sql_command(primary, &allow)).await?;
        for standby in &standbys {
            self.cluster.execute(NodeCommand::ResumeReplay(standby.clone())).await?;
        }
        Ok(())
    }

    async fn connection_limit_statements(&self, node: &NodeName, limit: Option<u32>) -> Result<String, String> {
        let query = sql::select_connection_limit_statements(limit);
        let statements = (self.cluster.control)(node)?.query_column(&query).await;
        statements
            .map(|all| all.join("; "))
            .map_err(|why| format!("can't read the roles of {node}: {why}"))
    }

    fn release_held_message(&self) {
        self.addresses.taps.network.send_modify(|network| network.holds = false);
    }

    async fn interrupt_service(&self, fault: Command, duration: Duration) -> Result<(), String> {
        self.cluster.execute(fault).await?;
        self.release_held_message();
        sleep(duration).await;
        Ok(())
    }

    /// Doesn't fence: that would close the connections that the program must abandon on its own.
    async fn fail_over(&self, fault: Command, after: Duration, roles: &TrialRoles) -> Result<(), String> {
        self.interrupt_service(fault, after).await?;
        if roles.takeover == Takeover::Standby {
            self.cluster
                .execute(HandoverCommand::Promote(roles.new.clone()))
                .await?;
            for other in standbys_of(&self.cluster.lab(), &roles.old) {
                // One that was ahead can't follow. It still answers reads, and `repair` rejoins it.
                let follow = MemberCommand::Follow {
                    standby: other.name.clone(),
                    upstream: roles.new.clone(),
                };
                drop(self.cluster.try_execute(follow).await);
            }
        }
        Ok(())
    }

    /// Heals all faults and makes every other node follow its primary.
    pub(super) async fn repair_cluster(&self) -> Result<(), String> {
        let (cluster, network) = (self.cluster, &self.addresses.taps.network);
        let is_up = |node: &Node| !node.is_down();
        for name in standbys_matching(&cluster.lab(), |_, node| node.upstream.is_none() && is_up(node)) {
            cluster.execute(PowerAction::Kill.command_for(name)).await?;
        }
        if cluster.lab().iter().any(|group| !group.faults().is_empty()) {
            cluster.execute(Command::HEAL).await?;
        }
        network.send_modify(|network| network.cut = None);
        let needs_rejoin = |group: Model, node: &Node| {
            let upstream = node.upstream.as_ref().and_then(|upstream| group.node(upstream));
            !upstream.is_some_and(is_up) || group.standby_status(node).link == LinkStatus::Forked
        };
        while !is_healthy(&cluster.lab()) {
            let is_due = |lab: &Lab| {
                is_healthy(lab) || (lab.shared.ops.is_empty() && !standbys_matching(lab, needs_rejoin).is_empty())
            };
            cluster.wait_until("all standbys to stream", is_due).await?;
            for name in standbys_matching(&cluster.lab(), needs_rejoin) {
                cluster
                    .execute(MemberCommand::Rejoin {
                        node: name,
                        method: None,
                    })
                    .await?;
            }
        }
        let primary = network.borrow().routes[PRIMARY].clone();
        self.addresses.route_to_primary(&cluster.lab(), &primary);
        Ok(())
    }
}

/// The nodes that aren't their group's primary and match the predicate.
fn standbys_matching(lab: &Lab, predicate: impl Fn(Model, &Node) -> bool) -> Vec<NodeName> {
    let all = lab
        .iter()
        .flat_map(|group| group.group.nodes.iter().map(move |node| (group, node)));
    let found = all.filter(|(group, node)| group.primary.as_ref() != Some(&node.name) && predicate(*group, node));
    found.map(|(_, node)| node.name.clone()).collect()
}

pub(super) fn is_healthy(lab: &Lab) -> bool {
    let is_unhealthy = |group: Model, node: &Node| {
        !node.is_responding() || group.standby_status(node).link != LinkStatus::Connected(Stream::Streaming)
    };
    lab.shared.ops.is_empty() && standbys_matching(lab, is_unhealthy).is_empty()
}
