//! Follows the progress of the extra writes that `write` asks for.

use replab_data::work::writer::Burst;

use crate::ModelMut;
use crate::journal::EntryKind;

/// Records a burst's progress, and reports its result. A lesson describes its own writes, and may ask about them.
pub(super) fn record_progress(model: &mut ModelMut, burst: Burst) {
    model.writer.unfinished_burst = (!burst.is_finished()).then_some(burst);
    if burst.is_finished() && !model.writer.is_burst_from_lesson {
        let (tone, text) = burst.describe();
        model.log(EntryKind::BurstFinished(burst), tone, text);
    }
}
