//! What a lesson hides at the moment, because it would answer a task or a question.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The default hides nothing, as in a sandbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disclosure {
    /// The screen only has the lesson and the shells. Asking `why` ends that for the task.
    pub hides_panels: bool,
    /// The lab is breaking the cluster for a task that hides how, so nothing says what it is doing.
    pub hides_preparation: bool,
    /// A fault would be the answer to the task, so the screen only shows symptoms.
    pub hides_faults: bool,
    /// The causes of problems would give the task away, and the learner hasn't asked for them.
    pub hides_causes: bool,
    /// Warnings and advice could answer a task, or a question that is open or still to come.
    pub hides_diagnosis: bool,
    /// A task is open and has shown no hint yet, so nothing is highlighted for it.
    pub hides_highlights: bool,
}

/// Numbers of journal entries that a learner may not see now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenEntries {
    /// The preparation of a task. It starts at 0.
    pub task: Range<usize>,
    /// What was done for the question that is being asked.
    pub question: Range<usize>,
}

impl HiddenEntries {
    /// Whether this entry is hidden.
    pub fn contains(&self, entry: usize) -> bool {
        self.task.contains(&entry) || self.question.contains(&entry)
    }

    /// The nearest entry that is not hidden; an earlier one, if there is any.
    pub fn nearest_visible_entry(&self, entry: usize) -> usize {
        let Self { task, question } = self;
        match entry.max(task.end) {
            n if !question.contains(&n) => n,
            _ if question.start > task.end => question.start - 1,
            _ => question.end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_skips_hidden_entries() {
        let hidden = HiddenEntries {
            task: 0..3,
            question: 5..8,
        };
        let nearest: Vec<usize> = (0..10).map(|n| hidden.nearest_visible_entry(n)).collect();
        assert_eq!(nearest, [3, 3, 3, 3, 4, 4, 4, 4, 8, 9]);
        assert!(nearest.iter().all(|n| !hidden.contains(*n)));
        assert_eq!(
            HiddenEntries {
                task: 0..0,
                question: 0..2
            }
            .nearest_visible_entry(1),
            2
        );
    }
}
