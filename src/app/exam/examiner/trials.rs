//! The faults that each trial injects, and how the cluster is repaired afterwards.
//!
//! # Adding a trial
//!
//! 1. In `src/data/work/exam.rs`, append a `Trial` variant and a row of `TRIALS`, in the same order. The
//!    command line takes its values from that table. Leave `DEFAULT_TRIAL_COUNT` as it is: another default trial would
//!    change the order that each seed produces.
//! 2. In this file, inject the fault in `inject_trial_fault`, and make sure that `repair_cluster`
//!    undoes it. `TrialRoles::assign_for_trial` chooses the next primary, or says why the trial can't run.
//! 3. In `await_fault_point`, choose the point in the protocol at which the fault starts, using a `Trap` from
//!    `src/exam/tap.rs`.
//! 4. `src/exam/evidence.rs` evaluates the application's recovery, and `src/exam/commits.rs` what it committed. Add the
//!    suggested fix there.
//! 5. Test it in `tests/model/exam.rs` and `tests/e2e/exam.rs`. Add it to `docs/applications/exam.md`, and to `TRIALS`
//!    in `tests/clients/table.py`.

use std::time::Duration;

use replab_cluster::Node;
use replab_cluster::command::{Command, HandoverCommand, LinkCommand, MemberCommand, NodeCommand};
use replab_cluster::replication::status::LinkStatus;
use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::network::links::{LinkEnd, LinkFaultKind, LinkSelector};
use replab_data::terms::Stream;
use replab_data::work::exam::Trial;
use replab_exam::WriteEffect;
use replab_exam::changes::RowChanges;
use replab_exam::evidence::{Evidence, Takeover};
use replab_exam::tap::{PRIMARY, Trap};
use replab_lab::{Lab, LabModel};
use replab_pg::sql;
use tokio::time::{sleep, timeout};

use super::cluster::{find_node, sql_command, standbys_of};
use super::{Examiner, WRITE_MORE};

/// The time until a failover manager acts.
const DETECTION_DELAY: Duration = Duration::from_secs(1);
/// How long the server refuses new connections.
const FULL_DURATION: Duration = Duration::from_secs(3);
/// The SQLSTATEs that the trial `full` causes: `admin_shutdown` and `too_many_connections`.
const FULL_ERRORS: [&str; 2] = ["57P01", "53300"];

/// The primary before a trial, and after it.
pub(super) struct TrialRoles {
    pub old: NodeName,
    pub new: NodeName,
    pub takeover: Takeover,
}

impl TrialRoles {
    /// Chooses the primary after the trial. `standby_being_read` is a standby that the program reads from. The error
    /// says why the trial can't run.
    pub(super) fn assign_for_trial(
        trial: Trial,
        lab: &Lab,
        old: NodeName,
        standby_being_read: Option<&NodeName>,
    ) -> Result<Self, String> {
        let platform = &lab.shared.platform;
        if trial == Trial::Cut
            && let Some(why) = &platform.direct_links
        {
            return Err(format!("Links can't be cut here: {why}"));
        }

        let standbys: Vec<&NodeName> = standbys_of(lab, &old).into_iter().map(|node| &node.name).collect();
        let other_primary = lab
            .groups
            .iter()
            .filter_map(|group| group.primary.as_ref())
            .find(|primary| **primary != old);

        // The last standby takes over, so that a program that takes the first host which answers can't pass by luck.
        let last_standby = standbys.last().copied();
        let new = match trial {
            Trial::Full | Trial::Restart | Trial::Disconnect => Ok(&old),
            Trial::Switchover | Trial::Promotion if last_standby.is_none() => Err("The primary has no standby."),
            Trial::Promotion => standby_being_read
                .filter(|read| standbys.contains(read))
                .ok_or("The program doesn't read from a standby (REPLAB_STANDBY)."),
            _ => last_standby.or(other_primary).ok_or("No other server could take over."),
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
    /// Why the fault never reached the program, and the advice for that; None if it did.
    pub missed: Option<(&'static str, &'static str)>,
    /// Row changes that only the failed server had recorded.
    pub saved_changes: Vec<RowChanges>,
}

impl Examiner<'_> {
    /// Waits for the point in the program's work at which the trial's fault starts. False if it doesn't come.
    pub(super) async fn await_fault_point(&self, trial: Trial, primary: &NodeName) -> bool {
        let taps = &self.addresses.taps;
        let effect;
        let has_transactions;
        {
            let evidence = taps.evidence();
            effect = evidence.effect;
            has_transactions = evidence.has_transactions;
        }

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
            let mut network = taps.network.subscribe();
            let _ = timeout(self.limits.start, network.wait_for(|network| network.trap.is_none())).await;

            // A tap removes the trap when it triggers. Otherwise it is removed here.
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
        let cluster = self.cluster;
        let TrialRoles { old, new, .. } = roles;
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
                self.fail_over(Command::power(PowerAction::Kill, old.clone()), DETECTION_DELAY, roles)
                    .await?;
            }
            Trial::Disconnect => self.release_held_message(),
            Trial::Frozen => {
                self.fail_over(Command::power(PowerAction::Freeze, old.clone()), DETECTION_DELAY, roles)
                    .await?;
            }
            Trial::Cut => {
                let isolate = LinkCommand::Inject(LinkFaultKind::Cut, LinkSelector::Of(LinkEnd::Node(old.clone())));
                self.fail_over(isolate.into(), DETECTION_DELAY, roles).await?;
            }
            Trial::Outage => {
                self.fail_over(
                    Command::power(PowerAction::Kill, old.clone()),
                    self.limits.outage,
                    roles,
                )
                .await?;
            }
            Trial::Promotion => {
                self.fail_over(Command::power(PowerAction::Kill, old.clone()), DETECTION_DELAY, roles)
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
                self.interrupt_service(Command::power(PowerAction::Stop, old.clone()), DETECTION_DELAY)
                    .await?;
                cluster.execute(Command::power(PowerAction::Start, old.clone())).await?;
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

    /// Ends the program's sessions on the primary, and refuses new ones for a while. Replay pauses meanwhile, because
    /// the connection limit would reach the standbys too.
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
            .map_err(|why| format!("can't read the roles on {node}: {why}"))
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

    /// Injects the fault, and promotes the new primary after this delay if it is a standby. Doesn't fence: that would
    /// close the connections that the program must abandon on its own.
    async fn fail_over(&self, fault: Command, after: Duration, roles: &TrialRoles) -> Result<(), String> {
        self.interrupt_service(fault, after).await?;
        if roles.takeover == Takeover::Standby {
            self.cluster
                .execute(HandoverCommand::Promote(roles.new.clone()))
                .await?;
            for other in standbys_of(&self.cluster.lab(), &roles.old) {
                // A standby that was ahead can't follow. It still answers reads, and `repair_cluster` rejoins it.
                let follow = MemberCommand::Follow {
                    standby: other.name.clone(),
                    upstream: roles.new.clone(),
                };
                let _ = self.cluster.try_execute(follow).await;
            }
        }
        Ok(())
    }

    /// Heals all faults and makes every other node follow its primary.
    pub(super) async fn repair_cluster(&self) -> Result<(), String> {
        let cluster = self.cluster;
        let network = &self.addresses.taps.network;
        let is_up = |node: &Node| !node.is_down();
        for name in standbys_matching(&cluster.lab(), |_, node| node.upstream.is_none() && is_up(node)) {
            cluster.execute(Command::power(PowerAction::Kill, name)).await?;
        }
        if cluster.lab().iter().any(|group| !group.faults().is_empty()) {
            cluster.execute(Command::HEAL).await?;
        }

        network.send_modify(|network| network.cut = None);
        let needs_rejoin = |group: LabModel, node: &Node| {
            let upstream = node.upstream.as_ref().and_then(|upstream| group.node(upstream));
            !upstream.is_some_and(is_up) || group.standby_status(node).link == LinkStatus::Forked
        };
        while !is_healthy(&cluster.lab()) {
            let is_healthy_or_stuck = |lab: &Lab| {
                is_healthy(lab) || (lab.shared.ops.is_empty() && !standbys_matching(lab, needs_rejoin).is_empty())
            };
            cluster
                .wait_until("all standbys to stream", is_healthy_or_stuck)
                .await?;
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
fn standbys_matching(lab: &Lab, predicate: impl Fn(LabModel, &Node) -> bool) -> Vec<NodeName> {
    let mut names = Vec::new();
    for group in lab.iter() {
        for node in &group.group.nodes {
            if group.primary.as_ref() != Some(&node.name) && predicate(group, node) {
                names.push(node.name.clone());
            }
        }
    }
    names
}

/// Whether no operation runs, and every standby responds and streams.
pub(super) fn is_healthy(lab: &Lab) -> bool {
    let is_unhealthy = |group: LabModel, node: &Node| {
        !node.is_responding() || group.standby_status(node).link != LinkStatus::Connected(Stream::Streaming)
    };
    lab.shared.ops.is_empty() && standbys_matching(lab, is_unhealthy).is_empty()
}
