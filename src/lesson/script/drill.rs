//! Drills: the learner gets a complaint and the shells, finds one of several causes, and names it.
//!
//! # Adding a variant
//!
//! 1. Append a `[[variant]]` (`docs/reference/scenario-format.md`) to one of lessons 72 to 75. A drill can have up to
//!    nine. Add yours at the end, because seed N selects the Nth variant. Larger seeds wrap around, so they may now
//!    select a different fault. Mention that in the upgrade steps (`CHANGELOG.md`), since teachers put seeds in
//!    their courses.
//! 2. Name the variant after the `cause` that `replab status --json` reports for its fault, because the test waits for
//!    that cause. If the lab can't diagnose the fault yet, first add a known error or a finding, as
//!    `docs/CONTRIBUTING.md` describes.
//! 3. Put the commands that reveal the cause in `evidence`, and those that repair it in the last hint. Use
//!    `do = "hint N"` as the solution, counting the task's own hints too. Write a `repair` text, and set `restarts` and
//!    `rebuilds` if the solution needs any.
//! 4. Try it with `replab play FILE --allow-shell --headless --seed N`.
//! 5. Add a row to `cases!` in `tests/postgres/causes/drills.rs`, with a node and a piece of output that identifies the
//!    cause. That text must appear in the output of your `evidence` commands, and also in the output of
//!    `assets/checks.sql` or in the log. Add any tempting but wrong repairs to `tests/postgres/repairs.rs`.
//! 6. Update the counts, which are written by hand: "six possible causes" in the drill's `summary`, and the total
//!    number of faults in the README.
//! 7. Record the drill again and regenerate its page, as for any lesson.

use replab_cluster::decisions::step_record::{Solver, StepRecord};
use serde::{Deserialize, Serialize};

use crate::script::{Script, ScriptFile, StepKind};

/// The variant that a play of a drill has drawn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    pub seed: u64,
    /// The names of all variants, in the order of the file; never empty.
    pub variants: Vec<String>,
    /// For each choice on the screen, the index of its variant. Empty if they are in the order of the file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shown_order: Vec<usize>,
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

impl ScriptFile {
    /// Shows a drill's causes in this order, which has the index of each variant once.
    pub fn show_causes_in_order(&mut self, order: &[usize]) {
        if let Some(drill) = &mut self.drill {
            drill.shown_order = order.to_vec();
            self.reorder_causes(order);
        }
    }

    /// `order` has the old index of each choice. Returns the index of the question, unless it has other choices.
    fn reorder_causes(&mut self, order: &[usize]) -> Option<usize> {
        let at = self.goal_step_of_task(0) + 1;
        let StepKind::Ask(question) = &mut self.steps.get_mut(at)?.kind else {
            return None;
        };
        if order.len() != question.choices.len() {
            return None;
        }

        question.choices = order.iter().map(|old| question.choices[*old].clone()).collect();
        question.answer = reordered_index(order, question.answer);
        Some(at)
    }
}

fn reordered_index(order: &[usize], old: usize) -> usize {
    order.iter().position(|index| *index == old).unwrap_or(old)
}

impl Script {
    /// Puts the causes and the learner's answer back into the order of the file, by which they are graded.
    pub fn restore_order_of_causes(&mut self) {
        let Some(drill) = &mut self.file.drill else { return };
        let shown = std::mem::take(&mut drill.shown_order);
        let mut order: Vec<usize> = (0..shown.len()).collect();
        order.sort_by_key(|position| shown[*position]);
        let Some(question) = self.file.reorder_causes(&order).and_then(|at| self.step_id(at)) else {
            return;
        };

        if let Some(answer) = self.playback.answers.get_mut(&question) {
            *answer = reordered_index(&order, *answer);
        }
        if let Some(record) = self.learner.steps.get_mut(&question) {
            record.first_answer = record.first_answer.map(|old| reordered_index(&order, old));
        }
    }

    /// Where the screen shows the current question's choice that has this index in the file.
    pub fn shown_position_of_choice(&self, index: usize) -> usize {
        match &self.drill {
            Some(drill) if self.playback.at == self.goal_step_of_task(0) + 1 => {
                reordered_index(&drill.shown_order, index)
            }
            _ => index,
        }
    }

    /// Whether the repair in a drill was the learner's own, so that its debrief has something to compare.
    pub fn has_learner_solved_drill(&self) -> bool {
        let record = self.step_record(self.goal_step_of_task(0));
        record.is_some_and(|record| record.solved_by == Some(Solver::Learner))
    }

    /// What the learner needed for a drill's task, while the screen shows the cause.
    pub fn shown_drill_result(&self) -> Option<&StepRecord> {
        self.drill.as_ref()?;
        // The goal is followed by the question about the cause, and then by its answer.
        let goal = self.goal_step_of_task(0);
        if self.displayed_text_index() != Some(goal + 2) {
            return None;
        }
        self.step_record(goal)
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
