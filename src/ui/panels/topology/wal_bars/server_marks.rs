//! What a server's row says, as values. The row is drawn from these, and the tests check them.

use replab_cluster::Node;
use replab_cluster::replication::wal_extent::WalExtent;
use replab_cluster::work::loss_status::Loss;
use replab_data::NodeName;
use replab_data::terms::SyncState;
use replab_data::work::write_ids::count_ids;
use replab_lab::LabModel;

use super::is_plain_standby;
use crate::panels::topology::links::StreamState;
use crate::panels::topology::tree::NodeTree;

/// A healthy standby's lag is only noted from this many bytes on, or it would come and go all the time.
const NOTABLE_LAG_BYTES: u64 = 8 * 1024;

#[derive(Clone, Debug)]
pub struct ServerMarks {
    pub name: NodeName,
    /// What its bar shows; None if it has none.
    pub extent: Option<WalExtent>,
    /// Whether its WAL beyond the fork is marked as having lost writes.
    pub has_lost_writes: bool,
    pub note: BarNote,
    /// Its link to its upstream; None unless it is a standby.
    pub stream: Option<StreamState>,
    /// Whether the clients' commits wait for it, so that its link is heavy.
    pub is_waited_for: bool,
    /// Whether blocked commits are waiting for it.
    pub is_awaited: bool,
}

/// What the end of a bar means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BarNote {
    /// The note says what the server is doing instead.
    Activity,
    /// It has so many acknowledged writes that the primary lacks. Unless `verify` has found them there, it has
    /// acknowledged them, but couldn't be read.
    Stranded {
        writes: u64,
        is_found: bool,
    },
    /// It has so many bytes beyond the fork.
    Diverged(u64),
    /// The same, but they are known to have nothing that counts as lost.
    Unacknowledged(u64),
    Newest,
    /// The bars stand still, although the WAL grows by the lab's heartbeat.
    PlusHeartbeat,
    /// In bytes.
    Behind(u64),
    Nothing,
}

impl ServerMarks {
    /// Those of a group's servers.
    pub fn of_group(model: LabModel) -> Vec<Self> {
        let tree = NodeTree::of(model);
        (0..tree.branches.len()).map(|branch| Self::of(&tree, branch)).collect()
    }

    pub(in crate::panels::topology) fn of(tree: &NodeTree, branch: usize) -> Self {
        let model = tree.model;
        let node = tree.node(branch);
        let status = tree.standby_status(branch);
        let extent = model
            .wal_extent(node, status)
            .map(|extent| without_heartbeat(extent, model));

        // A commit may also be blocked on its way to the server, or back.
        let is_awaited = model.blocked_commits().iter().any(|commit| commit.listed)
            && model.required_standbys().includes_standby(node.application_name())
            && !node.is_primary_now();
        let sync_state = status.and_then(|status| status.sync_state);
        let is_synchronous = matches!(sync_state, Some(SyncState::Sync | SyncState::Quorum))
            && node.upstream.as_ref() == model.write_target_name();

        let stranded = stranded_writes(node, model);
        let change = model.change_that_abandoned(node);
        let loss = change.and_then(|change| model.disclosed_loss_of(change));
        // An old primary's last sample may be from before the writes that it has lost.
        let may_have_them =
            extent.is_some_and(|extent| extent.bytes_beyond_fork() > 0 || (extent.fork.is_some() && node.is_primary()));
        let is_lossy = may_have_them && loss.as_ref().is_some_and(Loss::is_lost);

        Self {
            name: node.name.clone(),
            extent,
            has_lost_writes: is_lossy || stranded.is_some() || has_lost_marked_write(node, model),
            note: match (extent, stranded) {
                (None, _) => BarNote::Activity,
                _ if node.phase.is_some() || node.is_restored => BarNote::Activity,
                (Some(extent), Some(stranded)) if extent.fork.is_some() => stranded,
                (Some(extent), _) => match extent.bytes_beyond_fork() {
                    0 => note_on_lag(tree, branch),
                    bytes if loss.as_ref().is_some_and(Loss::is_nothing) => BarNote::Unacknowledged(bytes),
                    bytes => BarNote::Diverged(bytes),
                },
            },
            stream: status.map(|_| tree.upstream_stream_state(branch)),
            is_waited_for: is_awaited || (is_synchronous && model.writer.level().waits_for_standbys()),
            is_awaited,
        }
    }

    pub fn bytes_beyond_fork(&self) -> u64 {
        self.extent.map_or(0, |extent| extent.bytes_beyond_fork())
    }
}

/// While nobody can write, a bar that grew would suggest that somebody is writing.
fn without_heartbeat(extent: WalExtent, model: LabModel) -> WalExtent {
    match model.wal_end_without_heartbeat() {
        Some(end) if extent.fork.is_none() => WalExtent {
            end: extent.end.min(end),
            replayed: extent.replayed.min(end),
            fork: None,
        },
        _ => extent,
    }
}

fn has_lost_marked_write(node: &Node, model: LabModel) -> bool {
    let marked = model.shared.marked_write.as_ref();
    marked.is_some_and(|marked| marked.server == node.name && marked.is_lost(model.state()))
}

fn stranded_writes(node: &Node, model: LabModel) -> Option<BarNote> {
    let verification = model.current_verification()?;
    let (writes, is_found) = match verification.held.get(&node.name) {
        Some(held) => (held, true),
        None if node.is_primary() && verification.unread.contains(&node.name) => {
            (&model.change_that_abandoned(node)?.counted.as_ref()?.writes, false)
        }
        None => return None,
    };
    let writes = count_ids(writes);
    (writes > 0).then_some(BarNote::Stranded { writes, is_found })
}

/// The end of a silent primary's WAL is unknown, and in a split brain each side has a newest WAL of its own.
fn note_on_lag(tree: &NodeTree, branch: usize) -> BarNote {
    let model = tree.model;
    let node = tree.node(branch);
    let primary = model.primary_node();
    let Some(primary) = primary.filter(|primary| primary.is_responding() || primary.is_down()) else {
        return BarNote::Nothing;
    };

    if primary.name == node.name && model.group_name.is_none() {
        return match model.wal_end_without_heartbeat() {
            Some(_) => BarNote::PlusHeartbeat,
            None if node.accepts_writes() && model.rival_primaries().next().is_none() => BarNote::Newest,
            None => BarNote::Nothing,
        };
    }
    match tree
        .standby_status(branch)
        .and_then(|status| model.bytes_behind(status))
    {
        Some(bytes) if bytes >= NOTABLE_LAG_BYTES || (bytes > 0 && !is_plain_standby(tree, branch)) => {
            BarNote::Behind(bytes)
        }
        _ => BarNote::Nothing,
    }
}
