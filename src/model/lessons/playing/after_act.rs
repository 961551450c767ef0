//! A text that follows an act: it appears when its condition holds, stays until it is read, and says so when the condition has ended.

use crate::model::lab::groups::Lab;
use crate::model::lessons::condition::Condition;
use crate::model::lessons::playing::{
    Watched, finish, finish_in_words, is_read, is_read_by_now, missed, read, set, watched,
};
use crate::model::lessons::script::{Progress, Script};

/// The effect of an act must show within this time.
const THERE_MS: u64 = 10_000;

/// Shows a text, once its condition holds if it has one; `detail` is for reports.
pub fn look(model: &mut Lab, progress: &Progress, detail: String) -> bool {
    let holds = model.shared.script.as_ref().and_then(Script::step).and_then(|step| step.holds.clone());
    match (holds, progress) {
        (None, _) => read(model, progress, detail),
        (Some(condition), Progress::Reading(_)) => is_still_so(model, &condition, detail),
        (Some(condition), _) => match watched(model, std::slice::from_ref(&condition), progress, (THERE_MS, 0)) {
            Watched::Waits => false,
            Watched::Missed(seen) => missed(model, seen),
            Watched::Held(_) if is_read(&model.shared) => {
                set(model, Progress::Reading(model.shared.now));
                false
            }
            Watched::Held(seen) => {
                let detail = if detail.is_empty() { seen.detail } else { detail };
                finish_in_words(model, true, detail, seen.told)
            }
        },
    }
}

/// While the text is read. If a command of the person ended its condition, the lesson stands by until the condition holds again.
fn is_still_so(model: &mut Lab, condition: &Condition, detail: String) -> bool {
    let (holds, _) = model.check(condition);
    let now = model.shared.now;
    let Some(script) = &mut model.shared.script else { return false };
    if holds && script.gone.take().is_some() {
        script.meddled = None;
    }
    if !holds {
        script.gone.get_or_insert(now);
    }
    let stands_by = script.stands_by(now).is_some();
    !stands_by && is_read_by_now(&model.shared) && finish(model, true, detail)
}
