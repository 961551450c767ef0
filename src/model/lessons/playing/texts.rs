//! Texts and questions. A text appears when its condition holds, stays until it is read, and says so when the condition has ended.

use crate::model::lessons::condition::Condition;
use crate::model::lessons::playing::Playing;
use crate::model::lessons::playing::checks::Watched;
use crate::model::lessons::script::{Progress, Question};

/// The effect of an action must show within this time.
const EFFECT_WITHIN_MS: u64 = 10_000;

impl Playing<'_> {
    /// Shows a text, once its condition holds if it has one; `detail` is for reports.
    pub(super) fn show_text(&mut self, detail: String) -> bool {
        let condition = self.step().holds.clone();
        if let Progress::Reading(_) = self.script().progress {
            let stands_by = condition.is_some_and(|condition| self.stands_by_for(&condition));
            return !stands_by && self.is_reading_time_over() && self.finish(true, detail);
        }
        let (detail, wording) = match condition.map(|condition| self.watch(&[condition], EFFECT_WITHIN_MS, 0)) {
            Some(Watched::Waits) => return false,
            Some(Watched::Missed(seen)) => return self.check_failed(seen),
            Some(Watched::Held(seen)) => (if detail.is_empty() { seen.detail } else { detail }, seen.wording),
            None => (detail, String::new()),
        };
        if self.script().is_read() {
            return self.wait(Progress::Reading(self.now()));
        }
        self.finish_in_words(true, detail, wording)
    }

    /// Tracks the condition while its text is shown. If a user's command broke it, the lesson is suspended until it holds again.
    fn stands_by_for(&mut self, condition: &Condition) -> bool {
        let (holds, _) = self.lab.check(condition);
        let now = self.now();
        let script = self.script_mut();
        if !holds {
            script.gone.get_or_insert(now);
        } else if script.gone.take().is_some() {
            script.meddled = None;
        }
        script.stands_by(now).is_some()
    }

    /// Whether autoplay has shown the text for long enough.
    pub(super) fn is_reading_time_over(&self) -> bool {
        self.script().goes_on_in(self.now()).is_some_and(|(left, _)| left == 0)
    }

    /// Asks a question. It waits for the answer only if the lesson is interactive.
    pub(super) fn ask(&mut self, question: &Question) -> bool {
        if self.script().asks() {
            return false;
        }
        if self.script().is_read() {
            return self.wait(Progress::Asking(self.now()));
        }
        self.finish(true, format!("{} choices", question.choices.len()))
    }
}
