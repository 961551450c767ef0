//! Drills: the learner gets a complaint and the shells, finds one of several causes, and names it.

use serde::{Deserialize, Serialize};

use crate::lessons::script::{Script, StepRecord};

/// The variant that a play of a drill has drawn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    pub seed: u64,
    /// The names of all variants, in the order of the file; never empty.
    pub variants: Vec<String>,
}

impl Drill {
    /// The index of the variant that a seed draws among `count` of them. Seed 1 draws the first.
    pub fn index_for_seed(seed: u64, count: usize) -> usize {
        let count = count.max(1) as u64;
        ((seed % count + count - 1) % count) as usize
    }

    /// The name of the drawn variant.
    pub fn variant(&self) -> &str {
        let index = Self::index_for_seed(self.seed, self.variants.len());
        self.variants.get(index).map_or("", String::as_str)
    }
}

impl Script {
    /// What the learner needed for a drill's task, while the screen shows the cause.
    pub fn shown_drill_result(&self) -> Option<&StepRecord> {
        self.drill.as_ref()?;
        // The goal is followed by the question about the cause, and then by its answer.
        let goal = self.goal_step_of_task(0);
        if self.displayed_text_index() != Some(goal + 2) {
            return None;
        }
        self.learner.steps.get(&goal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_go_through_the_variants_in_order() {
        let drawn = [0, 1, 2, 3, 4, u64::MAX].map(|seed| Drill::index_for_seed(seed, 3));
        assert_eq!(drawn, [2, 0, 1, 2, 0, 2]);
    }
}
