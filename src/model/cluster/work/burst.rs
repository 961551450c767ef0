//! The extra writes that `write` asks for, and what became of them.

use serde::{Deserialize, Serialize};

use crate::ModelMut;
use crate::cluster::journal::{EntryKind, Tone};
use crate::vocabulary::durations::format_micros;
use crate::vocabulary::text::{count_with_noun, singular_or_plural};

/// How far a burst has got. A `write` that comes before the previous one has finished joins that burst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    pub requested: u64,
    /// The writes that have a result, whatever that is.
    pub answered: u64,
    /// Those that were acknowledged, with or without a warning.
    pub acked: u64,
    /// Those that were acknowledged with a warning.
    pub warned: u64,
    /// Microseconds from the request to the latest result.
    pub took_us: u64,
}

impl Burst {
    pub fn is_finished(&self) -> bool {
        self.answered >= self.requested
    }

    fn describe(&self) -> (Tone, String) {
        let writes = count_with_noun(self.requested, "write");
        let time = format_micros(self.took_us);
        let were = singular_or_plural(self.acked, "was", "were");
        let mut text = match self.acked {
            0 => {
                return (
                    Tone::Warn,
                    format!("no write was acknowledged: {writes} failed or got no answer"),
                );
            }
            acked if acked < self.requested => format!("{acked} of {writes} {were} acknowledged in {time}"),
            _ => format!("{writes} {were} acknowledged in {time}"),
        };

        if self.warned > 0 {
            text += &format!(", {} of them with a warning", self.warned);
        }
        let is_clean = self.acked == self.requested && self.warned == 0;
        (if is_clean { Tone::Good } else { Tone::Warn }, text)
    }
}

/// Records a burst's progress, and reports its result. A lesson describes its own writes, and may ask about them.
pub(super) fn record_progress(model: &mut ModelMut, burst: Burst) {
    model.writer.unfinished_burst = (!burst.is_finished()).then_some(burst);
    if burst.is_finished() && !model.writer.is_burst_from_lesson {
        let (tone, text) = burst.describe();
        model.log(EntryKind::BurstFinished(burst), tone, text);
    }
}
