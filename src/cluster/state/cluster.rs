//! A cluster: its groups, and what they have in common ([`Shared`]). A group is the nodes of one history: a primary with
//! its standbys, a rule, clients and a ledger.

use std::ops::{Deref, DerefMut, RangeInclusive};

use replab_data::nodes::topology::GroupName;
use replab_data::work::writer::client_id_range_of;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::{Group, Shared};

impl Group {
    /// The numbers of this group's clients; in a lab of one group, all numbers.
    pub fn client_id_range(&self) -> RangeInclusive<u32> {
        if self.group_name.is_some() {
            client_id_range_of(self.number)
        } else {
            0..=u32::MAX
        }
    }
}

/// All the servers of a lab: the groups, and what they have in common.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    /// Time, engine, links, operations and journal.
    pub shared: Shared,
    /// At least one, in the topology's order.
    pub groups: Vec<Group>,
}

/// A reference to one group, together with what the groups share. Most questions about a cluster need both.
#[derive(Clone, Copy, Debug)]
pub struct Model<'a> {
    /// What all groups have in common.
    pub shared: &'a Shared,
    pub group: &'a Group,
}

/// The mutable counterpart of [`Model`].
#[derive(Debug)]
pub struct ModelMut<'a> {
    /// What all groups have in common.
    pub shared: &'a mut Shared,
    pub group: &'a mut Group,
}

impl ModelMut<'_> {
    /// A read-only view.
    pub fn view(&self) -> Model<'_> {
        Model {
            shared: self.shared,
            group: self.group,
        }
    }
}

impl Default for Cluster {
    fn default() -> Self {
        Group::default().into()
    }
}

impl From<Group> for Cluster {
    fn from(group: Group) -> Self {
        Self {
            shared: Shared::default(),
            groups: vec![group],
        }
    }
}

impl Cluster {
    /// All groups, in the topology's order.
    pub fn iter(&self) -> impl Iterator<Item = Model<'_>> {
        self.groups.iter().map(|group| Model {
            shared: &self.shared,
            group,
        })
    }

    /// The first group; the only one of most labs.
    pub fn first_group(&self) -> Model<'_> {
        self.group_at(0)
    }

    /// The group with this number, or the first if there is none.
    pub fn group_at(&self, number: usize) -> Model<'_> {
        Model {
            shared: &self.shared,
            group: self.groups.get(number).unwrap_or(&self.groups[0]),
        }
    }

    /// The group with this number, to change it.
    pub fn nth_mut(&mut self, number: usize) -> ModelMut<'_> {
        ModelMut {
            shared: &mut self.shared,
            group: &mut self.groups[number],
        }
    }

    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// The number of the group that has this node.
    pub fn group_index_of_node(&self, node: &NodeName) -> Option<usize> {
        self.groups.iter().position(|group| group.node(node).is_some())
    }

    /// The number of the group with this name.
    pub fn group_index_by_name(&self, name: &GroupName) -> Option<usize> {
        self.groups
            .iter()
            .position(|group| group.group_name.as_ref() == Some(name))
    }

    /// Sets up groups with these names; a lab of one group needs no name.
    pub(crate) fn init_groups(&mut self, names: Vec<Option<GroupName>>) {
        let has_several = names.len() > 1;
        self.shared.group_names = if has_several {
            names.iter().flatten().cloned().collect()
        } else {
            Vec::new()
        };

        self.groups.resize_with(names.len().max(1), Group::default);
        for (number, (group, name)) in self.groups.iter_mut().zip(names).enumerate() {
            group.number = number;
            group.group_name = if has_several { name } else { None };
        }
    }

    /// Advances the clock and changes nothing else.
    pub fn advance_clock(&mut self, to: Stamp) {
        self.shared.now = self.shared.now.max(to);
    }

    /// Changes one group, and addresses the effects to it.
    pub fn with_group(&mut self, group: usize, apply: impl FnOnce(&mut ModelMut) -> Vec<Effect>) -> Vec<Effect> {
        route_effects(group, apply(&mut self.nth_mut(group)))
    }

    /// Changes each group in turn, and addresses the effects to it.
    pub fn for_each_group(&mut self, mut apply: impl FnMut(&mut ModelMut) -> Vec<Effect>) -> Vec<Effect> {
        (0..self.group_count())
            .flat_map(|group| self.with_group(group, &mut apply))
            .collect()
    }
}

/// Wraps effects for a group's clients or nodes in [`Effect::Of`]; the first group's stay bare, as in a lab that has no
/// other.
pub fn route_effects(group: usize, effects: Vec<Effect>) -> Vec<Effect> {
    let is_for_group = |e: &Effect| {
        matches!(
            e,
            Effect::Writer(_)
                | Effect::Readers(_)
                | Effect::Burst(_)
                | Effect::MarkedWrite
                | Effect::Heartbeat(_)
                | Effect::Probe(_)
        )
    };

    let route = |e: Effect| {
        if group > 0 && is_for_group(&e) {
            Effect::Of(group, Box::new(e))
        } else {
            e
        }
    };
    effects.into_iter().map(route).collect()
}

impl Deref for Model<'_> {
    type Target = Group;

    fn deref(&self) -> &Group {
        self.group
    }
}

impl Deref for ModelMut<'_> {
    type Target = Group;

    fn deref(&self) -> &Group {
        self.group
    }
}

impl DerefMut for ModelMut<'_> {
    fn deref_mut(&mut self) -> &mut Group {
        self.group
    }
}
