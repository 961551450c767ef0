//! Texts and questions. A text appears when its condition holds, stays until it is read, and says so when the condition
//! has ended.

use crate::condition::Condition;
use crate::playing::LessonRunner;
use crate::playing::checks::WatchResult;
use crate::script::{QuizQuestion, StepProgress};

/// The effect of an action must show within this time.
const EFFECT_TIMEOUT_MS: u64 = 10_000;

impl LessonRunner<'_> {
    /// Shows a text, once all its conditions hold. `report_detail` is the step's result in reports; if it is
    /// empty, the conditions' values are reported.
    pub(super) fn poll_text_step(&mut self, report_detail: String) -> bool {
        let conditions = self.current_step().holds.clone();
        if let StepProgress::Reading(_) = self.script.playback.progress {
            if !conditions.is_empty() && self.suspend_while_broken(&conditions) {
                return false;
            }
            if !self.is_reading_time_over() {
                return false;
            }
            return self.finish_step(true, report_detail);
        }

        let mut detail = report_detail;
        let mut wording = String::new();
        if !conditions.is_empty() {
            let evidence = match self.poll_conditions(&conditions, EFFECT_TIMEOUT_MS, 0) {
                WatchResult::Pending => return false,
                WatchResult::Missed(evidence) => return self.on_check_failed(evidence),
                WatchResult::Held(evidence) => evidence,
            };
            if detail.is_empty() {
                detail = evidence.detail;
            }
            wording = evidence.wording;
        }

        if self.script.is_interactive() {
            return self.keep_step_waiting(StepProgress::Reading(self.now()));
        }

        self.pass_text(detail, wording)
    }

    /// Tracks the conditions while their text is shown. If a user's command broke one, the lesson is suspended until it
    /// holds again. Returns whether the lesson is suspended.
    fn suspend_while_broken(&mut self, conditions: &[Condition]) -> bool {
        let holds = conditions.iter().all(|condition| condition.check(self.cluster).0);
        let now = self.now();
        let script = &mut *self.script;
        if !holds {
            script.playback.condition_broken_at.get_or_insert(now);
        } else if script.playback.condition_broken_at.take().is_some() {
            script.playback.interfering_command = None;
        }
        script.suspending_command(now).is_some()
    }

    /// Whether autoplay has shown the text for long enough.
    pub(super) fn is_reading_time_over(&self) -> bool {
        self.script
            .autoplay_left_and_total_ms(self.now())
            .is_some_and(|(left, _)| left == 0)
    }

    /// Asks a question. It waits for the answer only if the lesson is interactive.
    pub(super) fn poll_question_step(&mut self, question: &QuizQuestion) -> bool {
        if self.script.is_awaiting_answer() {
            return false;
        }
        if self.script.is_interactive() {
            return self.keep_step_waiting(StepProgress::Asking(self.now()));
        }
        self.script.record_given_away();
        self.pass_text(format!("{} choices", question.choices.len()), String::new())
    }
}
