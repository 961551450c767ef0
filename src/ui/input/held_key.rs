//! A terminal repeats a key that is held down. Each repetition of a command's key would start another command.

use crate::input::keys::Key;

/// Terminals repeat a key faster than this.
const REPEAT_MS: u64 = 100;
/// So many quick presses all count, because a network or a busy machine may deliver separate presses together.
const MAX_QUICK_PRESSES: u32 = 3;
/// A key that is being repeated counts as held until it has been absent for this long, because some repetitions may be
/// delayed too.
const RELEASE_MS: u64 = 400;

/// The last key that was pressed.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeldKey {
    last: Option<(Key, u64)>,
    quick_presses: u32,
}

impl HeldKey {
    /// Records a key, and returns whether it is being held down.
    pub(crate) fn is_repetition(&mut self, key: Key, at_ms: u64) -> bool {
        let limit_ms = if self.is_held() { RELEASE_MS } else { REPEAT_MS };
        let last = self.last.replace((key, at_ms));
        let is_quick = last.is_some_and(|(last, last_ms)| last == key && at_ms.saturating_sub(last_ms) < limit_ms);
        self.quick_presses = if is_quick {
            self.quick_presses.saturating_add(1)
        } else {
            1
        };
        self.is_held()
    }

    fn is_held(self) -> bool {
        self.quick_presses > MAX_QUICK_PRESSES
    }
}
