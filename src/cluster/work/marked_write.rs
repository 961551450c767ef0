//! The row that the user has written with `write 1`, and where a read would find it. The screen marks it on the bars.
//!
//! Every server is asked for the row again and again, because a position in the WAL doesn't show visibility: while a
//! commit waits for a synchronous standby, the primary has the row in its WAL, and still hides it. A lesson only
//! marks writes if one of its texts highlights `own-row`.

use std::collections::BTreeMap;

use replab_data::work::write_ids::WriteIds;
use replab_data::{Lsn, NodeName, Stamp, WriteId};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::{Cluster, Model, ModelMut, Node};

/// The mark stays for this long once all servers give the same answer, unless a lesson's text is about it.
const LINGER_MS: u64 = 15_000;

/// What a read of the marked row on one server would return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    Visible,
    NotVisible,
    /// It isn't visible on the server that it was written to, because its commit hasn't returned.
    CommitWaiting,
    /// It was acknowledged, but a failover has left it on another timeline than this server's.
    Lost,
    /// The server doesn't answer.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkedWrite {
    pub id: WriteId,
    /// The number of the group whose client has sent it.
    pub group: usize,
    /// The server that it was sent to.
    pub server: NodeName,
    /// That server's timeline then, as an index into the group's `timelines`.
    pub history: Option<usize>,
    pub sent_at: Stamp,
    /// The end of that server's WAL in its first sample after the write, or in its last one until there is such a sample.
    pub position: Lsn,
    is_position_sampled: bool,
    /// Whether each server that answers has found the row.
    answers: BTreeMap<NodeName, bool>,
    answers_changed_at: Stamp,
}

impl MarkedWrite {
    /// `model` is the write's own group; `node` may belong to any group.
    pub fn visibility_on(&self, node: &Node, model: Model) -> Visibility {
        let is_on_new_timeline = model.node(&node.name).is_some() && node.history != self.history;
        match self.answers.get(&node.name) {
            _ if !node.is_responding() => Visibility::Unknown,
            None => Visibility::Unknown,
            Some(true) => Visibility::Visible,
            Some(false) if node.name == self.server && self.is_pending(model) => Visibility::CommitWaiting,
            Some(false) if is_on_new_timeline && self.is_lost(model) => Visibility::Lost,
            Some(false) => Visibility::NotVisible,
        }
    }

    fn is_in(&self, ids: &WriteIds) -> bool {
        ids.get(&self.id.client).is_some_and(|all| all.contains(self.id.seq))
    }

    fn is_acknowledged(&self, model: Model) -> bool {
        self.is_in(&model.ledger.acked) || self.is_in(&model.ledger.warned)
    }

    fn is_pending(&self, model: Model) -> bool {
        !self.is_acknowledged(model) && !self.is_in(&model.ledger.failed) && !self.is_in(&model.ledger.unknown)
    }

    /// Whether it was acknowledged, and a new primary doesn't have it.
    pub fn is_lost(&self, model: Model) -> bool {
        let lacks_it = |node: &Node| node.history != self.history && self.answers.get(&node.name) == Some(&false);
        self.is_acknowledged(model) && model.primary_node().is_some_and(lacks_it)
    }

    fn is_over(&self, cluster: &Cluster) -> bool {
        let mut nodes = cluster.groups.iter().flat_map(|group| &group.nodes);
        let first = self.answers.values().next();
        let all_agree = nodes.all(|node| first.is_some() && self.answers.get(&node.name) == first);
        let has_lingered = cluster.shared.now.ms_since(self.answers_changed_at) >= LINGER_MS;
        all_agree
            && has_lingered
            && !cluster.shared.lesson.is_about_own_row
            && !self.is_pending(cluster.group_at(self.group))
    }
}

impl Model<'_> {
    /// Whether the next single write can be marked. The previous one keeps its mark until its commit returns.
    pub fn can_mark_write(self) -> bool {
        let is_waiting = |marked: &MarkedWrite| marked.group == self.number && marked.is_pending(self);
        !self.shared.lesson.leaves_writes_unmarked && !self.shared.marked_write.as_ref().is_some_and(is_waiting)
    }
}

/// Marks a write that a client of this group has just sent, and starts asking the servers for it.
pub fn on_sent(model: &mut ModelMut, id: WriteId) -> Vec<Effect> {
    let target = model.writer.plan.target.as_ref();
    let Some(server) = target.and_then(|name| model.node(name)) else {
        return Vec::new();
    };

    model.shared.marked_write = Some(MarkedWrite {
        id,
        group: model.number,
        server: server.name.clone(),
        history: server.history,
        sent_at: model.shared.now,
        position: server.sample.as_ref().map_or_default(|sample| sample.wal),
        is_position_sampled: false,
        answers: BTreeMap::new(),
        answers_changed_at: model.shared.now,
    });
    vec![Effect::FindWrite(Some(id))]
}

/// Stores whether a server has found the write; None if it has stopped answering.
pub fn on_answer(cluster: &mut Cluster, id: WriteId, node: NodeName, is_found: Option<bool>) -> Vec<Effect> {
    if let Some(marked) = cluster.shared.marked_write.as_mut().filter(|marked| marked.id == id) {
        marked.answers_changed_at = cluster.shared.now;
        match is_found {
            Some(is_found) => marked.answers.insert(node, is_found),
            None => marked.answers.remove(&node),
        };
    }
    Vec::new()
}

/// Places the mark once a sample shows where the write is, and removes it when it has nothing more to show.
pub fn follow(cluster: &mut Cluster) -> Vec<Effect> {
    let Some(mut marked) = cluster.shared.marked_write.take() else {
        return Vec::new();
    };
    if cluster.shared.is_resetting() || marked.is_over(cluster) {
        return vec![Effect::FindWrite(None)];
    }

    if !marked.is_position_sampled
        && let Some(server) = cluster.groups[marked.group].node(&marked.server)
        && let Some(sample) = &server.sample
    {
        marked.position = sample.wal;
        marked.is_position_sampled = server.sample_started_at() > Some(marked.sent_at);
    }
    cluster.shared.marked_write = Some(marked);
    Vec::new()
}
