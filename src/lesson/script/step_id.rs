//! Identities of steps. A record that refers to a step by its ID needs no update when the lesson's file is reloaded.

use std::ops::RangeBounds;

use serde::{Deserialize, Serialize};

use crate::script::Script;

/// A step of a running lesson, wherever revisions move it. No other step gets the ID of one that was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StepId(usize);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StepIds {
    /// The ID of each step, in the file's order.
    ids: Vec<StepId>,
    /// For each ID so far, the index of its step. None if the step was removed.
    indexes: Vec<Option<usize>>,
}

impl StepIds {
    pub(super) fn new(step_count: usize) -> Self {
        Self {
            ids: (0..step_count).map(StepId).collect(),
            indexes: (0..step_count).map(Some).collect(),
        }
    }

    /// Whether the step exists, and has one of these indexes.
    pub(crate) fn is_within(&self, id: StepId, indexes: impl RangeBounds<usize>) -> bool {
        self.index_of(id).is_some_and(|index| indexes.contains(&index))
    }

    fn index_of(&self, id: StepId) -> Option<usize> {
        *self.indexes.get(id.0)?
    }

    /// Follows a revision with `step_count` steps. `moved_to` has the new index of each step so far.
    pub(super) fn revise(&mut self, moved_to: &[Option<usize>], step_count: usize) {
        let mut kept = vec![None; step_count];
        for (id, new_index) in self.ids.iter().zip(moved_to) {
            self.indexes[id.0] = *new_index;
            if let Some(index) = new_index {
                kept[*index] = Some(*id);
            }
        }

        self.ids.clear();
        for (index, id) in kept.into_iter().enumerate() {
            self.ids.push(id.unwrap_or(StepId(self.indexes.len())));
            if id.is_none() {
                self.indexes.push(Some(index));
            }
        }
    }
}

impl Script {
    /// None if there is no step with this index.
    pub fn step_id(&self, index: usize) -> Option<StepId> {
        self.step_ids.ids.get(index).copied()
    }

    /// None if a revision has removed the step.
    pub fn step_index(&self, id: StepId) -> Option<usize> {
        self.step_ids.index_of(id)
    }

    /// None if the lesson is over.
    pub fn current_step_id(&self) -> Option<StepId> {
        self.step_id(self.playback.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_follow_their_steps_and_are_never_reused() {
        let mut steps = StepIds::new(3);
        let [first, second, third] = steps.ids[..].try_into().unwrap();

        // A step is inserted at the top, and the last one is replaced.
        steps.revise(&[Some(1), Some(2), None], 4);
        let indexes = [first, second, third].map(|id| steps.index_of(id));
        assert_eq!(indexes, [Some(1), Some(2), None]);

        let added = steps.ids[3];
        steps.revise(&[None, None, Some(0), Some(2)], 3);
        let indexes = [first, second, third, added].map(|id| steps.index_of(id));
        assert_eq!(indexes, [None, Some(0), None, Some(2)]);
        assert!((0..3).all(|index| steps.index_of(steps.ids[index]) == Some(index)));
    }
}
