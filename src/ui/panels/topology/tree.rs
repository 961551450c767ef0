//! The nodes of a group, ordered by who follows whom.

use std::cell::OnceCell;

use replab_cluster::Node;
use replab_cluster::replication::status::StandbyStatus;
use replab_data::NodeName;
use replab_data::terms::SyncState;
use replab_lab::LabModel;

use crate::view::View;

/// A node and its position in the tree.
pub(super) struct Branch<'a> {
    pub node: &'a Node,
    /// Index in `NodeTree::branches`.
    pub parent: Option<usize>,
}

/// The nodes of a group as a forest, parents before children. The drawings name a node by its index here.
pub(super) struct NodeTree<'a> {
    pub model: LabModel<'a>,
    pub branches: Vec<Branch<'a>>,
    /// The standbys' replication status. Only drawing needs it; layout doesn't.
    standbys: OnceCell<Vec<StandbyStatus>>,
}

impl<'a> NodeTree<'a> {
    pub(super) fn of(model: LabModel<'a>) -> Self {
        let nodes = &model.group.nodes;
        let mut tree = Self {
            model,
            branches: Vec::with_capacity(nodes.len()),
            standbys: OnceCell::new(),
        };

        if let Some(primary) = model.group.primary_node() {
            tree.add_subtree(primary, None);
        }
        for node in nodes {
            let is_root = upstream(node).is_none_or(|up| model.node(up).is_none());
            if is_root {
                tree.add_subtree(node, None);
            }
        }

        // Any nodes that are still missing follow each other in a circle. That shouldn't happen, but they are shown.
        for node in nodes {
            tree.add_subtree(node, None);
        }
        tree
    }

    /// Adds a node and all that follow it, unless it is in the tree already.
    fn add_subtree(&mut self, node: &'a Node, parent: Option<usize>) {
        if self.branches.iter().any(|branch| std::ptr::eq(branch.node, node)) {
            return;
        }

        let model = self.model;
        let index = self.branches.len();
        self.branches.push(Branch { node, parent });

        for child in &model.group.nodes {
            if upstream(child) == Some(&node.name) {
                self.add_subtree(child, Some(index));
            }
        }
    }

    pub(super) fn node(&self, branch_index: usize) -> &'a Node {
        self.branches[branch_index].node
    }

    pub(super) fn standby_status(&self, branch_index: usize) -> Option<&StandbyStatus> {
        self.standbys
            .get_or_init(|| self.model.lags())
            .iter()
            .find(|status| status.name == self.node(branch_index).name)
    }

    /// A standby's `sync_state`, if commits may wait for it: "sync" or "quorum".
    pub(super) fn sync_word(&self, branch_index: usize) -> Option<&'static str> {
        let state = self.standby_status(branch_index)?.sync_state?;
        matches!(state, SyncState::Sync | SyncState::Quorum).then(|| state.word())
    }

    pub(super) fn is_selected(&self, branch_index: usize, view: &View) -> bool {
        view.selected_node_in_group(self.model) == Some(&self.node(branch_index).name)
    }
}

/// The node that this one follows, unless it is a primary.
pub(crate) fn upstream(node: &Node) -> Option<&NodeName> {
    if node.is_primary() {
        None
    } else {
        node.upstream.as_ref()
    }
}
