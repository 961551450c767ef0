//! The values that a frame is drawn from, and the measurements behind them.

use replab_cluster::Node;
use replab_cluster::incident::lanes::{LaneOwner, LaneState};
use replab_cluster::nodes::watch::comparison::{Comparison, Presence};
use replab_cluster::primaries::subscriptions::SubscriptionStatus;
use replab_cluster::replication::largest_lag::LargestLag;
use replab_cluster::replication::waiting_commits::BlockedCommit;
use replab_cluster::symptom::Symptom;
use replab_cluster::work::commit_cost::Latency;
use replab_cluster::work::marked_write::Visibility;
use replab_cluster::work::stale_share::StaleShare;
use replab_control::diagnosis::clients::ClientsState;
use replab_control::diagnosis::findings::Subject;
use replab_control::diagnosis::situation::Situation;
use replab_data::terms::{CommitLevel, SyncState};
use replab_data::{NodeName, Stamp};
use replab_lab::{Lab, LabModel};
use replab_ui::panels::topology::ServerMarks;

#[derive(Clone, Debug)]
pub struct Frame {
    pub at: Stamp,
    pub is_sandbox: bool,
    /// Whether a lesson hides faults or warnings. A healthy state line is then blank.
    pub hides_faults: bool,
    pub situation: Situation,
    /// The number of the group that it is about.
    pub subject: usize,
    pub groups: Vec<GroupFrame>,
    pub lag: LargestLag,
    pub has_link_fault: bool,
    pub subscriptions: Vec<SubscriptionStatus>,
    /// Whether rows are known or suspected to differ between primaries.
    pub may_differ: bool,
    pub conflict: Option<ConflictColumn>,
}

#[derive(Clone, Debug)]
pub struct ConflictColumn {
    pub key: String,
    pub age_ms: u64,
    pub is_marked_different: bool,
    /// By primary.
    pub values: Vec<(NodeName, Option<String>)>,
}

#[derive(Clone, Debug)]
pub struct GroupFrame {
    pub servers: Vec<Server>,
    /// The server that has the clients' block; None if there is no such block.
    pub target: Option<NodeName>,
    pub clients: ClientsState,
    pub clients_lane: LaneState,
    pub ms_since_ack: Option<u64>,
    pub has_blocked_client: bool,
    pub level: CommitLevel,
    pub latency: Option<Latency>,
    /// Since the last promotion or `verify`.
    pub ms_since_result: u64,
    pub stale: Option<StaleShare>,
    pub ms_since_stale_read: Option<u64>,
    pub why_reports_stale_reads: bool,
    pub has_heartbeat: bool,
    /// Whether the primary's WAL grows faster than the heartbeat would make it.
    pub has_other_wal: bool,
}

#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent marks")]
pub struct Server {
    pub marks: ServerMarks,
    pub lane: LaneState,
    /// With what a sandbox draws over it.
    pub has_healthy_lane: bool,
    /// Whether a finding says that it isn't streaming.
    pub is_without_wal: bool,
    pub gives_no_answer: bool,
    /// False for a restored copy, an empty machine, and a server of another cluster.
    pub is_member: bool,
    pub is_responding: bool,
    pub is_down: bool,
    pub is_primary: bool,
    pub is_labs_primary: bool,
    /// Whether it was the primary before the last change.
    pub is_last_primary: bool,
    pub is_from_archive: bool,
    pub is_synchronous: bool,
    pub is_read_from: bool,
    /// By its own sample, and an earlier one of the primary.
    pub least_lag_bytes: u64,
    pub own_row: Option<Visibility>,
    pub watched: Option<Watched>,
}

#[derive(Clone, Debug)]
pub struct Watched {
    pub is_live: bool,
    pub is_marked_different: bool,
    pub first_value: Option<String>,
}

impl Frame {
    pub fn of(lab: &Lab) -> Self {
        let shared = &lab.shared;
        let (subject, situation) = lab.situation(0);
        let hidden = shared.disclosure();
        let is_sandbox = !shared.lesson.is_playing;
        let watch = shared.watch.as_ref().map(|watch| Comparison::of(lab, watch));
        let conflict = shared.current_conflict_row().map(|row| {
            let values = shared.values_of_conflict_row(&row).into_iter();
            let by_primary = values.filter_map(|(group, value)| Some((shared.primaries.get(&group)?.clone(), value)));
            ConflictColumn {
                age_ms: shared.now.ms_since(row.at),
                is_marked_different: row.differs(),
                values: by_primary.collect(),
                key: row.key,
            }
        });
        let is_subscribed = |[a, b]: &[NodeName; 2]| {
            let mut plans = shared.subscriptions.iter();
            plans.any(|plan| [(a, b), (b, a)].contains(&(&plan.from, &plan.to)))
        };

        Self {
            at: shared.now,
            is_sandbox,
            hides_faults: hidden.hides_faults || hidden.hides_diagnosis,
            situation,
            subject: subject.number,
            groups: lab.iter().map(|model| group(lab, model, watch.as_ref())).collect(),
            lag: lab.largest_lag(),
            has_link_fault: !shared.links.is_healthy(),
            subscriptions: shared.drawn_subscriptions().cloned().collect(),
            may_differ: !shared.differences.is_empty() || shared.row_gaps.iter().any(|gap| is_subscribed(&gap.sides)),
            conflict: if is_sandbox { conflict } else { None },
        }
    }

    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.groups.iter().flat_map(|group| &group.servers)
    }

    pub fn servers_mut(&mut self) -> impl Iterator<Item = &mut Server> {
        self.groups.iter_mut().flat_map(|group| &mut group.servers)
    }
}

fn group(lab: &Lab, model: LabModel, watch: Option<&Comparison>) -> GroupFrame {
    let now = model.shared.now;
    let has_block = model.writer.away.is_none() && (model.writer.plan.clients > 0 || model.script().is_none());
    let promoted_at = model.primary_changes.last().map(|change| change.at);
    let verified_at = model.verification.as_ref().map(|verification| verification.at);
    let last_stale = model.readers.last_minute.iter().rfind(|counts| counts.stale > 0);
    let stale = model.readers.last_seconds.share();
    let servers = ServerMarks::of_group(model).into_iter();

    GroupFrame {
        servers: servers.map(|marks| server(lab, model, marks, watch)).collect(),
        target: if has_block {
            model.write_target_name().cloned()
        } else {
            None
        },
        clients: model.clients_state(),
        clients_lane: model.incidents.state_of_clients(),
        ms_since_ack: model.incidents.last_acknowledged_at().map(|at| now.ms_since(at)),
        has_blocked_client: model.blocked_commits().iter().any(BlockedCommit::is_from_lab_client),
        level: model.writer.level(),
        latency: model.commit_latency(),
        ms_since_result: now.ms_since(promoted_at.max(verified_at).unwrap_or_default()),
        stale,
        ms_since_stale_read: last_stale.map(|counts| now.ms_since(counts.at)),
        why_reports_stale_reads: stale > Some(StaleShare::None)
            && model
                .node_statuses()
                .iter()
                .any(|status| status.has_stale_reads || !status.healthy),
        has_heartbeat: model.heartbeat,
        has_other_wal: model
            .primary_node()
            .is_some_and(|node| node.wal_rates.iter().any(|rate| *rate > 6_000)),
    }
}

fn server(lab: &Lab, model: LabModel, marks: ServerMarks, watch: Option<&Comparison>) -> Server {
    let node = model.group.node(&marks.name).unwrap();
    let owner = LaneOwner::Node(node.name.clone());
    let lane = model.incidents.state_of(&owner);
    let mut overlays = model.incidents.sandbox_lanes.iter();
    let is_marked = overlays.any(|overlay| overlay.owner == owner && overlay.state() != LaneState::Absent);
    // The findings are slow to derive.
    let is_without_wal = !node.symptoms.is_empty()
        && (model.findings_of(node).iter())
            .any(|finding| finding.symptom == Symptom::NotConnected && finding.subject == Subject::Node);
    let status = model.standby_status(node);
    let identifier = node.sample.as_ref().map(|sample| sample.system_identifier);
    let is_foreign = identifier.is_some() && identifier != model.system_identifier;
    let is_empty = node.sample.is_none() && node.upstream.is_none();
    let marked = model.shared.marked_write.as_ref();
    let last_change = model.primary_changes.last();

    Server {
        lane,
        has_healthy_lane: lane.is_healthy() && !is_marked,
        is_without_wal,
        gives_no_answer: model.gives_no_answer(node),
        is_member: !node.is_restored && !is_foreign && !is_empty,
        is_responding: node.is_responding(),
        is_down: node.is_down(),
        is_primary: node.is_primary() || model.is_just_promoted(node),
        is_labs_primary: model.primary.as_ref() == Some(&node.name),
        is_last_primary: last_change.is_some_and(|change| change.old.as_ref() == Some(&node.name)),
        is_from_archive: status.from_archive,
        is_synchronous: matches!(status.sync_state, Some(SyncState::Sync | SyncState::Quorum))
            && node.upstream.as_ref() == model.write_target_name(),
        is_read_from: model.readers.targets.nodes.contains(&node.name),
        least_lag_bytes: least_lag_bytes(model, node).unwrap_or(0),
        own_row: marked.map(|marked| marked.visibility_on(node, lab.group_at(marked.group).state())),
        watched: watch.and_then(|watch| watched(watch, node)),
        marks,
    }
}

fn least_lag_bytes(model: LabModel, node: &Node) -> Option<u64> {
    let primary = model.primary_node().filter(|primary| primary.history == node.history)?;
    let earlier = primary
        .previous_position
        .filter(|earlier| Some(earlier.sampled_at) < node.sampled_at)?;
    Some(earlier.wal.bytes_ahead_of(node.sample.as_ref()?.replayed?))
}

fn watched(watch: &Comparison, node: &Node) -> Option<Watched> {
    let index = watch.servers.iter().position(|server| server.node.name == node.name)?;
    let mut cells = watch.rows.iter().map(|row| &row.cells[index]);
    let first_value = cells.clone().find_map(|cell| match cell.presence {
        Presence::Present(values) => values.first()?.clone(),
        Presence::Absent | Presence::Unknown => None,
    });
    Some(Watched {
        is_live: watch.servers[index].is_live(),
        is_marked_different: cells.any(|cell| cell.differs),
        first_value,
    })
}
