//! Autoplay: how long a text stays. Counted in model time, so that a recording shows the same.

use replab_data::Stamp;

use crate::script::{Script, StepKind, StepProgress};

/// The speeds of reading, as multiples of the usual pace.
const SPEEDS: [f64; 7] = [0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 4.0];
/// The index of the usual pace in [`SPEEDS`].
const DEFAULT_SPEED: i8 = 2;
/// Time to begin with a new text, and to look at the cluster.
const BASE_MS: usize = 3_000;
/// The reading time for each word: about 190 words a minute, as technical prose is read.
const WORD_MS: usize = 320;

impl Script {
    /// The current reading speed, as a multiple of the usual pace.
    pub fn reading_speed_factor(&self) -> f64 {
        let index = usize::try_from(self.playback.speed.saturating_add(DEFAULT_SPEED)).unwrap_or(0);
        SPEEDS[index.min(SPEEDS.len() - 1)]
    }

    /// Goes to the next speed, if there is one.
    pub(crate) fn change_pace(&mut self, faster: bool) {
        let max_speed = SPEEDS.len() as i8 - 1 - DEFAULT_SPEED;
        let wanted = if faster {
            self.playback.speed.saturating_add(1)
        } else {
            self.playback.speed.saturating_sub(1)
        };
        self.playback.speed = wanted.clamp(-DEFAULT_SPEED, max_speed);
    }

    /// With autoplay: how many milliseconds the text still stays, and how many in all. None if the lesson waits for the
    /// user or for a condition, if an earlier text is read again, or during a detour.
    pub fn autoplay_left_and_total_ms(&self, now: Stamp) -> Option<(u64, u64)> {
        let (StepProgress::Reading(shown_since) | StepProgress::AwaitingLearner(shown_since)) = self.playback.progress
        else {
            return None;
        };
        let autoplay_since = self.playback.autoplay_since?;
        let has_detour = !self.playback.detour.is_empty() && self.is_on_detour(now);
        if self.playback.reread.is_some() || self.playback.outdated.is_some() || has_detour {
            return None;
        }

        let usual_ms = self.words_on_screen() * WORD_MS + BASE_MS;
        let total_ms = (usual_ms as f64 / self.reading_speed_factor()) as u64;
        let elapsed_ms = now.ms_since(shown_since.max(autoplay_since));
        Some((total_ms.saturating_sub(elapsed_ms), total_ms))
    }

    fn words_on_screen(&self) -> usize {
        match self.displayed_text_step().map(|s| &s.kind) {
            Some(StepKind::Say(text) | StepKind::Observe(text)) => count_words(text),
            Some(StepKind::Reveal(question_step)) => self.question_at_step(*question_step).map_or(0, |q| {
                count_words(&q.text) + count_words(q.correct_choice()) + count_words(&q.why)
            }),
            _ => 0,
        }
    }
}

/// Counts the words of a text. Markdown marks that stand alone don't count.
fn count_words(text: &str) -> usize {
    text.split_whitespace()
        .filter(|word| word.chars().any(char::is_alphanumeric))
        .count()
}
