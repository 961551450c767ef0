//! What a lesson hides at the moment, because it would answer a task or a question.

use crate::lessons::script::{Script, StepKind};

/// The default hides nothing, as in a sandbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

impl Script {
    pub fn disclosure(&self) -> Disclosure {
        let first_visible_entry = self.first_visible_journal_entry();
        let hides_causes = self.goal_that_hides_causes().is_some();
        let hides_panels = self.task_that_hides_journal().is_some_and(|task| {
            let record = self.learner.steps.get(&self.goal_step_of_task(task));
            self.steps[task].hides_panels && !record.is_some_and(|record| record.asked_why)
        });

        let mut remaining = self.steps.iter().skip(self.at);
        let has_question = remaining.any(|step| step.revealed_question_index().is_some());
        let begins_task = self
            .current_step()
            .is_some_and(|step| matches!(step.kind, StepKind::Task(_)));

        Disclosure {
            hides_panels,
            hides_preparation: first_visible_entry == usize::MAX,
            hides_faults: first_visible_entry > 0 && hides_causes,
            hides_causes,
            hides_diagnosis: hides_causes || (self.interactive && has_question),
            hides_highlights: (begins_task || self.has_open_task()) && self.hints == 0,
        }
    }
}
