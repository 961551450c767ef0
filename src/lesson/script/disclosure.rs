//! What a lesson hides at the moment, because it would answer a task or a question.

use replab_cluster::lesson_policy::Disclosure;

use crate::script::{Script, StepKind};

impl Script {
    pub fn disclosure(&self) -> Disclosure {
        let first_visible_entry = self.first_visible_journal_entry();
        let hides_causes = self.goal_that_hides_causes().is_some();
        let hides_panels = self.task_that_hides_journal().is_some_and(|task| {
            let record = self.step_record(self.goal_step_of_task(task));
            self.steps[task].hides_panels && !record.is_some_and(|record| record.asked_why)
        });

        let mut remaining = self.steps.iter().skip(self.playback.at);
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
            hides_highlights: (begins_task || self.has_open_task()) && self.playback.hints == 0,
        }
    }
}
