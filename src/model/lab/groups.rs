//! A lab: its groups, and what they have in common ([`Shared`]). A group is the nodes of one history: a primary with
//! its standbys, a rule, clients and a ledger.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut, RangeInclusive};

use serde::{Deserialize, Serialize};

use crate::lab::journal::{Actor, Tone};
use crate::lab::messages::Effect;
use crate::lessons::condition::{Condition, Metric, QuantityValue};
use crate::lessons::script::{Script, Step, StepProgress};
use crate::nodes::sql_result::SqlResult;
use crate::nodes::topology::GroupName;
use crate::{Group, NodeName, Shared, Stamp};

/// How many client numbers each group has.
pub const CLIENTS_PER_GROUP: u32 = 1_000_000;

/// The numbers of a group's clients; no two groups share one.
pub fn client_id_range_of(group: usize) -> RangeInclusive<u32> {
    let before = u32::try_from(group).unwrap_or(0) * CLIENTS_PER_GROUP;
    before + 1..=before + CLIENTS_PER_GROUP
}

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

/// A lab: what all its groups have in common, and the groups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Lab {
    /// Time, engine, links, operations, journal and lesson.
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

impl Default for Lab {
    fn default() -> Self {
        Group::default().into()
    }
}

impl From<Group> for Lab {
    fn from(group: Group) -> Self {
        Self {
            shared: Shared::default(),
            groups: vec![group],
        }
    }
}

impl Lab {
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
    pub(crate) fn nth_mut(&mut self, number: usize) -> ModelMut<'_> {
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

    /// The number of the group that a condition names, or of the group of its node; else the first.
    pub(crate) fn group_of(&self, condition: &Condition) -> Option<usize> {
        match condition.group() {
            Some(name) => self.group_index_by_name(name),
            None => Some(
                condition
                    .node()
                    .and_then(|node| self.group_index_of_node(node))
                    .unwrap_or(0),
            ),
        }
    }

    /// Whether a condition holds in its group, and its value.
    pub(crate) fn check(&self, condition: &Condition) -> (bool, QuantityValue) {
        match self.group_of(condition) {
            Some(number) => condition.holds_with_value(self.group_at(number)),
            None => (false, QuantityValue::Unknown),
        }
    }

    /// The value of each metric that the lesson's step shows or waits for, keyed by the metric's text.
    pub fn lesson_metric_values(&self) -> BTreeMap<String, String> {
        let script = self.shared.script.as_ref();
        let shown = script
            .and_then(Script::displayed_text_step)
            .map_or(&[][..], |step| &step.show);
        let watched = script
            .and_then(Script::current_step)
            .map_or(&[][..], Step::conditions)
            .iter()
            .map(Condition::metric);

        let value_of = |metric: &Metric| {
            let group_model = self
                .iter()
                .find(|group| metric.belongs_to_group(*group))
                .unwrap_or(self.first_group());
            (metric.to_string(), metric.describe_current(group_model))
        };
        shown.iter().chain(watched).map(value_of).collect()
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

    /// The lab as a learner would see it at this text of the lesson, even if the text was skipped.
    #[must_use]
    pub fn snapshot_at_lesson_step(&self, step: usize) -> Self {
        let mut lab = self.clone();
        let Shared {
            now,
            script: Some(script),
            ops,
            journal,
            ..
        } = &mut lab.shared
        else {
            return lab;
        };

        let asks = script.question_at_step(step).is_some();
        // If the text was skipped, the next actions have already started. They could reveal the answer.
        let was_passed = script.at > step;
        script.at = step;
        script.reread = None;
        script.interactive = true;
        script.hints = 0;
        if let Some(result) = script.results.get(step) {
            journal.truncate(result.after);
        }

        script.results.truncate(step);
        script.progress = if asks {
            StepProgress::Asking(*now)
        } else {
            StepProgress::Reading(*now)
        };
        ops.retain(|_, op| !was_passed || op.since < *now);
        lab
    }

    /// A redacted copy, without the journal entries, running commands and results of SQL and steps whose text
    /// `is_secret`.
    #[must_use]
    pub fn redacted(&self, is_secret: impl Fn(&str) -> bool) -> Self {
        let mut lab = self.clone();
        lab.shared
            .watch
            .take_if(|watch| watch.texts().any(|text| is_secret(text)));
        let Shared {
            journal,
            ops,
            sql_results,
            sql,
            script,
            ..
        } = &mut lab.shared;

        let shows_secret = |result: &SqlResult| {
            let error = result.error.iter().map(|(_, text)| text);
            result
                .rows
                .iter()
                .flatten()
                .flatten()
                .chain(error)
                .any(|text| is_secret(text))
        };

        journal.redact(&is_secret);
        ops.retain(|_, op| {
            op.command
                .as_ref()
                .is_none_or(|command| !is_secret(&command.to_string()))
        });
        sql_results.retain(|_, result| !shows_secret(result));
        sql.take_if(|(_, result)| shows_secret(result));

        if let Some(script) = script {
            script.transcript.clear();
            script.last_error.take_if(|text| is_secret(text));
            script.goal.feedback.take_if(|text| is_secret(text));
            for result in &mut script.results {
                for text in [&mut result.detail, &mut result.wording] {
                    if is_secret(text) {
                        text.clear();
                    }
                }
            }
        }
        lab
    }

    /// Writes a message about no particular group into the journal.
    pub(crate) fn log(&mut self, who: Actor, tone: Tone, text: impl Into<String>) {
        self.shared.announce(who, tone, text, Vec::new());
    }

    /// Changes one group, and addresses the effects to it.
    pub(crate) fn with_group(&mut self, group: usize, apply: impl FnOnce(&mut ModelMut) -> Vec<Effect>) -> Vec<Effect> {
        route_effects(group, apply(&mut self.nth_mut(group)))
    }

    /// Changes each group in turn, and addresses the effects to it.
    pub(crate) fn for_each_group(&mut self, mut apply: impl FnMut(&mut ModelMut) -> Vec<Effect>) -> Vec<Effect> {
        (0..self.group_count())
            .flat_map(|group| self.with_group(group, &mut apply))
            .collect()
    }
}

/// Wraps effects for a group's clients or nodes in [`Effect::Of`]; the first group's stay bare, as in a lab that has no
/// other.
pub(crate) fn route_effects(group: usize, effects: Vec<Effect>) -> Vec<Effect> {
    let is_for_group = |e: &Effect| {
        matches!(
            e,
            Effect::Writer(_) | Effect::Readers(_) | Effect::Burst(_) | Effect::Heartbeat(_) | Effect::Probe(_)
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
